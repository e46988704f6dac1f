//! Part 3A: a server's vote is cleared when its term changes, and at no other time.
//!
//! A scenario returns `None` if it cannot set up its situation, which is not a failure. Figures and
//! sections are those of the extended Raft paper.

mod failures;

use std::time::Duration;

use labrpc::LinkFaults;
use raft::Role;
use tester::timeline::run_time;
use tester::{TestOptions, lab_test};

use self::failures::{DoubleVote, report_step_down};
use super::three_servers;
use crate::harness::{
    ELECTION_TIMEOUT, Fixture, NORMAL_CLOCK, SLOW_CLOCK, delayed_requests, heartbeats,
    holds_within, ms, secs, slow_link, third_server, wait_up_to,
};

/// The time that a late rival's request takes, which is enough for another server to be elected.
const RIVAL_LATENCY: Duration = secs(2);

/// A server that has voted for itself learns of a later term from a reply, and is then asked for
/// its vote in that term. It has not voted there yet (Figure 2, All Servers), whether it was a
/// leader or a candidate.
///
/// Catches: a vote that is cleared only in the RPC handlers.
///
/// ```text
///   candidate   T9 ── RequestVote, delayed ────────────────╮   ╭─▶ leader of T9
///   voter       T2 ── request ─▶ reply of T9 ─▶ follower ──┴───╯ vote
/// ```
#[test]
fn a_reply_of_a_later_term_frees_the_vote_3a() {
    lab_test!(TestOptions::default().without_pauses(), || {
        let fixture = three_servers("Test (3A): a vote after stepping down");
        for role in [Role::Leader, Role::Candidate].repeat(2) {
            let _ = ask_after_a_reply(&fixture, role);
            fixture.reset_clocks();
            fixture.heal();
            labrt::sleep(ms(1500)); // until most sleeps that began on a slow clock have ended
        }
        fixture.expect_leader();
        fixture.finish();
    });
}

/// Plays the diagram with a voter that has this role at first. Returns `None` if the terms are not
/// as planned.
fn ask_after_a_reply(fixture: &Fixture, role: Role) -> Option<()> {
    /// Long enough for the voter to send a request of its own first, and to get the reply.
    const REQUEST_DELAY: Duration = ms(280);

    let term = |server| fixture.status(server).term.get();
    let leader = fixture.leader();
    let [candidate, follower] = fixture.others(leader);
    let voter = if role == Role::Leader { leader } else { follower };

    // The candidate gets so far ahead that the voter cannot reach its term by timing out.
    fixture.partition(&[&[leader, follower], &[candidate]]);
    fixture.set_clock_rate(candidate, 4 * NORMAL_CLOCK);
    wait_up_to(secs(4), || term(candidate) >= term(voter) + 10)?;
    fixture.isolate_all();
    if role == Role::Candidate {
        fixture.set_clock_rate(voter, 4 * NORMAL_CLOCK);
    }
    wait_up_to(secs(1), || fixture.status(voter).role == role)?;

    // The candidate starts one more election, on a clock so slow that neither the election nor its
    // calls time out before the delayed request is answered.
    fixture.set_clock_rate(candidate, SLOW_CLOCK);
    fixture.set_link(candidate, voter, delayed_requests(REQUEST_DELAY));
    let term_before = term(candidate);
    let requests_before = fixture.requests_received(voter);
    fixture.group().jump_clock(candidate, ELECTION_TIMEOUT);
    wait_up_to(secs(1), || term(candidate) > term_before)?;
    let asked = fixture.status(candidate);

    // The voter learns that term from a reply, and then gets the delayed request.
    fixture.allow_requests(voter, candidate);
    wait_up_to(secs(1), || term(voter) >= asked.term.get())?;
    fixture.set_clock_rate(voter, SLOW_CLOCK);
    wait_up_to(secs(1), || fixture.requests_received(voter) > requests_before)?;
    labrt::sleep(ms(300)); // for the candidate to count the vote on its slow clock

    // The voter owes its vote only if it now follows in the term for which it was asked.
    let has_stepped_down =
        fixture.status(voter).term == asked.term && fixture.status(voter).role == Role::Follower;
    if !has_stepped_down || asked.role != Role::Candidate {
        return None;
    }
    assert!(
        fixture.status(candidate) != asked,
        "S{candidate} is not elected in T{}, although S{voter} has had a request from it, is a \
         follower in that term, and can have no other candidate\n\
         hint: does a server that learns of a later term from a reply clear its vote (Figure 2, \
         All Servers)?",
        asked.term.get()
    );
    Some(())
}

/// A server votes, and receives heartbeats from the winner. A second candidate of the same term
/// then asks for its vote. The server must refuse, or that term gets a second leader (§5.2), which
/// the tester reports.
///
/// Catches: a vote that is cleared whenever the server becomes a follower.
#[test]
fn a_heartbeat_does_not_free_the_vote_3a() {
    lab_test!(|| {
        let fixture = three_servers("Test (3A): a second candidate after a heartbeat");
        for _ in 0..3 {
            let voter = fixture.leader();
            let [first, second] = fixture.others(voter);
            let before = fixture.peers.state(second);

            // The first candidate wins, while a slow clock holds the second one back.
            fixture.set_clock_rate(second, SLOW_CLOCK);
            fixture.isolate_all();
            fixture.allow_requests(first, voter);
            let is_elected = holds_within(secs(2), || fixture.is_leader(first));
            labrt::sleep(heartbeats(2));

            // The second candidate times out, and asks the same voter in the same term.
            fixture.allow_requests(second, voter);
            fixture.set_clock_rate(second, NORMAL_CLOCK);
            if is_elected {
                wait_up_to(secs(3), || fixture.peers.state(second) != before);
                labrt::sleep(ms(100)); // for the reply
            }
            fixture.heal();
        }
        fixture.expect_leader();
        fixture.finish();
    });
}

/// Two isolated servers time out one after the other, and so run for the same term. The second can
/// ask only the first, which has voted for itself (Figure 2, Candidates).
///
/// Catches: a candidate that counts its own vote without recording it.
#[test]
fn a_candidate_votes_for_no_rival_3a() {
    lab_test!(|| {
        let fixture = three_servers("Test (3A): two candidates of one term");
        for _ in 0..3 {
            let _ = ask_a_rival(&fixture);
            fixture.heal();
        }
        fixture.expect_leader();
        fixture.finish();
    });
}

/// Checks that a candidate cannot win with the vote of a rival. Returns `None` if the terms are not
/// as planned.
fn ask_a_rival(fixture: &Fixture) -> Option<()> {
    let term = |server| fixture.status(server).term.get();
    let leader = fixture.leader();
    fixture.isolate_all();
    let split_at = run_time();
    let next_term = term(leader) + 1;
    if (0..3).any(|server| term(server) >= next_term) {
        return None; // an election has already begun
    }

    // Wait for the first follower to time out.
    let is_candidate =
        |&server: &usize| term(server) == next_term && fixture.peers.is_candidate(server);
    wait_up_to(secs(1), || (0..3).any(|server| is_candidate(&server)))?;
    let first = (0..3).find(is_candidate).filter(|&server| server != leader)?;
    let ran_at = run_time();

    // The other follower times out too, and can ask only the first.
    let second = third_server(leader, first);
    fixture.allow_requests(second, first);
    wait_up_to(secs(1), || term(second) >= next_term)?;
    let asked_at = run_time();
    labrt::sleep(ms(100)); // for the reply
    if fixture.led_term(second) == Some(next_term) {
        let failure = DoubleVote { first, second, next_term, split_at, ran_at, asked_at };
        failure.report(fixture);
    }
    Some(())
}

/// The request of a candidate that has lost reaches the winner of the same term.
///
/// Catches: a RequestVote handler that steps down for an equal term, which is right only for a
/// candidate that hears from the leader.
#[test]
fn a_late_rival_deposes_no_leader_3a() {
    lab_test!(|| {
        let fixture = three_servers("Test (3A): a late request of the same term");
        let _ = delay_a_rival(&fixture);
        fixture.heal();
        fixture.expect_leader();
        fixture.finish();
    });
}

/// Checks that a leader ignores a RequestVote of its own term. Returns `None` if the rival and the
/// next leader are not in the same term.
fn delay_a_rival(fixture: &Fixture) -> Option<()> {
    let old_leader = fixture.leader();
    let [rival, winner] = fixture.others(old_leader);

    // The rival hears nobody and times out. Its only request travels over a very slow link.
    let slow = slow_link(RIVAL_LATENCY);
    fixture.set_link(rival, winner, slow.clone());
    fixture.block_requests(rival, old_leader);
    fixture.block_requests(old_leader, rival);
    fixture.block_requests(winner, rival);
    wait_up_to(secs(1), || fixture.peers.is_candidate(rival))?;
    let asked_at = run_time();
    let term = fixture.status(rival).term;
    labrt::sleep(ms(20)); // for its requests to leave
    fixture.set_link(rival, winner, LinkFaults { cut_requests: true, ..slow });

    // Meanwhile, the receiver of that request wins the same term.
    fixture.block_requests(old_leader, winner);
    wait_up_to(secs(1), || fixture.status(winner).is_leader())?;
    if fixture.status(winner).term != term {
        return None;
    }

    // Wait for the request. If the leader steps down well before it arrives, that has another
    // cause.
    let arrival = asked_at + RIVAL_LATENCY;
    wait_up_to(secs(2), || !fixture.status(winner).is_leader() || run_time() > arrival + ms(200));
    let state = fixture.status(winner);
    let has_resigned_in_its_term = !state.is_leader() && state.term == term;
    if has_resigned_in_its_term && run_time() >= arrival - ms(100) {
        report_step_down(fixture, winner, rival, state, asked_at);
    }
    Some(())
}
