//! Part 3D: a snapshot arrives at a follower that has commands to deliver, or has just delivered
//! them. The tests need no assertion, because the follower's service checks the order.
//!
//! A scenario returns `None` if it cannot set up its situation, which is not a failure.

use tester::stalls::stall_tasks;
use tester::verdicts::require_simulator;
use tester::{ClusterOptions, lab_test};

use super::{play_scenario, three_servers_with_snapshots};
use crate::harness::{Fixture, NORMAL_CLOCK, heartbeats, ms, random_command, secs, wait_up_to};
use crate::servers::{Peers, SNAPSHOT_INTERVAL, Snapshots, is_snapshot_index};

/// A follower is slow to deliver a run of commands. Meanwhile it gets a snapshot, and then the
/// entries after it. The leader keeps getting commands, and takes further snapshots.
///
/// Catches: a snapshot that overtakes a command on the way to the service, and a task that delivers
/// commands but does not expect the log or the commit index to change while it holds no lock.
#[test]
fn a_snapshot_overtakes_no_command_3d() {
    /// Each of these races is hit in about one round of three.
    const ROUNDS: usize = 20;
    lab_test!(|| {
        require_simulator("stall tasks");
        let fixture = three_servers_with_snapshots("Test (3D): a snapshot for a busy follower");
        fixture.try_scenario(ROUNDS, |fixture| {
            let outcome = send_snapshot_during_deliveries(fixture);
            fixture.reset_clocks();
            outcome
        });
        fixture.finish();
    });
}

fn send_snapshot_during_deliveries(fixture: &Fixture) -> Option<()> {
    let leader = fixture.leader_now()?;
    let follower = fixture.next_server(leader);
    let applied_before = fixture.peers.last_applied(follower);

    // A stall is measured on a server's own clock, so the follower's last ten times as long.
    fixture.set_clock_rate(follower, NORMAL_CLOCK / 10);
    let _stalling = stall_tasks("raft/src", 2, ms(6));

    // The follower begins to deliver the commands before the next snapshot.
    for _ in 0..SNAPSHOT_INTERVAL {
        let index = fixture.propose(leader, &random_command())?.index;
        if is_snapshot_index(index + 1) {
            break;
        }
    }
    wait_up_to(secs(1), || fixture.peers.last_applied(follower) > applied_before)?;

    // It misses the last entry of that snapshot, and two more.
    fixture.block_requests(leader, follower);
    let last_index = fixture.propose_many(leader, 3)?;
    wait_up_to(secs(1), || fixture.peers.last_applied(leader) >= last_index)?;
    fixture.allow_requests(leader, follower);
    wait_up_to(secs(2), || fixture.peers.last_applied(follower) >= last_index)
}

/// The services take their snapshots late, and the replies of a follower are lost. So the leader
/// sends a snapshot that is newer than the follower's own, but older than what it has delivered.
///
/// Catches: a handler that compares the snapshot only with the follower's own one, and one that
/// trims its log for such a snapshot without saving it, which shows after a restart.
///
/// ```text
///   index      1   …   9   …   12   13   14
///   leader     [ snapshot ]    commit index 14
///   follower   delivered up to 12, no snapshot
/// ```
#[test]
fn a_snapshot_of_delivered_commands_is_not_delivered_3d() {
    lab_test!(|| {
        let title = "Test (3D): a snapshot of delivered commands";
        let peers = Peers::with_late_snapshots(vec![LATE_BY; 3], Snapshots::On);
        let fixture = Fixture::with_peers(title, ClusterOptions::new(3), peers);
        for _ in 0..2 {
            play_scenario(&fixture, send_snapshot_after_deliveries);
        }
        fixture.commit_on_all();
        fixture.finish();
    });
}

/// The number of commands that a service applies before it passes its snapshot to Raft.
const LATE_BY: u64 = 5;

fn send_snapshot_after_deliveries(fixture: &Fixture) -> Option<()> {
    let leader = fixture.leader_now()?;
    let follower = fixture.next_server(leader);
    fixture.drop_replies(leader, follower);

    let (index, _) = fixture.propose_past_a_snapshot(leader)?;
    wait_up_to(secs(1), || fixture.peers.last_applied(follower) >= index)?;

    // The follower misses the commands that make the leader's service call `snapshot`.
    fixture.block_requests(leader, follower);
    let last_index = fixture.propose_many(leader, LATE_BY)?;
    wait_up_to(secs(1), || fixture.peers.last_applied(leader) >= last_index)?;
    fixture.drop_replies(leader, follower);
    labrt::sleep(heartbeats(3));

    fixture.shut_down(follower);
    fixture.restart(follower);
    Some(())
}
