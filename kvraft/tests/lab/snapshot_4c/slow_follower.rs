//! A test of the course's scenario itself. It relies on the locks of this repository's rsm.

use std::time::Duration;

use tester::kv::{GenericTest, KvHarness};
use tester::{TestOptions, lab_test};

use super::{SLACK, with_snapshots};
use crate::harness::{MAX_RAFT_STATE, Versioned, set_up};

/// A follower has a long log to execute when the clients stop. The scenario must let it catch up
/// before it shuts the servers down, or it would conclude that this log is never trimmed.
#[test]
fn a_slow_follower_gets_time_to_trim_its_log_4c() {
    // With pauses, the follower could need longer for its backlog than the scenario waits.
    lab_test!(TestOptions::default().without_pauses(), || {
        tester::verdicts::require_simulator("time a stall so closely");
        let part = "4C a slow follower";
        let test = GenericTest { servers: 3, crash: true, ..with_snapshots(part) };
        let (harness, replicas) = set_up(&test);
        let _ = harness.get(&harness.make_clerk(), "k"); // waits for a leader

        let stalled = tester::spawn({
            let harness = harness.clone();
            move || stall_a_follower(&harness, &replicas)
        });
        test.run(&harness);

        // The scenario has passed, which shows something only if the log had become too long.
        let size = KvHarness::join(stalled);
        assert!(size > SLACK * MAX_RAFT_STATE, "the follower's log had only {size} bytes");
    });
}

/// Holds the state machine of a follower until no operation has finished for 200 ms. Returns the
/// size of its saved Raft state at that time.
fn stall_a_follower(harness: &KvHarness, replicas: &Versioned) -> usize {
    let follower = (replicas.leader() + 1) % 3;
    let disk = harness.cluster().group(0).persister(follower);
    let wait_until_idle = || loop {
        let ops_before = harness.cluster().ops();
        labrt::sleep(Duration::from_millis(200));
        if harness.cluster().ops() == ops_before {
            return disk.raft_state_size();
        }
    };
    replicas.replica(follower).call(|server| server.rsm().with_machine(|_| wait_until_idle()))
}
