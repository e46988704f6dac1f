//! Part 3B: a leader steps down while stalled callers are inside `propose`.
//!
//! A scenario returns `None` if it cannot set up its situation, which is not a failure. After each
//! attempt, `try_scenario` restores the links and checks that all servers can still commit.

use std::time::Duration;

use labrt::sim::{self, Pauses};
use tester::lab_test;
use tester::safety::{Finding, Findings};
use tester::timeline::run_time;
use tester::verdicts::require_simulator;

use super::evidence::ServerEvidence;
use super::{STALL, replace_leader, three_servers};
use crate::harness::{Fixture, Proposal, random_command};

/// The number of tasks that propose at the same time.
const CALLERS: usize = 8;
/// With its stalls, a caller needs longer than a heartbeat interval for this many proposals.
const PROPOSALS_PER_CALLER: usize = 20;

/// Many callers are inside `propose` whenever a leader is deposed.
///
/// Catches: a `propose` that checks the role, releases the lock, and then appends with the term of
/// the next leader.
#[test]
fn a_leader_is_deposed_during_proposals_3b() {
    lab_test!(|| {
        require_simulator("stall tasks");
        let fixture = three_servers("Test (3B): a leader is deposed during proposals");
        fixture.try_scenario(3, depose_during_proposals);
        fixture.finish();
    });
}

/// Checks that a deposed leader accepts no command in its successor's term. Returns `None` if no
/// successor is elected in time.
fn depose_during_proposals(fixture: &Fixture) -> Option<()> {
    // The others elect a new leader, without the old one noticing.
    let old = fixture.leader_now()?;
    let new = replace_leader(fixture, old)?;
    let term = fixture.led_term(new)?;
    let elected_at = run_time();

    // The callers propose to the old leader, and are often stalled while they hold no lock.
    sim::set_pauses(Some(Pauses { one_in: 2, longest: STALL }));
    let mut callers = Vec::new();
    for _ in 0..CALLERS {
        let fixture = fixture.clone();
        callers.push(tester::spawn(move || {
            for _ in 0..PROPOSALS_PER_CALLER {
                let Some(Proposal { term: accepted_term, .. }) =
                    fixture.propose(old, &random_command())
                else {
                    break;
                };
                if accepted_term == term {
                    Findings::of_run().fail(describe_wrong_acceptance(old, new, term, elected_at));
                }
            }
        }));
    }

    // The next heartbeat deposes it in the middle of these calls.
    fixture.heal();
    for caller in callers {
        caller.join().expect("a panic ends the run");
    }
    sim::set_pauses(None);
    Some(())
}

/// The report for an `old` leader that has accepted a command in the `term` of the `new` one.
fn describe_wrong_acceptance(old: usize, new: usize, term: u64, elected_at: Duration) -> Finding {
    let observed = format!("`propose` at S{old} accepts a command in T{term}, which S{new} leads");
    Finding::new("`propose` returns `NotLeader` unless it leads", observed)
        .servers([old, new])
        .event(elected_at, new, format!("S{new} leads T{term}, and S{old} does not know"))
        .event(elected_at, old, format!("S{old} is reconnected during many proposals"))
        .event(run_time(), old, format!("`propose` at S{old} returns an index in T{term}"))
        .hint("does `propose` hold the lock from the check of the role to the append?")
}
