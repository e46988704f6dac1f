//! Part 3C, beyond the course: a server restarts right after it has voted, adopted a term, or
//! replaced an entry.
//!
//! In the fixture (`harness.rs`), `start` proposes a command at one server without waiting, `cut`
//! and `join` disconnect and reconnect a server, `split` partitions the network, `down` shuts a
//! server down, `soon` waits up to a second for a condition, and `attempts` repeats a scenario,
//! which may give up by returning `None`.

use tester::lab_test;

use crate::harness::{Fixture, NORMAL_CLOCK, heartbeats, ms, random_command, third_server};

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
        fixture.attempts(4, restart_between_two_candidates);
        fixture.finish();
    });
}

/// A server adopts a later term because it hears the leader of that term. It does not vote, and
/// gets no entries. Then it restarts, and must be in the same term (Figure 2: currentTerm is
/// persistent).
///
/// Catches: a term that is saved only together with a vote or an entry.
#[test]
fn a_term_survives_a_restart_3c() {
    lab_test!(|| {
        let fixture = Fixture::reliable("Test (3C): a restart in a new term", 5);
        fixture.attempts(2, |fixture| {
            let old = fixture.leader();
            let [new, first_voter, second_voter, latecomer] = fixture.others(old);

            // One server misses the election, and learns the new term only from heartbeats.
            fixture.delay_elections(latecomer);
            let elected = fixture.elect(new, &[new, first_voter, second_voter]);
            fixture.split(&[&[new, first_voter, second_voter, latecomer]]);
            labrt::sleep(heartbeats(3));
            fixture.set_clock_rate(latecomer, NORMAL_CLOCK);
            elected?;

            let (before, _) = fixture.peers.state(latecomer)?;
            fixture.down(latecomer);
            fixture.restart(latecomer);
            let (after, _) = fixture.peers.state(latecomer)?;
            assert!(
                after >= before,
                "S{latecomer} was in T{before}, and starts in T{after}\n\
                 hint: perhaps the term is not saved when a server adopts it, or not restored \
                 (Figure 2, Persistent state)"
            );
            Some(())
        });
        finish_after_restarts(&fixture);
    });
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
        fixture.attempts(2, |fixture| {
            let old = fixture.leader();
            let [new, other] = fixture.others(old);

            // The old leader appends an entry that nobody else gets.
            fixture.split(&[&[old], &[new, other]]);
            fixture.start(old, &random_command())?;
            fixture.elect(new, &[new, other])?;

            // The new leader replaces that entry, and commits its own with just these two copies.
            fixture.split(&[&[old, new], &[other]]);
            labrt::sleep(ms(150)); // the old leader adopts the new term
            let (index, _) = fixture.start(new, &random_command())?;
            fixture.soon(|| fixture.count_applied(index) > 0)?;

            // The next majority has the committed entry only if the old leader has saved it.
            fixture.split(&[&[old, other], &[new]]);
            fixture.down(old);
            fixture.restart(old);
            fixture.cut(new);
            fixture.commit_on_majority();
            fixture.join(new);
            Some(())
        });
        finish_after_restarts(&fixture);
    });
}

/// Restarts all servers, also those that have voted, and ends the test after one more agreement.
fn finish_after_restarts(fixture: &Fixture) {
    fixture.restart_all();
    fixture.commit_on_all();
    fixture.finish();
}

/// Lets two candidates of one term ask a voter that restarts in between. Returns `None` if nobody
/// was elected in time.
fn restart_between_two_candidates(fixture: &Fixture) -> Option<()> {
    let voter = fixture.leader();
    let candidates = fixture.others::<2>(voter);
    fixture.split(&[&[candidates[0]], &[candidates[1]], &[voter]]);

    // The voter receives the requests of both candidates, and they receive only its replies.
    for server in candidates {
        fixture.allow_requests(server, voter);
    }
    let leads = |server: &usize| fixture.is_leader(*server);
    fixture.soon(|| candidates.iter().any(leads))?;
    let winner = candidates.into_iter().find(leads)?;

    // The loser can now ask both restarted servers. The tester fails if it wins the same term.
    fixture.block_requests(winner, voter);
    fixture.allow_requests(third_server(voter, winner), winner);
    for server in [voter, winner] {
        fixture.down(server);
        fixture.restart(server);
    }
    labrt::sleep(ms(700));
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
