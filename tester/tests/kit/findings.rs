//! Findings and hints in reports, and stalls.

use std::time::Duration;

use labrt::sim::FailureKind;
use tester::{Backend, Finding, Findings, Outcome, TestOptions, fatal};

fn simulate(body: impl Fn() + Send + Sync + 'static) -> Outcome {
    tester::run(Backend::Sim, 1, &TestOptions::default().without_pauses(), body)
}

#[test]
fn the_first_finding_leads_the_report_and_the_kind_of_failure_stays() {
    let outcome = simulate(|| {
        let findings = Findings::of_run();
        findings.record(Finding::new("order", "S1 skips 4").hint("is it restored?"));
        findings.record(Finding::new("order", "S1 skips 5"));
        findings.record(Finding::new("once", "S2 repeats 6"));
        findings.hint("is it saved?");
        fatal!("the count is 3\nhint: is it counted?");
    });
    assert_eq!(outcome.kind, Some(FailureKind::TaskPanic));
    let lines: Vec<&str> = outcome.verdict.report().lines().collect();
    assert_eq!(lines[..2], ["order: S1 skips 4", "then: once: S2 repeats 6"]);
    assert!(lines[2].starts_with("then: task panic") && lines[2].contains("is 3 at tester/"));
    let hints = ["hint: is it restored?", "hint: is it saved?", "hint: is it counted?"];
    assert_eq!(lines[lines.len() - 3..], hints);
}

#[test]
fn a_finding_of_a_passing_run_is_a_warning() {
    let outcome = simulate(|| {
        Findings::of_run().record(Finding::new("order", "S1 skips 4"));
        Findings::of_run().hint("is it saved?");
    });
    assert!(outcome.verdict.is_pass());
    assert_eq!(outcome.output, "warning: order: S1 skips 4\n");
}

#[test]
fn a_finding_that_ends_the_run_is_reported_once() {
    for backend in [Backend::Sim, Backend::Threads] {
        let outcome = tester::run(backend, 1, &TestOptions::default(), || {
            Findings::of_run().fail(Finding::new("order", "S1 skips 4"));
        });
        let report = outcome.verdict.report();
        assert!(report.starts_with("invariant broken"), "{report}");
        assert_eq!(report.matches("order: S1 skips 4").count(), 1, "{report}");
    }
}

#[test]
fn only_tasks_of_the_folder_stall_and_only_without_a_lock() {
    let locks_twice = |folder| {
        let outcome = simulate(move || {
            let stalling = tester::stall_tasks(folder, 1, Duration::from_secs(2));
            let task = || {
                let (outer, inner) = (labrt::Mutex::new(()), labrt::Mutex::new(()));
                let _both = (outer.lock(), inner.lock());
            };
            let _ = labrt::spawn(task).join();
            drop(stalling);
            let _ = labrt::spawn(task).join();
        });
        outcome.time.as_secs_f64()
    };
    assert!((1.0..=2.0).contains(&locks_twice("tests/kit")));
    assert!(locks_twice("rsm/src") < 0.1);
}
