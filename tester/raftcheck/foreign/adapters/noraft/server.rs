//! Lets the tests of lab 3 run on the crate `noraft`. The *driver* (`../../driver`) supplies the
//! clock, the network and the disk, and calls this adapter through the trait [`Library`].
//!
//! `noraft` only tracks the indexes and terms of entries, so the driver keeps the commands and the
//! snapshot, and the adapter keeps the timer.
//!
//! This file is compiled once for each of two releases. Its parent module, such as `noraft_0_7.rs`,
//! supplies the crate and the function `restart`, in which they differ.

use std::any::Any;

use super::noraft::{
    self, Action, ClusterConfig, Log, LogEntries, LogEntry, LogIndex, LogPosition, Message, Node,
    NodeId, Term,
};
use crate::raft::library::{
    ELECTION_TICKS, HEARTBEAT_TICKS, Library, Outbox, Position, Role, Start, View,
};

/// One server of the library, with its timer.
struct Server {
    node: Node,
    /// The library's only timer: until a leader's next heartbeat, or else until the next election.
    ticks_left: u32,
}

fn log_position(Position { index, term }: Position) -> LogPosition {
    LogPosition { term: Term::new(term), index: LogIndex::new(index) }
}

/// Rebuilds a server of the library from its saved state.
pub fn start(start: Start) -> Box<dyn Library> {
    let id = |server: usize| NodeId::new(server as u64);
    let mut config = ClusterConfig::new();
    config.voters.extend((0..start.servers).map(id));

    let mut entries = LogEntries::new(log_position(start.base));
    for (position, data) in start.entries {
        let is_no_op = data.is_empty();
        entries.push(if is_no_op {
            LogEntry::Term(log_position(position).term)
        } else {
            LogEntry::Command
        });
    }

    let log = Log::new(config, entries);
    let node = super::restart(id(start.me), Term::new(start.term), start.vote.map(id), log);
    Box::new(Server { node, ticks_left: 0 })
}

/// Sends a message, and tells the driver which entries it stands for, so that their bytes count.
fn send(to: NodeId, message: Message, out: &mut Outbox) {
    let indexes = match &message {
        Message::AppendEntriesCall { entries, .. } => {
            entries.prev_position().index.get() + 1..entries.last_position().index.get() + 1
        }
        _ => 0..0,
    };
    out.send(to.get() as usize, indexes, message);
}

impl Library for Server {
    fn tick(&mut self) {
        self.ticks_left = self.ticks_left.saturating_sub(1);
        if self.ticks_left == 0 {
            self.node.handle_election_timeout();
        }
    }

    /// The library has no message for a snapshot, so the adapter sends the snapshot's position.
    fn receive(&mut self, message: &dyn Any) {
        let Some(&snapshot_end) = message.downcast_ref::<Position>() else {
            _ = self.node.handle_message(message.downcast_ref().expect("a message"));
            return;
        };
        if snapshot_end.index > self.view().commit {
            self.compact(snapshot_end, Vec::new());
        }
    }

    fn propose(&mut self, _data: Vec<u8>) -> bool {
        self.node.propose_command();
        true
    }

    fn compact(&mut self, last: Position, _data: Vec<u8>) {
        self.node.handle_snapshot_installed(log_position(last), self.node.config().clone());
    }

    fn flush(&mut self, out: &mut Outbox) {
        while let Some(action) = self.node.actions_mut().next() {
            match action {
                Action::SetElectionTimeout if self.node.role().is_leader() => {
                    self.ticks_left = HEARTBEAT_TICKS;
                }
                Action::SetElectionTimeout => self.ticks_left = labrt::random_range(ELECTION_TICKS),
                Action::BroadcastMessage(message) => {
                    for to in self.node.peers() {
                        send(to, message.clone(), out);
                    }
                }
                Action::SendMessage(to, message) => send(to, message, out),
                Action::InstallSnapshot(to) => {
                    out.send_snapshot(to.get() as usize, self.view().base)
                }
                _ => {} // the driver saves everything
            }
        }
    }

    fn view(&self) -> View {
        let node = &self.node;
        let base = node.log().snapshot_position();
        View {
            term: node.current_term().get(),
            vote: node.voted_for().map(|to| to.get() as usize),
            role: match node.role() {
                noraft::Role::Leader => Role::Leader,
                noraft::Role::Candidate => Role::Candidate,
                noraft::Role::Follower => Role::Follower,
            },
            base: Position { index: base.index.get(), term: base.term.get() },
            last: node.log().last_position().index.get(),
            commit: node.commit_index().max(base.index).get(),
        }
    }

    fn term_at(&self, index: u64) -> u64 {
        let term = self.node.log().entries().get_term(LogIndex::new(index));
        term.expect("an index of the log").get()
    }
}
