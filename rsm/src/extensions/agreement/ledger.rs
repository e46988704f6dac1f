//! The outlines of the replies that a server has not compared with a receipt yet. They are kept
//! only in memory, because a restart computes them again.

use std::collections::VecDeque;

use super::build::BuildId;
use super::outline::Outline;
use super::receipt::{Receipt, ReplyType};

/// How many replies a server remembers while no receipt arrives. They take 1.5 MiB.
pub(super) const MAX_REPLIES: usize = 1 << 16;

pub(super) struct Ledger {
    /// In the order of the log. After `receipted`, no reply is missing between two others, so a
    /// receipt covers all replies in its range.
    replies: VecDeque<Reply>,
    /// This server writes no further receipt for the entries up to this index. Never decreases.
    receipted: u64,
    build: BuildId,
    reply_type: ReplyType,
}

struct Reply {
    index: u64,
    outline: Outline,
}

impl Ledger {
    pub(super) fn new(build: BuildId, reply_type: ReplyType) -> Ledger {
        Ledger { replies: VecDeque::new(), receipted: 0, build, reply_type }
    }

    /// Records the reply to the entry at `index`, which is higher than all before.
    #[inline]
    pub(super) fn record(&mut self, index: u64, outline: Outline) {
        if self.replies.len() == MAX_REPLIES {
            self.replies.pop_front();
        }
        self.replies.push_back(Reply { index, outline });
    }

    pub(super) fn write_no_receipt_through(&mut self, index: u64) {
        if index > self.receipted {
            self.receipted = index;
        }
    }

    pub(super) fn clear(&mut self) {
        self.replies.clear();
    }

    /// The receipt for all replies that have none yet, if there are any.
    pub(super) fn issue_receipt(&mut self) -> Option<Receipt> {
        let last = self.replies.back()?.index;
        if last <= self.receipted {
            return None;
        }

        let start = self.count_before(self.receipted + 1);
        let mut receipt =
            Receipt::new(self.replies[start].index, last, self.build, self.reply_type);
        self.add_replies(start, &mut receipt);
        self.receipted = last;
        Some(receipt)
    }

    /// Removes the replies that the leader's `receipt` covers, and returns whether they contradict
    /// it. So each reply is compared only with the first receipt in the log that covers it.
    ///
    /// Earlier replies stay, because concurrent proposals can enter the log in any order.
    pub(super) fn settle(&mut self, receipt: &Receipt) -> bool {
        self.write_no_receipt_through(receipt.last);

        let start = self.count_before(receipt.first);
        let mut own = Receipt::new(receipt.first, receipt.last, self.build, self.reply_type);
        let end = self.add_replies(start, &mut own);

        // Under a light load, a receipt covers only the oldest reply. Draining it would cost more.
        if start == 0 && end == 1 {
            self.replies.pop_front();
        } else {
            self.replies.drain(start..end);
        }
        receipt.is_contradicted_by(&own)
    }

    /// Adds the replies that `receipt` covers, which begin at the position `start`. Returns the
    /// position after them.
    fn add_replies(&self, start: usize, receipt: &mut Receipt) -> usize {
        let mut position = start;
        while let Some(reply) = self.replies.get(position)
            && reply.index <= receipt.last
        {
            receipt.add(&reply.outline);
            position += 1;
        }
        position
    }

    /// The number of replies to entries before `index`.
    fn count_before(&self, index: u64) -> usize {
        match self.replies.front() {
            Some(oldest) if oldest.index < index => {
                self.replies.partition_point(|reply| reply.index < index)
            }
            _ => 0, // the usual case
        }
    }
}
