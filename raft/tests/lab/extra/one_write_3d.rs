//! Part 3D: a server crashes while it saves a snapshot.

use std::sync::Arc;

use labrt::TornWrite;
use tester::{TestOptions, lab_test};

use super::three_servers;
use crate::harness::{Fixture, ms, random_command};
use crate::servers::{Peers, SNAPSHOT_INTERVAL};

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

/// Makes a server crash right after its `nth` write from now on. A report shows that crash if it
/// happens before the result is dropped.
fn crash_after_write(f: &Fixture, server: usize, nth: u64) -> labrt::oneshot::Sender<()> {
    let node = f.group().node(server);
    let witness = CrashWitness { peers: Arc::clone(&f.peers), server, node: node.clone() };
    let (watching, ended) = labrt::oneshot::channel();
    node.spawn_detached("crash-witness-of-test", move || {
        let _witness = witness;
        let _ = ended.recv();
    });

    f.disk(server).crash_in_write(nth, TornWrite::Everything);
    watching
}

/// A follower gets a snapshot from its service or, if it has missed an entry, from the leader. It
/// crashes right after its first, second or third write, and its service must be able to continue
/// from whatever is on the disk. Catches: a snapshot and its log that are saved in two writes.
#[test]
fn a_snapshot_is_saved_in_one_write_3d() {
    // A stalled leader might send its snapshot instead of the entry.
    lab_test!(TestOptions::default().without_pauses(), || {
        tester::require_simulator("crash a server");
        let f = three_servers("Test (3D): a crash during a snapshot", true);
        for (nth, misses_entry) in (1..=3).flat_map(|nth| [(nth, false), (nth, true)]) {
            // The services take their snapshots at the next command.
            let is_due = |index: &u64| (index + 2).is_multiple_of(SNAPSHOT_INTERVAL);
            (0..100).map(|_| f.one(&random_command(), 3, true)).find(is_due);
            let leader = f.leader();
            let follower = (leader + 1) % 3;
            f.set_requests(leader, follower, !misses_entry);
            let watching = crash_after_write(&f, follower, nth);
            let _ = f.start(leader, &random_command());
            labrt::sleep(ms(100));
            f.set_requests(leader, follower, true);
            labrt::sleep(ms(300));

            // A server that has made fewer writes crashes now, unnoticed by the witness.
            drop(watching);
            labrt::sleep(ms(1));
            f.group().crash_server(follower).expect("the run is simulated");
            f.restart(follower);
        }
        f.one(&random_command(), 3, true);
        f.finish();
    });
}
