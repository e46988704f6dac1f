//! A server must refuse to start from a damaged disk, with an error that says where the damage is.
//! If it started with less state instead, it could vote twice or forget committed entries.
//!
//! Most tests alter a copy of `used_disk`, and get the reason for the refusal from `start_error`:
//!
//! ```text
//!   header      term, vote, and the promise that the log reaches entry 20
//!   snapshot    the entries 1 to 10
//!   records     the entries 11 to 20, as the records 0 to 9
//! ```
//!
//! The checksum of each record continues that of the one before. Only an incomplete last record
//! beyond the *promised* entry may be dropped silently, because a power cut explains it.

use std::assert_matches;
use std::sync::Arc;

use labrt::{Persister, Record, StoredSnapshot, Write};
use raft::offline::CorruptState;
use raft::{ApplyMsg, Index, Term};

use crate::support::{
    ANY_SEED, Follower, T1, USED_LAST_INDEX, USED_RECORDS, USED_SNAPSHOT_INDEX, commit, new_disk,
    simulate, start_alone, used_disk, wait_to_lead,
};
use crate::tampering::{start_error, with_flipped_bit, with_header, with_records};

const LAST_RECORD: usize = USED_RECORDS - 1;

/// Each copy of `bytes` that has one wrong bit, in the order of the bits.
fn all_bit_flips(bytes: &[u8]) -> impl Iterator<Item = Arc<[u8]>> {
    (0..bytes.len() * 8).map(|bit| with_flipped_bit(bytes, bit / 8, bit % 8))
}

#[test]
fn every_flipped_bit_of_the_header_is_noticed() {
    let disk = used_disk();
    for (bit, header) in all_bit_flips(&disk.header()).enumerate() {
        let error = start_error(&with_header(&disk, header.to_vec())).to_string();
        assert!(error.contains("header"), "bit {bit} of the header: {error}");
    }
}

/// The last record was promised like the others, so damage to it must not pass for a torn write.
#[test]
fn every_flipped_bit_of_a_record_is_noticed() {
    const INNER_RECORD: usize = 3;

    let disk = used_disk();
    let records = disk.records();
    for number in [INNER_RECORD, LAST_RECORD] {
        for (bit, record) in all_bit_flips(&records[number]).enumerate() {
            let mut damaged = records.clone();
            damaged[number] = record;
            let error = start_error(&with_records(&disk, damaged)).to_string();
            let names_record = error.contains(&format!("log record {number}"));
            assert!(names_record, "bit {bit} of record {number}: {error}");
        }
    }
}

/// Long records have their own code for the checksum. This one was not promised, so it could be
/// dropped if it were incomplete, but a power cut explains neither a wrong bit nor an extra byte.
#[test]
fn damage_to_a_long_last_record_is_noticed() {
    let disk = simulate(ANY_SEED, || {
        let disk = new_disk();
        let (raft, _applied) = start_alone(&disk).unwrap();
        wait_to_lead(&raft);
        raft.propose(vec![7; 200]).unwrap();
        disk
    });

    let record = &disk.records()[0];
    let flipped = (0..record.len()).map(|offset| with_flipped_bit(record, offset, 0));
    let grown = [&record[..], &[0]].concat().into();
    for damaged in flipped.chain([grown]) {
        let error = start_error(&with_records(&disk, vec![damaged])).to_string();
        assert!(error.contains("log record 0"), "{error}");
    }
}

/// Each record is intact, but the log has changed.
#[test]
fn a_lost_doubled_or_swapped_record_is_noticed() {
    let disk = used_disk();
    let records = disk.records();
    for offset in 0..records.len() - 1 {
        let mut lost = records.clone();
        lost.remove(offset);
        let mut doubled = records.clone();
        doubled.insert(offset, Arc::clone(&records[offset]));
        let mut swapped = records.clone();
        swapped.swap(offset, offset + 1);

        for (what, log) in [("lost", lost), ("doubled", doubled), ("swapped", swapped)] {
            let error = start_error(&with_records(&disk, log)).to_string();
            assert!(error.contains("log record"), "record {offset} is {what}: {error}");
        }
    }
}

/// The foreign record has the right index and is intact, but follows a different history.
#[test]
fn a_record_of_another_log_is_noticed() {
    // The other server restarts after three entries, so its later ones have another term.
    let other_records = simulate(5, || {
        let persister = new_disk();
        let (raft, applied) = start_alone(&persister).unwrap();
        commit(&raft, &applied, 3);
        raft.kill();
        let (raft, applied) = start_alone(&persister).unwrap();
        commit(&raft, &applied, USED_LAST_INDEX);
        raft.snapshot(Index::new(USED_SNAPSHOT_INDEX), b"ten".to_vec());
        persister.records()
    });

    let disk = used_disk();
    let mut mixed = disk.records();
    mixed[LAST_RECORD] = Arc::clone(&other_records[LAST_RECORD]);
    assert!(start_error(&with_records(&disk, mixed)).to_string().contains("log record 9"));
}

/// The header names an entry that was on the disk. A log that ends before this entry has lost its
/// end.
#[test]
fn a_lost_end_of_the_log_is_noticed() {
    let disk = used_disk();
    let mut records = disk.records();
    let remaining = 7;
    records.truncate(remaining);

    let last = Index::new(USED_SNAPSHOT_INDEX) + remaining;
    let promised = Index::new(USED_LAST_INDEX);
    assert_eq!(
        start_error(&with_records(&disk, records)),
        CorruptState::LostEnd { last, promised }
    );
}

/// A snapshot that was damaged in flight reaches neither the disk nor the service. Its sender gets
/// no acknowledgement and sends it again.
#[test]
fn a_snapshot_that_was_damaged_on_its_way_is_rejected() {
    simulate(ANY_SEED, || {
        let persister = Persister::new();
        let follower = Follower::start(&persister);
        let checksum = crc32fast::hash(b"state");
        assert_eq!(follower.install(b"stale", checksum), Term::ZERO, "no answer of this term");
        assert!(persister.stored_snapshot().is_none());

        // The intact copy is accepted.
        assert_eq!(follower.install(b"state", checksum), T1);
        let Ok(ApplyMsg::Snapshot { data, .. }) = follower.applied.recv() else { panic!() };
        assert_eq!(data.as_slice(), b"state");
        assert_eq!(persister.read_snapshot(), b"state");
    });
}

#[test]
fn a_damaged_snapshot_is_noticed() {
    let disk = used_disk();
    let StoredSnapshot { meta, .. } = disk.stored_snapshot().unwrap();
    let damaged = StoredSnapshot { meta, data: b"nine".to_vec().into() };
    disk.write(Write { snapshot: Some(damaged), ..Write::default() }).unwrap();

    let error = start_error(&disk).to_string();
    assert!(error.contains("snapshot up to 10@T1"), "{error}");
}

/// Record 8 lacks its last byte. Another record follows it, so a power cut cannot be the cause.
#[test]
fn a_truncated_record_is_noticed() {
    let disk = used_disk();
    let mut records = disk.records();
    records[8] = records[8][..records[8].len() - 1].into();
    let error = start_error(&with_records(&disk, records)).to_string();
    assert!(error.contains("log record 8") && error.contains("truncated"), "{error}");
}

#[test]
fn a_lost_header_is_not_a_fresh_start() {
    let disk = used_disk();
    disk.write(Write { header: Some(Vec::new()), ..Write::default() }).unwrap();
    assert_matches!(start_error(&disk), CorruptState::NoHeader { records: USED_RECORDS });

    let single_record = with_records(&disk, disk.records().into_iter().take(1).collect());
    assert_matches!(start_error(&single_record), CorruptState::NoHeader { records: 1 });
}

/// The records begin after index 10, but the snapshot of the first ten is gone.
#[test]
fn a_gap_between_snapshot_and_log_is_noticed() {
    let disk = used_disk();
    let bare = Persister::new();
    let append = disk.records().into_iter().map(Record::from).collect();
    bare.write(Write { header: Some(disk.header()), append, ..Write::default() }).unwrap();
    assert_matches!(start_error(&bare), CorruptState::Contradiction(_));
}
