//! Decides one partition, either with the model's decision procedure or with increasingly wide
//! searches.
//!
//! A decision procedure ([`Model::decide`]) is fast, but applies only to some histories, and
//! answers only yes or no. The search in [`breadth`] always applies, and also finds an order of the
//! operations. Its *width* limits how many candidate orders it follows, so a narrow search may be
//! inconclusive. The caller then solves the same [`Task`] again, with a greater width.
//!
//! This file defines the options and the results. Start reading in [`task`], which chooses between
//! the two ways, and continue in [`breadth`]. The other modules are the search's data structures.
//!
//! [`Model::decide`]: crate::Model::decide

mod bits;
mod breadth;
mod configurations;
mod slots;
pub(crate) mod space;
mod states;
mod task;
mod trace;

pub(crate) use task::{Solve, Task};

use crate::budget::Limit;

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
    /// Only whether the history is linearizable.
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

/// How a search ends. Operations and events are indexes into the partition's timeline.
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
    /// For this operation, the model's `step` contradicts its method named `hint`.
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
