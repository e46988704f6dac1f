//! What the report of a failed run says. Each test fails an inner test on purpose.
//!
//! A *finding* is a broken rule with its evidence, and a *hint* is a guess at the cause. The
//! *story* is the numbered list of steps that led to the failure. A failure's *specificity* ranks
//! how much it reveals, so that the most useful of several can be shown.

use std::time::Duration;

use labrpc::LinkFaults;
use labrt::sim::FailureKind;
use tester::{
    Backend, Cluster, ClusterOptions, Finding, Findings, History, Outcome, ServerName, TestOptions,
    fatal,
};

use crate::service::{Count, Delivery, Flaw, Get, counter, kv_cluster, observed_counter_cluster};
use crate::support::{assert_contains, idle_cluster, run_test, run_test_with_seed};

/// A register that keeps the largest number.
struct Largest;

impl porcupine::Model for Largest {
    type State = u64;
    type Input = u64;
    type Output = u64;

    fn init(&self) -> u64 {
        0
    }

    fn step(&self, state: &u64, input: &u64, output: Option<&u64>) -> porcupine::Step<u64> {
        match *state.max(input) {
            next if output.is_none_or(|output| *output == next) => porcupine::Step::To(next),
            _ => porcupine::Step::Illegal,
        }
    }
}

/// Runs `body` once, without the random delays of tasks, so that its times are exact.
fn simulate_without_pauses(body: impl Fn() + Send + Sync + 'static) -> Outcome {
    tester::run(Backend::Sim, 1, &TestOptions::default().without_pauses(), body)
}

/// The report of a run that fails, as the `lab` command gets it.
fn failure_of(name: &str, body: impl Fn() + Send + Sync + 'static) -> runner::Failed {
    run_test_with_seed(name, 1, body).failures.remove(0)
}

// ---- stories ----

#[test]
fn the_steps_of_a_finding_are_numbered_and_its_scenario_stands_apart() {
    let failed = failure_of("finding_with_steps", || {
        let cluster = Cluster::new(ClusterOptions::new(2).reliable(false), |_| Vec::new());
        labrt::sleep(Duration::from_secs(2));
        cluster.group(0).set_link(0, 1, LinkFaults { cut_replies: true, ..LinkFaults::default() });

        let finding = Finding::new("order", "S1 skips 4").scenario("a restart");
        let finding = finding.step(tester::run_time(), ["server-0-1"], "S1 executes 5");
        let earlier = Duration::from_secs(1);
        Findings::of_run().fail(finding.step(earlier, ["server-0-0"], "S0 executes 4"));
    });

    let first = "FAIL finding_with_steps (seed 1): S1 skips 4; this breaks the rule \"order\"";
    assert_eq!(failed.report[0], first);
    assert_eq!(failed.report[1], "test scenario: a restart");
    assert_eq!(failed.story[..2], ["how it happened:", "  1. 1.0000 s  S0 executes 4"]);
    assert!(failed.story[2].ends_with("S1 executes 5"), "{:?}", failed.story);
    let faults = "faults in force: network: delays and drops messages; S0→S1: replies are dropped";
    assert_eq!(failed.story[3..], [faults]);
}

#[test]
fn the_facts_of_a_check_make_its_story_and_leave_its_message_alone() {
    let failed = failure_of("check_with_facts", || {
        let _cluster = idle_cluster(2);
        labrt::sleep(Duration::from_secs(2));
        let facts = tester::Facts::default().nodes(["server-0-1"]);
        facts.step(Duration::from_secs(1), ["server-0-1"], "server-0-1 begins").fatal("1 is not 2")
    });

    assert_eq!(failed.cause.kind, "task panic");
    let message = "(seed 1): 1 is not 2 at tester/tests/kit/findings.rs:";
    assert!(failed.report[0].contains(message), "{:?}", failed.report);
    let story = ["how it happened:", "  1. 1.0000 s  S1 begins", "  2. 2.0000 s  1 is not 2"];
    assert_eq!(failed.story, story);
}

#[test]
fn a_panic_tells_of_the_task_that_holds_a_lock_and_of_one_that_waits_for_it() {
    let failed = failure_of("held_lock", || {
        let lock = std::sync::Arc::new(labrt::Mutex::new(()));
        for name in ["holder", "waiter", "second waiter"] {
            let lock = std::sync::Arc::clone(&lock);
            labrt::spawn_named(name, move || {
                let _guard = lock.lock();
                labrt::sleep(Duration::from_secs(60));
            });
            labrt::sleep(Duration::from_secs(2));
        }
        fatal!("no progress");
    });

    // The story has a heading, a step for each of two tasks, and the failure after 3 × 2 s.
    let [_, holder, waiter, last] = &failed.story[..] else { panic!("{:#?}", failed.story) };
    assert!(holder.contains("the task holder sleeps at "), "{holder}");
    assert!(holder.contains("; it holds the lock taken at "), "{holder}");
    assert!(waiter.contains("the task waiter waits for the lock"), "{waiter}");
    assert!(last.ends_with("6.0000 s  no progress"), "{last}");
    assert!(failed.report[0].contains("; the task holder sleeps at "), "{:?}", failed.report);
    assert_eq!(failed.specificity, runner::Specificity::Lock);
}

#[test]
fn a_task_that_outlives_its_server_is_shown_where_it_waits() {
    let failed = failure_of("leak", || {
        Cluster::new(ClusterOptions::new(1), |_| {
            labrt::spawn_named("ticker", || labrt::sleep(Duration::from_secs(60)));
            Vec::new()
        });
    });

    assert!(failed.report[0].contains("the tasks of a killed server end"), "{:?}", failed.report);
    assert!(failed.story.join("\n").contains("S0's task ticker sleeps at "), "{:?}", failed.story);
}

/// The service returns its input, which is wrong for the 3 that follows the 7.
#[test]
fn the_history_of_any_service_gets_a_story() {
    let failed = failure_of("history_with_story", || {
        let cluster = idle_cluster(1);
        let history = History::new(&cluster, Largest);
        for input in [7, 3] {
            labrt::sleep(Duration::from_secs(1));
            let _ = history.record(history.new_client(), input, Ok::<u64, ()>);
        }
        history.check();
    });

    assert_contains(&failed.story[1], "clerk 0: 7");
    assert_contains(&failed.story[1], "returns 7");
    assert_contains(&failed.story[2], "clerk 1: 3");
    assert_contains(&failed.story[2], "returns 3; this ");
}

/// The clerk has a client for each group. It loses the reply of one, and turns to the other.
#[test]
fn under_plain_cargo_test_the_story_comes_first_and_names_both_groups() {
    let judged = run_test("two_groups", || {
        let (cluster, seen) = observed_counter_cluster(1);
        cluster.make_group_start(1, 1, move |_| counter(&seen));
        let history = History::new(&cluster, Largest);
        let clients = [cluster.make_client(), cluster.make_client()];
        clients[0].set_links(&LinkFaults { cut_replies: true, ..LinkFaults::default() });

        // Both groups count the call, so it returns 2 where the model expects 1.
        let _ = history.record(history.new_client(), 1, |_| {
            let ask =
                |group: usize| clients[group].call::<Count>(ServerName::new(group as u64, 0), &());
            ask(0).or_else(|_| ask(1))
        });
        history.check();
    });

    let lines: Vec<&str> =
        judged.text.lines().skip_while(|line| !line.starts_with("FAIL")).collect();
    assert_eq!(lines[2], "  how it happened:", "{}", judged.text);
    let step =
        "2 after a reply from G1.S0; an attempt reached G0.S0, whose reply did not come back";
    assert_contains(&judged.text, step);
    assert!(!judged.text.contains("spawned at"), "{}", judged.text);
}

#[test]
fn a_client_that_repeats_a_request_until_the_time_limit_is_shown_with_the_reply() {
    let test = runner::TestId::new("repeats", "tester");
    let options = TestOptions::default().time_limit(Duration::from_secs(1));
    let mut judged = runner::judge(&test, &options, &runner::Settings::default(), || {
        let cluster = kv_cluster(Delivery::Reliable, Flaw::None);
        let client = cluster.make_client();
        let args = kvapi::GetArgs { key: "lock".to_owned() };

        // Only the first request is lost.
        client.set_links(&LinkFaults { cut_requests: true, ..LinkFaults::default() });
        loop {
            let _ = client.call::<Get>(ServerName::new(0, 0), &args);
            client.set_links(&LinkFaults::default());
            labrt::sleep(Duration::from_millis(100));
        }
    });

    let runner::Failed { report, story, .. } = judged.failures.remove(0);
    let expected = ["time limit: since 0.0 s C", " has sent Get ", " times, and got ", "NoKey"];
    assert!(expected.iter().all(|part| report[0].contains(part)), "{report:?}");
    assert!(story.iter().any(|step| step.contains("NoKey")), "{story:#?}");
}

// ---- specificity ----

#[test]
fn code_that_is_not_written_has_a_rank_of_its_own_and_no_story() {
    let failed = failure_of("unwritten", || todo!("3A"));
    assert_eq!(failed.specificity, runner::Specificity::Unwritten);
    assert!(failed.story.is_empty(), "{:?}", failed.story);
}

#[test]
fn a_failure_that_names_a_rule_or_has_steps_outranks_a_bare_check() {
    let rank = |name, body: fn()| failure_of(name, body).specificity;
    let bare = rank("bare_check", || fatal!("1 is not 2"));
    let history = rank("illegal_history", || {
        let cluster = idle_cluster(1);
        let history = History::new(&cluster, Largest);
        let _ = history.record(history.new_client(), 2, |_| Ok::<u64, ()>(1));
        history.check();
    });
    let steps = rank("finding_with_a_step", || {
        let finding = Finding::new("order", "1 is not 2").step(Duration::ZERO, ["test"], "begins");
        Findings::of_run().fail(finding)
    });

    assert!(bare < history && history < steps, "{bare:?}, {history:?}, {steps:?}");
}

// ---- findings and the verdict ----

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
    assert_eq!(lines[0], "S1 skips 4; this breaks the rule \"order\"");
    assert_eq!(lines[1], "then: S2 repeats 6; this breaks the rule \"once\"");
    assert!(lines[2].starts_with("then: the count is 3 at tester/"), "{}", lines[2]);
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
    let source = include_str!("../../../raft/core/src/consensus/durable.rs");
    assert!(source.contains("\"second vote in {}\", self.term"), "the message has changed");
    assert!(
        simulate_without_pauses(|| panic!("second vote in {}", raft::Term::new(3))).broke_safety()
    );
}

// ---- stalls, which delay tasks at their locks ----

/// Two tasks take two locks each, and a stall lasts 1 to 2 s. There must be only one: the second
/// lock is taken under the first, and the second task runs after the stalls have ended.
#[test]
fn only_tasks_of_the_folder_stall_and_only_without_a_lock() {
    let seconds_with_stalls_in = |folder| {
        let outcome = simulate_without_pauses(move || {
            let stalling = tester::stall_tasks(folder, 1, Duration::from_secs(2));
            let task = || {
                let outer = labrt::Mutex::new(());
                let inner = labrt::Mutex::new(());
                let _both = (outer.lock(), inner.lock());
            };
            let _ = labrt::spawn(task).join();
            drop(stalling);
            let _ = labrt::spawn(task).join();
        });
        outcome.time.as_secs_f64()
    };

    assert!((1.0..=2.0).contains(&seconds_with_stalls_in("tests/kit")));
    assert!(seconds_with_stalls_in("rsm/src") < 0.1);
}
