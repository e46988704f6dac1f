//! The log in a real directory: restarts, locks, and an operator who moves or deletes files while
//! the server runs. A write must fail if the next start would not find it.

use std::assert_matches;
use std::collections::BTreeMap;
use std::fs::Permissions;
use std::os::unix::fs::{PermissionsExt as _, symlink};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use labrt::files::{Folder as _, SimFolder};
use labrt::{Node, Persister, StoredSnapshot, Write, WriteError, sim};
use wal::{OpenError, Options};

use crate::fixtures::FIRST_LOG;
use crate::{content_after, content_of, options, random_write};

// Values of `Options::file_bytes` with which no write begins a new log file, or every write does.
const SINGLE_FILE: u64 = u64::MAX;
const FILE_PER_WRITE: u64 = 1;

/// The names and contents of the files in a directory.
fn files_in(path: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let paths = std::fs::read_dir(path).unwrap().map(|entry| entry.unwrap().path());
    paths.map(|path| (path.clone(), std::fs::read(path).unwrap())).collect()
}

fn entry_write() -> Write {
    Write { append: vec![b"entry"[..].into()], ..Write::default() }
}

// Opening, locking and inspecting a directory.

/// Five starts make random writes, and each must find what the disk in memory would hold.
#[test]
fn files_keep_what_was_written() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("deep/data");
    let open = || wal::open(&path, options());
    let mut expected = content_of(&Persister::new());
    for _ in 0..5 {
        let disk = open().unwrap();
        assert_eq!(content_of(&disk), expected);
        assert_matches!(open(), Err(OpenError::Locked { .. }));

        for _ in 0..20 {
            let write = random_write(expected.records.len());
            disk.write(write.clone()).unwrap();
            expected = content_after(&expected, &write);
        }
        assert_eq!(content_of(&disk), expected);
    }

    let summary = wal::check(&path).unwrap();
    assert_eq!(summary.entries, expected.records.len());
}

#[test]
fn inspection_creates_no_directory() {
    let directory = tempfile::tempdir().unwrap();
    let missing = directory.path().join("missing");
    assert_matches!(wal::check(&missing), Err(OpenError::Io { .. }));
    assert!(!missing.exists());
}

/// An operator may inspect as root, and a lock file that root owns would lock the server out.
#[test]
fn inspection_respects_a_lock_but_creates_none() {
    let directory = tempfile::tempdir().unwrap();
    wal::check(directory.path()).unwrap();
    assert_eq!(files_in(directory.path()), BTreeMap::new());
    let _disk = wal::open(directory.path(), Options::default()).unwrap();
    assert_matches!(wal::check(directory.path()), Err(OpenError::Locked { .. }));
}

/// A backup job often has nothing but read access to the directory of a running server. Root may
/// write to any file, so for root this test adds nothing to the previous one.
#[test]
fn a_reader_without_write_access_respects_the_lock() {
    let directory = tempfile::tempdir().unwrap();
    let disk = open_with_entry(directory.path(), SINGLE_FILE);
    let read_only = Permissions::from_mode(0o444);
    std::fs::set_permissions(directory.path().join("lock"), read_only).unwrap();

    assert_matches!(wal::check(directory.path()), Err(OpenError::Locked { .. }));
    assert_matches!(wal::read(directory.path()), Err(OpenError::Locked { .. }));

    drop(disk);
    assert_eq!(wal::check(directory.path()).unwrap().entries, 1);
}

#[test]
fn a_reader_keeps_a_server_out_but_not_another_reader() {
    let directory = tempfile::tempdir().unwrap();
    drop(open_with_entry(directory.path(), SINGLE_FILE));
    let _reader = labrt::files::open(directory.path()).unwrap().lock_to_read("lock").unwrap();

    assert_matches!(wal::open(directory.path(), options()), Err(OpenError::Locked { .. }));
    assert_eq!(wal::check(directory.path()).unwrap().entries, 1);
}

/// A child process shares all open files of its parent until it executes its program. If the lock
/// were only closed, most of these rounds would find the directory locked.
#[test]
fn a_lock_ends_with_its_owner_while_programs_are_started() {
    const PROGRAMS: usize = 100;

    let directory = tempfile::tempdir().unwrap();
    let starter = labrt::spawn(|| {
        for _ in 0..PROGRAMS {
            std::process::Command::new("true").status().unwrap();
        }
    });

    while !starter.is_finished() {
        wal::open(directory.path(), Options { sync: false, ..options() }).unwrap();
        wal::check(directory.path()).unwrap();
    }
    starter.join().unwrap();
}

#[test]
fn a_directory_without_a_log_cannot_be_read_as_a_copy() {
    let directory = tempfile::tempdir().unwrap();
    let error = wal::read(directory.path()).unwrap_err().to_string();
    assert!(error.contains("cannot find the log of a server in"), "{error}");
}

#[test]
fn every_sync_is_reported() {
    let directory = tempfile::tempdir().unwrap();
    let (sender, syncs) = labrt::channel::unbounded();
    let after_sync = wal::AfterSync::new(move |took| sender.send(took).unwrap());
    let disk = wal::open(directory.path(), Options { after_sync, ..Options::default() }).unwrap();

    for _ in 0..3 {
        disk.write(entry_write()).unwrap();
    }
    drop(disk);
    assert_eq!(syncs.iter().count(), 4, "one for the new directory, and one for each write");
}

// The directory or its files are changed while the log is open.

/// Opens a new log at `path`, and writes one entry to it.
fn open_with_entry(path: &Path, file_bytes: u64) -> Persister {
    let disk = wal::open(path, Options { file_bytes, ..Options::default() }).unwrap();
    disk.write(entry_write()).unwrap();
    disk
}

/// A volume is mounted over the open directory. No write may create, rename or remove a file on
/// that volume. Renaming stands in for the mount, which needs root.
#[test]
fn a_directory_that_takes_over_the_path_is_left_alone() {
    let snapshot = StoredSnapshot { meta: Vec::new(), data: Arc::new(vec![1]) };
    let compaction = Write { snapshot: Some(snapshot), drop_front: 1, ..entry_write() };
    for write in [entry_write(), compaction] {
        let directory = tempfile::tempdir().unwrap();
        let [path, volume, hidden] =
            ["data", "volume", "hidden"].map(|name| directory.path().join(name));
        drop(open_with_entry(&volume, SINGLE_FILE));
        let disk = open_with_entry(&path, FILE_PER_WRITE);

        // Another server's directory appears at the path of the open one.
        std::fs::rename(&path, hidden).unwrap();
        std::fs::rename(volume, &path).unwrap();
        let before = files_in(&path);

        assert_eq!(disk.write(write), Err(WriteError::Io));
        assert_eq!(files_in(&path), before);
    }
}

/// Checks that a write fails after `change` was applied to the data directory, whether it goes to
/// the open log file or begins a new one.
fn assert_directory_change_is_noticed(what: &str, change: fn(&Path)) {
    for file_bytes in [SINGLE_FILE, FILE_PER_WRITE] {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("data");
        let disk = open_with_entry(&path, file_bytes);

        change(&path);
        assert_eq!(disk.write(entry_write()), Err(WriteError::Io), "{what}, {file_bytes}");
    }
}

#[test]
fn no_write_succeeds_that_the_next_start_would_miss() {
    assert_directory_change_is_noticed("deleted", |path| std::fs::remove_dir_all(path).unwrap());
    assert_directory_change_is_noticed("moved", |path| {
        std::fs::rename(path, path.with_extension("old")).unwrap();
    });
    assert_directory_change_is_noticed("emptied", |path| {
        for file in files_in(path).keys() {
            std::fs::remove_file(file).unwrap();
        }
    });
    assert_directory_change_is_noticed("replaced by an empty one", |path| {
        std::fs::remove_dir_all(path).unwrap();
        std::fs::create_dir(path).unwrap();
    });
}

/// Checks that a write fails after `change`, which gets the path of the open log file and an unused
/// path outside its directory.
fn assert_file_change_is_noticed(what: &str, change: fn(&Path, &Path) -> std::io::Result<()>) {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("data");
    let disk = open_with_entry(&path, SINGLE_FILE);

    change(&path.join(FIRST_LOG), &directory.path().join("other")).unwrap();
    assert_eq!(disk.write(entry_write()), Err(WriteError::Io), "{what}");
}

/// In each case the open file keeps a name somewhere, so its link count reveals nothing.
#[test]
fn no_write_succeeds_to_a_file_that_has_lost_its_name() {
    assert_file_change_is_noticed("renamed", |log, other| std::fs::rename(log, other));
    assert_file_change_is_noticed("moved through a hard link", |log, other| {
        std::fs::hard_link(log, other)?;
        std::fs::remove_file(log)
    });
    assert_file_change_is_noticed("replaced by a copy", |log, other| {
        std::fs::rename(log, other)?;
        std::fs::copy(other, log).map(drop)
    });
    assert_file_change_is_noticed("replaced by a symbolic link", |log, other| {
        std::fs::rename(log, other)?;
        symlink(other, log)
    });
}

/// Checks that a write fails after `change` was applied to a simulated directory at `/data`.
fn assert_simulated_change_is_noticed(what: &str, change: fn(&SimFolder)) {
    let run = sim::run(sim::Config::new(1), move || {
        let folder = SimFolder::new();
        folder.mount(&Node::current(), "/data");
        let disk = open_with_entry(Path::new("/data"), SINGLE_FILE);

        change(&folder);
        disk.write(entry_write())
    });
    assert_eq!(run.result.unwrap(), Err(WriteError::Io), "{what}");
}

#[test]
fn a_simulated_directory_behaves_in_the_same_way() {
    assert_simulated_change_is_noticed("log file moved", |folder| {
        folder.rename(FIRST_LOG, "other").unwrap();
    });
    assert_simulated_change_is_noticed("log file replaced by a copy", |folder| {
        folder.put(FIRST_LOG, folder.read(FIRST_LOG).unwrap());
    });
    assert_simulated_change_is_noticed("covered by another mount", |_| {
        SimFolder::new().mount(&Node::current(), "/data");
    });
    assert_simulated_change_is_noticed("unmounted", |_| {
        labrt::files::unmount(&Node::current(), Path::new("/data"));
    });
    assert_simulated_change_is_noticed("emptied", SimFolder::delete_files);
}
