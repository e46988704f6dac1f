//! The crate `raft` (tikv/raft-rs), with pre-vote and check-quorum. Its ids count from 1.
//!
//! dependency: slog = "2"
//! dependency: tikv.package = "raft"
//! dependency: tikv.version = "=0.7.0"
//! dependency: tikv.default-features = false
//! dependency: tikv.features = ["protobuf-codec"]

use std::any::Any;
use std::cmp::Ordering;

use tikv::eraftpb::{ConfState, Entry, HardState, Message, MessageType, Snapshot};
use tikv::{GetEntriesContext, RaftState, RawNode, SnapshotStatus, StateRole, StorageError};

use crate::raft::library::{
    ELECTION_TICKS, HEARTBEAT_TICKS, Library, Outbox, Position, Role, Start, View,
};

struct Store {
    hard: HardState,
    voters: ConfState,
    base: Position,
    entries: Vec<Entry>,
    snapshot: Vec<u8>,
}

impl Store {
    /// The place of an index in `entries`.
    fn slot(&self, index: u64) -> usize {
        (index - self.base.index - 1) as usize
    }
}

impl tikv::Storage for Store {
    fn initial_state(&self) -> tikv::Result<RaftState> {
        Ok(RaftState::new(self.hard.clone(), self.voters.clone()))
    }

    fn entries(
        &self,
        low: u64,
        high: u64,
        max_bytes: impl Into<Option<u64>>,
        _: GetEntriesContext,
    ) -> tikv::Result<Vec<Entry>> {
        if low <= self.base.index {
            return Err(StorageError::Compacted.into());
        }
        let mut entries = self.entries[self.slot(low)..self.slot(high)].to_vec();
        tikv::util::limit_size(&mut entries, max_bytes.into());
        Ok(entries)
    }

    fn term(&self, index: u64) -> tikv::Result<u64> {
        match index.cmp(&self.base.index) {
            Ordering::Less => Err(StorageError::Compacted.into()),
            Ordering::Equal => Ok(self.base.term),
            _ => Ok(self.entries.get(self.slot(index)).ok_or(StorageError::Unavailable)?.term),
        }
    }

    fn first_index(&self) -> tikv::Result<u64> {
        Ok(self.base.index + 1)
    }

    fn last_index(&self) -> tikv::Result<u64> {
        Ok(self.base.index + self.entries.len() as u64)
    }

    fn snapshot(&self, _: u64, _: u64) -> tikv::Result<Snapshot> {
        let mut snapshot = Snapshot { data: self.snapshot.clone().into(), ..Snapshot::default() };
        let about = snapshot.mut_metadata();
        (about.index, about.term) = (self.base.index, self.base.term);
        about.set_conf_state(self.voters.clone());
        Ok(snapshot)
    }
}

struct Server {
    node: RawNode<Store>,
    /// The library draws its timeouts from the system. This one replaces them.
    timeout: usize,
    /// The term and the role for which `timeout` was drawn.
    drawn_for: Option<(u64, StateRole)>,
}

pub fn start(start: Start) -> Box<dyn Library> {
    let Start { me, servers, term, vote, base, snapshot, entries } = start;
    let entry = |((term, data), index): ((u64, Vec<u8>), u64)| Entry {
        term,
        index,
        data: data.into(),
        ..Entry::default()
    };
    let vote = vote.map_or(0, |to| to as u64 + 1);
    let store = Store {
        hard: HardState { term, vote, commit: base.index, ..HardState::default() },
        voters: ConfState { voters: (1..=servers as u64).collect(), ..ConfState::default() },
        base,
        entries: entries.into_iter().zip(base.index + 1..).map(entry).collect(),
        snapshot,
    };
    let config = tikv::Config {
        id: me as u64 + 1,
        election_tick: ELECTION_TICKS.start as usize,
        heartbeat_tick: HEARTBEAT_TICKS as usize,
        applied: base.index,
        max_size_per_msg: 1 << 20,
        pre_vote: true,
        check_quorum: true,
        ..tikv::Config::default()
    };
    let logger = slog::Logger::root(slog::Discard, slog::o!());
    let node = RawNode::new(&config, store, &logger).expect("a valid configuration");
    Box::new(Server { node, timeout: 0, drawn_for: None })
}

impl Server {
    fn act(&mut self, out: &mut Outbox) {
        while self.node.has_ready() {
            let mut ready = self.node.ready();
            let mut messages = ready.take_messages();
            let store = self.node.mut_store();
            if !ready.snapshot().is_empty() {
                let about = ready.snapshot().get_metadata();
                store.base = Position { index: about.index, term: about.term };
                store.entries.clear();
                store.snapshot = ready.snapshot().data.to_vec();
            }
            if let Some(first) = ready.entries().first() {
                store.entries.truncate(store.slot(first.index));
                store.entries.extend_from_slice(ready.entries());
            }
            if let Some(hard) = ready.hs() {
                store.hard = hard.clone();
            }
            messages.extend(ready.take_persisted_messages());
            messages.extend(self.node.advance(ready).take_messages());
            self.node.advance_apply();
            for message in messages {
                if message.get_msg_type() == MessageType::MsgSnapshot {
                    self.node.report_snapshot(message.to, SnapshotStatus::Finish);
                }
                let entries: usize = message.entries.iter().map(|entry| entry.data.len()).sum();
                let bytes = entries + message.get_snapshot().data.len();
                out.send(message.to as usize - 1, bytes, message);
            }
        }
    }
}

impl Library for Server {
    fn tick(&mut self, out: &mut Outbox) {
        let raft = &mut self.node.raft;
        let now = Some((raft.term, raft.state));
        if self.drawn_for != now || raft.election_elapsed == 0 {
            (self.drawn_for, self.timeout) = (now, labrt::random_range(ELECTION_TICKS) as usize);
        }
        raft.set_randomized_election_timeout(self.timeout);
        self.node.tick();
        self.act(out);
    }

    fn receive(&mut self, message: &dyn Any, out: &mut Outbox) {
        let message: &Message = message.downcast_ref().expect("a message of this adapter");
        let _ = self.node.step(message.clone());
        self.act(out);
    }

    fn propose(&mut self, data: Vec<u8>, out: &mut Outbox) -> bool {
        let is_accepted = self.node.propose(Vec::new(), data).is_ok();
        self.act(out);
        is_accepted
    }

    fn compact(&mut self, index: u64, data: Vec<u8>) {
        let store = self.node.mut_store();
        let term = store.entries[store.slot(index)].term;
        store.entries.drain(..=store.slot(index));
        (store.base, store.snapshot) = (Position { index, term }, data);
    }

    fn view(&self) -> View {
        let (raft, store) = (&self.node.raft, self.node.store());
        View {
            term: raft.term,
            vote: (raft.vote as usize).checked_sub(1),
            role: match raft.state {
                StateRole::Leader => Role::Leader,
                StateRole::Candidate => Role::Candidate,
                StateRole::Follower | StateRole::PreCandidate => Role::Follower,
            },
            base: store.base,
            last: store.base.index + store.entries.len() as u64,
            commit: raft.raft_log.committed,
        }
    }

    fn entry(&self, index: u64) -> (u64, &[u8]) {
        let store = self.node.store();
        let entry = &store.entries[store.slot(index)];
        (entry.term, &entry.data)
    }

    fn snapshot(&self) -> &[u8] {
        &self.node.store().snapshot
    }
}
