//! Runs the tests of one submission on several workers, and turns the runs into points.
//!
//! The runs of each test are cut into batches, which the workers take from one queue. Batches
//! finish in any order, and a test is scored as soon as all its runs are in.

use std::collections::{BTreeMap, VecDeque};
use std::fs;
use std::io::Write as _;
use std::path::Path;
use std::process::Stdio;
use std::sync::Arc;
use std::sync::atomic::AtomicU32;
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use lab::binaries::Test;
use labrt::Mutex;
use labrt::channel::{self, Receiver};

use super::points::Scored;
use super::sandbox::Limits;
use super::session::{self, Graded, RunSpec};
use super::stage::Stage;
use crate::grade::Grader;
use crate::grade::output::report::{Report, Status};

/// How many runs a worker takes from the queue at a time.
const RUNS_PER_BATCH: usize = 25;

/// At most this many bytes of a test's output are saved.
const MAX_OUTPUT_BYTES: usize = 256 << 10;

/// A replay also records and draws a timeline, so it gets this many times the CPU time of a run.
const REPLAY_CPU_FACTOR: u64 = 5;

/// Consecutive runs of one test.
struct Batch {
    /// The index of the test among the graded ones.
    test_index: usize,
    /// The index of the first of `specs` among all runs of the test.
    first_run: usize,
    specs: Vec<RunSpec>,
}

/// What a worker sends back for a batch.
struct BatchResult {
    batch: Batch,
    runs: Vec<Graded>,
    printed: Vec<u8>,
}

impl Grader {
    /// The runs of a test: public seeds, then secret ones.
    fn plan_runs(&self, test: &Test) -> Vec<RunSpec> {
        let mut specs = Vec::new();
        for seed in 1..=self.grade_file.public_runs {
            specs.push(RunSpec { seed, public: true, twice: false });
        }
        if let Some(key) = &self.key {
            for number in 1..=self.grade_file.secret_runs {
                let seed = key.seed(&test.package, test.name(), number);
                specs.push(RunSpec { seed, public: false, twice: false });
            }
        }

        for (index, spec) in (0..).zip(&mut specs) {
            spec.twice = index < self.grade_file.repeated_runs;
        }
        specs
    }

    /// Runs the tests that give points. The report is written after each of them.
    pub fn run_tests(&self, tests: &[Test], report: &mut Report, folder: &Path) -> Result<Stage> {
        let stage = Stage::new(tests)?;
        let graded = self.tests_with_points(&stage.tests);
        report.status = Status::Unfinished;
        let planned: Vec<Vec<RunSpec>> = graded.iter().map(|test| self.plan_runs(test)).collect();

        // The results that have arrived so far, by test and then by the index of the run.
        let mut received: Vec<BTreeMap<usize, Graded>> = vec![BTreeMap::new(); graded.len()];
        let results = self.start_workers(&graded, &planned);
        for result in results.iter() {
            let BatchResult { batch, runs, printed } = result?;
            let test = &graded[batch.test_index];
            write_printed(folder, test, &printed)?;

            let done = &mut received[batch.test_index];
            done.extend((batch.first_run..).zip(runs));
            if done.len() < planned[batch.test_index].len() {
                continue;
            }

            let runs = std::mem::take(done).into_values().collect();
            self.add_to_report(report, self.score(test, runs, &graded), &graded);
            report.write(folder)?;
        }

        report.status = Status::Graded;
        report.write(folder)?;
        Ok(stage)
    }

    /// The tests that an item of the grade file selects, in the order of the items.
    fn tests_with_points(&self, tests: &[Test]) -> Vec<Test> {
        let mut graded = tests.to_vec();
        graded.retain(|test| self.grade_file.item_of(test).is_some());
        graded.sort_by_key(|test| self.grade_file.item_of(test));
        graded
    }

    /// Adds a finished test at its place in `order`. All points are then awarded anew, because a
    /// safety violation in this test also lowers those of others.
    fn add_to_report(&self, report: &mut Report, finished: Scored, order: &[Test]) {
        report.tests.push(finished);
        report.tests.sort_by_key(|scored| order.iter().position(|test| test.name() == scored.test));
        report.safety = self.grade_file.award(&mut report.tests).unwrap_or_default();
        report.add_up();
    }

    /// Each item must have a test, or nobody could get its points.
    pub fn check_items(&self, tests: &[Test]) -> Result<()> {
        for (index, item) in self.grade_file.items.iter().enumerate() {
            if !tests.iter().any(|test| self.grade_file.item_of(test) == Some(index)) {
                bail!("the grade file's item {:?} selects no test", item.tests);
            }
        }
        Ok(())
    }

    /// Scores a test, which shares the points of its item with the item's other `graded` tests.
    fn score(&self, test: &Test, runs: Vec<Graded>, graded: &[Test]) -> Scored {
        let number = self.grade_file.item_of(test).expect("tests without points are not run");
        let item = &self.grade_file.items[number];
        let siblings = graded.iter().filter(|other| self.grade_file.item_of(other) == Some(number));
        Scored {
            package: test.package.clone(),
            part: test.part.clone(),
            test: test.name().to_owned(),
            points: 0.0, // `GradeFile::award` fills this in.
            max_points: item.points / siblings.count() as f64,
            item: number,
            share: item.earned_fraction(&runs, self.grade_file.kept_if_unrepeatable),
            passed: runs.iter().filter(|run| run.is_pass()).count(),
            runs,
        }
    }

    /// Starts the workers on the `planned` runs of each test. The channel closes when all are done.
    fn start_workers(
        &self,
        tests: &[Test],
        planned: &[Vec<RunSpec>],
    ) -> Receiver<Result<BatchResult>> {
        let (sender, results) = channel::unbounded();
        let queue = Arc::new(Mutex::new(batches(planned)));
        let killed: Arc<Vec<AtomicU32>> =
            Arc::new(tests.iter().map(|_| AtomicU32::new(0)).collect());

        for _ in 0..self.jobs {
            let queue = Arc::clone(&queue);
            let sender = sender.clone();
            let tests = tests.to_vec();
            let killed = Arc::clone(&killed);
            let sandbox = self.sandbox.clone();
            let limits = self.grade_file.limits.clone();
            labrt::spawn_named("grader", move || {
                loop {
                    let Some(batch) = queue.lock().pop_front() else { break };
                    let test = &tests[batch.test_index];
                    let killed = &killed[batch.test_index];
                    let result = session::run(test, &batch.specs, &sandbox, &limits, killed)
                        .map(|(runs, printed)| BatchResult { batch, runs, printed });
                    if sender.send(result).is_err() {
                        break;
                    }
                }
            });
        }
        results
    }

    /// Replays the first failing run of each test to draw its timeline for the student. A run with
    /// a public seed is preferred, and a secret seed is removed from the page.
    pub fn draw_timelines(&self, stage: &Stage, report: &mut Report, folder: &Path) -> Result<()> {
        for scored in &report.tests {
            let failed = || scored.runs.iter().filter(|run| !run.is_pass());
            let run = failed().find(|run| run.spec.public).or_else(|| failed().next());
            let test = stage.tests.iter().find(|test| test.name() == scored.test);
            let Some((run, test)) = run.zip(test) else { continue };

            let seed = run.spec.seed.to_string();
            self.replay(test, &seed, &stage.replay_folder)?;

            let page =
                stage.replay_folder.join(format!("{}-{seed}", test.name())).join(view::PAGE_FILE);
            let Some(mut text) = read_regular_file(&page) else { continue };
            if !run.spec.public {
                text = text.replace(&seed, "secret");
            }

            let name = format!("pictures/{}.html", test.name());
            fs::create_dir_all(folder.join("pictures"))?;
            fs::write(folder.join(&name), text).with_context(|| name.clone())?;
            report.pictures.insert(scored.test.clone(), name);
        }
        Ok(())
    }

    /// Repeats a run, which writes its page below `replay_folder`.
    fn replay(&self, test: &Test, seed: &str, replay_folder: &Path) -> Result<()> {
        let limits = Limits {
            cpu_s: REPLAY_CPU_FACTOR * self.grade_file.limits.cpu_s,
            ..self.grade_file.limits.clone()
        };
        let mut command = self.sandbox.test_command(test, Some(replay_folder), &limits);
        command.env("LAB_SEED", seed).env("LAB_REPLAY", "1").env("LAB_SHRINK", "0");
        command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
        let mut child = command.spawn().context("cannot start a test")?;
        session::wait(&mut child, Duration::from_secs(self.grade_file.limits.silent_s))?;
        Ok(())
    }
}

/// Reads a file that a test has written, unless the submission has put a link in its place.
fn read_regular_file(path: &Path) -> Option<String> {
    if !fs::symlink_metadata(path).ok()?.is_file() {
        return None;
    }
    fs::read_to_string(path).ok()
}

fn batches(planned: &[Vec<RunSpec>]) -> VecDeque<Batch> {
    let mut batches = VecDeque::new();
    for (test_index, specs) in planned.iter().enumerate() {
        for (number, specs) in specs.chunks(RUNS_PER_BATCH).enumerate() {
            let first_run = number * RUNS_PER_BATCH;
            batches.push_back(Batch { test_index, first_run, specs: specs.to_vec() });
        }
    }
    batches
}

/// Adds to the output of a test, up to its limit.
fn write_printed(folder: &Path, test: &Test, printed: &[u8]) -> Result<()> {
    let folder = folder.join("output");
    fs::create_dir_all(&folder)?;
    let path = folder.join(format!("{}.txt", test.name()));
    let mut file = fs::OpenOptions::new().create(true).append(true).open(&path)?;

    let space_left = MAX_OUTPUT_BYTES.saturating_sub(usize::try_from(file.metadata()?.len())?);
    file.write_all(&printed[..printed.len().min(space_left)])
        .with_context(|| path.display().to_string())
}
