//! Parts 3A, 3B and 3D: all clocks run so fast that a whole election fits into one stall.
//!
//! A stall is a delay that the simulator imposes on a task while it holds no lock. So a task that
//! releases the lock may find, when it takes it again, that another server has been elected and has
//! replaced the log. Elections rarely finish undisturbed at this speed, so the tests demand no
//! progress until the clocks are back to normal. Until then they check only safety, as every test
//! does: a term has one leader, and all servers deliver the same commands.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use labrt::sim::{self, Pauses};
use tester::lab_test;
use tester::verdicts::require_simulator;

use super::{STALL, three_servers, three_servers_with_snapshots};
use crate::harness::{Fixture, NORMAL_CLOCK, Proposal, ms, random_command, secs};
use crate::servers::{Cmd, SNAPSHOT_INTERVAL};

/// For six seconds, stalls tasks at about half of the points where they can stall. Each second,
/// every clock gets a random rate from `rates` (in percent), and `set_links` is called with the
/// number of that second.
fn stall_with_fast_clocks(
    fixture: &Fixture,
    rates: RangeInclusive<u32>,
    set_links: impl Fn(usize),
) {
    sim::set_pauses(Some(Pauses { one_in: 2, longest: STALL }));
    for second in 0..6 {
        for server in 0..3 {
            fixture.set_clock_rate(server, labrt::random_range(rates.clone()));
        }
        set_links(second);
        labrt::sleep(secs(1));
    }

    sim::set_pauses(None);
    fixture.reset_clocks();
    fixture.heal();
}

/// Each server reaches only one neighbour. So one server never hears the leader, which keeps the
/// elections going, and two candidates never ask the same voter.
///
/// Catches: an election that is begun in two steps, with the lock released in between.
#[test]
fn elections_fit_into_a_stall_3a() {
    lab_test!(|| {
        require_simulator("change a server's clock");
        let fixture = three_servers("Test (3A): elections within a stall");

        // At 60 to 120 times their speed, the timers expire several times during a stall.
        stall_with_fast_clocks(&fixture, 60 * NORMAL_CLOCK..=120 * NORMAL_CLOCK, |second| {
            let is_clockwise = second.is_multiple_of(2);
            for server in 0..3 {
                fixture.set_requests_allowed(server, server + 1, is_clockwise);
                fixture.set_requests_allowed(server, server + 2, !is_clockwise);
            }
        });

        fixture.expect_leader();
        fixture.finish();
    });
}

/// Proposes commands at one server until `is_over`. Returns each accepted command with the index
/// that `propose` returned for it.
fn propose_until(fixture: &Fixture, server: usize, is_over: &AtomicBool) -> Vec<(Cmd, u64)> {
    let mut accepted = Vec::new();
    while !is_over.load(Ordering::SeqCst) {
        let command = random_command();
        if let Some(Proposal { index, .. }) = fixture.propose(server, &command) {
            accepted.push((command, index));
        }
        labrt::sleep(ms(labrt::random_range(0..40)));
    }
    accepted
}

/// Every server gets proposals all the time. The clocks are slower than in 3A, so that a leader
/// sometimes lasts long enough to commit.
fn propose_with_fast_clocks(fixture: &Fixture) {
    let is_over = Arc::new(AtomicBool::new(false));
    let proposers = [0, 1, 2].map(|server| {
        let fixture = fixture.clone();
        let is_over = Arc::clone(&is_over);
        tester::spawn(move || propose_until(&fixture, server, &is_over))
    });
    stall_with_fast_clocks(fixture, 5 * NORMAL_CLOCK..=25 * NORMAL_CLOCK, |_second| {});
    is_over.store(true, Ordering::SeqCst);

    let mut promised_indexes = BTreeMap::new();
    for proposer in proposers {
        promised_indexes.extend(proposer.join().expect("a panic ends the run"));
    }

    // These commands cause a snapshot even if none has been committed so far.
    let mut last_index = 0;
    for _ in 0..SNAPSHOT_INTERVAL {
        last_index = last_index.max(fixture.commit_on_all());
    }

    check_indexes(fixture, last_index, &promised_indexes);
    fixture.finish();
}

/// A command may be lost, but if it is delivered, it must have the index that `propose` returned.
fn check_indexes(fixture: &Fixture, last_index: u64, promised_indexes: &BTreeMap<Cmd, u64>) {
    for index in 1..=last_index {
        if let Some(command) = fixture.applied_command(index)
            && let Some(&promised) = promised_indexes.get(&command)
            && promised != index
        {
            tester::safety::violation!(
                "a command is delivered at index {index}, but `propose` has returned index \
                 {promised} for it\n\
                 hint: is the index read under the same lock as the command is appended?"
            );
        }
    }
}

/// Leaders change while proposals and requests are stalled.
///
/// Catches: under some seeds, a `propose`, a request or a commit that checks the role or the term,
/// releases the lock, and then uses the log.
#[test]
fn elections_fit_into_a_stall_3b() {
    lab_test!(|| {
        require_simulator("change a server's clock");
        propose_with_fast_clocks(&three_servers("Test (3B): proposals within a stall"));
    });
}

/// Like the test of 3B, with services that take snapshots.
///
/// Catches: an index that is read under the lock, and used after a snapshot has cut the log.
#[test]
fn elections_fit_into_a_stall_3d() {
    lab_test!(|| {
        require_simulator("change a server's clock");
        propose_with_fast_clocks(&three_servers_with_snapshots(
            "Test (3D): snapshots within a stall",
        ));
    });
}
