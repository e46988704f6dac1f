//! Part 3A: the leaders of two terms get each other's heartbeats, and no other message.
//!
//! A scenario returns `None` if it cannot set up its situation, which is not a failure. Figures and
//! sections are those of the extended Raft paper.

mod failures;

use std::time::Duration;

use raft::Role;
use tester::lab_test;
use tester::timeline::run_time;

use self::failures::{IgnoredTerm, NeedlessStepDown};
use super::{replace_leader, three_servers};
use crate::harness::{Fixture, holds_within, ms, secs, wait_up_to};

/// Lets two heartbeats of one server reach another one, and drops the replies. Returns the time at
/// which the link was opened, or `None` if they do not arrive.
fn send_heartbeats(fixture: &Fixture, from: usize, to: usize) -> Option<Duration> {
    let requests_before = fixture.requests_received(to);
    let connected_at = run_time();
    fixture.drop_replies(from, to);
    wait_up_to(secs(1), || fixture.requests_received(to) >= requests_before + 2)?;
    labrt::sleep(ms(100)); // the handlers may be stalled
    Some(connected_at)
}

/// A leader ignores the heartbeats of its predecessor (AppendEntries, 1).
///
/// Catches: an AppendEntries handler that steps down before it has compared the terms.
#[test]
fn a_heartbeat_of_an_earlier_term_deposes_nobody_3a() {
    lab_test!(|| {
        let fixture = three_servers("Test (3A): the new leader hears the old one");
        let _ = let_new_leader_hear_old(&fixture);
        fixture.finish();
    });
}

/// Returns `None` if no successor is elected, or if the old leader sends no heartbeats.
fn let_new_leader_hear_old(fixture: &Fixture) -> Option<()> {
    let old_leader = fixture.leader();
    let new_leader = replace_leader(fixture, old_leader)?;
    let before = fixture.status(new_leader);
    let elected_at = run_time();

    let connected_at = send_heartbeats(fixture, old_leader, new_leader)?;

    // Stepping down is correct only together with a later term.
    let after = fixture.status(new_leader);
    let has_stepped_down = before.role == Role::Leader && after.role == Role::Follower;
    if has_stepped_down && after.term == before.term {
        let term = after.term.get();
        let failure = NeedlessStepDown { old_leader, new_leader, term, elected_at, connected_at };
        failure.report(fixture);
    }
    Some(())
}

/// A deposed leader adopts the term of its successor's heartbeats (Figure 2, All Servers).
///
/// Catches: a term that is adopted from RequestVote and from replies, but not from AppendEntries.
#[test]
fn a_heartbeat_of_a_later_term_is_followed_3a() {
    lab_test!(|| {
        let fixture = three_servers("Test (3A): the old leader hears the new one");
        let _ = let_old_leader_hear_new(&fixture);
        fixture.finish();
    });
}

/// Returns `None` if no successor is elected, or if it sends no heartbeats.
fn let_old_leader_hear_new(fixture: &Fixture) -> Option<()> {
    let old_leader = fixture.leader();
    let new_leader = replace_leader(fixture, old_leader)?;
    let later_term = fixture.status(new_leader).term.get();
    let elected_at = run_time();

    let connected_at = send_heartbeats(fixture, new_leader, old_leader)?;

    if !holds_within(secs(1), || fixture.status(old_leader).term.get() >= later_term) {
        let failure = IgnoredTerm { old_leader, new_leader, later_term, elected_at, connected_at };
        failure.report(fixture);
    }
    Some(())
}
