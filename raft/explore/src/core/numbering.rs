//! Adjusts the numbers by which a node matches replies to its requests, in one of two ways.
//!
//! **By receiver**, with only the rules of the paper. A node has one counter for all its requests,
//! so sending to S1 and then to S2 would lead to another state than the reverse order. With a
//! counter for each receiver, the two states are equal, and the search visits only one.
//!
//! **By epoch**, with any other rules. A new epoch begins when a server loses its disk or restarts
//! during the recovery. Each has its own range of numbers, so a reply to an earlier epoch can be
//! recognised and dropped.

use raft_core::consensus::{Outgoing, Rules};
use raft_core::types::ServerId;

use super::CoreServer;

/// The first number for the requests of a step, before they are renumbered.
const FIRST_PROVISIONAL_NUMBER: u64 = 1 << 32;
/// In each epoch, a server continues with a new range of this many request numbers. It sends fewer
/// requests than this in one epoch, so no number is reused.
pub(crate) const NUMBERS_PER_EPOCH: u64 = 1 << 16;

impl CoreServer {
    /// Whether requests are numbered by epoch, and not by receiver.
    pub(super) fn numbers_by_epoch(&self) -> bool {
        self.node.config().rules != Rules::PAPER
    }

    /// Renumbers the requests of a step with a separate counter for each receiver, so that states
    /// which differ only in the order of sending become equal.
    pub(super) fn renumber_by_receiver(&mut self, messages: &mut [Outgoing]) {
        if self.numbers_by_epoch() {
            return;
        }

        // Numbers below `FIRST_PROVISIONAL_NUMBER` belong to earlier steps, and are final.
        let sent_before = self.requests_sent.clone();
        let provisional: Vec<(ServerId, u64)> =
            messages.iter().map(|message| (message.to, message.sent.number())).collect();
        let renumber = |to: ServerId, number: u64| {
            if number < FIRST_PROVISIONAL_NUMBER {
                return number;
            }
            let earlier =
                provisional.iter().filter(|&&(receiver, other)| receiver == to && other < number);
            sent_before[to.get()] + earlier.count() as u64
        };

        for message in messages {
            message.sent = message.sent.with_number(renumber(message.to, message.sent.number()));
            self.requests_sent[message.to.get()] += 1;
        }
        self.node.renumber_requests(FIRST_PROVISIONAL_NUMBER, renumber);
    }
}
