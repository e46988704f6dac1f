//! Runs the tests of one submission on several workers, and turns the runs into points.
//!
//! The runs are made in *rounds*, each of which has a batch of consecutive runs of every test.
//! Workers take the batches from one queue, and whenever a round has ended, all tests are scored by
//! the runs so far. A grader that is stopped therefore leaves a score from fewer seeds, and never
//! one that lacks some tests.

use std::collections::{BTreeMap, VecDeque};
use std::fs;
use std::io::Write as _;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::AtomicU32;

use anyhow::{Context as _, Result, bail};
use lab::binaries::Test;
use labrt::Mutex;
use labrt::channel::{self, Receiver, Sender};

use super::grade_file::MEMORY_TEST;
use super::points::Scored;
use super::sandbox::{Limits, Sandbox};
use super::session::{self, Graded, RunSpec, SessionOutput};
use super::stage::Stage;
use crate::grade::Grader;
use crate::grade::output::report::{Report, Status};

/// The runs of each test in the first rounds, which are short so that there is a score early.
const RUNS_IN_FIRST_ROUNDS: [usize; 2] = [1, 9];
/// The same for all later rounds, which are long because each batch starts a sandbox.
const RUNS_IN_LATER_ROUNDS: usize = 45;

/// At most this many bytes of a test's output are saved.
const MAX_OUTPUT_BYTES: usize = 256 << 10;

/// A graded test, and the results of its runs so far.
struct TestProgress<'a> {
    test: &'a Test,
    planned: Vec<RunSpec>,
    /// The results that have arrived, by their index in `planned`.
    received: BTreeMap<usize, Graded>,
    /// Counts the killed runs in all batches of the test, so that a hanging test can be given up.
    killed_runs: Arc<AtomicU32>,
}

impl TestProgress<'_> {
    /// Whether all runs of a round have arrived.
    fn has_finished(&self, round: &Range<usize>) -> bool {
        (round.start..round.end.min(self.planned.len())).all(|run| self.received.contains_key(&run))
    }

    /// The results of a round and of those before it.
    fn runs_through(&self, round: &Range<usize>) -> Vec<Graded> {
        self.received.range(..round.end).map(|(_, run)| run.clone()).collect()
    }
}

/// Consecutive runs of one test.
struct Batch {
    test: Test,
    /// The index of the test among the graded ones.
    test_index: usize,
    /// The index of the first of `specs` among all runs of the test.
    first_run: usize,
    specs: Vec<RunSpec>,
    /// See [`TestProgress::killed_runs`].
    killed_runs: Arc<AtomicU32>,
}

/// What a worker sends back for a batch.
struct BatchResult {
    batch: Batch,
    output: SessionOutput,
}

impl Grader {
    /// Runs the tests that give points. The report is written after each round. Returns the
    /// copies of the test binaries, from which failed runs can be replayed.
    pub fn run_tests(&self, tests: &[Test], report: &mut Report, folder: &Path) -> Result<Stage> {
        let stage = Stage::new(tests)?;
        let graded = self.tests_with_points(&stage.tests);
        report.status = Status::Unfinished;
        let mut progress: Vec<TestProgress> = graded
            .iter()
            .map(|test| TestProgress {
                test,
                planned: self.plan_runs(test),
                received: BTreeMap::new(),
                killed_runs: Arc::default(),
            })
            .collect();

        let most_runs = progress.iter().map(|test| test.planned.len()).max().unwrap_or(0);
        let mut open_rounds = rounds(most_runs);
        let results = self.start_workers(batches(&progress, &open_rounds));
        for result in results.iter() {
            let BatchResult { batch, output } = result?;
            write_printed(folder, &batch.test, &output.printed)?;
            progress[batch.test_index].received.extend((batch.first_run..).zip(output.runs));

            // With several workers, a round can end before an earlier one.
            while let Some(round) = open_rounds.front()
                && progress.iter().all(|test| test.has_finished(round))
            {
                let score =
                    |test: &TestProgress| self.score(test.test, test.runs_through(round), &graded);
                self.award_points(report, progress.iter().map(score).collect());
                report.write(folder)?;
                open_rounds.pop_front();
            }
        }

        report.status = Status::Graded;
        report.write(folder)?;
        Ok(stage)
    }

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

        if test.name() == MEMORY_TEST {
            specs.truncate(1);
            return specs;
        }

        for (index, spec) in (0..).zip(&mut specs) {
            spec.twice = index < self.grade_file.repeated_runs;
        }
        specs
    }

    /// The tests that an item of the grade file selects, in the order of the items.
    fn tests_with_points(&self, tests: &[Test]) -> Vec<Test> {
        let mut graded = tests.to_vec();
        graded.retain(|test| self.grade_file.item_of(test).is_some());
        graded.sort_by_key(|test| self.grade_file.item_of(test));
        graded
    }

    /// Replaces the tests of a report, and computes its points.
    fn award_points(&self, report: &mut Report, tests: Vec<Scored>) {
        report.tests = tests;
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

    /// Starts the workers. The returned channel closes when all batches are done.
    fn start_workers(&self, batches: VecDeque<Batch>) -> Receiver<Result<BatchResult>> {
        let (sender, results) = channel::unbounded();
        let queue = Arc::new(Mutex::new(batches));
        for _ in 0..self.jobs {
            let worker = Worker {
                queue: Arc::clone(&queue),
                results: sender.clone(),
                sandbox: self.sandbox.clone(),
                limits: self.grade_file.limits.clone(),
            };
            labrt::spawn_named("grader", move || worker.run());
        }
        results
    }
}

/// A thread that executes one batch at a time.
struct Worker {
    queue: Arc<Mutex<VecDeque<Batch>>>,
    results: Sender<Result<BatchResult>>,
    sandbox: Sandbox,
    limits: Limits,
}

impl Worker {
    /// Works until the queue is empty, or the grader has stopped listening after an error.
    fn run(self) {
        loop {
            // With `while let`, the queue would stay locked while the batch runs.
            let Some(batch) = self.queue.lock().pop_front() else { return };
            let Batch { test, specs, killed_runs, .. } = &batch;
            let output = session::run(test, specs, &self.sandbox, &self.limits, killed_runs);
            if self.results.send(output.map(|output| BatchResult { batch, output })).is_err() {
                return;
            }
        }
    }
}

/// Divides the indexes of a test's runs into rounds.
fn rounds(run_count: usize) -> VecDeque<Range<usize>> {
    let mut rounds = VecDeque::new();
    let mut start = 0;
    while start < run_count {
        let length = RUNS_IN_FIRST_ROUNDS.get(rounds.len()).unwrap_or(&RUNS_IN_LATER_ROUNDS);
        rounds.push_back(start..start + length);
        start += length;
    }
    rounds
}

/// Cuts the planned runs of all tests into batches, round by round.
fn batches(tests: &[TestProgress], rounds: &VecDeque<Range<usize>>) -> VecDeque<Batch> {
    let mut batches = VecDeque::new();
    for round in rounds {
        for (test_index, progress) in tests.iter().enumerate() {
            let specs: Vec<RunSpec> =
                progress.planned.iter().take(round.end).skip(round.start).copied().collect();
            if !specs.is_empty() {
                batches.push_back(Batch {
                    test: progress.test.clone(),
                    test_index,
                    first_run: round.start,
                    specs,
                    killed_runs: Arc::clone(&progress.killed_runs),
                });
            }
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
