//! Setting up a harness: mistakes in the test are explained, and custom servers are accepted.
//!
//! `start_groups(n)` starts a harness with `n` groups of three servers, which keep a counter for
//! each key. A *nemesis* injects the faults of a schedule.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use service_tester::Harness;
use tester::nemesis::{Nemesis, Schedule};

use super::{Increment, faultless_schedule, start_groups};
use crate::support::{assert_fails, assert_passes};

#[test]
fn mistakes_in_the_test_are_named() {
    assert_fails("at least one server, not 0 groups of 3", || drop(start_groups(0)));
    assert_fails("but no group 2", || _ = start_groups(2).leader(2));
}

/// Directs a schedule for `servers` servers at the groups `gids`. The cluster has only group 0,
/// with three servers.
fn run_nemesis_across(gids: &[u64], servers: usize) {
    let schedule = Schedule { servers, ..faultless_schedule() };
    Nemesis::start_across(start_groups(1).cluster(), gids, &schedule, |_| None).finish();
}

#[test]
fn a_nemesis_that_does_not_fit_its_cluster_is_refused() {
    assert_fails("needs at least one group", || run_nemesis_across(&[], 3));
    assert_fails("group 0 is listed twice", || run_nemesis_across(&[0, 0], 3));
    assert_fails("there is no group 1", || run_nemesis_across(&[0, 1], 3));
    assert_fails("group 0 has 3 servers, but the schedule is for 5", || {
        run_nemesis_across(&[0], 5);
    });
}

/// A machine whose replies are not serde types needs no attribute, and runs on a plain `Rsm`.
#[test]
fn a_plain_rsm_with_other_replies_is_tested_too() {
    #[derive(Default, PartialEq, Debug, Serialize, Deserialize)]
    struct Sum(u64);

    #[derive(Clone, PartialEq, Debug)]
    struct NotSerde(u64);

    impl rsm::typed::Request<Sum> for Increment {
        type Reply = NotSerde;

        fn execute(self, sum: &mut Sum) -> NotSerde {
            sum.0 += self.0;
            NotSerde(sum.0)
        }
    }

    rsm::requests! {
        enum Request for Sum => Reply {
            Increment(Increment),
        }
    }

    assert_passes(|| {
        let services = |rsm: &rsm::Rsm<Sum>| rsm.services(labrpc::Service::new("Sum")).into();
        let harness = Harness::custom(3, |_| Sum::default(), rsm::Rsm::start, services);
        labrt::sleep(Duration::from_secs(2)); // time for an election

        let leader = &harness.servers(0)[harness.leader(0).expect("there is a leader")];
        let reply = leader.submit(Request::Increment(Increment(4))).unwrap();
        assert_eq!(reply, Reply::Increment(NotSerde(4)));
        harness.end();
    });
}
