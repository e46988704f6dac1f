//! What a history reveals about the *life* of one value: the time during which it is in the set.
//!
//! The set's decision procedure ([`super::lives`]) does not know the exact instants at which a life
//! begins and ends, but only a [`Window`] for each. These start as the intervals of the add and the
//! remove, and reads narrow them:
//!
//! ```text
//!   add 7, remove 7    ├────────────┤       ├────────────────┤
//!   reads                ├─ {7} ─┤             ├─ {7} ─┤
//!                                                ├─ {} ──┤
//!   begin, end         ├─────────┤             ├─────────┤
//! ```
//!
//! Invariant: a window is only narrowed as far as the answers force it. An empty window therefore
//! proves the history illegal. All times are positions among the partition's calls and returns.

use super::instants::{Choice, END_OF_TIME, Fit, InstantId, Instants, Window};
use crate::decide::{NotAccepted, Partition};

/// What is known about the time during which one value is in the set.
pub(super) struct Life {
    pub(super) adds: Changes,
    pub(super) removes: Changes,
    /// When the value enters the set.
    begin: Window,
    /// When it leaves the set.
    end: Window,
    /// The latest call of a read that shows the value.
    last_seen: u32,
    /// The indexes of the [`Reads`] that show the value, in order.
    seen_by: Vec<u32>,
}

impl Life {
    /// The life of a value that is never added.
    pub(super) const EMPTY: Life = Life {
        adds: Changes::NONE,
        removes: Changes::NONE,
        begin: Window::NEVER,
        end: Window::NEVER,
        last_seen: 0,
        seen_by: Vec::new(),
    };

    /// Sets `begin` and `end`, once all adds and removes are known.
    pub(super) fn set_initial_windows(&mut self) -> Result<(), NotAccepted> {
        let may_live_twice = self.adds.count > 1 && self.removes.count > 0;
        if may_live_twice {
            return Err(NotAccepted::Undecided);
        }
        if self.adds.confirmed_count > 1 || self.removes.confirmed_count > 1 {
            return Err(NotAccepted::Illegal);
        }

        self.begin = self.adds.confirmed.unwrap_or(self.adds.first);
        self.end = self.removes.confirmed.unwrap_or(Window::NEVER);
        Ok(())
    }

    /// Notes that the value was in the set at some instant of `read`.
    pub(super) fn add_sighting(&mut self, read: Window) {
        self.begin.until = self.begin.until.min(read.until);
        self.last_seen = self.last_seen.max(read.from);
    }

    /// Notes that the one of the [`Reads`] with this index shows the value.
    #[inline]
    pub(super) fn add_read(&mut self, index: u32, window: Window) {
        self.seen_by.push(index);
        self.add_sighting(window);
    }

    /// Whether the value may be in the set at some instant of `window`.
    pub(super) fn overlaps(&self, window: Window) -> bool {
        window.until > self.begin.from && window.from < self.end.until
    }

    /// Whether the value can be ignored, because its add never returned and no other operation
    /// depends on it.
    pub(super) fn is_left_out(&self) -> bool {
        self.begin.until == END_OF_TIME && self.removes.confirmed_count == 0
    }

    /// Adds a remove that does not report whether it changed the set. Gives up if its effect would
    /// have to be guessed.
    pub(super) fn add_unconfirmed_remove(&mut self, remove: Window) -> Result<(), NotAccepted> {
        if remove.until <= self.begin.from {
            // It came before the add, and had no effect.
            return Ok(());
        }
        if remove.until <= self.last_seen {
            // The value was seen later, so the add must have come after this remove.
            self.begin.from = self.begin.from.max(remove.from);
            return Ok(());
        }

        let overlaps_add = remove.from < self.begin.until;
        let has_returned = remove.until != END_OF_TIME;
        if overlaps_add && has_returned {
            return Err(NotAccepted::Undecided);
        }
        self.end = self.end.earlier_of(remove);
        Ok(())
    }

    /// Returns the reads that overlap the life but do not show the value.
    ///
    /// Such a read may prove that the life has ended. This narrows `end` on the way, so that the
    /// scan can stop there rather than visit all later reads.
    pub(super) fn scan_for_misses<I, O>(
        &mut self,
        partition: &Partition<'_, I, O>,
        reads: &Reads,
    ) -> Result<Vec<InstantId>, NotAccepted> {
        self.end.from = self.end.from.max(self.last_seen);

        let mut seen_by = self.seen_by.iter().map(|read| *read as InstantId).peekable();
        let mut missed_by = Vec::new();
        for (read, window) in reads.starting_at(self.begin.from) {
            partition.charge(1)?;
            if window.from >= self.end.until {
                break;
            }

            // Both lists are sorted, so `seen_by` only has to catch up with this read.
            while seen_by.next_if(|other| *other < read).is_some() {}
            let shows_value = seen_by.next_if_eq(&read).is_some();
            if shows_value || !self.overlaps(*window) {
                continue;
            }

            // A read that misses the value after its add must come after its remove.
            if window.from >= self.begin.until {
                self.end.until = self.end.until.min(window.until);
            }
            missed_by.push(read);
        }
        Ok(missed_by)
    }

    /// Adds the instants at which the life begins and ends, and requires the reads that show the
    /// value to come between them.
    pub(super) fn add_instants<I, O>(
        &self,
        partition: &Partition<'_, I, O>,
        reads: &Reads,
        instants: &mut Instants<'_, '_, I, O>,
    ) -> Result<Endpoints, NotAccepted> {
        if self.begin.is_empty() || self.end.is_empty() {
            return Err(NotAccepted::Illegal);
        }
        let begin = instants.add(self.begin);
        let end = instants.add(self.end);

        // Real time already orders a read that does not overlap the window in question.
        let mut has_conflict = instants.require_order(begin, end)? == Fit::Conflict;
        for read in &self.seen_by {
            partition.charge(1)?;
            let read = *read as usize;
            let window = reads.windows[read];
            if window.from < self.begin.until {
                has_conflict |= instants.require_order(begin, read)? == Fit::Conflict;
            }
            if window.until > self.end.from {
                has_conflict |= instants.require_order(read, end)? == Fit::Conflict;
            }
        }
        if has_conflict { Err(NotAccepted::Illegal) } else { Ok(Endpoints { begin: begin as u32 }) }
    }
}

/// The instants at which a life begins and ends.
#[derive(Clone, Copy)]
pub(super) struct Endpoints {
    /// The first instant. The second has the next number, and is not stored, to save memory.
    begin: u32,
}

impl Endpoints {
    /// The constraint that `read`, which misses the value, comes before or after the life.
    pub(super) fn exclude(self, read: InstantId) -> Choice {
        let begin = self.begin as InstantId;
        Choice { read, begin, end: begin + 1 }
    }
}

/// The adds, or the removes, of one value that may have changed the set.
pub(super) struct Changes {
    count: usize,
    /// The window of whichever of them takes effect first.
    first: Window,
    /// The window of the one whose answer confirms that it changed the set.
    pub(super) confirmed: Option<Window>,
    /// How many answers say so. In a single life, only one can be right.
    confirmed_count: usize,
}

impl Changes {
    const NONE: Changes =
        Changes { count: 0, first: Window::NEVER, confirmed: None, confirmed_count: 0 };

    pub(super) fn add_possible(&mut self, window: Window) {
        self.first = self.first.earlier_of(window);
        self.count += 1;
    }

    pub(super) fn add_confirmed(&mut self, window: Window) {
        self.add_possible(window);
        self.confirmed = Some(window);
        self.confirmed_count += 1;
    }
}

/// The reads of all members, in the order of their calls. A read's index is also its [`InstantId`].
#[derive(Default)]
pub(super) struct Reads {
    pub(super) windows: Vec<Window>,
    /// For each read, the latest return among the reads up to it. This list is sorted.
    latest_returns: Vec<u32>,
}

impl Reads {
    pub(super) fn push(&mut self, window: Window) {
        let latest_so_far = self.latest_returns.last().copied().unwrap_or(0);
        self.latest_returns.push(latest_so_far.max(window.until));
        self.windows.push(window);
    }

    /// The reads with their indexes, starting with the first one that returns after `position`.
    fn starting_at(&self, position: u32) -> impl Iterator<Item = (InstantId, &Window)> {
        let first = self.latest_returns.partition_point(|until| *until <= position);
        (first..).zip(&self.windows[first..])
    }
}
