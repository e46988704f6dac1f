//! The system runs out of inodes or file descriptors while the log is open.
//!
//! Without inodes no file can be created, so snapshots must wait. The open log file can still grow,
//! however, and the server needs that to vote and to commit what it has accepted. A disk's
//! `has_room` tells whether a snapshot of some size fits, and `has_room_in_log` whether entries do.

use std::sync::Arc;
use std::time::Duration;

use labrt::files::Folder;
use labrt::{JoinHandle, Persister, Write};
use wal::{NeededFiles, Options};

use crate::fixtures::{
    NO_FILES, SECOND_LOG, SNAPSHOT, append_entries, entry_write, simulate, snapshot_write,
    vote_write,
};
use crate::options;
use crate::scarce::ScarceFolder;

/// Opens a log whose writes wait for space instead of failing.
fn open_waiting(folder: &Arc<ScarceFolder>) -> Persister {
    let options = Options { waits_for_room: true, ..options() };
    wal::open_on(Arc::<ScarceFolder>::clone(folder), options).unwrap()
}

/// Opens such a log in a new directory, and then takes all inodes away.
fn open_without_inodes() -> (Persister, Arc<ScarceFolder>) {
    let scarce = Arc::new(ScarceFolder::default());
    let disk = open_waiting(&scarce);
    scarce.set_lacks_inodes(true);
    (disk, scarce)
}

/// Starts `write` on another task, and gives it ample time to finish unless it waits for space.
fn start_write(disk: &Persister, write: Write) -> JoinHandle<()> {
    let disk = disk.clone();
    let task = labrt::spawn(move || disk.write(write).unwrap());
    labrt::sleep(Duration::from_secs(10));
    task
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

        // A restart finds the last vote, and still regards the disk as full.
        drop(disk);
        let disk = open_waiting(&scarce);
        assert_eq!(disk.header(), [20]);
        assert!(!disk.has_room(1));
    });
}

#[test]
fn a_disk_that_always_reports_no_inodes_is_not_full() {
    simulate(|| {
        let scarce = Arc::new(ScarceFolder::always_reporting_no_inodes());
        let disk = open_waiting(&scarce);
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

        // Two large entries use up the allowance, but a vote is still saved.
        let large = || Write { append: vec![vec![7; ALLOWANCE / 2].into()], ..Write::default() };
        for _ in 0..2 {
            assert!(disk.has_room_in_log(ALLOWANCE / 2));
            assert!(start_write(&disk, large()).is_finished(), "an accepted entry waits");
        }
        assert!(!disk.has_room_in_log(1));
        assert!(start_write(&disk, vote_write(1)).is_finished());

        // Further entries and snapshots wait until there are inodes again.
        for write in [entry_write(), snapshot_write(2)] {
            scarce.set_lacks_inodes(true);
            let waiting = start_write(&disk, write);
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
        let options = Options { needed_files: Some(needed.clone()), ..options() };
        let disk = wal::open_on(shared, options).unwrap();
        disk.write(snapshot_write(0)).unwrap();

        // Drop the snapshot from memory. Neither a read nor a check can then open its file.
        assert!(disk.release_snapshot());
        folder.set_lacks_descriptors(true);
        assert!(disk.stored_snapshot().is_none());
        needed.verify(&*folder);

        // Once the shortage is over, no file counts as damaged.
        folder.set_lacks_descriptors(false);
        assert_eq!(needed.missing_in(&*folder).unwrap(), NO_FILES);
        assert!(disk.stored_snapshot().is_some());
    });
}
