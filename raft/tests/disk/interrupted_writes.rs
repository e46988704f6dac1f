//! Crashes and I/O errors in the middle of a write. The server must be able to start again, and
//! must not have lost a committed entry.
//!
//! Each log entry is a record on the disk, and an interrupted write may leave the last record
//! *torn*, that is, incomplete. The server here is a group of one. After a restart, a test calls
//! `commit` for one more entry, whose index shows where the restored log ended.

use std::assert_matches;
use std::sync::Arc;
use std::time::Duration;

use labrt::sim::{self, Config};
use labrt::{Node, Persister, TornWrite, WriteError, channel};
use raft::{ApplyMsg, Error, Index, Raft};

use crate::support::{
    USED_LAST_INDEX, USED_RECORDS, commit, new_disk, simulate, start_alone, used_disk, wait_to_lead,
};
use crate::tampering::with_records;

/// The most commands that a server commits while the test waits for its planned fault.
const MAX_COMMANDS: usize = 20;

/// What a crash has left on the disk. The tests count these, to be sure that their seeds reach the
/// case that needs a repair.
#[derive(PartialEq, Eq)]
enum Damage {
    TornRecord,
    /// The log still has the entries that the snapshot covers.
    UntrimmedLog,
}

/// A power cut may end the last record at any byte. Its entry was never acknowledged, so it is
/// dropped. The records before it stay, and the next record takes its place.
#[test]
fn a_torn_last_record_is_dropped() {
    const SEED: u64 = 2;

    // Add a record, because the header promises that those of `used_disk` are complete.
    let disk = used_disk();
    let disk = simulate(SEED, move || {
        let (raft, applied) = start_alone(&disk).unwrap();
        commit(&raft, &applied, 1);
        disk
    });
    let records = disk.records();
    let new_record = &records[USED_RECORDS];

    for length in 0..new_record.len() {
        let mut torn_records = records.clone();
        torn_records[USED_RECORDS] = Arc::from(&new_record[..length]);
        let torn_disk = with_records(&disk, torn_records);
        simulate(SEED, move || {
            let (raft, applied) = start_alone(&torn_disk).unwrap();
            let case = format!("{length} bytes of the last record");
            assert_eq!(commit(&raft, &applied, 1), USED_LAST_INDEX + 1, "{case}");
            assert_eq!(torn_disk.record_count(), USED_RECORDS + 1, "{case}");
        });
    }
}

#[test]
fn a_crash_in_any_write_loses_nothing_committed() {
    /// About one write for each command, and a few for the election and the snapshot.
    const WRITES: u64 = 25;
    const CRASHES_PER_WRITE: u64 = 16;
    /// Not every crash tears a record, but the test says little unless more than this many do.
    const TOO_FEW_TORN: u32 = 50;

    let mut torn = 0;
    for seed in 0..WRITES * CRASHES_PER_WRITE {
        // Cycle through the writes from the second on. Because 37 and 1000 are coprime, each seed
        // lets a different share of its write reach the disk.
        let nth_write = 2 + seed % WRITES;
        let thousandths = (seed * 37 % 1000) as u16;
        let surviving = TornWrite::Part(thousandths);
        let damage = simulate(seed, move || recover_from_crash_in_write(nth_write, surviving));
        if damage == Some(Damage::TornRecord) {
            torn += 1;
        }
    }
    assert!(torn > TOO_FEW_TORN, "only {torn} crashes left an unfinished record");
}

/// Crashes a server in its `nth` write, restarts it, and checks where its log ends.
fn recover_from_crash_in_write(nth: u64, surviving: TornWrite) -> Option<Damage> {
    let disk = new_disk();
    let node = Node::new("server");
    let service_disk = disk.clone();
    let (commit_sender, committed) = channel::unbounded();
    disk.crash_in_write(nth, surviving);
    node.spawn_detached("service", move || run_service(&service_disk, &commit_sender));

    // The channel closes when the service crashes or finishes.
    let last_committed = committed.iter().last().unwrap_or(0);
    let has_crashed = node.is_crashed();

    let remains = disk.copy();
    let records_before = remains.record_count();
    let (raft, applied) = start_alone(&remains).unwrap();
    let has_dropped_record = remains.record_count() < records_before;

    let next = commit(&raft, &applied, 1);
    assert!(
        next > last_committed,
        "{last_committed} was committed, and the log ends before {next}"
    );

    // The service proposes one command at a time, so only one can be saved but not yet reported.
    let last_restored = next - 1;
    assert!(last_restored <= last_committed + 1, "at most the entry of the crash was not known of");
    (has_crashed && has_dropped_record).then_some(Damage::TornRecord)
}

/// Commits commands of growing size, with a snapshot halfway, and reports each committed index.
fn run_service(disk: &Persister, committed: &channel::Sender<u64>) {
    let (raft, applied) = start_alone(disk).unwrap();
    wait_to_lead(&raft);
    for number in 0..MAX_COMMANDS {
        let index = raft.propose("command".repeat(number).as_str()).unwrap().index;
        while applied.recv().unwrap().index() < index {}
        committed.send(index.get()).unwrap();
        if number == MAX_COMMANDS / 2 {
            raft.snapshot(index, b"ten".to_vec());
        }
    }
}

/// A server whose disk fails stops immediately. It no longer leads, rejects all proposals, and
/// commits nothing that depends on the failed write. It can start again from the content of the
/// disk.
#[test]
fn a_failed_write_stops_the_server() {
    /// Below [`MAX_COMMANDS`], so that every run reaches its failing write.
    const LAST_FAILING_WRITE: u64 = 11;

    for nth in 1..=LAST_FAILING_WRITE {
        let run = sim::run(Config::new(nth), move || check_failed_write(nth));
        run.result.unwrap_or_else(|failure| panic!("write {nth}: {failure}"));
    }
}

/// Lets a leader's `nth` write fail halfway.
fn check_failed_write(nth: u64) {
    const HALF: TornWrite = TornWrite::Part(500);

    let disk = new_disk();
    let (raft, applied) = start_alone(&disk).unwrap();
    wait_to_lead(&raft);
    disk.fail_write(nth, WriteError::Io, HALF);
    let last_committed = commit_until_stopped(&raft, &applied);

    assert_eq!(disk.failure(), Some(WriteError::Io));
    assert!(!raft.state().is_leader(), "a server that cannot write leads no more");
    assert!(raft.propose("more".as_bytes()).is_err());
    assert!(applied.recv().is_err(), "nothing is applied any more");

    // The disk still rejects writes, so a start fails if it has to remove a torn record. But the
    // content must never be reported as corrupt.
    assert_matches!(start_alone(&disk), Ok(_) | Err(Error::Disk(WriteError::Io)));

    // A copy of the disk has the same content, without the fault.
    let (raft, applied) = start_alone(&disk.copy()).unwrap();
    let next = commit(&raft, &applied, 1);
    assert!(
        next > last_committed,
        "{last_committed} was committed, and the log ends before {next}"
    );
}

/// Commits one command after the other until the server stops. Returns the last committed index.
fn commit_until_stopped(raft: &Raft, applied: &channel::Receiver<ApplyMsg>) -> u64 {
    let mut last_committed = 0;
    for _ in 0..MAX_COMMANDS {
        let Ok(proposed) = raft.propose("command".as_bytes()) else { break };
        // The failed write may belong to this command, which is then never committed.
        let Ok(message) = applied.recv() else { break };
        assert_eq!(message.index(), proposed.index);
        last_committed = message.index().get();
    }
    last_committed
}

/// A snapshot is written before the log is trimmed, so a crash between the two writes leaves them
/// overlapping. The next start must find every entry and trim the overlap.
#[test]
fn a_crash_between_snapshot_and_trimmed_log_loses_nothing() {
    /// Only some schedules put the crash between the two writes.
    const SEEDS: u64 = 300;

    let overlaps = (0..SEEDS)
        .map(|seed| simulate(seed, recover_from_crash_after_snapshot))
        .filter(|damage| *damage == Some(Damage::UntrimmedLog))
        .count();
    assert!(overlaps > 0, "no seed crashed between the two writes");
}

/// Crashes a server as soon as its snapshot is on the disk, restarts it, and checks its log.
fn recover_from_crash_after_snapshot() -> Option<Damage> {
    const ENTRIES: u64 = 20;
    const IN_SNAPSHOT: u64 = 10;

    let disk = new_disk();
    let node = Node::new("server");
    let service_disk = disk.clone();
    let (announce_snapshot, snapshot_begins) = channel::unbounded();
    node.spawn_detached("service", move || {
        let (raft, applied) = start_alone(&service_disk).unwrap();
        commit(&raft, &applied, ENTRIES);
        announce_snapshot.send(()).unwrap();
        raft.snapshot(Index::new(IN_SNAPSHOT), b"ten".to_vec());
        labrt::sleep(Duration::from_secs(60)); // keeps the server alive until the crash
    });

    snapshot_begins.recv().unwrap();
    while disk.stored_snapshot().is_none() {
        labrt::yield_now();
    }
    node.crash().unwrap();
    let has_overlap = disk.record_count() as u64 == ENTRIES;

    let (raft, applied) = start_alone(&disk).unwrap();
    let last = commit(&raft, &applied, 1);
    assert_eq!(last, ENTRIES + 1, "entries were lost");
    assert_eq!(disk.read_snapshot(), b"ten");
    assert_eq!(disk.record_count() as u64, last - IN_SNAPSHOT, "the overlap was not trimmed");
    has_overlap.then_some(Damage::UntrimmedLog)
}
