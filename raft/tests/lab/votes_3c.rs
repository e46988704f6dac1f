//! Part 3C, beyond the course: a server restarts right after it has voted, adopted a term, or
//! replaced an entry.
//!
//! A scenario returns `None` if it cannot set up its situation, which is not a failure. After each
//! attempt, `try_scenario` restores the links and checks that all servers can still commit. Figures
//! and sections are those of the extended Raft paper.

use tester::lab_test;

use crate::harness::{
    Fixture, NORMAL_CLOCK, heartbeats, ms, random_command, secs, third_server, wait_up_to,
};

/// Two servers become candidates in the same term. The third server votes for one of them, and then
/// the voter and the winner restart. When the other candidate asks these two for their votes, they
/// must refuse (Figure 2: votedFor is persistent).
///
/// Catches: a vote that is not saved, including a candidate's vote for itself, so that one term
/// gets two leaders.
#[test]
fn a_vote_survives_a_restart_3c() {
    lab_test!(|| {
        let fixture = Fixture::reliable("Test (3C): a restart after a vote", 3);
        fixture.try_scenario(4, restart_between_two_candidates);
        fixture.finish();
    });
}

/// Lets two candidates of one term ask a voter that restarts in between. Returns `None` if nobody
/// was elected in time.
fn restart_between_two_candidates(fixture: &Fixture) -> Option<()> {
    let voter = fixture.leader();
    let candidates = fixture.others::<2>(voter);
    fixture.partition(&[&[candidates[0]], &[candidates[1]], &[voter]]);

    // The voter receives the requests of both candidates, and they receive only its replies.
    for server in candidates {
        fixture.allow_requests(server, voter);
    }
    let leads = |server: &usize| fixture.is_leader(*server);
    wait_up_to(secs(1), || candidates.iter().any(leads))?;
    let winner = candidates.into_iter().find(leads)?;

    // The loser can now ask both restarted servers. The tester fails if it wins the same term.
    fixture.block_requests(winner, voter);
    fixture.allow_requests(third_server(voter, winner), winner);
    for server in [voter, winner] {
        fixture.shut_down(server);
        fixture.restart(server);
    }
    labrt::sleep(ms(700)); // for the loser's timer to expire
    Some(())
}

/// A server adopts a later term because it hears the leader of that term. It does not vote, and
/// gets no entries. Then it restarts, and must be in the same term (Figure 2: currentTerm is
/// persistent).
///
/// Catches: a term that is saved only together with a vote or an entry, or is not adopted at all.
#[test]
fn a_term_survives_a_restart_3c() {
    lab_test!(|| {
        let fixture = Fixture::reliable("Test (3C): a restart in a new term", 5);
        fixture.try_scenario(2, restart_after_adopting_a_term);
        finish_after_restarts(&fixture);
    });
}

/// Checks the term of a restarted server. Returns `None` if the planned leader is not elected.
fn restart_after_adopting_a_term(fixture: &Fixture) -> Option<()> {
    let old = fixture.leader();
    let [new, first_voter, second_voter, latecomer] = fixture.others(old);

    // One server misses the election, and learns the new term only from heartbeats.
    fixture.delay_elections(latecomer);
    let elected = fixture.elect(new, &[new, first_voter, second_voter]);
    fixture.partition(&[&[new, first_voter, second_voter, latecomer]]);
    labrt::sleep(heartbeats(3));
    fixture.set_clock_rate(latecomer, NORMAL_CLOCK);
    elected?; // give up only now that the clock is back to normal

    let before = fixture.term_if_up(latecomer)?;
    let last_old_index = fixture.peers.last_applied(old);
    let is_in_old_term = fixture.peers.history.delivered_term(last_old_index) == Some(before);
    if is_in_old_term {
        let _ = let_both_leaders_write(fixture, old, new, latecomer);
    }

    fixture.shut_down(latecomer);
    fixture.restart(latecomer);
    let after = fixture.term_if_up(latecomer)?;
    if after < before {
        tester::safety::violation!(
            "S{latecomer} was in T{before}, and starts in T{after}\n\
             hint: perhaps the term is not saved when a server adopts it, or not restored \
             (Figure 2, Persistent state)"
        );
    }
    Some(())
}

/// Follows up on a latecomer that hears the new leader, but is still in the term of the old one. If
/// it accepts entries from both, the old leader overwrites one that the new leader has committed.
fn let_both_leaders_write(
    fixture: &Fixture,
    old: usize,
    new: usize,
    latecomer: usize,
) -> Option<()> {
    let command = random_command();
    let index = fixture.propose(new, &command)?.index;
    fixture.wait_until_saved(latecomer, &command)?;

    fixture.propose(old, &random_command())?;
    fixture.block_requests(new, latecomer);
    fixture.allow_requests(old, latecomer);

    let hint = "does a server adopt a higher term from AppendEntries (Figure 2, All Servers)?";
    fixture.check_keeps_committed(latecomer, index, &command, hint);
    Some(())
}

/// A follower replaces its last entry, so its log is as long as before. The new entry is committed
/// with only this copy and the leader's. Then the follower restarts and the leader is cut off, so
/// the entry survives only if the follower has saved it.
///
/// Catches: a log that is saved only when it grows.
#[test]
fn a_replaced_entry_survives_a_restart_3c() {
    lab_test!(|| {
        let fixture = Fixture::reliable("Test (3C): a restart after a conflict", 3);
        fixture.try_scenario(2, restart_after_replacing_an_entry);
        finish_after_restarts(&fixture);
    });
}

/// Makes a committed entry depend on one restarted server. If that server has lost it, another
/// command is applied at the same index, which the fixture reports.
pub fn restart_after_replacing_an_entry(fixture: &Fixture) -> Option<()> {
    let old = fixture.leader();
    let [new, other] = fixture.others(old);

    // The old leader appends an entry that nobody else gets.
    fixture.partition(&[&[old], &[new, other]]);
    fixture.propose(old, &random_command())?;
    fixture.elect(new, &[new, other])?;

    // The new leader replaces that entry, and commits its own with just these two copies.
    fixture.partition(&[&[old, new], &[other]]);
    labrt::sleep(ms(150)); // the old leader adopts the new term
    let index = fixture.propose(new, &random_command())?.index;
    wait_up_to(secs(1), || fixture.count_applied(index) > 0)?;

    // The next majority has the committed entry only if the old leader has saved it.
    fixture.partition(&[&[old, other], &[new]]);
    fixture.shut_down(old);
    fixture.restart(old);
    fixture.disconnect(new);
    fixture.commit_on_majority();
    fixture.reconnect(new);
    Some(())
}

/// After a restart, an entry is delivered again, with the term in which it was proposed.
///
/// Catches: an `ApplyMsg` that carries the server's current term instead.
#[test]
fn an_entry_keeps_its_term() {
    lab_test!(|| {
        let fixture = Fixture::reliable("Test: the term of an entry", 3);
        fixture.commit_on_all();
        let before = fixture.peers.first_term(0);

        fixture.restart_all();
        fixture.commit_on_all();
        let after = fixture.peers.first_term(0);
        assert!(
            after == before,
            "entry 1 is delivered with T{before}, and after a restart with T{after}: `ApplyMsg` \
             has the term of the entry"
        );
        fixture.finish();
    });
}

/// Restarts all servers, also those that have voted, and ends the test after one more agreement.
fn finish_after_restarts(fixture: &Fixture) {
    fixture.restart_all();
    fixture.commit_on_all();
    fixture.finish();
}
