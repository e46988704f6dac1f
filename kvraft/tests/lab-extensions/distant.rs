//! Tests of servers that are far from each other.
//!
//! If messages take too long for Raft's election timeout, no leader lasts. These tests check up to
//! which latency the default intervals work, and that [`Tuning::for_links_of`] covers longer ones.

use std::time::Duration;

use kvapi::{Clerk as _, Version};
use labrpc::LinkFaults;
use raft::Tuning;
use tester::{Group, TestOptions, assert_eq, lab_test};

use crate::harness::Servers;

/// Long enough for many election timeouts to pass.
const WRITING_TIME: Duration = Duration::from_secs(20);

/// What a write may take beyond one round trip between servers, mostly for the client's own RPC.
const WRITE_OVERHEAD: Duration = Duration::from_millis(10);

/// Delays every message between two servers by `latency`. The links of clients stay fast.
fn set_latency_between_servers(group: &Group, latency: Duration) {
    for from in 0..group.n() {
        for to in (0..group.n()).filter(|&to| to != from) {
            group.set_link(from, to, LinkFaults { latency, ..LinkFaults::default() });
        }
    }
}

/// One client keeps writing while each message between servers takes `one_way`. A leader must be
/// elected and stay, and a write must take one round trip.
fn check_stable_service(one_way: Duration, tuning: Tuning) {
    lab_test!(TestOptions::default().without_pauses(), move || {
        let servers = Servers { tuning: Some(tuning), ..Servers::new(3) };
        let (harness, replicas) = servers.start_versioned("Test: distant servers");
        set_latency_between_servers(&harness.cluster().group(0), one_way);

        let clerk = harness.make_clerk();
        assert_eq!(clerk.put("k", "v", Version::ZERO), Ok(()));
        // The first leader may have been elected before the links became slow.
        labrt::sleep(Duration::from_secs(5));

        // Any election during the writes would raise the term.
        let highest_term = || replicas.rafts().values().map(|raft| raft.state().term).max();
        let began = labrt::now();
        let term_before = highest_term();
        let mut writes = 0;
        while began.elapsed() < WRITING_TIME {
            writes += 1;
            assert_eq!(clerk.put("k", "v", Version::new(writes)), Ok(()));
        }

        let mean_latency = began.elapsed() / u32::try_from(writes).expect("a few hundred");
        println!("{one_way:?} one way: a write takes {mean_latency:?}");
        assert!(mean_latency < one_way * 2 + WRITE_OVERHEAD, "a write takes {mean_latency:?}");
        assert_eq!(highest_term(), term_before, "a new term with {one_way:?} one way");
        harness.cleanup();
    });
}

/// With suitable intervals, servers work even if a message between them takes half a second.
#[test]
fn distant_servers_have_a_leader_that_stays() {
    for millis in [50, 100, 200, 300, 500] {
        let one_way = Duration::from_millis(millis);
        check_stable_service(one_way, Tuning::for_links_of(one_way));
    }
}

/// The usual intervals work for links of up to 250 ms in one direction.
#[test]
fn the_usual_intervals_serve_across_250_ms() {
    for millis in [50, 100, 150, 200, 250] {
        check_stable_service(Duration::from_millis(millis), Tuning::default());
    }
}
