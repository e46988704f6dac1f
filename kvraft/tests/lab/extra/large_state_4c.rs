//! Part 4C: `max_raft_state` limits the saved Raft state, which does not include the snapshot.

use kvapi::Version;
use tester::{fatal, lab_test};

use crate::harness::{MAX_RAFT_STATE, Servers};

/// The service's state is larger than the limit, and the log must still be allowed to grow.
/// Catches: a snapshot after every command, because the size of the snapshot is counted, too.
#[test]
fn a_large_state_causes_no_extra_snapshots_4c() {
    lab_test!(|| {
        let servers = Servers { max_raft_state: Some(MAX_RAFT_STATE), ..Servers::new(3) };
        let h = servers.set_up_versioned("Test: a state larger than the limit (4C)", false).0;
        let (clerk, group) = (h.make_clerk(), h.cluster().group(0));
        for n in 0..20 {
            let value = tester::randstring(MAX_RAFT_STATE / 10);
            h.put_at_least_once(&clerk, &format!("k{n}"), &value, Version::ZERO);
        }
        let (mut version, mut longest) = (Version::ZERO, 0);
        for n in 0..110 {
            version = h.put_at_least_once(&clerk, "k", "x", version);
            // At first, a follower's log may still have the long values.
            if n >= 10 {
                longest = longest.max(group.log_size());
            }
        }
        if longest < MAX_RAFT_STATE / 5 {
            fatal!(
                "the limit is {MAX_RAFT_STATE} bytes, but the saved log never had more than \
                 {longest} after any of 100 Puts, while the snapshot has {} bytes\n\
                 hint: do snapshots come too early? The limit applies to `persist_bytes` alone",
                group.persister(0).snapshot_size()
            );
        }
        h.cleanup();
    });
}
