//! A difference that a server has found, and the words in which it tells the operator.

use std::cell::OnceCell;
use std::collections::BTreeSet;

use raft::Index;

use super::outline::{Name, Outline, View};
use crate::StateMachine;
use crate::entry::Operation;
use crate::extensions::replay::Log;
use crate::service::panics::serialize_reply;

#[derive(Clone, Copy)]
pub(crate) enum Difference {
    /// The replies to the entries `first..=last` contradict a receipt.
    Replies { first: u64, last: u64 },
    /// The state after the entry `last` contradicts the checkpoint.
    State { last: u64 },
}

impl Difference {
    /// Whether the alarm names the request at `index`. A receipt covers only a few, whereas any
    /// request since the last snapshot may have caused another state.
    pub(super) fn has_suspect(self, index: Index) -> bool {
        match self {
            Difference::Replies { first, last } => (first..=last).contains(&index.get()),
            Difference::State { .. } => false,
        }
    }

    /// Says what differs and what to do. It takes the kinds of the suspect requests from `log`.
    pub(crate) fn describe<M: StateMachine>(self, log: &Log) -> String {
        self.describe_with(log, kind::<M>)
    }

    /// The part of [`describe`](Difference::describe) that is the same for all machines.
    fn describe_with(self, log: &Log, kind: fn(&[u8]) -> Option<Name>) -> String {
        let (results, earlier) = match self {
            Difference::Replies { first, last } => {
                (format!("replies to the entries {first} to {last}"), "the leader at that time")
            }
            Difference::State { last } => {
                (format!("stored results up to entry {last}"), "the previous build")
            }
        };

        let suspects = log.iter().filter(|(index, _)| self.has_suspect(*index));
        let kinds: BTreeSet<Name> = suspects.filter_map(|(_, command)| kind(command)).collect();
        let requests = match Vec::from_iter(kinds).join(", ") {
            kinds if kinds.is_empty() => String::new(),
            kinds => format!(" (requests: {kinds})"),
        };

        format!(
            "this server's {results}{requests} differ from those of {earlier}. Either a build has \
             changed what a request does or stores, if only the text of an error, or do_op depends \
             on something that the log and snapshots lack, such as a clock or a skipped field. If \
             this build is new, start the previous one again, and replace the disk of each server \
             that has served with the new one (see docs/services/differences.md)"
        )
    }
}

/// The kind of the request in `command`, which is the name of its first variant, if it has one.
fn kind<M: StateMachine>(command: &[u8]) -> Option<Name> {
    let request = Operation::<M::Request>::decode(command).ok()?.request;
    let first_variant = OnceCell::new();
    serialize_reply(|| Outline::of(&request, &first_variant));
    first_variant.into_inner()
}

/// A view that notes the first variant in a value.
impl View for &OnceCell<Name> {
    fn variant(self, _owner: Name, variant: Name) -> Self {
        self.get_or_init(|| variant);
        self
    }
}
