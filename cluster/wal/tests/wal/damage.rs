//! Damage to data that was already durable. Either the directory is rejected with an error that
//! names the file and the position, or no data is lost.

use labrt::files::{Folder, SimFolder};
use labrt::{StoredSnapshot, Write};
use wal::OpenError;

use crate::{Held, held, open};

/// A directory with a log of about 4 KiB and a snapshot.
fn used() -> (SimFolder, Held) {
    let folder = SimFolder::new();
    let disk = open(&folder).unwrap();
    let snapshot = StoredSnapshot { meta: vec![1, 2], data: vec![9; 300].into() };
    disk.write(Write { header: Some(b"one".to_vec()), ..Write::default() }).unwrap();
    disk.write(Write { snapshot: Some(snapshot), ..Write::default() }).unwrap();
    for n in 0..4_u8 {
        // The data includes sectors that contain only zeros.
        let append = vec![vec![n; 40].into(), vec![0; if n == 3 { 1100 } else { 10 }].into()];
        disk.write(Write { append, ..Write::default() }).unwrap();
    }
    let held = held(&disk);
    drop(disk);
    (folder, held)
}

/// Whether a changed directory is rejected. If it is accepted, its data must be unchanged. A
/// rejected directory must not be modified.
fn refused(folder: &SimFolder, expected: &Held, what: &str) -> Option<OpenError> {
    let files = |folder: &SimFolder| -> Vec<_> {
        folder.list().unwrap().iter().map(|name| folder.read(name)).collect()
    };
    let before = files(folder);
    match open(folder) {
        Ok(disk) => {
            assert_eq!(held(&disk), *expected, "{what}: another state");
            None
        }
        Err(error) => {
            assert_eq!(files(folder), before, "{what}: the directory was changed");
            Some(error)
        }
    }
}

#[test]
fn every_flipped_byte_is_refused_or_harmless() {
    let (folder, expected) = used();
    let mut log_bytes = 0;
    for name in folder.list().unwrap() {
        let bytes = folder.read(&name).unwrap();
        log_bytes += if name.starts_with("log") { bytes.len() } else { 0 };
        for at in 0..bytes.len() {
            for byte in [bytes[at] ^ 1, bytes[at] ^ 0x80, !bytes[at], 0] {
                if byte == bytes[at] {
                    continue;
                }
                let mut damaged = bytes.clone();
                damaged[at] = byte;
                let copy = folder.after_kill();
                copy.put(&name, damaged);
                let what = format!("{name}, byte {at} is {byte} instead of {}", bytes[at]);
                match refused(&copy, &expected, &what) {
                    Some(
                        OpenError::Damaged { file, .. } | OpenError::UnknownVersion { file, .. },
                    ) => {
                        assert_eq!(file, name, "{what}");
                    }
                    other => panic!("{what}: {other:?}"),
                }
            }
        }
    }
    assert!((4000..6000).contains(&log_bytes), "{log_bytes} bytes of log");
}

/// A lost sector is tolerated only in the last write, which may never have returned.
#[test]
fn a_lost_sector_before_the_last_write_is_refused() {
    let (folder, expected) = used();
    let name = "log-0000000000000001";
    let bytes = folder.read(name).unwrap();
    let last_write = bytes.len() / 512 - 3;
    for sector in 0..last_write {
        let mut damaged = bytes.clone();
        damaged[sector * 512..][..512].fill(0);
        let copy = folder.after_kill();
        copy.put(name, damaged);
        let error = refused(&copy, &expected, "a lost sector").expect("refused");
        assert!(error.to_string().contains(name), "{error}");
    }
}

#[test]
fn a_missing_file_is_refused() {
    let (folder, expected) = used();
    for (name, problem) in [
        ("log-0000000000000001", "there are snapshots but no log"),
        ("snapshot-0000000000000001", "the file is gone"),
    ] {
        let copy = folder.after_kill();
        copy.remove(name).unwrap();
        let error = refused(&copy, &expected, name).expect("refused").to_string();
        assert!(error.contains(problem), "{error}");
    }
}

#[test]
fn a_missing_older_log_file_is_noticed() {
    let folder = SimFolder::new();
    let disk = open(&folder).unwrap();
    for n in 0..30_u8 {
        disk.write(Write { append: vec![vec![n; 400].into()], ..Write::default() }).unwrap();
    }
    drop(disk);
    let names = folder.list().unwrap();
    assert!(names.len() > 2, "{names:?}");
    for name in &names[..names.len() - 1] {
        let copy = folder.after_kill();
        copy.remove(name).unwrap();
        let error = refused(&copy, &Held::default(), name).expect("refused").to_string();
        assert!(error.contains("are missing") && error.contains("damaged at byte"), "{error}");
    }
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
