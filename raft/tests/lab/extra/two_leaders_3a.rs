//! Part 3A: the leaders of two terms get each other's heartbeats, and no other message.

use std::time::Duration;

use raft::Role;
use tester::{Finding, Findings, lab_test, run_time};

use super::{replace_leader, server_name, status, three_servers, took_role_at};
use crate::harness::{Fixture, ms};

/// Lets two heartbeats of one server reach another one, and drops the replies. Returns the time at
/// which the link was opened, or `None` if they do not arrive.
fn send_heartbeats(fixture: &Fixture, from: usize, to: usize) -> Option<Duration> {
    let requests = fixture.group().rpc_count(to);
    let connected_at = run_time();
    fixture.lose_answers(from, to);
    fixture.soon(|| fixture.group().rpc_count(to) >= requests + 2)?;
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
    let before = status(fixture, new_leader);
    let elected_at = run_time();

    let connected_at = send_heartbeats(fixture, old_leader, new_leader)?;

    // Stepping down is correct only together with a later term.
    let after = status(fixture, new_leader);
    let has_stepped_down = before.role == Role::Leader && after.role == Role::Follower;
    if has_stepped_down && after.term == before.term {
        let term = after.term.get();
        let failure = NeedlessStepDown { old_leader, new_leader, term, elected_at, connected_at };
        failure.report(fixture);
    }
    Some(())
}

/// A leader has stepped down within its own `term`, after heartbeats of an earlier one.
struct NeedlessStepDown {
    old_leader: usize,
    new_leader: usize,
    term: u64,
    elected_at: Duration,
    connected_at: Duration,
}

impl NeedlessStepDown {
    /// Fails the test, with these observations as the steps of its report.
    fn report(self, fixture: &Fixture) {
        let Self { old_leader, new_leader, term, .. } = self;
        let earlier_term = status(fixture, old_leader).term.get();
        let observed = format!(
            "S{new_leader} has stepped down as leader of T{term}, and is still in that term, after \
             the test let S{old_leader}, which is in T{earlier_term}, reach it"
        );
        let deposed_at = took_role_at(fixture, new_leader, term, Role::Follower);

        let rule = "only a later term deposes a leader, not a request from a lower term";
        let finding = Finding::new(rule, observed)
            .nodes([new_leader, old_leader].map(server_name))
            .step(
                self.elected_at,
                [server_name(new_leader)],
                format!("S{new_leader} leads T{term}"),
            )
            .step(
                self.connected_at,
                [server_name(old_leader)],
                format!("S{old_leader} can reach S{new_leader} again"),
            )
            .step(
                deposed_at,
                [server_name(new_leader)],
                format!("S{new_leader} is a follower in T{term}"),
            );
        Findings::of_run().fail(finding);
    }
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
    let later_term = status(fixture, new_leader).term.get();
    let elected_at = run_time();

    let connected_at = send_heartbeats(fixture, new_leader, old_leader)?;

    if fixture.soon(|| status(fixture, old_leader).term.get() >= later_term).is_none() {
        let failure = IgnoredTerm { old_leader, new_leader, later_term, elected_at, connected_at };
        failure.report(fixture);
    }
    Some(())
}

/// A deposed leader has stayed in its term, in spite of heartbeats of a later one.
struct IgnoredTerm {
    old_leader: usize,
    new_leader: usize,
    later_term: u64,
    elected_at: Duration,
    connected_at: Duration,
}

impl IgnoredTerm {
    /// Fails the test, with these observations as the steps of its report.
    fn report(self, fixture: &Fixture) {
        let Self { old_leader, new_leader, later_term, .. } = self;
        let term = status(fixture, old_leader).term.get();
        let observed = format!(
            "S{old_leader} gets requests from S{new_leader}, which has won T{later_term}, and \
             stays in T{term} (Figure 2, All Servers)"
        );

        let finding = Finding::new("a higher term in any request is adopted", observed)
            .nodes([old_leader, new_leader].map(server_name))
            .step(
                self.elected_at,
                [server_name(new_leader)],
                format!("S{new_leader} leads T{later_term}; S{old_leader} is cut off"),
            )
            .step(
                self.connected_at,
                [server_name(new_leader)],
                format!("its requests reach S{old_leader} again"),
            )
            .step(
                run_time(),
                [server_name(old_leader)],
                format!("S{old_leader} is still in T{term}"),
            );
        Findings::of_run().fail(finding);
    }
}
