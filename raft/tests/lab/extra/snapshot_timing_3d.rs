//! Part 3D: a server's state changes while a snapshot is being taken or sent.
//!
//! In the fixture (`harness.rs`), `cut` and `join` disconnect and reconnect a server, `split`
//! partitions the network, `soon` waits up to a second for a condition, and `attempts` repeats a
//! scenario, which may give up by returning `None`.

use std::time::Duration;

use labrpc::LinkFaults;
use raft::Role;
use tester::{Finding, Findings, lab_test, run_time};

use super::{
    commit_up_to_a_snapshot, server_name, status, three_servers_with_snapshots, took_role_at,
};
use crate::harness::{Fixture, NORMAL_CLOCK, SLOW_CLOCK, ms, slow_link};
use crate::servers::SNAPSHOT_INTERVAL;

/// Makes calls time out quickly, so that a limit on calls in flight blocks no request.
fn short_timeout() -> LinkFaults {
    LinkFaults { patience: Some(ms(20)), ..LinkFaults::default() }
}

/// An isolated server takes a snapshot of its whole log after its term has risen. Its log is no
/// more up to date than before, so it must not be elected (§5.4.1, §7).
///
/// Catches: a snapshot that gets the server's current term instead of the term of its last entry.
///
/// ```text
///   index      1         2         3
///   isolated   [ snapshot, T1 ]          a candidate in T5
///   others     T1        T1        T1    entry 3 is committed
/// ```
#[test]
fn a_snapshot_has_the_term_of_its_last_entry_3d() {
    lab_test!(|| {
        let fixture = three_servers_with_snapshots("Test (3D): a snapshot in a later term");
        for _ in 0..2 {
            fixture.commit_on_all();
        }

        // One server misses an entry, and takes its snapshot once its term is the highest.
        let isolated = (fixture.leader() + 1) % 3;
        fixture.split(&[&[isolated], &[(isolated + 1) % 3, (isolated + 2) % 3]]);
        fixture.cut(isolated);
        let missed = fixture.commit_on_majority();
        let newest_term = fixture.term_of(isolated + 1).max(fixture.term_of(isolated + 2));
        // A Raft that always uses pre-vote stays in its term, and passes.
        let _ = fixture.within_secs(3, || fixture.term_of(isolated) > newest_term);
        let taken_in = fixture.term_of(isolated);
        let last_index = fixture.peers.take_snapshot(isolated);

        // It can ask for votes, but no leader can send it the entry that it lacks.
        for offset in 1..3 {
            fixture.allow_requests(isolated, isolated + offset);
        }
        fixture.join(isolated);
        let leads = || fixture.leads_after(isolated, newest_term);
        if fixture.within_secs(3, leads).is_some() {
            tester::violation!(
                "S{isolated} was elected without entry {missed}, which is committed, after it \
                 took a snapshot up to {last_index} in T{taken_in} (§5.4.1)\n\
                 hint: if a log ends with its snapshot, does RequestVote carry the term of the \
                 snapshot's last entry (§7)?"
            );
        }

        fixture.heal();
        fixture.commit_on_all();
        fixture.finish();
    });
}

/// The leader takes another snapshot before the reply to its InstallSnapshot arrives. That reply
/// confirms only the older snapshot, so the follower still needs the newer one.
///
/// Catches: a matchIndex that is set from the leader's present snapshot instead of from the
/// request.
#[test]
fn a_reply_confirms_only_the_snapshot_that_was_sent_3d() {
    lab_test!(|| {
        let fixture = three_servers_with_snapshots("Test (3D): a newer snapshot before the reply");
        fixture.attempts(2, |fixture| {
            let leader = fixture.leader();
            let follower = (leader + 1) % 3;
            // An election would reset the leader's matchIndex.
            fixture.set_clock_rate(follower, SLOW_CLOCK);
            let outcome = overtake_a_reply(fixture, leader, follower);
            fixture.allow_requests(leader, follower);
            labrt::sleep(ms(200)); // for a heartbeat to restart its timer
            fixture.set_clock_rate(follower, NORMAL_CLOCK);
            outcome
        });
        fixture.finish();
    });
}

/// Lets the leader take a second snapshot while the reply to its first is in flight. Returns `None`
/// if the leader changes, or if a step takes too long.
fn overtake_a_reply(fixture: &Fixture, leader: usize, follower: usize) -> Option<()> {
    // The follower misses the entries of the first snapshot, and gets it over a slow link.
    fixture.block_requests(leader, follower);
    let older = commit_up_to_a_snapshot(fixture, leader)?;
    let slow = slow_link(ms(200));
    fixture.set_link(leader, follower, slow.clone());
    fixture.soon(|| fixture.peers.last_applied(follower) >= older)?;

    // The reply is now in flight, and no request with the newer snapshot gets through.
    fixture.set_link(leader, follower, LinkFaults { cut_requests: true, ..slow });
    commit_up_to_a_snapshot(fixture, leader)?;
    labrt::sleep(ms(400)); // for all replies to arrive
    Some(())
}

/// The first request that a candidate gets from the winner of its term is a snapshot.
///
/// Catches: an InstallSnapshot handler that steps down only for a later term.
#[test]
fn a_snapshot_ends_a_candidacy_3d() {
    lab_test!(|| {
        let fixture = three_servers_with_snapshots("Test (3D): a snapshot for a candidate");
        fixture.commit_on_all();
        let leader = fixture.leader();
        let _ = send_to_a_candidate(&fixture, leader);
        // This is so that a stub fails even if the attempt has ended early.
        fixture.peers.take_snapshot(leader);
        fixture.finish();
    });
}

/// Checks that a candidate steps down for a snapshot of its own term. Returns `None` if the
/// candidate and the next leader are not in the same term.
fn send_to_a_candidate(fixture: &Fixture, old_leader: usize) -> Option<()> {
    let [candidate, winner] = fixture.others(old_leader);

    // An isolated server becomes a candidate.
    fixture.split(&[&[old_leader, winner], &[candidate]]);
    fixture.soon(|| fixture.peers.is_candidate(candidate))?;
    fixture.set_clock_rate(candidate, NORMAL_CLOCK / 4); // so that it stays in this term
    let before = status(fixture, candidate);
    let ran_at = run_time();

    // Another server wins the same term, and takes a snapshot.
    fixture.block_requests(old_leader, winner);
    fixture.soon(|| status(fixture, winner).is_leader())?;
    let last_index = commit_up_to_a_snapshot(fixture, winner)?;
    if status(fixture, winner).term != before.term {
        return None;
    }

    // The snapshot reaches the candidate.
    let connected_at = run_time();
    fixture.lose_answers(winner, candidate); // otherwise AppendEntries would follow
    fixture.soon(|| fixture.peers.last_applied(candidate) >= last_index)?;
    if fixture.soon(|| status(fixture, candidate) != before).is_none() {
        let term = before.term.get();
        let failure = StillCandidate { candidate, winner, term, last_index, ran_at, connected_at };
        failure.report(fixture);
    }
    Some(())
}

/// A candidate has installed a snapshot from the winner of its term, without stepping down.
struct StillCandidate {
    candidate: usize,
    winner: usize,
    term: u64,
    last_index: u64,
    ran_at: Duration,
    connected_at: Duration,
}

impl StillCandidate {
    /// Fails the test, with these observations as the steps of its report.
    fn report(self, fixture: &Fixture) {
        let Self { candidate, winner, term, last_index, ran_at, .. } = self;
        let observed = format!(
            "S{candidate} has applied entry {last_index} from S{winner}, which has won T{term}, \
             and is still a candidate in that term"
        );
        let ran_at = took_role_at(fixture, candidate, term, Role::Candidate).min(ran_at);

        let finding = Finding::new("a candidate follows the leader of its term", observed)
            .not_safety()
            .nodes([candidate, winner].map(server_name))
            .step(
                ran_at,
                [server_name(candidate)],
                format!("S{candidate} is a candidate in T{term}"),
            )
            .step(
                self.connected_at,
                [server_name(winner)],
                format!("S{winner} leads, and can now reach S{candidate}"),
            )
            .step(
                run_time(),
                [server_name(candidate)],
                format!("S{candidate} is still a candidate"),
            )
            .hint("does an InstallSnapshot of its own term end a candidacy too?");
        Findings::of_run().fail(finding);
    }
}

/// Several InstallSnapshot requests queue up at a paused follower. When it resumes, each one
/// arrives before the service has received the previous snapshot. Raft may leave out the older
/// ones, but must deliver the newest.
///
/// Catches: a handler that drops a snapshot while another one is pending, and an applier that
/// clears the pending snapshot only after it has sent it.
#[test]
fn a_snapshot_follows_one_that_is_not_yet_delivered_3d() {
    lab_test!(|| {
        let fixture = three_servers_with_snapshots("Test (3D): snapshots in quick succession");
        fixture.attempts(12, |fixture| {
            let leader = fixture.leader();
            let follower = (leader + 1) % 3;

            fixture.group().pause(follower);
            // Otherwise it would wake up to an election.
            fixture.set_clock_rate(follower, NORMAL_CLOCK / 100);
            let outcome = queue_snapshots(fixture, leader, follower);

            // The follower handles the queued requests. It must catch up before the next attempt.
            fixture.set_clock_rate(follower, NORMAL_CLOCK);
            fixture.group().resume(follower);
            labrt::sleep(ms(50));
            fixture.allow_requests(leader, follower);
            outcome
        });
        fixture.finish();
    });
}

/// Lets the leader send two different snapshots to a follower that does not answer. `None` if the
/// leader changes, or if a step takes too long.
fn queue_snapshots(fixture: &Fixture, leader: usize, follower: usize) -> Option<()> {
    for _ in 0..2 {
        // Entries must not reach the follower, or it would need no snapshot.
        fixture.block_requests(leader, follower);
        commit_up_to_a_snapshot(fixture, leader)?;
        fixture.set_link(leader, follower, short_timeout());
        let before = fixture.group().rpc_count(follower);
        fixture.soon(|| fixture.group().rpc_count(follower) > before)?;
    }
    Some(())
}

/// A follower has delivered all entries but the last one of the leader's snapshot. It either lacks
/// that entry, or does not know that it is committed. No command follows.
///
/// Catches: a comparison of indexes that is off by one, at the leader or at the follower.
#[test]
fn a_snapshot_may_be_one_entry_ahead_3d() {
    lab_test!(|| {
        let fixture = three_servers_with_snapshots("Test (3D): a snapshot of one more entry");
        for has_entry in [false, true] {
            fixture.attempts(1, |fixture| {
                // Commit on all servers until the next command will cause a snapshot.
                while !(fixture.commit_on_all() + 2).is_multiple_of(SNAPSHOT_INTERVAL) {}
                let leader = fixture.leader_now()?;
                let follower = (leader + 1) % 3;
                let term = status(fixture, leader).term.get();

                // The leader hears nothing from the follower about that command.
                let faults =
                    LinkFaults { cut_requests: !has_entry, cut_replies: true, ..short_timeout() };
                fixture.set_link(leader, follower, faults);
                fixture.set_clock_rate(follower, SLOW_CLOCK); // so that it starts no election
                let last_index = commit_up_to_a_snapshot(fixture, leader);
                labrt::sleep(ms(1000)); // a leader may keep entries for a follower for a while

                // Only the snapshot can bring the follower up to date now.
                fixture.allow_requests(leader, follower);
                labrt::sleep(ms(200)); // for a heartbeat to restart its timer
                fixture.set_clock_rate(follower, NORMAL_CLOCK);
                fixture.wait(last_index?, 3, Some(term))?;
                Some(())
            });
        }
        fixture.finish();
    });
}

/// The network holds back a heartbeat and a snapshot until the follower has gone further.
///
/// Catches: a commit index that follows the old heartbeat down, so that the old snapshot looks new.
/// The test needs no assertion, because its service notices if it is set back.
///
/// ```text
///   sent      heartbeat, commit 1   snapshot up to 9   the same snapshot, entries 10 and 11
///   arrives   third                 fourth             first and second
/// ```
#[test]
fn an_old_heartbeat_makes_no_snapshot_new_3d() {
    lab_test!(|| {
        let fixture =
            three_servers_with_snapshots("Test (3D): an old heartbeat, then an old snapshot");
        fixture.attempts(1, |fixture| {
            let leader = fixture.leader_now()?;
            let follower = (leader + 1) % 3;
            // An election would make the old requests harmless.
            fixture.set_clock_rate(follower, SLOW_CLOCK);
            let outcome = hold_back_requests(fixture, leader, follower);
            fixture.set_clock_rate(follower, NORMAL_CLOCK);
            outcome
        });
        fixture.finish();
    });
}

/// Sends the requests of the diagram. Returns `None` if the leader changes, or if a step takes too
/// long.
fn hold_back_requests(fixture: &Fixture, leader: usize, follower: usize) -> Option<()> {
    const DELAY: Duration = ms(1500);
    let hold_back_for = |time| {
        let held = LinkFaults { long_delay: 1.0, held_up: DELAY..=DELAY, ..short_timeout() };
        fixture.set_link(leader, follower, held);
        labrt::sleep(time);
        fixture.block_requests(leader, follower);
    };

    // Hold back a heartbeat, and then the snapshot.
    hold_back_for(ms(150));
    commit_up_to_a_snapshot(fixture, leader)?;
    hold_back_for(ms(200));

    // A leader may send its snapshot only in answer to a rejection, so let one request through.
    let requests = fixture.group().rpc_count(follower);
    fixture.set_link(leader, follower, slow_link(ms(40)));
    fixture.soon(|| fixture.group().rpc_count(follower) > requests)?;
    hold_back_for(ms(100));
    let all_arrived_at = run_time() + DELAY + ms(50);

    // The follower catches up, and applies two entries beyond the snapshot.
    fixture.allow_requests(leader, follower);
    let last_index = fixture.propose_many(leader, 2)?;
    fixture.soon(|| fixture.peers.last_applied(follower) >= last_index)?;

    // A new heartbeat between the old requests would raise the commit index again.
    fixture.block_requests(leader, follower);
    Findings::of_run().hint(
        "the test has delayed requests, so that an old heartbeat may arrive just before an old \
         snapshot. Can it lower the commit index?",
    );
    labrt::sleep(all_arrived_at.saturating_sub(run_time()));
    Some(())
}
