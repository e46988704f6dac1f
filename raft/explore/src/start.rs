//! The states from which a [`Plan`](crate::Plan) can start, and the runs that lead to them.
//!
//! Every event multiplies the size of a search, so a situation that takes many events to reach can
//! be searched only from a state that is close to it.

use std::collections::VecDeque;
use std::fmt::Write as _;

use raft_core::types::ServerId;

use crate::core::CoreServer;
use crate::message::CoreMessage;
use crate::server::{Event, Server as _};
use crate::{Action, script};

/// S0, which takes all actions on the way to a start.
const LEADER: usize = 0;
/// S1, which loses its disk for [`Start::Recovering`].
const WIPED: usize = 1;

/// The state of the group when a search begins. Each one follows from the one before it, and no
/// messages are in flight.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
#[non_exhaustive]
pub enum Start {
    /// No server has run before.
    New,
    /// S0 leads the first term, and all have heard from it. The logs are empty.
    Elected,
    /// All have the first entry of S0.
    FirstEntry,
    /// S0 has committed a second entry, which the last voter lacks. S1 has then lost its disk, and
    /// has told S0 so. This needs three voters, and the rule `recovery`.
    Recovering,
}

/// A group on its way to a [`Start`], with the commands of a scenario that does the same.
pub(crate) struct Prelude {
    pub(crate) group: Vec<CoreServer>,
    pub(crate) script: String,
    /// The number of RPCs so far.
    pub(crate) calls: usize,
    in_flight: VecDeque<(usize, CoreMessage)>,
}

impl Prelude {
    /// Takes a new group, which `script` sets up, to `start`.
    pub(crate) fn play(group: Vec<CoreServer>, script: String, start: Start) -> Prelude {
        let mut prelude = Prelude { group, script, calls: 0, in_flight: VecDeque::new() };
        if start >= Start::Elected {
            prelude.act(Action::ElectionTimeout, "timeout S0");
            prelude.deliver_all();
        }
        if start >= Start::FirstEntry {
            prelude.act(Action::Propose, "propose S0 x");
            prelude.deliver_all();
        }
        if start >= Start::Recovering {
            prelude.begin_recovery();
        }
        prelude
    }

    /// Goes from [`Start::FirstEntry`] to [`Start::Recovering`].
    fn begin_recovery(&mut self) {
        let last_voter = self.group[LEADER].node().members().voters.len() as usize - 1;
        self.act(Action::Propose, "propose S0 x");
        self.reach_only(LEADER + 1..last_voter);

        self.group[WIPED].lose_disk();
        let _ = writeln!(self.script, "{}", script::lost_disk(ServerId::new(WIPED as u32)));

        // Only S1 gets the heartbeat, and its reply tells S0 of the loss.
        self.act(Action::Heartbeat, "heartbeat S0");
        self.reach_only([WIPED]);
    }

    /// Lets S0 take `action`, for which a script has `command`.
    fn act(&mut self, action: Action, command: &str) {
        let _ = writeln!(self.script, "({command})");
        self.step(LEADER, Event::Own(action));
    }

    fn step(&mut self, server: usize, event: Event<&CoreMessage>) {
        self.group[server].step(event, &mut |to, message| {
            if matches!(message, CoreMessage::Request { .. }) {
                self.calls += 1;
            }
            self.in_flight.push_back((to, message));
        });
    }

    /// Delivers messages in order, including the replies, until none is left.
    fn deliver_all(&mut self) {
        self.script += "(deliver)\n";
        while let Some((to, message)) = self.in_flight.pop_front() {
            self.step(to, Event::Receive(&message));
        }
    }

    /// Delivers the requests of S0 to these followers, and their replies. The rest is lost.
    fn reach_only(&mut self, followers: impl IntoIterator<Item = usize>) {
        for receiver in followers.into_iter().flat_map(|follower| [follower, LEADER]) {
            let _ = writeln!(self.script, "(deliver to=S{receiver})");
            let (now, later) = self.in_flight.drain(..).partition(|(to, _)| *to == receiver);
            self.in_flight = later;
            for (to, message) in &now {
                self.step(*to, Event::Receive(message));
            }
        }

        self.script += "(lose)\n";
        self.in_flight.clear();
    }
}
