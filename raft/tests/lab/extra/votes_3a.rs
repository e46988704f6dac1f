//! Part 3A: a server's vote is cleared when its term changes, and at no other time.

use labrpc::LinkFaults;
use raft::Role;
use tester::{Finding, Findings, TestOptions, lab_test, run_time};

use super::{name, status, three_servers, took_role_at};
use crate::harness::{Fixture, ms};

/// A server that has voted for itself learns of a later term from a reply, and is then asked for
/// its vote in that term. It has not voted there yet (Figure 2, All Servers), whether it was a
/// leader or a candidate. Catches: a vote that is cleared only in the RPC handlers.
///
/// ```text
///   candidate   T9 ── RequestVote, delayed ────────────────╮   ╭─▶ leader of T9
///   voter       T2 ── request ─▶ reply of T9 ─▶ follower ──┴───╯ vote
/// ```
#[test]
fn a_reply_of_a_later_term_frees_the_vote_3a() {
    lab_test!(TestOptions::default().without_pauses(), || {
        let f = three_servers("Test (3A): a vote after stepping down", false);
        for role in [Role::Leader, Role::Candidate].repeat(2) {
            let _ = ask_after_a_reply(&f, role);
            (0..3).for_each(|i| f.set_clock_rate(i, 100));
            f.split(&[&[0, 1, 2]]);
            labrt::sleep(ms(1500)); // until most sleeps that began on a slow clock have ended
        }
        f.leader();
        f.finish();
    });
}

/// One attempt, in which the voter has this role at first. `None` if the terms are not as planned.
fn ask_after_a_reply(f: &Fixture, role: Role) -> Option<()> {
    let status = |i| status(f, i);
    let term = |i| status(i).term.get();
    let leader = f.leader();
    let (candidate, follower) = ((leader + 1) % 3, (leader + 2) % 3);
    let voter = if role == Role::Leader { leader } else { follower };

    f.split(&[&[leader, follower], &[candidate]]);
    f.set_clock_rate(candidate, 400);
    (0..4).find_map(|_| f.soon(|| term(candidate) >= term(voter) + 10))?;
    f.split(&[&[0], &[1], &[2]]);
    if role == Role::Candidate {
        f.set_clock_rate(voter, 400);
    }
    f.soon(|| status(voter).role == role)?;

    // The candidate starts one more election, on a clock so slow that neither the election nor its
    // calls time out before the delayed request is answered.
    f.set_clock_rate(candidate, 20);
    let delayed = LinkFaults { long_delay: 1.0, held_up: ms(280)..=ms(280), ..Default::default() };
    f.set_link(candidate, voter, delayed);
    let (before, requests) = (term(candidate), f.group().rpc_count(voter));
    f.group().jump_clock(candidate, ms(1000));
    f.soon(|| term(candidate) > before)?;
    let asked = status(candidate);

    f.set_requests(voter, candidate, true);
    f.soon(|| term(voter) >= asked.term.get())?;
    f.set_clock_rate(voter, 20);
    f.soon(|| f.group().rpc_count(voter) > requests)?;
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
/// the tester reports. Catches: a vote that is cleared whenever the server becomes a follower.
#[test]
fn a_heartbeat_does_not_free_the_vote_3a() {
    lab_test!(|| {
        let f = three_servers("Test (3A): a second candidate after a heartbeat", false);
        for _ in 0..3 {
            let voter = f.leader();
            let (first, second) = ((voter + 1) % 3, (voter + 2) % 3);
            let before = f.peers.state(second);
            f.set_clock_rate(second, 20); // so that it starts its election after the first one
            f.split(&[&[0], &[1], &[2]]);
            f.set_requests(first, voter, true);
            let leads = || f.peers.state(first).is_some_and(|(_, leads)| leads);
            let elected = (0..2).find_map(|_| f.soon(leads));
            labrt::sleep(ms(200)); // two heartbeats
            f.set_requests(second, voter, true);
            f.set_clock_rate(second, 100);
            if elected.is_some() {
                (0..3).find_map(|_| f.soon(|| f.peers.state(second) != before));
                labrt::sleep(ms(100)); // for the reply
            }
            f.split(&[&[0, 1, 2]]);
        }
        f.leader();
        f.finish();
    });
}

/// Two isolated servers time out one after the other, and so run for the same term. The second can
/// ask only the first, which has voted for itself (Figure 2, Candidates). Catches: a candidate that
/// counts its own vote without recording it.
#[test]
fn a_candidate_votes_for_no_rival_3a() {
    lab_test!(|| {
        let f = three_servers("Test (3A): two candidates of one term", false);
        for _ in 0..3 {
            let _ = ask_a_rival(&f);
            f.split(&[&[0, 1, 2]]);
        }
        f.leader();
        f.finish();
    });
}

/// One attempt. `None` if the terms are not as planned.
fn ask_a_rival(f: &Fixture) -> Option<()> {
    let term = |i| status(f, i).term.get();
    let leader = f.leader();
    f.split(&[&[0], &[1], &[2]]);
    let (split_at, next) = (run_time(), term(leader) + 1);
    (0..3).all(|i| term(i) < next).then_some(())?;
    let runs = |&i: &usize| term(i) == next && f.peers.is_candidate(i);
    f.soon(|| (0..3).any(|i| runs(&i)))?;
    let (first, ran_at) = ((0..3).find(runs).filter(|&i| i != leader)?, run_time());
    let second = 3 - leader - first;
    f.set_requests(second, first, true);
    f.soon(|| term(second) >= next)?;
    let asked_at = run_time();
    labrt::sleep(ms(100)); // for the reply
    if f.peers.state(second) == Some((next, true)) {
        let observed = format!(
            "S{second} is elected in T{next}, although it reaches only S{first}, which was itself \
             a candidate in that term (§5.2)"
        );
        let ran_at = took_role_at(f, first, next, Role::Candidate).min(ran_at);
        let asked_at = took_role_at(f, second, next, Role::Candidate).min(asked_at);
        let elected_at = took_role_at(f, second, next, Role::Leader);
        let rule = "a leader needs a majority, and a server votes at most once per term";
        let finding = Finding::new(rule, observed)
            .nodes([first, second].map(name))
            .caused_at(ran_at)
            .step(split_at, [0, 1, 2].map(name), "all links are cut")
            .step(ran_at, [name(first)], format!("S{first} is a candidate in T{next}"))
            .step(
                asked_at,
                [name(second)],
                format!("S{second} runs too, and reaches only S{first}"),
            )
            .step(elected_at, [name(second)], format!("S{second} leads T{next}"))
            .hint(
                "does a candidate record its vote for itself, and keep it for the whole term? Does \
                 it count only the votes that are granted?",
            );
        Findings::of_run().fail(finding);
    }
    Some(())
}

/// The request of a candidate that has lost reaches the winner of the same term. Catches: a
/// RequestVote handler that steps down for an equal term, which is right only for a candidate that
/// hears from the leader.
#[test]
fn a_late_rival_deposes_no_leader_3a() {
    lab_test!(|| {
        let f = three_servers("Test (3A): a late request of the same term", false);
        let _ = delay_a_rival(&f);
        f.split(&[&[0, 1, 2]]);
        f.leader();
        f.finish();
    });
}

/// `None` if the rival and the next leader are not in the same term.
fn delay_a_rival(f: &Fixture) -> Option<()> {
    let old = f.leader();
    let (rival, new) = ((old + 1) % 3, (old + 2) % 3);
    let slow = LinkFaults { latency: ms(2000), ..LinkFaults::default() };
    f.set_link(rival, new, slow.clone());
    [(rival, old), (old, rival), (new, rival)]
        .iter()
        .for_each(|&(a, b)| f.set_requests(a, b, false));
    f.soon(|| f.peers.is_candidate(rival))?;
    let (asked_at, term) = (run_time(), status(f, rival).term);
    labrt::sleep(ms(20)); // for its requests to leave
    f.set_link(rival, new, LinkFaults { cut_requests: true, ..slow });
    f.set_requests(old, new, false);
    f.soon(|| status(f, new).is_leader())?;
    (status(f, new).term == term).then_some(())?;

    (0..2).find_map(|_| f.soon(|| !status(f, new).is_leader() || run_time() > asked_at + ms(2200)));
    let now = status(f, new);
    if !now.is_leader() && now.term == term && run_time() >= asked_at + ms(1900) {
        let term = term.get();
        let observed =
            format!("S{new} has stepped down as leader of T{term}, and is still in that term");
        let asked_at = took_role_at(f, rival, term, Role::Candidate).min(asked_at);
        let deposed_at = took_role_at(f, new, term, now.role);
        let finding = Finding::new("while nothing fails, the leader stays in office", observed)
            .not_safety()
            .nodes([new, rival].map(name))
            .step(asked_at, [name(rival)], format!("S{rival} is a candidate in T{term}"))
            .step(
                asked_at + ms(2000),
                [name(new)],
                format!("the delay of S{rival}'s requests ends"),
            )
            .step(deposed_at, [name(new)], format!("S{new} is a {:?} in T{term}", now.role));
        Findings::of_run().fail(finding);
    }
    Some(())
}
