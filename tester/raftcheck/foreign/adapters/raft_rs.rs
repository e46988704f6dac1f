//! Lets the tests of lab 3 run on the crate `raft` (tikv/raft-rs), with pre-vote and check-quorum.
//!
//! The *driver* (`../driver`) supplies the clock, the network and the disk, and calls this adapter
//! through the trait [`Library`]. `../test.py` copies the following lines into a Cargo manifest.
//! They rename the crate to `tikv`, because ours is called `raft` too.
//!
//! dependency: slog = "2"
//! dependency: tikv.package = "raft"
//! dependency: tikv.version = "=0.7.0"
//! dependency: tikv.default-features = false
//! dependency: tikv.features = ["protobuf-codec"]

use std::any::Any;

use tikv::eraftpb::{Entry, Message, MessageType, Snapshot};
use tikv::storage::MemStorage;
use tikv::{GetEntriesContext, RawNode, SnapshotStatus, StateRole, Storage};

use crate::raft::library::{
    ELECTION_TICKS, HEARTBEAT_TICKS, Library, Outbox, Position, Role, Start, View,
};

/// The most bytes of entries in one message. By default, the library sends one entry at a time.
const MAX_MESSAGE_BYTES: u64 = 1 << 20;

/// The library's id of a server. Ids count from 1, because 0 stands for no server.
fn id_of(server: usize) -> u64 {
    server as u64 + 1
}

/// The inverse of [`id_of`].
fn server_of(id: u64) -> Option<usize> {
    (id as usize).checked_sub(1)
}

/// Rebuilds a server of the library from its saved state. The library's store stays in memory,
/// because the driver saves the state to the simulated disk.
pub fn start(start: Start) -> Box<dyn Library> {
    let store = MemStorage::new_with_conf_state((1..=start.servers as u64, []));
    let entries = start.entries.into_iter().map(|(Position { index, term }, data)| Entry {
        term,
        index,
        data: data.into(),
        ..Entry::default()
    });
    update_store(&store, start.base, &entries.collect::<Vec<_>>());
    store.wl().mut_hard_state().term = start.term;
    store.wl().mut_hard_state().vote = start.vote.map_or(0, id_of);

    let config = tikv::Config {
        election_tick: ELECTION_TICKS.start as usize,
        heartbeat_tick: HEARTBEAT_TICKS as usize,
        applied: start.base.index,
        max_size_per_msg: MAX_MESSAGE_BYTES,
        pre_vote: true,
        check_quorum: true,
        ..tikv::Config::new(id_of(start.me))
    };
    let logger = slog::Logger::root(slog::Discard, slog::o!());
    Box::new(RawNode::new(&config, store, &logger).expect("a valid configuration"))
}

/// Installs a snapshot up to `base`, unless its index is 0, and appends entries. The store offers
/// snapshots at its commit index, so nothing else may set that index.
fn update_store(store: &MemStorage, base: Position, entries: &[Entry]) {
    if base.index > 0 {
        let mut snapshot = Snapshot::default();
        let metadata = snapshot.mut_metadata();
        metadata.index = base.index;
        metadata.term = base.term;
        metadata.set_conf_state(store.initial_state().expect("it is in memory").conf_state);
        store.wl().apply_snapshot(snapshot).expect("a newer snapshot");
    }
    store.wl().append(entries).expect("entries without a gap");
}

/// Hands a message to the driver, and tells it which part of the log the message carries.
fn send(node: &mut RawNode<MemStorage>, message: Message, out: &mut Outbox) {
    let to = server_of(message.to).expect("a message has a receiver");
    if message.get_msg_type() == MessageType::MsgSnapshot {
        // The library pauses replication to this server until it hears that the transfer is over.
        node.report_snapshot(message.to, SnapshotStatus::Finish);
        out.send_snapshot(to, message);
    } else {
        let first = message.index + 1; // `index` is the paper's prevLogIndex
        out.send(to, first..first + message.entries.len() as u64, message);
    }
}

impl Library for RawNode<MemStorage> {
    fn tick(&mut self) {
        // The library draws its timeouts from the system's random numbers, so replace this one with
        // a seeded one.
        if self.raft.election_elapsed == 0 {
            self.raft.set_randomized_election_timeout(labrt::random_range(ELECTION_TICKS) as usize);
        }
        RawNode::tick(self);
    }

    fn receive(&mut self, message: &dyn Any) {
        let message: &Message = message.downcast_ref().expect("a message of this adapter");
        let _ = self.step(message.clone());
    }

    fn propose(&mut self, data: Vec<u8>) -> bool {
        RawNode::propose(self, Vec::new(), data).is_ok()
    }

    fn compact(&mut self, last: Position, _data: Vec<u8>) {
        // Installing a snapshot empties the store, so the entries after it are appended again.
        let rest =
            self.raft.raft_log.entries(last.index + 1, None, GetEntriesContext::empty(false));
        update_store(self.store(), last, &rest.expect("entries of the log"));
    }

    fn flush(&mut self, out: &mut Outbox) {
        while self.has_ready() {
            let mut ready = self.ready();
            let metadata = ready.snapshot().get_metadata(); // index 0 if no snapshot has arrived
            let base = Position { index: metadata.index, term: metadata.term };
            update_store(self.store(), base, ready.entries());

            // The driver sends nothing before it has saved, so all messages can go out together.
            let mut messages = ready.take_messages();
            messages.extend(ready.take_persisted_messages());
            messages.extend(self.advance(ready).take_messages());
            self.advance_apply();

            for message in messages {
                send(self, message, out);
            }
        }
    }

    fn view(&self) -> View {
        let raft = &self.raft;
        let index = raft.raft_log.first_index() - 1;
        View {
            term: raft.term,
            vote: server_of(raft.vote),
            role: match raft.state {
                StateRole::Leader => Role::Leader,
                StateRole::Candidate => Role::Candidate,
                StateRole::Follower | StateRole::PreCandidate => Role::Follower,
            },
            base: Position { index, term: self.term_at(index) },
            last: raft.raft_log.last_index(),
            commit: raft.raft_log.committed,
        }
    }

    fn term_at(&self, index: u64) -> u64 {
        self.raft.raft_log.term(index).expect("an index of the log")
    }

    fn data_at(&self, index: u64) -> Option<Vec<u8>> {
        let found = self.store().entries(index, index + 1, None, GetEntriesContext::empty(false));
        Some(found.expect("an index of the log")[0].data.to_vec())
    }
}
