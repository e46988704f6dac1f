//! Remembers the orders that the search has tried, so that a verbose report can show them.
//!
//! The search follows many orders at once, and most of them begin alike. They are therefore stored
//! as a tree in which each step points to the one before it, and an order is identified by the
//! index of its last step:
//!
//! ```text
//!   0: a ◄── 1: b ◄── 3: c       order 3 is a, b, c
//!      ▲
//!      └──── 2: c                order 2 is a, c
//! ```

use std::cmp::Reverse;

use crate::timeline::NONE;

/// The total length of the partial orders that are reconstructed for a report, because long ones
/// take a lot of memory.
const MAX_TRACED_OPERATIONS: usize = 4_000_000;
/// This many orders are reconstructed, however long they are.
const MIN_TRACED_ORDERS: usize = 4;
/// More orders than this are of no use to a reader.
const MAX_TRACED_ORDERS: usize = 256;

/// Identifies an order by the index of its last step in a [`Trace`].
pub(super) type OrderId = u32;
/// The order without operations, which is the root of the tree.
pub(super) const EMPTY_ORDER: OrderId = NONE;

/// The tree of the orders of one partition.
pub(super) struct Trace {
    steps: Vec<TraceStep>,
    /// The number of operations in the partition.
    operation_count: usize,
}

/// The order that consists of `previous`, followed by `operation`.
#[derive(Clone, Copy)]
struct TraceStep {
    previous: OrderId,
    operation: u32,
}

impl Trace {
    pub(super) fn new(operation_count: usize) -> Trace {
        Trace { steps: Vec::new(), operation_count }
    }

    /// Adds the order in which `operation` follows `previous`.
    #[inline]
    pub(super) fn append(&mut self, previous: OrderId, operation: u32) -> OrderId {
        self.steps.push(TraceStep { previous, operation });
        (self.steps.len() - 1) as OrderId
    }

    /// The operations of an order, from first to last.
    ///
    /// An operation may be recorded twice: where it was legal without an effect, and again where
    /// it took effect. Only the later position counts.
    pub(super) fn operations(&self, mut order: OrderId) -> Vec<u32> {
        let mut is_listed = vec![false; self.operation_count];
        let mut operations = Vec::new();
        while order != EMPTY_ORDER {
            let TraceStep { previous, operation } = self.steps[order as usize];
            if !is_listed[operation as usize] {
                is_listed[operation as usize] = true;
                operations.push(operation);
            }
            order = previous;
        }
        operations.reverse();
        operations
    }

    /// Chooses the orders to report when none of the `candidates` can be continued. The longest
    /// comes first. For each open operation that is still missing, the longest order with that
    /// operation follows.
    pub(super) fn partial_orders(
        &self,
        candidates: impl Iterator<Item = OrderId>,
        open_operations: impl Iterator<Item = u32>,
    ) -> Vec<Vec<u32>> {
        let affordable = MAX_TRACED_OPERATIONS / self.operation_count.max(1);
        let max_orders = affordable.clamp(MIN_TRACED_ORDERS, MAX_TRACED_ORDERS);
        let mut orders: Vec<_> =
            candidates.take(max_orders).map(|id| self.operations(id)).collect();
        sort_longest_first(&mut orders);

        let Some(longest) = orders.first() else { return Vec::new() };
        let mut chosen = vec![longest.clone()];
        for operation in open_operations {
            if chosen.iter().any(|order| order.contains(&operation)) {
                continue;
            }
            if let Some(order) = orders.iter().find(|order| order.contains(&operation)) {
                chosen.push(order.clone());
            }
        }
        chosen
    }

    /// The heap memory of the tree, in bytes.
    pub(super) fn memory(&self) -> usize {
        self.steps.capacity() * size_of::<TraceStep>()
    }
}

/// This is a separate function, so that the sort is not compiled again for each model.
#[inline(never)]
fn sort_longest_first(orders: &mut [Vec<u32>]) {
    orders.sort_by_key(|order| Reverse(order.len()));
}
