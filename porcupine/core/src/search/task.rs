//! Solves one partition of a history, for the scheduler in [`crate::check`].
//!
//! The first attempt asks the model's *decision procedure* ([`Model::decide`]), which is fast but
//! applies only to some histories. If it does not apply, each attempt runs the general [`Search`]
//! with the given *width*, the number of candidate orders that it may keep.
//!
//! A procedure answers only yes or no. If the report needs more, a search with a small budget
//! looks for the orders, and a binary search over prefixes finds the event at which the history
//! becomes illegal.

use super::bits::words_for;
use super::breadth::{Plan, Search};
use super::space::{Space, StateSpace};
use super::{Detail, Ending, Method, Outcome};
use crate::budget::{Budget, Limit, Meter};
use crate::check::Verdict;
use crate::decide::Partition;
use crate::history::Operation;
use crate::model::Model;
use crate::progress::PartitionProgress;
use crate::timeline::Timeline;

/// A partition, and the options for its check.
pub(crate) struct Task<'h, M: Model> {
    pub(crate) model: &'h M,
    /// The whole history, of which `timeline` selects this partition's operations.
    pub(crate) history: &'h [Operation<M::Input, M::Output>],
    pub(crate) timeline: &'h Timeline,
    pub(crate) budget: Budget<'h>,
    pub(crate) method: Method,
    pub(crate) detail: Detail,
    pub(crate) progress: PartitionProgress<'h>,
}

/// A [`Task`] of any model, so that the code which schedules tasks is compiled only once.
pub(crate) trait Solve: Sync {
    fn timeline(&self) -> &Timeline;

    /// Decides the partition, or searches among `width` orders. Earlier searches took `spent`
    /// steps, and this one may use `memory` bytes.
    fn solve(&self, width: usize, spent: u64, memory: usize) -> Outcome;
}

/// The search with room for 256, 1024 and 4096 open operations, instead of the usual 64. This is a
/// static so that it is compiled here, rather than again in each crate that has a model.
static SEARCHES_WITH_MORE_SLOTS: [fn(&mut dyn StateSpace, &Plan<'_>) -> Ending; 3] = [
    |space, plan| Search::<_, { words_for(256) }>::run(space, plan),
    |space, plan| Search::<_, { words_for(1024) }>::run(space, plan),
    |space, plan| Search::<_, { words_for(4096) }>::run(space, plan),
];

/// The maximum number of steps in which to look for a linearization after a procedure has already
/// decided.
const STEPS_FOR_ORDER: u64 = 1_000_000;
/// The maximum total size of the states that those steps create, in bytes. A step copies its state,
/// so a limit on steps alone would not limit the time.
const BYTES_FOR_ORDER: usize = 1 << 29;
/// For a prefix of an illegal history, a decision procedure gets this multiple of the steps that it
/// took for the whole history, plus [`PREFIX_EXTRA_STEPS`].
const PREFIX_STEP_FACTOR: u64 = 4;
/// Leaves enough steps for a prefix even if the whole history was rejected almost immediately.
const PREFIX_EXTRA_STEPS: u64 = 50_000;

impl<M: Model> Solve for Task<'_, M> {
    fn timeline(&self) -> &Timeline {
        self.timeline
    }

    fn solve(&self, width: usize, spent: u64, memory: usize) -> Outcome {
        let meter = Meter::new(&self.budget, memory, spent);
        let is_first_attempt = spent == 0;
        let tries_procedure = is_first_attempt && self.method == Method::Auto;
        let decided = if tries_procedure { self.decide(&meter) } else { None };
        let ending = decided.unwrap_or_else(|| self.search(width, &meter));
        if !matches!(ending, Ending::Limit(_) | Ending::Inconclusive) {
            self.progress.advance_to(self.timeline.events.len());
        }
        Outcome { ending, steps: meter.steps() }
    }
}

impl<M: Model> Task<'_, M> {
    /// Calls the model's procedure, and trusts its result. If a linearization is wanted as well,
    /// the searches get a limited time to find one. Returns `None` if the procedure cannot decide.
    fn decide(&self, meter: &Meter<'_>) -> Option<Ending> {
        let verdict = self.decide_prefix(self.timeline.events.len(), meter);
        if verdict == Verdict::Unknown {
            return None;
        }
        if self.detail == Detail::Orders
            && let Some(ending) = self.search_briefly(meter)
        {
            return Some(ending);
        }

        if verdict == Verdict::Ok {
            Some(Ending::Linearizable(Vec::new()))
        } else {
            Some(Ending::Stuck { event: self.find_stuck_event(meter), partial: Vec::new() })
        }
    }

    /// Searches for the orders of a partition that is already decided. Returns `None` if that takes
    /// too long.
    fn search_briefly(&self, meter: &Meter<'_>) -> Option<Ending> {
        let meter = meter.with_step_limit(STEPS_FOR_ORDER).with_copy_limit(BYTES_FOR_ORDER);
        for width in Method::Auto.widths() {
            match self.search(width, &meter) {
                Ending::Inconclusive => {}
                Ending::Limit(_) => break,
                ending => return Some(ending),
            }
        }
        None
    }

    /// Returns the last event of the shortest prefix that the procedure rejects, by binary search.
    /// If only the verdict is wanted, this is simply the last event of the partition.
    fn find_stuck_event(&self, meter: &Meter<'_>) -> usize {
        if self.detail == Detail::Verdict {
            return self.timeline.events.len() - 1;
        }

        // This delays the verdict, so skip any prefix that takes much longer than the whole did.
        let max_steps =
            meter.steps().saturating_mul(PREFIX_STEP_FACTOR).saturating_add(PREFIX_EXTRA_STEPS);

        let mut legal_len = 0;
        let mut illegal_len = self.timeline.events.len();
        while illegal_len - legal_len > 1 {
            let len = usize::midpoint(legal_len, illegal_len);
            let prefix_meter = meter.with_step_limit(max_steps);
            match self.decide_prefix(len, &prefix_meter) {
                Verdict::Illegal => illegal_len = len,
                Verdict::Ok | Verdict::Unknown => legal_len = len,
            }

            let prefix_steps = prefix_meter.steps() - meter.steps();
            if meter.charge(prefix_steps).is_err() {
                break;
            }
        }
        illegal_len - 1
    }

    /// The verdict of the model's procedure on the first `len` events. It is unknown if the model
    /// has no procedure that can decide them.
    fn decide_prefix(&self, len: usize, meter: &Meter<'_>) -> Verdict {
        if self.timeline.has_links() && !self.model.decides_with_links() {
            return Verdict::Unknown;
        }

        let recorded = |position: usize| {
            let operation = &self.history[self.timeline.operations[position] as usize];
            (&operation.input, operation.output())
        };
        let prefix = Partition::new(&recorded, self.timeline, len, meter);
        match prefix.and_then(|prefix| self.model.decide(&prefix)) {
            Some(true) => Verdict::Ok,
            Some(false) => Verdict::Illegal,
            None => Verdict::Unknown,
        }
    }

    /// Runs one search, and restarts it with more slots whenever too many operations are open.
    fn search(&self, width: usize, meter: &Meter<'_>) -> Ending {
        let Task { timeline, detail, progress, .. } = self;
        let plan =
            Plan { timeline, width, wants_order: *detail == Detail::Orders, progress, meter };
        let mut space = Space::new(self.model, self.history, timeline);
        let mut ending = Search::<_, { words_for(64) }>::run(&mut space, &plan);
        for search in SEARCHES_WITH_MORE_SLOTS {
            if matches!(ending, Ending::Limit(Limit::TooManyOpen)) {
                ending = search(&mut Space::new(self.model, self.history, timeline), &plan);
            }
        }
        ending
    }
}
