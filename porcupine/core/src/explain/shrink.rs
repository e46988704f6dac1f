//! Shrinks an illegal partition to a minimal set of operations that contradict each other.
//!
//! To *loosen* an operation is to ignore its answer, as if it had never returned. A set of
//! operations is *contradictory* if the partition stays illegal when all others are loosened.
//! Loosening only ever allows more orders, so a superset of a contradictory set is contradictory
//! too. Binary search therefore finds a minimal set of `k` culprits in about `k * log2(n)` checks:
//!
//! 1. Sort the suspects by their distance from the point at which the search got stuck.
//! 2. Find the shortest prefix of the suspects that is contradictory together with the culprits
//!    found so far. Its last operation is another culprit.
//! 3. Discard the suspects after that one, and repeat.
//!
//! Invariant: the culprits and the remaining suspects together are contradictory. So if the budget
//! runs out, they are still a correct explanation, although perhaps not a minimal one.
//!
//! One run of these steps is an *attempt*. If the first hits a limit, further attempts suspect only
//! a *window* of the most recent operations. They take all older answers as given, which leaves far
//! fewer orders to check.
//!
//! Throughout this module, an operation is given as its *entry*, which is its index in the history.

use crate::budget::{Budget, Limit};
use crate::check::{Options, Stuck, Verdict, check};
use crate::history::{Operation, unused_clients};
use crate::model::{Model, OperationOf};
use crate::search::Detail;
use crate::timeline::sort_by_times;

/// The step budget for one attempt to find a minimal set. When most answers are ignored, a single
/// check may take longer than the check of the original history did.
const STEPS_PER_ATTEMPT: u64 = 10_000_000;
/// The default step budget for each check. A check that exceeds it counts as "no contradiction".
const STEPS_PER_CHECK: u64 = 400_000;
/// If the first attempt runs out of steps, further ones loosen only this many recent operations.
/// The last is for models whose state has several keys, so that any subset of the loosened writes
/// gives another state.
const WINDOW_SIZES: [usize; 4] = [400, 100, 25, 8];
/// The factor by which the stride grows while no contradictory prefix has been found.
const STRIDE_GROWTH: usize = 4;

/// A set of operations that no order explains.
pub(super) struct Contradiction {
    pub(super) operations: Vec<usize>,
    /// Whether each of the operations is known to be necessary.
    pub(super) is_minimal: bool,
    /// If set, the contradiction also relies on all answers before this time.
    pub(super) given_before: Option<u64>,
}

/// Checks one partition repeatedly, with different operations loosened.
pub(super) struct Shrinker<'a, M: Model> {
    model: &'a M,
    options: Options<'a>,
    history: &'a [OperationOf<M>],
    /// The operations that take part in each check, loosened or not.
    entries: Vec<usize>,
    /// One unused client number for each of `entries`. A loosened operation never returns, so it
    /// needs a client of its own.
    spare_clients: Vec<i64>,
    budget: StepBudget<'a>,
    /// Whether the current attempt has hit a limit, so that its result may not be minimal.
    has_hit_limit: bool,
}

impl<'a, M: Model<Input: Clone, Output: Clone>> Shrinker<'a, M> {
    /// Prepares to shrink the partition that consists of `entries`. If `total_steps` is given, all
    /// checks are charged to it.
    pub(super) fn new(
        model: &'a M,
        history: &'a [OperationOf<M>],
        entries: &[usize],
        options: &Options<'a>,
        total_steps: Option<&'a mut u64>,
    ) -> Self {
        let clients = history.iter().map(|operation| operation.client).collect();
        Shrinker {
            model,
            options: Options { threads: 1, progress: None, ..*options },
            history,
            entries: entries.to_vec(),
            spare_clients: unused_clients(&clients).take(entries.len()).collect(),
            budget: StepBudget { attempt: STEPS_PER_ATTEMPT, total: total_steps },
            has_hit_limit: false,
        }
    }

    /// Finds the operations because of which the search got `stuck`.
    pub(super) fn shrink(mut self, stuck: Stuck) -> Contradiction {
        let early = self.called_until(stuck.time);
        let later_attempts = WINDOW_SIZES.iter().filter(|size| early.len() > **size).count();
        self.begin_attempt(later_attempts);

        let relevant = self.drop_late_operations(early, stuck);
        let suspects = self.rank_suspects(relevant, stuck);
        let operations = self.minimal_subset(&suspects, &[]);
        let mut result =
            Contradiction { operations, is_minimal: !self.has_hit_limit, given_before: None };

        // For as long as that is too hard, retry with smaller and smaller windows.
        for (index, size) in WINDOW_SIZES.into_iter().enumerate() {
            if !result.is_minimal && suspects.len() > size {
                let smaller_windows = &WINDOW_SIZES[index + 1..];
                self.begin_attempt(smaller_windows.len());
                result = self.shrink_window(&suspects, size);
            }
        }
        result
    }

    fn begin_attempt(&mut self, later_attempts: usize) {
        self.has_hit_limit = false;
        self.budget.begin_attempt(later_attempts);
    }

    /// Looks for culprits among the first `size` suspects, and keeps the answers of all others.
    fn shrink_window(&mut self, suspects: &[usize], size: usize) -> Contradiction {
        let (recent, given) = suspects.split_at(size);
        let operations = self.minimal_subset(recent, given);
        let given_before = recent.iter().filter_map(|entry| self.return_time(*entry)).min();
        Contradiction { operations, is_minimal: !self.has_hit_limit, given_before }
    }

    /// Leaves the operations that cannot matter out of all further checks, and returns those whose
    /// answers may be part of the contradiction.
    ///
    /// Only the `early` operations, which had been called by then, made the search get stuck. Later
    /// ones may still explain the answers of those that were open, so they stay in loosened form,
    /// unless they were called after all the early ones had returned.
    fn drop_late_operations(&mut self, early: Vec<usize>, stuck: Stuck) -> Vec<usize> {
        let last_return = early.iter().filter_map(|entry| self.return_time(*entry)).max();
        let relevant = self.called_until(last_return.unwrap_or(stuck.time));
        let whole_partition = std::mem::replace(&mut self.entries, relevant);
        if self.contradicts(early.iter()) {
            return early;
        }

        // The model has looked ahead at a later answer (`Model::informed`), so nothing can go.
        self.entries.clone_from(&whole_partition);
        whole_partition
    }

    /// Returns the entries that have an answer, the likeliest culprits first: the operation that is
    /// stuck, and then the others from the latest return to the earliest.
    fn rank_suspects(&self, mut entries: Vec<usize>, stuck: Stuck) -> Vec<usize> {
        entries.retain(|entry| self.return_time(*entry).is_some());
        sort_by_times(&mut entries, |entry| {
            let is_stuck = entry == stuck.operation;
            (u64::from(is_stuck), self.return_time(entry).unwrap_or(u64::MAX))
        });
        entries.reverse();
        entries
    }

    /// Finds a minimal subset of `suspects` that is contradictory together with `given`.
    fn minimal_subset(&mut self, mut suspects: &[usize], given: &[usize]) -> Vec<usize> {
        let mut culprits = Vec::new();
        loop {
            let prefix = &suspects[..self.shortest_prefix_len(suspects, &culprits, given)];
            if self.budget.is_used_up() {
                self.has_hit_limit = true;
                culprits.extend(prefix);
                return culprits;
            }

            let Some((culprit, nearer)) = prefix.split_last() else { return culprits };
            culprits.push(*culprit);
            suspects = nearer;
        }
    }

    /// Finds the length of the shortest prefix of `suspects` that is contradictory together with
    /// `culprits` and `given`, as far as the budget allows.
    ///
    /// The cause is usually nearby, so this advances from the front in growing strides, and bisects
    /// only once it has found a contradiction.
    fn shortest_prefix_len(
        &mut self,
        suspects: &[usize],
        culprits: &[usize],
        given: &[usize],
    ) -> usize {
        let mut min_len = 0;
        let mut max_len = suspects.len();
        let mut stride: usize = 1;
        while min_len < max_len && !self.budget.is_used_up() {
            let middle = usize::midpoint(min_len, max_len);
            let is_bisecting = max_len < suspects.len();
            let len =
                if is_bisecting { middle } else { middle.min(min_len.saturating_add(stride - 1)) };

            if self.contradicts(culprits.iter().chain(given).chain(&suspects[..len])) {
                max_len = len;
            } else {
                min_len = len + 1;
                stride = stride.saturating_mul(STRIDE_GROWTH);
            }
        }
        max_len
    }

    /// Checks whether there is definitely a contradiction when all operations except `kept` are
    /// loosened.
    pub(super) fn contradicts<'k>(&mut self, kept: impl Iterator<Item = &'k usize>) -> bool {
        let trial = self.loosen_all_except(kept);
        let steps = self.options.budget.steps.unwrap_or(STEPS_PER_CHECK).min(self.budget.attempt);
        let budget = Budget { steps: Some(steps), ..self.options.budget };
        let options = Options { budget, ..self.options };
        let Ok(report) = check(self.model, &trial, &options, Detail::Verdict) else { return false };

        self.budget.charge_check(report.steps(), trial.len());
        if let Some(limit) = report.limit() {
            self.has_hit_limit = true;
            if limit == Limit::Stopped {
                self.budget.end_attempt();
            }
        }
        report.verdict() == Verdict::Illegal
    }

    /// Returns a copy of the partition in which only `kept` have their answers.
    fn loosen_all_except<'k>(&self, kept: impl Iterator<Item = &'k usize>) -> Vec<OperationOf<M>> {
        let mut is_kept = vec![false; self.history.len()];
        for entry in kept {
            is_kept[*entry] = true;
        }

        std::iter::zip(&self.entries, &self.spare_clients)
            .map(|(&entry, &spare_client)| {
                let operation = &self.history[entry];
                if is_kept[entry] || operation.returned.is_none() {
                    Operation { meta: None, ..operation.clone() }
                } else {
                    Operation::pending(spare_client, operation.call, operation.input.clone())
                }
            })
            .collect()
    }

    /// The operations that were called no later than `time`.
    fn called_until(&self, time: u64) -> Vec<usize> {
        self.entries.iter().copied().filter(|entry| self.history[*entry].call <= time).collect()
    }

    fn return_time(&self, entry: usize) -> Option<u64> {
        self.history[entry].return_time()
    }
}

/// The steps that are left for shrinking.
struct StepBudget<'a> {
    /// The steps left for the current attempt, which covers all suspects or one window.
    attempt: u64,
    /// The steps left for all attempts together, if the caller limits them.
    total: Option<&'a mut u64>,
}

impl StepBudget<'_> {
    /// Gives the next attempt its steps, and keeps an equal share of the total for each later one.
    fn begin_attempt(&mut self, later_attempts: usize) {
        self.attempt = match self.total.as_deref() {
            Some(total) => STEPS_PER_ATTEMPT.min(total / (later_attempts as u64 + 1)),
            None => STEPS_PER_ATTEMPT,
        };
    }

    /// Charges the steps of a check. If the total is limited, preparing the check also costs a step
    /// for each operation.
    fn charge_check(&mut self, mut steps: u64, operation_count: usize) {
        if let Some(total) = self.total.as_deref_mut() {
            steps += operation_count as u64;
            *total = total.saturating_sub(steps);
        }
        self.attempt = self.attempt.saturating_sub(steps);
    }

    fn end_attempt(&mut self) {
        self.attempt = 0;
    }

    fn is_used_up(&self) -> bool {
        self.attempt == 0
    }
}
