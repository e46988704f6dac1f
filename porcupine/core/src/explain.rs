//! Finds the operations that contradict each other.
//!
//! Nobody can debug an illegal history of ten thousand operations, but it usually contains a few
//! that cannot be ordered *whatever the others did*. Deleting operations does not find them:
//! without the put of a value, a get of that value would look wrong. Instead, an operation is
//! **loosened**, which means that its response is ignored. It may then have taken effect at any
//! time after its call, or not at all.
//!
//! ```text
//!   put x ──┤                    loosened: may still explain the get
//!       put y ──┤                kept:     y had replaced x before the get was called
//!                  ├─ get → x ─┤ kept:     saw x
//! ```
//!
//! Loosening an operation only ever allows more orders, so there are minimal sets of operations
//! that contradict each other while all others are loosened. Finding one of size `k` takes about
//! `k * log2(n)` checks:
//!
//! 1. Sort the operations by their distance from the point at which the search got stuck.
//! 2. Find the shortest prefix of this list that is contradictory. Its last operation belongs to
//!    the set.
//! 3. Discard the operations after that one, and repeat.

use std::fmt::Write;

use crate::budget::{Budget, Limit};
use crate::check::{Options, PartitionReport, Stuck, Verdict, check, check_operations_verbose};
use crate::history::{HistoryError, Operation, unused_clients};
use crate::model::{Model, Step, Written};
use crate::search::Detail;
use crate::split::split;
use crate::text::short_line;
use crate::timeline::sort_by_times;

/// The reason why a history is not linearizable, as returned by [`explain`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Explanation {
    pub partition: String,
    /// Operations that cannot be ordered, even if the answers of all others are ignored. They are
    /// given as positions in the history, in the order of their calls.
    pub operations: Vec<usize>,
    /// Other operations that write the values in question, such as a transaction that one of
    /// `operations` sees and another one misses. Their own answers play no part. The list holds at
    /// most 8 positions in the history, in the order of their calls, and only the built-in models
    /// fill it.
    pub writers: Vec<usize>,
    /// Whether the set is known to be minimal, so that ignoring any one of its responses removes
    /// the contradiction. `false` if the budget ran out before this was established.
    pub smallest: bool,
    /// If this is set, the operations contradict each other only on the assumption that all answers
    /// before this time are correct, which can happen in a long history. `None` if the
    /// contradiction needs no other answers.
    pub given_before: Option<u64>,
    pub stuck: Stuck,
    /// The longest order up to this point (positions in the history).
    pub order: Vec<usize>,
    pub text: String,
}

/// The total step budget for finding a set that needs no other answers. When most answers are
/// ignored, a single check may take longer than the check of the original history did.
const STEPS: u64 = 10_000_000;
/// The step budget for each of these checks. A check that exceeds it counts as "no contradiction".
const STEPS_EACH: u64 = 400_000;
/// If that is not enough, only the most recent operations are loosened, in shrinking windows.
const WINDOWS: [usize; 3] = [400, 100, 25];

/// The maximum number of writers that an explanation lists. Failed writers have the same limit.
const MAX_WRITERS: usize = 8;

/// Finds a minimal set of contradicting operations in the first illegal partition. Returns `None`
/// if no partition is known to be illegal.
///
/// This can take longer than the check itself. After about ten million steps, it assumes that
/// responses from long before the contradiction are correct ([`Explanation::given_before`]). It
/// runs many checks, and the budget in `options` applies to each one separately.
///
/// # Errors
///
/// [`HistoryError`] if the history is invalid. It names the entry.
pub fn explain<M: Model<Input: Clone, Output: Clone>>(
    model: &M,
    history: &[Operation<M::Input, M::Output>],
    options: &Options<'_>,
) -> Result<Option<Explanation>, HistoryError> {
    explain_with_failed(model, history, &[], options)
}

/// Like [`explain`], but also takes the operations that were reported as `failed` and so are not in
/// the history. If a read returned a value that one of them wrote, the text says so.
pub fn explain_with_failed<M: Model<Input: Clone, Output: Clone>>(
    model: &M,
    history: &[Operation<M::Input, M::Output>],
    failed: &[Operation<M::Input, M::Output>],
    options: &Options<'_>,
) -> Result<Option<Explanation>, HistoryError> {
    let report = check_operations_verbose(model, history, options)?;
    let Some(part) = report.first_illegal() else { return Ok(None) };
    let mut shrink = Shrink::new(model, history, &part.operations, options);
    Ok(explain_partition(&mut shrink, part, failed))
}

/// Like [`explain`], but all its checks together take at most about `steps` [steps](Budget::steps).
/// Preparing a check counts as one step for each operation. On return, `steps` holds the number of
/// steps that are left. It begins with the smallest partition, as
/// [`check_operations`](crate::check_operations) does, so that it explains the one which that check
/// has reported, unless a smaller one is illegal too but hard to decide.
///
/// If the steps run out before an illegal partition is found, the result is `None` and `steps` is
/// 0. If they run out later, the explanation is still correct, but it may not be
/// [minimal](Explanation::smallest).
///
/// # Errors
///
/// [`HistoryError`] if the history is invalid. It names the entry.
pub fn explain_within<M: Model<Input: Clone, Output: Clone>>(
    model: &M,
    history: &[Operation<M::Input, M::Output>],
    options: &Options<'_>,
    steps: &mut u64,
) -> Result<Option<Explanation>, HistoryError> {
    // The budget of a check applies to each partition, so they are checked one after the other.
    let mut timelines = split(model, history)?;
    timelines.sort_by_key(|timeline| timeline.operations.len());
    for timeline in timelines {
        if *steps == 0 {
            break;
        }
        let positions: Vec<usize> = timeline.operations.iter().map(|at| *at as usize).collect();
        let own: Vec<_> = positions.iter().map(|at| history[*at].clone()).collect();
        let most = options.budget.steps.map_or(*steps, |each| each.min(*steps));
        let budget = Budget { steps: Some(most), ..options.budget };
        let report = check_operations_verbose(model, &own, &Options { budget, ..*options })?;
        *steps = steps.saturating_sub(report.steps() + own.len() as u64);
        let Some(mut part) = report.first_illegal().cloned() else { continue };
        let orders = part.linearizations.iter_mut().flatten();
        let stuck = part.stuck.as_mut().map(|stuck| &mut stuck.operation);
        for at in part.operations.iter_mut().chain(orders).chain(stuck) {
            *at = positions[*at];
        }
        let mut shrink = Shrink::new(model, history, &part.operations, options);
        shrink.total = Some(*steps);
        let explanation = explain_partition(&mut shrink, &part, &[]);
        *steps = shrink.total.unwrap_or(0);
        return Ok(explanation);
    }
    Ok(None)
}

fn explain_partition<M: Model<Input: Clone, Output: Clone>>(
    shrink: &mut Shrink<'_, M>,
    part: &PartitionReport,
    failed: &[Operation<M::Input, M::Output>],
) -> Option<Explanation> {
    let (model, history, stuck) = (shrink.model, shrink.history, part.stuck?);
    let (mut operations, given_before) = shrink.run(stuck);
    let smallest = !shrink.gave_up;
    sort_by_times(&mut operations, |at| (history[at].call, 0));
    let order = part.linearizations.first().cloned().unwrap_or_default();
    let found: Vec<_> = operations.iter().map(|at| &history[*at]).collect();
    let others = part.operations.iter().copied().filter(|at| !operations.contains(at));
    let writers = find_writers(model, &found, history, others, false);
    let in_part = (0..failed.len()).filter(|at| model.partition(&failed[*at].input) == *part.name);
    let failed_writers = find_writers(model, &found, failed, in_part, true);
    let failed: Vec<_> = failed_writers.into_iter().map(|at| &failed[at]).collect();
    let mut explanation = Explanation {
        writers,
        partition: part.name.clone(),
        operations,
        smallest,
        given_before,
        stuck,
        order,
        text: String::new(),
    };
    let ends: Vec<&[usize]> = part.linearizations.iter().map(|order| &**order).collect();
    explanation.text = tell(model, history, &explanation, &ends, &part.operations, &failed);
    Some(explanation)
}

/// Returns the `candidates` (positions in `all`) that write a value in question, in the order of
/// their calls. If values repeat and there are too many writers, it keeps those nearest in time to
/// `found`.
fn find_writers<M: Model>(
    model: &M,
    found: &[&Operation<M::Input, M::Output>],
    all: &[Operation<M::Input, M::Output>],
    candidates: impl Iterator<Item = usize>,
    have_failed: bool,
) -> Vec<usize> {
    let answers: Vec<_> = found.iter().filter_map(|it| Some((&it.input, it.output()?))).collect();
    let (mut writers, mut seen) = (Vec::new(), Vec::new());
    for at in candidates {
        let Operation { input, call, .. } = &all[at];
        let is_read_before_call = || {
            let earlier = found.iter().filter(|read| read.return_time() < Some(*call));
            let earlier: Vec<_> =
                earlier.filter_map(|it| Some((&it.input, it.output()?))).collect();
            model.written(input, &earlier) != Written::Unseen
        };
        match model.written(input, &answers) {
            Written::Unseen => {}
            Written::Seen if !have_failed && !is_read_before_call() => seen.push(at),
            _ => writers.push(at),
        }
    }
    // Listing the writer of every member of a large collection would explain nothing.
    if writers.is_empty() && seen.len() <= MAX_WRITERS {
        writers = seen;
    }
    let last = found.last().map_or(0, |last| last.call);
    sort_by_times(&mut writers, |at| (all[at].call.abs_diff(last), 0));
    writers.truncate(MAX_WRITERS);
    sort_by_times(&mut writers, |at| (all[at].call, 0));
    writers
}

/// A partition in which operations can be loosened. All positions are those in the history.
struct Shrink<'a, M: Model> {
    model: &'a M,
    options: Options<'a>,
    history: &'a [Operation<M::Input, M::Output>],
    part: Vec<usize>,
    /// Unused client numbers, one for each operation in `part`. A loosened operation never returns,
    /// so it needs a client of its own.
    unused: Vec<i64>,
    gave_up: bool,
    /// The number of steps left for the current attempt, with all operations or with one window.
    left: u64,
    /// The number of steps left for all attempts together, if that is limited.
    total: Option<u64>,
}

impl<'a, M: Model<Input: Clone, Output: Clone>> Shrink<'a, M> {
    fn new(
        model: &'a M,
        history: &'a [Operation<M::Input, M::Output>],
        part: &[usize],
        options: &Options<'a>,
    ) -> Self {
        let options = Options { threads: 1, progress: None, ..*options };
        let used = history.iter().map(|operation| operation.client).collect();
        let unused = unused_clients(&used).take(part.len()).collect();
        let part = part.to_vec();
        Shrink { model, options, history, part, unused, gave_up: false, left: STEPS, total: None }
    }

    /// Gives the next attempt its steps, and keeps an equal share of the total for each of the
    /// `later` ones.
    fn begin_attempt(&mut self, later: usize) {
        self.left = self.total.map_or(STEPS, |total| STEPS.min(total / (later as u64 + 1)));
    }

    /// Whether there is definitely a contradiction when all operations except `kept` are loosened.
    fn contradicts<'k>(&mut self, kept: impl Iterator<Item = &'k usize>) -> bool {
        let mut wanted = vec![false; self.history.len()];
        kept.for_each(|at| wanted[*at] = true);
        let loosened = |(at, unused): (&usize, &i64)| {
            let operation = &self.history[*at];
            if wanted[*at] || operation.returned.is_none() {
                return Operation { meta: None, ..operation.clone() };
            }
            Operation::pending(*unused, operation.call, operation.input.clone())
        };
        let trial: Vec<_> = self.part.iter().zip(&self.unused).map(loosened).collect();
        let steps = self.options.budget.steps.unwrap_or(STEPS_EACH).min(self.left);
        let budget = Budget { steps: Some(steps), ..self.options.budget };
        let options = Options { budget, ..self.options };
        let Ok(report) = check(self.model, &trial, &options, Detail::Verdict) else { return false };
        let mut spent = report.steps();
        if let Some(total) = &mut self.total {
            spent += trial.len() as u64;
            *total = total.saturating_sub(spent);
        }
        self.left = self.left.saturating_sub(spent);
        if let Some(limit) = report.limit() {
            self.gave_up = true;
            if limit == Limit::Stopped {
                self.left = 0;
            }
        }
        report.verdict() == Verdict::Illegal
    }

    /// The operations that contradict each other, and [`Explanation::given_before`].
    fn run(&mut self, stuck: Stuck) -> (Vec<usize>, Option<u64>) {
        let history = self.history;
        let end = |at: &usize| history[*at].return_time();
        // Only the calls up to `stuck.time` made the search get stuck. Operations that were called
        // later may still explain the answers of those that were open, so keep them in loosened
        // form. Drop only those that were called after all the early ones had returned.
        let all = self.part.clone();
        let early = all.iter().copied().filter(|at| history[*at].call <= stuck.time);
        let mut list: Vec<usize> = early.collect();
        let horizon = list.iter().filter_map(end).max().unwrap_or(stuck.time);
        self.part.retain(|at| history[*at].call <= horizon);
        self.begin_attempt(WINDOWS.iter().filter(|window| list.len() > **window).count());
        if !self.contradicts(list.iter()) {
            // An informed model must have relied on a later operation, so use the whole partition.
            self.part.clone_from(&all);
            list = all;
        }
        // Sort by distance: first the operation that is stuck, then the others, latest return
        // first.
        list.retain(|at| end(at).is_some());
        sort_by_times(&mut list, |at| {
            (u64::from(at == stuck.operation), end(&at).unwrap_or(u64::MAX))
        });
        list.reverse();

        let mut found = self.shortest(&list, &[]);
        let mut given_before = None;
        for (nth, window) in WINDOWS.into_iter().enumerate() {
            if self.gave_up && list.len() > window {
                let (window, given) = list.split_at(window);
                given_before = window.iter().filter_map(end).min();
                self.gave_up = false;
                self.begin_attempt(WINDOWS.len() - nth - 1);
                found = self.shortest(window, given);
            }
        }
        (found, given_before)
    }

    /// Finds a minimal subset of `list` that is contradictory together with `given`.
    fn shortest(&mut self, list: &[usize], given: &[usize]) -> Vec<usize> {
        let mut found: Vec<usize> = Vec::new();
        let mut most = list.len();
        loop {
            // Find the shortest prefix of `list` that is contradictory together with `found`. Try
            // short prefixes first, because the cause is usually nearby.
            let (mut low, mut high, mut leap) = (0, most, 1);
            while low < high && self.left > 0 {
                let middle = usize::midpoint(low, high).min(low.saturating_add(leap - 1));
                if self.contradicts(found.iter().chain(given).chain(&list[..middle])) {
                    (high, leap) = (middle, usize::MAX);
                } else {
                    (low, leap) = (middle + 1, leap.saturating_mul(4));
                }
            }
            if self.left == 0 {
                // The budget has run out, so keep the rest without shrinking it.
                self.gave_up = true;
                found.extend(&list[..high]);
                return found;
            }
            if high == 0 {
                return found;
            }
            most = high - 1;
            found.push(list[most]);
        }
    }
}

fn tell<M: Model>(
    model: &M,
    history: &[Operation<M::Input, M::Output>],
    explanation: &Explanation,
    ends: &[&[usize]],
    partition: &[usize],
    failed: &[&Operation<M::Input, M::Output>],
) -> String {
    let mut text = String::new();
    let line = |at: usize| {
        let operation = &history[at];
        let end = match operation.return_time() {
            Some(time) => time.to_string(),
            None => "never".into(),
        };
        format!(
            "[{}, {end}] client {}: {}",
            operation.call,
            operation.client,
            short_line(&model.describe_operation(&operation.input, operation.output()))
        )
    };
    let found = &explanation.operations;
    if let Some(time) = explanation.given_before {
        let _ = writeln!(text, "Given all answers before {time}:");
    }
    let _ = match found.len() {
        1 => writeln!(text, "One operation cannot be explained, whatever the others did:"),
        n => writeln!(text, "These {n} operations contradict each other, whatever the others did:"),
    };
    for at in found {
        let _ = writeln!(text, "  {}", line(*at));
    }
    let answered: Vec<_> =
        found.iter().map(|at| (&history[*at].input, history[*at].output())).collect();
    let all: Vec<_> = partition.iter().map(|at| &history[*at].input).collect();
    if let Some(difference) = model.describe_difference(&answered, &all) {
        let _ = writeln!(text, "The difference: {}.", short_line(&difference));
    }
    if found.len() > 1 {
        text += if explanation.smallest {
            "Without the answer of any one of them there would be an order.\n"
        } else {
            "There may be a smaller set, but the budget ran out before one was found.\n"
        };
    }
    if !explanation.writers.is_empty() || !failed.is_empty() {
        text += "The values in question are written by:\n";
    }
    for at in &explanation.writers {
        let _ = writeln!(text, "  {}", line(*at));
    }
    for Operation { call, client, input, .. } in failed {
        let what = model.describe_operation(input, None);
        let what =
            short_line(what.trim_end_matches("no answer").trim_end_matches([' ', ':', '-', '>']));
        let _ = writeln!(text, "  [{call}, failed] client {client}: {what}");
    }
    let part = short_line(&explanation.partition);
    let ends =
        describe_end_states(model, history, explanation.stuck.operation, ends, partition.len());
    if !ends.is_empty() {
        let of_part = if part.is_empty() { "" } else { " of " };
        let stuck = line(explanation.stuck.operation);
        let _ = write!(text, "No order{of_part}{part} gets past {stuck}, which is\n{ends}");
    }
    text
}

/// Describes the orders that get as far as the operation `stuck_at`, one for each of up to four
/// final states. `of` is the number of operations in the partition.
fn describe_end_states<M: Model>(
    model: &M,
    history: &[Operation<M::Input, M::Output>],
    stuck_at: usize,
    ends: &[&[usize]],
    of: usize,
) -> String {
    let stuck = &history[stuck_at];
    let (mut text, mut seen) = (String::new(), Vec::new());
    for order in ends {
        let Some(last) = order.last() else { continue };
        let Some(state) = end_state(model, history, order) else { continue };
        if seen.contains(&state) || seen.len() == 4 {
            continue;
        }
        let verdict = if order.contains(&stuck_at) {
            "legal before, but another operation is illegal"
        } else if model.step(&state, &stuck.input, stuck.output()) == Step::Illegal {
            "illegal"
        } else {
            "legal, but then another operation is illegal"
        };
        let last = &history[*last];
        let _ = writeln!(
            text,
            "  {verdict} in state {}, after {} of {of} operations, the last {}",
            short_line(&model.describe_state(&state)),
            order.len(),
            short_line(&model.describe_operation(&last.input, last.output())),
        );
        seen.push(state);
    }
    text
}

fn end_state<M: Model>(
    model: &M,
    history: &[Operation<M::Input, M::Output>],
    order: &[usize],
) -> Option<M::State> {
    order.iter().try_fold(model.init(), |state, at| {
        match model.step(&state, &history[*at].input, history[*at].output()) {
            Step::To(after) => Some(after),
            Step::Unchanged => Some(state),
            Step::Illegal | Step::Interrupted => None,
        }
    })
}

/// Checks an explanation: its operations contradict each other, and none of them is superfluous.
///
/// This is meant for tests. It runs one check for each operation in the set, plus one.
pub fn is_smallest<M: Model<Input: Clone, Output: Clone>>(
    model: &M,
    history: &[Operation<M::Input, M::Output>],
    explanation: &Explanation,
    options: &Options<'_>,
) -> Result<bool, HistoryError> {
    let report = check_operations_verbose(model, history, options)?;
    let part = report.partitions().iter().find(|part| part.name == explanation.partition);
    let Some(part) = part.filter(|part| part.verdict == Verdict::Illegal) else {
        return Ok(false);
    };
    let is_given = |at: &&usize| {
        let time = history[**at].return_time();
        time.is_some_and(|time| explanation.given_before.is_some_and(|given| time < given))
    };
    let given: Vec<usize> = part.operations.iter().filter(is_given).copied().collect();
    let found = &explanation.operations;
    let mut shrink = Shrink::new(model, history, &part.operations, options);
    let mut contradicts_without = |without: Option<&usize>| {
        shrink.contradicts(found.iter().chain(&given).filter(|at| Some(*at) != without))
    };
    Ok(contradicts_without(None) && !found.iter().any(|at| contradicts_without(Some(at))))
}
