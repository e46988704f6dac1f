//! What happens to a directory while the log is open: damage, and a lack of inodes or descriptors.
//!
//! An open log lists the files that the next start will need in [`NeededFiles`]. A server calls
//! `verify` regularly to read a little more of them, and `missing_in` names those that have turned
//! out to be gone or damaged.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use labrt::files::{File, Folder, SimFolder};
use labrt::{Persister, StoredSnapshot, Write, sim};
use wal::{NeededFiles, Options};

use crate::scarce::ScarceFolder;
use crate::{content_of, open, options, random_write};

const SNAPSHOT: &str = "snapshot-0000000000000001";
const FIRST_LOG: &str = "log-0000000000000001";
const SECOND_LOG: &str = "log-0000000000000002";
const NO_FILES: [&str; 0] = [];

fn simulate(test: impl FnOnce() + Send + 'static) {
    sim::run(sim::Config::new(1), test).result.unwrap_or_else(|failure| panic!("{failure}"));
}

/// Opens the directory, together with the list in which the log publishes the files that it needs.
fn open_watched(folder: &SimFolder) -> (Persister, NeededFiles) {
    let needed = NeededFiles::default();
    (wal::open_watched(Arc::new(folder.clone()), options(), needed.clone()).unwrap(), needed)
}

/// Polls like a server until all files were read. Returns those that are missing or damaged.
fn find_damage(needed: &NeededFiles, folder: &SimFolder) -> Vec<String> {
    // Passes over the files begin 5 s apart, so these 6 s include a whole one.
    for _ in 0..60 {
        needed.verify(folder);
        labrt::sleep(Duration::from_millis(100));
    }
    needed.missing_in(folder).unwrap()
}

/// Appends an entry of about half a log file, so that three of them reach into the second file.
fn entry_write() -> Write {
    Write { append: vec![vec![7; 1500].into()], ..Write::default() }
}

/// Changes only the header, in which Raft keeps its vote.
fn vote_write(vote: u8) -> Write {
    Write { header: Some(vec![vote]), ..Write::default() }
}

/// Replaces the first `entries` by a snapshot that one call of `verify` cannot read completely.
fn snapshot_write(entries: usize) -> Write {
    let snapshot = Some(StoredSnapshot { meta: vec![1], data: Arc::new(vec![2; 300_000]) });
    Write { snapshot, drop_front: entries, ..Write::default() }
}

/// Appends `count` entries, each in a write of its own.
fn append_entries(disk: &Persister, count: usize) {
    for _ in 0..count {
        disk.write(entry_write()).unwrap();
    }
}

/// Changes a file durably, without the log's knowledge.
fn edit_file(folder: &SimFolder, name: &str, edit: fn(&dyn File) -> io::Result<()>) {
    let file = folder.open(name).unwrap();
    edit(&*file).and_then(|()| file.sync()).unwrap();
}

// Files are damaged while the log is open.

#[test]
fn intact_files_are_never_reported() {
    simulate(|| {
        let folder = SimFolder::new();
        for _ in 0..5 {
            let (disk, needed) = open_watched(&folder);
            for _ in 0..20 {
                disk.write(random_write(disk.record_count())).unwrap();
                needed.verify(&folder);
                labrt::sleep(Duration::from_secs(1));
                assert_eq!(needed.missing_in(&folder).unwrap(), NO_FILES);
            }
        }
    });
}

#[test]
fn a_damaged_file_is_reported_until_a_snapshot_replaces_it() {
    // The file is emptied, overwritten near its end, damaged below the page cache, or moved.
    let damages: [fn(&SimFolder, &str); 4] = [
        |folder, name| edit_file(folder, name, |file| file.truncate(0)),
        |folder, name| edit_file(folder, name, |file| file.write_at(file.len()? - 9, b"X")),
        |folder, name| assert!(folder.damage_device(name, 100)),
        |folder, name| folder.rename(name, "trash").unwrap(),
    ];

    for name in [FIRST_LOG, SECOND_LOG, SNAPSHOT] {
        for damage in damages {
            simulate(move || damage_and_repair(name, damage));
        }
    }
}

/// Damages one file of a directory that has a snapshot and two log files.
fn damage_and_repair(name: &str, damage: fn(&SimFolder, &str)) {
    let folder = SimFolder::new();
    let (disk, needed) = open_watched(&folder);
    disk.write(snapshot_write(0)).unwrap();
    append_entries(&disk, 3);

    damage(&folder, name);
    assert_eq!(find_damage(&needed, &folder), [name]);

    // The log still accepts writes, and a snapshot of all four entries repairs the directory.
    disk.write(entry_write()).unwrap();
    disk.write(snapshot_write(4)).unwrap();
    assert_eq!(find_damage(&needed, &folder), NO_FILES);
    assert_eq!(content_of(&open(&folder.after_kill()).unwrap()), content_of(&disk));

    // Each power cut keeps other unsynced changes. None may bring the damaged file back.
    for _ in 0..10 {
        assert_eq!(content_of(&open(&folder.after_power_cut()).unwrap()), content_of(&disk));
    }
}

/// Here the server loses power before a snapshot could repair the directory.
#[test]
fn a_write_to_a_moved_file_is_never_lost_silently() {
    simulate(|| {
        let folder = SimFolder::new();
        let (disk, needed) = open_watched(&folder);
        append_entries(&disk, 4);
        needed.verify(&folder);

        folder.rename(SECOND_LOG, "trash").unwrap();
        disk.write(entry_write()).unwrap();

        // The next start refuses the directory, and finds everything once the file is back.
        let restarted = folder.after_power_cut();
        assert!(matches!(open(&restarted), Err(wal::OpenError::Damaged { .. })));
        restarted.rename("trash", SECOND_LOG).unwrap();
        assert_eq!(content_of(&open(&restarted).unwrap()), content_of(&disk));
    });
}

#[test]
fn a_write_or_a_read_that_meets_damage_reports_it() {
    simulate(|| {
        let folder = SimFolder::new();
        let (disk, needed) = open_watched(&folder);
        disk.write(Write { snapshot: snapshot_write(0).snapshot, ..entry_write() }).unwrap();
        assert!(disk.release_snapshot());

        // Nobody calls `verify`, so only the read and the write below can notice this damage.
        folder.open(SNAPSHOT).unwrap().write_at(5000, b"X").unwrap();
        folder.open(FIRST_LOG).unwrap().truncate(0).unwrap();

        assert_eq!(disk.stored_snapshot(), None);
        disk.write(entry_write()).unwrap();
        assert_eq!(needed.missing_in(&folder).unwrap(), [FIRST_LOG, SNAPSHOT]);
    });
}

// The system runs out of inodes or descriptors.

/// Opens a log whose writes wait for space, and then takes all inodes away.
fn open_without_inodes() -> (Persister, Arc<ScarceFolder>) {
    let scarce = Arc::new(ScarceFolder::default());
    let options = Options { waits_for_room: true, ..options() };
    let disk = wal::open_in(Arc::<ScarceFolder>::clone(&scarce), options).unwrap();
    scarce.set_lacks_inodes(true);
    (disk, scarce)
}

#[test]
fn a_disk_without_inodes_is_full_but_saves_votes() {
    simulate(|| {
        let (disk, scarce) = open_without_inodes();
        assert!(!disk.has_room(1));

        // Each write takes a sector, so these would normally begin a new file.
        for vote in 1..=20 {
            disk.write(vote_write(vote)).unwrap();
        }

        drop(disk);
        let disk = wal::open_in(scarce, Options { waits_for_room: true, ..options() }).unwrap();
        assert_eq!((disk.header(), disk.has_room(1)), (vec![20], false));
    });
}

#[test]
fn a_disk_that_always_reports_no_inodes_is_not_full() {
    simulate(|| {
        let scarce = Arc::new(ScarceFolder::always_reporting_no_inodes());
        let options = Options { waits_for_room: true, ..options() };
        let disk = wal::open_in(Arc::<ScarceFolder>::clone(&scarce), options).unwrap();
        assert!(disk.has_room(1));

        // The log can begin a second file and save a snapshot, and its probe leaves no file behind.
        append_entries(&disk, 4);
        disk.write(snapshot_write(4)).unwrap();
        assert_eq!(scarce.list().unwrap(), [SECOND_LOG, SNAPSHOT]);
    });
}

/// Without a new file, entries still go into the open one, up to an allowance.
#[test]
fn a_disk_without_inodes_logs_64_mib_and_no_snapshot() {
    const ALLOWANCE: usize = 64 << 20;

    simulate(|| {
        let (disk, scarce) = open_without_inodes();
        let spawn_and_wait = |write: Write| {
            let disk = disk.clone();
            let task = labrt::spawn(move || disk.write(write).unwrap());
            labrt::sleep(Duration::from_secs(10));
            task
        };

        // Two large entries use up the allowance, but a vote is still saved.
        let large = || Write { append: vec![vec![7; ALLOWANCE / 2].into()], ..Write::default() };
        for _ in 0..2 {
            assert!(disk.has_room_in_log(ALLOWANCE / 2));
            assert!(spawn_and_wait(large()).is_finished(), "an accepted entry waits");
        }
        assert!(!disk.has_room_in_log(1));
        assert!(spawn_and_wait(vote_write(1)).is_finished());

        // Further entries and snapshots wait until there are inodes again.
        for write in [entry_write(), snapshot_write(2)] {
            scarce.set_lacks_inodes(true);
            let waiting = spawn_and_wait(write);
            assert!(!waiting.is_finished());
            scarce.set_lacks_inodes(false);
            waiting.join().unwrap();
        }
        scarce.set_lacks_inodes(true);
        assert!(disk.has_room_in_log(ALLOWANCE), "each shortage has its own limit");
    });
}

#[test]
fn a_lack_of_file_descriptors_is_no_damage() {
    simulate(|| {
        let folder = Arc::new(ScarceFolder::default());
        let needed = NeededFiles::default();
        let shared = Arc::<ScarceFolder>::clone(&folder);
        let disk = wal::open_watched(shared, options(), needed.clone()).unwrap();
        disk.write(snapshot_write(0)).unwrap();
        assert!(disk.release_snapshot());

        folder.set_lacks_descriptors(true);
        assert!(disk.stored_snapshot().is_none());
        needed.verify(&*folder);

        folder.set_lacks_descriptors(false);
        assert_eq!(needed.missing_in(&*folder).unwrap(), NO_FILES);
        assert!(disk.stored_snapshot().is_some());
    });
}
