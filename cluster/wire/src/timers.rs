//! An endpoint's periodic work: timing calls out, and announcing a changed introduction.
//!
//! Each job has a thread of its own, because an [`Introduction`](crate::Introduction) may wait for
//! the disk. Both threads hold the endpoint weakly, and exit by themselves once it is gone.

use std::io;
use std::sync::{Arc, Weak};
use std::time::Duration;

use crate::shared::Shared;
use crate::tasks;

/// The minimum interval between deadline checks. A timeout can fire this late.
const DEADLINE_CHECK_MIN: Duration = Duration::from_millis(50);

/// The maximum interval between deadline checks. The checking thread can outlive its endpoint by
/// this long.
const DEADLINE_CHECK_MAX: Duration = Duration::from_secs(1);

/// How often to check whether this server's introduction has changed and must be sent again.
const INTRODUCTION_POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Starts the threads. Fails if the system refuses one.
pub(crate) fn start(shared: &Arc<Shared>) -> io::Result<()> {
    let node = &shared.node;

    // A call that starts during a sleep of this length cannot expire before the sleep ends.
    let max_sleep = shared.options.shortest_deadline().min(DEADLINE_CHECK_MAX);
    let endpoint = Arc::downgrade(shared);
    tasks::start(node, "wire-deadlines", None, move || watch_deadlines(&endpoint, max_sleep))?;

    if shared.introduction.is_some() {
        let endpoint = Arc::downgrade(shared);
        tasks::start(node, "wire-facts", None, move || watch_introduction(&endpoint))?;
    }
    Ok(())
}

/// Fails the calls whose deadline has passed, until the endpoint is gone.
fn watch_deadlines(endpoint: &Weak<Shared>, max_sleep: Duration) {
    while let Some(shared) = endpoint.upgrade() {
        let mut wake_at = labrt::now() + max_sleep;
        for link in shared.links() {
            if let Some(next_deadline) = link.expire() {
                wake_at = wake_at.min(next_deadline);
            }
        }

        drop(shared); // A sleeping thread must not keep the endpoint alive.
        labrt::sleep((wake_at - labrt::now()).max(DEADLINE_CHECK_MIN));
    }
}

/// Sends this server's introduction again whenever it changes, until the endpoint stops.
fn watch_introduction(endpoint: &Weak<Shared>) {
    while let Some(shared) = endpoint.upgrade()
        && !shared.incoming.is_stopped()
    {
        shared.introduce_again();
        drop(shared);
        labrt::sleep(INTRODUCTION_POLL_INTERVAL);
    }
}
