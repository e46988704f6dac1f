//! Part 3B: a leader starts a task that is to send entries, and its term ends before that task
//! takes the lock.
//!
//! If the task does not notice, it sends the entries and the commit index of a later term under its
//! old one. A follower that is still in the old term commits them, but does not learn the new term.
//! So it still accepts delayed requests of deposed leaders, which can overwrite these entries. The
//! tests do not wait for that: they fail as soon as the follower delivers such an entry.
//!
//! In the fixture (`harness.rs`), `start` proposes a command at one server without waiting, `split`
//! partitions the network, `soon` waits up to a second for a condition, and `attempts` repeats a
//! scenario, which may give up by returning `None`.

use std::time::Duration;

use tester::{Finding, Findings, TestOptions, lab_test, require_simulator, run_time, stall_tasks};

use super::{STALL, server_name, status, three_servers};
use crate::harness::{Fixture, NORMAL_CLOCK, ms, random_command};

/// At this clock rate, in percent, heartbeats and an election timeout fit into one stall.
const VERY_FAST_CLOCK: u32 = 6000;

/// A leader is deposed, and gets its successor's entries, while its sending tasks are stalled.
///
/// Catches: a sending task that keeps its term, but does not check that its server still leads.
#[test]
fn a_deposed_leader_sends_no_entries_of_its_successor_3b() {
    lab_test!(TestOptions::default().without_pauses(), || {
        require_simulator("stall a task");
        let fixture = Fixture::with_paper_rules("Test (3B): a sender outlasts its leader", 5);
        fixture.cluster.set_long_delays(false);
        fixture.attempts(2, depose_during_a_stall);
        fixture.finish();
    });
}

/// One attempt. `None` if other servers than planned lead.
fn depose_during_a_stall(fixture: &Fixture) -> Option<()> {
    // The old leader keeps one follower, while the others elect a successor and commit an entry.
    let old = fixture.leader();
    let [follower, others @ ..] = fixture.others::<4>(old);
    fixture.split(&[&[old, follower], &others]);
    let successor = || others.into_iter().find(|&server| status(fixture, server).is_leader());
    fixture.soon(|| successor().is_some())?;
    let new = successor()?;
    let (index, _) = fixture.start(new, &random_command())?;
    fixture.set_clock_rate(new, VERY_FAST_CLOCK);
    labrt::sleep(ms(120)); // for the sleep between two heartbeats that began on the normal clock

    // The successor's next heartbeat replaces the old leader's log during the stall.
    let stalled_at = stall_the_senders(fixture, old);
    fixture.allow_requests(new, old);
    labrt::sleep(STALL);
    fixture.set_clock_rate(new, NORMAL_CLOCK);

    check_follower(fixture, old, follower, index, stalled_at?)
}

/// A leader is deposed and elected again while its sending tasks are stalled.
///
/// Catches: a sending task that checks that its server leads, but not in which term.
#[test]
fn a_re_elected_leader_sends_no_new_entries_in_its_old_term_3b() {
    lab_test!(TestOptions::default().without_pauses(), || {
        require_simulator("stall a task");
        let fixture = three_servers("Test (3B): a sender outlasts its term");
        fixture.attempts(2, |fixture| {
            let leader = fixture.leader();
            let outcome = re_elect_during_a_stall(fixture, leader);
            fixture.set_clock_rate(leader, NORMAL_CLOCK);
            outcome
        });
        fixture.finish();
    });
}

/// One attempt. `None` if the election takes too long.
fn re_elect_during_a_stall(fixture: &Fixture, leader: usize) -> Option<()> {
    // An isolated rival enters a later term.
    let [follower, rival] = fixture.others(leader);
    let old_term = status(fixture, leader).term;
    fixture.split(&[&[leader, follower], &[rival]]);
    fixture.set_clock_rate(leader, VERY_FAST_CLOCK / 20);
    fixture.soon(|| status(fixture, rival).term > old_term)?;
    fixture.set_clock_rate(leader, VERY_FAST_CLOCK);
    labrt::sleep(ms(200)); // for the sleeps that began on the slower clock

    // A stall is measured on the server's own clock.
    fixture.set_clock_rate(leader, NORMAL_CLOCK);
    let stalled_at = stall_the_senders(fixture, leader)?;
    fixture.set_clock_rate(leader, VERY_FAST_CLOCK);
    labrt::sleep(ms(2)); // for a heartbeat to take the new entry to the follower

    // The rival deposes the leader and then votes for it, while the follower hears nothing.
    fixture.split(&[&[leader, rival], &[follower]]);
    within_a_stall(|| {
        let now = status(fixture, leader);
        now.is_leader() && now.term > old_term
    })?;
    fixture.set_clock_rate(leader, NORMAL_CLOCK);
    let (index, _) = fixture.start(leader, &random_command())?;
    labrt::sleep(ms(2)); // for the last heartbeat on the fast clock

    // Until the next heartbeat, only the stalled task has anything to send.
    fixture.allow_requests(leader, follower);
    labrt::sleep(STALL);
    check_follower(fixture, leader, follower, index, stalled_at)
}

/// Waits for at most the length of a stall. `None` if `done` does not become true.
fn within_a_stall(done: impl Fn() -> bool) -> Option<()> {
    let deadline = labrt::now() + STALL;
    while labrt::now() < deadline {
        if done() {
            return Some(());
        }
        labrt::sleep(Duration::from_micros(250));
    }
    None
}

/// Proposes a command, and stalls the tasks that are started to send it. Returns the time of the
/// proposal, or `None` if it is refused.
fn stall_the_senders(fixture: &Fixture, leader: usize) -> Option<Duration> {
    let proposed_at = run_time();
    let _stalling = stall_tasks("raft/src", 1, STALL);
    fixture.start(leader, &random_command())?;
    labrt::sleep(Duration::from_micros(1));
    Some(proposed_at)
}

/// Fails the test if `follower` has delivered entry `index` without entering the term of that
/// entry. `None` if nobody has delivered it.
fn check_follower(
    fixture: &Fixture,
    sender: usize,
    follower: usize,
    index: u64,
    stalled_at: Duration,
) -> Option<()> {
    // The follower gets time to deliver the entry and to report its term.
    fixture.block_requests(sender, follower);
    labrt::sleep(STALL);
    let has_delivered = fixture.peers.last_applied(follower) >= index;
    labrt::sleep(2 * STALL);

    let entry_term = fixture.peers.history.delivered_term(index)?;
    let term = status(fixture, follower).term.get();
    if has_delivered && term < entry_term {
        let delivers = format!("S{follower} delivers entry {index} of T{entry_term}");
        let observed = format!("{delivers}, although it has never left T{term}");
        let stalls = format!("S{sender} gets a proposal, and the test stalls its tasks");

        let finding = Finding::new("a request carries no entry of a later term", observed)
            .nodes([sender, follower].map(server_name))
            .step(stalled_at, [server_name(sender)], stalls)
            .last_call(server_name(sender), server_name(follower))
            .step(fixture.peers.delivered_at(follower, index), [server_name(follower)], delivers)
            .hint("does a task check both the role and the term when it builds its request?");
        Findings::of_run().fail(finding);
    }
    Some(())
}
