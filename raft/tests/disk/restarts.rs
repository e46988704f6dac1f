//! Restarts from intact disks, which the checks for damage must not reject.
//!
//! A disk has a header with term and vote, a record for each log entry, and a snapshot. `commit`
//! commits a number of new entries and returns the last index, which shows where the restored log
//! ended.

use labrt::{Persister, Record, Write};
use raft::Error;
use raft::types::{Entry, LogPosition};

use crate::support::{
    ANY_SEED, Follower, T1, T2, USED_LAST_INDEX, commit, position, simulate, start_alone, used_disk,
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
        let disk = Persister::new();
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
        assert!(matches!(start_alone(&with_records(&earlier, damaged)), Err(Error::Corrupt(_))));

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
