//! Part 3B: a new leader must search a long way back for the last entry that a follower shares.
//!
//! A scenario returns `None` if it cannot set up its situation, which is not a failure. After each
//! attempt, `try_scenario` restores the links and checks that all servers can still commit.

use std::time::Duration;

use tester::{fatal, lab_test};

use super::three_servers;
use crate::harness::{Fixture, holds_within, ms, secs, slow_link, third_server, wait_up_to};

/// The latency of every link while a log is repaired, so that a round trip takes 40 ms.
const LATENCY: Duration = ms(20);

/// A follower has a hundred conflicting entries. The new leader has as many entries in their place
/// when it is elected, so its `nextIndex` starts a hundred entries beyond the last match. At 40 ms
/// per round trip, it has no time to try them all (end of §5.3).
///
/// Catches: `nextIndex` that falls by one per rejection.
#[test]
fn a_new_leader_backs_up_quickly_3b() {
    const ENTRIES: u64 = 100;
    lab_test!(|| {
        let fixture = three_servers("Test (3B): a new leader backs up");
        fixture.commit_on_all();

        // Two leaders fill the same indexes, but only the second one can commit.
        let diverged = fixture.leader();
        fixture.disconnect(diverged);
        fixture.propose_many(diverged, ENTRIES);
        let second_leader = fixture.leader();
        fixture.propose_many(second_leader, ENTRIES);
        let last_index = fixture.commit_on_majority();

        // Of the two that remain, only `third_leader` has a log with which it can win.
        let third_leader = third_server(diverged, second_leader);
        fixture.disconnect(second_leader);
        fixture.set_latency(LATENCY);
        fixture.reconnect(diverged);

        let is_elected = holds_within(secs(5), || fixture.status(third_leader).is_leader());
        let is_repaired = || fixture.peers.last_applied(diverged) >= last_index;
        if is_elected && !holds_within(secs(3), is_repaired) {
            fatal!(
                "S{diverged}, which the test gave {ENTRIES} wrong entries, has not applied the \
                 right ones 3 s after the election of S{third_leader}; that is time for 75 round \
                 trips\n\
                 hint: does the leader back up by more than one entry per rejection (end of \
                 §5.3)?"
            );
        }

        fixture.reconnect(second_leader);
        fixture.commit_on_all();
        fixture.finish();
    });
}

/// A follower has conflicting entries of two terms, and the leader's log ends among those of the
/// first. At the pace of the previous test, the leader would get past them in 9 s, and it has 10.
///
/// Catches: a search for the start of the conflicting term that works only for the log's last term.
#[test]
fn a_leader_backs_up_within_an_older_term_3b() {
    lab_test!(|| {
        let fixture = three_servers("Test (3B): a conflict of two terms");
        fixture.try_scenario(1, conflict_in_two_terms);
        fixture.finish();
    });
}

/// Gives one server uncommitted entries of two terms, and times the repair of its log. Returns
/// `None` if an unexpected server leads.
///
/// ```text
///   diverged   [ 300 entries of T1 ][ 310 entries of T3 ]
///   others     [ 300 entries of T4 ]
/// ```
fn conflict_in_two_terms(fixture: &Fixture) -> Option<()> {
    const ENTRIES: u64 = 300;

    // An isolated leader appends the first run of entries, while the others enter a later term.
    let diverged = fixture.leader();
    let voter = fixture.next_server(diverged);
    let term = fixture.status(diverged).term;
    fixture.partition(&[&[diverged]]);
    fixture.try_propose_many(diverged, ENTRIES)?;
    wait_up_to(secs(2), || fixture.status(voter).term > term)?;

    // It is elected again over a slow link, which is cut before it can send any entries.
    fixture.set_link(diverged, voter, slow_link(LATENCY));
    wait_up_to(secs(5), || fixture.leads_after(diverged, term.get()))?;
    fixture.partition(&[&[diverged]]);
    fixture.try_propose_many(diverged, ENTRIES + 10)?;

    // The others commit as many entries as the first run has.
    fixture.disconnect(diverged);
    let second_leader = fixture.leader();
    fixture.try_propose_many(second_leader, ENTRIES - 1)?;
    let last_index = fixture.commit_on_majority();

    // Their leader is cut off, so the third server must be elected and repair the long log.
    fixture.disconnect(second_leader);
    fixture.heal();
    fixture.set_latency(LATENCY);
    fixture.reconnect(diverged);
    let third_leader = third_server(diverged, second_leader);

    let is_elected = holds_within(secs(5), || fixture.status(third_leader).is_leader());
    let is_repaired = || fixture.peers.last_applied(diverged) >= last_index;
    if is_elected && !holds_within(secs(10), is_repaired) {
        fatal!(
            "S{diverged}, which the test gave wrong entries of two terms, has not applied index \
             {last_index} 10 s after the election of S{third_leader}; that is time for 250 round \
             trips\n\
             hint: does the leader back up by more than one entry if the conflict is not in the \
             last term of the follower's log?"
        );
    }

    fixture.reconnect(second_leader);
    Some(())
}
