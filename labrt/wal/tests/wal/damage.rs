//! Damage to data that was already durable. Either the directory is rejected with an error that
//! names the file and the position, or no data is lost.
//!
//! `after_kill` serves here to copy a directory, so that each case starts from an intact one.

use labrt::files::{Folder, SECTOR, SimFolder};
use labrt::{StoredSnapshot, Write};
use wal::OpenError;

use crate::fixtures::{FIRST_LOG, SECOND_LOG, SNAPSHOT};
use crate::{Content, content_of, open};

const THIRD_LOG: &str = "log-0000000000000003";

/// The last write of [`filled_directory`] has an entry of this size, and so takes three sectors.
const LAST_ENTRY_BYTES: usize = 1100;
const LAST_WRITE_SECTORS: usize = 3;

/// A directory with a log of about 4 KiB and a snapshot.
fn filled_directory() -> (SimFolder, Content) {
    let folder = SimFolder::new();
    let disk = open(&folder).unwrap();
    let snapshot = StoredSnapshot { meta: vec![1, 2], data: vec![9; 300].into() };
    disk.write(Write { header: Some(b"one".to_vec()), ..Write::default() }).unwrap();
    disk.write(Write { snapshot: Some(snapshot), ..Write::default() }).unwrap();
    for number in 0..4_u8 {
        // The last entry fills a whole sector with zeros, which must not be taken for a lost one.
        let zeros = if number == 3 { LAST_ENTRY_BYTES } else { 10 };
        let append = vec![vec![number; 40].into(), vec![0; zeros].into()];
        disk.write(Write { append, ..Write::default() }).unwrap();
    }

    let content = content_of(&disk);
    drop(disk);
    (folder, content)
}

/// Opens a changed directory, and returns the error if it is rejected. Asserts that an accepted
/// directory has the `expected` content, and that a rejected one is not modified.
fn open_and_check(folder: &SimFolder, expected: &Content, what: &str) -> Result<(), OpenError> {
    let files = |folder: &SimFolder| -> Vec<_> {
        folder.list().unwrap().iter().map(|name| folder.read(name)).collect()
    };
    let before = files(folder);

    match open(folder) {
        Ok(disk) => {
            assert_eq!(content_of(&disk), *expected, "{what}: another state");
            Ok(())
        }
        Err(error) => {
            assert_eq!(files(folder), before, "{what}: the directory was changed");
            Err(error)
        }
    }
}

/// Asserts that a directory is rejected and left unchanged, and returns the error message.
fn refusal_of(folder: &SimFolder, what: &str) -> String {
    open_and_check(folder, &Content::default(), what).expect_err("refused").to_string()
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

    match open_and_check(&copy, expected, &what) {
        Err(OpenError::Damaged { file, .. } | OpenError::UnknownVersion { file, .. }) => {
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

    // Guard against a log that has become too short to test much, or too long to test quickly.
    assert!((4000..6000).contains(&log_bytes), "{log_bytes} bytes of log");
}

/// A lost sector is tolerated only in the last write, which may never have returned.
#[test]
fn a_lost_sector_before_the_last_write_is_refused() {
    let (folder, _) = filled_directory();
    let bytes = folder.read(FIRST_LOG).unwrap();

    let earlier_sectors = bytes.len() / SECTOR - LAST_WRITE_SECTORS;
    for sector in 0..earlier_sectors {
        let mut damaged = bytes.clone();
        damaged[sector * SECTOR..][..SECTOR].fill(0);
        let copy = folder.after_kill();
        copy.put(FIRST_LOG, damaged);

        let error = refusal_of(&copy, "a lost sector");
        assert!(error.contains(FIRST_LOG), "{error}");
    }
}

#[test]
fn a_missing_file_is_refused() {
    let (folder, _) = filled_directory();
    let cases = [(FIRST_LOG, "there are snapshots but no log"), (SNAPSHOT, "the file is gone")];
    for (name, problem) in cases {
        let copy = folder.after_kill();
        copy.remove(name).unwrap();
        let error = refusal_of(&copy, name);
        assert!(error.contains(problem), "{error}");
    }
}

#[test]
fn a_missing_older_log_file_is_noticed() {
    // Each write takes a sector, so these fill several log files of 4 KiB.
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
        let error = refusal_of(&copy, name);
        assert!(error.contains("are missing") && error.contains("damaged at byte"), "{error}");
    }
}

/// An empty log file may be the remains of a crash, but only where a write could have created it.
#[test]
fn an_empty_file_is_accepted_only_as_the_next_of_the_log() {
    let new = SimFolder::new();
    new.put(FIRST_LOG, Vec::new());
    assert!(open_and_check(&new, &Content::default(), "the first file").is_ok());

    let (folder, expected) = filled_directory();
    let continued = folder.after_kill();
    continued.put(SECOND_LOG, Vec::new());
    assert!(open_and_check(&continued, &expected, "the next file").is_ok());

    folder.put(THIRD_LOG, Vec::new());
    let error = refusal_of(&folder, "a file after a gap");
    assert!(error.contains("the file header is missing"), "{error}");
}
