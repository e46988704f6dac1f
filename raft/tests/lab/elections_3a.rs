//! Part 3A, beyond the course: typical mistakes with election timers and votes.
//!
//! A scenario returns `None` if it cannot set up its situation, which is not a failure. Figures and
//! sections are those of the extended Raft paper.

use labrpc::LinkFaults;
use tester::{TestOptions, lab_test};

use crate::harness::{Fixture, NORMAL_CLOCK, heartbeats, ms, poll, secs, slow_link, wait_up_to};

/// Each message takes 30 ms. Servers that time out together vote for themselves before they learn
/// of each other, so only random timeouts can end the split votes (§5.2). A candidate that loses
/// becomes a follower of the leader of its term.
///
/// Catches: equal timeouts.
#[test]
fn split_votes_end_3a() {
    lab_test!(TestOptions::default().without_pauses(), || {
        let fixture = Fixture::reliable("Test (3A): split votes", 3);
        fixture.cluster.network().set_latency(ms(30)..=ms(31));
        for _ in 0..6 {
            let leader = fixture.leader();
            let term = fixture.term_of(leader);

            // After a few heartbeats, the losers of the election must have become followers.
            labrt::sleep(heartbeats(3));
            for server in (0..3).filter(|&server| server != leader) {
                let is_candidate = fixture.peers.is_candidate(server);
                if is_candidate && fixture.term_of(server) == term {
                    panic!(
                        "S{server} is still a candidate, or is one again, in the term that \
                         S{leader} led 300 ms ago\n\
                         hint: does a leader send heartbeats to all servers, and does a candidate \
                         follow the leader of its term (Figure 2)?"
                    );
                }
            }

            // Force the next election.
            fixture.disconnect(leader);
            fixture.expect_leader();
            fixture.reconnect(leader);
        }
        fixture.finish();
    });
}

/// A server starts an election in a term that already has a leader, and then hears from that leader
/// (Figure 2, Candidates).
///
/// Catches: a candidate that steps down only for a later term.
#[test]
fn a_candidate_follows_the_leader_of_its_term_3a() {
    lab_test!(|| {
        let fixture = Fixture::reliable("Test (3A): a candidate that has lost", 5);
        for _ in 0..3 {
            let _ = let_loser_hear_winner(&fixture);
            fixture.heal();
        }
        fixture.finish();
    });
}

/// Checks that heartbeats end a lost candidacy. Returns `None` if the candidate and the next leader
/// are not in the same term.
fn let_loser_hear_winner(fixture: &Fixture) -> Option<()> {
    let old = fixture.leader();
    let [loser, majority @ ..] = fixture.others::<4>(old);
    let successor = || fixture.leader_now().filter(|&server| server != old);
    let runs_against_successor = || {
        fixture.peers.is_candidate(loser)
            && Some(fixture.term_of(loser)) == successor().map(|leader| fixture.term_of(leader))
    };

    // Three servers elect a leader, while an isolated one runs for the same term.
    fixture.partition(&[&majority, &[loser], &[old]]);
    wait_up_to(secs(1), runs_against_successor)?;
    let leader = successor()?;

    // The winner's heartbeats must end that candidacy.
    fixture.allow_requests(leader, loser);
    labrt::sleep(heartbeats(5));
    assert!(
        !runs_against_successor(),
        "S{loser} is still a candidate, or is one again, 500 ms after the test let the requests of \
         S{leader}, then the leader of its term, reach it\n\
         hint: does a leader send heartbeats to all servers, and does a candidate follow the \
         leader of its term (Figure 2)?"
    );
    Some(())
}

/// A deposed leader still reaches all servers, but nothing reaches it. So it sends heartbeats of a
/// term that is over. The new leader fails, and the others must replace it: only the leader of the
/// current term restarts their election timers (Figure 2, Followers).
///
/// Catches: a timer that is also restarted by heartbeats of an old term.
#[test]
fn heartbeats_of_an_earlier_term_hold_up_nobody_3a() {
    lab_test!(|| {
        let fixture = Fixture::reliable("Test (3A): heartbeats of an earlier term", 5);
        let old = fixture.leader();
        fixture.disconnect(old);
        let new = fixture.leader();

        // The old leader returns, but gets no message from which it could learn the new term.
        for server in (0..5).filter(|&server| server != old) {
            fixture.set_link(
                old,
                server,
                LinkFaults { cut_replies: true, ..LinkFaults::default() },
            );
            fixture.block_requests(server, old);
        }
        fixture.reconnect(old);

        // The three others must notice that the new leader is gone.
        fixture.disconnect(new);
        check_others_elect_a_leader(&fixture, old, new);

        fixture.heal();
        fixture.reconnect(new);
        fixture.expect_leader();
        fixture.finish();
    });
}

/// Checks that a server other than these two former leaders is elected within 5 s.
fn check_others_elect_a_leader(fixture: &Fixture, old: usize, new: usize) {
    let others = || (0..fixture.n).filter(|&server| server != old && server != new);
    if poll(ms(50), secs(5), || others().any(|server| fixture.is_leader(server))) {
        return;
    }

    let explanation = if others().any(|server| fixture.peers.is_candidate(server)) {
        ", though there is a candidate"
    } else {
        "\nhint: do heartbeats of an earlier term restart the election timer?"
    };
    panic!(
        "no leader within 5 s after the test cut off the leader S{new}, and let the requests of \
         the earlier leader S{old} through{explanation}"
    );
}

/// A vote reaches its candidate only after the candidate has moved on to a later term. It must not
/// count in that term (Figure 2), because the voter is free to vote for somebody else there.
///
/// Catches: two leaders of one term.
///
/// ```text
///   candidate   T2 ── asks ──╮          T3 ── asks ─╳  the voter never learns of this term
///   voter                    ╰ its vote ────╯          T3 ── elected by the third server
/// ```
#[test]
fn votes_of_an_earlier_term_elect_nobody_3a() {
    lab_test!(|| {
        let fixture = Fixture::reliable("Test (3A): votes of an earlier term", 3);

        // At these latencies, a round trip outlasts a typical election timeout.
        for latency in [310, 330, 450] {
            let third = fixture.leader();
            let [candidate, voter] = fixture.others(third);

            // The candidate hears nobody, and reaches only the voter.
            fixture.block_requests(third, candidate);
            fixture.block_requests(candidate, third);
            fixture.block_requests(voter, candidate);
            fixture.set_link(candidate, voter, slow_link(ms(latency)));

            // If it claims to lead, isolate it. The tester fails if another server wins the same
            // term.
            if poll(ms(5), ms(1500), || fixture.is_leader(candidate)) {
                fixture.block_requests(candidate, voter);
                labrt::sleep(ms(1500)); // the others elect a leader
            }
            fixture.heal();
        }
        fixture.expect_leader();
        fixture.finish();
    });
}

/// A candidate asks for votes again and again, but the replies are lost. The voter restarts its own
/// election timer with each vote that it grants (Figure 2, Followers), and so starts no election.
/// The test uses only the paper's rules, because granting a pre-vote (an extension of the paper)
/// does not count as a vote.
///
/// Catches: a voter that deposes the leader which it has just elected.
#[test]
fn a_vote_restarts_the_timer_3a() {
    lab_test!(TestOptions::default().without_pauses(), || {
        let fixture = Fixture::with_paper_rules("Test (3A): a timer after a vote", 3);
        for _ in 0..3 {
            let third = fixture.leader();
            let [candidate, voter] = fixture.others(third);

            // If the voter's timer expires, the third server elects it, which the test can see.
            fixture.partition(&[&[candidate], &[voter], &[third]]);
            fixture.allow_requests(voter, third);
            ask_without_answers(&fixture, candidate, voter);

            let term_before = fixture.term_of(candidate);
            // Wait until the fast clock has taken effect and the candidate has the latest term.
            labrt::sleep(ms(2300));
            // A candidate whose term has not risen asks only for pre-votes.
            let asks_for_votes = fixture.term_of(candidate) > term_before;

            // Watch the voter for 1.5 s, which is longer than any election timeout.
            for _ in 0..150 {
                labrt::sleep(ms(10));
                assert!(
                    !asks_for_votes || !fixture.is_leader(voter),
                    "S{voter} has run for election and won, although S{candidate} has entered a \
                     new term, and the test lets it ask for votes on a fast clock\n\
                     hint: does S{voter} grant them, and does its timer run on? A vote must \
                     restart it (Figure 2, Followers)"
                );
            }

            fixture.set_clock_rate(candidate, NORMAL_CLOCK);
            fixture.heal();
        }
        fixture.expect_leader();
        fixture.finish();
    });
}

/// A server asks for votes several times a second, but with outdated terms. The voter hears from no
/// leader, and must start an election: only granting a vote restarts its timer (Figure 2,
/// Followers), and it grants none for an earlier term.
///
/// Catches: rejected requests that restart the timer.
#[test]
fn requests_of_an_earlier_term_hold_up_nobody_3a() {
    lab_test!(TestOptions::default().without_pauses(), || {
        let fixture = Fixture::with_paper_rules("Test (3A): requests of earlier terms", 5);
        let _ = ask_in_earlier_terms(&fixture);
        fixture.heal();
        fixture.expect_leader();
        fixture.finish();
    });
}

/// Puts a voter many terms ahead of a candidate, and checks that its timer still expires. Returns
/// `None` if an unexpected server leads.
fn ask_in_earlier_terms(fixture: &Fixture) -> Option<()> {
    let old_leader = fixture.leader();
    let [ahead, voter, candidate, follower] = fixture.others(old_leader);

    // A server that is alone with a fast clock starts an election every 0.1 s.
    fixture.partition(&[&[ahead], &[old_leader, follower, voter, candidate]]);
    fixture.set_clock_rate(ahead, 4 * NORMAL_CLOCK);
    labrt::sleep(secs(4));
    fixture.elect(ahead, &[ahead, old_leader, follower])?;

    // The candidate, which is far behind, begins to ask the voter.
    fixture.partition(&[&[ahead, old_leader, follower], &[voter], &[candidate]]);
    ask_without_answers(fixture, candidate, voter);
    labrt::sleep(secs(1)); // until sleeps that began at the normal rate have ended

    // The voter learns of the high term from its leader, and has not voted in that term.
    fixture.allow_requests(ahead, voter);
    labrt::sleep(ms(150));
    fixture.block_requests(ahead, voter);

    // The voter must time out, unless the candidate has caught up with its term.
    let term = |server| fixture.term_of(server);
    let term_before = term(voter);
    labrt::sleep(secs(2));
    assert!(
        term(voter) > term_before || term(candidate) >= term_before,
        "S{voter} has started no election for 2 s, in which only S{candidate}, which is in an \
         earlier term, could reach it\n\
         hint: do requests of earlier terms restart its election timer (Figure 2, Followers)?"
    );
    fixture.set_clock_rate(candidate, NORMAL_CLOCK);
    Some(())
}

/// A candidate reaches one server, which is many terms ahead. No request reaches the candidate, so
/// only the answers show the later term (Figure 2, All Servers).
///
/// Catches: a candidate that checks only whether the vote was granted.
#[test]
fn an_answer_of_a_later_term_ends_a_candidacy_3a() {
    lab_test!(TestOptions::default().without_pauses(), || {
        let fixture = Fixture::with_paper_rules("Test (3A): answers to a candidate", 3);
        let leader = fixture.leader();
        let [ahead, candidate] = fixture.others(leader);
        let term = |server| fixture.term_of(server);

        // An isolated server with a fast clock gets many terms ahead.
        fixture.partition(&[&[leader, candidate], &[ahead]]);
        fixture.set_clock_rate(ahead, 4 * NORMAL_CLOCK);
        labrt::sleep(secs(3));
        fixture.set_clock_rate(ahead, NORMAL_CLOCK);
        let term_before = term(candidate);
        let later_term = term(ahead);

        // A candidate that has begun a second election must have seen a reply to its first.
        fixture.partition(&[&[leader], &[candidate], &[ahead]]);
        fixture.allow_requests(candidate, ahead);
        labrt::sleep(secs(2));
        let term_after = term(candidate);
        let has_run_at_most_once = term_after <= term_before + 1;
        assert!(
            has_run_at_most_once || term_after >= later_term,
            "S{ahead} has reached T{later_term}, but S{candidate} is only in T{term_after}, 2 s \
             after the test let it call S{ahead}\n\
             hint: does a reply carry its sender's term? A later term counts in any message \
             (Figure 2)"
        );

        fixture.heal();
        fixture.expect_leader();
        fixture.finish();
    });
}

/// Delivers the requests of `from` to `to`, but drops the replies. Also speeds up the clock of
/// `from`, so that it starts several elections a second.
fn ask_without_answers(fixture: &Fixture, from: usize, to: usize) {
    fixture.drop_replies(from, to);
    fixture.set_clock_rate(from, 3 * NORMAL_CLOCK);
}
