//! Part 3C: a server's term, vote and log survive a crash.
//!
//! Server numbers wrap around, so `leader + 1` is always another server. `commit(command, n)` fails
//! the test unless `n` servers apply the command.

use tester::lab_test;

use crate::harness::{ELECTION_TIMEOUT, Fixture};
use crate::servers::Cmd;

/// All servers restart, then one after the other.
///
/// Catches: a log that is not saved or not restored. The term and the vote have tests of their own.
#[test]
fn persist1_3c() {
    lab_test!(|| {
        let fixture = Fixture::reliable("Test (3C): basic persistence", 3);
        fixture.commit(&Cmd::Int(11), fixture.n);

        // All servers restart together, so the log survives only on their disks.
        fixture.restart_all();
        fixture.commit(&Cmd::Int(12), fixture.n);

        // The leader restarts immediately.
        let first_leader = fixture.leader();
        fixture.shut_down(first_leader);
        fixture.restart(first_leader);
        fixture.commit(&Cmd::Int(13), fixture.n);

        // The leader misses the fourth entry while it is down, and must catch up.
        let second_leader = fixture.leader();
        fixture.shut_down(second_leader);
        fixture.commit(&Cmd::Int(14), fixture.n - 1);
        fixture.restart(second_leader);
        fixture.wait_until_applied(4, fixture.n);

        // A follower misses an entry while it is down.
        let follower = fixture.next_server(fixture.leader());
        fixture.shut_down(follower);
        fixture.commit(&Cmd::Int(15), fixture.n - 1);
        fixture.restart(follower);
        fixture.commit(&Cmd::Int(16), fixture.n);
        fixture.finish();
    });
}

/// Overlapping crashes of five servers, five times.
///
/// Catches: electing a server that lacks committed entries.
#[test]
fn persist2_3c() {
    lab_test!(|| {
        let fixture = Fixture::reliable("Test (3C): more persistence", 5);
        for round in 0..5 {
            // The commands count up from 11, three in each round.
            let [first, second, third] = [11, 12, 13].map(|value| Cmd::Int(value + 3 * round));
            fixture.commit(&first, fixture.n);

            // Two followers miss an entry.
            let leader = fixture.leader();
            fixture.shut_down(leader + 1);
            fixture.shut_down(leader + 2);
            fixture.commit(&second, fixture.n - 2);

            // Only those two run for a while, and cannot elect a leader.
            fixture.shut_down(leader);
            fixture.shut_down(leader + 3);
            fixture.shut_down(leader + 4);
            fixture.restart(leader + 1);
            fixture.restart(leader + 2);
            labrt::sleep(ELECTION_TIMEOUT);

            // One server with the entry completes the majority, and must win the election.
            fixture.restart(leader + 3);
            fixture.commit(&third, fixture.n - 2);

            fixture.restart(leader + 4);
            fixture.restart(leader);
        }
        fixture.commit(&Cmd::Int(1000), fixture.n);
        fixture.finish();
    });
}

/// A leader and its follower crash, and the third server returns.
///
/// Catches: electing the server that lacks the committed entry.
#[test]
fn persist3_3c() {
    lab_test!(|| {
        let fixture = Fixture::reliable(
            "Test (3C): partitioned leader and one follower crash, leader restarts",
            3,
        );
        fixture.commit(&Cmd::Int(101), 3);

        // One follower misses command 102.
        let leader = fixture.leader();
        fixture.disconnect(leader + 2);
        fixture.commit(&Cmd::Int(102), 2);

        // Both servers with that command crash. The leader returns, and must still have it.
        fixture.shut_down(leader);
        fixture.shut_down(leader + 1);
        fixture.reconnect(leader + 2);
        fixture.restart(leader);
        fixture.commit(&Cmd::Int(103), 2);

        fixture.restart(leader + 1);
        fixture.commit(&Cmd::Int(104), fixture.n);
        fixture.finish();
    });
}

/// Many agreements at once over an unreliable network.
///
/// Catches: lost requests that are not sent again, old replies that are treated as new.
#[test]
fn unreliable_agree_3c() {
    lab_test!(|| {
        let fixture = Fixture::unreliable("Test (3C): unreliable agreement", 5);

        // Each round commits five different commands concurrently, four of them in the background.
        let mut tasks = Vec::new();
        for round in 1..50 {
            for client in 0..4 {
                let fixture = fixture.clone();
                let command = Cmd::Int(100 * round + client);
                tasks.push(labrt::spawn(move || fixture.commit(&command, 1)));
            }
            fixture.commit(&Cmd::Int(round), 1);
        }

        // Once the network is reliable, every agreement must finish.
        fixture.cluster.set_reliable(true);
        for task in tasks {
            task.join().unwrap();
        }
        fixture.commit(&Cmd::Int(100), fixture.n);
        fixture.finish();
    });
}
