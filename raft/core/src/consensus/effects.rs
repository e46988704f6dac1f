//! The effects of a step, in the order in which the driver must apply them.

use super::event::Sent;
use super::leader::ProposeRejected;
use super::read::{ConfirmedReads, ReadError, ReadId};
use super::recovery::Recovery;
use super::transfer::TransferRejected;
use crate::marks::Marks;
use crate::messages::{Reply, Request};
use crate::types::{IndexRange, LogPosition, ServerId, Snapshot};

/// Everything that a step requests. The driver applies the fields from top to bottom. **This order
/// is the safety argument**:
///
/// 1. `save` reaches the disk. Before that, the vote and the entries that the messages refer to do
///    not exist (Figure 2: "Updated on stable storage before responding to RPCs").
/// 2. `reply` and `messages` leave. They may promise only what was saved.
/// 3. `install`, then `committed`, go to the service: in index order, each index once (§5.3, §7).
///
/// The effects of one step are applied before those of the next.
///
/// A driver can also save without waiting
/// ([`Config::delayed_saves`](super::Config::delayed_saves)). It may then take further steps while
/// it saves. It delays 2 and 3 of a step until the step's save and all earlier saves are durable,
/// with one exception: [`Outgoing::may_precede_save`]. Several saves can share one write, see
/// [`Save`]. Point 3 keeps the order of the steps.
#[must_use = "an effect that is dropped is a lost message or a forgotten vote"]
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Effects {
    /// The changes that must reach the disk before anything else happens.
    pub save: Save,
    /// The number of the last save, including the one of this step. Counts from 1. Everything that
    /// this step shows is on the disk once this save is.
    pub save_number: u64,
    /// The answer, if the event of this step was a request. Every request has an answer.
    pub reply: Option<Reply>,
    /// Calls to other servers. Each call ends with one `Event::Reply` or `Event::Failed`. A call
    /// that never ends does no harm.
    pub messages: Vec<Outgoing>,
    /// A snapshot from the leader. The service replaces its whole state by it.
    pub install: Option<Snapshot>,
    /// The entries that the service must apply next. Read them with
    /// [`Node::entry`](super::Node::entry) before the next step.
    pub committed: Option<IndexRange>,
    /// The log position of the command from `Event::Propose`. `None` if this server does not lead,
    /// if `rejected` is set, and for all other events.
    pub proposed: Option<LogPosition>,
    /// The reason why this leader has rejected the command from `Event::Propose`.
    pub rejected: Option<ProposeRejected>,
    /// The result of `Event::TransferLeadership`: the server that is to become leader, or an error.
    pub transfer: Option<Result<ServerId, TransferRejected>>,
    /// The result of this step's `Event::Read`.
    pub read: Option<Result<ReadId, ReadError>>,
    /// The reads that may be answered now.
    pub confirmed: Option<ConfirmedReads>,
    /// Set when this server detects that it has lost its disk, and again when it has been refilled.
    pub recovery: Option<Recovery>,
    /// The new role of this server, if the step has changed it, for the log. Also set when a
    /// candidate starts another election.
    pub new_role: Option<super::RoleKind>,
    /// The marks that this step has reached, for the statistics of test runs.
    pub marks: Marks,
}

/// A call to make to another server.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Outgoing {
    pub to: ServerId,
    pub request: Request,
    /// To be handed back with the outcome, unchanged.
    pub sent: Sent,
}

impl Outgoing {
    /// Whether this request may leave before its step is saved. This holds for a leader's
    /// AppendEntries: the leader's term has been durable since it requested votes, and its own copy
    /// of the entries does not count before it is durable (dissertation §10.2.1).
    ///
    /// The only voter of a group requests no votes. Its requests to learners must wait until its
    /// term is saved, whatever this function returns.
    pub fn may_precede_save(&self) -> bool {
        matches!(self.request, Request::Append(_))
    }
}

/// The changes that must reach the disk. The driver reads the values from the node.
///
/// There are three writes, in this order. The second and third must be one atomic write:
///
/// 1. the snapshot, [`Node::snapshot`](super::Node::snapshot);
/// 2. the header: [`term`](super::Node::term), [`voted_for`](super::Node::voted_for),
///    [`past`](super::Node::past) and [`base`](super::Node::base);
/// 3. the log records.
///
/// A crash after the first write loses nothing: the restart trims the log to the newer snapshot.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Save {
    pub snapshot: bool,
    /// Term, vote or base changed.
    pub header: bool,
    pub log: Option<LogWrite>,
}

impl Save {
    /// Whether there is nothing to save.
    pub fn is_empty(&self) -> bool {
        *self == Save::default()
    }
}

/// The changes of the log records on the disk; there is one record for each entry. Apply the fields
/// in their order, after all earlier `LogWrite`s.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct LogWrite {
    /// Cut the tail: keep this many records.
    pub keep: usize,
    /// Then trim this many at the front.
    pub drop_front: usize,
    /// Then append these entries, up to the last one of the log.
    pub append: IndexRange,
}
