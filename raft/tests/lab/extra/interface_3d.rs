//! Part 3D: what Raft tells its service about snapshots.
//!
//! In the fixture (`harness.rs`), `cut` and `join` disconnect and reconnect a server, `split`
//! partitions the network, `down` shuts a server down, and `soon` waits up to a second for a
//! condition.

use std::time::Duration;

use tester::{Finding, Findings, lab_test, run_time};

use super::saved_3c::check_persist_bytes;
use super::{BACKGROUND_SAVE, server_name, status, three_servers_with_snapshots};
use crate::harness::{Fixture, ms};
use crate::servers::{Cmd, SNAPSHOT_INTERVAL};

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
    let follower = (leader + 1) % 3;
    let before = status(fixture, leader);

    // The others commit enough for a snapshot, all in the same term.
    fixture.cut(follower);
    let mut last_index = 0;
    for _ in 0..SNAPSHOT_INTERVAL {
        last_index = last_index.max(fixture.commit_on_majority());
    }
    labrt::sleep(BACKGROUND_SAVE);
    if status(fixture, leader) != before {
        return None;
    }
    let entry_term = before.term.get();

    // The third server is elected, and sends its snapshot to the follower.
    let cut_at = run_time();
    fixture.cut(leader);
    fixture.join(follower);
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

/// A follower has delivered a snapshot up to `index` with another term than that of its last entry.
struct WrongSnapshotTerm {
    leader: usize,
    follower: usize,
    index: u64,
    last_index: u64,
    entry_term: u64,
    delivered_term: u64,
    cut_at: Duration,
}

impl WrongSnapshotTerm {
    /// Fails the test, with these observations as the steps of its report.
    fn report(self, fixture: &Fixture) {
        let Self { leader, follower, index, last_index, entry_term, delivered_term, .. } = self;
        let observed = format!(
            "S{follower} delivers a snapshot up to {index} with T{delivered_term}, but entry \
             {index} is of T{entry_term}"
        );

        let finding = Finding::new("a snapshot has the term of its last entry", observed)
            .not_safety()
            .nodes([follower, leader].map(server_name))
            .step(
                fixture.peers.delivered_at(leader, last_index),
                [server_name(leader)],
                format!("S{leader} delivers entry {last_index} in T{entry_term}"),
            )
            .step(
                self.cut_at,
                [server_name(follower)],
                format!("S{follower} returns, and S{leader} is cut off"),
            )
            .step(
                fixture.peers.delivered_at(follower, index),
                [server_name(follower)],
                format!("S{follower} delivers the snapshot"),
            );
        Findings::of_run().fail(finding);
    }
}

/// A server restarts while it is cut off, so no snapshot can come from a leader.
///
/// Catches: a Raft that delivers the snapshot which its service has already loaded.
#[test]
fn a_saved_snapshot_is_not_delivered_3d() {
    lab_test!(|| {
        let fixture = three_servers_with_snapshots("Test (3D): a restart from a snapshot");
        fixture.commit_on_all();

        fixture.split(&[&[0], &[1, 2]]);
        let last_index = fixture.peers.take_snapshot(0);
        let taken_at = run_time();
        labrt::sleep(BACKGROUND_SAVE);

        fixture.down(0);
        fixture.restart(0);
        let restarted_at = run_time();
        labrt::sleep(ms(200)); // for whatever Raft delivers at its start
        if let Some((index, _)) = fixture.peers.delivered_snapshot(0) {
            report_redelivery(&fixture, index, last_index, taken_at, restarted_at);
        }

        fixture.heal();
        fixture.commit_on_all();
        fixture.finish();
    });
}

/// Fails the test because server 0 has delivered a snapshot up to `index` after its restart.
fn report_redelivery(
    fixture: &Fixture,
    index: u64,
    last_index: u64,
    taken_at: Duration,
    restarted_at: Duration,
) {
    let observed =
        format!("S0 has restarted and hears no leader, but delivers a snapshot up to {index}");

    let finding = Finding::new("Raft does not deliver the saved snapshot", observed)
        .not_safety()
        .nodes([server_name(0)])
        .step(taken_at, [server_name(0)], format!("S0 takes a snapshot up to {last_index}"))
        .step(restarted_at, [server_name(0)], "S0 restarts")
        .step(
            fixture.peers.delivered_at(0, index),
            [server_name(0)],
            "its service receives a snapshot from Raft",
        );
    Findings::of_run().fail(finding);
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
        while fixture.commit_on_all() < last_index - 1 {}
        let proposed_at = run_time();
        // If a command has to be proposed twice, the large command ends up after the snapshot's
        // last index. The size is not checked in that case.
        let is_covered =
            fixture.commit(&Cmd::Text(tester::randstring(MAX_STATE_BYTES)), 3) == last_index;

        // Within a second, it must be gone from every saved log.
        let size = |server| fixture.disk(server).raft_state_size();
        let too_large = || (0..3).find(|&server| size(server) >= MAX_STATE_BYTES);
        if is_covered
            && fixture.soon(|| too_large().is_none()).is_none()
            && let Some(server) = too_large()
        {
            report_large_state(&fixture, server, last_index, proposed_at);
        }
        fixture.finish();
    });
}

/// Fails the test because a server's saved log still has the large command at `last_index`.
fn report_large_state(fixture: &Fixture, server: usize, last_index: u64, proposed_at: Duration) {
    let nodes = [server_name(server)];
    let size = fixture.disk(server).raft_state_size();
    let applied_at = fixture.peers.delivered_at(server, last_index);
    let observed = format!(
        "S{server} has {size} bytes of saved Raft state, a second after a snapshot of its whole \
         log; the limit is {MAX_STATE_BYTES}"
    );

    let finding = Finding::new("`snapshot` discards entries on the disk too", observed)
        .not_safety()
        .nodes(nodes)
        .step(
            proposed_at,
            nodes,
            format!("entry {last_index} is proposed, with {MAX_STATE_BYTES} bytes"),
        )
        .step(applied_at, nodes, format!("the service takes a snapshot up to {last_index}"))
        .step(run_time(), nodes, format!("S{server} still has {size} bytes"));
    Findings::of_run().fail(finding);
}
