//! Runs of real processes on this machine, under faults, checked by porcupine.
//!
//! Each run starts three servers with their own data directories. Clients use them during faults,
//! and the recorded history is then checked. A history that porcupine cannot decide fails the test.
//! As in the simulation, the faults are a schedule that is generated from a seed. A real run cannot
//! be repeated exactly. So a failure prints two commands: one executes the same schedule again, and
//! the other one executes it in the simulation under 1,000 seeds, where every failure can be
//! repeated.
//!
//! | variable | effect |
//! |---|---|
//! | `CLUSTER_RUNS=n` | the number of runs |
//! | `CLUSTER_MINUTES=n` | runs for a time instead (`make torture`) |
//! | `CLUSTER_SEED=n` | the first seed |
//! | `CLUSTER_FAULTS=crash,pause` | only these kinds of faults |
//! | `CLUSTER_SCHEDULE=file` | this schedule in all runs |
//! | `CLUSTER_JOBS=n` | so many runs at the same time; default: as many as processors |

#[path = "../model/mod.rs"]
mod model;
#[path = "../redis/mod.rs"]
mod redis;

mod backups;
mod clients;
mod directories;
mod disks;
mod disturbed;
mod elections;
mod environment;
mod fixed_ports;
mod identity;
mod manual;
mod manual_machines;
mod manual_pages;
mod members;
mod mistakes;
mod names;
mod namespaces;
mod planted;
mod power;
mod processes;
mod protocols;
mod schedule;
mod secure;
mod writers;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use labrt::Mutex;
use porcupine::{Budget, Options, Verdict, check_operations};
use processes::{Cluster, Program};
use schedule::runs_to_cover;
use tester::nemesis::Schedule;

/// The number of concurrent clients.
const CLIENTS: usize = 5;

/// The number in an environment variable.
fn number_from_env(name: &str) -> Option<u64> {
    let text = std::env::var(name).ok()?;
    Some(text.parse().unwrap_or_else(|_| panic!("{name} must be a number, not {text:?}")))
}

fn schedule_from_env() -> Option<Schedule> {
    let path = std::env::var("CLUSTER_SCHEDULE").ok()?;
    let text = std::fs::read_to_string(&path).unwrap_or_else(|error| panic!("{path}: {error}"));
    Some(Schedule::from_json(&text).unwrap_or_else(|error| panic!("{path}: {error}")))
}

/// The kinds of faults that `CLUSTER_FAULTS` names, or all of them if it is not set.
fn fault_kinds_from_env() -> Vec<&'static str> {
    let chosen = std::env::var("CLUSTER_FAULTS").ok();
    let mut kinds = schedule::KINDS.to_vec();
    if let Some(names) = &chosen {
        kinds.retain(|kind| names.split(',').any(|name| name == *kind));
    }
    assert!(!kinds.is_empty(), "CLUSTER_FAULTS={chosen:?} selects none of {:?}", schedule::KINDS);
    kinds
}

/// The combined results of all runs.
#[derive(Default)]
struct Total {
    /// The number of runs that have started.
    begun: u64,
    /// The number of runs that have passed.
    done: u64,
    operations: usize,
    /// The number of operations with an unknown outcome.
    unknown: usize,
    /// For each kind of fault, the number of runs that had it.
    occurred: BTreeMap<String, u64>,
    failures: Vec<String>,
}

impl Total {
    fn add(&mut self, outcome: Outcome) {
        for kind in outcome.occurred {
            *self.occurred.entry(kind).or_default() += 1;
        }
        self.operations += outcome.operations;
        self.unknown += outcome.unknown;
        self.done += 1;
    }

    fn print(&self, elapsed: Duration) {
        let Total { done, operations, unknown, occurred, .. } = self;
        println!(
            "{done} runs in {:.0} s, {operations} operations, {unknown} with an unknown outcome",
            elapsed.as_secs_f64()
        );
        println!("faults: {occurred:?}");
    }

    fn assert_all_occurred(&self, kinds: &[&str]) {
        for &kind in kinds {
            // A schedule records the crash of a majority as an ordinary crash.
            let name = if kind == "majority" { "crash" } else { kind };
            assert!(self.occurred.contains_key(name), "{kind} never occurred: nothing was tested");
        }
    }
}

/// The runs that the environment variables ask for, and their results so far.
struct Campaign {
    runs: u64,
    /// If this is set, it replaces `runs`.
    time_limit: Option<Duration>,
    first_seed: u64,
    /// A schedule that replaces the generated ones.
    given_schedule: Option<Schedule>,
    /// The kinds of faults from which schedules are generated.
    kinds: Vec<&'static str>,
    began: labrt::Instant,
    total: Mutex<Total>,
}

impl Campaign {
    fn from_env() -> Campaign {
        let minutes = number_from_env("CLUSTER_MINUTES");
        Campaign {
            runs: number_from_env("CLUSTER_RUNS").unwrap_or(runs_to_cover(&schedule::KINDS)),
            time_limit: minutes.map(Duration::from_mins),
            first_seed: number_from_env("CLUSTER_SEED").unwrap_or(1),
            given_schedule: schedule_from_env(),
            kinds: fault_kinds_from_env(),
            began: labrt::now(),
            total: Mutex::new(Total::default()),
        }
    }

    /// Makes all runs, on `jobs` threads. A thread that panics counts as a failure.
    fn run_in_parallel(self: &Arc<Self>, jobs: u64) {
        let mut threads = Vec::new();
        for _ in 0..jobs {
            let campaign = Arc::clone(self);
            threads.push(labrt::spawn(move || campaign.work()));
        }
        for thread in threads {
            if let Err(problem) = thread.join() {
                self.total.lock().failures.push(problem.to_string());
            }
        }
    }

    /// Claims the seed of the next run. Returns `None` after the last run or the first failure.
    fn next_seed(&self) -> Option<u64> {
        let mut total = self.total.lock();
        let is_over = match self.time_limit {
            Some(limit) => self.began.elapsed() >= limit,
            None => total.begun >= self.runs,
        };
        if is_over || !total.failures.is_empty() {
            return None;
        }
        total.begun += 1;
        Some(self.first_seed + total.begun - 1)
    }

    /// Makes one run after the other. Several threads do this concurrently.
    fn work(&self) {
        while let Some(seed) = self.next_seed() {
            let plan = self
                .given_schedule
                .clone()
                .unwrap_or_else(|| schedule::generate(seed, &self.kinds));
            match run(&plan) {
                Ok(outcome) => self.total.lock().add(outcome),
                Err(problem) => self.total.lock().failures.push(problem),
            }
        }
    }
}

/// Runs with all kinds of faults. A separate check makes sure that every kind has occurred.
#[test]
fn acknowledged_writes_survive_every_fault() {
    let campaign = Arc::new(Campaign::from_env());
    let processors = std::thread::available_parallelism().map_or(1, |count| count.get() as u64);
    campaign.run_in_parallel(number_from_env("CLUSTER_JOBS").unwrap_or(processors));

    let total = campaign.total.lock();
    total.print(campaign.began.elapsed());
    assert!(total.failures.is_empty(), "{}", total.failures.join("\n"));
    if campaign.given_schedule.is_none() && total.done >= runs_to_cover(&campaign.kinds) {
        total.assert_all_occurred(&campaign.kinds);
    }
}

/// What a run that has passed adds to the [`Total`].
struct Outcome {
    occurred: BTreeSet<String>,
    operations: usize,
    unknown: usize,
}

/// Makes one run. A failure contains the commands that execute its schedule again.
fn run(plan: &Schedule) -> Result<Outcome, String> {
    // With fault injection for the disks, a kill acts as a power cut. All other runs use the real
    // program.
    let disturbed = schedule::needs_disks(plan) || plan.seed.is_multiple_of(2);
    let program = if disturbed { Program::Disturbed(None) } else { Program::Kvd };
    let cluster = Cluster::start_program(program, plan.servers);

    let load = clients::start(&cluster.addresses(), CLIENTS);
    let occurred = schedule::execute(plan, &cluster);
    cluster.wait_for_leader();
    labrt::sleep(Duration::from_millis(500));
    let has_enough_answers = load.wait_for_answers();
    let history = load.finish();

    let unknown = history.iter().filter(|op| op.output().is_none()).count();
    let operations = history.len();
    match check_history(&history) {
        Ok(()) if has_enough_answers => Ok(Outcome { occurred, operations, unknown }),
        Ok(()) => Err(save_failure(cluster, plan, "too few operations were answered")),
        Err(problem) => Err(save_failure(cluster, plan, &problem)),
    }
}

/// Keeps the cluster's files, adds the schedule to them, and returns the report.
fn save_failure(cluster: Cluster, plan: &Schedule, problem: &str) -> String {
    let folder = cluster.rig.folder.keep();
    let file = folder.join("schedule.json");
    std::fs::write(&file, Schedule { fails: problem.to_owned(), ..plan.clone() }.to_json())
        .unwrap();

    let seed = plan.seed;
    let folder = folder.display();
    let file = file.display();
    format!(
        "seed {seed}: {problem}\n\
         data, logs and schedule: {folder}\n\
         what happened: cargo lab page {folder}/events\n\
         again: CLUSTER_SCHEDULE={file} cargo test -p kvd --test cluster acknowledged\n\
         in the simulation: LAB_SCHEDULE={file} LAB_SEEDS=1000 cargo test -p kvd --test lab"
    )
}

/// Checks the revisions and the linearizability of a history, within a minute and 1 GiB.
fn check_history(
    history: &[porcupine::Operation<model::Input, model::Output>],
) -> Result<(), String> {
    model::check_revisions(history)?;

    let stop_at = labrt::now() + Duration::from_mins(1);
    let stop = move || labrt::now() > stop_at;
    let budget = Budget { steps: None, memory: Some(1 << 30), stop: Some(&stop) };
    let options = Options { budget, ..Options::default() };
    let report = check_operations(&model::StoreModel, history, &options).expect("a history");
    match report.verdict() {
        Verdict::Ok => Ok(()),
        verdict => {
            let stuck = report.first_illegal().and_then(|part| part.stuck);
            let op = stuck.and_then(|stuck| history.get(stuck.operation));
            Err(format!("{verdict:?}: {op:?}"))
        }
    }
}
