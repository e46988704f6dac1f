//! How findings affect the verdict of a run.
//!
//! A *finding* is a broken rule with its evidence, and a *hint* is a guess at the cause. A test has
//! four ways to report a finding:
//!
//! - `warn` lets the run go on, and has no part in the explanation of a failure.
//! - `record` lets the run go on. If it passes, the finding is only a warning.
//! - `record_violation` lets the run go on too, but it can no longer pass.
//! - `fail` ends the run.

use std::time::Duration;

use labrt::sim::FailureKind;
use tester::safety::{Finding, Findings};
use tester::verdicts::{Backend, Outcome};
use tester::{Cluster, ClusterOptions, TestOptions, fatal};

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

fn slow_clerk() -> Finding {
    Finding::new("pace", "the clerk is slow").not_safety().hint("does it sleep?")
}

#[test]
fn a_warning_follows_the_report_of_a_failure_and_its_hints() {
    let outcome = simulate_without_pauses(|| {
        let findings = Findings::of_run();
        findings.warn(slow_clerk());
        findings.warn(slow_clerk());
        findings.hint_unless_explained("is it sent?");
        fatal!("the count is 3");
    });

    let lines: Vec<&str> = outcome.verdict.report().lines().collect();
    assert!(lines[0].starts_with("the count is 3 at "), "{lines:#?}");
    let warning = "warning: the clerk is slow; this breaks the rule \"pace\"";
    assert_eq!(lines[lines.len() - 2..], ["hint: is it sent?", warning]);
}

#[test]
fn a_violation_of_safety_leads_an_earlier_finding_about_progress() {
    let violations: [fn(); 2] = [
        || Findings::of_run().record_violation(Finding::new("order", "S1 skips 4")),
        || Findings::of_run().fail(Finding::new("order", "S1 skips 4")),
    ];
    for violate in violations {
        let outcome = simulate_without_pauses(move || {
            Findings::of_run().record_violation(slow_clerk());
            violate();
        });
        let report = outcome.verdict.report();
        assert!(report.starts_with("S1 skips 4") && report.contains("\nwarning: the"), "{report}");
    }
}

fn run_as_provided_test(body: fn()) -> Outcome {
    tester::verdicts::run(Backend::Sim, 1, &TestOptions::default().lenient(), body)
}

#[test]
fn a_provided_test_fails_only_for_safety_and_for_the_rules_that_it_is_about() {
    fn break_pace() {
        Findings::of_run().record_violation(slow_clerk());
    }
    assert!(!simulate_without_pauses(break_pace).verdict.is_pass(), "a user's test is strict");

    let tolerated = run_as_provided_test(|| {
        Findings::of_run().enforce("another rule");
        break_pace();
    });
    assert!(tolerated.verdict.is_pass() && tolerated.output.starts_with("warning: the clerk"));

    let enforced = run_as_provided_test(|| {
        Findings::of_run().enforce("pace");
        break_pace();
    });
    assert!(!enforced.verdict.is_pass() && !enforced.broke_safety());

    let violated = run_as_provided_test(|| {
        Findings::of_run().record_violation(Finding::new("order", "S1 skips 4"));
    });
    assert!(violated.broke_safety());
}

#[test]
fn a_provided_test_waits_for_a_leak_once_and_fails_only_if_it_forbids_leaks() {
    fn leak_in_three_clusters() {
        for _ in 0..3 {
            let cluster = Cluster::new(ClusterOptions::new(1), |_| {
                labrt::spawn_named("ticker", || labrt::sleep(Duration::from_secs(1000)));
                Vec::new()
            });
            cluster.cleanup();
        }
    }

    let tolerated = run_as_provided_test(leak_in_three_clusters);
    assert!(tolerated.verdict.is_pass(), "{}", tolerated.verdict.report());
    assert_eq!(tolerated.output.matches("warning: 10 s after the kill").count(), 1);
    assert!(tolerated.time < Duration::from_secs(15), "{:?}", tolerated.time);

    let forbidden = run_as_provided_test(|| {
        tester::forbid_leaks();
        leak_in_three_clusters();
    });
    assert!(forbidden.verdict.report().starts_with("10 s after the kill"));
    assert!(!forbidden.broke_safety());
}

#[test]
fn a_run_that_has_broken_a_safety_rule_goes_on_but_does_not_pass() {
    for backend in [Backend::Sim, Backend::Threads] {
        let outcome = tester::verdicts::run(backend, 1, &TestOptions::default(), || {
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
        let outcome = tester::verdicts::run(backend, 1, &TestOptions::default(), || {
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
    assert!(broke_safety(|| tester::safety::violation!("any words")));
    assert!(broke_safety(|| tester::kv::append::check_appends(0, "x 0 1 y", 2)));

    assert!(!broke_safety(|| ()));
    assert!(!broke_safety(|| Findings::of_run().fail(finding().not_safety())));
    assert!(!broke_safety(|| fatal!("term 3 has two leaders, and is not linearizable")));

    // A recorded violation counts however the run ends, if its rule concerns safety.
    assert!(broke_safety(|| Findings::of_run().record_violation(finding())));
    assert!(!broke_safety(|| Findings::of_run().record_violation(slow_clerk())));
    assert!(broke_safety(|| {
        Findings::of_run().record_violation(slow_clerk());
        Findings::of_run().record_violation(finding());
        Findings::of_run().fail(slow_clerk())
    }));
    assert!(!broke_safety(|| {
        Findings::of_run().record(finding());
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
