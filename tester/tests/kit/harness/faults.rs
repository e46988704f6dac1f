//! One schedule of faults for several groups. A fault's start time in milliseconds, modulo the
//! number of groups, selects the group that it hits.
//!
//! `start_groups(n)` starts a harness with `n` groups of three servers, which keep a counter for
//! each key. A *nemesis* injects the faults. Reports write server 0 of group 2 as `G2.S0`.

use std::time::Duration;

use tester::nemesis::{self, Fault, FaultKind, Schedule, Target};

use super::{schedule_with, start_groups};
use crate::support::assert_passes;

#[test]
fn each_fault_hits_one_group_and_faults_of_the_network_hit_all() {
    assert_passes(|| {
        let harness = start_groups(2);
        let fault = |at_ms, kind| Fault { at_ms, lasts_ms: 2000, kind };
        let nemesis = harness.nemesis(&schedule_with(vec![
            fault(2000, FaultKind::Crash { who: Target::Server(2) }),
            fault(2001, FaultKind::Crash { who: Target::Leader }),
            fault(1000, FaultKind::Unreliable),
        ]));
        let down = |gid| -> Vec<usize> {
            (0..3).filter(|&i| !harness.cluster().group(gid).is_running(i)).collect()
        };

        // Look just before the crashes, and just after them.
        labrt::sleep(Duration::from_millis(1990));
        let leader = harness.leader(1).expect("group 1 has a leader");
        labrt::sleep(Duration::from_millis(60));
        assert_eq!([down(0), down(1)], [[2], [leader]]);
        assert_ne!(harness.leader(1), Some(leader), "a crashed server counts as the leader");
        assert!(!harness.cluster().is_reliable(), "a fault in group 1 has repaired the network");

        nemesis.finish();
        assert!(down(0).is_empty() && down(1).is_empty() && harness.cluster().is_reliable());
        harness.end();
    });
}

/// Fails a test with this many groups under `schedule`, whose faults must each last 100 ms, and
/// returns the faults as its report names them. The schedule is passed as JSON, in the form in
/// which every release saves it.
fn reported_faults(schedule: &Schedule, groups: u64) -> Vec<String> {
    let options = nemesis::replay(&schedule.to_json());
    let test = runner::TestId::new("groups_of_faults", "tester");
    let judged = runner::judge(&test, &options, &Default::default(), move || {
        start_groups(groups).nemesis(&nemesis::schedule(&Default::default())).finish();
        tester::fatal!("on purpose");
    });

    // The report has a line for each fault: its start, its duration and its name.
    let faults = judged.text.lines().filter_map(|line| line.split_once(" s + 0.100 s  "));
    faults.map(|(_start, name)| name.to_owned()).collect()
}

#[test]
fn the_report_names_the_group_of_each_fault() {
    let fault = |at_ms, kind| Fault { at_ms, lasts_ms: 100, kind };
    let saved = schedule_with(vec![
        fault(2, FaultKind::Crash { who: Target::Server(0) }),
        fault(3, FaultKind::Pause { who: Target::Leader }),
        fault(4, FaultKind::Partition { one: vec![0] }),
        fault(5, FaultKind::Unreliable),
    ]);
    let schedule = Schedule { duration_ms: 200, ..saved };

    let of_three_groups = [
        "crash G2.S0",
        "pause the leader of G0",
        "partition [0] from the others in G1",
        "unreliable network",
    ];
    assert_eq!(reported_faults(&schedule, 3), of_three_groups);

    let of_one_group =
        ["crash S0", "pause the leader", "partition [0] from the others", "unreliable network"];
    assert_eq!(reported_faults(&schedule, 1), of_one_group);
}
