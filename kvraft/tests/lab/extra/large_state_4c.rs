//! Part 4C: `max_raft_state` limits the saved Raft state, which does not include the snapshot.

use kvapi::Version;
use tester::{fatal, lab_test};

use crate::harness::{MAX_RAFT_STATE, Servers};

/// A fifth of the usual limit is only two or three entries, which a follower may have in any case.
const LIMIT: usize = 4 * MAX_RAFT_STATE;

/// More than a short Put adds to the log. A snapshot may come before the test has seen that entry.
const MAX_ENTRY_BYTES: usize = 200;

/// At first, a follower's log may still hold the long values, so these Puts are not measured.
const WARM_UP_PUTS: usize = 10;

/// Enough small Puts to fill much more than a fifth of the log.
const MEASURED_PUTS: usize = 100;

/// The service's state is larger than the limit, and the log must still be allowed to grow.
/// Catches: a snapshot after every command, because the size of the snapshot is counted, too.
#[test]
fn a_large_state_causes_no_extra_snapshots_4c() {
    lab_test!(|| {
        let servers = Servers { max_raft_state: Some(LIMIT), ..Servers::new(3) };
        let (harness, _) = servers.start_versioned("Test: a state larger than the limit (4C)");
        let clerk = harness.make_clerk();
        let group = harness.cluster().group(0);

        // Make the state twice as large as the limit.
        for number in 0..20 {
            let value = tester::randstring(LIMIT / 10);
            harness.put_at_least_once(&clerk, &format!("k{number}"), &value, Version::ZERO);
        }

        // Watch how long the log gets between two snapshots.
        let mut version = Version::ZERO;
        let mut longest_log = 0;
        for number in 0..WARM_UP_PUTS + MEASURED_PUTS {
            version = harness.put_at_least_once(&clerk, "k", "x", version);
            if number >= WARM_UP_PUTS {
                longest_log = longest_log.max(group.log_size());
            }
        }

        // A solution may take its snapshots well before the limit, but not at a fifth of it.
        if longest_log + MAX_ENTRY_BYTES < LIMIT / 5 {
            fatal!(
                "the limit is {LIMIT} bytes, but the saved log never had more than \
                 {longest_log} after any of {MEASURED_PUTS} Puts, while the snapshot has {} \
                 bytes\n\
                 hint: do snapshots come too early? The limit applies to `persist_bytes` alone",
                group.persister(0).snapshot_size()
            );
        }
        harness.cleanup();
    });
}
