//! A snapshot whose write is slow must not replace a newer one on the disk. The log has been
//! trimmed up to the newer one by then, so the entries between the two would be lost.
//!
//! The server under test is a follower, and the test plays its leader.

use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use labrpc::{ClientEnd, Network, Server};
use labrt::channel::Receiver;
use labrt::{Content, Medium, Persister, Write, WriteError, sleep};
use raft::messages::{AppendEntriesArgs, InstallSnapshotArgs};
use raft::rpc::{AppendEntries, InstallSnapshot};
use raft::{ApplyMsg, Entry, Index, LogPosition, Options, Raft, Snapshot, Term, Tuning};
use tester::{assert_eq, lab_test};

use crate::group::{id, without_pauses};

/// The snapshot up to this index takes [`SLOW_WRITE`] to write. All other writes are fast.
const SLOW_INDEX: u64 = 10;
const SLOW_WRITE: Duration = Duration::from_secs(1);

/// The server whose part the test plays.
const LEADER: usize = 1;

/// The term of the leader and of all its entries.
const TERM: Term = Term::new(1);

/// Long enough for the follower to handle a request, and much shorter than the slow write.
const HANDLING_TIME: Duration = Duration::from_millis(50);

/// The content of the snapshot up to `index`.
fn state_at(index: u64) -> Vec<u8> {
    format!("the state up to {index}").into_bytes()
}

/// The test sends no heartbeats, so the follower needs an election timeout that outlasts the test.
fn without_elections() -> Tuning {
    let mut tuning = Tuning::paper();
    tuning.timing.election_min = 60_000;
    tuning.timing.election_max = 61_000;
    tuning
}

/// Keeps what is written on a second disk in memory, from which a server can restart.
struct SlowDisk {
    content: Persister,
}

impl SlowDisk {
    /// A persister that begins with the content of `disk`, and writes to it after a delay.
    fn wrap(disk: &Persister) -> Persister {
        let records = disk.records().iter().map(|record| Arc::from(&record[..])).collect();
        let content = Content { header: disk.header(), records, snapshot: disk.stored_snapshot() };
        Persister::on(Box::new(SlowDisk { content: disk.clone() }), content)
    }
}

impl Medium for SlowDisk {
    fn write(&self, write: &Write) -> Result<(), WriteError> {
        let is_slow =
            write.snapshot.as_ref().is_some_and(|snapshot| *snapshot.data == state_at(SLOW_INDEX));
        sleep(if is_slow { SLOW_WRITE } else { Duration::from_millis(1) });
        self.content.write(write.clone())
    }
}

/// Server 0 of three, with the end through which the test sends it the leader's requests.
struct Follower {
    raft: Raft,
    _applied: Receiver<ApplyMsg>,
    disk: Persister,
    end: ClientEnd,
    _network: Network,
}

impl Follower {
    fn new() -> Follower {
        Follower::start(Persister::new())
    }

    fn start(disk: Persister) -> Follower {
        let persister = SlowDisk::wrap(&disk);
        let network = Network::new();
        let peers = ["0", "1", "2"].map(|name| network.make_end(name).unwrap()).to_vec();
        let options = Options { peers, me: 0, persister, tuning: without_elections() };
        let (raft, _applied) = Raft::start(options).unwrap_or_else(|error| panic!("{error}"));

        network.add_server("follower", Server::new().add(raft.service()));
        let end = network.make_end("leader").unwrap();
        network.connect("leader", "follower").unwrap();
        network.enable("leader", true).unwrap();
        Follower { raft, _applied, disk, end, _network: network }
    }

    /// Sends and commits the entries with these indexes. Does not wait for the disk.
    fn append(&self, indexes: RangeInclusive<u64>) {
        let prev = indexes.start() - 1;
        let last = *indexes.end();
        let prev_term = if prev == 0 { Term::ZERO } else { TERM };
        let args = AppendEntriesArgs {
            term: TERM,
            leader: id(LEADER),
            prev: LogPosition { index: Index::new(prev), term: prev_term },
            entries: indexes.map(|_| Entry { term: TERM, command: "x".into() }).collect(),
            leader_commit: Index::new(last),
            refill: None,
        };
        self.end.call_then::<AppendEntries>(&args, drop);
        sleep(HANDLING_TIME);
    }

    /// Sends the leader's snapshot once. Does not wait for the disk.
    fn install(&self, index: u64) {
        let last = LogPosition { index: Index::new(index), term: TERM };
        let data = state_at(index);
        let checksum = crc32fast::hash(&data);
        let snapshot = Snapshot::new(last, Arc::new(data), checksum);
        let args = InstallSnapshotArgs { term: TERM, leader: id(LEADER), snapshot };
        self.end.call_then::<InstallSnapshot>(&args, drop);
        sleep(HANDLING_TIME);
    }

    /// Takes the service's own snapshot. Does not wait for the disk.
    fn take_snapshot(&self, index: u64) {
        self.raft.snapshot(Index::new(index), state_at(index));
        sleep(HANDLING_TIME);
    }

    /// Waits for all writes. The server must then restart from the snapshot up to `index`.
    #[track_caller]
    fn assert_restarts_from(self, index: u64) {
        sleep(2 * SLOW_WRITE);
        self.raft.kill();
        assert_eq!(
            String::from_utf8_lossy(&self.disk.read_snapshot()),
            String::from_utf8_lossy(&state_at(index)),
            "an older snapshot has replaced a newer one on the disk"
        );

        let restarted = Follower::start(self.disk.copy());
        assert_eq!(restarted.raft.inspect(|node| node.base().index), Index::new(index));
        restarted.raft.kill();
    }
}

/// A newer snapshot arrives from the leader while the follower is still writing its own.
#[test]
fn a_slow_own_snapshot_does_not_replace_the_leaders() {
    lab_test!(without_pauses(), || {
        let follower = Follower::new();
        follower.append(1..=20);
        follower.take_snapshot(SLOW_INDEX);
        follower.install(30);
        sleep(SLOW_WRITE);
        follower.install(30); // the leader retries, because the follower may have been busy
        follower.assert_restarts_from(30);
    });
}

/// The follower's service takes a newer snapshot while the leader's is still being written.
#[test]
fn a_slow_snapshot_of_the_leader_does_not_replace_an_own_one() {
    lab_test!(without_pauses(), || {
        let follower = Follower::new();
        follower.install(SLOW_INDEX);
        follower.append(SLOW_INDEX + 1..=20);
        follower.take_snapshot(20);
        follower.assert_restarts_from(20);
    });
}

/// A service that encodes its snapshots on several tasks may deliver them in any order.
#[test]
fn the_newest_own_snapshot_stays() {
    lab_test!(without_pauses(), || {
        let follower = Follower::new();
        follower.append(1..=20);

        // Two newer snapshots arrive in the wrong order during the slow write.
        for index in [SLOW_INDEX, 18, 15] {
            follower.take_snapshot(index);
        }

        // Another outdated one arrives when the disk is idle again.
        sleep(SLOW_WRITE);
        follower.take_snapshot(12);
        follower.assert_restarts_from(18);
    });
}
