//! The table of open operations, which the search has seen called but not yet return.
//!
//! Each open operation occupies a numbered *slot*, so that a set of them fits into a small bit set
//! however long the history is. A slot is reused once its operation has returned:
//!
//! ```text
//!   slot 0   ├── a ──┤  ├──── c ────┤
//!   slot 1      ├────── b ──────┤ ├── d ──┤
//! ```
//!
//! The table also records two reasons why one open operation has to wait for another:
//!
//! - *Linked* operations belong to the same client, and overlap only because their timestamps are
//!   equal. The later one is *blocked* until its predecessor has been linearized.
//! - *Twins* have equal inputs and outputs. They are interchangeable, so the search tries them in
//!   only one order.

use crate::budget::Limit;
use crate::search::bits::Bits;
use crate::search::configurations::Configuration;
use crate::timeline::Timeline;

/// A table with `64 * N` slots. Operations are indexes into [`Timeline::operations`].
#[derive(Default)]
pub(super) struct Slots<const N: usize> {
    /// The operation in each slot. Only the slots in `used` are meaningful.
    occupants: Vec<Occupant<N>>,
    /// The slot of each operation while it is open.
    slot_of: Vec<u16>,

    /// The slots that hold an operation. The following sets are subsets of this one.
    pub(super) used: Bits<N>,
    /// The operations that never return.
    pub(super) pending: Bits<N>,
    /// The operations that change no state.
    pub(super) read_only: Bits<N>,
    /// The operations that are linked to another one, as the earlier or the later of the two.
    pub(super) linked: Bits<N>,
    /// The linked operations whose predecessor is still open.
    pub(super) waiting: Bits<N>,
}

/// The operation that occupies a slot.
struct Occupant<const N: usize> {
    operation: u32,
    /// The slots of the twins that go before this operation.
    earlier_twins: Bits<N>,
    /// The slot of its predecessor. This is only meaningful while it is in [`Slots::waiting`].
    predecessor: usize,
}

impl<const N: usize> Slots<N> {
    /// Creates an empty table for the operations of `timeline`.
    pub(super) fn new(timeline: &Timeline) -> Self {
        Slots { slot_of: vec![0; timeline.operations.len()], ..Slots::default() }
    }

    /// Puts an operation into the first free slot, and notes its link to another one, if any.
    #[inline(always)]
    pub(super) fn allocate(
        &mut self,
        operation: usize,
        timeline: &Timeline,
    ) -> Result<usize, Limit> {
        let slot = self.used.first_free().ok_or(Limit::TooManyOpen)?;
        self.used.insert(slot);
        self.slot_of[operation] = slot as u16;
        let occupant =
            Occupant { operation: operation as u32, earlier_twins: Bits::EMPTY, predecessor: slot };
        match self.occupants.get_mut(slot) {
            Some(former) => *former = occupant,
            None => self.occupants.push(occupant),
        }

        if timeline.is_linked(operation) {
            self.linked.insert(slot);
        }
        if let Some(predecessor) = timeline.predecessor(operation) {
            self.waiting.insert(slot);
            self.occupants[slot].predecessor = self.slot_of(predecessor as usize);
        }
        Ok(slot)
    }

    /// Frees a slot and removes all references to it, so that another operation can use it.
    #[inline]
    pub(super) fn release(&mut self, slot: usize) {
        for occupant in &mut self.occupants {
            occupant.earlier_twins.remove(slot);
        }
        for waiting in self.waiting.iter() {
            if self.occupants[waiting].predecessor == slot {
                self.waiting.remove(waiting);
            }
        }
        for set in [&mut self.used, &mut self.pending, &mut self.read_only, &mut self.linked] {
            set.remove(slot);
        }
    }

    #[inline]
    pub(super) fn operation_in(&self, slot: usize) -> u32 {
        self.occupants[slot].operation
    }

    #[inline]
    pub(super) fn slot_of(&self, operation: usize) -> usize {
        self.slot_of[operation].into()
    }

    /// Whether the operation in `other` is the predecessor of the one in `slot`.
    #[inline]
    pub(super) fn waits_for(&self, slot: usize, other: usize) -> bool {
        self.waiting.contains(slot) && self.occupants[slot].predecessor == other
    }

    /// The operations whose predecessor has yet to be linearized in `configuration`.
    #[inline]
    pub(super) fn blocked(&self, configuration: &Configuration<N>) -> Bits<N> {
        let mut blocked = Bits::EMPTY;
        for slot in self.waiting.iter() {
            if configuration.needs.contains(self.occupants[slot].predecessor) {
                blocked.insert(slot);
            }
        }
        blocked
    }

    /// Records that two slots hold twins, and which of them goes first.
    #[inline]
    pub(super) fn order_twins(&mut self, first: usize, second: usize) {
        self.occupants[second].earlier_twins.insert(first);
    }

    /// Whether the operation in `slot` must let an earlier twin take effect first. An operation
    /// that `configuration` needs does not wait for an optional twin, which may never come.
    #[inline(always)]
    pub(super) fn yields_to_twin(&self, slot: usize, configuration: &Configuration<N>) -> bool {
        let live_twins = self.occupants[slot].earlier_twins.and(&configuration.live);
        if configuration.needs.contains(slot) {
            live_twins.intersects(&configuration.needs)
        } else {
            !live_twins.is_empty()
        }
    }
}
