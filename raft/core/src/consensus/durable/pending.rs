//! Tracks the saves that the driver is writing, in order to know how much of the log is durable.

use std::collections::VecDeque;

use crate::consensus::event::SaveNumber;
use crate::timing::Time;
use crate::types::Index;

/// The saves that the driver has received and not yet completed. They complete in order.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct PendingSaves {
    /// Oldest first.
    queue: VecDeque<PendingSave>,
    latest_number: SaveNumber,
    /// The completed saves have made the log durable up to here.
    durable_last: Index,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct PendingSave {
    number: SaveNumber,
    issued_at: Time,
    /// The last index of the log that this save makes durable.
    last: Index,
}

impl PendingSaves {
    /// No saves yet, for a disk whose log ends at `durable_last`.
    pub(super) fn new(durable_last: Index) -> PendingSaves {
        PendingSaves { queue: VecDeque::new(), latest_number: 0, durable_last }
    }

    pub(super) fn latest_number(&self) -> SaveNumber {
        self.latest_number
    }

    pub(super) fn durable_last(&self) -> Index {
        self.durable_last
    }

    pub(super) fn oldest_issued_at(&self) -> Option<Time> {
        self.queue.front().map(|save| save.issued_at)
    }

    /// Adds the next save, which will make the log durable up to `last`.
    pub(super) fn issue(&mut self, last: Index, now: Time) {
        self.latest_number += 1;
        self.queue.push_back(PendingSave { number: self.latest_number, issued_at: now, last });
    }

    /// Records that save `number` and all earlier ones are on the disk.
    pub(super) fn complete_up_to(&mut self, number: SaveNumber) {
        while let Some(pending) = self.queue.front()
            && pending.number <= number
        {
            self.durable_last = self.durable_last.max(pending.last);
            self.queue.pop_front();
        }
    }

    /// Records that the entries after `last_kept` were removed. New entries will reuse their
    /// indexes, and must not count as durable because the removed ones were, or are being, saved.
    pub(super) fn forget_entries_after(&mut self, last_kept: Index) {
        self.durable_last = self.durable_last.min(last_kept);
        for pending in &mut self.queue {
            pending.last = pending.last.min(last_kept);
        }
    }

    pub(super) fn restart_numbering_if_idle(&mut self) {
        if self.queue.is_empty() {
            self.latest_number = 0;
        }
    }
}
