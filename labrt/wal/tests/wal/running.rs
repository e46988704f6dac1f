//! Files are damaged while the log is open. The server must learn of that while it still has the
//! data in memory, and a new snapshot must repair the directory.
//!
//! An open log lists the files that the next start will need in [`NeededFiles`]. A server calls
//! `verify` regularly to read a little more of them, and `missing_in` names those that have turned
//! out to be gone or damaged.

use std::assert_matches;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use labrt::files::{File, Folder, SimFolder};
use labrt::{Persister, Write};
use wal::NeededFiles;

use crate::fixtures::{
    FIRST_LOG, NO_FILES, SECOND_LOG, SNAPSHOT, append_entries, entry_write, simulate,
    snapshot_write,
};
use crate::{content_of, open, options, random_write};

/// Opens the directory, together with the list in which the log publishes the files that it needs.
fn open_watched(folder: &SimFolder) -> (Persister, NeededFiles) {
    let needed = NeededFiles::default();
    let options = wal::Options { needed_files: Some(needed.clone()), ..options() };
    (wal::open_on(Arc::new(folder.clone()), options).unwrap(), needed)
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

/// The ways in which a file is damaged.
#[derive(Clone, Copy)]
enum Damage {
    Emptied,
    /// Only a check that reads the whole file finds this.
    OverwrittenNearEnd,
    /// A byte changes on the device, while the page cache still has the right one.
    BelowPageCache,
    Moved,
}

impl Damage {
    const ALL: [Damage; 4] =
        [Damage::Emptied, Damage::OverwrittenNearEnd, Damage::BelowPageCache, Damage::Moved];

    /// Damages the file `name`. The exact offsets do not matter.
    fn inflict(self, folder: &SimFolder, name: &str) {
        match self {
            Damage::Emptied => edit_file(folder, name, |file| file.truncate(0)),
            Damage::OverwrittenNearEnd => {
                edit_file(folder, name, |file| file.write_at(file.len()? - 9, b"X"));
            }
            Damage::BelowPageCache => assert!(folder.damage_device(name, 100)),
            Damage::Moved => folder.rename(name, "trash").unwrap(),
        }
    }
}

/// Changes a file durably, without the log's knowledge.
fn edit_file(folder: &SimFolder, name: &str, edit: fn(&dyn File) -> io::Result<()>) {
    let file = folder.open(name).unwrap();
    edit(&*file).and_then(|()| file.sync()).unwrap();
}

#[test]
fn intact_files_are_never_reported() {
    simulate(|| {
        let folder = SimFolder::new();
        for _start in 0..5 {
            let (disk, needed) = open_watched(&folder);

            // The log creates and removes files during several passes of `verify`.
            for _second in 0..20 {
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
    for name in [FIRST_LOG, SECOND_LOG, SNAPSHOT] {
        for damage in Damage::ALL {
            simulate(move || damage_and_repair(name, damage));
        }
    }
}

/// Damages one file of a directory that has a snapshot and two log files.
fn damage_and_repair(name: &str, damage: Damage) {
    let folder = SimFolder::new();
    let (disk, needed) = open_watched(&folder);
    disk.write(snapshot_write(0)).unwrap();
    append_entries(&disk, 3);

    damage.inflict(&folder, name);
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

        // Once somebody watches its files, the log goes on after losing the current one.
        needed.verify(&folder);
        folder.rename(SECOND_LOG, "trash").unwrap();
        disk.write(entry_write()).unwrap();

        // The next start refuses the directory, and finds everything once the file is back.
        let restarted = folder.after_power_cut();
        assert_matches!(open(&restarted), Err(wal::OpenError::Damaged { .. }));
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
        assert!(disk.release_snapshot()); // From now on, it must be read from its file.

        // Nobody calls `verify`, so only the read and the write below can notice this damage.
        folder.open(SNAPSHOT).unwrap().write_at(5000, b"X").unwrap();
        folder.open(FIRST_LOG).unwrap().truncate(0).unwrap();

        assert_eq!(disk.stored_snapshot(), None);
        disk.write(entry_write()).unwrap();
        assert_eq!(needed.missing_in(&folder).unwrap(), [FIRST_LOG, SNAPSHOT]);
    });
}
