//! Part 3B, beyond the course: servers that are killed. Some are still reachable, like a process
//! that is slow to exit.

use raft::{Index, ProposeError, Role};
use tester::{assert_eq, fatal, lab_test};

use crate::harness::{
    Fixture, KilledDisk, Proposal, SavedStates, heartbeats, ms, poll, random_command, secs,
};
use crate::servers::SNAPSHOT_INTERVAL;

/// A service learns that its Raft has stopped because the apply channel closes, even if it still
/// has a handle to the Raft. Lab 4 depends on this.
///
/// Catches: a sender that stays in Raft's shared state after `kill`, and so keeps the channel open.
#[test]
fn a_killed_server_closes_its_channel_3b() {
    lab_test!(|| {
        tester::forbid_leaks();
        let fixture = Fixture::reliable("Test (3B): the end of the apply channel", 3);
        fixture.commit_on_all();

        // Keep a handle to each Raft, so that dropping it cannot be what closes the channel.
        let handles: Vec<_> = (0..3).filter_map(|server| fixture.peers.raft(server)).collect();
        for server in 0..3 {
            fixture.shut_down(server);
        }
        let closed = poll(ms(50), secs(2), || fixture.peers.open_channels() == 0);
        assert!(closed, "the apply channel of a server is still open 2 s after `kill`");

        drop(handles);
        fixture.finish();
    });
}

/// Two of three servers are killed, but requests still reach them. They must neither acknowledge
/// entries nor grant votes, so nothing is committed and nobody is elected.
#[test]
fn killed_servers_make_no_majority_3b() {
    lab_test!(|| {
        let fixture = Fixture::reliable("Test (3B): killed servers are asked", 3);
        fixture.commit_on_all();
        let leader = fixture.leader();
        for other in (0..3).filter(|&server| server != leader) {
            fixture.raft(other).kill();
        }
        let killed_states = SavedStates::read(&fixture, &fixture.others::<2>(leader));

        // The leader must not be able to commit.
        let Proposal { index, term } =
            fixture.propose(leader, &random_command()).expect("the last leader rejects a command");
        labrt::sleep(secs(3));
        if fixture.count_applied(index) > 0 {
            killed_states.mark_if_unchanged();
            fatal!(
                "index {index} was committed without a majority of live servers: two of three are \
                 killed\n\
                 hint: do killed servers answer?"
            );
        }

        // It may have stepped down by now, but it cannot have won another election.
        let (current_term, leads) = fixture.peers.state(leader).expect("the server is running");
        if leads && current_term != term {
            killed_states.mark_if_unchanged();
            fatal!(
                "S{leader} was elected in T{current_term}, although both other servers are killed"
            );
        }
        fixture.finish();
    });
}

/// A killed leader reports the role `Stopped`. Whatever reaches it, it must neither vote nor save,
/// because a restarted instance of the server may already be using the same disk.
///
/// Catches: handlers and methods that do not check whether the server has been killed, such as an
/// InstallSnapshot handler that was written after the others got their checks.
#[test]
fn a_killed_server_changes_nothing() {
    lab_test!(|| {
        let fixture = Fixture::reliable_with_snapshots("Test: a killed server is used", 3);
        use_a_killed_server(&fixture, Victim::Leader);
        fixture.finish();
    });
}

/// The server that [`use_a_killed_server`] kills.
#[derive(Clone, Copy)]
pub enum Victim {
    Leader,
    Follower,
}

/// Kills one of three servers, calls its methods, and lets the others commit entries. Its disk must
/// stay as it was. Returns the server and the last committed index.
pub fn use_a_killed_server(fixture: &Fixture, victim: Victim) -> (usize, u64) {
    let mut last_index = fixture.commit_on_all();
    let killed = match victim {
        Victim::Leader => fixture.leader(),
        Victim::Follower => fixture.next_server(fixture.leader()),
    };
    let raft = fixture.raft(killed);
    let disk = KilledDisk::kill(fixture, killed);

    // Its service keeps using it.
    assert_eq!(raft.state().role, Role::Stopped, "the role of a killed server");
    let proposed = disk.call("propose", || raft.propose("late"));
    assert_eq!(proposed, Err(ProposeError::ShutDown), "a killed server's answer");
    disk.call("snapshot", || raft.snapshot(Index::new(last_index), b"late".to_vec()));

    // The leader sends it entries at first, and its snapshot once those are discarded.
    for commands in [1, 2 * SNAPSHOT_INTERVAL] {
        for _ in 0..commands {
            last_index = fixture.commit_on_majority();
        }
        labrt::sleep(heartbeats(2));
        disk.check_unchanged();
    }
    (killed, last_index)
}
