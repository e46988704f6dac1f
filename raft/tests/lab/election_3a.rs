//! Part 3A: leader election.
//!
//! Server numbers wrap around, so `leader + 1` is always another server.

use tester::lab_test;

use crate::harness::{ELECTION_TIMEOUT, Fixture, ms};

/// A healthy network has one leader, and it stays the leader (§5.2).
///
/// Catches: no election, no heartbeats.
#[test]
fn initial_election_3a() {
    lab_test!(|| {
        tester::forbid_reelections();
        let fixture = Fixture::reliable("Test (3A): initial election", 3);
        fixture.expect_leader();

        // Once the followers have heard of the election, all servers must agree on the term.
        labrt::sleep(ms(50));
        let first_term = fixture.term();
        assert!(first_term >= 1, "the term is {first_term}, but should be at least 1");

        // Nothing fails, so the term should stay. Up to two more elections only cause a warning.
        labrt::sleep(2 * ELECTION_TIMEOUT);
        let last_term = fixture.term();
        assert!(
            last_term < first_term + 3,
            "{} elections in 2 s, though nobody was cut off",
            last_term - first_term
        );
        if first_term != last_term {
            fixture
                .cluster
                .annotations()
                .info("warning", "warning: term changed even though there were no failures");
        }

        fixture.expect_leader();
        fixture.finish();
    });
}

/// When the leader is cut off there is a new one, but none without a majority.
///
/// Catches: leaders without a majority. Under most seeds also an old leader that does not step
/// down, and requests that are sent one after another instead of in parallel.
#[test]
fn re_election_3a() {
    lab_test!(|| {
        let fixture = Fixture::reliable("Test (3A): election after network failure", 3);
        let first_leader = fixture.leader();

        // The two other servers replace a leader that is disconnected.
        fixture.disconnect(first_leader);
        fixture.expect_leader();

        // The old leader reconnects. This should not disturb the new one.
        fixture.reconnect(first_leader);
        let second_leader = fixture.leader();

        // The only server that remains connected has no majority, so it must not be elected.
        fixture.disconnect(second_leader);
        fixture.disconnect(second_leader + 1);
        fixture.no_leader_after(2 * ELECTION_TIMEOUT);

        // With a second server there is a majority again, and the third must not prevent a leader.
        fixture.reconnect(second_leader + 1);
        fixture.expect_leader();
        fixture.reconnect(second_leader);
        fixture.expect_leader();
        fixture.finish();
    });
}

/// Nine times, up to three of seven servers are cut off.
///
/// Catches: timeouts that are not random, a candidate that needs more than a majority.
#[test]
fn many_elections_3a() {
    lab_test!(|| {
        let fixture = Fixture::reliable("Test (3A): multiple elections", 7);
        fixture.expect_leader();

        for _ in 0..9 {
            let victims: [usize; 3] = std::array::from_fn(|_| labrt::random_range(0..fixture.n));
            for server in victims {
                fixture.disconnect(server);
            }
            // Either the present leader is still connected, or the remaining four servers elect a
            // new one.
            fixture.expect_leader();
            for server in victims {
                fixture.reconnect(server);
            }
        }
        fixture.expect_leader();
        fixture.finish();
    });
}
