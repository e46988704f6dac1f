//! The adapter for both releases of `noraft`. That library orders positions only: its user keeps
//! the commands, the snapshot and the timer.

use std::any::Any;
use std::collections::BTreeMap;

use super::noraft::{
    self, Action, ClusterConfig, Log, LogEntries, LogEntry, LogIndex, LogPosition, Message, Node,
    NodeId, Term,
};
use crate::raft::library::{
    ELECTION_TICKS, HEARTBEAT_TICKS, Library, Outbox, Position, Role, Start, View,
};

#[derive(Debug)]
enum Sent {
    /// A message of the library, and the commands of its entries.
    Message(Message, Vec<(LogPosition, Vec<u8>)>),
    Snapshot(LogPosition, Vec<u8>),
}

struct Server {
    node: Node,
    commands: BTreeMap<LogPosition, Vec<u8>>,
    snapshot: Vec<u8>,
    ticks_left: u32,
}

fn at(index: u64, term: u64) -> LogPosition {
    LogPosition { term: Term::new(term), index: LogIndex::new(index) }
}

pub fn start(start: Start) -> Box<dyn Library> {
    let id = |server: usize| NodeId::new(server as u64);
    let mut config = ClusterConfig::new();
    config.voters.extend((0..start.servers).map(id));
    let mut entries = LogEntries::new(at(start.base.index, start.base.term));
    let mut commands = BTreeMap::new();
    for (term, data) in start.entries {
        let is_no_op = data.is_empty();
        entries.push(if is_no_op { LogEntry::Term(Term::new(term)) } else { LogEntry::Command });
        commands.insert(entries.last_position(), data);
    }
    let log = Log::new(config, entries);
    let node = super::restart(id(start.me), Term::new(start.term), start.vote.map(id), log);
    let mut server = Server { node, commands, snapshot: start.snapshot, ticks_left: 0 };
    server.act(&mut Outbox::default());
    Box::new(server)
}

impl Server {
    fn act(&mut self, out: &mut Outbox) {
        while let Some(action) = self.node.actions_mut().next() {
            match action {
                Action::SetElectionTimeout if self.node.role().is_leader() => {
                    self.ticks_left = HEARTBEAT_TICKS;
                }
                Action::SetElectionTimeout => self.ticks_left = labrt::random_range(ELECTION_TICKS),
                Action::BroadcastMessage(message) => {
                    self.node.peers().for_each(|to| self.send(to, message.clone(), out));
                }
                Action::SendMessage(to, message) => self.send(to, message, out),
                Action::InstallSnapshot(to) => {
                    let (end, data) = (self.node.log().snapshot_position(), self.snapshot.clone());
                    out.send(to.get() as usize, data.len(), Sent::Snapshot(end, data));
                }
                _ => {} // the driver saves everything
            }
        }
    }

    fn send(&self, to: NodeId, message: Message, out: &mut Outbox) {
        let mut commands = Vec::new();
        if let Message::AppendEntriesCall { entries, .. } = &message {
            let sent = entries.iter_with_positions().filter(|(_, it)| *it == LogEntry::Command);
            commands.extend(sent.map(|(position, _)| (position, self.commands[&position].clone())));
        }
        let bytes = commands.iter().map(|(_, data)| data.len()).sum();
        out.send(to.get() as usize, bytes, Sent::Message(message, commands));
    }

    fn install(&mut self, end: LogPosition, data: Vec<u8>) {
        if self.node.handle_snapshot_installed(end, self.node.config().clone()) {
            self.snapshot = data;
        }
    }
}

impl Library for Server {
    fn tick(&mut self, out: &mut Outbox) {
        self.ticks_left = self.ticks_left.saturating_sub(1);
        if self.ticks_left == 0 {
            self.node.handle_election_timeout();
            self.act(out);
        }
    }

    fn receive(&mut self, message: &dyn Any, out: &mut Outbox) {
        match message.downcast_ref().expect("a message of this adapter") {
            Sent::Message(message, commands) => {
                self.commands.extend(commands.iter().cloned());
                let _ = self.node.handle_message(message);
            }
            Sent::Snapshot(end, _) if end.index.get() <= self.view().commit => {}
            Sent::Snapshot(end, data) => self.install(*end, data.clone()),
        }
        self.act(out);
    }

    fn propose(&mut self, data: Vec<u8>, out: &mut Outbox) -> bool {
        self.commands.insert(self.node.propose_command(), data);
        self.act(out);
        true
    }

    fn compact(&mut self, index: u64, data: Vec<u8>) {
        self.install(at(index, self.entry(index).0), data);
    }

    fn view(&self) -> View {
        let (node, base) = (&self.node, self.node.log().snapshot_position());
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

    fn entry(&self, index: u64) -> (u64, &[u8]) {
        let term = self.node.log().entries().get_term(LogIndex::new(index));
        let term = term.expect("an index of the log").get();
        (term, self.commands.get(&at(index, term)).map_or(&[], Vec::as_slice))
    }

    fn snapshot(&self) -> &[u8] {
        &self.snapshot
    }
}
