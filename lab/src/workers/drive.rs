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
use std::range::Range;
use std::time::Duration;

use anyhow::Result;
use labrt::Instant;
use labrt::channel::{RecvTimeoutError, Sender, unbounded};
use runner::protocol::{Line, RunRecord};
use runner::{Backend, MemoryLimit, OutOfMemory, Settings};

pub use super::interrupts::Interrupts;
use super::memory::{Excess, MemoryShares};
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
    pub seeds: Range<u64>,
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
        let Range { start: first, end } = chunk.seeds;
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
    let memory = memory_limit()?.map(|limit| MemoryShares::new(limit, plan.jobs, plan.tests.len()));
    let mut pool = Pool {
        plan,
        chunks,
        memory,
        workers: BTreeMap::new(),
        next_number: 0,
        has_warned_of_hang: false,
    };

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

/// The limit in the environment. The other settings there do not apply to workers.
fn memory_limit() -> Result<Option<MemoryLimit>> {
    let lookup = |name| Ok(std::env::var(name).ok().filter(|_| name == MemoryLimit::VARIABLE));
    Ok(Settings::from_lookup(lookup)?.memory_limit)
}

/// The running workers, and the seeds that wait for one.
struct Pool<'a> {
    plan: &'a Plan<'a>,
    chunks: Chunks,
    /// `None` if memory is not limited.
    memory: Option<MemoryShares>,
    /// The workers by the numbers in their messages. A number is never reused.
    workers: BTreeMap<u64, Assignment>,
    next_number: u64,
    has_warned_of_hang: bool,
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
    /// Its share of the memory, or 0 if there is no limit.
    share_mb: u64,
    /// Its last report, if it has exceeded that share.
    out_of_memory: Option<OutOfMemory>,
}

impl Pool<'_> {
    /// Starts workers until the plan or the memory allows no more, or all seeds are assigned.
    fn start_workers(&mut self, messages: &Sender<Message>) -> Result<()> {
        let plan = self.plan;
        while self.workers.len() < plan.jobs
            && let Some(chunk) = self.chunks.take()
        {
            let Some(share_mb) = self.available_share_mb(chunk.test) else {
                self.chunks.put_back(chunk.test, chunk.seeds);
                break;
            };

            let first = chunk.seeds.start;
            let mut variables = plan.worker_variables(chunk);
            variables.push((MemoryLimit::VARIABLE, share_mb.to_string()));
            let test = &plan.tests[chunk.test];
            let worker = Worker::start(self.next_number, test, &variables, messages)?;
            let assignment = Assignment {
                worker,
                chunk,
                running_seed: None,
                next_seed: first,
                last_line_at: labrt::now(),
                timed_out: false,
                share_mb,
                out_of_memory: None,
            };
            self.workers.insert(self.next_number, assignment);
            self.next_number += 1;
        }
        Ok(())
    }

    /// The [share](Assignment::share_mb) for a new worker of `test`, or `None` if it must wait.
    fn available_share_mb(&self, test: usize) -> Option<u64> {
        let Some(memory) = &self.memory else { return Some(0) };
        memory.available_share_mb(test, self.workers.values().map(|worker| worker.share_mb).sum())
    }

    /// Handles a report from worker `number`.
    fn on_line(&mut self, number: u64, line: Line, listener: &mut dyn Listener) {
        if let Line::HangWarning(warning) = &line {
            return self.warn_of_hang(warning);
        }
        let Some(assignment) = self.workers.get_mut(&number) else { return };
        assignment.last_line_at = labrt::now();

        match line {
            Line::RunBegan(seed) => assignment.running_seed = Some(seed),
            Line::Marks(names) => listener.marks(names),
            Line::OutOfMemory(report) => assignment.out_of_memory = Some(report),
            Line::RunEnded(record) => {
                let Some(seed) = assignment.running_seed.take() else { return };
                assignment.next_seed = seed + 1;
                self.chunks.took(assignment.chunk.test, record.wall_s);
                if let Some(memory) = &mut self.memory {
                    memory.on_run_ended(assignment.chunk.test);
                }
                let outcome = Outcome { run: record, detail: Vec::new() };
                listener.run(&self.plan.tests[assignment.chunk.test], seed, outcome);
            }
            _ => {}
        }
    }

    /// Prints only the first warning, because one bug may make every run hang.
    fn warn_of_hang(&mut self, warning: &str) {
        if !std::mem::replace(&mut self.has_warned_of_hang, true) {
            let timeout = self.plan.patience;
            // Begin a new line, because the status line may be showing.
            eprintln!("\n{warning} A sweep also gives up on any run after {timeout:?}.");
        }
    }

    /// Records how a worker has exited, and leaves its remaining seeds to another.
    fn reap(&mut self, number: u64, listener: &mut dyn Listener) -> Result<()> {
        let Some(assignment) = self.workers.remove(&number) else { return Ok(()) };
        let Assignment { worker, chunk, running_seed, next_seed, timed_out, .. } = assignment;
        let test = &self.plan.tests[chunk.test];
        let Range { start: first, end } = chunk.seeds;
        let (status, stderr) = worker.wait()?;

        if let Some(seed) = running_seed
            && let Some(report) = &assignment.out_of_memory
            && let Some(memory) = &mut self.memory
        {
            // After the first seed, the memory may be what earlier runs have leaked.
            if seed == first && memory.on_excess(chunk.test, assignment.share_mb) == Excess::Fail {
                let kind = OutOfMemory::KIND.to_owned();
                listener.run(
                    test,
                    seed,
                    failed_outcome(kind, report.headline(), vec![report.hint()]),
                );
                self.chunks.put_back(chunk.test, Range { start: seed + 1, end });
            } else {
                self.chunks.put_back(chunk.test, Range { start: seed, end });
            }
        } else if let Some(seed) = running_seed {
            listener.run(test, seed, self.crash_outcome(status, &stderr, timed_out));
            self.chunks.put_back(chunk.test, Range { start: seed + 1, end });
        } else if next_seed > first {
            // Seeds remain if the worker has exited after a run that it could not clean up, such as
            // one with a task that never yields.
            self.chunks.put_back(chunk.test, Range { start: next_seed, end });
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
        failed_outcome(kind, message, stderr[stderr.len().saturating_sub(DETAIL_LINES)..].to_vec())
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

/// The outcome of a run that has ended its process, and so has sent no record.
fn failed_outcome(kind: String, message: String, detail: Vec<String>) -> Outcome {
    let mut run = Box::<RunRecord>::default();
    run.verdict = "fail".to_owned();
    run.kind = Some(kind);
    run.what = Some(message);
    Outcome { run, detail }
}
