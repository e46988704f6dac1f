//! Part 3D: a server's state changes while a snapshot is being taken or sent.

use std::time::Duration;

use labrpc::LinkFaults;
use raft::Role;
use tester::{Finding, Findings, lab_test, run_time};

use super::{commit_up_to_a_snapshot, name, status, three_servers, took_role_at};
use crate::harness::{Fixture, ms, random_command};
use crate::servers::SNAPSHOT_INTERVAL;

/// Makes calls time out quickly, so that a limit on calls in flight blocks no request.
fn short_timeout() -> LinkFaults {
    LinkFaults { patience: Some(ms(20)), ..LinkFaults::default() }
}

/// An isolated server takes a snapshot of its whole log after its term has risen. Its log is no
/// more up to date than before, so it must not be elected (§5.4.1, §7). Catches: a snapshot that
/// gets the server's current term instead of the term of its last entry.
///
/// ```text
///   index      1         2         3
///   isolated   [ snapshot, T1 ]          a candidate in T5
///   others     T1        T1        T1    entry 3 is committed
/// ```
#[test]
fn a_snapshot_has_the_term_of_its_last_entry_3d() {
    lab_test!(|| {
        let f = three_servers("Test (3D): a snapshot in a later term", true);
        let term = |i: usize| f.peers.state(i % 3).map_or(0, |(term, _)| term);
        (0..2).for_each(|_| _ = f.one(&random_command(), 3, true));
        let isolated = (f.leader() + 1) % 3;
        f.split(&[&[isolated], &[(isolated + 1) % 3, (isolated + 2) % 3]]);
        f.cut(isolated);
        let missed = f.one(&random_command(), 2, true);
        let newest = term(isolated + 1).max(term(isolated + 2));
        // A Raft that always uses pre-vote stays in its term, and passes.
        let _ = (0..3).find_map(|_| f.soon(|| term(isolated) > newest));
        let (taken_in, last) = (term(isolated), f.peers.take_snapshot(isolated));

        // It can ask for votes, but no leader can send it the entry that it lacks.
        (1..3).for_each(|i| f.set_requests(isolated, isolated + i, true));
        f.join(isolated);
        let leads = || f.peers.state(isolated).is_some_and(|(term, leads)| leads && term > newest);
        if (0..3).find_map(|_| f.soon(leads)).is_some() {
            tester::violation!(
                "S{isolated} was elected without entry {missed}, which is committed, after it took \
                 a snapshot up to {last} in T{taken_in} (§5.4.1)\n\
                 hint: if a log ends with its snapshot, does RequestVote carry the term of the \
                 snapshot's last entry (§7)?"
            );
        }
        f.split(&[&[0, 1, 2]]);
        f.one(&random_command(), 3, true);
        f.finish();
    });
}

/// The leader takes another snapshot before the reply to its InstallSnapshot arrives. That reply
/// confirms only the older snapshot, so the follower still needs the newer one. Catches: a
/// matchIndex that is set from the leader's present snapshot instead of from the request.
#[test]
fn a_reply_confirms_only_the_snapshot_that_was_sent_3d() {
    lab_test!(|| {
        let f = three_servers("Test (3D): a newer snapshot before the reply", true);
        f.attempts(2, |f| {
            let leader = f.leader();
            let follower = (leader + 1) % 3;
            f.set_clock_rate(follower, 20); // an election would reset the leader's matchIndex
            let done = overtake_a_reply(f, leader, follower);
            f.set_requests(leader, follower, true);
            labrt::sleep(ms(200)); // for a heartbeat to restart its timer
            f.set_clock_rate(follower, 100);
            done
        });
        f.finish();
    });
}

/// `None` if the leader changes, or if a step takes too long.
fn overtake_a_reply(f: &Fixture, leader: usize, follower: usize) -> Option<()> {
    f.set_requests(leader, follower, false);
    let older = commit_up_to_a_snapshot(f, leader)?;
    let slow = LinkFaults { latency: ms(200), ..LinkFaults::default() };
    f.set_link(leader, follower, slow.clone());
    f.soon(|| f.peers.last_applied(follower) >= older)?;
    // The reply is now in flight, and no request with the newer snapshot gets through.
    f.set_link(leader, follower, LinkFaults { cut_requests: true, ..slow });
    commit_up_to_a_snapshot(f, leader)?;
    labrt::sleep(ms(400)); // for all replies to arrive
    Some(())
}

/// The first request that a candidate gets from the winner of its term is a snapshot. Catches: an
/// InstallSnapshot handler that steps down only for a later term.
#[test]
fn a_snapshot_ends_a_candidacy_3d() {
    lab_test!(|| {
        let f = three_servers("Test (3D): a snapshot for a candidate", true);
        f.one(&random_command(), 3, true);
        let leader = f.leader();
        let _ = send_to_a_candidate(&f, leader);
        f.peers.take_snapshot(leader); // so that a stub fails even if the attempt has ended early
        f.finish();
    });
}

/// `None` if the candidate and the next leader are not in the same term.
fn send_to_a_candidate(f: &Fixture, old: usize) -> Option<()> {
    let (candidate, new) = ((old + 1) % 3, (old + 2) % 3);
    f.split(&[&[old, new], &[candidate]]);
    f.soon(|| f.peers.is_candidate(candidate))?;
    f.set_clock_rate(candidate, 25); // so that it stays in this term
    let (before, ran_at) = (status(f, candidate), run_time());
    f.set_requests(old, new, false);
    f.soon(|| status(f, new).is_leader())?;
    let last = commit_up_to_a_snapshot(f, new)?;
    (status(f, new).term == before.term).then_some(())?;

    let connected_at = run_time();
    f.lose_answers(new, candidate); // otherwise AppendEntries would follow
    f.soon(|| f.peers.last_applied(candidate) >= last)?;
    if f.soon(|| status(f, candidate) != before).is_none() {
        let term = before.term.get();
        let observed = format!(
            "S{candidate} has applied entry {last} from S{new}, which has won T{term}, and is \
             still a candidate in that term"
        );
        let ran_at = took_role_at(f, candidate, term, Role::Candidate).min(ran_at);
        let finding = Finding::new("a candidate follows the leader of its term", observed)
            .not_safety()
            .nodes([candidate, new].map(name))
            .step(ran_at, [name(candidate)], format!("S{candidate} is a candidate in T{term}"))
            .step(
                connected_at,
                [name(new)],
                format!("S{new} leads, and can now reach S{candidate}"),
            )
            .step(run_time(), [name(candidate)], format!("S{candidate} is still a candidate"))
            .hint("does an InstallSnapshot of its own term end a candidacy too?");
        Findings::of_run().fail(finding);
    }
    Some(())
}

/// Several InstallSnapshot requests queue up at a paused follower. When it resumes, each one
/// arrives before the service has received the previous snapshot. Raft may leave out the older
/// ones, but must deliver the newest. Catches: a handler that drops a snapshot while another one is
/// pending, and an applier that clears the pending snapshot only after it has sent it.
#[test]
fn a_snapshot_follows_one_that_is_not_yet_delivered_3d() {
    lab_test!(|| {
        let f = three_servers("Test (3D): snapshots in quick succession", true);
        f.attempts(12, |f| {
            let leader = f.leader();
            let follower = (leader + 1) % 3;
            f.group().pause(follower);
            f.set_clock_rate(follower, 1); // otherwise it would wake up to an election
            let done = queue_snapshots(f, leader, follower);
            f.set_clock_rate(follower, 100);
            f.group().resume(follower);
            labrt::sleep(ms(50));
            f.set_requests(leader, follower, true);
            done
        });
        f.finish();
    });
}

/// Lets the leader send two different snapshots to a follower that does not answer. `None` if the
/// leader changes, or if a step takes too long.
fn queue_snapshots(f: &Fixture, leader: usize, follower: usize) -> Option<()> {
    for _ in 0..2 {
        // Entries must not reach the follower, or it would need no snapshot.
        f.set_requests(leader, follower, false);
        commit_up_to_a_snapshot(f, leader)?;
        f.set_link(leader, follower, short_timeout());
        let before = f.group().rpc_count(follower);
        f.soon(|| f.group().rpc_count(follower) > before)?;
    }
    Some(())
}

/// A follower has delivered all entries but the last one of the leader's snapshot. It either lacks
/// that entry, or does not know that it is committed. No command follows. Catches: a comparison of
/// indexes that is off by one, at the leader or at the follower.
#[test]
fn a_snapshot_may_be_one_entry_ahead_3d() {
    lab_test!(|| {
        let f = three_servers("Test (3D): a snapshot of one more entry", true);
        for has_entry in [false, true] {
            f.attempts(1, |f| {
                while !(f.one(&random_command(), 3, true) + 2).is_multiple_of(SNAPSHOT_INTERVAL) {}
                let leader = f.leader_now()?;
                let (follower, term) = ((leader + 1) % 3, status(f, leader).term.get());
                let cut = LinkFaults { cut_requests: !has_entry, ..short_timeout() };
                f.set_link(leader, follower, LinkFaults { cut_replies: true, ..cut });
                f.set_clock_rate(follower, 20); // so that it starts no election
                let last = commit_up_to_a_snapshot(f, leader);
                labrt::sleep(ms(1000)); // a leader may keep entries for a follower for a while
                f.set_requests(leader, follower, true);
                labrt::sleep(ms(200)); // for a heartbeat to restart its timer
                f.set_clock_rate(follower, 100);
                f.wait(last?, 3, Some(term)).map(drop)
            });
        }
        f.finish();
    });
}

/// The network holds back a heartbeat and a snapshot until the follower has gone further. Catches:
/// a commit index that follows the old heartbeat down, so that the old snapshot looks new. The test
/// needs no assertion, because its service notices if it is set back.
///
/// ```text
///   sent      heartbeat, commit 1   snapshot up to 9   the same snapshot, entries 10 and 11
///   arrives   third                 fourth             first and second
/// ```
#[test]
fn an_old_heartbeat_makes_no_snapshot_new_3d() {
    lab_test!(|| {
        let f = three_servers("Test (3D): an old heartbeat, then an old snapshot", true);
        f.attempts(1, |f| {
            let leader = f.leader_now()?;
            let follower = (leader + 1) % 3;
            f.set_clock_rate(follower, 20); // an election would make the old requests harmless
            let done = hold_back_requests(f, leader, follower);
            f.set_clock_rate(follower, 100);
            done
        });
        f.finish();
    });
}

/// `None` if the leader changes, or if a step takes too long.
fn hold_back_requests(f: &Fixture, leader: usize, follower: usize) -> Option<()> {
    const DELAY: Duration = ms(1500);
    let hold_back_for = |time| {
        let held = LinkFaults { long_delay: 1.0, held_up: DELAY..=DELAY, ..short_timeout() };
        f.set_link(leader, follower, held);
        labrt::sleep(time);
        f.set_requests(leader, follower, false);
    };
    hold_back_for(ms(150));
    commit_up_to_a_snapshot(f, leader)?;
    hold_back_for(ms(200));
    // A leader may send its snapshot only in answer to a rejection, so let one request through.
    let requests = f.group().rpc_count(follower);
    f.set_link(leader, follower, LinkFaults { latency: ms(40), ..LinkFaults::default() });
    f.soon(|| f.group().rpc_count(follower) > requests)?;
    hold_back_for(ms(100));
    let all_arrived_at = run_time() + DELAY + ms(50);

    f.set_requests(leader, follower, true);
    let (last, _) = (0..2).filter_map(|_| f.start(leader, &random_command())).max()?;
    f.soon(|| f.peers.last_applied(follower) >= last)?;
    // A new heartbeat between the old requests would raise the commit index again.
    f.set_requests(leader, follower, false);
    Findings::of_run().hint(
        "the test has delayed requests, so that an old heartbeat may arrive just before an old \
         snapshot. Can it lower the commit index?",
    );
    labrt::sleep(all_arrived_at.saturating_sub(run_time()));
    Some(())
}
