//! Beyond the course: state that a server has only in memory.

use labrt::{TornWrite, WriteError};
use tester::lab_test;

use crate::harness::{Fixture, ms, random_command};

/// The disk of a leader hangs, and one of the two other servers is cut off. An entry is then on one
/// disk of three. It is not committed, because the leader may still lose its copy (Ongaro's
/// dissertation §10.2.1). Catches: a leader that counts its own copy before it is saved.
#[test]
fn a_copy_in_memory_does_not_count() {
    lab_test!(|| {
        let f = Fixture::new("Test: a leader whose disk hangs", 3, true);
        let last = f.one(&random_command(), 3, true);
        let leader = f.leader();
        f.cut(leader + 1);
        let disk = f.disk(leader);
        disk.set_hanging(true);
        // If a Raft holds its lock while it saves, the call returns only when the disk does.
        let proposing = {
            let f = f.clone();
            tester::spawn(move || f.start(leader, &random_command()))
        };
        labrt::sleep(ms(250));
        let (copies, _) = f.peers.committed(last + 1);
        assert!(copies == 0, "committed before it is saved: an entry is on one disk of three");
        disk.set_hanging(false);
        proposing.join().expect("the proposal has ended");
        f.join(leader + 1);
        f.one(&random_command(), 3, true);
        f.finish();
    });
}

/// Requests that wait for a hanging disk need no task each. On threads, each of these tasks was a
/// thread.
#[test]
fn a_hung_disk_holds_no_tasks() {
    lab_test!(|| {
        let f = Fixture::new("Test: requests to a server whose disk hangs", 3, true);
        f.one(&random_command(), 3, true);
        let leader = f.leader();
        let follower = (leader + 1) % 3;
        let before = f.group().node(follower).live_tasks();
        f.disk(follower).set_hanging(true);
        for _ in 0..100 {
            f.start(leader, &random_command()).expect("it leads");
            labrt::sleep(ms(50));
        }
        let tasks = f.group().node(follower).live_tasks();
        assert!(tasks <= before + 5, "{tasks} tasks, and {before} before the disk hung");
        f.disk(follower).set_hanging(false);
        f.one(&random_command(), 3, true);
        f.finish();
    });
}

/// Each write of a server fails, and one of the other servers is cut off. No entry is then on a
/// majority of the disks, whether the server leads or follows. Catches: errors of the disk that are
/// ignored.
#[test]
fn a_copy_on_a_failed_disk_does_not_count() {
    lab_test!(|| {
        for offset in [0, 1] {
            let f = Fixture::new("Test: a disk that fails", 3, true);
            let last = f.one(&random_command(), 3, true);
            let leader = f.leader();
            f.cut(leader + 2);
            f.disk(leader + offset).fail_write(1, WriteError::Io, TornWrite::Nothing);
            let _ = f.start(leader, &random_command());
            labrt::sleep(ms(1000));
            assert!(
                f.peers.committed(last + 1).0 == 0,
                "committed before it is saved: S{} goes on after a write has failed",
                (leader + offset) % 3
            );
            f.finish();
        }
    });
}
