//! Finds out which servers have withdrawn, so that a client can say why it gets no answer.
//!
//! A withdrawn server answers a call as any follower does, because every client, however old,
//! understands that. Only its report has the reason. So a client asks for that report whenever its
//! clerk moves on to another server, which a clerk with a working leader does not do.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use labrpc::ClientEnd;
use labrt::Instant;
use parking_lot::Mutex;

use crate::membership::report;

/// The shortest time between two questions to one server.
const ASK_INTERVAL: Duration = Duration::from_secs(1);

/// Why such a server gives no answer.
pub(super) const WITHDRAWN: &str = "it has withdrawn, since its results differ (see its log)";

#[derive(Default)]
pub(super) struct Withdrawals {
    /// The position, in the clerk's list, of the server that it has called last.
    last_slot: AtomicUsize,
    /// By server id. Never held while the simulator could switch tasks.
    inquiries: Arc<Mutex<BTreeMap<u32, Inquiry>>>,
}

/// The last question to one server, and its last answer.
#[derive(Default)]
struct Inquiry {
    /// The earliest time for the next question.
    next_at: Instant,
    has_withdrawn: bool,
}

impl Withdrawals {
    /// Notes that the clerk calls the server in `slot`. Returns whether that is another one.
    pub(super) fn moves_to(&self, slot: usize) -> bool {
        self.last_slot.swap(slot, Relaxed) != slot
    }

    /// Asks `server` through `end`, unless it has just been asked. Never blocks.
    pub(super) fn ask(&self, server: u32, end: &ClientEnd) {
        let now = labrt::now();
        {
            let mut inquiries = self.inquiries.lock();
            let inquiry = inquiries.entry(server).or_default();
            if now < inquiry.next_at {
                return;
            }
            inquiry.next_at = now + ASK_INTERVAL;
        }

        let inquiries = Arc::clone(&self.inquiries);
        report::ask_then(end, move |report| {
            let has_withdrawn = report.is_some_and(|report| report.has_withdrawn);
            inquiries.lock().entry(server).or_default().has_withdrawn = has_withdrawn;
        });
    }

    /// Whether `server` had withdrawn at its last answer.
    pub(super) fn contains(&self, server: u32) -> bool {
        self.inquiries.lock().get(&server).is_some_and(|inquiry| inquiry.has_withdrawn)
    }
}
