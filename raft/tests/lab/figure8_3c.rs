//! Part 3C: the history of the paper's Figure 8, repeated many times.
//!
//! Leaders fail so quickly that most entries reach only some servers, and later leaders find logs
//! with uncommitted entries of many terms. The tests need no assertion of their own, because the
//! fixture fails as soon as two servers apply different commands at one index.

mod seeds;

use tester::lab_test;

use crate::harness::{ELECTION_TIMEOUT, Fixture, ms, percent_chance, random_command};
use crate::servers::Cmd;

const SERVERS: usize = 5;
const MAJORITY: usize = 3;
/// The number of times that a leader gets a command and may then fail.
const ROUNDS: usize = 1000;
/// The round from which the unreliable network also holds replies back for a long time.
const REORDERING_FROM_ROUND: usize = 200;

/// A pause between two crashes. Most pauses are too short for an agreement; some last half an
/// election timeout.
fn pause_randomly() {
    const SHORT_PAUSE_MS: u64 = 13;
    const LONG_PAUSE_MS: u64 = ELECTION_TIMEOUT.as_millis() as u64 / 2;

    let max_ms = if percent_chance(10) { LONG_PAUSE_MS } else { SHORT_PAUSE_MS };
    labrt::sleep(ms(labrt::random_range(0..max_ms)));
}

/// Leaders crash right after a proposal.
///
/// Catches: under many seeds, conflicting entries that are kept, and logs that are compared by
/// their length. It hardly ever meets the figure's own mistake, committing an entry of an earlier
/// term by counting copies. `copies_of_an_earlier_term_commit_nothing_3b` stages that.
#[test]
fn figure8_3c() {
    lab_test!(|| {
        let fixture = Fixture::reliable("Test (3C): Figure 8", SERVERS);
        fixture.commit(&random_command(), 1);

        let mut available = fixture.n;
        for _ in 0..ROUNDS {
            // Whichever server accepts a command crashes soon afterwards.
            let mut leader = None;
            for server in (0..fixture.n).filter(|&server| fixture.is_up(server)) {
                if fixture.propose(server, &random_command()).is_some() {
                    leader = Some(server);
                }
            }
            pause_randomly();
            if let Some(leader) = leader {
                fixture.shut_down(leader);
                available -= 1;
            }

            // Bring servers back only until there is a bare majority, so that the logs keep
            // differing.
            if available < MAJORITY {
                let server = labrt::random_range(0..fixture.n);
                if !fixture.is_up(server) {
                    fixture.restart(server);
                    available += 1;
                }
            }
        }

        // In the end, all servers must agree on one log.
        for server in (0..fixture.n).filter(|&server| !fixture.is_up(server)) {
            fixture.restart(server);
        }
        fixture.commit_on_all();
        fixture.finish();
    });
}

/// A random command of at most four digits, as in the course's test.
fn small_command() -> Cmd {
    Cmd::Int(labrt::random_u64() % 10_000)
}

/// Like `figure8_3c`, with lost, late and reordered messages instead of crashes.
///
/// Catches: under most seeds, a leader that backs up by one entry for each rejection.
#[test]
fn figure8_unreliable_3c() {
    lab_test!(|| {
        let fixture = make_logs_diverge();
        fixture.commit(&small_command(), fixture.n);
        fixture.finish();
    });
}

/// Cuts off one leader after another, and then connects all servers again.
fn make_logs_diverge() -> Fixture {
    let fixture = Fixture::unreliable("Test (3C): Figure 8 (unreliable)", SERVERS);
    fixture.commit(&small_command(), 1);

    let mut available = fixture.n;
    for round in 0..ROUNDS {
        if round == REORDERING_FROM_ROUND {
            fixture.cluster.set_long_reordering(true);
        }

        // Disconnected leaders get commands too, which makes their logs diverge further.
        let mut leader = None;
        for server in 0..fixture.n {
            if fixture.propose(server, &small_command()).is_some() && fixture.is_connected(server) {
                leader = Some(server);
            }
        }
        pause_randomly();
        if let Some(leader) = leader
            && percent_chance(50)
        {
            fixture.disconnect(leader);
            available -= 1;
        }

        // As in `figure8_3c`, keep only a bare majority connected.
        if available < MAJORITY {
            let server = labrt::random_range(0..fixture.n);
            if !fixture.is_connected(server) {
                fixture.reconnect(server);
                available += 1;
            }
        }
    }

    for server in (0..fixture.n).filter(|&server| !fixture.is_connected(server)) {
        fixture.reconnect(server);
    }
    fixture
}
