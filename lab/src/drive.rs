//! Runs tests under many seeds in worker processes. Several workers run at the same time.
//!
//! ```text
//!   chunks.rs ──(test, seeds)──▶ worker process ──lines──▶ this loop ──▶ Listener
//!       ▲                             │ ended early: the seed under way has failed,
//!       └── seeds that were not run ──┘ the rest is run by another worker
//! ```

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use labrt::channel::{RecvTimeoutError, Sender, unbounded};
use labrt::{Instant, Mutex};
use runner::Backend;
use runner::protocol::{Line, RunRecord};

use crate::binaries::Test;
use crate::chunks::{Chunk, Chunks};
use crate::worker::{Message, Worker, describe_end};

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

struct Busy {
    worker: Worker,
    chunk: Chunk,
    under_way: Option<u64>,
    next: u64,
    last_line: Instant,
    /// The worker was silent for too long and was killed.
    silent: bool,
}

/// Executes all runs of the plan. A failed run is not an error.
pub fn drive(plan: &Plan<'_>, interrupts: &Interrupts, listener: &mut dyn Listener) -> Result<End> {
    let (sender, messages) = unbounded();
    interrupts.send_to(&sender);
    let mut chunks = Chunks::new(plan.tests.len(), plan.seeds);
    let mut workers: BTreeMap<u64, Busy> = BTreeMap::new();
    let mut started = 0_u64;
    let begin = labrt::now();
    let end = loop {
        while workers.len() < plan.jobs {
            let Some(chunk) = chunks.take() else { break };
            let (first, end) = chunk.seeds;
            let mut variables = vec![
                ("LAB_WORKER", if plan.twice { "twice" } else { "once" }.to_owned()),
                ("LAB_BACKEND", plan.backend.to_string()),
                ("LAB_SEED", first.to_string()),
                ("LAB_SEEDS", (end - first).to_string()),
            ];
            variables.extend(plan.variables.iter().cloned());
            let worker = Worker::start(started, &plan.tests[chunk.test], &variables, &sender)?;
            let last_line = labrt::now();
            let busy =
                Busy { worker, chunk, under_way: None, next: first, last_line, silent: false };
            workers.insert(started, busy);
            started += 1;
        }
        if workers.is_empty() || listener.is_enough() {
            break End::Complete;
        }
        if plan.time.is_some_and(|time| begin.elapsed() >= time) {
            break End::TimeIsUp;
        }
        match messages.recv_timeout(Duration::from_millis(200)) {
            Ok(Message::Interrupt) => break End::Interrupted,
            Ok(Message::Line(number, line)) => {
                if let Some(busy) = workers.get_mut(&number) {
                    on_line(busy, line, plan, &mut chunks, listener);
                }
            }
            Ok(Message::Closed(number)) => {
                if let Some(busy) = workers.remove(&number) {
                    reap(busy, plan, &mut chunks, listener)?;
                }
            }
            Err(RecvTimeoutError::Timeout) => {}
            Err(RecvTimeoutError::Disconnected) => unreachable!("we hold a sender"),
        }
        for busy in workers.values_mut() {
            if !busy.silent && busy.last_line.elapsed() > plan.patience {
                busy.silent = true;
                busy.worker.kill();
            }
        }
        listener.tick(chunks.seconds_left() / plan.jobs as f64);
    };
    // Runs that are still in progress do not count.
    for busy in workers.values_mut() {
        busy.worker.kill();
    }
    for busy in workers.into_values() {
        busy.worker.wait()?;
    }
    Ok(end)
}

fn on_line(
    busy: &mut Busy,
    line: Line,
    plan: &Plan<'_>,
    chunks: &mut Chunks,
    listener: &mut dyn Listener,
) {
    busy.last_line = labrt::now();
    match line {
        Line::RunBegan(seed) => busy.under_way = Some(seed),
        Line::Marks(names) => listener.marks(names),
        Line::RunEnded(record) => {
            let Some(seed) = busy.under_way.take() else { return };
            busy.next = seed + 1;
            chunks.took(busy.chunk.test, record.wall_s);
            let outcome = Outcome { run: record, detail: Vec::new() };
            listener.run(&plan.tests[busy.chunk.test], seed, outcome);
        }
        _ => {}
    }
}

/// Records how a worker has ended, and returns its remaining seeds.
fn reap(
    busy: Busy,
    plan: &Plan<'_>,
    chunks: &mut Chunks,
    listener: &mut dyn Listener,
) -> Result<()> {
    let Busy { worker, chunk, under_way, next, silent, .. } = busy;
    let test = &plan.tests[chunk.test];
    let (status, stderr) = worker.wait()?;
    let lost = || {
        let (mut kind, mut what) = describe_end(status, &stderr);
        if silent {
            kind = "no answer".to_owned();
            what = format!("the worker was silent for {} s", plan.patience.as_secs());
        }
        let mut run = RunRecord::default();
        (run.verdict, run.kind, run.what) = ("fail".to_owned(), Some(kind), Some(what));
        Outcome { run: run.into(), detail: stderr[stderr.len().saturating_sub(10)..].to_vec() }
    };
    match under_way {
        Some(seed) => {
            listener.run(test, seed, lost());
            chunks.put_back(chunk.test, (seed + 1, chunk.seeds.1));
        }
        // The worker exited after a run that it could not clean up, such as one with a task that
        // never yields.
        None if next > chunk.seeds.0 => chunks.put_back(chunk.test, (next, chunk.seeds.1)),
        None => {
            // No run has started, so further seeds would end in the same way.
            chunks.give_up(chunk.test);
            if status.success() {
                listener.not_a_lab_test(test);
            } else {
                listener.run(test, chunk.seeds.0, lost());
            }
        }
    }
    Ok(())
}

/// Delivers Ctrl-C and requests to terminate to the running plan.
#[derive(Clone, Default)]
pub struct Interrupts {
    shared: Arc<Mutex<Interrupted>>,
}

#[derive(Default)]
struct Interrupted {
    yet: bool,
    to: Option<Sender<Message>>,
}

impl Interrupts {
    /// Handles these signals from now on.
    pub fn catch() -> Result<Interrupts> {
        let interrupts = Interrupts::default();
        let shared = interrupts.shared.clone();
        ctrlc::set_handler(move || {
            let mut state = shared.lock();
            state.yet = true;
            if let Some(to) = &state.to {
                let _ = to.send(Message::Interrupt); // it fails when no drive is going on
            }
        })?;
        Ok(interrupts)
    }

    fn send_to(&self, sender: &Sender<Message>) {
        let mut state = self.shared.lock();
        if state.yet {
            let _ = sender.send(Message::Interrupt);
        }
        state.to = Some(sender.clone());
    }
}
