//! Part 3B: a leader starts a task that is to send entries, and its term ends before that task
//! takes the lock. The tests arrange this with a *stall*, in which the simulator delays a task that
//! holds no lock.
//!
//! If the task does not notice, it sends the entries and the commit index of a later term under its
//! old one. A follower that is still in the old term commits them, but does not learn the new term.
//! So it still accepts delayed requests of deposed leaders, which can overwrite these entries. The
//! tests do not wait for that: they fail as soon as the follower delivers such an entry.
//!
//! A scenario returns `None` if it cannot set up its situation, which is not a failure. After each
//! attempt, `try_scenario` restores the links and checks that all servers can still commit.

use std::time::Duration;

use tester::safety::{Finding, Findings};
use tester::stalls::stall_tasks;
use tester::timeline::run_time;
use tester::verdicts::require_simulator;
use tester::{TestOptions, lab_test};

use super::evidence::{ServerEvidence, server_name};
use super::{STALL, three_servers};
use crate::harness::{Fixture, NORMAL_CLOCK, ms, random_command, secs, wait_up_to};

/// At this clock rate, in percent, heartbeats and an election timeout fit into one stall.
const VERY_FAST_CLOCK: u32 = 60 * NORMAL_CLOCK;

/// A leader is deposed, and gets its successor's entries, while its sending tasks are stalled.
///
/// Catches: a sending task that keeps its term, but does not check that its server still leads.
#[test]
fn a_deposed_leader_sends_no_entries_of_its_successor_3b() {
    lab_test!(TestOptions::default().without_pauses(), || {
        require_simulator("stall a task");
        let fixture = Fixture::with_paper_rules("Test (3B): a sender outlasts its leader", 5);
        fixture.fail_lost_calls_quickly();
        fixture.try_scenario(2, depose_during_a_stall);
        fixture.finish();
    });
}

/// Replaces a leader's log while its senders are stalled, and checks what its last follower then
/// delivers. Returns `None` if unexpected servers lead.
fn depose_during_a_stall(fixture: &Fixture) -> Option<()> {
    // The old leader keeps one follower, while the others elect a successor and commit an entry.
    let old = fixture.leader();
    let [follower, others @ ..] = fixture.others::<4>(old);
    fixture.partition(&[&[old, follower], &others]);
    let successor = || others.into_iter().find(|&server| fixture.status(server).is_leader());
    wait_up_to(secs(1), || successor().is_some())?;
    let new = successor()?;
    let index = fixture.propose(new, &random_command())?.index;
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
        fixture.try_scenario(2, |fixture| {
            let leader = fixture.leader();
            let outcome = re_elect_during_a_stall(fixture, leader);
            fixture.set_clock_rate(leader, NORMAL_CLOCK);
            outcome
        });
        fixture.finish();
    });
}

/// Takes a leader into a new term while its senders are stalled, and checks what a follower in the
/// old term then delivers. Returns `None` if the election takes too long.
///
/// The leader's clock is very fast while it has to time out and win within the stall. It is normal
/// while the stall begins, and while only the stalled task should send anything.
fn re_elect_during_a_stall(fixture: &Fixture, leader: usize) -> Option<()> {
    // An isolated rival enters a later term.
    let [follower, rival] = fixture.others(leader);
    let old_term = fixture.status(leader).term;
    fixture.partition(&[&[leader, follower], &[rival]]);
    fixture.set_clock_rate(leader, 3 * NORMAL_CLOCK);
    wait_up_to(secs(1), || fixture.status(rival).term > old_term)?;
    fixture.set_clock_rate(leader, VERY_FAST_CLOCK);
    labrt::sleep(ms(200)); // for the sleeps that began on the slower clock

    // A stall is measured on the server's own clock, so a fast clock would shorten it.
    fixture.set_clock_rate(leader, NORMAL_CLOCK);
    let stalled_at = stall_the_senders(fixture, leader)?;
    fixture.set_clock_rate(leader, VERY_FAST_CLOCK);
    labrt::sleep(ms(2)); // for a heartbeat to take the new entry to the follower

    // The rival deposes the leader and then votes for it, while the follower hears nothing.
    fixture.partition(&[&[leader, rival], &[follower]]);
    within_a_stall(|| {
        let now = fixture.status(leader);
        now.is_leader() && now.term > old_term
    })?;
    fixture.set_clock_rate(leader, NORMAL_CLOCK);
    let index = fixture.propose(leader, &random_command())?.index;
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
    let one_in = 1; // tasks stall at every point where they can
    let _stalling = stall_tasks("raft/src", one_in, STALL);
    fixture.propose(leader, &random_command())?;
    labrt::sleep(Duration::from_micros(1)); // for the senders to run into their stalls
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
    let term = fixture.status(follower).term.get();
    if has_delivered && term < entry_term {
        let delivers = format!("S{follower} delivers entry {index} of T{entry_term}");
        let observed = format!(
            "S{follower} has delivered entry {index} of T{entry_term}, although it has never left \
             T{term}"
        );
        let stalls = format!("S{sender} gets a proposal, and the test stalls its tasks");

        let finding = Finding::new("a request carries no entry of a later term", observed)
            .not_safety()
            .servers([sender, follower])
            .event(stalled_at, sender, stalls)
            .last_call(server_name(sender), server_name(follower))
            .event(fixture.peers.delivered_at(follower, index), follower, delivers)
            .hint("does a task check both the role and the term when it builds its request?");
        Findings::of_run().fail(finding);
    }
    Some(())
}
