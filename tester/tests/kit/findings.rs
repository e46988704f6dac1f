//! What the report of a failed run says. Each test fails an inner test on purpose.
//!
//! A *finding* is a broken rule with its evidence, and a *hint* is a guess at the cause. The
//! *story* is the numbered list of steps that led to the failure. A failure's *specificity* ranks
//! how much it reveals, so that the most useful of several can be shown.

mod verdicts;

use std::sync::Arc;
use std::time::Duration;

use labrpc::LinkFaults;
use tester::safety::{Finding, Findings};
use tester::{Cluster, ClusterOptions, History, ServerName, TestOptions, fatal};

use crate::service::{
    Count, Delivery, Flaw, Get, counter_server, kv_cluster, observed_counter_cluster,
};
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

/// Records a call by a new client, which sends `input` to the register and gets `output`.
fn record_call(history: &History<Largest>, input: u64, output: u64) {
    let _ = history.record(history.new_client(), input, |_| Ok::<u64, ()>(output));
}

/// The report of a run that fails, as the `lab` command gets it. Its `report` and `story` are lists
/// of lines, and `report[0]` sums up the failure.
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

        // The steps are added out of order, so the story must sort them.
        let finding = Finding::new("order", "S1 skips 4")
            .scenario("a restart")
            .step(tester::timeline::run_time(), ["server-0-1"], "S1 executes 5")
            .step(Duration::from_secs(1), ["server-0-0"], "S0 executes 4");
        Findings::of_run().fail(finding);
    });

    let summary = "FAIL finding_with_steps (seed 1): S1 skips 4; this breaks the rule \"order\"";
    assert_eq!(failed.report[..2], [summary, "test scenario: a restart"]);

    let [heading, first, second, faults] = &failed.story[..] else { panic!("{:#?}", failed.story) };
    assert_eq!(heading, "how it happened:");
    assert_eq!(first, "  1. 1.0000 s  S0 executes 4");
    assert!(second.ends_with("S1 executes 5"), "{second}");
    assert_eq!(
        faults,
        "faults in force: network: delays and drops messages; S0→S1: replies are dropped"
    );
}

/// `Facts` attach steps to an ordinary failed check, which names no rule.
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
        let lock = Arc::new(labrt::Mutex::new(()));
        for name in ["holder", "waiter", "second waiter"] {
            let lock = Arc::clone(&lock);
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
            record_call(&history, input, input);
        }
        history.check();
    });

    let [_heading, right, wrong, ..] = &failed.story[..] else { panic!("{:#?}", failed.story) };
    assert_contains(right, "clerk 0: 7");
    assert_contains(right, "returns 7");
    assert_contains(wrong, "clerk 1: 3");
    assert_contains(wrong, "returns 3; this ");
}

#[test]
fn the_story_of_a_history_ends_with_the_state_in_which_the_answer_is_illegal() {
    let failed = failure_of("illegal_in_state", || {
        let history = History::new(&idle_cluster(1), Largest);
        record_call(&history, 7, 7);
        record_call(&history, 3, 3);
        history.check();
    });

    let [.., stuck, state] = &failed.story[..] else { panic!("{:#?}", failed.story) };
    assert_contains(stuck, "No order gets past [");
    assert_contains(stuck, "client 1: 3");
    assert_contains(state, "illegal in state 7, after 1 of 2 operations");
}

#[test]
fn the_checker_is_quoted_even_if_the_first_answer_is_wrong() {
    let failed = failure_of("illegal_at_once", || {
        let history = History::new(&idle_cluster(1), Largest);
        record_call(&history, 2, 1);
        history.check();
    });

    assert_contains(&failed.story.join("\n"), "One operation cannot be explained");
}

/// The clerk has a client for each group. It loses the reply of one, and turns to the other.
#[test]
fn under_plain_cargo_test_the_story_comes_first_and_names_both_groups() {
    let judged = run_test("two_groups", || {
        let (cluster, probe) = observed_counter_cluster(1);
        cluster.make_group_start(1, 1, move |_| counter_server(&probe));
        let history = History::new(&cluster, Largest);
        let clients = [cluster.make_client(), cluster.make_client()];
        clients[0].set_links(&LinkFaults { cut_replies: true, ..LinkFaults::default() });

        // Both groups count the call, so it returns 2 where the model expects 1.
        let ask = |gid: u64| clients[gid as usize].call::<Count>(ServerName::new(gid, 0), &());
        let _ = history.record(history.new_client(), 1, |_| ask(0).or_else(|_| ask(1)));
        history.check();
    });

    // The story begins on the third line of the report.
    let mut report = judged.text.lines().skip_while(|line| !line.starts_with("FAIL"));
    assert_eq!(report.nth(2), Some("  how it happened:"), "{}", judged.text);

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
    let history = rank("ranked_history", || {
        let cluster = idle_cluster(1);
        let history = History::new(&cluster, Largest);
        record_call(&history, 2, 1);
        history.check();
    });
    let steps = rank("finding_with_a_step", || {
        let finding = Finding::new("order", "1 is not 2").step(Duration::ZERO, ["test"], "begins");
        Findings::of_run().fail(finding)
    });

    assert!(bare < history && history < steps, "{bare:?}, {history:?}, {steps:?}");
}
