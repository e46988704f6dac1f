//! Part 3A: a server's vote is cleared when its term changes, and at no other time.
//!
//! In the fixture (`harness.rs`), `split` partitions the network, and `soon` waits up to a second
//! for a condition.

use std::time::Duration;

use labrpc::LinkFaults;
use raft::{Role, Status};
use tester::{Finding, Findings, TestOptions, lab_test, run_time};

use super::{server_name, status, three_servers, took_role_at};
use crate::harness::{
    Fixture, NORMAL_CLOCK, SLOW_CLOCK, delayed_requests, heartbeats, ms, slow_link, third_server,
};

/// The time that a late rival's request takes, which is enough for another server to be elected.
const RIVAL_LATENCY: Duration = ms(2000);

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
        fixture.leader();
        fixture.finish();
    });
}

/// One attempt, in which the voter has this role at first. `None` if the terms are not as planned.
fn ask_after_a_reply(fixture: &Fixture, role: Role) -> Option<()> {
    let status = |server| status(fixture, server);
    let term = |server| status(server).term.get();
    let leader = fixture.leader();
    let [candidate, follower] = fixture.others(leader);
    let voter = if role == Role::Leader { leader } else { follower };

    // The candidate gets so far ahead that the voter cannot reach its term by timing out.
    fixture.split(&[&[leader, follower], &[candidate]]);
    fixture.set_clock_rate(candidate, 4 * NORMAL_CLOCK);
    fixture.within_secs(4, || term(candidate) >= term(voter) + 10)?;
    fixture.isolate_all();
    if role == Role::Candidate {
        fixture.set_clock_rate(voter, 4 * NORMAL_CLOCK);
    }
    fixture.soon(|| status(voter).role == role)?;

    // The candidate starts one more election, on a clock so slow that neither the election nor its
    // calls time out before the delayed request is answered.
    fixture.set_clock_rate(candidate, SLOW_CLOCK);
    fixture.set_link(candidate, voter, delayed_requests(ms(280)));
    let before = term(candidate);
    let requests = fixture.group().rpc_count(voter);
    fixture.group().jump_clock(candidate, ms(1000));
    fixture.soon(|| term(candidate) > before)?;
    let asked = status(candidate);

    // The voter learns that term from a reply, and then gets the delayed request.
    fixture.allow_requests(voter, candidate);
    fixture.soon(|| term(voter) >= asked.term.get())?;
    fixture.set_clock_rate(voter, SLOW_CLOCK);
    fixture.soon(|| fixture.group().rpc_count(voter) > requests)?;
    labrt::sleep(ms(300)); // for the candidate to count the vote on its slow clock

    let stepped_down = status(voter).term == asked.term && status(voter).role == Role::Follower;
    assert!(
        !stepped_down || asked.role != Role::Candidate || status(candidate) != asked,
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
            let leads = || fixture.is_leader(first);
            let elected = fixture.within_secs(2, leads);
            labrt::sleep(heartbeats(2));

            // The second candidate times out, and asks the same voter in the same term.
            fixture.allow_requests(second, voter);
            fixture.set_clock_rate(second, NORMAL_CLOCK);
            if elected.is_some() {
                fixture.within_secs(3, || fixture.peers.state(second) != before);
                labrt::sleep(ms(100)); // for the reply
            }
            fixture.heal();
        }
        fixture.leader();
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
        fixture.leader();
        fixture.finish();
    });
}

/// Checks that a candidate cannot win with the vote of a rival. Returns `None` if the terms are not
/// as planned.
fn ask_a_rival(fixture: &Fixture) -> Option<()> {
    let term = |server| status(fixture, server).term.get();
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
    fixture.soon(|| (0..3).any(|server| is_candidate(&server)))?;
    let first = (0..3).find(is_candidate).filter(|&server| server != leader)?;
    let ran_at = run_time();

    // The other follower times out too, and can ask only the first.
    let second = third_server(leader, first);
    fixture.allow_requests(second, first);
    fixture.soon(|| term(second) >= next_term)?;
    let asked_at = run_time();
    labrt::sleep(ms(100)); // for the reply
    if fixture.led_term(second) == Some(next_term) {
        let failure = DoubleVote { first, second, next_term, split_at, ran_at, asked_at };
        failure.report(fixture);
    }
    Some(())
}

/// The `second` of two candidates has won with the vote of the `first`.
struct DoubleVote {
    first: usize,
    second: usize,
    next_term: u64,
    split_at: Duration,
    ran_at: Duration,
    asked_at: Duration,
}

impl DoubleVote {
    /// Fails the test, with these observations as the steps of its report.
    fn report(self, fixture: &Fixture) {
        let Self { first, second, next_term, ran_at, asked_at, .. } = self;
        let observed = format!(
            "S{second} is elected in T{next_term}, although it reaches only S{first}, which was \
             itself a candidate in that term (§5.2)"
        );
        let ran_at = took_role_at(fixture, first, next_term, Role::Candidate).min(ran_at);
        let asked_at = took_role_at(fixture, second, next_term, Role::Candidate).min(asked_at);
        let elected_at = took_role_at(fixture, second, next_term, Role::Leader);

        let rule = "a leader needs a majority, and a server votes at most once per term";
        let finding = Finding::new(rule, observed)
            .nodes([first, second].map(server_name))
            .caused_at(ran_at)
            .step(self.split_at, [0, 1, 2].map(server_name), "all links are cut")
            .step(ran_at, [server_name(first)], format!("S{first} is a candidate in T{next_term}"))
            .step(
                asked_at,
                [server_name(second)],
                format!("S{second} runs too, and reaches only S{first}"),
            )
            .step(elected_at, [server_name(second)], format!("S{second} leads T{next_term}"))
            .hint(
                "does a candidate record its vote for itself, and keep it for the whole term? Does \
                 it count only the votes that are granted?",
            );
        Findings::of_run().fail(finding);
    }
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
        fixture.leader();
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
    fixture.soon(|| fixture.peers.is_candidate(rival))?;
    let asked_at = run_time();
    let term = status(fixture, rival).term;
    labrt::sleep(ms(20)); // for its requests to leave
    fixture.set_link(rival, winner, LinkFaults { cut_requests: true, ..slow });

    // Meanwhile, the receiver of that request wins the same term.
    fixture.block_requests(old_leader, winner);
    fixture.soon(|| status(fixture, winner).is_leader())?;
    if status(fixture, winner).term != term {
        return None;
    }

    // Wait for the request. If the leader steps down well before it arrives, that has another
    // cause.
    let arrival = asked_at + RIVAL_LATENCY;
    fixture
        .within_secs(2, || !status(fixture, winner).is_leader() || run_time() > arrival + ms(200));
    let state = status(fixture, winner);
    if !state.is_leader() && state.term == term && run_time() >= arrival - ms(100) {
        report_step_down(fixture, winner, rival, state, asked_at);
    }
    Some(())
}

/// Fails the test because the winner of a term has stepped down for its rival's request.
fn report_step_down(
    fixture: &Fixture,
    winner: usize,
    rival: usize,
    state: Status,
    asked_at: Duration,
) {
    let term = state.term.get();
    let observed =
        format!("S{winner} has stepped down as leader of T{term}, and is still in that term");
    let asked_at = took_role_at(fixture, rival, term, Role::Candidate).min(asked_at);
    let deposed_at = took_role_at(fixture, winner, term, state.role);

    let finding = Finding::new("while nothing fails, the leader stays in office", observed)
        .not_safety()
        .nodes([winner, rival].map(server_name))
        .step(asked_at, [server_name(rival)], format!("S{rival} is a candidate in T{term}"))
        .step(
            asked_at + RIVAL_LATENCY,
            [server_name(winner)],
            format!("the delay of S{rival}'s requests ends"),
        )
        .step(
            deposed_at,
            [server_name(winner)],
            format!("S{winner} is a {:?} in T{term}", state.role),
        );
    Findings::of_run().fail(finding);
}
