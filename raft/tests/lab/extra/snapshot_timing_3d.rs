//! Part 3D: a server's state changes while a snapshot is being taken or sent.
//!
//! A scenario returns `None` if it cannot set up its situation, which is not a failure. After each
//! attempt, `try_scenario` restores the links and checks that all servers can still commit.

mod failures;

use std::time::Duration;

use labrpc::LinkFaults;
use tester::safety::Findings;
use tester::stalls::stall_tasks;
use tester::timeline::run_time;
use tester::{TestOptions, lab_test};

use self::failures::StillCandidate;
use super::{STALL, commit_up_to_a_snapshot, three_servers_with_snapshots};
use crate::harness::{
    Fixture, NORMAL_CLOCK, SLOW_CLOCK, delayed_requests, heartbeats, holds_within, ms, secs,
    slow_link, wait_up_to,
};
use crate::servers::is_snapshot_index;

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
        let isolated = fixture.next_server(fixture.leader());
        let majority = fixture.others::<2>(isolated);
        fixture.partition(&[&[isolated], &majority]);
        fixture.disconnect(isolated);
        let missed = fixture.commit_on_majority();
        let newest_term = fixture.term_of(majority[0]).max(fixture.term_of(majority[1]));
        // A Raft that always uses pre-vote stays in its term, and passes.
        wait_up_to(secs(3), || fixture.term_of(isolated) > newest_term);
        let taken_in = fixture.term_of(isolated);
        let last_index = fixture.peers.take_snapshot(isolated);

        // It can ask for votes, but no leader can send it the entry that it lacks.
        for voter in majority {
            fixture.allow_requests(isolated, voter);
        }
        fixture.reconnect(isolated);
        if holds_within(secs(3), || fixture.leads_after(isolated, newest_term)) {
            tester::safety::violation!(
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
        fixture.try_scenario(2, |fixture| {
            let leader = fixture.leader();
            let follower = fixture.next_server(leader);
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
    wait_up_to(secs(1), || fixture.peers.last_applied(follower) >= older)?;

    // The reply is now in flight, and no request with the newer snapshot gets through.
    fixture.set_link(leader, follower, LinkFaults { cut_requests: true, ..slow });
    commit_up_to_a_snapshot(fixture, leader)?;
    labrt::sleep(ms(400)); // for all replies to arrive
    Some(())
}

/// The leader takes another snapshot while its tasks are stalled, and one of them is about to send
/// the older one. The follower's service checks that the index and the bytes belong together.
///
/// Catches: an InstallSnapshot whose index and bytes are not read under the same lock.
#[test]
fn a_snapshot_is_sent_with_its_own_index_3d() {
    /// About every other attempt finds a task at that point.
    const ATTEMPTS: usize = 14;
    lab_test!(TestOptions::default().without_pauses(), || {
        let fixture = three_servers_with_snapshots("Test (3D): a newer snapshot during a stall");
        fixture.try_scenario(ATTEMPTS, |fixture| {
            let outcome = overtake_a_sender(fixture, stall_senders_at_locks);
            fixture.reset_clocks();
            outcome
        });

        // A sender may also get the bytes from its persister, without any lock.
        fixture.try_scenario(2, |fixture| {
            let outcome = overtake_a_sender(fixture, stall_senders_at_reads);
            labrt::sim::stall_snapshot_reads(Duration::ZERO);
            fixture.reset_clocks();
            outcome
        });
        fixture.finish();
    });
}

/// With stalls as long as a heartbeat interval, some sender is nearly always in one.
fn stall_senders_at_locks() {
    let _stalling = stall_tasks("raft/src", 1, heartbeats(2));
    labrt::sleep(ms(labrt::random_range(400..700)));
}

/// All reads stall equally long, so those that have begun by now end before any later one.
fn stall_senders_at_reads() {
    labrt::sim::stall_snapshot_reads(heartbeats(6));
    labrt::sleep(heartbeats(4));
}

/// Returns `None` if the leader changes, or if a step takes too long.
fn overtake_a_sender(fixture: &Fixture, stall_senders: fn()) -> Option<()> {
    let leader = fixture.leader_now()?;
    let [follower, other] = fixture.others(leader);
    for server in [follower, other] {
        fixture.set_clock_rate(server, SLOW_CLOCK); // so that late heartbeats cause no election
    }

    // The follower needs a snapshot, and the leader has delivered one command more than that.
    fixture.block_requests(leader, follower);
    commit_up_to_a_snapshot(fixture, leader)?;
    let last_index = fixture.propose_many(leader, 1)?;
    wait_up_to(secs(1), || fixture.peers.last_applied(leader) >= last_index)?;

    stall_senders();
    fixture.peers.take_snapshot(leader);

    fixture.allow_requests(leader, follower);
    wait_up_to(secs(1), || fixture.peers.last_applied(follower) >= last_index)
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

        // If the scenario has given up early, a Raft whose `snapshot` is a `todo!` must still fail.
        fixture.peers.take_snapshot(leader);
        fixture.finish();
    });
}

/// Checks that a candidate steps down for a snapshot of its own term. Returns `None` if the
/// candidate and the next leader are not in the same term.
fn send_to_a_candidate(fixture: &Fixture, old_leader: usize) -> Option<()> {
    let [candidate, winner] = fixture.others(old_leader);

    // An isolated server becomes a candidate.
    fixture.partition(&[&[old_leader, winner], &[candidate]]);
    wait_up_to(secs(1), || fixture.peers.is_candidate(candidate))?;
    fixture.set_clock_rate(candidate, NORMAL_CLOCK / 4); // so that it stays in this term
    let before = fixture.status(candidate);
    let ran_at = run_time();

    // Another server wins the same term, and takes a snapshot.
    fixture.block_requests(old_leader, winner);
    wait_up_to(secs(1), || fixture.status(winner).is_leader())?;
    let last_index = commit_up_to_a_snapshot(fixture, winner)?;
    if fixture.status(winner).term != before.term {
        return None;
    }

    // The snapshot reaches the candidate.
    let connected_at = run_time();
    fixture.drop_replies(winner, candidate); // otherwise AppendEntries would follow
    wait_up_to(secs(1), || fixture.peers.last_applied(candidate) >= last_index)?;
    if !holds_within(secs(1), || fixture.status(candidate) != before) {
        let term = before.term.get();
        let failure = StillCandidate { candidate, winner, term, last_index, ran_at, connected_at };
        failure.report(fixture);
    }
    Some(())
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
        // Without stalls, the handlers tend to run before the applier. With them, they run while it
        // is sending.
        for stall_one_in in [0, 1] {
            fixture.try_scenario(12, |fixture| resume_with_queued_snapshots(fixture, stall_one_in));
        }
        fixture.finish();
    });
}

fn resume_with_queued_snapshots(fixture: &Fixture, stall_one_in: u32) -> Option<()> {
    let leader = fixture.leader();
    let follower = fixture.next_server(leader);

    fixture.group().pause(follower);
    // Its clock almost stops, or its election timer would expire during the pause.
    fixture.set_clock_rate(follower, NORMAL_CLOCK / 100);
    let outcome = queue_snapshots(fixture, leader, follower);

    // The follower handles the queued requests. It must catch up before the next attempt.
    fixture.set_clock_rate(follower, NORMAL_CLOCK);
    let _stalling = stall_tasks("raft/src", stall_one_in, STALL);
    fixture.group().resume(follower);
    labrt::sleep(ms(50));
    fixture.allow_requests(leader, follower);
    outcome
}

/// Lets the leader send two different snapshots to a follower that does not answer. `None` if the
/// leader changes, or if a step takes too long.
fn queue_snapshots(fixture: &Fixture, leader: usize, follower: usize) -> Option<()> {
    for _ in 0..2 {
        // Entries must not reach the follower, or it would need no snapshot.
        fixture.block_requests(leader, follower);
        commit_up_to_a_snapshot(fixture, leader)?;
        fixture.set_link(leader, follower, short_timeout());
        let before = fixture.requests_received(follower);
        wait_up_to(secs(1), || fixture.requests_received(follower) > before)?;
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
            fixture.try_scenario(1, |fixture| miss_last_commit_of_snapshot(fixture, has_entry));
        }
        fixture.finish();
    });
}

/// Checks that a follower catches up when it has missed only the last commit before a snapshot.
/// With `has_entry`, it receives that entry, but its reply is lost.
fn miss_last_commit_of_snapshot(fixture: &Fixture, has_entry: bool) -> Option<()> {
    // Commit on all servers until the next command will cause a snapshot.
    let mut committed = fixture.commit_on_all();
    while !is_snapshot_index(committed + 1) {
        committed = fixture.commit_on_all();
    }
    let leader = fixture.leader_now()?;
    let follower = fixture.next_server(leader);
    let term = fixture.status(leader).term.get();

    // The leader hears nothing from the follower about that command.
    let faults = LinkFaults { cut_requests: !has_entry, cut_replies: true, ..short_timeout() };
    fixture.set_link(leader, follower, faults);
    fixture.set_clock_rate(follower, SLOW_CLOCK); // so that it starts no election
    let last_index = commit_up_to_a_snapshot(fixture, leader);
    labrt::sleep(secs(1)); // a leader may keep entries for a follower for a while

    // Only the snapshot can bring the follower up to date now.
    fixture.allow_requests(leader, follower);
    labrt::sleep(ms(200)); // for a heartbeat to restart its timer
    fixture.set_clock_rate(follower, NORMAL_CLOCK);
    fixture.wait_until_applied_in_term(last_index?, 3, term)?;
    Some(())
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
        fixture.try_scenario(1, |fixture| {
            let leader = fixture.leader_now()?;
            let follower = fixture.next_server(leader);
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
    /// Long enough for the follower to catch up before the first delayed request arrives.
    const DELAY: Duration = ms(1500);

    // Delays the requests that the leader sends during `time`, and drops all later ones. Each such
    // window lasts at least one heartbeat interval, so that it catches a request.
    let hold_back_for = |time| {
        let held = LinkFaults { patience: short_timeout().patience, ..delayed_requests(DELAY) };
        fixture.set_link(leader, follower, held);
        labrt::sleep(time);
        fixture.block_requests(leader, follower);
    };

    // Hold back a heartbeat, and then the snapshot.
    hold_back_for(ms(150));
    commit_up_to_a_snapshot(fixture, leader)?;
    hold_back_for(ms(200));

    // A leader may send its snapshot only in answer to a rejection, so let one request through.
    let requests_before = fixture.requests_received(follower);
    fixture.set_link(leader, follower, slow_link(ms(40)));
    wait_up_to(secs(1), || fixture.requests_received(follower) > requests_before)?;
    hold_back_for(ms(100));
    let all_arrived_at = run_time() + DELAY + ms(50);

    // The follower catches up, and applies two entries beyond the snapshot.
    fixture.allow_requests(leader, follower);
    let last_index = fixture.propose_many(leader, 2)?;
    wait_up_to(secs(1), || fixture.peers.last_applied(follower) >= last_index)?;

    // A new heartbeat between the old requests would raise the commit index again.
    fixture.block_requests(leader, follower);
    Findings::of_run().hint(
        "the test has delayed requests, so that an old heartbeat may arrive just before an old \
         snapshot. Can it lower the commit index, or name an entry that the log has discarded?",
    );
    labrt::sleep(all_arrived_at.saturating_sub(run_time()));
    Some(())
}
