//! Tests of the oracle, which checks availability and the use of resources. It must find the
//! weaknesses of the paper's plain rules, and must report nothing for the usual rules in hours of
//! virtual time. The usual rules add pre-vote and check-quorum to those of the Raft paper.

use std::time::Duration;

use raft::Tuning;
use tester::nemesis::{Fault, FaultKind, Lasting, Schedule, Target};
use tester::oracle::Budgets;
use tester::verdicts::Backend;
use tester::{TestOptions, lab_test};

use crate::nemesis::{self, RunOptions, run_schedule};

/// Runs three servers with the paper's rules under a fault that never heals, and returns the first
/// line of the report. The oracle expects the usual rules, so the run should fail.
fn failure_with_paper_rules(kind: Lasting) -> String {
    let seed = 1;
    let schedule = kind.schedule(seed, &[3]);
    let run = tester::verdicts::run(Backend::Sim, seed, &TestOptions::default(), move || {
        let options = RunOptions { budgets: Some(Budgets::of(&schedule)), ..RunOptions::default() };
        nemesis::run(&schedule, Tuning::paper(), options);
    });
    run.verdict.report().lines().next().unwrap_or_default().to_owned()
}

/// Without pre-vote, a server that receives nothing starts one election after the other.
#[test]
fn a_deaf_server_breaks_the_paper_s_election_budget() {
    let line = failure_with_paper_rules(Lasting::DeafServer);
    assert!(line.contains("limit on elections exceeded"), "{line}");
    assert!(line.contains("faults in force: deafen S"), "{line}");
}

/// Without check-quorum, a leader that receives no answers continues to lead, and clients are not
/// served.
#[test]
fn a_deaf_leader_breaks_the_paper_s_availability() {
    let line = failure_with_paper_rules(Lasting::DeafLeader);
    assert!(line.contains("limit on waiting time exceeded"), "{line}");
    assert!(line.contains("faults in force: deafen the leader S"), "{line}");
}

/// With the usual rules, the oracle has no complaint about faults that last for a long time.
#[test]
fn nemesis_ten_minutes() {
    run_with_lasting_faults(Duration::from_mins(10));
}

/// The same for long enough to show a slow leak.
#[test]
#[ignore = "endurance"]
fn nemesis_two_hours() {
    run_with_lasting_faults(Duration::from_hours(2));
}

/// For all this time, one server receives nothing and another one has a slow disk. All rates stay
/// constant, and no queue grows.
fn run_with_lasting_faults(time: Duration) {
    // The extra minute is for the checks after the faults.
    let limit = time + Duration::from_mins(1);
    lab_test!(TestOptions::default().time_limit(limit), move || {
        let permanent = |kind| Fault { at_ms: 0, lasts_ms: time.as_millis() as u64, kind };
        let schedule = Schedule {
            duration_ms: time.as_millis() as u64,
            faults: vec![
                permanent(FaultKind::Deaf { who: Target::Server(0) }),
                permanent(FaultKind::SlowDisk {
                    who: Target::Server(1),
                    write_us: 5_000,
                    up_to_us: 200_000,
                }),
            ],
            // The rest, such as the clients, is that of a schedule with seed 1 and five servers.
            ..Lasting::DeafServer.schedule(1, &[5])
        };
        run_schedule(&schedule, Some(limit));
    });
}
