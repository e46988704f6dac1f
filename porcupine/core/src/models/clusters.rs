//! Decides linearizability for an object that holds one value, provided that all written values are
//! distinct. Such an object is a register, or a text to which clients append.
//!
//! The method follows Gibbons and Korach (1997). A write and the reads of its value form a
//! *cluster*: no operation of another cluster can come between two operations of it. A successful
//! compare-and-set ends one cluster and begins the next, so these two stay together. Clusters that
//! stay together form a *block*:
//!
//! ```text
//!   write 1   read 1   read 1   cas 1 to 2   read 2   cas 2 to 3   read 3
//!   └───────── cluster ───────┘ └──── cluster ──────┘ └──── cluster ────┘
//! ```
//!
//! Block `a` must come before block `b` if an operation of `a` returned before one of `b` was
//! called, that is, if `a.first_end < b.last_call`. If this holds in both directions for two
//! blocks, there is no linearization.
//!
//! If no two blocks conflict in this way, there is no longer cycle either: in a cycle, the block
//! with the smallest `first_end` would also have to come before its own predecessor. The blocks can
//! then be sorted by `min(first_end, last_call)`. So only one order has to be tried; if it violates
//! real time, every order does.
//!
//! The initial value is a cluster whose write comes before everything. A write that never returned
//! and whose value was never read is left out. A compare-and-set that found a different value can
//! come in any cluster except that of the value it expected, so it is inserted into the order
//! afterwards. If there is no place for it, the search must decide.
//!
//! An append is treated as a compare-and-set if a get shows the value to which it was appended. If
//! no get shows the append, it can come after any block, and is inserted into the order like the
//! failed compare-and-sets.

mod insertion;

use crate::decide::{Interval, NEVER, NotAccepted, Partition};
use insertion::Insertion;

/// The number of a cluster. The model gives one to each written value.
pub(super) type ClusterId = usize;
/// The cluster of the initial value.
pub(super) const INITIAL: ClusterId = 0;

/// The first return and the last call among some operations, as positions in the partition.
///
/// These two are enough to tell whether real time forces any of the operations before or after
/// another one. For a single operation, they are simply its return and its call.
#[derive(Clone, Copy)]
pub(super) struct Span {
    first_end: i64,
    last_call: i64,
}

impl Span {
    /// The span of an empty set of operations.
    const EMPTY: Span = Span { first_end: i64::MAX, last_call: i64::MIN };
    /// The span of the imaginary write of the initial value.
    const BEFORE_EVERYTHING: Span = Span { first_end: -1, last_call: -1 };

    pub(super) fn of<I, O>(interval: &Interval<'_, I, O>) -> Span {
        Span { first_end: interval.end.into(), last_call: interval.call.into() }
    }

    /// The span of both sets of operations together.
    fn union(self, other: Span) -> Span {
        Span {
            first_end: self.first_end.min(other.first_end),
            last_call: self.last_call.max(other.last_call),
        }
    }
}

/// The value that a write requires the object to hold beforehand.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Replaces {
    /// A plain write, which begins a block.
    Anything,
    /// A compare-and-set, which directly follows this cluster.
    Cluster(ClusterId),
    /// A compare-and-set that expects a value which nobody wrote, and so cannot take effect.
    UnwrittenValue,
}

/// A write or a successful compare-and-set, and the reads of its value.
#[derive(Clone)]
struct Cluster {
    /// The span of the write, or `None` until its call is found.
    write: Option<Span>,
    reads: Span,
    replaces: Replaces,
    /// The next cluster of the same block.
    next: Option<ClusterId>,
    /// Whether the write definitely took effect. The other clusters are left out of the order.
    took_effect: bool,
}

impl Cluster {
    const UNWRITTEN: Cluster = Cluster {
        write: None,
        reads: Span::EMPTY,
        replaces: Replaces::Anything,
        next: None,
        took_effect: false,
    };

    fn write_span(&self) -> Span {
        self.write.unwrap_or(Span::EMPTY)
    }

    fn span(&self) -> Span {
        self.reads.union(self.write_span())
    }
}

/// The operations of a partition, by cluster. A model adds them all, and then calls `decide`.
pub(super) struct Clusters {
    clusters: Vec<Cluster>,
    /// Compare-and-sets that found a different value than they expected.
    failed_compares: Vec<Insertion>,
    /// Writes whose values were never read.
    unread_writes: Vec<Insertion>,
}

impl Clusters {
    /// Creates `count` clusters, including that of the initial value.
    pub(super) fn new(count: usize) -> Clusters {
        let mut clusters = vec![Cluster::UNWRITTEN; count];
        clusters[INITIAL].write = Some(Span::BEFORE_EVERYTHING);
        clusters[INITIAL].took_effect = true;
        Clusters { clusters, failed_compares: Vec::new(), unread_writes: Vec::new() }
    }

    pub(super) fn add_read(&mut self, id: ClusterId, span: Span) {
        let cluster = &mut self.clusters[id];
        cluster.reads = cluster.reads.union(span);
        cluster.took_effect = true;
    }

    /// Adds a write that may follow any cluster.
    pub(super) fn add_write(&mut self, id: ClusterId, span: Span) {
        let has_returned = span.first_end != i64::from(NEVER);
        let cluster = &mut self.clusters[id];
        cluster.write = Some(span);
        cluster.took_effect |= has_returned;
    }

    /// Adds a write that must directly follow the cluster `replaced`, such as a compare-and-set.
    /// Pass `None` if nobody wrote the value that it replaces.
    pub(super) fn add_replacement(
        &mut self,
        id: ClusterId,
        replaced: Option<ClusterId>,
        span: Span,
    ) {
        self.add_write(id, span);
        self.clusters[id].replaces = replaced.map_or(Replaces::UnwrittenValue, Replaces::Cluster);
    }

    /// Adds a compare-and-set that did not find the value of the cluster `expected`.
    pub(super) fn add_failed_compare(&mut self, expected: ClusterId, span: Span) {
        self.failed_compares.push(Insertion { span, excluded: Some(expected as u32) });
    }

    /// Adds a write that returned, but whose value was never read.
    pub(super) fn add_unread_write(&mut self, span: Span) {
        self.unread_writes.push(Insertion { span, excluded: None });
    }

    /// Succeeds if the operations are linearizable. The work is charged to `partition`.
    pub(super) fn decide<I, O>(
        mut self,
        partition: &Partition<'_, I, O>,
    ) -> Result<(), NotAccepted> {
        self.mark_replaced_writes()?;
        self.link_blocks()?;
        let order = self.sort_blocks()?;
        partition.charge(order.len())?;
        if !self.respects_real_time(&order) {
            return Err(NotAccepted::Illegal);
        }
        self.insert_remaining(&order, partition)
    }

    /// Notes that if a compare-and-set took effect, so did the write whose value it replaced. Fails
    /// if nobody wrote that value.
    fn mark_replaced_writes(&mut self) -> Result<(), NotAccepted> {
        for start in 0..self.clusters.len() {
            let mut id = start;
            while self.clusters[id].took_effect {
                let previous = match self.clusters[id].replaces {
                    Replaces::Anything => break,
                    Replaces::Cluster(previous) => previous,
                    Replaces::UnwrittenValue => return Err(NotAccepted::Illegal),
                };
                if self.clusters[previous].took_effect {
                    break;
                }
                self.clusters[previous].took_effect = true;
                id = previous;
            }
        }
        Ok(())
    }

    /// Sets [`Cluster::next`]. Fails if a value was seen although its write was not called, or if
    /// two compare-and-sets replaced the same value.
    fn link_blocks(&mut self) -> Result<(), NotAccepted> {
        for id in 0..self.clusters.len() {
            let Cluster { took_effect, write, replaces, .. } = self.clusters[id];
            if !took_effect {
                continue;
            }
            if write.is_none() {
                return Err(NotAccepted::Illegal);
            }

            let Replaces::Cluster(previous) = replaces else { continue };
            if self.clusters[previous].next.is_some() {
                return Err(NotAccepted::Illegal);
            }
            self.clusters[previous].next = Some(id);
        }
        Ok(())
    }

    /// Returns the clusters that took effect, in the only order that has to be tried.
    fn sort_blocks(&self) -> Result<Vec<ClusterId>, NotAccepted> {
        let mut blocks = Vec::new();
        for (first, cluster) in self.clusters.iter().enumerate() {
            if cluster.took_effect && cluster.replaces == Replaces::Anything {
                let spans = self.block(first).map(|id| self.clusters[id].span());
                let span = spans.fold(Span::EMPTY, Span::union);
                let sort_key = span.first_end.min(span.last_call);
                blocks.push((sort_key, first));
            }
        }
        blocks.sort_unstable();
        let order: Vec<_> = blocks.into_iter().flat_map(|(_, first)| self.block(first)).collect();

        // Any cluster that is missing from the order belongs to a cycle of compare-and-sets.
        let expected_len = self.clusters.iter().filter(|cluster| cluster.took_effect).count();
        if order.len() == expected_len { Ok(order) } else { Err(NotAccepted::Illegal) }
    }

    /// The clusters of a block, starting with its first one.
    fn block(&self, first: ClusterId) -> impl Iterator<Item = ClusterId> {
        std::iter::successors(Some(first), |id| self.clusters[*id].next)
    }

    /// Whether no operation returned before the call of one that the order puts before it.
    fn respects_real_time(&self, order: &[ClusterId]) -> bool {
        let mut first_end_after = i64::MAX;
        for id in order.iter().rev() {
            let cluster = &self.clusters[*id];
            for span in [cluster.reads, cluster.write_span()] {
                if span.last_call >= first_end_after {
                    return false;
                }
                first_end_after = first_end_after.min(span.first_end);
            }
        }
        true
    }
}
