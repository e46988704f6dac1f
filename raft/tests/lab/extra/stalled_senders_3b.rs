//! Part 3B: a leader starts a task that is to send entries, and its term ends before that task
//! takes the lock.
//!
//! If the task does not notice, it sends the entries and the commit index of a later term under its
//! old one. A follower that is still in the old term commits them, but does not learn the new term.
//! So it still accepts delayed requests of deposed leaders, which can overwrite these entries. The
//! tests do not wait for that: they fail as soon as the follower delivers such an entry.

use std::time::Duration;

use raft::Tuning;
use tester::{
    ClusterOptions, Finding, Findings, TestOptions, lab_test, require_simulator, run_time,
    stall_tasks,
};

use super::{STALL, name, status, three_servers};
use crate::harness::{Fixture, ms, random_command};

/// At this clock rate, in percent, heartbeats and an election timeout fit into one stall.
const FAST_CLOCK: u32 = 6000;

/// Catches: a sending task that keeps its term, but does not check that its server still leads.
#[test]
fn a_deposed_leader_sends_no_entries_of_its_successor_3b() {
    lab_test!(TestOptions::default().without_pauses(), || {
        require_simulator("stall a task");
        let options = ClusterOptions::new(5).tuning(Tuning::paper());
        let f = Fixture::with_options("Test (3B): a sender outlasts its leader", options, 5, false);
        f.cluster.set_long_delays(false);
        f.attempts(2, depose_during_a_stall);
        f.finish();
    });
}

/// One attempt. `None` if other servers than planned lead.
fn depose_during_a_stall(f: &Fixture) -> Option<()> {
    // The old leader keeps one follower, while the others elect a successor and commit an entry.
    let old = f.leader();
    let [follower, others @ ..] = [1, 2, 3, 4].map(|offset| (old + offset) % 5);
    f.split(&[&[old, follower], &others]);
    let successor = || others.into_iter().find(|&server| status(f, server).is_leader());
    f.soon(|| successor().is_some())?;
    let new = successor()?;
    let (index, _) = f.start(new, &random_command())?;
    f.set_clock_rate(new, FAST_CLOCK);
    labrt::sleep(ms(120)); // for the sleep between two heartbeats that began on the normal clock

    // The successor's next heartbeat replaces the old leader's log during the stall.
    let stalled_at = stall_the_senders(f, old);
    f.set_requests(new, old, true);
    labrt::sleep(STALL);
    f.set_clock_rate(new, 100);

    check_follower(f, old, follower, index, stalled_at?)
}

/// Catches: a sending task that checks that its server leads, but not in which term.
#[test]
fn a_re_elected_leader_sends_no_new_entries_in_its_old_term_3b() {
    lab_test!(TestOptions::default().without_pauses(), || {
        require_simulator("stall a task");
        let f = three_servers("Test (3B): a sender outlasts its term", false);
        f.attempts(2, |f| {
            let leader = f.leader();
            let outcome = re_elect_during_a_stall(f, leader);
            f.set_clock_rate(leader, 100);
            outcome
        });
        f.finish();
    });
}

/// One attempt. `None` if the election takes too long.
fn re_elect_during_a_stall(f: &Fixture, leader: usize) -> Option<()> {
    // An isolated rival enters a later term.
    let [follower, rival] = [1, 2].map(|offset| (leader + offset) % 3);
    let old_term = status(f, leader).term;
    f.split(&[&[leader, follower], &[rival]]);
    f.set_clock_rate(leader, FAST_CLOCK / 20);
    f.soon(|| status(f, rival).term > old_term)?;
    f.set_clock_rate(leader, FAST_CLOCK);
    labrt::sleep(ms(200)); // for the sleeps that began on the slower clock

    // A stall is measured on the server's own clock.
    f.set_clock_rate(leader, 100);
    let stalled_at = stall_the_senders(f, leader)?;
    f.set_clock_rate(leader, FAST_CLOCK);
    labrt::sleep(ms(2)); // for a heartbeat to take the new entry to the follower

    // The rival deposes the leader and then votes for it, while the follower hears nothing.
    f.split(&[&[leader, rival], &[follower]]);
    within_a_stall(|| {
        let now = status(f, leader);
        now.is_leader() && now.term > old_term
    })?;
    f.set_clock_rate(leader, 100);
    let (index, _) = f.start(leader, &random_command())?;
    labrt::sleep(ms(2)); // for the last heartbeat on the fast clock

    // Until the next heartbeat, only the stalled task has anything to send.
    f.set_requests(leader, follower, true);
    labrt::sleep(STALL);
    check_follower(f, leader, follower, index, stalled_at)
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
fn stall_the_senders(f: &Fixture, leader: usize) -> Option<Duration> {
    let proposed_at = run_time();
    let _stalling = stall_tasks("raft/src", 1, STALL);
    f.start(leader, &random_command())?;
    labrt::sleep(Duration::from_micros(1));
    Some(proposed_at)
}

/// Fails the test if `follower` has delivered entry `index` without entering the term of that
/// entry. `None` if nobody has delivered it.
fn check_follower(
    f: &Fixture,
    sender: usize,
    follower: usize,
    index: u64,
    stalled_at: Duration,
) -> Option<()> {
    // The follower gets time to deliver the entry and to report its term.
    f.set_requests(sender, follower, false);
    labrt::sleep(STALL);
    let has_delivered = f.peers.last_applied(follower) >= index;
    labrt::sleep(2 * STALL);

    let entry_term = f.peers.history.delivered_term(index)?;
    let term = status(f, follower).term.get();
    if has_delivered && term < entry_term {
        let delivers = format!("S{follower} delivers entry {index} of T{entry_term}");
        let observed = format!("{delivers}, although it has never left T{term}");
        let stalls = format!("S{sender} gets a proposal, and the test stalls its tasks");
        let finding = Finding::new("a request carries no entry of a later term", observed)
            .nodes([sender, follower].map(name))
            .step(stalled_at, [name(sender)], stalls)
            .last_call(name(sender), name(follower))
            .step(f.peers.delivered_at(follower, index), [name(follower)], delivers)
            .hint("does a task check both the role and the term when it builds its request?");
        Findings::of_run().fail(finding);
    }
    Some(())
}
