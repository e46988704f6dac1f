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

use crate::decide::{Interval, Partition};
use crate::timeline::NONE;

/// The first return and the last call among some operations. -1 is before everything.
#[derive(Clone, Copy)]
pub(super) struct Span {
    first_end: i64,
    last_call: i64,
}

impl Span {
    /// The span of an empty set of operations.
    const EMPTY: Span = Span { first_end: i64::MAX, last_call: i64::MIN };

    pub(super) fn of<I, O>(interval: &Interval<'_, I, O>) -> Span {
        Span { first_end: interval.end.into(), last_call: interval.call.into() }
    }

    fn and(self, other: Span) -> Span {
        Span {
            first_end: self.first_end.min(other.first_end),
            last_call: self.last_call.max(other.last_call),
        }
    }
}

/// The cluster number for the expected value of a compare-and-set, if that value was never written.
pub(super) const NOBODY: usize = usize::MAX;

/// A write or a successful compare-and-set, and the reads of its value.
#[derive(Clone)]
struct Cluster {
    /// The span of the write, or `None` until its call is found.
    writer: Option<Span>,
    reads: Span,
    /// The cluster that the compare-and-set ends.
    from: Option<usize>,
    /// The cluster that begins where this one ends.
    next: Option<usize>,
    /// Whether the write definitely took effect.
    used: bool,
}

impl Cluster {
    const UNWRITTEN: Cluster =
        Cluster { writer: None, reads: Span::EMPTY, from: None, next: None, used: false };
}

/// The operations of a partition, by cluster. Clusters have numbers; the initial value has number
/// 0.
pub(super) struct Clusters {
    clusters: Vec<Cluster>,
    /// Compare-and-sets that found a different value, each with the cluster of the value that it
    /// expected, in which it cannot be placed.
    differing: Vec<(Span, usize)>,
    /// Writes whose values were never read, and which belong to no cluster.
    unseen: Vec<(Span, usize)>,
}

impl Clusters {
    /// Creates `count` clusters, including that of the initial value.
    pub(super) fn new(count: usize) -> Clusters {
        let start = Span { first_end: -1, last_call: -1 };
        let mut clusters = vec![Cluster::UNWRITTEN; count];
        clusters[0] = Cluster { writer: Some(start), used: true, ..Cluster::UNWRITTEN };
        Clusters { clusters, differing: Vec::new(), unseen: Vec::new() }
    }

    pub(super) fn read(&mut self, cluster: usize, span: Span) {
        let cluster = &mut self.clusters[cluster];
        cluster.reads = cluster.reads.and(span);
        cluster.used = true;
    }

    /// Adds a write. If it also ends another cluster, `from` is that cluster.
    pub(super) fn write(&mut self, cluster: usize, from: Option<usize>, span: Span) {
        let cluster = &mut self.clusters[cluster];
        cluster.writer = Some(span);
        cluster.used |= span.first_end != i64::from(NONE);
        cluster.from = from;
    }

    /// Adds a compare-and-set that did not find the value of this cluster.
    pub(super) fn differs(&mut self, cluster: usize, span: Span) {
        self.differing.push((span, cluster));
    }

    /// Adds a write that returned, but whose value was never read.
    pub(super) fn unseen(&mut self, span: Span) {
        self.unseen.push((span, NOBODY));
    }

    pub(super) fn decide<I, O>(mut self, partition: &Partition<'_, I, O>) -> Option<bool> {
        let clusters = &mut self.clusters;
        let Some(order) = order(clusters) else { return Some(false) };
        partition.count(order.len())?;
        if !keeps_real_time(clusters, &order) {
            return Some(false);
        }
        if self.differing.iter().any(|(span, cluster)| is_inside(*span, clusters, *cluster)) {
            return Some(false);
        }
        partition.count(self.differing.len() + self.unseen.len())?;
        if !fit(&mut self.differing, &Places::inside(clusters, &order)) {
            return None; // a write that was left out may supply a place
        }
        let behind = Places::behind_blocks(clusters, &order);
        // If there is only one block, there is no other order.
        let is_only = behind.clusters.len() == 1;
        let fits = fit(&mut self.unseen, &behind);
        (fits || is_only).then_some(fits)
    }
}

/// The used clusters, in the only order that has to be tried. `None` if there is no valid order.
fn order(clusters: &mut [Cluster]) -> Option<Vec<usize>> {
    // The value that a compare-and-set found must have been written, too.
    for cluster in 0..clusters.len() {
        let mut at = cluster;
        while clusters[at].used
            && let Some(from) = clusters[at].from
            && !clusters.get(from)?.used
        {
            clusters[from].used = true;
            at = from;
        }
    }
    for cluster in 0..clusters.len() {
        let Cluster { used, writer, from, .. } = clusters[cluster];
        if !used {
            continue;
        }
        writer?;
        if let Some(from) = from
            && clusters[from].next.replace(cluster).is_some()
        {
            return None; // two of them ended one cluster
        }
    }
    let mut blocks: Vec<(i64, usize)> = Vec::new();
    for (first, cluster) in clusters.iter().enumerate() {
        if cluster.used && cluster.from.is_none() {
            let all = block(clusters, first).map(|at| &clusters[at]);
            let span = all.fold(Span::EMPTY, |span, cluster| {
                span.and(cluster.reads).and(cluster.writer.unwrap_or(Span::EMPTY))
            });
            blocks.push((span.first_end.min(span.last_call), first));
        }
    }
    blocks.sort_unstable();
    let order: Vec<usize> =
        blocks.into_iter().flat_map(|(_, first)| block(clusters, first)).collect();
    // Any used cluster that is missing from the order belongs to a cycle of compare-and-sets.
    let used = clusters.iter().filter(|cluster| cluster.used).count();
    (order.len() == used).then_some(order)
}

/// The clusters of a block, starting with its first one.
fn block(clusters: &[Cluster], first: usize) -> impl Iterator<Item = usize> {
    std::iter::successors(Some(first), move |at| clusters[*at].next)
}

/// Whether the order respects real time: no operation returned before the call of an operation that
/// the order puts before it.
fn keeps_real_time(clusters: &[Cluster], order: &[usize]) -> bool {
    let mut first_end = i64::MAX;
    order.iter().rev().all(|cluster| {
        let cluster = &clusters[*cluster];
        [cluster.reads, cluster.writer.unwrap_or(Span::EMPTY)].into_iter().all(|span| {
            let fits = span.last_call < first_end;
            first_end = first_end.min(span.first_end);
            fits
        })
    })
}

/// Whether a cluster began before an operation was called, and ended after it returned.
fn is_inside(operation: Span, clusters: &[Cluster], cluster: usize) -> bool {
    let Cluster { writer: Some(writer), reads, next, used: true, .. } = clusters[cluster] else {
        return false;
    };
    let ended_by = next.and_then(|next| clusters[next].writer).unwrap_or(Span::EMPTY);
    writer.and(reads).first_end < operation.last_call
        && operation.first_end < reads.and(ended_by).last_call
}

/// The places in the order at which operations that belong to no cluster can be inserted, in
/// chronological order.
struct Places {
    /// The cluster of each place.
    clusters: Vec<usize>,
    /// For each place, the last call among the operations before it.
    called: Vec<i64>,
    /// For each place, the first return among the operations after it.
    returned: Vec<i64>,
}

impl Places {
    /// Returns one place in each cluster, directly after the write.
    fn inside(clusters: &[Cluster], order: &[usize]) -> Places {
        let mut called: Vec<i64> = Vec::with_capacity(order.len());
        let mut last_call = i64::MIN;
        for cluster in order {
            let writer = clusters[*cluster].writer.unwrap_or(Span::EMPTY);
            last_call = last_call.max(writer.last_call);
            called.push(last_call);
            last_call = last_call.max(clusters[*cluster].reads.last_call);
        }
        let mut returned: Vec<i64> = vec![i64::MAX; order.len()];
        for at in (1..order.len()).rev() {
            let behind = &clusters[order[at]];
            let behind = behind.reads.and(behind.writer.unwrap_or(Span::EMPTY)).first_end;
            returned[at - 1] = returned[at].min(behind);
        }
        Places { clusters: order.to_vec(), called, returned }
    }

    /// Returns one place after each block.
    fn behind_blocks(clusters: &[Cluster], order: &[usize]) -> Places {
        let inside = Places::inside(clusters, order);
        let mut places = Places { clusters: Vec::new(), called: Vec::new(), returned: Vec::new() };
        for (at, cluster) in order.iter().enumerate() {
            if clusters[*cluster].next.is_none() {
                places.clusters.push(*cluster);
                places.called.push(inside.called[at].max(clusters[*cluster].reads.last_call));
                places.returned.push(inside.returned[at]);
            }
        }
        places
    }
}

/// Whether each operation has a place outside the cluster with which it is paired.
fn fit(operations: &mut [(Span, usize)], places: &Places) -> bool {
    // Give each operation the earliest possible place. To respect real time, that place must not
    // precede the place of any operation that returned before this one was called.
    operations.sort_unstable_by_key(|(span, _)| span.last_call);
    let mut by_end: Vec<usize> = (0..operations.len()).collect();
    by_end.sort_unstable_by_key(|at| operations[*at].0.first_end);
    let mut by_end = by_end.into_iter().peekable();
    let mut taken: Vec<usize> = Vec::with_capacity(operations.len());
    let mut earliest = 0;
    for (span, not_in) in operations.iter() {
        while let Some(before) = by_end.next_if(|at| operations[*at].0.first_end < span.last_call) {
            earliest = earliest.max(taken[before]);
        }
        let mut place = earliest.max(places.returned.partition_point(|end| *end < span.last_call));
        if places.clusters.get(place) == Some(not_in) {
            place += 1;
        }
        if places.called.get(place).is_none_or(|call| *call >= span.first_end) {
            return false;
        }
        taken.push(place);
    }
    true
}
