//! Tests the failure reports that the test framework writes for the example services. A service of
//! your own needs nothing like this.
//!
//! A *story* is the part of a failure report that lists the steps that led to the failure.
//! `audit_stories(seeds, moments, test)` interrupts correct runs at random moments, and checks the
//! stories that a failure there would get. Since the services are correct, no story may accuse
//! them of a mistake.

use std::fmt::Debug;
use std::time::Duration;

use labrt::random_range;
use porcupine::{Model, Step};
use rsm::exactly_once::Service;
use service_tester::{Harness, Replica, Setup};
use shardbank::client::{deposit, move_shard};
use shardbank::machine::{Bank, Deposit, SHARDS};
use tester::nemesis::{self, Limits, Schedule};
use tester::{History, TestOptions, lab_test};

/// A model that accepts every answer except this one. Requests and answers are texts.
struct AcceptAllBut(&'static str);

/// No service gives this answer, so the model accepts every history.
const ACCEPT_ALL: AcceptAllBut = AcceptAllBut("nothing");

impl Model for AcceptAllBut {
    type State = ();
    type Input = String;
    type Output = String;

    fn init(&self) {}

    fn step(&self, (): &(), _: &String, answer: Option<&String>) -> Step<()> {
        let AcceptAllBut(rejected) = self;
        if answer.is_some_and(|answer| answer == rejected) {
            Step::Illegal
        } else {
            Step::Unchanged
        }
    }
}

// ---- stories of correct runs -------------------------------------------------------------------

/// Draws the faults and the number of clients of a run.
fn draw_schedule() -> Schedule {
    let mut limits = Limits::harsh().client_duplicates(true);
    limits.servers = vec![3]; // small groups and few clients keep the runs short
    limits.crowds = false;
    nemesis::schedule(&limits)
}

/// Lets the clients of a schedule send random requests to a service of one group.
fn run_clients<S: Replica<Machine: Service>>(
    schedule: &Schedule,
    harness: &Harness<S>,
    draw_request: fn() -> <S::Machine as rsm::StateMachine>::Request,
) where
    <S::Machine as rsm::StateMachine>::Request: Debug,
{
    let history = History::new(harness.cluster(), ACCEPT_ALL);
    harness.run(schedule, || {
        let history = history.clone();
        let client_id = history.new_client();
        let clerks = harness.flaky_clerks();
        move || {
            let request = draw_request();
            let text = format!("{request:?}");
            let call = |_| clerks[0].call(request).map(|_| "done".into());
            let _ = history.record(client_id, text, call);
        }
    });
}

/// A correct run of the counter service under faults.
fn run_tally() {
    use tally::machine::{Request, Tally};
    lab_test!(|| {
        let schedule = draw_schedule();
        let add = || Request::Add { name: "apples".to_owned(), amount: random_range(1..9) };
        run_clients(&schedule, &Harness::plain(&schedule, |_| Tally::default()), add);
    });
}

/// A correct run of the job queue under faults.
fn run_jobs() {
    use jobs::machine::{Jobs, Request};
    lab_test!(|| {
        let schedule = draw_schedule();
        let request = || match random_range(0..2) {
            0 => Request::Put { body: "a job".to_owned() },
            _ => Request::Take { hide_ms: 500 },
        };
        run_clients(&schedule, &Harness::timed(&schedule, |_| Jobs::default()), request);
    });
}

/// A correct run of the bank under faults, while its shards move between two groups.
fn run_shardbank() {
    lab_test!(|| {
        let schedule = draw_schedule();
        let harness = Harness::with_queries(Setup::from(&schedule).groups(2), |_| Bank::default());
        for shard in 0..SHARDS {
            move_shard(&harness.clerks(), shard, 0).unwrap();
        }
        harness.repeat(|groups| move_shard(groups, random_range(0..SHARDS), random_range(0..2)));

        let history = History::new(harness.cluster(), ACCEPT_ALL);
        harness.run(&schedule, || {
            let history = history.clone();
            let client_id = history.new_client();
            let groups = harness.flaky_clerks();
            move || {
                let request = Deposit { account: random_range(0..SHARDS), amount: 1 };
                let text = format!("{request:?}");
                let _ = history.record(client_id, text, |_| {
                    deposit(&groups, request).map(|balance| balance.to_string())
                });
            }
        });
        harness.end();
    });
}

#[test]
fn a_correct_service_is_never_accused() {
    let seeds = 1;
    let moments_per_run = 2;
    runner::audit_stories(seeds, moments_per_run, run_shardbank);
}

#[test]
#[ignore = "endurance"]
fn many_runs_of_the_example_services_are_never_accused() {
    let seeds = 10;
    let moments_per_run = 8;
    for test in [run_tally, run_jobs, run_shardbank] {
        runner::audit_stories(seeds, moments_per_run, test);
    }
}

// ---- the story of a failure --------------------------------------------------------------------

/// Runs `body` as a test that fails, and returns all that it prints.
fn failure_report(name: &str, body: impl Fn() + Send + Sync + 'static) -> String {
    let test = runner::TestId::new(name, "shardbank");
    runner::judge(&test, &TestOptions::default(), &runner::Settings::default(), body).text
}

/// The steps of a report's story. Each line has the form `3. 4.2769 s  clerk 4: …`.
fn story_steps(report: &str) -> Vec<&str> {
    let story = report.split("the last requests that changed").next().unwrap();
    story.lines().filter_map(|line| line.split_once(" s  ")).map(|(_time, step)| step).collect()
}

/// A failing run with one recorded deposit, which pauses before it sends anything. Meanwhile, the
/// servers elect their leaders and the account moves, so group 0 refuses it and group 1 answers.
fn deposit_into_moved_account() {
    let harness = Harness::with_queries(Setup::from(3).groups(2), |_| Bank::default());
    // The model rejects the correct balance, so that there is a report.
    let history = History::new(harness.cluster(), AcceptAllBut("7"));
    let groups = harness.clerks();

    // Shard 0 is created in group 0, and moves to group 1 during the pause.
    let movers = harness.clerks();
    let moving = tester::spawn(move || [0, 1].map(|to| move_shard(&movers, 0, to).unwrap()));
    let _ = history.record(history.new_client(), "deposit".to_owned(), |_| {
        labrt::sleep(Duration::from_secs(2));
        deposit(&groups, Deposit { account: 0, amount: 7 }).map(|balance| balance.to_string())
    });
    moving.join().unwrap();
    history.check();
}

#[test]
fn a_story_has_the_moves_and_gives_no_call_of_the_test_to_a_server() {
    let report = failure_report("moved_account", deposit_into_moved_account);
    let steps = story_steps(&report);

    // The story ends with the deposit, and credits the reply to a server of group 1.
    let last = steps.last().unwrap();
    assert!(last.starts_with("clerk 0: \"deposit\"") && last.contains("from G1.S"), "{report}");

    // It shows the move that has brought the account there.
    assert!(steps.iter().any(|step| step.contains("Install")), "{report}");

    // Going on to the next group is correct, so the story has no step for sending the request.
    assert!(!steps.iter().any(|step| step.starts_with("clerk 0 sends")), "{report}");
}
