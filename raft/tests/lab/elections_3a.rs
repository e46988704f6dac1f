//! Part 3A, beyond the course: typical mistakes with election timers and votes.

use labrpc::LinkFaults;
use raft::Tuning;
use tester::{ClusterOptions, TestOptions, lab_test};

use crate::harness::{Fixture, ms};

/// Each message takes 30 ms. Servers that time out together vote for themselves before they learn
/// of each other, so only random timeouts can end the split votes (§5.2). A candidate that loses
/// becomes a follower of the leader of its term. Catches: equal timeouts, candidates that stay
/// candidates.
#[test]
fn split_votes_end_3a() {
    lab_test!(TestOptions::default().without_pauses(), || {
        let f = Fixture::new("Test (3A): split votes", 3, true);
        f.cluster.network().set_latency(ms(30)..=ms(31));
        for _ in 0..6 {
            let leader = f.leader();
            let term = f.peers.state(leader);
            labrt::sleep(ms(300)); // three heartbeats
            for i in (0..3).filter(|&i| i != leader) {
                let is_candidate = f.peers.is_candidate(i);
                if is_candidate && f.peers.state(i).map(|it| it.0) == term.map(|it| it.0) {
                    panic!(
                        "S{i} is still a candidate, or is one again, in the term that S{leader} \
                         led 300 ms ago\n\
                         hint: does a leader send heartbeats to all servers, and does a candidate \
                         follow the leader of its term (Figure 2)?"
                    );
                }
            }
            f.cut(leader);
            f.leader();
            f.join(leader);
        }
        f.finish();
    });
}

/// A server starts an election in a term that already has a leader, and then hears from that leader
/// (Figure 2, Candidates). Catches: a candidate that steps down only for a later term.
#[test]
fn a_candidate_follows_the_leader_of_its_term_3a() {
    lab_test!(|| {
        let f = Fixture::new("Test (3A): a candidate that has lost", 5, true);
        for _ in 0..3 {
            let old = f.leader();
            let [late, others @ ..] = [1, 2, 3, 4].map(|i| (old + i) % 5);
            f.split(&[&others, &[late], &[old]]);
            let term = |i| f.peers.state(i).map(|(term, _)| term);
            let leader = || f.leader_now().filter(|&i| i != old);
            let has_lost = || f.peers.is_candidate(late) && term(late) == leader().and_then(term);
            if f.soon(has_lost).is_some()
                && let Some(leader) = leader()
            {
                f.set_requests(leader, late, true);
                labrt::sleep(ms(500));
                assert!(
                    !has_lost(),
                    "S{late} is still a candidate, or is one again, 500 ms after the test let the \
                     requests of S{leader}, then the leader of its term, reach it\n\
                     hint: does a leader send heartbeats to all servers, and does a candidate \
                     follow the leader of its term (Figure 2)?"
                );
            }
            f.split(&[&[0, 1, 2, 3, 4]]);
        }
        f.finish();
    });
}

/// A deposed leader still reaches all servers, but nothing reaches it. So it sends heartbeats of a
/// term that is over. The new leader fails, and the others must replace it: only the leader of the
/// current term restarts their election timers (Figure 2, Followers). Catches: a timer that is also
/// restarted by heartbeats of an old term.
#[test]
fn heartbeats_of_an_earlier_term_hold_up_nobody_3a() {
    lab_test!(|| {
        let f = Fixture::new("Test (3A): heartbeats of an earlier term", 5, true);
        let old = f.leader();
        f.cut(old);
        let new = f.leader();
        for i in (0..5).filter(|&i| i != old) {
            f.set_link(old, i, LinkFaults { cut_replies: true, ..LinkFaults::default() });
            f.set_requests(i, old, false);
        }
        f.join(old);
        f.cut(new);
        let leads = |i: usize| f.peers.state(i).is_some_and(|(_, leads)| leads);
        let elected = (0..100).any(|_| {
            labrt::sleep(ms(50));
            (0..5).any(|i| i != old && i != new && leads(i))
        });
        assert!(
            elected,
            "no leader within 5 s after the test cut off the leader S{new}, and let the requests \
             of the earlier leader S{old} through{}",
            if (0..5).any(|i| i != old && i != new && f.peers.is_candidate(i)) {
                ", though there is a candidate"
            } else {
                "\nhint: do heartbeats of an earlier term restart the election timer?"
            }
        );
        f.split(&[&[0, 1, 2, 3, 4]]);
        f.join(new);
        f.leader();
        f.finish();
    });
}

/// A vote reaches its candidate only after the candidate has moved on to a later term. It must not
/// count in that term (Figure 2), because the voter is free to vote for somebody else there.
/// Catches: two leaders of one term.
///
/// ```text
///   candidate   T2 ── asks ──╮          T3 ── asks ─╳  the voter never learns of this term
///   voter                    ╰ its vote ────╯          T3 ── elected by the third server
/// ```
#[test]
fn votes_of_an_earlier_term_elect_nobody_3a() {
    lab_test!(|| {
        let f = Fixture::new("Test (3A): votes of an earlier term", 3, true);
        for latency in [310, 330, 450] {
            let third = f.leader();
            let (candidate, voter) = ((third + 1) % 3, (third + 2) % 3);
            [(third, candidate), (candidate, third), (voter, candidate)]
                .into_iter()
                .for_each(|(from, to)| f.set_requests(from, to, false));
            let late = LinkFaults { latency: ms(latency), ..LinkFaults::default() };
            f.set_link(candidate, voter, late);
            let leads = || f.peers.state(candidate).is_some_and(|(_, leads)| leads);
            if (0..300).any(|_| {
                labrt::sleep(ms(5));
                leads()
            }) {
                f.set_requests(candidate, voter, false);
                labrt::sleep(ms(1500)); // the others elect a leader
            }
            f.split(&[&[0, 1, 2]]);
        }
        f.leader();
        f.finish();
    });
}

/// A candidate asks for votes again and again, but the replies are lost. The voter restarts its own
/// election timer with each vote that it grants (Figure 2, Followers), and so starts no election.
/// The test uses only the paper's rules, because granting a pre-vote (an extension of the paper)
/// does not count as a vote. Catches: a voter that deposes the leader which it has just elected.
#[test]
fn a_vote_restarts_the_timer_3a() {
    lab_test!(TestOptions::default().without_pauses(), || {
        let options = ClusterOptions::new(3).tuning(Tuning::paper());
        let f = Fixture::with_options("Test (3A): a timer after a vote", options, 3, false);
        for _ in 0..3 {
            let third = f.leader();
            let (candidate, voter) = ((third + 1) % 3, (third + 2) % 3);
            f.split(&[&[candidate], &[voter], &[third]]);
            f.set_requests(voter, third, true);
            ask_without_answers(&f, candidate, voter);
            let term = || f.peers.state(candidate).map(|(term, _)| term);
            let before = term();
            // Wait until the fast clock has taken effect and the candidate has the latest term.
            labrt::sleep(ms(2300));
            let asks = term() > before; // otherwise it asks only for pre-votes
            for _ in 0..150 {
                labrt::sleep(ms(10));
                assert!(
                    !asks || f.peers.state(voter).is_none_or(|(_, leads)| !leads),
                    "S{voter} has run for election and won, although S{candidate} has entered a \
                     new term, and the test lets it ask for votes on a fast clock\n\
                     hint: does S{voter} grant them, and does its timer run on? A vote must \
                     restart it (Figure 2, Followers)"
                );
            }
            f.set_clock_rate(candidate, 100);
            f.split(&[&[0, 1, 2]]);
        }
        f.leader();
        f.finish();
    });
}

/// A server asks for votes several times a second, but with outdated terms. The voter hears from no
/// leader, and must start an election: only granting a vote restarts its timer (Figure 2,
/// Followers), and it grants none for an earlier term. Catches: rejected requests that restart the
/// timer.
#[test]
fn requests_of_an_earlier_term_hold_up_nobody_3a() {
    lab_test!(TestOptions::default().without_pauses(), || {
        let options = ClusterOptions::new(5).tuning(Tuning::paper());
        let f = Fixture::with_options("Test (3A): requests of earlier terms", options, 5, false);
        let _ = ask_in_earlier_terms(&f);
        f.split(&[&[0, 1, 2, 3, 4]]);
        f.leader();
        f.finish();
    });
}

/// `None` if a different server than planned leads.
fn ask_in_earlier_terms(f: &Fixture) -> Option<()> {
    let a = f.leader();
    let [ahead, voter, candidate, b] = [1, 2, 3, 4].map(|i| (a + i) % 5);
    // A server that is alone with a fast clock starts an election every 0.1 s.
    f.split(&[&[ahead], &[a, b, voter, candidate]]);
    f.set_clock_rate(ahead, 400);
    labrt::sleep(ms(4000));
    f.elect(ahead, &[ahead, a, b])?;
    f.split(&[&[ahead, a, b], &[voter], &[candidate]]);
    ask_without_answers(f, candidate, voter);
    labrt::sleep(ms(1000)); // until sleeps that began at the normal rate have ended
    // The voter learns of the high term from its leader, and has not voted in that term.
    f.set_requests(ahead, voter, true);
    labrt::sleep(ms(150));
    f.set_requests(ahead, voter, false);
    let term = |i| f.peers.state(i).map(|(term, _)| term);
    let before = term(voter);
    labrt::sleep(ms(2000));
    assert!(
        term(voter) > before || term(candidate) >= before,
        "S{voter} has started no election for 2 s, in which only S{candidate}, which is in an \
         earlier term, could reach it\n\
         hint: do requests of earlier terms restart its election timer (Figure 2, Followers)?"
    );
    f.set_clock_rate(candidate, 100);
    Some(())
}

/// A candidate reaches one server, which is many terms ahead. No request reaches the candidate, so
/// only the answers show the later term (Figure 2, All Servers). Catches: a candidate that checks
/// only whether the vote was granted.
#[test]
fn an_answer_of_a_later_term_ends_a_candidacy_3a() {
    lab_test!(TestOptions::default().without_pauses(), || {
        let options = ClusterOptions::new(3).tuning(Tuning::paper());
        let f = Fixture::with_options("Test (3A): answers to a candidate", options, 3, false);
        let leader = f.leader();
        let (ahead, candidate) = ((leader + 1) % 3, (leader + 2) % 3);
        let term = |i| f.peers.state(i).map_or(0, |(term, _)| term);
        f.split(&[&[leader, candidate], &[ahead]]);
        f.set_clock_rate(ahead, 400);
        labrt::sleep(ms(3000));
        f.set_clock_rate(ahead, 100);
        let (before, later) = (term(candidate), term(ahead));
        f.split(&[&[leader], &[candidate], &[ahead]]);
        f.set_requests(candidate, ahead, true);
        labrt::sleep(ms(2000));
        let now = term(candidate);
        assert!(
            now <= before + 1 || now >= later,
            "S{ahead} has reached T{later}, but S{candidate} is only in T{now}, 2 s after the \
             test let it call S{ahead}\n\
             hint: does a reply carry its sender's term? A later term counts in any message \
             (Figure 2)"
        );
        f.split(&[&[0, 1, 2]]);
        f.leader();
        f.finish();
    });
}

/// Delivers the requests of `from` to `to`, but drops the replies. Also speeds up the clock of
/// `from`, so that it starts several elections a second.
fn ask_without_answers(f: &Fixture, from: usize, to: usize) {
    f.lose_answers(from, to);
    f.set_clock_rate(from, 300);
}
