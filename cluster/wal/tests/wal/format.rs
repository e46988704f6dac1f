//! The file format. Directories of older builds can be read, and newer ones are rejected with an
//! error that names the version.

use std::path::{Path, PathBuf};

use labrt::files::{Folder, SimFolder};
use labrt::{Persister, StoredSnapshot, Write};
use wal::OpenError;

use crate::{Held, held, open};

/// Directories written by each version of the format. Never change one of them.
fn golden(version: u32) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("tests/golden/v{version}"))
}

/// The writes that produced the golden directories.
fn write_all(disk: &Persister) {
    let snapshot = |n: u8| {
        Some(StoredSnapshot { meta: vec![n; 4], data: vec![n; 100 * usize::from(n)].into() })
    };
    for n in 0..12_u8 {
        let write = Write {
            header: (n % 3 == 0).then(|| format!("header {n}").into_bytes()),
            keep_records: (n == 7).then_some(4),
            drop_front: if n == 9 { 2 } else { 0 },
            append: vec![vec![n; 70 * usize::from(n)].into(), b"entry"[..].into()],
            erase_snapshot: false,
            snapshot: if n % 5 == 4 { snapshot(n) } else { None },
        };
        disk.write(write).unwrap();
    }
}

fn load(path: &Path) -> SimFolder {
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
    let path = golden(1);
    let expected: Held = {
        let disk = Persister::new();
        write_all(&disk);
        held(&disk)
    };
    if std::env::var_os("UPDATE_GOLDENFILES").is_some() && !path.exists() {
        let folder = SimFolder::new();
        write_all(&open(&folder).unwrap());
        std::fs::create_dir_all(&path).unwrap();
        for name in folder.list().unwrap() {
            std::fs::write(path.join(&name), folder.read(&name).unwrap()).unwrap();
        }
    }
    let folder = load(&path);
    assert!(folder.list().unwrap().len() >= 4, "several log files and two snapshots");
    assert_eq!(held(&open(&folder).unwrap()), expected);
}

#[test]
fn an_unknown_version_is_refused_by_name() {
    let folder = load(&golden(1));
    for name in folder.list().unwrap() {
        let copy = folder.after_kill();
        let mut bytes = copy.read(&name).unwrap();
        bytes[8] = 2;
        copy.put(&name, bytes);
        // Older builds keep the previous snapshot, which is never read.
        match (open(&copy), wal::check_on(&copy)) {
            (Err(OpenError::UnknownVersion { file, version: 2 }), Err(error)) => {
                assert_eq!(file, name);
                assert_eq!(
                    error.to_string(),
                    format!(
                        "{name} has format version 2, this build knows version 1: use a newer \
                         build"
                    )
                );
            }
            (Ok(_), Err(OpenError::Locked { .. })) if name.starts_with("snapshot") => {}
            (opened, checked) => panic!("{name}: {opened:?}, {checked:?}"),
        }
    }
}

#[test]
fn check_and_dump_show_what_is_there() {
    let folder = load(&golden(1));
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
