//! A directory, and the disk that is opened on it, each serve one server at a time.

use std::assert_matches;

use labrt::Write;
use labrt::files::SimFolder;
use wal::OpenError;

use crate::open;

#[test]
fn a_directory_is_used_by_one_process() {
    let folder = SimFolder::new();
    let disk = open(&folder).unwrap();
    assert_matches!(open(&folder), Err(OpenError::Locked { .. }));
    assert_matches!(wal::check_on(&folder), Err(OpenError::Locked { .. }));

    drop(disk);
    open(&folder).unwrap();
}

/// Once its records have been read at startup, a file-backed disk keeps only their sizes. So a
/// second server cannot start from it.
#[test]
fn records_are_handed_out_once() {
    let folder = SimFolder::new();
    let disk = open(&folder).unwrap();
    disk.write(Write { append: vec![b"abc"[..].into(); 3], ..Write::default() }).unwrap();
    assert_eq!(disk.take_records().map(|records| records.len()), Some(3));
    assert_eq!(disk.take_records(), None);

    // The sizes stay right without the records: "abc", "abc" and "de" have 8 bytes.
    disk.write(Write { drop_front: 1, append: vec![b"de"[..].into()], ..Write::default() })
        .unwrap();
    assert_eq!((disk.record_count(), disk.raft_state_size()), (3, 8));

    // Opening the directory again reads the records again.
    drop(disk);
    let disk = open(&folder).unwrap();
    assert_eq!(disk.records().concat(), b"abcabcde");
}
