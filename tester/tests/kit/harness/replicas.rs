//! `Harness::end` lets the replicas catch up, compares their states, and names any difference.
//!
//! `start_groups(n)` starts a harness with `n` groups of three servers, which keep a counter for
//! each key. The buggy request [`Diverge`] copies a value that is not replicated into `counts[77]`.
//! Reports write server 0 of group 1 as `G1.S0`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use rsm::exactly_once::{Requester as _, Service};
use serde::{Deserialize, Serialize};
use service_tester::Harness;

use super::{Diverge, Increment, start_groups};
use crate::support::{assert_contains, assert_fails, assert_passes, report_of};

#[test]
fn replicas_with_a_hash_map_and_a_cache_are_equal_after_restarts() {
    assert_passes(|| {
        let harness = start_groups(1);
        let clerk = harness.clerk();
        let group = harness.cluster().group(0);
        group.shutdown_server(2);
        for key in 0..40 {
            assert_eq!(clerk.request(Increment(key)), Ok(1));
        }

        // The harness restarts all servers, and S2 has to catch up.
        group.shutdown();
        harness.end();
        for server in harness.servers(0) {
            assert_eq!(server.rsm().with_machine(|state| state.machine().counts.len()), 40);
        }
    });
}

#[test]
fn replicas_that_differ_fail_the_test() {
    let expected = "the states of G1.S0 and G1.S1 differ after the same log entries: `counts[77]` \
                    is 0 on G1.S0, but 1 on G1.S1";
    let report = report_of(|| {
        let harness = start_groups(2);
        let clerk = &harness.clerks()[1];
        for key in 0..5 {
            assert_eq!(clerk.request(Increment(key)), Ok(1));
        }
        clerk.request(Diverge::ByServer).unwrap();
        harness.end();
    });

    assert!(report.contains(expected) && !report.contains("snapshot"), "{report}");
}

/// A server that restores a snapshot counts `increments` from 0 again.
#[test]
fn a_difference_after_a_restore_names_it_and_the_field_that_snapshots_lack() {
    let report = report_of(|| {
        let harness = start_groups(1);
        let clerk = harness.clerk();
        let group = harness.cluster().group(0);

        // Write enough for a snapshot, and restart S1 from it.
        for key in 0..60 {
            assert_eq!(clerk.request(Increment(key)), Ok(1));
        }
        group.shutdown_server(1);
        group.start_server(1);
        group.connect_all();
        labrt::sleep(Duration::from_secs(2)); // time for S1 to rejoin

        clerk.request(Diverge::ByCache).unwrap();
        harness.end();
    });

    for expected in [
        "`counts[77]` is 60 on S0, but ",
        "S1 restarted from a snapshot at ",
        "hint: snapshots do not preserve `increments`",
    ] {
        assert_contains(&report, expected);
    }
}

#[test]
fn a_difference_is_named_by_its_path_through_any_type() {
    type List = Vec<Option<(u64, u64)>>;

    #[derive(PartialEq, Debug, Serialize, Deserialize)]
    struct Nested {
        lists: BTreeMap<(String, char), List>,
        set: BTreeSet<u64>,
    }

    impl rsm::StateMachine for Nested {
        type Request = ();
        type Reply = ();
        fn do_op(&mut self, (): ()) {}
    }

    let expected =
        r#"`lists[("a\": {, ", '"')][1].1` is 0 on S0, but 1 on S1; `set[0]` is present"#;
    assert_fails(expected, || {
        let starts = AtomicU64::new(0);
        let new_machine = move |_| {
            let start = starts.fetch_add(1, Ordering::SeqCst);
            // The key is full of characters that delimit values in `Debug` output.
            let key = ("a\": {, ".into(), '"');
            Nested { lists: [(key, vec![None, Some((5, start))])].into(), set: [9, start].into() }
        };
        let services = |rsm: &rsm::Rsm<Nested>| rsm.services(labrpc::Service::new("N")).into();
        Harness::custom(3, new_machine, rsm::Rsm::start, services).end();
    });
}

/// Stores the time that a request brings, or else that of the real clock, in whole seconds.
#[derive(Default, PartialEq, Debug, Serialize, Deserialize)]
struct LastWrite {
    seconds: u64,
}

fn real_seconds() -> u64 {
    #[expect(clippy::disallowed_methods, reason = "the harness must notice this mistake")]
    let now = SystemTime::now();
    now.duration_since(UNIX_EPOCH).unwrap().as_secs()
}

impl rsm::StateMachine for LastWrite {
    type Request = Option<u64>;
    type Reply = ();

    fn do_op(&mut self, seconds: Option<u64>) {
        self.seconds = seconds.unwrap_or_else(real_seconds);
    }
}

impl Service for LastWrite {
    const NAME: &'static str = "LastWrite";
}

fn write_once(seconds: Option<u64>) {
    let harness = Harness::plain(3, |_| LastWrite::default());
    harness.clerk().call(seconds).unwrap();
    harness.end();
}

#[test]
fn a_state_may_hold_the_real_time_only_if_a_request_has_brought_it() {
    assert_fails("differ after the same log entries: `seconds` is ", || write_once(None));
    let seconds = real_seconds();
    assert_passes(move || write_once(Some(seconds)));
}

#[test]
fn a_stored_field_counts_even_if_partial_eq_ignores_it() {
    #[derive(Default, Debug, Serialize, Deserialize)]
    struct Stamped {
        written_at: String,
    }

    impl PartialEq for Stamped {
        fn eq(&self, _: &Stamped) -> bool {
            true
        }
    }

    impl rsm::StateMachine for Stamped {
        type Request = ();
        type Reply = ();

        fn do_op(&mut self, (): ()) {
            self.written_at = format!("{:?}", labrt::now());
        }
    }

    impl Service for Stamped {
        const NAME: &'static str = "Stamped";
    }

    assert_fails("differ after the same log entries: `written_at` is ", || {
        let harness = Harness::plain(3, |_| Stamped::default());
        harness.clerk().call(()).unwrap();
        harness.end();
    });
}

#[test]
fn a_replica_that_has_stopped_fails_the_test() {
    assert_fails("group 0 have not caught up after 15 s: S1 has stopped", || {
        let harness = start_groups(1);
        harness.servers(0)[1].kill();
        harness.end();
    });
}
