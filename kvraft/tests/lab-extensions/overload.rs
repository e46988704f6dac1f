//! The append service under overload. Its machine takes no virtual time, so the bottleneck is a
//! slow disk, to which Raft may write only a few entries at a time.

use std::time::Duration;

use kvapi::append::Clerk as _;
use kvraft::append;
use tester::lab_test;

use crate::harness::Servers;
use crate::load::{self, MAX_RAFT_STATE};

/// These two limit the service to about 50 writes per second.
const MAX_UNCOMMITTED_ENTRIES: usize = 2;
const DISK_WRITE_TIME: Duration = Duration::from_millis(40);

/// The load rises beyond the service's capacity and falls again. [`load::rise_and_fall`] creates
/// the clients, and checks that useful work goes on throughout.
#[test]
fn the_append_service_keeps_answering_under_overload() {
    lab_test!(load::options(), || {
        let tuning = Some(raft::Tuning {
            max_uncommitted_entries: MAX_UNCOMMITTED_ENTRIES,
            ..raft::Tuning::default()
        });
        let servers = Servers { max_raft_state: Some(MAX_RAFT_STATE), tuning, ..Servers::new(3) };
        let (harness, _) = servers.set_up();
        let cluster = harness.cluster();
        let group = harness.cluster().group(0);
        cluster.begin("Test: overload");
        for server in 0..3 {
            group.persister(server).set_write_time(DISK_WRITE_TIME);
        }

        load::rise_and_fall("kvraft::append", &group, Duration::from_secs(3), |_| {
            let ends = cluster.make_client().ends_to(&group.server_names());
            let clerk = append::Clerk::new(ends).unwrap();
            Box::new(move |deadline| clerk.put_until(deadline, "k", "v").is_ok())
        });

        cluster.end();
        cluster.cleanup();
    });
}
