//! Decides one partition, either with the model's decision procedure or with increasingly wide
//! searches.

mod bits;
mod breadth;
mod configurations;
pub(crate) mod space;
mod states;

use crate::budget::{Budget, Limit, Meter};
use crate::decide::Partition;
use crate::history::Operation;
use crate::model::Model;
use crate::progress::Share;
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

impl Method {
    /// How many configurations each search keeps after a return.
    pub(crate) fn widths(self) -> impl Iterator<Item = usize> {
        let first = match self {
            Method::Auto => 16,
            Method::BreadthFirst => usize::MAX,
            Method::DepthFirst => 1,
        };
        std::iter::successors(Some(first), |width| width.checked_mul(4))
    }
}

/// How much a check reports. Each level includes those before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Detail {
    Verdict,
    /// The first event that no order allows.
    Place,
    /// The verdict of every partition.
    Partitions,
    /// The orders of the operations.
    Orders,
}

/// How a search ends. Operations are positions in the timeline.
#[derive(Debug)]
pub(crate) enum Ending {
    /// The partition is linearizable. Contains the order, if it was requested and is known.
    Order(Vec<u32>),
    /// The partition is not linearizable. `event` is the first one that no order of the operations
    /// called so far allows. `partial` holds the longest orders up to there, if they were requested
    /// and are known.
    Stuck { event: usize, partial: Vec<Vec<u32>> },
    /// The search was inconclusive: it discarded some orders, and none of those that it kept is a
    /// linearization.
    Narrow,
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

#[derive(Debug)]
pub(crate) struct Found {
    pub(crate) ending: Ending,
    pub(crate) steps: u64,
}

impl Found {
    pub(crate) fn is_narrow(&self) -> bool {
        matches!(self.ending, Ending::Narrow)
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
    pub(crate) share: Share<'h>,
}

/// A [`Task`] of any model.
pub(crate) trait Solve: Sync {
    fn timeline(&self) -> &Timeline;

    /// Decides the partition, or searches among `width` orders. Earlier searches took `spent`
    /// steps.
    fn solve(&self, width: usize, spent: u64, memory: usize) -> Found;
}

/// The search with room for 256, 1024 and 4096 open operations, instead of the usual 64. This is a
/// static so that it is compiled here, rather than again in each crate that has a model.
static WIDER: [fn(&mut dyn StateSpace, &Plan<'_>) -> Ending; 3] = [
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
/// For a prefix of an illegal history, a decision procedure gets four times the steps that it took
/// for the whole history, plus this many.
const STEPS_FOR_PREFIX: u64 = 50_000;

impl<M: Model> Solve for Task<'_, M> {
    fn timeline(&self) -> &Timeline {
        self.timeline
    }

    fn solve(&self, width: usize, spent: u64, memory: usize) -> Found {
        let meter = Meter::new(&self.budget, memory, spent);
        let is_first = spent == 0 && self.method == Method::Auto;
        let decided = if is_first { self.decide(&meter) } else { None };
        let ending = decided.unwrap_or_else(|| self.search(width, &meter));
        if !matches!(ending, Ending::Limit(_) | Ending::Narrow) {
            self.share.reach(self.timeline.events.len());
        }
        Found { ending, steps: meter.steps() }
    }
}

impl<M: Model> Task<'_, M> {
    /// Calls the model's procedure, and trusts its result. If a linearization is wanted as well,
    /// the searches get a limited time to find one.
    fn decide(&self, meter: &Meter<'_>) -> Option<Ending> {
        let events = self.timeline.events.len();
        let linearizable = self.ask(events, meter)?;
        if self.detail == Detail::Orders {
            let meter = meter.with_at_most(STEPS_FOR_ORDER, BYTES_FOR_ORDER);
            for width in Method::Auto.widths() {
                match self.search(width, &meter) {
                    Ending::Narrow => {}
                    Ending::Limit(_) => break,
                    found => return Some(found),
                }
            }
        }
        if linearizable {
            return Some(Ending::Order(Vec::new()));
        }
        // Find the shortest prefix of the history that the procedure rejects. This delays the
        // verdict, so skip any prefix that takes much longer than the whole history did.
        let steps = meter.steps().saturating_mul(4).saturating_add(STEPS_FOR_PREFIX);
        let (mut legal, mut illegal) = (0, events);
        while illegal - legal > 1 && self.detail >= Detail::Place {
            let middle = usize::midpoint(legal, illegal);
            let own = meter.with_at_most(steps, usize::MAX);
            match self.ask(middle, &own) {
                Some(false) => illegal = middle,
                Some(true) | None => legal = middle,
            }
            if meter.count(own.steps() - meter.steps(), || 0).is_err() {
                break;
            }
        }
        Some(Ending::Stuck { event: illegal - 1, partial: Vec::new() })
    }

    /// Whether the first `events` events are linearizable, if the model has a procedure that can
    /// decide it.
    fn ask(&self, events: usize, meter: &Meter<'_>) -> Option<bool> {
        if !self.timeline.after.is_empty() && !self.model.decides_with_links() {
            return None;
        }
        let recorded = |at: usize| {
            let operation = &self.history[self.timeline.operations[at] as usize];
            (&operation.input, operation.output())
        };
        self.model.decide(&Partition::new(&recorded, self.timeline, events, meter)?)
    }

    fn search(&self, width: usize, meter: &Meter<'_>) -> Ending {
        let Task { timeline, detail, share, .. } = self;
        let plan = Plan { timeline, width, explain: *detail == Detail::Orders, share, meter };
        let mut space = Space::new(self.model, self.history, timeline);
        let mut ending = Search::<_, 1>::run(&mut space, &plan);
        for search in WIDER {
            if matches!(ending, Ending::Limit(Limit::TooManyOpen)) {
                ending = search(&mut Space::new(self.model, self.history, timeline), &plan);
            }
        }
        ending
    }
}
