//! Damage to data that was already durable. Either the directory is rejected with an error that
//! names the file and the position, or no data is lost.

use labrt::files::{Folder, SECTOR, SimFolder};
use labrt::{StoredSnapshot, Write};
use wal::OpenError;

use crate::{Content, content_of, open};

/// A directory with a log of about 4 KiB and a snapshot.
fn filled_directory() -> (SimFolder, Content) {
    let folder = SimFolder::new();
    let disk = open(&folder).unwrap();
    let snapshot = StoredSnapshot { meta: vec![1, 2], data: vec![9; 300].into() };
    disk.write(Write { header: Some(b"one".to_vec()), ..Write::default() }).unwrap();
    disk.write(Write { snapshot: Some(snapshot), ..Write::default() }).unwrap();
    for number in 0..4_u8 {
        // The data includes sectors that contain only zeros.
        let append =
            vec![vec![number; 40].into(), vec![0; if number == 3 { 1100 } else { 10 }].into()];
        disk.write(Write { append, ..Write::default() }).unwrap();
    }

    let content = content_of(&disk);
    drop(disk);
    (folder, content)
}

/// Opens a changed directory, and returns the error if it is rejected. Asserts that an accepted
/// directory has the `expected` content, and that a rejected one is not modified.
fn open_error(folder: &SimFolder, expected: &Content, what: &str) -> Option<OpenError> {
    let files = |folder: &SimFolder| -> Vec<_> {
        folder.list().unwrap().iter().map(|name| folder.read(name)).collect()
    };
    let before = files(folder);

    match open(folder) {
        Ok(disk) => {
            assert_eq!(content_of(&disk), *expected, "{what}: another state");
            None
        }
        Err(error) => {
            assert_eq!(files(folder), before, "{what}: the directory was changed");
            Some(error)
        }
    }
}

/// Sets one byte of file `name` in a copy of `folder`, and checks that the error blames that file.
fn assert_changed_byte_is_refused(
    folder: &SimFolder,
    expected: &Content,
    name: &str,
    offset: usize,
    byte: u8,
) {
    let mut bytes = folder.read(name).unwrap();
    let what = format!("{name}, byte {offset} is {byte} instead of {}", bytes[offset]);
    bytes[offset] = byte;
    let copy = folder.after_kill();
    copy.put(name, bytes);

    match open_error(&copy, expected, &what) {
        Some(OpenError::Damaged { file, .. } | OpenError::UnknownVersion { file, .. }) => {
            assert_eq!(file, name, "{what}");
        }
        other => panic!("{what}: {other:?}"),
    }
}

/// Each byte in turn has its lowest bit, its highest bit or all bits flipped, or is set to zero.
#[test]
fn every_flipped_byte_is_refused_or_harmless() {
    let (folder, expected) = filled_directory();
    let mut log_bytes = 0;
    for name in folder.list().unwrap() {
        let bytes = folder.read(&name).unwrap();
        if name.starts_with("log") {
            log_bytes += bytes.len();
        }
        for (offset, &original) in bytes.iter().enumerate() {
            for byte in [original ^ 1, original ^ 0x80, !original, 0] {
                if byte != original {
                    assert_changed_byte_is_refused(&folder, &expected, &name, offset, byte);
                }
            }
        }
    }
    assert!((4000..6000).contains(&log_bytes), "{log_bytes} bytes of log");
}

/// A lost sector is tolerated only in the last write, which may never have returned.
#[test]
fn a_lost_sector_before_the_last_write_is_refused() {
    let (folder, expected) = filled_directory();
    let name = "log-0000000000000001";
    let bytes = folder.read(name).unwrap();

    // The last write has an entry of 1100 bytes, so it takes three sectors.
    let last_write = bytes.len() / SECTOR - 3;
    for sector in 0..last_write {
        let mut damaged = bytes.clone();
        damaged[sector * SECTOR..][..SECTOR].fill(0);
        let copy = folder.after_kill();
        copy.put(name, damaged);
        let error = open_error(&copy, &expected, "a lost sector").expect("refused");
        assert!(error.to_string().contains(name), "{error}");
    }
}

#[test]
fn a_missing_file_is_refused() {
    let (folder, expected) = filled_directory();
    for (name, problem) in [
        ("log-0000000000000001", "there are snapshots but no log"),
        ("snapshot-0000000000000001", "the file is gone"),
    ] {
        let copy = folder.after_kill();
        copy.remove(name).unwrap();
        let error = open_error(&copy, &expected, name).expect("refused").to_string();
        assert!(error.contains(problem), "{error}");
    }
}

#[test]
fn a_missing_older_log_file_is_noticed() {
    let folder = SimFolder::new();
    let disk = open(&folder).unwrap();
    for number in 0..30_u8 {
        disk.write(Write { append: vec![vec![number; 400].into()], ..Write::default() }).unwrap();
    }
    drop(disk);
    let names = folder.list().unwrap();
    assert!(names.len() > 2, "{names:?}");

    // The newest file is left out, because the log would look complete without it.
    for name in &names[..names.len() - 1] {
        let copy = folder.after_kill();
        copy.remove(name).unwrap();
        let error = open_error(&copy, &Content::default(), name).expect("refused").to_string();
        assert!(error.contains("are missing") && error.contains("damaged at byte"), "{error}");
    }
}

/// An empty log file may be the remains of a crash, but only where a write could have created it.
#[test]
fn an_empty_file_is_accepted_only_as_the_next_of_the_log() {
    let new = SimFolder::new();
    new.put("log-0000000000000001", Vec::new());
    assert!(open_error(&new, &Content::default(), "the first file").is_none());

    let (folder, expected) = filled_directory();
    let continued = folder.after_kill();
    continued.put("log-0000000000000002", Vec::new());
    assert!(open_error(&continued, &expected, "the next file").is_none());

    folder.put("log-0000000000000003", Vec::new());
    let error = open_error(&folder, &expected, "a file after a gap").expect("refused").to_string();
    assert!(error.contains("the file header is missing"), "{error}");
}

#[test]
fn a_directory_is_used_by_one_process() {
    let folder = SimFolder::new();
    let disk = open(&folder).unwrap();
    assert!(matches!(open(&folder), Err(OpenError::Locked { .. })));
    assert!(matches!(wal::check_on(&folder), Err(OpenError::Locked { .. })));
    drop(disk);
    open(&folder).unwrap();
}
