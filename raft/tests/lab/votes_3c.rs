//! Part 3C, beyond the course: a server restarts right after it has voted, adopted a term, or
//! replaced an entry.

use tester::lab_test;

use crate::harness::{Fixture, ms, random_command};

/// Two servers become candidates in the same term. The third server votes for one of them, and then
/// the voter and the winner restart. When the other candidate asks these two for their votes, they
/// must refuse (Figure 2: votedFor is persistent). Catches: a vote that is not saved, including a
/// candidate's vote for itself, so that one term gets two leaders.
#[test]
fn a_vote_survives_a_restart_3c() {
    lab_test!(|| {
        let f = Fixture::new("Test (3C): a restart after a vote", 3, true);
        f.attempts(4, round);
        f.finish();
    });
}

/// A server adopts a later term because it hears the leader of that term. It does not vote, and
/// gets no entries. Then it restarts, and must be in the same term (Figure 2: currentTerm is
/// persistent). Catches: a term that is saved only together with a vote or an entry.
#[test]
fn a_term_survives_a_restart_3c() {
    lab_test!(|| {
        let f = Fixture::new("Test (3C): a restart in a new term", 5, true);
        f.attempts(2, |f| {
            let old = f.leader();
            let [new, a, b, joins] = [1, 2, 3, 4].map(|i| (old + i) % 5);
            f.set_clock_rate(joins, 10); // so it starts no election itself
            labrt::sleep(ms(700));
            let elected = f.elect(new, &[new, a, b]);
            f.split(&[&[new, a, b, joins]]);
            labrt::sleep(ms(300)); // three heartbeats
            f.set_clock_rate(joins, 100);
            elected?;
            let (before, _) = f.peers.state(joins)?;
            f.down(joins);
            f.restart(joins);
            let (after, _) = f.peers.state(joins)?;
            assert!(
                after >= before,
                "S{joins} was in T{before}, and starts in T{after}\n\
                 hint: perhaps the term is not saved when a server adopts it, or not restored \
                 (Figure 2, Persistent state)"
            );
            Some(())
        });
        finish_after_restarts(&f);
    });
}

/// A follower replaces its last entry, so its log is as long as before. The new entry is committed
/// with only this copy and the leader's. Then the follower restarts and the leader is cut off, so
/// the entry survives only if the follower has saved it. Catches: a log that is saved only when it
/// grows.
#[test]
fn a_replaced_entry_survives_a_restart_3c() {
    lab_test!(|| {
        let f = Fixture::new("Test (3C): a restart after a conflict", 3, true);
        f.attempts(2, |f| {
            let old = f.leader();
            let (new, other) = ((old + 1) % 3, (old + 2) % 3);
            f.split(&[&[old], &[new, other]]);
            f.start(old, &random_command())?;
            f.elect(new, &[new, other])?;
            f.split(&[&[old, new], &[other]]);
            labrt::sleep(ms(150)); // the old leader adopts the new term
            let (index, _) = f.start(new, &random_command())?;
            f.soon(|| f.peers.committed(index).0 > 0)?;
            f.split(&[&[old, other], &[new]]);
            f.down(old);
            f.restart(old);
            f.cut(new);
            f.one(&random_command(), 2, true);
            f.join(new);
            Some(())
        });
        finish_after_restarts(&f);
    });
}

/// Restarts all servers, also those that have voted, and ends the test after one more agreement.
fn finish_after_restarts(f: &Fixture) {
    f.restart_all();
    f.one(&random_command(), f.n, true);
    f.finish();
}

/// One attempt. `None` if nobody was elected in time.
fn round(f: &Fixture) -> Option<()> {
    let voter = f.leader();
    let candidates = [(voter + 1) % 3, (voter + 2) % 3];
    f.split(&[&[candidates[0]], &[candidates[1]], &[voter]]);
    // The voter receives the requests of both candidates, and they receive only its replies.
    candidates.iter().for_each(|&i| f.set_requests(i, voter, true));
    let leads = |i: &usize| f.peers.state(*i).is_some_and(|(_, leads)| leads);
    f.soon(|| candidates.iter().any(leads))?;
    let first = candidates.into_iter().find(leads)?;
    f.set_requests(first, voter, false);
    f.set_requests(3 - voter - first, first, true);
    for i in [voter, first] {
        f.down(i);
        f.restart(i);
    }
    labrt::sleep(ms(700));
    Some(())
}

/// After a restart, an entry is delivered again, with the term in which it was proposed. Catches:
/// an `ApplyMsg` that carries the server's current term instead.
#[test]
fn an_entry_keeps_its_term() {
    lab_test!(|| {
        let f = Fixture::new("Test: the term of an entry", 3, true);
        f.one(&random_command(), 3, true);
        let before = f.peers.first_term(0);
        f.restart_all();
        f.one(&random_command(), 3, true);
        let after = f.peers.first_term(0);
        assert!(
            after == before,
            "entry 1 is delivered with T{before}, and after a restart with T{after}: `ApplyMsg` \
             has the term of the entry"
        );
        f.finish();
    });
}
