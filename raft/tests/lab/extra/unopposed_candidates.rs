//! Parts 3A and 3B: a candidate must lose, although no other server can ask for votes.
//!
//! In other tests, a better candidate often wins first, which hides a vote that was wrongly granted
//! or counted. Here only the candidate's requests arrive, so it gets every chance.
//!
//! A scenario returns `None` if it cannot set up its situation, which is not a failure.

use raft::Role;
use tester::lab_test;
use tester::safety::{Finding, Findings};
use tester::timeline::run_time;

use super::evidence::{ServerEvidence, server_name};
use super::{play_scenario, replace_leader, three_servers};
use crate::harness::{
    FAST_CLOCK, Fixture, NORMAL_CLOCK, SLOW_CLOCK, holds_within, ms, poll, random_command, secs,
    slow_link, third_server, wait_up_to,
};

/// Lets `candidate` run in several elections, in which it can ask only `voter`. Returns the term
/// that it wins, if any.
pub fn run_unopposed(fixture: &Fixture, candidate: usize, voter: usize) -> Option<u64> {
    match run_with_one_voter(fixture, candidate, voter) {
        Candidacy::Won { term } => Some(term),
        Candidacy::Lost | Candidacy::StuckInOneTerm => None,
    }
}

/// What has come of the time in which a candidate could run for several terms.
enum Candidacy {
    Won {
        term: u64,
    },
    Lost,
    /// It has entered one new term, and has not moved on although it has not won.
    StuckInOneTerm,
}

fn run_with_one_voter(fixture: &Fixture, candidate: usize, voter: usize) -> Candidacy {
    fixture.isolate_all();
    let term_before = fixture.term_of(candidate);
    fixture.allow_requests(candidate, voter);
    fixture.set_clock_rate(candidate, FAST_CLOCK);
    holds_within(secs(2), || fixture.leads_after(candidate, term_before));
    fixture.set_clock_rate(candidate, NORMAL_CLOCK);

    match fixture.peers.state(candidate % fixture.n) {
        Some((term, true)) if term > term_before => Candidacy::Won { term },
        Some((term, false)) if term == term_before + 1 => Candidacy::StuckInOneTerm,
        _ => Candidacy::Lost,
    }
}

/// One of four servers gets the vote of a second one in each election (§5.2).
///
/// Catches: a majority of `(n + 1) / 2`, votes that add up over several elections, and an election
/// that is repeated in its term.
#[test]
fn one_voter_elects_nobody_of_four_3a() {
    lab_test!(|| {
        let fixture = Fixture::with_paper_rules("Test (3A): the same voter in each election", 4);
        let [candidate, voter] = fixture.others(fixture.leader());
        fixture.set_clock_rate(voter, SLOW_CLOCK); // so that it does not vote for itself
        match run_with_one_voter(&fixture, candidate, voter) {
            Candidacy::Won { term } => tester::safety::violation!(
                "S{candidate} leads T{term} without a majority: it can reach only S{voter}, and \
                 the group has four servers\n\
                 hint: is half of the group taken for a majority? Does each election count its \
                 votes from the start?"
            ),
            Candidacy::StuckInOneTerm => check_late_votes_elect_nobody(&fixture, candidate, voter),
            Candidacy::Lost => {}
        }
        fixture.finish();
    });
}

/// Makes the replies of the only voter take longer than an election. If the candidate repeats its
/// election in the same term, it cannot tell two of them from the votes of two servers.
fn check_late_votes_elect_nobody(fixture: &Fixture, candidate: usize, voter: usize) {
    fixture.set_link(candidate, voter, slow_link(ms(100)));
    fixture.set_clock_rate(candidate, 10 * NORMAL_CLOCK);
    holds_within(secs(3), || fixture.is_leader(candidate));
    fixture.set_clock_rate(candidate, NORMAL_CLOCK);

    if let Some(term) = fixture.led_term(candidate) {
        tester::safety::violation!(
            "S{candidate} leads T{term} without a majority: it can reach only S{voter}, whose \
             replies are late, and the group has four servers\n\
             hint: does each election begin a new term (§5.2)?"
        );
    }
}

/// Both other servers vote for a candidate, which gets no reply and then disappears. They must
/// elect a leader without it.
///
/// Catches: a server that starts no election while it has voted for another one.
#[test]
fn voters_outlast_their_candidate_3a() {
    lab_test!(|| {
        let fixture = three_servers("Test (3A): a candidate disappears after it has got all votes");
        let _ = vote_for_a_lost_candidate(&fixture);
        fixture.finish();
    });
}

fn vote_for_a_lost_candidate(fixture: &Fixture) -> Option<()> {
    let leader = fixture.leader();
    let first_term = fixture.term_of(leader);
    let [candidate, follower] = fixture.others(leader);
    let voters = [leader, follower];

    fixture.set_clock_rate(candidate, FAST_CLOCK);
    fixture.isolate_all();
    for voter in voters {
        fixture.drop_replies(candidate, voter);
    }
    let has_voted = |&voter: &usize| {
        let status = fixture.status(voter);
        status.role == Role::Follower && status.term.get() > first_term
    };
    wait_up_to(secs(3), || voters.iter().all(has_voted))?;

    let left_at = run_time();
    fixture.disconnect(candidate);
    fixture.heal();
    if holds_within(secs(5), || fixture.leader_now().is_some()) {
        return Some(());
    }

    let observed = format!(
        "S{leader} and S{follower} have no leader 5 s after the candidate S{candidate} was cut \
         off; they are in T{} and T{}",
        fixture.term_of(leader),
        fixture.term_of(follower)
    );
    let finding = Finding::new("a majority has a leader within 5 s", observed)
        .not_safety()
        .servers(voters)
        .event(left_at, candidate, format!("S{candidate} has asked for votes, and is cut off"))
        .hint("does a follower start an election when its timer expires, even if it has voted?");
    Findings::of_run().fail(finding)
}

/// How the candidate's log differs from the voter's, whose last entry is committed.
#[derive(Clone, Copy)]
enum OutdatedLog {
    /// It lacks only that entry, which is of the same term as its own last one.
    Shorter,
    /// It ends with this many entries of an earlier term, from the index of that entry on.
    EarlierTerm(u64),
}

/// A candidate lacks a committed entry. The voter has that entry, but has not learned of its commit
/// (§5.4.1).
///
/// Catches: logs that are compared by their length, by their last term alone, or only up to the
/// commit index.
#[test]
fn an_outdated_log_gets_no_vote_3b() {
    use OutdatedLog::{EarlierTerm, Shorter};
    lab_test!(|| {
        let fixture = three_servers("Test (3B): candidates with outdated logs");
        for log in [Shorter, EarlierTerm(1), EarlierTerm(3)] {
            play_scenario(&fixture, |fixture| ask_with_an_outdated_log(fixture, log));
        }
        fixture.finish();
    });
}

fn ask_with_an_outdated_log(fixture: &Fixture, log: OutdatedLog) -> Option<()> {
    let first = fixture.leader();
    let (candidate, leader, its_log) = match log {
        OutdatedLog::Shorter => (fixture.next_server(first), first, "is one entry shorter"),
        OutdatedLog::EarlierTerm(entries) => {
            fixture.partition(&[&[first]]);
            fixture.try_propose_many(first, entries)?;
            (first, replace_leader(fixture, first)?, "is no shorter, but ends in an earlier term")
        }
    };
    let voter = third_server(candidate, leader);

    // The leader is cut off as soon as it has committed, before its next heartbeat.
    fixture.partition(&[&[candidate]]);
    let index = fixture.propose(leader, &random_command())?.index;
    poll(ms(1), secs(1), || fixture.peers.last_applied(leader) >= index).then_some(())?;
    let committed_at = run_time();

    if let Some(term) = run_unopposed(fixture, candidate, voter) {
        let observed = format!(
            "S{candidate} was elected in T{term} without entry {index}, which is committed; \
             compared with that of its voter S{voter}, its log {its_log}"
        );
        let finding = Finding::new("only an up-to-date log gets a vote", observed)
            .servers([candidate, voter])
            .event(committed_at, leader, format!("S{leader} has delivered entry {index}"))
            .last_call(server_name(candidate), server_name(voter))
            .hint(
                "does RequestVote carry the term and the index of the candidate's last entry, and \
                 does the voter compare them with its own last entry, the terms first (§5.4.1)?",
            );
        Findings::of_run().fail(finding);
    }
    Some(())
}
