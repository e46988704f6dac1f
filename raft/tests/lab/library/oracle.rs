//! Tests of the oracle, which checks availability and the use of resources. It must find the
//! weaknesses of the paper's plain rules, and must report nothing for the usual rules in hours of
//! virtual time.

use std::time::Duration;

use raft::Tuning;
use tester::nemesis::{Fault, FaultKind, Lasting, Schedule, Target};
use tester::oracle::Budgets;
use tester::{Backend, TestOptions, lab_test};

use crate::nemesis::{under, under_with};

/// The report of a run with the paper's rules. The oracle expects the usual rules.
fn by_the_paper(kind: Lasting, seed: u64) -> String {
    let schedule = kind.schedule(seed, &[3]);
    let run = tester::run(Backend::Sim, seed, &TestOptions::default(), move || {
        under_with(&schedule, Tuning::paper(), Some(Budgets::of(&schedule)), None);
    });
    run.verdict.report().lines().next().unwrap_or_default().to_owned()
}

/// Without pre-vote, a server that receives nothing starts one election after the other.
#[test]
fn a_deaf_server_breaks_the_paper_s_election_budget() {
    let line = by_the_paper(Lasting::DeafServer, 1);
    assert!(line.contains("limit on elections exceeded"), "{line}");
    assert!(line.contains("faults in force: deafen S"), "{line}");
}

/// Without check-quorum, a leader that receives no answers continues to lead, and clients are not
/// served.
#[test]
fn a_deaf_leader_breaks_the_paper_s_availability() {
    let line = by_the_paper(Lasting::DeafLeader, 1);
    assert!(line.contains("limit on waiting time exceeded"), "{line}");
    assert!(line.contains("faults in force: deafen the leader S"), "{line}");
}

#[test]
fn nemesis_ten_minutes() {
    lasting_faults(Duration::from_secs(600));
}

#[test]
#[ignore = "endurance"]
fn nemesis_two_hours() {
    lasting_faults(Duration::from_secs(2 * 3600));
}

/// For all this time, one server receives nothing and another one has a slow disk. All rates stay
/// constant, and no queue grows.
fn lasting_faults(time: Duration) {
    let limit = time + Duration::from_secs(60);
    lab_test!(TestOptions::default().time_limit(limit), move || {
        let always = |kind| Fault { at_ms: 0, lasts_ms: time.as_millis() as u64, kind };
        let schedule = Schedule {
            duration_ms: time.as_millis() as u64,
            faults: vec![
                always(FaultKind::Deaf { who: Target::Server(0) }),
                always(FaultKind::SlowDisk {
                    who: Target::Server(1),
                    write_us: 5_000,
                    up_to_us: 200_000,
                }),
            ],
            ..Lasting::DeafServer.schedule(1, &[5])
        };
        under(&schedule, Some(limit));
    });
}
