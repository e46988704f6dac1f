//! The file format. Directories of older builds can be read, and newer ones are rejected with an
//! error that names the version.
//!
//! For each version of the format, the repository has a *golden* directory that a build of that
//! version has written. The tests read copies of it.

use std::path::{Path, PathBuf};

use labrt::files::{Folder, SimFolder};
use labrt::{Persister, StoredSnapshot, Write};
use wal::OpenError;

use crate::{Content, content_of, open};

/// In log files and in snapshots, the version follows a magic number of 8 bytes.
const VERSION_OFFSET: usize = 8;

/// The golden directory of a version. Never change its files.
fn golden_path(version: u32) -> PathBuf {
    PathBuf::from(format!("tests/golden/v{version}"))
}

/// The writes that produced the golden directories. They use every kind of record, and fill several
/// files. Write 9 drops the first two entries and saves the last snapshot, of 900 bytes.
fn write_golden_content(disk: &Persister) {
    const TRUNCATING_WRITE: u8 = 7;
    const COMPACTING_WRITE: u8 = 9;
    const SNAPSHOT_WRITES: [u8; 2] = [4, COMPACTING_WRITE];

    for number in 0..12_u8 {
        // Bytes and sizes depend on the write's number, so that no two writes can be confused.
        let entry = vec![number; 70 * usize::from(number)];
        let data = vec![number; 100 * usize::from(number)];
        let snapshot = StoredSnapshot { meta: vec![number; 4], data: data.into() };

        let write = Write {
            header: (number % 3 == 0).then(|| format!("header {number}").into_bytes()),
            keep_records: (number == TRUNCATING_WRITE).then_some(4),
            drop_front: if number == COMPACTING_WRITE { 2 } else { 0 },
            append: vec![entry.into(), b"entry"[..].into()],
            erase_snapshot: false,
            snapshot: SNAPSHOT_WRITES.contains(&number).then_some(snapshot),
        };
        disk.write(write).unwrap();
    }
}

/// Writes the golden content to `path`, in this build's format.
fn create_golden_directory(path: &Path) {
    let folder = SimFolder::new();
    write_golden_content(&open(&folder).unwrap());
    std::fs::create_dir_all(path).unwrap();
    for name in folder.list().unwrap() {
        std::fs::write(path.join(&name), folder.read(&name).unwrap()).unwrap();
    }
}

/// Copies a real directory into a simulated one, so that a test cannot change the original.
fn load_directory(path: &Path) -> SimFolder {
    let folder = SimFolder::new();
    for entry in std::fs::read_dir(path).unwrap() {
        let entry = entry.unwrap();
        folder.put(entry.file_name().to_str().unwrap(), std::fs::read(entry.path()).unwrap());
    }
    folder
}

/// `UPDATE_GOLDENFILES=1` writes the directory of a new version. It does not replace one.
#[test]
fn version_1_is_read() {
    let path = golden_path(1);
    let expected: Content = {
        let disk = Persister::new();
        write_golden_content(&disk);
        content_of(&disk)
    };

    if std::env::var_os("UPDATE_GOLDENFILES").is_some() && !path.exists() {
        create_golden_directory(&path);
    }

    let folder = load_directory(&path);
    assert!(folder.list().unwrap().len() >= 4, "several log files and two snapshots");
    assert_eq!(content_of(&open(&folder).unwrap()), expected);
}

/// A copy of `folder` in which the file `name` claims to have this `version`.
fn with_version(folder: &SimFolder, name: &str, version: u8) -> SimFolder {
    let copy = folder.after_kill();
    let mut bytes = copy.read(name).unwrap();
    bytes[VERSION_OFFSET] = version;
    copy.put(name, bytes);
    copy
}

#[test]
fn an_unknown_version_is_refused_by_name() {
    let folder = load_directory(&golden_path(1));
    for name in folder.list().unwrap() {
        let copy = with_version(&folder, &name, 2);
        let message =
            format!("{name} has format version 2, this build knows version 1: use a newer build");

        match (open(&copy), wal::check_on(&copy)) {
            (Err(OpenError::UnknownVersion { file, version: 2 }), Err(error)) => {
                assert_eq!(file, name);
                assert_eq!(error.to_string(), message);
            }
            // Older builds keep the previous snapshot, which `open` never reads. If that file was
            // changed, `open` succeeds, and its lock keeps `check_on` out.
            (Ok(_), Err(OpenError::Locked { .. })) if name.starts_with("snapshot") => {}
            (opened, checked) => panic!("{name}: {opened:?}, {checked:?}"),
        }
    }
}

#[test]
fn check_and_dump_show_what_is_there() {
    let folder = load_directory(&golden_path(1));
    let summary = wal::check_on(&folder).unwrap();
    let disk = open(&folder).unwrap();
    assert_eq!(summary.entries, disk.record_count());
    assert_eq!(summary.snapshot_bytes, Some(disk.snapshot_size() as u64));
    assert!(!summary.unfinished);
    drop(disk);

    let mut lines = Vec::new();
    wal::dump_on(&folder, |line| lines.push(line.to_owned())).unwrap();
    let text = lines.join("\n");
    assert!(text.contains("trim before entry 2"), "{text}");
    assert!(text.ends_with("a snapshot of 900 bytes"), "{text}");
}
