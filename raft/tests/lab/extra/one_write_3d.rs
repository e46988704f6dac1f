//! Part 3D: a server crashes while it saves a snapshot.

use std::sync::Arc;

use labrt::TornWrite;
use tester::{TestOptions, lab_test};

use super::three_servers_with_snapshots;
use crate::harness::{Fixture, heartbeats, ms, random_command};
use crate::servers::Peers;

/// A follower gets a snapshot from its service or, if it has missed an entry, from the leader. It
/// crashes right after its first, second or third write, and its service must be able to continue
/// from whatever is on the disk.
///
/// Catches: a snapshot and its log that are saved in two writes.
#[test]
fn a_snapshot_is_saved_in_one_write_3d() {
    // A stalled leader might send its snapshot instead of the entry.
    lab_test!(TestOptions::default().without_pauses(), || {
        tester::verdicts::require_simulator("crash a server");
        let fixture = three_servers_with_snapshots("Test (3D): a crash during a snapshot");
        for nth in 1..=3 {
            crash_during_snapshot(&fixture, nth, SnapshotSource::Service);
            crash_during_snapshot(&fixture, nth, SnapshotSource::Leader);
        }
        fixture.commit_on_all();
        fixture.finish();
    });
}

/// From where the follower gets the snapshot that it saves.
#[derive(Clone, Copy)]
enum SnapshotSource {
    Service,
    Leader,
}

/// Causes a snapshot, crashes a follower after its `nth` write, and restarts it.
fn crash_during_snapshot(fixture: &Fixture, nth: u64, source: SnapshotSource) {
    fixture.approach_snapshot(1);
    let leader = fixture.leader();
    let follower = fixture.next_server(leader);

    // The next command causes the snapshot. A follower that misses it needs the leader's.
    match source {
        SnapshotSource::Service => fixture.allow_requests(leader, follower),
        SnapshotSource::Leader => fixture.block_requests(leader, follower),
    }
    let watching = crash_after_write(fixture, follower, nth);
    fixture.propose(leader, &random_command());
    labrt::sleep(heartbeats(1));
    fixture.allow_requests(leader, follower);
    labrt::sleep(heartbeats(3));

    // A server that has made fewer writes crashes now, unnoticed by the witness.
    drop(watching);
    labrt::sleep(ms(1)); // for the witness's task to end
    fixture.group().crash_server(follower).expect("the run is simulated");
    fixture.restart(follower);
}

/// Makes a server crash right after its `nth` write from now on. A report shows that crash if it
/// happens before the result is dropped.
fn crash_after_write(fixture: &Fixture, server: usize, nth: u64) -> labrt::oneshot::Sender<()> {
    let node = fixture.group().node(server);
    let witness = CrashWitness { peers: Arc::clone(&fixture.peers), server, node: node.clone() };

    // A task on the server holds the witness and waits. Either the crash unwinds that task, or the
    // test ends it by dropping the sender.
    let (watching, ended) = labrt::oneshot::channel();
    node.spawn_detached("crash-witness-of-test", move || {
        let _witness = witness;
        let _ = ended.recv();
    });

    fixture.disk(server).crash_in_write(nth, TornWrite::Everything);
    watching
}

/// Records the moment of a crash, which unwinds the task that owns this value.
struct CrashWitness {
    peers: Arc<Peers>,
    server: usize,
    node: labrt::Node,
}

impl Drop for CrashWitness {
    fn drop(&mut self) {
        if self.node.is_crashed() {
            self.peers.record_crash(self.server);
        }
    }
}
