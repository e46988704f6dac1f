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
use tester::{lab_test, require_simulator};

use super::{STALL, three_servers};
use crate::harness::{Fixture, ms, random_command};
use crate::servers::{Cmd, SNAPSHOT_INTERVAL};

/// For six seconds, stalls tasks at about half of the points where they can stall. Each second,
/// every clock gets a random rate from `rates` (in percent), and `set_links` is called with the
/// number of that second.
fn stall_with_fast_clocks(f: &Fixture, rates: RangeInclusive<u32>, set_links: impl Fn(usize)) {
    sim::set_pauses(Some(Pauses { one_in: 2, longest: STALL }));
    for second in 0..6 {
        (0..3).for_each(|i| f.set_clock_rate(i, labrt::random_range(rates.clone())));
        set_links(second);
        labrt::sleep(ms(1000));
    }
    sim::set_pauses(None);
    (0..3).for_each(|i| f.set_clock_rate(i, 100));
    f.split(&[&[0, 1, 2]]);
}

/// Each server reaches only one neighbour. So one server never hears the leader, which keeps the
/// elections going, and two candidates never ask the same voter. Catches: an election that is
/// begun in two steps, with the lock released in between.
#[test]
fn elections_fit_into_a_stall_3a() {
    lab_test!(|| {
        require_simulator("change a server's clock");
        let f = three_servers("Test (3A): elections within a stall", false);
        stall_with_fast_clocks(&f, 6000..=12_000, |second| {
            let is_clockwise = second.is_multiple_of(2);
            for i in 0..3 {
                f.set_requests(i, i + 1, is_clockwise);
                f.set_requests(i, i + 2, !is_clockwise);
            }
        });
        f.leader();
        f.finish();
    });
}

/// Proposes commands at one server until `is_over`. Returns each accepted command with the index
/// that `propose` returned for it.
fn propose_until(f: &Fixture, server: usize, is_over: &AtomicBool) -> Vec<(Cmd, u64)> {
    let mut accepted = Vec::new();
    while !is_over.load(Ordering::SeqCst) {
        let command = random_command();
        accepted.extend(f.start(server, &command).map(|(index, _)| (command, index)));
        labrt::sleep(ms(labrt::random_range(0..40)));
    }
    accepted
}

/// Every server gets proposals all the time. The clocks are slower than in 3A, so that a leader
/// sometimes lasts long enough to commit.
fn propose_with_fast_clocks(title: &str, snapshots: bool) {
    require_simulator("change a server's clock");
    let (f, is_over) = (three_servers(title, snapshots), Arc::new(AtomicBool::new(false)));
    let proposers = [0, 1, 2].map(|server| {
        let (f, is_over) = (f.clone(), Arc::clone(&is_over));
        tester::spawn(move || propose_until(&f, server, &is_over))
    });
    stall_with_fast_clocks(&f, 500..=2500, |_| {});
    is_over.store(true, Ordering::SeqCst);
    let promised: BTreeMap<Cmd, u64> =
        proposers.into_iter().flat_map(|it| it.join().expect("a panic ends the run")).collect();
    // These commands cause a snapshot even if none has been committed so far.
    let last = (0..SNAPSHOT_INTERVAL).map(|_| f.one(&random_command(), f.n, true)).max();
    for index in 1..=last.unwrap_or(0) {
        let (_, command) = f.peers.committed(index);
        let promised = command.and_then(|command| promised.get(&command).copied());
        if let Some(promised) = promised.filter(|&promised| promised != index) {
            panic!(
                "a command is delivered at index {index}, but `propose` has returned index \
                 {promised} for it\n\
                 hint: is the index read under the same lock as the command is appended?"
            );
        }
    }
    f.finish();
}

/// Catches: a `propose`, a request or a commit that checks the role or the term, releases the lock,
/// and then uses the log.
#[test]
fn elections_fit_into_a_stall_3b() {
    lab_test!(|| propose_with_fast_clocks("Test (3B): proposals within a stall", false));
}

/// Catches: an index that is read under the lock, and used after a snapshot has cut the log.
#[test]
fn elections_fit_into_a_stall_3d() {
    lab_test!(|| propose_with_fast_clocks("Test (3D): snapshots within a stall", true));
}
