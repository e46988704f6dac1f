//! Part 3D: what Raft tells its service about snapshots, and what they cost.
//!
//! A scenario returns `None` if it cannot set up its situation, which is not a failure.

mod failures;

use raft::Index;
use tester::lab_test;
use tester::timeline::run_time;

use self::failures::{WrongSnapshotTerm, report_large_state};
use super::persist_bytes::check_persist_bytes;
use super::{BACKGROUND_SAVE, three_servers_with_snapshots};
use crate::budgets::IDLE_BYTES;
use crate::harness::{Fixture, holds_within, ms, secs};
use crate::servers::{Cmd, SNAPSHOT_INTERVAL, snapshot_index};

/// The limit for the saved Raft state after a snapshot of the whole log.
const MAX_STATE_BYTES: usize = 2000;

/// `persist_bytes` is the size of the Raft state alone.
///
/// Catches: a `persist_bytes` that includes the snapshot. With a large snapshot, the service of lab
/// 4 would then stay above its limit, and take a snapshot after each command.
#[test]
fn persist_bytes_leaves_out_the_snapshot_3d() {
    lab_test!(|| {
        let fixture = three_servers_with_snapshots("Test (3D): the size of the saved state");
        check_persist_bytes(&fixture, |server| _ = fixture.peers.take_snapshot(server));
        fixture.finish();
    });
}

/// A follower misses all entries of a snapshot, and gets the snapshot from the next leader.
///
/// Catches: an `ApplyMsg::Snapshot` that carries the server's current term instead of the term of
/// the snapshot's last entry.
#[test]
fn a_delivered_snapshot_has_the_term_of_its_last_entry_3d() {
    lab_test!(|| {
        tester::safety::Findings::of_run().enforce(crate::history::TERM_RULE);
        let fixture =
            three_servers_with_snapshots("Test (3D): a snapshot is delivered in a later term");
        let _ = deliver_late(&fixture);
        fixture.finish();
    });
}

/// Lets a follower deliver a snapshot in a later term. Returns `None` if the leader changes too
/// early, or if the follower gets no snapshot.
fn deliver_late(fixture: &Fixture) -> Option<()> {
    let leader = fixture.leader();
    let follower = fixture.next_server(leader);
    let before = fixture.status(leader);

    // The others commit enough for a snapshot, all in the same term.
    fixture.disconnect(follower);
    let mut last_index = 0;
    for _ in 0..SNAPSHOT_INTERVAL {
        last_index = last_index.max(fixture.commit_on_majority());
    }
    labrt::sleep(BACKGROUND_SAVE);
    if fixture.status(leader) != before {
        return None;
    }
    let entry_term = before.term.get();

    // The third server is elected, and sends its snapshot to the follower.
    let cut_at = run_time();
    fixture.disconnect(leader);
    fixture.reconnect(follower);
    fixture.commit_on_majority();

    let (index, delivered_term) = fixture.peers.delivered_snapshot(follower)?;
    if index <= last_index && delivered_term != entry_term {
        let failure = WrongSnapshotTerm {
            leader,
            follower,
            index,
            last_index,
            entry_term,
            delivered_term,
            cut_at,
        };
        failure.report(fixture);
    }
    Some(())
}

/// A server restarts while it is cut off, so no snapshot can come from a leader. Its service has
/// loaded the saved snapshot, and Raft may deliver that one too.
///
/// Catches: a saved log that does not begin where the saved snapshot ends.
#[test]
fn a_server_restarts_from_its_own_snapshot_3d() {
    lab_test!(|| {
        let fixture = three_servers_with_snapshots("Test (3D): a restart from a snapshot");
        fixture.commit_on_all();

        // Server 0 takes a snapshot while it is cut off, and restarts from it.
        fixture.partition(&[&[0], &[1, 2]]);
        fixture.peers.take_snapshot(0);
        labrt::sleep(BACKGROUND_SAVE);

        fixture.shut_down(0);
        fixture.restart(0);
        labrt::sleep(ms(200)); // for whatever Raft delivers at its start

        fixture.heal();
        fixture.commit_on_all();
        fixture.finish();
    });
}

/// A snapshot covers a large command, and no entry follows.
///
/// Catches: a `snapshot` that saves nothing, and relies on the next save.
#[test]
fn a_snapshot_shrinks_the_saved_state_3d() {
    lab_test!(|| {
        let fixture = three_servers_with_snapshots("Test (3D): the disk after a snapshot");

        // Make the large command the last one that the service's second snapshot covers.
        let last_index = 2 * SNAPSHOT_INTERVAL - 1;
        let mut committed = 0;
        while committed < last_index - 1 {
            committed = fixture.commit_on_all();
        }

        let proposed_at = run_time();
        // If a command has to be proposed twice, the large command ends up after the snapshot's
        // last index. The size is not checked in that case.
        let is_covered =
            fixture.commit(&Cmd::Text(tester::randstring(MAX_STATE_BYTES)), 3) == last_index;

        // Within a second, it must be gone from every saved log.
        if is_covered && let Some(server) = find_state_that_stays_large(&fixture) {
            report_large_state(&fixture, server, last_index, proposed_at);
        }
        fixture.finish();
    });
}

/// Waits up to a second for all saved states to shrink, and returns a server whose state does not.
fn find_state_that_stays_large(fixture: &Fixture) -> Option<usize> {
    let is_large = |server| fixture.disk(server).raft_state_size() >= MAX_STATE_BYTES;
    if holds_within(secs(1), || !(0..fixture.n).any(is_large)) {
        return None;
    }
    (0..fixture.n).find(|&server| is_large(server))
}

/// A service passes a snapshot that Raft's own covers, as it can when the leader's snapshot has
/// overtaken it (requirement 1). The checks of every test notice if the saved snapshot shrinks.
///
/// Catches: a `snapshot` that takes every index for a new one.
#[test]
fn a_covered_snapshot_is_ignored_3d() {
    lab_test!(|| {
        let fixture = three_servers_with_snapshots("Test (3D): the service's snapshot is outdated");
        let saved_snapshots = [(); 2].map(|()| {
            for _ in 0..2 * SNAPSHOT_INTERVAL {
                fixture.commit_on_all();
            }
            labrt::sleep(BACKGROUND_SAVE);
            fixture.disk(0).read_snapshot()
        });

        // First the current one again, and then an older one.
        for data in saved_snapshots.into_iter().rev().filter(|data| !data.is_empty()) {
            fixture.raft(0).snapshot(Index::new(snapshot_index(&data)), data);
        }
        fixture.commit_on_all();
        fixture.finish();
    });
}

/// All servers have a large snapshot, and nothing happens (3B, requirement 10).
///
/// Catches: a leader that keeps sending its snapshot to followers that do not need it.
#[test]
fn a_snapshot_makes_heartbeats_no_larger_3d() {
    lab_test!(|| {
        let fixture = three_servers_with_snapshots("Test (3D): an idle group with a snapshot");
        fixture.commit(&Cmd::Text(tester::randstring(5000)), 3);
        fixture.commit_until_snapshot();
        fixture.commit_on_all();
        labrt::sleep(secs(1)); // for all replies to arrive

        let bytes_before = fixture.cluster.bytes_total();
        let rpcs_before = fixture.cluster.rpc_total();
        labrt::sleep(secs(2));
        let bytes = fixture.cluster.bytes_total() - bytes_before;
        let rpcs = fixture.cluster.rpc_total() - rpcs_before;
        assert!(
            bytes <= rpcs * IDLE_BYTES,
            "too many bytes ({bytes}) for {rpcs} idle RPCs after a snapshot, at most {IDLE_BYTES} \
             for each\n\
             hint: does the leader send its snapshot only to a follower that needs it?"
        );
        fixture.finish();
    });
}
