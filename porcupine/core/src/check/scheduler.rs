//! Distributes the partitions of a history over threads, and searches them in rounds.
//!
//! Partitions, such as the keys of a store, are checked independently. The *width* of a search is
//! the number of candidate orders that it keeps. A narrow search is cheap but may be inconclusive,
//! so the check proceeds in rounds of growing width, until every partition is decided or the budget
//! runs out.
//!
//! The report must not depend on the number of threads. The outcomes of a round are therefore
//! accepted in the order of the queue, whichever thread finished first.

use std::ops::ControlFlow;
use std::sync::atomic::{AtomicUsize, Ordering};

use super::Options;
use crate::budget::Limit;
use crate::search::{Detail, Ending, Outcome, Solve};

/// Runs the searches of all partitions, in rounds of growing width.
pub(super) struct Scheduler<'a> {
    /// One task for each partition.
    tasks: &'a [&'a dyn Solve],
    options: &'a Options<'a>,
    detail: Detail,
    /// The outcome of each task's latest search, or `None` before its first.
    outcomes: Vec<Option<Outcome>>,
    /// The indexes of the tasks that need another search, smallest partition first.
    queue: Vec<usize>,
}

/// The outcome for the task at one position of [`Scheduler::queue`].
struct FinishedSearch {
    position: usize,
    outcome: Outcome,
}

impl<'a> Scheduler<'a> {
    /// Returns the outcome of each task, or `None` if the check did not need to decide it.
    ///
    /// Every partition first gets a narrow search, then the undecided ones a wider one, and so on.
    /// An easy violation thus ends the check, however hard the rest is.
    pub(super) fn solve_all(
        tasks: &'a [&'a dyn Solve],
        options: &'a Options<'a>,
        detail: Detail,
    ) -> Vec<Option<Outcome>> {
        let outcomes = tasks.iter().map(|_| None).collect();
        let mut queue: Vec<usize> = (0..tasks.len()).collect();
        queue.sort_by_key(|task| tasks[*task].timeline().operations.len());

        let mut scheduler = Scheduler { tasks, options, detail, outcomes, queue };
        for width in options.method.widths() {
            if scheduler.queue.is_empty() || scheduler.run_round(width).is_break() {
                break;
            }
        }

        // If the check ended early, a report that lists all partitions shows the rest as stopped.
        for outcome in &mut scheduler.outcomes {
            if outcome.as_ref().is_none_or(Outcome::is_inconclusive) {
                let stopped = Outcome { ending: Ending::Limit(Limit::Stopped), steps: 0 };
                *outcome = detail.lists_all_partitions().then_some(stopped);
            }
        }
        scheduler.outcomes
    }

    /// Searches the queued partitions, and leaves the inconclusive ones in the queue.
    ///
    /// Breaks if an outcome ends the check. The outcomes of later partitions are then dropped, so
    /// that the report does not depend on the number of threads.
    fn run_round(&mut self, width: usize) -> ControlFlow<()> {
        let threads = self.options.threads.clamp(1, self.queue.len().max(1));
        let all_memory = self.options.budget.memory.unwrap_or(usize::MAX);
        let mut finished = self.search_queue(threads, width, all_memory / threads);
        finished.sort_by_key(|search| search.position);

        for FinishedSearch { position, mut outcome } in finished {
            let task = self.queue[position];
            if threads > 1 && matches!(outcome.ending, Ending::Limit(Limit::Memory)) {
                // One thread's share was too little, so retry now that the others have finished.
                outcome = self.search(task, width, all_memory);
            }
            let ends_check = self.ends_check(&outcome);
            self.outcomes[task] = Some(outcome);
            if ends_check {
                return ControlFlow::Break(());
            }
        }

        self.queue
            .retain(|task| self.outcomes[*task].as_ref().is_some_and(Outcome::is_inconclusive));
        ControlFlow::Continue(())
    }

    /// Lets each thread take the next queued partition, until none is left or one ends the check.
    fn search_queue(
        &self,
        threads: usize,
        width: usize,
        memory_each: usize,
    ) -> Vec<FinishedSearch> {
        let next_position = AtomicUsize::new(0);
        // The first position whose outcome ends the check. Later ones need not be searched.
        let last_needed = AtomicUsize::new(usize::MAX);
        collect_from_threads(threads, || {
            let mut finished = Vec::new();
            loop {
                let position = next_position.fetch_add(1, Ordering::Relaxed);
                if position >= self.queue.len() || position > last_needed.load(Ordering::Relaxed) {
                    return finished;
                }
                let outcome = self.search(self.queue[position], width, memory_each);
                if self.ends_check(&outcome) {
                    last_needed.fetch_min(position, Ordering::Relaxed);
                }
                finished.push(FinishedSearch { position, outcome });
            }
        })
    }

    /// Searches one partition. The steps of its earlier rounds count against the budget.
    fn search(&self, task: usize, width: usize, memory: usize) -> Outcome {
        let spent = self.outcomes[task].as_ref().map_or(0, |outcome| outcome.steps);
        self.tasks[task].solve(width, spent, memory)
    }

    /// Whether the remaining partitions are skipped after this outcome.
    fn ends_check(&self, outcome: &Outcome) -> bool {
        match outcome.ending {
            Ending::Stuck { .. } => !self.detail.lists_all_partitions(),
            Ending::WrongHint { .. } | Ending::Limit(Limit::Stopped) => true,
            _ => false,
        }
    }
}

/// Runs `work` on `threads` threads, including the current one, and concatenates the results.
#[expect(
    clippy::disallowed_methods,
    reason = "only with Options::threads > 1, which nobody asks for inside a simulation"
)]
fn collect_from_threads<T: Send>(threads: usize, work: impl Fn() -> Vec<T> + Sync) -> Vec<T> {
    if threads == 1 {
        return work();
    }
    std::thread::scope(|scope| {
        let others: Vec<_> = (1..threads).map(|_| scope.spawn(&work)).collect();
        let mut results = work();
        for thread in others {
            // If the model panicked, so does this thread.
            results.extend(thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)));
        }
        results
    })
}
