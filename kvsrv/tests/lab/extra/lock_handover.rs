//! Another client acquires the lock before `release` has learnt that its Put took effect.
//!
//! ```text
//!   holder      release: Put ── reply lost ────────── ErrMaybe ── must return Ok
//!   successor                  acquire returns ─────────────────────────────── must still hold it
//! ```

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use kvapi::{Clerk, Error, Version};
use kvsrv::NotHeld;
use labrt::Instant;
use tester::kv::{KvHarness, TestClerk};

use crate::harness::logged_lock::{LoggedLock, latest_calls};

/// A name that the test which calls this scenario does not use for its own locks.
const LOCK_NAME: &str = "c";
/// How long a clerk waits for a lost reply. The other client acquires the lock meanwhile.
const REPLY_TIMEOUT: Duration = Duration::from_millis(500);

/// A clerk that can act as if the reply to a successful Put were lost, and its retry rejected.
#[derive(Clone)]
struct LossyClerk {
    clerk: TestClerk,
    loses_next_reply: Arc<AtomicBool>,
}

impl Clerk for LossyClerk {
    fn get_until(&self, deadline: Instant, key: &str) -> Result<(String, Version), Error> {
        self.clerk.get_until(deadline, key)
    }

    fn put_until(
        &self,
        deadline: Instant,
        key: &str,
        value: &str,
        version: Version,
    ) -> Result<(), Error> {
        self.clerk.put_until(deadline, key, value, version)?;
        if self.loses_next_reply.swap(false, Ordering::SeqCst) {
            labrt::sleep(REPLY_TIMEOUT);
            return Err(Error::Maybe);
        }
        Ok(())
    }
}

/// Catches: a `release` that, after `Error::Maybe`, takes another holder for a sign that this
/// object never held the lock, and one that frees the lock of that holder.
pub fn release_with_a_lost_reply(harness: &KvHarness) {
    // Any other loss could delay the successor until `release` has returned.
    harness.cluster().set_reliable(true);
    let holder_clerk = LossyClerk { clerk: harness.make_clerk(), loses_next_reply: Arc::default() };
    let successor_clerk = harness.make_clerk();

    // The holder releases the lock while the successor waits for it.
    let lock = LoggedLock::with_clerk(holder_clerk.clone(), holder_clerk.clerk.client(), LOCK_NAME);
    lock.acquire();
    let successor = tester::spawn(move || run_successor(&successor_clerk));
    holder_clerk.loses_next_reply.store(true, Ordering::SeqCst);

    // Both releases must succeed.
    if let Err(error) = lock.release() {
        latest_calls(LOCK_NAME).fatal(format!(
            "the holder of the lock {LOCK_NAME} has called release, and got {error:?}\n\
             hint: if its Put returns ErrMaybe, another client may hold the lock by then"
        ));
    }
    if let Err(error) = KvHarness::join(successor) {
        latest_calls(LOCK_NAME).fatal(format!(
            "the next holder of the lock {LOCK_NAME} has called release, and got {error:?}\n\
             hint: after ErrMaybe, has the first holder's release freed the lock again?"
        ));
    }
}

/// Acquires the lock, and holds it until well after the first holder has got its `ErrMaybe`.
/// Returns the result of its `release`.
fn run_successor(clerk: &TestClerk) -> Result<(), NotHeld> {
    let lock = LoggedLock::new(clerk, LOCK_NAME);
    lock.acquire();
    labrt::sleep(2 * REPLY_TIMEOUT);
    lock.release()
}
