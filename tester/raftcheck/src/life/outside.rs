//! Checks what can be seen of a Raft server from outside: its acknowledgements, the term that it
//! reports, what it delivers to its service, and the reads that it confirms.
//!
//! These checks also work for a server that does not show its state. Each compares an event with
//! earlier ones of the same [`Life`], that is, since the server last started.

use super::{Life, PendingRead, term_decreased};
use crate::breach::{Checked, breach_at};
use crate::group::{Acknowledgement, Group};

impl Life {
    /// Records that server `me` has acknowledged the log of the leader of `term` up to `index`.
    pub(crate) fn record_acknowledgement(
        &mut self,
        group: &mut Group,
        me: usize,
        term: u64,
        index: u64,
    ) {
        let previous = self.acknowledged;
        let index = if previous.term == term { index.max(previous.index) } else { index };
        self.acknowledged = Acknowledgement { term, index };
        group.record_acknowledgement(me, term, index);
    }

    pub(crate) fn record_reported_term(&mut self, term: u64) -> Checked {
        if term < self.previous.term {
            return term_decreased(self.previous.term, term);
        }
        self.previous.term = term;
        Ok(())
    }

    /// The first command of a life may have any index, because the service may have started from a
    /// snapshot. Later ones must follow without a gap.
    #[inline]
    pub(crate) fn record_delivered_command(&mut self, index: u64) -> Checked {
        if self.delivered != 0 && index != self.delivered + 1 {
            let detail = format!(
                "applies {index} after {}: each index is delivered once and in order, or in a \
                 snapshot (§5.3, §7)",
                self.delivered
            );
            return breach_at("monotonic state", index, detail);
        }
        self.delivered = index;
        Ok(())
    }

    /// A snapshot may skip indexes, but must not roll the service back.
    pub(crate) fn record_delivered_snapshot(&mut self, index: u64) -> Checked {
        if index < self.delivered {
            let detail = format!("applies a snapshot up to {index} after {}", self.delivered);
            return breach_at("monotonic state", index, detail);
        }
        self.delivered = index;
        Ok(())
    }

    /// Records a read that arrives when the group has committed up to `committed`.
    pub(crate) fn record_read(&mut self, number: u64, committed: u64) {
        self.reads.push_back(PendingRead { number, committed });
    }

    /// Checks that the state at `index` is recent enough for all reads up to the number `up_to`.
    pub(crate) fn confirm_reads(&mut self, up_to: u64, index: u64) -> Checked {
        while let Some(&PendingRead { number, committed }) = self.reads.front()
            && number <= up_to
        {
            self.reads.pop_front();
            if index < committed {
                let detail =
                    format!("read {number} sees {index}, but {committed} was committed before it");
                return breach_at("reads see what is committed", committed, detail);
            }
        }
        Ok(())
    }
}
