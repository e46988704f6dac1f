//! Runs tests under many seeds in worker processes. Several workers run at the same time.
//!
//! ```text
//!   chunks.rs ──(test, seeds)──▶ worker process ──lines──▶ this loop ──▶ Listener
//!       ▲                             │ ended early: the seed under way has failed,
//!       └── seeds that were not run ──┘ the rest is run by another worker
//! ```
//!
//! A *run* is one test under one seed, and a *chunk* is the range of seeds that one worker gets.
//! Only *lab tests* (those that use `lab_test!`) take seeds and report their runs.

use std::collections::BTreeMap;
use std::process::ExitStatus;
use std::time::Duration;

use anyhow::Result;
use labrt::Instant;
use labrt::channel::{RecvTimeoutError, Sender, unbounded};
use runner::Backend;
use runner::protocol::{Line, RunRecord};

pub use super::interrupts::Interrupts;
use crate::binaries::Test;
use crate::chunks::{Chunk, Chunks};
use crate::worker::{Message, Worker, describe_end};

/// The longest time between two checks of the time limits.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// How many lines of a crashed worker's stderr are reported.
const DETAIL_LINES: usize = 10;

/// The work for the workers.
#[derive(Default)]
pub struct Plan<'a> {
    pub tests: &'a [Test],
    /// The seeds, as a half-open range.
    pub seeds: (u64, u64),
    /// The number of concurrent workers.
    pub jobs: usize,
    /// Make each run twice and compare the two.
    pub twice: bool,
    pub backend: Backend,
    /// The limit for the wall-clock time of all runs.
    pub time: Option<Duration>,
    /// A worker that produces no output for this long is killed.
    pub patience: Duration,
    /// Extra environment variables for the workers.
    pub variables: Vec<(&'static str, String)>,
}

impl Plan<'_> {
    /// The environment variables that tell a worker to run `chunk`.
    fn worker_variables(&self, chunk: Chunk) -> Vec<(&'static str, String)> {
        let (first, end) = chunk.seeds;
        let mut variables = vec![
            ("LAB_WORKER", if self.twice { "twice" } else { "once" }.to_owned()),
            ("LAB_BACKEND", self.backend.to_string()),
            ("LAB_SEED", first.to_string()),
            ("LAB_SEEDS", (end - first).to_string()),
        ];
        variables.extend(self.variables.iter().cloned());
        variables
    }
}

/// The result of one run.
pub struct Outcome {
    /// The run's record. If its process crashed or was killed, this is a failure with only a kind
    /// and a first line.
    pub run: Box<RunRecord>,
    /// The last lines of the stderr of such a process.
    pub detail: Vec<String>,
}

/// The reason why the runs ended.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum End {
    Complete,
    TimeIsUp,
    Interrupted,
}

/// Receives the results of [`drive`].
pub trait Listener {
    /// Reports a run that has ended, whether it passed or not.
    fn run(&mut self, test: &Test, seed: u64, outcome: Outcome);
    /// Reports all the coverage points in a worker's binary, whether reached or not.
    fn marks(&mut self, _names: Vec<String>) {}
    /// The process of a test has reported no runs, so it is not a lab test.
    fn not_a_lab_test(&mut self, _test: &Test) {}
    /// Whether further runs would show nothing new. The remaining runs are then skipped.
    fn is_enough(&self) -> bool {
        false
    }
    /// Called several times a second. `seconds_left` estimates the time for the seeds that have not
    /// been assigned yet.
    fn tick(&mut self, _seconds_left: f64) {}
}

/// Executes all runs of the plan. A failed run is not an error.
pub fn drive(plan: &Plan<'_>, interrupts: &Interrupts, listener: &mut dyn Listener) -> Result<End> {
    let (sender, messages) = unbounded();
    interrupts.send_to(&sender);
    let chunks = Chunks::new(plan.tests.len(), plan.seeds);
    let mut pool = Pool { plan, chunks, workers: BTreeMap::new(), next_number: 0 };

    let started_at = labrt::now();
    let end = loop {
        pool.start_workers(&sender)?;
        if pool.workers.is_empty() || listener.is_enough() {
            break End::Complete;
        }
        if plan.time.is_some_and(|limit| started_at.elapsed() >= limit) {
            break End::TimeIsUp;
        }

        match messages.recv_timeout(POLL_INTERVAL) {
            Ok(Message::Interrupt) => break End::Interrupted,
            Ok(Message::Line(number, line)) => pool.on_line(number, line, listener),
            Ok(Message::Closed(number)) => pool.reap(number, listener)?,
            Err(RecvTimeoutError::Timeout) => {}
            Err(RecvTimeoutError::Disconnected) => unreachable!("we hold a sender"),
        }
        pool.kill_silent_workers();
        listener.tick(pool.chunks.seconds_left() / plan.jobs as f64);
    };

    pool.shut_down()?;
    Ok(end)
}

/// The running workers, and the seeds that wait for one.
struct Pool<'a> {
    plan: &'a Plan<'a>,
    chunks: Chunks,
    /// The workers by the numbers in their messages. A number is never reused.
    workers: BTreeMap<u64, Assignment>,
    next_number: u64,
}

/// A worker, and how far it has got with its chunk.
struct Assignment {
    worker: Worker,
    chunk: Chunk,
    /// The seed of the run that has begun and not ended.
    running_seed: Option<u64>,
    /// The first seed whose run has not ended.
    next_seed: u64,
    last_line_at: Instant,
    /// Whether the worker was killed because it was silent for too long.
    timed_out: bool,
}

impl Pool<'_> {
    /// Starts workers until the plan allows no more, or all seeds are assigned.
    fn start_workers(&mut self, messages: &Sender<Message>) -> Result<()> {
        let plan = self.plan;
        while self.workers.len() < plan.jobs
            && let Some(chunk) = self.chunks.take()
        {
            let (first, _) = chunk.seeds;
            let variables = plan.worker_variables(chunk);
            let test = &plan.tests[chunk.test];
            let worker = Worker::start(self.next_number, test, &variables, messages)?;
            let assignment = Assignment {
                worker,
                chunk,
                running_seed: None,
                next_seed: first,
                last_line_at: labrt::now(),
                timed_out: false,
            };
            self.workers.insert(self.next_number, assignment);
            self.next_number += 1;
        }
        Ok(())
    }

    /// Handles a report from worker `number`.
    fn on_line(&mut self, number: u64, line: Line, listener: &mut dyn Listener) {
        let Some(assignment) = self.workers.get_mut(&number) else { return };
        assignment.last_line_at = labrt::now();

        match line {
            Line::RunBegan(seed) => assignment.running_seed = Some(seed),
            Line::Marks(names) => listener.marks(names),
            Line::RunEnded(record) => {
                let Some(seed) = assignment.running_seed.take() else { return };
                assignment.next_seed = seed + 1;
                self.chunks.took(assignment.chunk.test, record.wall_s);
                let outcome = Outcome { run: record, detail: Vec::new() };
                listener.run(&self.plan.tests[assignment.chunk.test], seed, outcome);
            }
            _ => {}
        }
    }

    /// Records how a worker has exited, and leaves its remaining seeds to another.
    fn reap(&mut self, number: u64, listener: &mut dyn Listener) -> Result<()> {
        let Some(assignment) = self.workers.remove(&number) else { return Ok(()) };
        let Assignment { worker, chunk, running_seed, next_seed, timed_out, .. } = assignment;
        let test = &self.plan.tests[chunk.test];
        let (first, end) = chunk.seeds;
        let (status, stderr) = worker.wait()?;

        if let Some(seed) = running_seed {
            listener.run(test, seed, self.crash_outcome(status, &stderr, timed_out));
            self.chunks.put_back(chunk.test, (seed + 1, end));
        } else if next_seed > first {
            // Seeds remain if the worker has exited after a run that it could not clean up, such as
            // one with a task that never yields.
            self.chunks.put_back(chunk.test, (next_seed, end));
        } else {
            // No run has started, so further seeds would end in the same way.
            self.chunks.give_up(chunk.test);
            if status.success() {
                listener.not_a_lab_test(test);
            } else {
                listener.run(test, first, self.crash_outcome(status, &stderr, timed_out));
            }
        }
        Ok(())
    }

    /// The failure of a run whose process has exited without reporting a result.
    fn crash_outcome(&self, status: ExitStatus, stderr: &[String], timed_out: bool) -> Outcome {
        let (kind, message) = if timed_out {
            let seconds = self.plan.patience.as_secs();
            ("no answer".to_owned(), format!("the worker was silent for {seconds} s"))
        } else {
            describe_end(status, stderr)
        };

        let mut run = Box::<RunRecord>::default();
        run.verdict = "fail".to_owned();
        run.kind = Some(kind);
        run.what = Some(message);
        Outcome { run, detail: stderr[stderr.len().saturating_sub(DETAIL_LINES)..].to_vec() }
    }

    /// A killed worker closes its output, and is then reaped like any other.
    fn kill_silent_workers(&mut self) {
        for assignment in self.workers.values_mut() {
            if !assignment.timed_out && assignment.last_line_at.elapsed() > self.plan.patience {
                assignment.timed_out = true;
                assignment.worker.kill();
            }
        }
    }

    /// Kills all workers and waits for them. Runs that are still in progress do not count.
    fn shut_down(mut self) -> Result<()> {
        for assignment in self.workers.values_mut() {
            assignment.worker.kill();
        }
        for assignment in self.workers.into_values() {
            assignment.worker.wait()?;
        }
        Ok(())
    }
}
