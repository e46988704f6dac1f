//! Findings and hints in reports, and stalls.

use std::time::Duration;

use labrpc::LinkFaults;
use labrt::sim::FailureKind;
use tester::ServerName;
use tester::{
    Backend, Cluster, ClusterOptions, Finding, Findings, History, Outcome, TestOptions, fatal,
};

use super::service::{Count, Flaw, Get, counter, counter_cluster, kv_cluster};

fn simulate(body: impl Fn() + Send + Sync + 'static) -> Outcome {
    tester::run(Backend::Sim, 1, &TestOptions::default().without_pauses(), body)
}

/// The report of a run that fails, as the `lab` command gets it.
fn failure(name: &str, body: impl Fn() + Send + Sync + 'static) -> runner::Failed {
    let mut settings = runner::Settings::default();
    settings.seed = Some(1);
    let test = runner::TestId::new(name, "tester");
    runner::judge(&test, &TestOptions::default(), &settings, body).failures.remove(0)
}

#[test]
fn the_steps_of_a_finding_are_numbered_and_its_scenario_stands_apart() {
    let failed = failure("finding_with_steps", || {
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
fn a_panic_tells_of_the_task_that_holds_a_lock_and_of_one_that_waits_for_it() {
    let failed = failure("held_lock", || {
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
    let [_, holder, waiter, last] = &failed.story[..] else { panic!("{:#?}", failed.story) };
    assert!(holder.contains("the task holder sleeps at "), "{holder}");
    assert!(holder.contains("; it holds the lock taken at "), "{holder}");
    assert!(waiter.contains("the task waiter waits for the lock"), "{waiter}");
    assert!(last.ends_with("6.0000 s  no progress"), "{last}");
    assert!(failed.report[0].contains("; the task holder sleeps at "), "{:?}", failed.report);
    assert_eq!(failed.specificity, runner::Specificity::Lock);
}

#[test]
fn the_facts_of_a_check_make_its_story_and_leave_its_message_alone() {
    let failed = failure("check_with_facts", || {
        let _cluster = Cluster::new(ClusterOptions::new(2), |_| Vec::new());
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
fn code_that_is_not_written_has_a_rank_of_its_own_and_no_story() {
    let failed = failure("unwritten", || todo!("3A"));
    assert_eq!(failed.specificity, runner::Specificity::Unwritten);
    assert!(failed.story.is_empty(), "{:?}", failed.story);
}

#[test]
fn a_failure_that_names_a_rule_or_has_steps_outranks_a_bare_check() {
    let rank = |name, body: fn()| failure(name, body).specificity;
    let bare = rank("bare_check", || fatal!("1 is not 2"));
    let history = rank("illegal_history", || {
        let cluster = Cluster::new(ClusterOptions::new(1), |_| Vec::new());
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

#[test]
fn a_task_that_outlives_its_server_is_shown_where_it_waits() {
    let failed = failure("leak", || {
        Cluster::new(ClusterOptions::new(1), |_| {
            labrt::spawn_named("ticker", || labrt::sleep(Duration::from_secs(60)));
            Vec::new()
        });
    });
    assert!(failed.report[0].contains("the tasks of a killed server end"), "{:?}", failed.report);
    assert!(failed.story.join("\n").contains("S0's task ticker sleeps at "), "{:?}", failed.story);
}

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

#[test]
fn the_history_of_any_service_gets_a_story() {
    let failed = failure("history_with_story", || {
        let cluster = Cluster::new(ClusterOptions::new(1), |_| Vec::new());
        let history = History::new(&cluster, Largest);
        for input in [7, 3] {
            labrt::sleep(Duration::from_secs(1));
            let _ = history.record(history.new_client(), input, Ok::<u64, ()>);
        }
        history.check();
    });
    let has =
        |line: usize, parts: [&str; 2]| parts.iter().all(|it| failed.story[line].contains(it));
    assert!(has(1, ["clerk 0: 7", "returns 7"]), "{:?}", failed.story);
    assert!(has(2, ["clerk 1: 3", "returns 3; this "]), "{:?}", failed.story);
}

/// The clerk has a client for each group. It loses the reply of one, and turns to the other.
#[test]
fn under_plain_cargo_test_the_story_comes_first_and_names_both_groups() {
    let (test, settings) = (runner::TestId::new("two_groups", "tester"), Default::default());
    let judged = runner::judge(&test, &TestOptions::default(), &settings, || {
        let (cluster, seen) = counter_cluster(1);
        cluster.make_group_start(1, 1, move |_| counter(&seen));
        let (history, clients) =
            (History::new(&cluster, Largest), [0, 1].map(|_| cluster.make_client()));
        clients[0].set_links(&LinkFaults { cut_replies: true, ..LinkFaults::default() });
        let _ = history.record(history.new_client(), 1, |_| {
            let ask =
                |group: usize| clients[group].call::<Count>(ServerName::new(group as u64, 0), &());
            ask(0).or_else(|_| ask(1))
        });
        history.check();
    });
    let lines: Vec<&str> = judged.text.lines().skip_while(|it| !it.starts_with("FAIL")).collect();
    assert_eq!(lines[2], "  how it happened:", "{}", judged.text);
    let step =
        "2 after a reply from G1.S0; an attempt reached G0.S0, whose reply did not come back";
    assert!(judged.text.contains(step), "{}", judged.text);
    assert!(!judged.text.contains("spawned at"), "{}", judged.text);
}

#[test]
fn a_client_that_repeats_a_request_until_the_time_limit_is_shown_with_the_reply() {
    let (test, settings) = (runner::TestId::new("repeats", "tester"), Default::default());
    let options = TestOptions::default().time_limit(Duration::from_secs(1));
    let mut judged = runner::judge(&test, &options, &settings, || {
        let cluster = kv_cluster(true, Flaw::None);
        let (client, args) = (cluster.make_client(), kvapi::GetArgs { key: "lock".to_owned() });
        client.set_links(&LinkFaults { cut_requests: true, ..LinkFaults::default() });
        loop {
            let _ = client.call::<Get>(ServerName::new(0, 0), &args);
            client.set_links(&LinkFaults::default());
            labrt::sleep(Duration::from_millis(100));
        }
    });
    let runner::Failed { report, story, .. } = judged.failures.remove(0);
    let said = ["time limit: since 0.0 s C", " has sent Get ", " times, and got ", "NoKey"];
    assert!(said.iter().all(|part| report[0].contains(part)), "{report:?}");
    assert!(story.iter().any(|step| step.contains("NoKey")), "{story:#?}");
}

#[test]
fn the_first_finding_leads_the_report_and_the_kind_of_failure_stays() {
    let outcome = simulate(|| {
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
    let outcome = simulate(|| {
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
            Cluster::new(ClusterOptions::new(1), |_| Vec::new()).end(); // prints no "Passed"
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

/// The grader and the tests of other people's Rafts read this from the record of a run.
#[test]
fn a_failure_says_whether_it_concerns_safety() {
    let broke_safety = |body: fn()| simulate(body).broke_safety();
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

#[test]
fn the_assertion_against_a_second_vote_concerns_safety() {
    let source = include_str!("../../../raft/core/src/consensus/durable.rs");
    assert!(source.contains("\"second vote in {}\", self.term"), "runner knows it by its words");
    assert!(simulate(|| panic!("second vote in {}", raft::Term::new(3))).broke_safety());
}
