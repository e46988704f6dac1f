//! Part 3A: calls that take long hold up no election, and cost no leader its office.
//!
//! A scenario returns `None` if it cannot set up its situation, which is not a failure.

use std::cell::Cell;
use std::time::Duration;

use tester::safety::{Finding, Findings};
use tester::stalls::stall_tasks;
use tester::timeline::run_time;
use tester::verdicts::require_simulator;
use tester::{TestOptions, lab_test};

use super::deadlines::{Leadership, expect_heartbeat};
use super::evidence::ServerEvidence;
use super::three_servers;
use crate::harness::{
    FAST_CLOCK, Fixture, NORMAL_CLOCK, SLOW_CLOCK, delayed_requests, heartbeats, holds_within, ms,
    poll, secs, slow_link, wait_up_to,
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

/// A candidate is cut off, so its calls block for up to 7 s. It must keep timing out, or a group
/// whose votes were split would have no leader within 5 s (requirements 1 and 7).
///
/// Catches: an election timer that waits for the replies to RequestVote.
#[test]
fn elections_do_not_wait_for_blocked_calls_3a() {
    const ELECTIONS: usize = 6;
    lab_test!(|| {
        let fixture = Fixture::with_paper_rules("Test (3A): elections beside blocked calls", 3);
        let candidate = fixture.next_server(fixture.leader());
        fixture.partition(&[&[candidate]]);

        // With pre-vote, the term stays the same, but there are new calls.
        let name = fixture.group().server_name(candidate).to_string();
        let calls = || fixture.cluster.network().traffic_of(&name).calls;
        for _ in 0..ELECTIONS {
            let term = fixture.term_of(candidate);
            let calls_before = calls();
            assert!(
                holds_within(secs(3), || fixture.term_of(candidate) > term
                    || calls() > calls_before),
                "S{candidate} is cut off, and has started no election for 3 s, in T{term}\n\
                 hint: does a candidate time out again, even while its calls are still blocked?"
            );
        }
        fixture.finish();
    });
}

/// The deciding vote arrives at about the time when the candidate's timer expires, and its tasks
/// are stalled. It may start the next election or become leader, but a leader starts no election
/// (requirement 3).
///
/// Catches: a timer that is found expired, and an election that starts after the lock was released.
#[test]
fn a_late_winner_starts_no_election_3a() {
    /// About one attempt in four hits that moment.
    const ATTEMPTS: usize = 14;
    lab_test!(TestOptions::default().without_pauses(), || {
        tester::forbid_reelections();
        let fixture = three_servers("Test (3A): a vote arrives as the timer expires");
        for _ in 0..ATTEMPTS {
            let _ = win_as_the_timer_expires(&fixture);
            fixture.reset_clocks();
            fixture.heal();
        }
        fixture.expect_leader();
        fixture.finish();
    });
}

/// Returns `None` if the candidate does not win.
fn win_as_the_timer_expires(fixture: &Fixture) -> Option<()> {
    let voter = fixture.leader();
    let candidate = fixture.next_server(voter);
    fixture.isolate_all();
    fixture.set_clock_rate(voter, NORMAL_CLOCK / 2);
    fixture.set_link(candidate, voter, slow_link(ms(labrt::random_range(20..200))));

    let _stalling = stall_tasks("raft/src", 1, heartbeats(2));
    wait_up_to(secs(4), || fixture.is_leader(candidate))?;
    let elected = fixture.status(candidate);
    let elected_at = run_time();

    // So soon, a leader cannot step down for lack of replies and then time out.
    let has_changed = poll(ms(1), heartbeats(2), || fixture.status(candidate) != elected);
    let term = elected.term.get();
    let has_run_again = has_changed && elected.is_leader() && fixture.term_of(candidate) > term;
    if has_run_again && fixture.term_of(voter) <= term {
        let observed = format!(
            "S{candidate} has won T{term} and started another election, although no server that it \
             can reach is in a later term"
        );
        let finding = Finding::new("a leader starts no election", observed)
            .not_safety()
            .servers([candidate])
            .event(elected_at, candidate, format!("S{candidate} leads T{term}"))
            .hint("are the role and the timer checked under the same lock as the term is raised?");
        Findings::of_run().fail(finding);
    }
    Some(())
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

    let silence = Silence::new(fixture, leader);
    let has_ended = holds_within(HOLD_TIME + heartbeats(1), || {
        silence.measure(fixture);
        !leadership.lasts(fixture)
    });
    if has_ended {
        report_end_of_term(leadership, held_at, release_at, silence.longest.get());
    }
    Some(())
}

/// Measures the longest time for which a server has sent no request. Counting at the receivers
/// would include the delayed requests.
struct Silence {
    sender: String,
    calls: Cell<u64>,
    last_call_at: Cell<Duration>,
    longest: Cell<Duration>,
}

impl Silence {
    fn new(fixture: &Fixture, server: usize) -> Silence {
        let sender = fixture.group().server_name(server).to_string();
        let calls = Cell::new(fixture.cluster.network().traffic_of(&sender).calls);
        Silence { sender, calls, last_call_at: Cell::new(run_time()), longest: Cell::default() }
    }

    fn measure(&self, fixture: &Fixture) {
        self.longest.set(self.longest.get().max(run_time() - self.last_call_at.get()));
        let calls = fixture.cluster.network().traffic_of(&self.sender).calls;
        if self.calls.replace(calls) < calls {
            self.last_call_at.set(run_time());
        }
    }
}

/// Fails the test because a term has ended while the delayed requests arrived. If the leader has
/// left out heartbeats, these requests are probably not to blame.
fn report_end_of_term(
    leadership: Leadership,
    held_at: Duration,
    release_at: Duration,
    longest_silence: Duration,
) {
    let Leadership { leader, term } = leadership;
    let observed = format!(
        "T{term} of the leader S{leader} has ended, although all links work, and only messages of \
         earlier terms were delayed"
    );
    let hint = if longest_silence > heartbeats(2) {
        format!(
            "S{leader} has sent no request for {} ms. Do its heartbeats come about every 100 ms, \
             well within the shortest election timeout?",
            longest_silence.as_millis()
        )
    } else {
        "does a server change its role for a request of an earlier term, or for the reply to one? \
         Only a higher term makes a leader step down"
            .to_owned()
    };

    let finding = Finding::new("while nothing fails, the leader stays in office", observed)
        .not_safety()
        .servers([leader])
        .event(held_at, leader, "the test holds back requests during two changes of leader")
        .event(release_at, leader, "these requests begin to arrive, and are answered")
        .hint(hint);
    Findings::of_run().fail(finding);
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
