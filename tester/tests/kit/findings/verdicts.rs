//! How findings affect the verdict of a run.
//!
//! A *finding* is a broken rule with its evidence, and a *hint* is a guess at the cause. A test has
//! three ways to report a finding:
//!
//! - `record` lets the run go on. If it passes, the finding is only a warning.
//! - `record_violation` lets the run go on too, but it can no longer pass.
//! - `fail` ends the run.

use labrt::sim::FailureKind;
use tester::{Backend, Finding, Findings, TestOptions, fatal};

use crate::support::{idle_cluster, simulate_without_pauses};

#[test]
fn the_first_finding_leads_the_report_and_the_kind_of_failure_stays() {
    let outcome = simulate_without_pauses(|| {
        let findings = Findings::of_run();
        findings.record(Finding::new("order", "S1 skips 4").hint("is it restored?"));
        findings.record(Finding::new("order", "S1 skips 5"));
        findings.record(Finding::new("once", "S2 repeats 6"));
        findings.hint("is it saved?");
        findings.hint_unless_explained("is it sent?");
        fatal!("the count is 3\nhint: is it counted?");
    });

    assert_eq!(outcome.kind, Some(FailureKind::TaskPanic));
    let lines: Vec<&str> = outcome.verdict.report().lines().collect();

    // Only the first finding of each rule is shown, and the failed check follows them.
    let [order, once, check, ..] = lines[..] else { panic!("{lines:#?}") };
    assert_eq!(order, "S1 skips 4; this breaks the rule \"order\"");
    assert_eq!(once, "then: S2 repeats 6; this breaks the rule \"once\"");
    assert!(check.starts_with("then: the count is 3 at tester/"), "{check}");

    // The hint "is it sent?" is left out, because a broken rule explains the failure.
    let hints = ["hint: is it restored?", "hint: is it saved?", "hint: is it counted?"];
    assert_eq!(lines[lines.len() - 3..], hints);
}

#[test]
fn a_finding_of_a_passing_run_is_a_warning() {
    let outcome = simulate_without_pauses(|| {
        Findings::of_run().record(Finding::new("order", "S1 skips 4"));
        Findings::of_run().hint("is it saved?");
    });
    assert!(outcome.verdict.is_pass());
    assert_eq!(outcome.output, "warning: S1 skips 4; this breaks the rule \"order\"\n");
}

#[test]
fn a_run_that_has_broken_a_safety_rule_goes_on_but_does_not_pass() {
    for backend in [Backend::Sim, Backend::Threads] {
        let outcome = tester::run(backend, 1, &TestOptions::default(), || {
            Findings::of_run().record_violation(Finding::new("order", "S1 skips 4"));
            runner::current().line("all checks pass");
            idle_cluster(1).end(); // prints no "Passed"
        });
        assert_eq!(outcome.verdict.report(), "S1 skips 4; this breaks the rule \"order\"");
        assert_eq!(outcome.cause.unwrap().to_string(), "invariant broken: order");
        assert_eq!(outcome.output, "all checks pass\n");
    }
}

#[test]
fn a_finding_that_ends_the_run_is_reported_once() {
    for backend in [Backend::Sim, Backend::Threads] {
        let outcome = tester::run(backend, 1, &TestOptions::default(), || {
            Findings::of_run().fail(Finding::new("order", "S1 skips 4"));
        });
        let report = outcome.verdict.report();
        assert!(report.starts_with("S1 skips 4; this breaks the rule \"order\""), "{report}");
        assert_eq!(report.matches("S1 skips 4").count(), 1, "{report}");
    }
}

/// The grader and the tests of other people's Rafts read this from the record of a run.
#[test]
fn a_failure_says_whether_it_concerns_safety() {
    let broke_safety = |body: fn()| simulate_without_pauses(body).broke_safety();
    fn finding() -> Finding {
        Finding::new("order", "S1 skips 4")
    }

    // What counts is how the test fails, and not the words of its message.
    assert!(broke_safety(|| Findings::of_run().fail(finding())));
    assert!(broke_safety(|| labrt::sim::broken("election safety", "T3 has a second leader")));
    assert!(broke_safety(|| tester::violation!("any words")));
    assert!(broke_safety(|| tester::kv::append::check_appends(0, "x 0 1 y", 2)));

    assert!(!broke_safety(|| ()));
    assert!(!broke_safety(|| Findings::of_run().fail(finding().not_safety())));
    assert!(!broke_safety(|| fatal!("term 3 has two leaders, and is not linearizable")));
    // A finding that the run survives does not decide about a later failure.
    assert!(!broke_safety(|| {
        Findings::of_run().record_violation(finding());
        fatal!("no leader")
    }));
}

/// The runner recognises this panic by its message, so Raft must keep that message.
#[test]
fn the_assertion_against_a_second_vote_concerns_safety() {
    let source = include_str!("../../../../raft/core/src/consensus/durable.rs");
    assert!(source.contains("\"second vote in {}\", self.term"), "the message has changed");
    assert!(
        simulate_without_pauses(|| panic!("second vote in {}", raft::Term::new(3))).broke_safety()
    );
}
