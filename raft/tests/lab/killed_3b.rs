//! Part 3B, beyond the course: servers that are killed. Some are still reachable, like a process
//! that is slow to exit.

use raft::{Index, ProposeError, Role};
use tester::{assert_eq, lab_test};

use crate::harness::{Fixture, ms, random_command};
use crate::servers::SNAPSHOT_INTERVAL;

/// A service learns that its Raft has stopped because the apply channel closes, even if it still
/// has a handle to the Raft. Lab 4 depends on this. Catches: a sender that stays in Raft's shared
/// state after `kill`, and so keeps the channel open.
#[test]
fn a_killed_server_closes_its_channel_3b() {
    lab_test!(|| {
        let f = Fixture::new("Test (3B): the end of the apply channel", 3, true);
        f.one(&random_command(), 3, true);
        let handles: Vec<_> = (0..3).filter_map(|i| f.peers.raft(i)).collect();
        (0..3).for_each(|i| f.down(i));
        let closed = (0..40).any(|_| {
            labrt::sleep(ms(50));
            f.peers.open_channels() == 0
        });
        assert!(closed, "the apply channel of a server is still open 2 s after `kill`");
        drop(handles);
        f.finish();
    });
}

/// Two of three servers are killed, but requests still reach them. They must neither acknowledge
/// entries nor grant votes, so nothing is committed and nobody is elected.
#[test]
fn killed_servers_make_no_majority_3b() {
    lab_test!(|| {
        let f = Fixture::new("Test (3B): killed servers are asked", 3, true);
        f.one(&random_command(), 3, true);
        let leader = f.leader();
        for other in (0..3).filter(|&i| i != leader) {
            f.peers.raft(other).expect("it runs").kill();
        }
        let (index, term) =
            f.start(leader, &random_command()).expect("the last leader rejects a command");
        labrt::sleep(ms(3000));
        let (count, _) = f.peers.committed(index);
        assert!(
            count == 0,
            "index {index} is committed without a majority of live servers: two of three are \
             killed\n\
             hint: do killed servers answer?"
        );
        let (now, leads) = f.peers.state(leader).expect("it runs");
        assert!(
            !leads || now == term,
            "S{leader} is elected in T{now}, although both other servers are killed"
        );
        f.finish();
    });
}

/// A killed leader reports the role `Stopped`. Whatever reaches it, it must neither vote nor save,
/// because a restarted instance of the server may already be using the same disk. Catches: handlers
/// and methods that do not check whether the server has been killed, such as an InstallSnapshot
/// handler that was written after the others got their checks.
#[test]
fn a_killed_server_changes_nothing() {
    lab_test!(|| {
        let f = Fixture::with_snapshots("Test: a killed server is used", 3, true, true);
        use_a_killed_server(&f, 0);
        f.finish();
    });
}

/// Kills the server that comes `offset` places after the leader, calls its methods, and lets the
/// others commit entries. Its disk must stay as it was. Returns the server and the last index.
pub fn use_a_killed_server(f: &Fixture, offset: usize) -> (usize, u64) {
    let mut last = f.one(&random_command(), 3, true);
    let killed = (f.leader() + offset) % 3;
    let (raft, disk) = (f.peers.raft(killed).expect("it runs"), f.disk(killed));
    raft.kill();
    labrt::sleep(ms(100));
    let saved = || (disk.raft_state_size(), disk.header(), disk.snapshot_size());
    let before = saved();
    assert_eq!(raft.state().role, Role::Stopped, "the role of a killed server");
    assert_eq!(raft.propose("late"), Err(ProposeError::ShutDown), "a killed server's answer");
    raft.snapshot(Index::new(last), b"late".to_vec());
    // The leader sends it entries at first, and its snapshot once those are discarded.
    for commands in [1, 2 * SNAPSHOT_INTERVAL] {
        (0..commands).for_each(|_| last = f.one(&random_command(), 2, true));
        labrt::sleep(ms(200)); // two heartbeats
        assert!(saved() == before, "S{killed} writes to its disk after it was killed");
    }
    (killed, last)
}
