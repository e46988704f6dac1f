//! The command `restore` begins a new cluster from a complete backup, and refuses any other.
//!
//! The service keeps a sum: `cluster.add(ids, n)` adds to it through these servers and returns it.
//! `cluster.start` waits until its servers are ready.
//! A restore adds [`RESTORE_BONUS`] to that sum, so a test can see how often the state was changed.

use daemon::App;
use daemon::Exit;
use labrt::Node;
use labrt::files::{Folder as _, SimFolder};

use super::fixture::{
    ALL, Cluster, EXIT_MISCONFIGURED, PLAIN, PlainSum, Program, RESTORE_BONUS, SMALL_LOG_FILES,
    TIMED, TINY_LOG, arguments, assert_failed, member_list, simulate,
};

/// A server with a damaged log is told to move its directory aside, which is no help for a backup.
#[test]
fn a_damaged_backup_gets_advice_for_a_backup() {
    simulate(PLAIN, |cluster| {
        cluster.start(&[1]);
        cluster.add(&[1], 1);
        cluster.stop(1);

        cluster.backup = cluster.directories[&1].after_kill();
        // Damage so near the start of the file cannot be mistaken for a torn write.
        cluster.backup.open("log-0000000000000001").unwrap().write_at(40, b"damage").unwrap();

        let Exit { code, text, .. } = cluster.restore(1, &[1]);
        assert!(code != 0 && text.contains("Use another backup"), "{text}");
        assert!(!text.contains("aside"), "{text}");
    });
}

/// An operator copies the data into the same backup directory each time, without emptying it.
#[test]
fn two_copies_in_one_directory_restore_the_later_one_or_nothing() {
    const EARLY_WRITES: u64 = 5; // these stay within the first log file
    const LATER_WRITES: u64 = 30; // enough to begin the second file, and to discard the first

    /// Runs the server for some writes, and copies its files over those in the backup.
    fn write_and_copy(cluster: &mut Cluster, writes: u64) {
        cluster.start_with(&[1], TINY_LOG);
        cluster.increment(&[1], writes);
        cluster.stop(1);
        let data = &cluster.directories[&1];
        for name in data.list().unwrap() {
            cluster.backup.put(&name, data.read(&name).unwrap());
        }
    }

    simulate(PLAIN, |cluster| {
        // The first copy leaves an incomplete log-1 in front of the second one's log-2.
        write_and_copy(cluster, EARLY_WRITES);
        write_and_copy(cluster, LATER_WRITES);
        assert!(cluster.directories[&1].read("log-0000000000000001").is_none());

        let Exit { code, text, .. } = cluster.restore(1, &[1]);
        assert_eq!(code, 0, "{text}");
        cluster.start(&[1]);
        assert_eq!(cluster.add(&[1], 0), EARLY_WRITES + LATER_WRITES + RESTORE_BONUS);
        cluster.stop(1);

        // The restored server writes to log-1 again, so log-2 is now the outdated file.
        write_and_copy(cluster, 2);
        assert_failed(&cluster.restore(1, &[1]), EXIT_MISCONFIGURED, "mixture");
    });
}

#[test]
fn stray_files_hinder_neither_a_join_nor_a_restore() {
    const STRAY: [&str; 5] = [".keep", "lock", "log-2024.txt", "log-archive", "snapshot-notes"];
    fn with_stray_files() -> SimFolder {
        let directory = SimFolder::new();
        for name in STRAY {
            directory.put(name, b"mine".to_vec());
        }
        directory
    }
    simulate(PLAIN, |cluster| {
        cluster.start(ALL);
        cluster.add(ALL, 7);

        // Server 4 joins with stray files.
        cluster.directories.insert(4, with_stray_files());
        cluster.replace(3, 4, &[1, 2]);

        // Its directory is restored into another one with stray files, which must survive.
        for id in [4, 1, 2] {
            cluster.stop(id);
        }
        cluster.backup = cluster.directories[&4].after_kill();
        cluster.directories.insert(5, with_stray_files());
        cluster.launch(5, "restore /backup", &format!("--cluster {}", member_list(&[5])));
        let Exit { code, text, .. } = cluster.wait_for_exit(5);
        assert_eq!(code, 0, "{text}");

        cluster.start(&[5]);
        assert_eq!(cluster.add(&[5], 0), 7 + RESTORE_BONUS);
        assert!(STRAY.iter().all(|name| cluster.directories[&5].read(name).is_some()));
    });
}

/// The backup has a snapshot and later entries.
#[test]
fn a_restore_changes_the_state_once() {
    const WRITES: u64 = 12; // the log holds five
    for program in [PLAIN, TIMED] {
        simulate(program, |cluster| {
            cluster.start_with(&[1], TINY_LOG);
            cluster.increment(&[1], WRITES);
            cluster.stop(1);
            cluster.backup = cluster.directories[&1].after_kill();

            for id in 1..=3 {
                let Exit { code, text, .. } = cluster.restore(id, ALL);
                assert_eq!(code, 0, "{text}");
            }
            cluster.start(ALL);
            assert_eq!(cluster.add(ALL, 1), WRITES + RESTORE_BONUS + 1);
        });
    }
}

/// One of the programs replays the log in a restore, and the other only copies it.
#[test]
fn an_incomplete_copy_is_not_restored() {
    // `PLAIN` replays the log at a restore, and this build copies it.
    let copying: Program =
        |line, process| App::plain(PlainSum::default()).run(arguments(line), process);
    for program in [PLAIN, copying] {
        simulate(program, |cluster| {
            cluster.start_with(&[1], SMALL_LOG_FILES);
            cluster.increment(&[1], 40); // about 30 fill the first log file
            cluster.stop(1);

            // The copy lacks the newest log file.
            cluster.directories[&1].mount(&Node::current(), "/copy");
            let copy = labrt::files::open("/copy".as_ref()).unwrap();
            let logs = copy.list().unwrap().into_iter().filter(|name| name.starts_with("log-"));
            copy.remove(&logs.max().unwrap()).unwrap();
            cluster.backup = cluster.directories[&1].after_kill();

            assert_failed(&cluster.restore(1, &[1]), EXIT_MISCONFIGURED, "copied");
        });
    }
}
