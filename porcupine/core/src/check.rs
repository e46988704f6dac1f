//! Checks all partitions of a history, on one or several threads, and combines their verdicts.
//!
//! A *partition* holds the operations on one independent part of the object, such as a key. Each
//! becomes a [`Task`] of the search. The *width* of a search is the number of candidate orders that
//! it keeps. A narrow search is cheap but may be inconclusive, so the check proceeds in rounds of
//! growing width, until every partition is decided or the budget runs out.

use std::ops::ControlFlow;
use std::sync::atomic::{AtomicUsize, Ordering};

use crate::budget::{Budget, Limit};
use crate::history::{Event, HistoryError, Operation, operations_from_events};
use crate::model::Model;
use crate::progress::{PartitionProgress, Progress};
use crate::search::{Detail, Ending, Method, Outcome, Solve, Task};
use crate::split::{Times, TimesOf, split};
use crate::timeline::Timeline;

/// The options of a check.
#[derive(Clone, Copy, Debug)]
pub struct Options<'a> {
    /// The number of threads that check partitions. With 1, the default, no thread is started. The
    /// verdict does not depend on it.
    pub threads: usize,
    pub budget: Budget<'a>,
    /// The search method. The verdict does not depend on it.
    pub method: Method,
    pub progress: Option<&'a Progress>,
}

impl Default for Options<'_> {
    fn default() -> Self {
        Options { threads: 1, budget: Budget::default(), method: Method::Auto, progress: None }
    }
}

/// The answer to "is this history linearizable?".
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    Ok,
    /// No legal order of the operations produces the recorded responses.
    Illegal,
    /// The budget ran out before the check could decide. Do not treat this as a pass.
    Unknown,
}

/// The result of a check.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Report {
    partitions: Vec<PartitionReport>,
}

/// The result for one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct PartitionReport {
    /// The name from [`Model::partition`].
    pub name: String,
    /// The verdict for this partition alone.
    pub verdict: Verdict,
    /// The limit that was reached, if the verdict is [`Verdict::Unknown`].
    pub limit: Option<Limit>,
    /// The point at which the history stops being linearizable, if the verdict is
    /// [`Verdict::Illegal`].
    pub stuck: Option<Stuck>,
    /// The operations of the partition, as indexes into the history, in the order of their calls.
    /// Filled in by the verbose check.
    pub operations: Vec<usize>,
    /// Orders of the operations (as indexes into the history) that both real time and the model
    /// allow. Filled in by the verbose check.
    ///
    /// For [`Verdict::Ok`], this is one complete linearization. A call that never returned is
    /// included only if another operation depends on its effect.
    ///
    /// For [`Verdict::Illegal`], these are partial linearizations, up to the point at which the
    /// search [got stuck](PartitionReport::stuck). The longest comes first. Then, for each
    /// operation that is open at that point and appears in no linearization so far, the list has
    /// the longest linearization that contains that operation.
    ///
    /// Empty if a [decision procedure](Model::decide) found the verdict and searching for an order
    /// would take too long.
    pub linearizations: Vec<Vec<usize>>,
    /// Steps used, as in [`Budget::steps`].
    pub steps: u64,
}

/// The first call or return at which the history stops being linearizable.
///
/// A model that is [informed](Model::informed) about the whole history may report an earlier event.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Stuck {
    /// The operation that fits into no order, as an index into the history. The bug may be in an
    /// earlier operation; [`explain`](crate::explain()) finds all that are involved.
    pub operation: usize,
    /// Whether the contradiction occurs at its return (`true`) or already at its call.
    pub at_return: bool,
    pub time: u64,
}

impl Report {
    /// The overall verdict: illegal if any partition is, otherwise unknown if any is, otherwise ok.
    pub fn verdict(&self) -> Verdict {
        let any_is = |verdict| self.partitions.iter().any(|part| part.verdict == verdict);
        if any_is(Verdict::Illegal) {
            Verdict::Illegal
        } else if any_is(Verdict::Unknown) {
            Verdict::Unknown
        } else {
            Verdict::Ok
        }
    }

    /// The partitions that were checked, sorted by name. [`check_operations`] starts with the cheap
    /// ones and stops at the first illegal one, whereas the verbose check covers them all.
    pub fn partitions(&self) -> &[PartitionReport] {
        &self.partitions
    }

    /// The first illegal partition.
    pub fn first_illegal(&self) -> Option<&PartitionReport> {
        self.partitions.iter().find(|part| part.verdict == Verdict::Illegal)
    }

    /// The limit that was reached, if the verdict is [`Verdict::Unknown`].
    pub fn limit(&self) -> Option<Limit> {
        match self.verdict() {
            Verdict::Unknown => self.partitions.iter().find_map(|part| part.limit),
            _ => None,
        }
    }

    /// Steps used by all partitions together.
    pub fn steps(&self) -> u64 {
        self.partitions.iter().map(|part| part.steps).sum()
    }
}

/// Checks whether `history` is linearizable, and stops at the first partition that is not. The
/// operations may be listed in any order.
///
/// # Errors
///
/// [`HistoryError`] if the history is invalid. It names the entry.
pub fn check_operations<M: Model>(
    model: &M,
    history: &[Operation<M::Input, M::Output>],
    options: &Options<'_>,
) -> Result<Report, HistoryError> {
    check(model, history, options, Detail::StuckEvent)
}

/// Like [`check_operations`], but checks all partitions, and lists the operations of each.
///
/// # Errors
/// The same as for [`check_operations`].
pub fn check_partitions<M: Model>(
    model: &M,
    history: &[Operation<M::Input, M::Output>],
    options: &Options<'_>,
) -> Result<Report, HistoryError> {
    check(model, history, options, Detail::Partitions)
}

/// Like [`check_operations`], but checks all partitions and returns the orders that it has found.
pub fn check_operations_verbose<M: Model>(
    model: &M,
    history: &[Operation<M::Input, M::Output>],
    options: &Options<'_>,
) -> Result<Report, HistoryError> {
    check(model, history, options, Detail::Orders)
}

/// [`check_operations`] for calls and returns in the order in which they happened.
pub fn check_events<M: Model>(
    model: &M,
    events: impl IntoIterator<Item = Event<M::Input, M::Output>>,
    options: &Options<'_>,
) -> Result<Report, HistoryError> {
    check(model, &operations_from_events(events)?, options, Detail::StuckEvent)
}

/// [`check_operations_verbose`] for calls and returns in the order in which they happened.
///
/// Positions in the report refer to the calls.
pub fn check_events_verbose<M: Model>(
    model: &M,
    events: impl IntoIterator<Item = Event<M::Input, M::Output>>,
    options: &Options<'_>,
) -> Result<Report, HistoryError> {
    check(model, &operations_from_events(events)?, options, Detail::Orders)
}

/// Checks `history`, and reports as much as `detail` asks for. All public checks call this one.
pub(crate) fn check<M: Model>(
    model: &M,
    history: &[Operation<M::Input, M::Output>],
    options: &Options<'_>,
    detail: Detail,
) -> Result<Report, HistoryError> {
    let informed = model.informed(history);
    let model = informed.as_ref().unwrap_or(model);
    let timelines = split(model, history)?;
    if let Some(progress) = options.progress {
        progress.begin(timelines.iter().map(|timeline| timeline.events.len()).sum());
    }

    let tasks: Vec<Task<'_, M>> = timelines
        .iter()
        .map(|timeline| Task {
            model,
            history,
            timeline,
            budget: options.budget,
            method: options.method,
            detail,
            progress: PartitionProgress::new(options.progress),
        })
        .collect();
    let tasks: Vec<&dyn Solve> = tasks.iter().map(|task| task as &dyn Solve).collect();
    let outcomes = Scheduler::solve_all(&tasks, options, detail);

    let times_of = |entry: usize| Times::of(&history[entry]);
    let mut partitions = Vec::with_capacity(timelines.len());
    for (timeline, outcome) in timelines.iter().zip(outcomes) {
        let Some(outcome) = outcome else { continue };
        if let Ending::WrongHint { operation, hint } = outcome.ending {
            let entry = timeline.operations[operation as usize] as usize;
            let recorded = &history[entry];
            let operation = model.describe_operation(&recorded.input, recorded.output());
            let model = std::any::type_name::<M>();
            return Err(HistoryError::WrongHint { entry, operation, model, hint });
        }
        partitions.push(partition_report(timeline, outcome, &times_of, detail));
    }
    Ok(Report { partitions })
}

/// Runs the searches of all partitions, in rounds of growing width.
struct Scheduler<'a> {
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
struct Searched {
    position: usize,
    outcome: Outcome,
}

impl<'a> Scheduler<'a> {
    /// Returns the outcome of each task, or `None` if the check did not need to decide it.
    ///
    /// Every partition first gets a narrow search, then the undecided ones a wider one, and so on.
    /// An easy violation thus ends the check, however hard the rest is.
    fn solve_all(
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
        let mut searched = self.search_queue(threads, width, all_memory / threads);
        searched.sort_by_key(|searched| searched.position);

        for Searched { position, mut outcome } in searched {
            let task = self.queue[position];
            if threads > 1 && matches!(outcome.ending, Ending::Limit(Limit::Memory)) {
                // One thread's share was too little, but now the partition has the memory to
                // itself.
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
    fn search_queue(&self, threads: usize, width: usize, memory_each: usize) -> Vec<Searched> {
        let next_position = AtomicUsize::new(0);
        let last_needed = AtomicUsize::new(usize::MAX);
        collect_from_threads(threads, || {
            let mut searched = Vec::new();
            loop {
                let position = next_position.fetch_add(1, Ordering::Relaxed);
                if position >= self.queue.len() || position > last_needed.load(Ordering::Relaxed) {
                    return searched;
                }
                let outcome = self.search(self.queue[position], width, memory_each);
                if self.ends_check(&outcome) {
                    last_needed.fetch_min(position, Ordering::Relaxed);
                }
                searched.push(Searched { position, outcome });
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

/// Converts an outcome, which numbers operations within the partition, into a report, which uses
/// indexes into the history.
fn partition_report(
    timeline: &Timeline,
    outcome: Outcome,
    times_of: TimesOf<'_>,
    detail: Detail,
) -> PartitionReport {
    let mut report = PartitionReport {
        name: timeline.name.clone(),
        verdict: Verdict::Ok,
        limit: None,
        stuck: None,
        operations: Vec::new(),
        linearizations: Vec::new(),
        steps: outcome.steps,
    };
    if detail.lists_all_partitions() {
        report.operations = timeline.operations.iter().map(|entry| *entry as usize).collect();
    }

    let to_history_indexes = |order: Vec<u32>| {
        order.iter().map(|operation| timeline.operations[*operation as usize] as usize).collect()
    };
    match outcome.ending {
        Ending::Linearizable(order) if order.is_empty() => {}
        Ending::Linearizable(order) => report.linearizations.push(to_history_indexes(order)),
        Ending::Stuck { event, partial } => {
            let event = timeline.events[event];
            let operation = timeline.operations[event.operation()] as usize;
            let time = times_of(operation).time_of(event);
            report.verdict = Verdict::Illegal;
            report.stuck = Some(Stuck { operation, at_return: event.is_return(), time });
            report.linearizations = partial.into_iter().map(to_history_indexes).collect();
        }
        Ending::Limit(limit) => {
            report.verdict = Verdict::Unknown;
            report.limit = Some(limit);
        }
        // Neither occurs here: the scheduler replaces the first, and `check` fails on the second.
        Ending::Inconclusive | Ending::WrongHint { .. } => report.verdict = Verdict::Unknown,
    }
    report
}
