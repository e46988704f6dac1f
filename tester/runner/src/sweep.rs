//! Runs one test under many seeds (`LAB_SEEDS=n`), which is called a *sweep*. This file does so
//! within one process, whereas the `lab` command spreads sweeps over processes and machines.
//!
//! The test's thread starts the next seed whenever a core is free, and each run adds its outcome to
//! the shared [`Progress`]. One bug usually fails many seeds, so the failures are grouped by their
//! [`Cause`], and only the lowest seed gets a full report.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use labrt::{Condvar, Mutex};

use crate::cause::{Cause, Failed, Specificity, some_of};
use crate::clock::Stopwatch;
use crate::commands::repeat_command;
use crate::evidence::{cause, specificity};
use crate::judgement::Judgement;
use crate::outcome::Outcome;
use crate::report::{self, write_outputs};
use crate::run::{Case, RunConfig, run_with};
use crate::settings::Backend;
use crate::watched::WatchedRun;

/// After this many failures, no further seed is tried.
const MAX_FAILURES: usize = 20;

/// The state of a sweep, which its runs share.
#[derive(Default)]
struct Progress {
    runs_begun: u64,
    /// The totals of the runs that have ended.
    judgement: Judgement,
    /// Their CPU time, if the system measures it.
    cpu: Option<Duration>,
    /// The runs that have not passed, by seed.
    failures: BTreeMap<u64, FailureSummary>,
    /// The lowest seed that has failed, with its outcome, which is kept for the report.
    lowest_failure: Option<(u64, Outcome)>,
    /// The first error in writing to `LAB_SUMMARY` or `LAB_HISTORY`.
    output_error: Option<String>,
    /// The number of runs that have skipped a check and not failed.
    runs_skipped: u64,
    skip_reasons: BTreeSet<String>,
}

/// What a sweep remembers of each failed run.
struct FailureSummary {
    cause: Cause,
    specificity: Specificity,
    broke_safety: bool,
    /// The verdict and the first line of the report.
    line: String,
}

impl Progress {
    /// Claims the next of `count` runs, and returns its number, from 0. Returns `None` after the
    /// last one, after enough failures, or after a run has hung.
    fn claim_run(&mut self, count: u64) -> Option<u64> {
        let number = self.runs_begun;
        if number >= count || self.failures.len() >= MAX_FAILURES || self.judgement.is_hung {
            return None;
        }
        self.runs_begun += 1;
        Some(number)
    }

    /// Records a finished run, and the result of writing its outputs.
    fn add(&mut self, seed: u64, outcome: Outcome, written: Result<(), String>) {
        self.judgement.count(&outcome);
        if let Some(cpu) = outcome.cpu {
            *self.cpu.get_or_insert_default() += cpu;
        }
        if let Err(error) = written {
            self.output_error.get_or_insert(error);
        }

        if !outcome.verdict.is_pass() {
            self.add_failure(seed, outcome);
        } else if !outcome.skips.is_empty() {
            self.runs_skipped += 1;
            self.skip_reasons.extend(outcome.skips);
        }
    }

    fn add_failure(&mut self, seed: u64, outcome: Outcome) {
        let first_line = outcome.verdict.first_line().unwrap_or_default();
        let summary = FailureSummary {
            cause: cause(&outcome),
            specificity: specificity(&outcome),
            broke_safety: outcome.broke_safety(),
            line: format!("{}: {first_line}", outcome.verdict.word()),
        };
        self.failures.insert(seed, summary);
        if self.lowest_failure.as_ref().is_none_or(|(lowest, _)| seed < *lowest) {
            self.lowest_failure = Some((seed, outcome));
        }
    }
}

/// Runs a test under `count` seeds, starting at `LAB_SEED` (or 1), on all cores. On threads, the
/// runs follow one another. The failure with the lowest seed gets a full report.
pub(crate) fn sweep(case: Case<'_>, count: u64) -> Judgement {
    let stopwatch = Stopwatch::start();
    let progress = Arc::new(Mutex::new(Progress::default()));
    let is_serial = case.options.is_serial || case.settings.backend == Backend::Threads;
    let first_seed = match case.settings.backend {
        Backend::Sim => case.settings.seed.unwrap_or(1),
        Backend::Threads => 1,
    };

    let mut runs: Vec<labrt::JoinHandle<()>> = Vec::new();
    loop {
        let permit = Permit::take();
        let Some(number) = progress.lock().claim_run(count) else { break };
        runs.push(spawn_run(case, first_seed + number, permit, Arc::clone(&progress)));
        runs.extract_if(.., |run| is_serial || run.is_finished()).for_each(join_run);
    }
    runs.into_iter().for_each(join_run);

    let progress = std::mem::take(&mut *progress.lock());
    summarise(case, count, stopwatch.elapsed(), progress)
}

/// Starts a thread that runs `seed`, records its outcome, and then returns the `permit`.
fn spawn_run(
    case: Case<'_>,
    seed: u64,
    permit: Permit,
    progress: Arc<Mutex<Progress>>,
) -> labrt::JoinHandle<()> {
    let test = case.test.clone();
    let options = case.options.clone();
    let settings = case.settings.clone();
    let body = Arc::clone(case.body);

    labrt::spawn_named("sweep", move || {
        let watched = WatchedRun::begin(&test, &settings, seed);
        let outcome = run_with(settings.backend, seed, &options, RunConfig::default(), &body);
        watched.end(&outcome);

        let written = write_outputs(&test, &settings, &outcome);
        progress.lock().add(seed, outcome, written);
        drop(permit);
    })
}

fn join_run(run: labrt::JoinHandle<()>) {
    run.join().expect("a run does not panic: its outcome is a value");
}

/// The result of a finished sweep: its failures by cause, its totals, and one full report.
fn summarise(case: Case<'_>, count: u64, wall: Duration, progress: Progress) -> Judgement {
    let mut groups = group_by_cause(case, &progress.failures);

    let mut text = list_failures(case, count, &progress, &groups);
    text += &totals_line(case, wall, &progress);

    if let Some((seed, outcome)) = &progress.lowest_failure {
        // The report repeats the run.
        let _watched = WatchedRun::begin(case.test, case.settings, *seed);
        let description = report::describe(case, outcome);
        text += &description.text;
        // The lowest seed is in the first group, which gets the full report but keeps its seeds.
        groups[0] = Failed { seeds: std::mem::take(&mut groups[0].seeds), ..description.failed };
    } else {
        text.extend(
            progress.judgement.warnings.iter().map(|warning| format!("{}\n", warning.line)),
        );
        text += &crate::skip::lines(case.test, &progress.skip_reasons);
    }

    let passed = progress.failures.is_empty();
    let mut judgement = Judgement { text, failures: groups, passed, ..progress.judgement };
    if let Some(error) = &progress.output_error {
        judgement.fail_with(error);
    }
    judgement
}

/// Lists the first failure of each group and the seeds that fail like it, and says if they have
/// stopped the sweep before all `count` runs.
fn list_failures(case: Case<'_>, count: u64, progress: &Progress, groups: &[Failed]) -> String {
    let name = case.test.name();
    let unit = run_noun(case.settings.backend);

    let mut text = String::new();
    for group in groups {
        let seed = group.seeds[0];
        text += &format!("{name} {unit} {seed}: {}\n", progress.failures[&seed].line);
    }
    for group in groups.iter().filter(|group| group.seeds.len() > 1) {
        let others = some_of(&group.seeds[1..]);
        text += &format!("{name}: {others} fail like {unit} {}\n", group.seeds[0]);
    }

    let failed = progress.failures.len();
    if failed >= MAX_FAILURES && progress.judgement.runs < count {
        text += &format!("{name}: stopped after {failed} failures\n");
    }
    text
}

/// One group for each cause, in the order of their lowest seeds.
fn group_by_cause(case: Case<'_>, failures: &BTreeMap<u64, FailureSummary>) -> Vec<Failed> {
    let name = case.test.name();
    let unit = run_noun(case.settings.backend);
    let mut groups: Vec<Failed> = Vec::new();
    for (&seed, failure) in failures {
        let FailureSummary { specificity, broke_safety, .. } = *failure;
        let is_alike =
            |group: &Failed| group.cause == failure.cause && group.broke_safety == broke_safety;
        if let Some(group) = groups.iter_mut().find(|group| is_alike(group)) {
            group.seeds.push(seed);
            continue;
        }

        let report = vec![format!("FAIL {name} ({unit} {seed}): {}", failure.line)];
        let repeat = repeat_command(case.test, case.settings, &seed.to_string());
        let group = Failed::new(failure.cause.clone(), vec![seed], report, repeat);
        groups.push(Failed { specificity, broke_safety, ..group });
    }
    groups
}

/// A line such as `some_test: 6 seeds, 5 passed, 1 FAILED; 600 RPCs, 18.0s virtual, 0.020s wall`.
fn totals_line(case: Case<'_>, wall: Duration, progress: &Progress) -> String {
    let Judgement { runs, rpcs, time, .. } = progress.judgement;
    let failed = progress.failures.len() as u64;
    let skipped = progress.runs_skipped;
    let passed = runs - failed - skipped;

    let unit = run_noun(case.settings.backend);
    let mut line = format!("{}: {runs} {unit}s, {passed} passed", case.test.name());
    if skipped > 0 {
        line += &format!(", {skipped} skipped");
    }
    if failed > 0 {
        line += &format!(", {failed} FAILED");
    }

    line += &format!("; {rpcs} RPCs");
    if case.settings.backend == Backend::Sim {
        line += &format!(", {:.1}s virtual", time.as_secs_f64());
    }
    line += &format!(", {:.3}s wall", wall.as_secs_f64());
    if let Some(cpu) = progress.cpu {
        let rate = rpcs as f64 / cpu.as_secs_f64().max(1e-9); // never divides by zero
        line += &format!(", {rate:.0} RPCs per CPU second");
    }
    line + "\n"
}

/// What the report calls a run. On threads a seed has no effect, and merely numbers the run.
fn run_noun(backend: Backend) -> &'static str {
    match backend {
        Backend::Sim => "seed",
        Backend::Threads => "run",
    }
}

/// The number of permits.
static CORES: LazyLock<usize> =
    LazyLock::new(|| std::thread::available_parallelism().map_or(1, std::num::NonZero::get));

/// A permit to use one core. It keeps several sweeps in one process from oversubscribing the cores.
///
/// A thread is started only with a permit. libtest runs a test on each core, so if every sweep had
/// a thread for each core, 128 cores would mean more threads than the system allows.
struct Permit;

static PERMITS_TAKEN: Mutex<usize> = Mutex::new(0);
static PERMIT_RETURNED: Condvar = Condvar::new();

impl Permit {
    fn take() -> Permit {
        let mut taken = PERMITS_TAKEN.lock();
        while *taken >= *CORES {
            PERMIT_RETURNED.wait(&mut taken);
        }
        *taken += 1;
        Permit
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        *PERMITS_TAKEN.lock() -= 1;
        PERMIT_RETURNED.notify_one();
    }
}
