//! Checks all partitions of a history, on one or several threads, and combines their verdicts.

use std::sync::atomic::{AtomicUsize, Ordering};

use crate::budget::{Budget, Limit};
use crate::history::{Event, HistoryError, Operation, operations_from_events};
use crate::model::Model;
use crate::progress::{Progress, Share};
use crate::search::{Detail, Ending, Found, Method, Solve, Task};
use crate::split::{History, Times, split};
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
        let is = |verdict| self.partitions.iter().any(|part| part.verdict == verdict);
        if is(Verdict::Illegal) {
            Verdict::Illegal
        } else if is(Verdict::Unknown) {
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
    check(model, history, options, Detail::Place)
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
    check(model, &operations_from_events(events)?, options, Detail::Place)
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

pub(crate) fn check<M: Model>(
    model: &M,
    history: &[Operation<M::Input, M::Output>],
    options: &Options<'_>,
    detail: Detail,
) -> Result<Report, HistoryError> {
    let verbose = detail >= Detail::Partitions;
    let informed = model.informed(history);
    let model = informed.as_ref().unwrap_or(model);
    let timelines = split(model, history)?;
    if let Some(progress) = options.progress {
        progress.begin(timelines.iter().map(|timeline| timeline.events.len()).sum());
    }
    let task = |timeline| {
        let share = Share::new(options.progress);
        Task {
            model,
            history,
            timeline,
            budget: options.budget,
            method: options.method,
            detail,
            share,
        }
    };
    let tasks: Vec<Task<'_, M>> = timelines.iter().map(task).collect();
    let tasks: Vec<&dyn Solve> = tasks.iter().map(|task| task as &dyn Solve).collect();
    let mut partitions = Vec::with_capacity(timelines.len());
    for (timeline, found) in timelines.iter().zip(solve(&tasks, options, verbose)) {
        let Some(found) = found else { continue };
        if let Ending::WrongHint { operation, hint } = found.ending {
            let entry = timeline.operations[operation as usize] as usize;
            let recorded = &history[entry];
            let operation = model.describe_operation(&recorded.input, recorded.output());
            let model = std::any::type_name::<M>();
            return Err(HistoryError::WrongHint { entry, operation, model, hint });
        }
        partitions.push(report(timeline, found, &|entry| Times::of(&history[entry]), verbose));
    }
    Ok(Report { partitions })
}

/// Returns the result for each partition. The plain check leaves out partitions that it did not
/// need to decide.
///
/// This is iterative widening: every partition first gets a narrow search, then the undecided ones
/// a wider one, and so on. An easy violation thus ends the check, however hard the rest is.
fn solve(tasks: &[&dyn Solve], options: &Options<'_>, verbose: bool) -> Vec<Option<Found>> {
    let mut found: Vec<Option<Found>> = tasks.iter().map(|_| None).collect();
    let mut left: Vec<usize> = (0..tasks.len()).collect();
    left.sort_by_key(|at| tasks[*at].timeline().operations.len());
    for width in options.method.widths() {
        if left.is_empty() || solve_round(tasks, &left, width, options, verbose, &mut found) {
            break;
        }
        left.retain(|at| found[*at].as_ref().is_some_and(Found::is_narrow));
    }
    for found in found.iter_mut().filter(|found| found.as_ref().is_none_or(Found::is_narrow)) {
        let stopped = Found { ending: Ending::Limit(Limit::Stopped), steps: 0 };
        *found = verbose.then_some(stopped);
    }
    found
}

/// Searches the partitions in `left`. Returns whether one of them ends the check.
///
/// Each thread takes the next partition until none is left or one is found that ends the check. The
/// results of later partitions are dropped, so that the report does not depend on the number of
/// threads.
#[expect(
    clippy::disallowed_methods,
    reason = "only with Options::threads > 1, which nobody asks for inside a simulation"
)]
fn solve_round(
    tasks: &[&dyn Solve],
    left: &[usize],
    width: usize,
    options: &Options<'_>,
    verbose: bool,
    found: &mut [Option<Found>],
) -> bool {
    let threads = options.threads.clamp(1, left.len().max(1));
    let all_memory = options.budget.memory.unwrap_or(usize::MAX);
    let spent = |at: &usize| found[*at].as_ref().map_or(0, |found| found.steps);
    let spent: Vec<u64> = left.iter().map(spent).collect();
    let solve = |place: usize, memory| tasks[left[place]].solve(width, spent[place], memory);
    let ends = |found: &Found| match found.ending {
        Ending::Stuck { .. } => !verbose,
        Ending::WrongHint { .. } | Ending::Limit(Limit::Stopped) => true,
        _ => false,
    };
    let next = AtomicUsize::new(0);
    let last = AtomicUsize::new(usize::MAX);
    let work = || {
        let mut done = Vec::new();
        loop {
            let place = next.fetch_add(1, Ordering::Relaxed);
            if place >= left.len() || place > last.load(Ordering::Relaxed) {
                return done;
            }
            let one = solve(place, all_memory / threads);
            if ends(&one) {
                last.fetch_min(place, Ordering::Relaxed);
            }
            done.push((place, one));
        }
    };
    let mut done = if threads == 1 {
        work()
    } else {
        std::thread::scope(|scope| {
            let others: Vec<_> = (1..threads).map(|_| scope.spawn(work)).collect();
            let mut done = work();
            for thread in others {
                // If the model panicked, so does this thread.
                done.extend(thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)));
            }
            done
        })
    };
    done.sort_by_key(|(place, _)| *place);
    for (place, mut one) in done {
        if threads > 1 && matches!(one.ending, Ending::Limit(Limit::Memory)) {
            one = solve(place, all_memory); // alone
        }
        let enough = ends(&one);
        found[left[place]] = Some(one);
        if enough {
            return true;
        }
    }
    false
}

fn report(
    timeline: &Timeline,
    found: Found,
    history: History<'_>,
    verbose: bool,
) -> PartitionReport {
    let positions = |order: Vec<u32>| {
        order.iter().map(|at| timeline.operations[*at as usize] as usize).collect()
    };
    let mut report = PartitionReport {
        name: timeline.name.clone(),
        verdict: Verdict::Ok,
        limit: None,
        stuck: None,
        operations: Vec::new(),
        linearizations: Vec::new(),
        steps: found.steps,
    };
    if verbose {
        report.operations = timeline.operations.iter().map(|index| *index as usize).collect();
    }
    match found.ending {
        Ending::Order(order) if order.is_empty() => {}
        Ending::Order(order) => report.linearizations.push(positions(order)),
        Ending::Stuck { event, partial } => {
            let event = timeline.events[event];
            let operation = timeline.operations[event.operation()] as usize;
            let time = if event.is_return() {
                history(operation).returned.expect("it has a return event")
            } else {
                history(operation).call
            };
            report.verdict = Verdict::Illegal;
            report.stuck = Some(Stuck { operation, at_return: event.is_return(), time });
            report.linearizations = partial.into_iter().map(positions).collect();
        }
        Ending::Limit(limit) => {
            report.verdict = Verdict::Unknown;
            report.limit = Some(limit);
        }
        // Neither case can occur here.
        Ending::Narrow | Ending::WrongHint { .. } => report.verdict = Verdict::Unknown,
    }
    report
}
