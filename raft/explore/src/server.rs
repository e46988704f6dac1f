//! The interface between the search and a server. To explore a Raft of your own, implement
//! [`Server`].

use std::fmt;
use std::hash::Hash;

use crate::Action;

/// One server of a group as a plain value.
///
/// `Eq` determines the number of visited states. If no later event can distinguish two states of a
/// server, they should be equal. Counters and absolute times that only grow make the search
/// endless.
pub trait Server: Clone + Eq + Hash {
    /// The type of all messages: requests and replies. Any message may arrive late, repeatedly, or
    /// never.
    type Message: Clone + Eq + Hash + fmt::Display;

    /// Handles one event. Messages to other servers go to `send`, with the number of the receiver.
    ///
    /// If the server can crash in the middle of this step's save, returns its state after such a
    /// crash and a restart. Returns `None` if this equals a crash before or after the whole save.
    fn step(
        &mut self,
        event: Event<&Self::Message>,
        send: &mut dyn FnMut(usize, Self::Message),
    ) -> Option<Self>;

    /// Like [`step`](Server::step), for a save that a crash can interrupt in several places.
    /// Returns the server after each such crash and a restart. The search calls only this method.
    fn step_with_crashes(
        &mut self,
        event: Event<&Self::Message>,
        send: &mut dyn FnMut(usize, Self::Message),
    ) -> Vec<Self> {
        self.step(event, send).into_iter().collect()
    }

    /// Whether the server can take this action now.
    fn can(&self, action: Action) -> bool;

    /// Whether a message that changes nothing at this server now can never change anything. The
    /// search removes such messages, which saves most of its work. `false` is always correct.
    fn is_done_with(&self, message: &Self::Message) -> bool {
        let _ = message;
        false
    }

    /// A substitute for a message that this server [is done with](Server::is_done_with), but may
    /// still reply to. Returning the same substitute for all such messages merges the most states.
    /// Return `None` if later replies make no difference.
    fn rest_of(&self, message: &Self::Message) -> Option<Self::Message> {
        Some(message.clone())
    }

    /// Whether the rules treat all servers alike, whatever their numbers. The search then visits
    /// only one of the states that differ in the numbers of servers. `false` is always correct.
    fn is_symmetric(&self) -> bool {
        false
    }

    /// The values that the invariants compare.
    fn view(&self) -> View;

    /// The voting members, according to this server's log. `None` means that all servers always
    /// vote. An empty list means that disks may be lost, so committed entries need not stay on a
    /// majority.
    fn voters(&self) -> Option<Vec<usize>> {
        None
    }

    /// Judges a state of the whole group by what the [`View`]s do not show. Returns `false` to
    /// leave the state out, because it contradicts an assumption of the protocol.
    ///
    /// # Errors
    /// A property that the state breaks.
    fn admits(group: &[&Self]) -> Result<bool, String> {
        let _ = group;
        Ok(true)
    }

    /// Whether [`Action::Promote`] would now transfer the leadership to server `to`. For
    /// [`Plan::transfers`](crate::Plan::transfers).
    #[doc(hidden)]
    fn can_transfer(&self, to: u8) -> bool {
        let _ = to;
        false
    }

    /// Restarts the server with an empty disk. For [`Plan::lost_disks`](crate::Plan::lost_disks).
    #[doc(hidden)]
    fn lose_disk(&mut self) {}
}

/// An event of a server.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Event<M> {
    Receive(M),
    /// An elapsed timer, a command, a snapshot or a crash.
    Own(Action),
}

/// A log entry in the form that the invariants use. Two entries are equal if both numbers are
/// equal.
#[derive(Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Debug)]
pub struct Entry {
    pub term: u32,
    /// Names the command. Different commands need different numbers.
    pub command: u32,
}

/// The state of a server in plain numbers.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct View {
    /// "currentTerm".
    pub term: u32,
    /// Whether the server leads this term.
    pub leader: bool,
    /// The whole log from index 1, including entries in the snapshot.
    pub log: Vec<Entry>,
    /// "commitIndex". At most the length of `log`.
    pub commit: usize,
}

impl fmt::Display for View {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let View { term, leader, log, commit } = self;
        write!(f, "T{term}{} log [", if *leader { " leader" } else { "" })?;
        for (index, entry) in log.iter().enumerate() {
            write!(f, "{}{}", if index == 0 { "" } else { " " }, entry.term)?;
        }
        write!(f, "] commit {commit}")
    }
}
