//! The entry points of the linearizability check.
//!
//! The public functions differ only in the form of their input and in how much they report. Each
//! calls [`check`], which has three steps:
//!
//! 1. [`split`] validates the history, and divides it into *partitions*. Each holds the operations
//!    on one independent part of the object, such as a key.
//! 2. The [`Scheduler`] solves one [`Task`] for each partition, on one or several threads.
//! 3. The outcomes are combined into a [`Report`].

mod report;
mod scheduler;

pub use report::{PartitionReport, Report, Stuck, Verdict};

use crate::budget::Budget;
use crate::history::{HistoryError, Operation};
use crate::model::{Model, OperationOf};
use crate::progress::{PartitionProgress, Progress};
use crate::search::{Detail, Ending, Method, Outcome, Solve, Task};
use crate::split::{Times, split};
use crate::timeline::Timeline;
use report::partition_report;
use scheduler::Scheduler;

/// The options of a check.
#[derive(Clone, Copy, Debug)]
pub struct Options<'a> {
    /// The number of threads that check partitions. With 1, the default, no thread is started. The
    /// verdict does not depend on it.
    pub threads: usize,
    /// The limits beyond which the verdict is unknown.
    pub budget: Budget<'a>,
    /// The search method. The verdict does not depend on it.
    pub method: Method,
    /// Where the check publishes its progress, for example for a progress bar.
    pub progress: Option<&'a Progress>,
}

impl Default for Options<'_> {
    fn default() -> Self {
        Options { threads: 1, budget: Budget::default(), method: Method::Auto, progress: None }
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

/// Checks `history`, and reports as much as `detail` asks for. All public checks call this one.
pub(crate) fn check<M: Model>(
    model: &M,
    history: &[Operation<M::Input, M::Output>],
    options: &Options<'_>,
    detail: Detail,
) -> Result<Report, HistoryError> {
    check_selected(model, history, options, detail, None)
}

/// [`check`] for the partition with this name, or else for all.
pub(crate) fn check_selected<M: Model>(
    model: &M,
    history: &[Operation<M::Input, M::Output>],
    options: &Options<'_>,
    detail: Detail,
    partition: Option<&str>,
) -> Result<Report, HistoryError> {
    // Some models can prune the search once they have seen the whole history.
    let informed = model.informed(history);
    let model = informed.as_ref().unwrap_or(model);
    let timelines = select(split(model, history)?, partition);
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
    build_report(model, history, &timelines, outcomes, detail)
}

/// Keeps only the named partition, if any. Not generic, so that it is compiled once for all models.
fn select(mut timelines: Vec<Timeline>, partition: Option<&str>) -> Vec<Timeline> {
    if let Some(name) = partition {
        timelines.retain(|timeline| timeline.name == name);
    }
    timelines
}

/// Reports on the partitions that have an outcome. Fails if the model has contradicted itself.
fn build_report<M: Model>(
    model: &M,
    history: &[OperationOf<M>],
    timelines: &[Timeline],
    outcomes: Vec<Option<Outcome>>,
    detail: Detail,
) -> Result<Report, HistoryError> {
    let times_of = |entry: usize| Times::of(&history[entry]);
    let mut partitions = Vec::with_capacity(timelines.len());
    for (timeline, outcome) in timelines.iter().zip(outcomes) {
        let Some(outcome) = outcome else { continue };
        if let Ending::WrongHint { operation, hint } = outcome.ending {
            let entry = timeline.operations[operation as usize] as usize;
            let recorded = &history[entry];
            return Err(HistoryError::WrongHint {
                entry,
                operation: model.describe_operation(&recorded.input, recorded.output()),
                model: std::any::type_name::<M>(),
                hint,
            });
        }
        partitions.push(partition_report(timeline, outcome, &times_of, detail));
    }
    Ok(Report { partitions })
}
