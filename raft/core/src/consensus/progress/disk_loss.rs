//! How a leader notices that a follower has lost its disk, and forgets what it had acknowledged.
//!
//! With the rules for [recovery](crate::consensus::recovery), the follower says so itself: it marks
//! its replies with a random number, its *nonce*, until it has the log again. Without them, the
//! only sign is a log that is shorter than the follower's match index.
//!
//! Requests and replies can be reordered, so either sign may be out of date. The leader judges that
//! by the numbers of its requests. `next_number` is always that of the next one that it will send.

use super::Progress;
use crate::consensus::event::RequestNumber;
use crate::timing::Time;
use crate::types::Index;

/// What the nonce in a reply, or its absence, tells the leader.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(in crate::consensus) enum RecoveryReport {
    /// The reply describes an earlier state of the follower, and must be ignored as a whole.
    Outdated,
    Unchanged,
    /// The follower has lost its disk, or has started its recovery again.
    Began {
        nonce: u64,
    },
    Ended,
}

impl Progress {
    // ---- a loss that the follower reports ----

    pub(in crate::consensus) fn is_recovering(&self) -> bool {
        self.recovering.is_some()
    }

    /// Interprets the `nonce` in the reply to `request`.
    pub(in crate::consensus) fn recovery_report(
        &self,
        request: RequestNumber,
        nonce: Option<u64>,
    ) -> RecoveryReport {
        let predates_disk_loss = request < self.valid_from;
        if predates_disk_loss {
            return RecoveryReport::Outdated;
        }
        if nonce == self.recovering {
            return RecoveryReport::Unchanged;
        }
        if self.is_superseded(request) {
            return RecoveryReport::Outdated;
        }
        match nonce {
            Some(nonce) => RecoveryReport::Began { nonce },
            None => RecoveryReport::Ended,
        }
    }

    /// Starts over, because the follower's log is unknown. The next request is due at once.
    pub(in crate::consensus) fn start_over(&mut self, next_number: RequestNumber, now: Time) {
        self.forget_acknowledgements();
        self.valid_from = next_number;
        self.heartbeat_due = now;
    }

    // ---- a loss that the leader infers ----

    /// Handles a reply to request `number` which says that the follower's log ends at `last`. If
    /// that proves the loss of acknowledged entries, prepares to resend them and returns `true`.
    ///
    /// A single reply proves nothing, because its request may have overtaken others. Two replies
    /// do, provided that the second request was sent after the first reply had arrived: no request
    /// in flight could have made the log longer in between.
    pub(in crate::consensus) fn lost_entries(
        &mut self,
        number: RequestNumber,
        last: Index,
        next_number: RequestNumber,
    ) -> bool {
        if last >= self.matched || self.is_superseded(number) {
            return false;
        }
        let Some(suspected_from) = self.loss_suspected_from else {
            self.loss_suspected_from = Some(next_number);
            return false;
        };
        if number < suspected_from {
            return false;
        }

        // This is the second reply, so the loss is proven.
        self.forget_acknowledgements();
        self.rejections_from = next_number;
        self.next = last.next();
        self.check();
        true
    }

    /// Whether the leader has already handled a reply to `request` or to a later one.
    fn is_superseded(&self, request: RequestNumber) -> bool {
        request < self.answered
    }

    fn forget_acknowledgements(&mut self) {
        self.matched = Index::ZERO;
        self.in_flight.clear();
        self.back_off_limit = None;
        self.told_commit = Index::ZERO;
        self.loss_suspected_from = None;
    }
}
