//! Restarts from intact disks, which the checks for damage must not reject.
//!
//! A disk has a header with term and vote, a record for each log entry, and a snapshot. `commit`
//! commits a number of new entries and returns the last index, which shows where the restored log
//! ended.

use std::assert_matches;

use labrpc::Group;
use labrt::channel::Receiver;
use labrt::{Persister, Record, Write};
use raft::{ApplyMsg, Entry, Error, Index, LogPosition, Options, Raft, Tuning, offline};

use crate::handles::directory_of_voters;
use crate::support::{
    ANY_SEED, Follower, T1, T2, USED_LAST_INDEX, USED_SNAPSHOT_INDEX, commit, new_disk, position,
    simulate, start_alone, used_disk, wait_to_lead,
};
use crate::tampering::{with_flipped_bit, with_records};

#[test]
fn a_server_goes_on_where_it_stopped() {
    let disk = used_disk();
    simulate(2, move || {
        let (raft, applied) = start_alone(&disk).unwrap();
        assert_eq!(commit(&raft, &applied, 1), USED_LAST_INDEX + 1);
        assert_eq!(disk.read_snapshot(), b"ten");
    });
}

/// A service that knows nothing but its apply channel must not lose what the snapshot holds.
#[test]
fn every_kind_of_start_delivers_the_saved_snapshot_first() {
    type Start = fn(Options) -> Result<(Raft, Receiver<ApplyMsg>), Error>;

    let starts: [Start; 3] = [
        Raft::start,
        |options| Raft::start_if(options, |_| Ok(())),
        |options| {
            offline::begin_group(&options.persister, offline::Basis::Disk)?;
            let directory = directory_of_voters(options.peers);
            Raft::start_changing(Options { peers: Vec::new(), ..options }, directory, |_| Ok(()))
        },
    ];
    for start in starts {
        let persister = used_disk();
        simulate(ANY_SEED, move || {
            let peers = Group::new(1).ends();
            let options = Options { peers, me: 0, persister, tuning: Tuning::default() };
            let (raft, applied) = start(options).unwrap();

            let index = Index::new(USED_SNAPSHOT_INDEX);
            let data = b"ten".to_vec().into();
            assert_eq!(applied.try_recv(), Ok(ApplyMsg::Snapshot { index, term: T1, data }));

            wait_to_lead(&raft);
            raft.propose("x").unwrap();
            assert_eq!(applied.recv().unwrap().index(), index.next());
        });
    }
}

/// The server that is being replaced takes a snapshot while its successor checks the log.
#[test]
fn the_delivered_snapshot_is_the_last_one_of_a_running_predecessor() {
    let persister = used_disk();
    simulate(ANY_SEED, move || {
        let (old, old_applied) = start_alone(&persister).unwrap();
        let index = Index::new(commit(&old, &old_applied, 1));

        let peers = Group::new(1).ends();
        let options = Options { peers, me: 0, persister, tuning: Tuning::default() };
        let (_new, applied) = Raft::start_if(options, |_| {
            old.snapshot(index, b"newer".to_vec());
            Ok(())
        })
        .unwrap();

        let data = b"newer".to_vec().into();
        assert_eq!(applied.try_recv(), Ok(ApplyMsg::Snapshot { index, term: T2, data }));
    });
}

/// The header names an entry that the log must reach, so that a lost end is noticed. When a new
/// leader removes uncommitted entries, the header must be updated too, or the log would seem
/// damaged.
#[test]
fn a_log_that_was_cut_is_not_a_lost_end() {
    let last_index = simulate(ANY_SEED, || {
        let persister = Persister::new();
        let follower = Follower::start(&persister);
        follower.append(T1, LogPosition::ZERO, &[T1, T1, T1, T1]);
        follower.append(T2, position(4, T1), &[]); // the term is saved with a log of four
        follower.append(T2, position(1, T1), &[T2]);
        follower.raft.kill();
        Follower::start(&persister).raft.inspect(|node| node.last().index.get())
    });
    assert_eq!(last_index, 2);
}

/// After an upgrade, a server must read the log that it wrote before the format of records changed.
#[test]
fn records_of_the_earlier_format_are_read() {
    const OLD_ENTRIES: u64 = 5;

    simulate(ANY_SEED, || {
        let disk = new_disk();
        let (raft, applied) = start_alone(&disk).unwrap();
        commit(&raft, &applied, OLD_ENTRIES);
        let entries: Vec<Entry> =
            raft.inspect(|node| node.entries().map(|(_, entry)| entry.clone()).collect());
        raft.kill();

        // Write the same state as an earlier release would have.
        let earlier = Persister::new();
        let header = Some(disk.header());
        let append = encode_in_earlier_format(&entries);
        earlier.write(Write { header, append, ..Write::default() }).unwrap();

        // Damage is noticed in that format too.
        let mut damaged = earlier.records();
        damaged[2] = with_flipped_bit(&damaged[2], damaged[2].len() - 1, 0);
        assert_matches!(start_alone(&with_records(&earlier, damaged)), Err(Error::Corrupt(_)));

        // The first start appends a record of the current format, and the second reads the mixture.
        for last in [OLD_ENTRIES + 1, OLD_ENTRIES + 2] {
            let (raft, applied) = start_alone(&earlier).unwrap();
            assert_eq!(commit(&raft, &applied, 1), last);
            let kept = raft.inspect(|node| {
                node.entries().zip(&entries).all(|((_, entry), before)| entry == before)
            });
            assert!(kept, "the entries are not those of the disk");
            raft.kill();
        }
    });
}

/// Encodes a log that begins at index 1. Each record has its length, the complement of that length,
/// a checksum that continues the previous record's, the index, and the entry.
fn encode_in_earlier_format(entries: &[Entry]) -> Vec<Record> {
    /// The length, its complement and the checksum have four bytes each.
    const PREFIX_BYTES: u32 = 12;

    let mut records = Vec::new();
    let mut checksum = 0;
    for (index, entry) in (1u64..).zip(entries) {
        let entry = labgob::encode(entry).unwrap();
        let value = [&index.to_le_bytes()[..], &entry].concat();

        let mut hasher = crc32fast::Hasher::new_with_initial(checksum);
        hasher.update(&value);
        checksum = hasher.finalize();

        let length = PREFIX_BYTES + value.len() as u32;
        let prefix = [length, !length, checksum].map(u32::to_le_bytes);
        records.push([prefix.as_flattened(), &value].concat().into());
    }
    records
}
