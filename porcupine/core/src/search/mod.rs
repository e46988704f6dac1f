//! Decides one partition, either with the model's decision procedure or with increasingly wide
//! searches.
//!
//! A decision procedure ([`Model::decide`]) is fast, but applies only to some histories, and
//! answers only yes or no. The search in [`breadth`] always applies, and also finds an order of the
//! operations. Its *width* limits how many candidate orders it follows, so a narrow search may be
//! inconclusive. The caller then solves the same [`Task`] again, with a greater width.

mod bits;
mod breadth;
mod configurations;
pub(crate) mod space;
mod states;

use crate::budget::{Budget, Limit, Meter};
use crate::check::Verdict;
use crate::decide::Partition;
use crate::history::Operation;
use crate::model::Model;
use crate::progress::PartitionProgress;
use crate::timeline::Timeline;
use breadth::{Plan, Search};
use space::{Space, StateSpace};

/// The method of searching for an order of the operations.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Method {
    /// Uses the model's [decision procedure](crate::Model::decide) if there is one. Otherwise
    /// searches among few orders first, and then among more and more.
    #[default]
    Auto,
    /// Uses only a search that tracks all orders at once.
    BreadthFirst,
    /// Uses only searches, the first of which follows a single order.
    DepthFirst,
}

/// The width of the first search with [`Method::Auto`].
const INITIAL_WIDTH: usize = 16;
/// The factor by which the width grows after an inconclusive search.
const WIDTH_GROWTH: usize = 4;

impl Method {
    /// How many configurations each search keeps after a return.
    pub(crate) fn widths(self) -> impl Iterator<Item = usize> {
        let first = match self {
            Method::Auto => INITIAL_WIDTH,
            Method::BreadthFirst => usize::MAX,
            Method::DepthFirst => 1,
        };
        std::iter::successors(Some(first), |width| width.checked_mul(WIDTH_GROWTH))
    }
}

/// How much a check reports. Each level includes those before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Detail {
    Verdict,
    /// The first event that no order allows.
    StuckEvent,
    /// The verdict of every partition.
    Partitions,
    /// The orders of the operations.
    Orders,
}

impl Detail {
    /// Whether the check continues after the first illegal partition.
    pub(crate) fn lists_all_partitions(self) -> bool {
        self >= Detail::Partitions
    }
}

/// How a search ends. Operations are positions in the timeline.
#[derive(Debug)]
pub(crate) enum Ending {
    /// The partition is linearizable. Contains the order, if it was requested and is known.
    Linearizable(Vec<u32>),
    /// The partition is not linearizable. `event` is the first one that no order of the operations
    /// called so far allows. `partial` holds the longest orders up to there, if they were requested
    /// and are known.
    Stuck { event: usize, partial: Vec<Vec<u32>> },
    /// The search was inconclusive: it discarded some orders, and none of those that it kept is a
    /// linearization.
    Inconclusive,
    /// This limit ended the search without a result.
    Limit(Limit),
    /// A hint of the model is wrong.
    WrongHint { operation: u32, hint: &'static str },
}

impl From<Limit> for Ending {
    fn from(limit: Limit) -> Self {
        Ending::Limit(limit)
    }
}

/// The result of one attempt to solve a partition.
#[derive(Debug)]
pub(crate) struct Outcome {
    pub(crate) ending: Ending,
    /// The steps spent on the partition, including those of earlier attempts.
    pub(crate) steps: u64,
}

impl Outcome {
    pub(crate) fn is_inconclusive(&self) -> bool {
        matches!(self.ending, Ending::Inconclusive)
    }
}

/// A partition, and the options for its check.
pub(crate) struct Task<'h, M: Model> {
    pub(crate) model: &'h M,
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
    /// steps.
    fn solve(&self, width: usize, spent: u64, memory: usize) -> Outcome;
}

/// The search with room for 256, 1024 and 4096 open operations, instead of the usual 64. This is a
/// static so that it is compiled here, rather than again in each crate that has a model.
static SEARCHES_WITH_MORE_SLOTS: [fn(&mut dyn StateSpace, &Plan<'_>) -> Ending; 3] = [
    |space, plan| Search::<_, 4>::run(space, plan),
    |space, plan| Search::<_, 16>::run(space, plan),
    |space, plan| Search::<_, 64>::run(space, plan),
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
const PREFIX_EXTRA_STEPS: u64 = 50_000;

impl<M: Model> Solve for Task<'_, M> {
    fn timeline(&self) -> &Timeline {
        self.timeline
    }

    fn solve(&self, width: usize, spent: u64, memory: usize) -> Outcome {
        let meter = Meter::new(&self.budget, memory, spent);
        let tries_procedure = spent == 0 && self.method == Method::Auto;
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
    /// the searches get a limited time to find one.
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
        let meter = meter.with_at_most(STEPS_FOR_ORDER, BYTES_FOR_ORDER);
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
        // This delays the verdict, so skip any prefix that takes much longer than the whole did.
        let max_steps =
            meter.steps().saturating_mul(PREFIX_STEP_FACTOR).saturating_add(PREFIX_EXTRA_STEPS);

        let mut legal_len = 0;
        let mut illegal_len = self.timeline.events.len();
        while illegal_len - legal_len > 1 && self.detail >= Detail::StuckEvent {
            let len = usize::midpoint(legal_len, illegal_len);
            let prefix_meter = meter.with_at_most(max_steps, usize::MAX);
            match self.decide_prefix(len, &prefix_meter) {
                Verdict::Illegal => illegal_len = len,
                Verdict::Ok | Verdict::Unknown => legal_len = len,
            }
            if meter.count(prefix_meter.steps() - meter.steps(), || 0).is_err() {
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
        let mut ending = Search::<_, 1>::run(&mut space, &plan);
        for search in SEARCHES_WITH_MORE_SLOTS {
            if matches!(ending, Ending::Limit(Limit::TooManyOpen)) {
                ending = search(&mut Space::new(self.model, self.history, timeline), &plan);
            }
        }
        ending
    }
}
