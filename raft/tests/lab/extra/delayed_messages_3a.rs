//! Part 3A: calls that take seconds must not cost a leader its office.
//!
//! A scenario returns `None` if it cannot set up its situation, which is not a failure.

use std::time::Duration;

use tester::{Finding, Findings, TestOptions, lab_test, require_simulator, run_time};

use super::deadlines::{Leadership, expect_heartbeat};
use super::evidence::ServerEvidence;
use super::three_servers;
use crate::harness::{
    FAST_CLOCK, Fixture, NORMAL_CLOCK, SLOW_CLOCK, delayed_requests, heartbeats, holds_within, ms,
    secs, wait_up_to,
};

/// A follower comes back while the calls that it has missed are still blocked.
///
/// Catches: a leader that has only one call to each follower in flight.
#[test]
fn heartbeats_do_not_wait_for_blocked_calls_3a() {
    /// A lost call may also fail early, so one outage proves little.
    const OUTAGES: usize = 5;
    lab_test!(|| {
        let fixture = Fixture::reliable("Test (3A): heartbeats beside blocked calls", 3);
        for _ in 0..OUTAGES {
            let leader = fixture.leader();
            let follower = fixture.next_server(leader);
            fixture.set_clock_rate(follower, SLOW_CLOCK);
            fixture.block_requests(leader, follower);
            labrt::sleep(heartbeats(3));

            fixture.heal();
            if let Some(leadership) = Leadership::of(&fixture, leader) {
                expect_heartbeat(&fixture, leadership, follower);
            }
            fixture.reset_clocks();
        }
        fixture.finish();
    });
}

/// For how long all requests are held back. It is longer than any election timeout.
const HOLD_TIME: Duration = ms(1100);

/// Heartbeats and requests for votes of several earlier terms arrive in a healthy group, and are
/// answered. The leader itself has sent some of each kind. None of these messages has a later term
/// than the leader's, so nothing may change (requirements 3 and 4).
///
/// Catches: a server that becomes a follower when it gets a reply to a request of an earlier term.
#[test]
fn messages_of_earlier_terms_depose_nobody_3a() {
    lab_test!(TestOptions::default().without_pauses(), || {
        require_simulator("rule out late heartbeats");
        let fixture = three_servers("Test (3A): messages of earlier terms");
        for _ in 0..2 {
            let _ = release_old_messages(&fixture);
            fixture.heal();
        }
        fixture.expect_leader();
        fixture.finish();
    });
}

/// Returns `None` if the leader is not back in office before the messages arrive.
fn release_old_messages(fixture: &Fixture) -> Option<()> {
    let leader = fixture.leader();
    let held_at = run_time();
    let release_at = held_at + secs(6);
    hold_requests_and_elect(fixture, fixture.next_server(leader), release_at)?;
    hold_requests_and_elect(fixture, leader, release_at)?;

    let leadership = Leadership::of(fixture, leader)?;
    let quiet_time = release_at.checked_sub(run_time()).filter(|&time| time > heartbeats(5))?;
    labrt::sleep(quiet_time);
    if !leadership.lasts(fixture) {
        return None;
    }

    if holds_within(HOLD_TIME + heartbeats(1), || !leadership.lasts(fixture)) {
        let term = leadership.term;
        let observed = format!(
            "T{term} of the leader S{leader} has ended, although all links work, and only messages \
             of earlier terms were delayed"
        );
        let finding = Finding::new("while nothing fails, the leader stays in office", observed)
            .not_safety()
            .servers([leader])
            .event(held_at, leader, "the test holds back requests during two changes of leader")
            .event(release_at, leader, "these requests begin to arrive, and are answered")
            .hint(
                "does a server change its role for a request of an earlier term, or for the reply \
                 to one? Only a higher term makes a leader step down",
            );
        Findings::of_run().fail(finding);
    }
    Some(())
}

/// Holds all requests back until `release_at` or a little later, and then lets `winner` be elected.
fn hold_requests_and_elect(fixture: &Fixture, winner: usize, release_at: Duration) -> Option<()> {
    let delay = release_at.checked_sub(run_time())?;
    for from in 0..fixture.n {
        for to in fixture.others::<2>(from) {
            fixture.set_link(from, to, delayed_requests(delay));
        }
    }
    labrt::sleep(HOLD_TIME);

    fixture.isolate_all();
    for voter in fixture.others::<2>(winner) {
        fixture.allow_requests(winner, voter);
    }
    fixture.set_clock_rate(winner, FAST_CLOCK);
    let elected = wait_up_to(secs(2), || fixture.is_leader(winner));
    fixture.set_clock_rate(winner, NORMAL_CLOCK);
    labrt::sleep(heartbeats(1));
    fixture.heal();
    elected
}
