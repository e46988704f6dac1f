//! Part 4A: a server loses its own entries, reuses their indexes, and then gets them back.
//!
//! This is Figure 8 of the Raft paper, which needs five servers. The numbers are terms:
//!
//! ```text
//!         S0 leads twice   S4 leads   S0 leads   S1 leads
//!   S0    1 2 2 2          3          3 4 4 4    1 2 2 2    the callers of term 4 must get errors
//!   S1    1 2 2 2          1 2 2 2    1 2 2 2    1 2 2 2
//!   S4                     3          3          1 2 2 2    S2 and S3 only vote
//! ```
//!
//! In one test, S0 restarts before terms 2 and 4, so that even a count of its requests agrees at
//! each index. In the other, the callers of term 2 are stalled, so they still wait in term 4.

use std::time::Duration;

use labrpc::LinkFaults;
use labrt::JoinHandle;
use tester::timeline::run_time;
use tester::{TestOptions, fatal, lab_test};

use super::stalled_callers::StalledCallers;
use super::{PROGRESS_TIME, catch_up, heal_links_from, strict, wait_for_callers, wait_until};
use crate::counter::Request;
use crate::harness::{Conditions, Fixture};

// A Raft with rules of its own may refuse one of the elections, so the test does not demand them.
labrt::marks! {
    enum Figure8 in "entries that return" {
        Staged = "all five leaders are elected",
    }
}

const ALL: [usize; 5] = [0, 1, 2, 3, 4];
const VOTERS: [usize; 2] = [2, 3];

/// In each of its terms, S0 has enough callers for their indexes to overlap.
const CALLERS: usize = 6;

/// The latency of a call. It gives the test time to cut a link between two calls.
const LATENCY: Duration = Duration::from_millis(10);

/// A few heartbeats, in which a leader brings a follower up to date.
const REPLICATION_TIME: Duration = Duration::from_millis(500);

/// The clock rate, in percent, of the servers that are not meant to call an election.
const SLOW_CLOCK: u32 = 20;

/// A stall that outlasts three elections.
const STALL: Duration = Duration::from_secs(15);

/// What becomes of the callers whose entries return.
#[derive(Clone, Copy, PartialEq)]
enum OldCallers {
    Crash,
    Stall,
}

/// Catches: a reader that recognises a caller's entry by its index and the server that proposed it,
/// with or without a counter that starts over at a restart.
#[test]
fn an_earlier_entry_of_the_same_server_answers_no_caller_4a() {
    lab_test!(TestOptions::default().without_pauses(), || {
        let_entries_return("Test entries that return", OldCallers::Crash);
    });
}

/// Catches: a reader that checks that somebody waits for an entry's id, but gives the reply to the
/// caller at its index.
#[test]
fn the_entry_of_a_stalled_caller_answers_no_other_4a() {
    lab_test!(TestOptions::default().without_pauses(), || {
        let_entries_return("Test entries that return to stalled callers", OldCallers::Stall);
    });
}

fn let_entries_return(title: &str, old_callers: OldCallers) {
    tester::verdicts::require_simulator("change a server's clock");
    let conditions = Conditions { is_plain_raft: true, ..strict(None) };
    let fixture = Fixture::with_servers(title, conditions, ALL.len());

    // The witness ends the run if a caller gets another one's reply.
    let mut callers = Vec::new();
    Figure8::declare();
    if stage_figure_8(&fixture, old_callers, &mut callers) {
        Figure8::Staged.reach();
    }
    for server in ALL {
        fixture.group().set_clock_rate(server, 100);
        let_call(&fixture, server, &ALL);
    }

    catch_up(&fixture);
    if !wait_for_callers(&callers) {
        fatal!("`submit` still waits {} s after the last fault", PROGRESS_TIME.as_secs());
    }
    fixture.finish();
}

/// Goes through the steps of the picture. Returns `false` if an election has not succeeded.
fn stage_figure_8(
    fixture: &Fixture,
    old_callers: OldCallers,
    callers: &mut Vec<JoinHandle<()>>,
) -> bool {
    let mut submit_at = |server: usize, count: usize| {
        for _ in 0..count {
            callers.extend(fixture.spawn(1, move |fixture| {
                let _ = fixture.submit(server, Request::Inc);
            }));
            labrt::sleep(LATENCY / 2); // so that each request gets an entry of its own
        }
    };

    // Only S1 gets the entries of S0, and only S0 gets the entry of S4.
    let mut has_stalled_callers = false;
    for (leader, follower, requests) in [(0, 1, 1), (0, 1, CALLERS), (4, 0, 1)] {
        if !elect(fixture, leader) {
            return false;
        }
        let_call(fixture, leader, &[follower]);
        if requests == CALLERS && old_callers == OldCallers::Stall {
            // The test does not wait for them, because S0's slow clock can lengthen a stall.
            StalledCallers::start(fixture, leader, STALL);
            has_stalled_callers = true;
        } else {
            submit_at(leader, requests);
        }
        labrt::sleep(REPLICATION_TIME);

        if !has_stalled_callers {
            fixture.group().shutdown_server(0);
            fixture.group().start_server(0);
            fixture.group().connect_one(0);
        }
    }

    // S0 leads again, and does not learn that S1 succeeds it and commits the first entries.
    if !elect(fixture, 0) || !elect(fixture, 1) {
        return false;
    }
    let_call(fixture, 1, &VOTERS);
    submit_at(1, 1);
    labrt::sleep(REPLICATION_TIME);

    // They return to S0 while new callers wait at their indexes, before any poll of the term.
    submit_at(0, CALLERS);
    heal_links_from(fixture, 1);
    labrt::sleep(REPLICATION_TIME);
    true
}

/// Lets the voters elect `candidate`, and returns whether they have. From then on no server can
/// call another, so not even the new leader's first heartbeat arrives.
fn elect(fixture: &Fixture, candidate: usize) -> bool {
    for server in ALL {
        let_call(fixture, server, &[]);
        fixture.group().set_clock_rate(server, if server == candidate { 100 } else { SLOW_CLOCK });
    }

    let deadline = run_time() + PROGRESS_TIME;
    while run_time() < deadline {
        // Cut the links while the requests for votes are in flight. They still get their replies.
        let term = fixture.state(candidate).term;
        let_call(fixture, candidate, &VOTERS);
        while fixture.state(candidate).term == term && run_time() < deadline {
            labrt::sleep(LATENCY / 2);
        }
        labrt::sleep(LATENCY / 2);
        let_call(fixture, candidate, &[]);

        if wait_until(4 * LATENCY, || fixture.state(candidate).is_leader()) {
            return true;
        }
    }
    false
}

/// Drops the requests of `server`, except those to `receivers`.
fn let_call(fixture: &Fixture, server: usize, receivers: &[usize]) {
    for peer in ALL {
        let cut_requests = !receivers.contains(&peer);
        let faults = LinkFaults { cut_requests, latency: LATENCY, ..LinkFaults::default() };
        fixture.group().set_link(server, peer, faults);
    }
}
