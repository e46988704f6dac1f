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
use kvsrv::{Lock, NotHeld};
use labrt::{Instant, JoinHandle};
use tester::kv::{KvHarness, TestClerk};
use tester::{Facts, run_time};

use crate::harness::node_name;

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
    let holder_node = node_name(holder_clerk.clerk.client());
    let successor_node = node_name(successor_clerk.client());

    // The holder releases the lock while the successor waits for it.
    let lock = Lock::new(holder_clerk.clone(), LOCK_NAME);
    lock.acquire();
    let acquired_at = run_time();
    let successor = tester::spawn(move || run_successor(successor_clerk));
    holder_clerk.loses_next_reply.store(true, Ordering::SeqCst);
    let release_called_at = run_time();
    let released = lock.release();

    // Both releases must succeed. The report of either failure begins with these steps.
    let acquisition = format!("{holder_node} has acquired the lock {LOCK_NAME}");
    let story = Facts::default()
        .nodes([&holder_node, &successor_node])
        .step(acquired_at, [&holder_node], acquisition)
        .step(release_called_at, [&holder_node], format!("{holder_node} calls release"));
    check_releases(story, released, successor, &successor_node);
}

/// Checks the result of the first holder's `release`, and then waits for that of its successor.
fn check_releases(
    story: Facts,
    released: Result<(), NotHeld>,
    successor: JoinHandle<Turn>,
    successor_node: &str,
) {
    if let Err(error) = released {
        story.fatal(format!(
            "the holder of the lock {LOCK_NAME} calls release, and gets {error:?}\n\
             hint: if its Put returns ErrMaybe, another client may hold the lock by then"
        ));
    }

    let turn = KvHarness::join(successor);
    if let Err(error) = turn.released {
        let acquisition = format!("{successor_node} acquires the lock");
        story.step(turn.acquired_at, [successor_node], acquisition).fatal(format!(
            "the next holder of the lock {LOCK_NAME} calls release, and gets {error:?}\n\
             hint: after ErrMaybe, has the first holder's release freed the lock again?"
        ));
    }
}

/// How the successor's turn at the lock went.
struct Turn {
    acquired_at: Duration,
    released: Result<(), NotHeld>,
}

/// Acquires the lock, and holds it until well after the first holder has got its `ErrMaybe`.
fn run_successor(clerk: TestClerk) -> Turn {
    let lock = Lock::new(clerk, LOCK_NAME);
    lock.acquire();
    let acquired_at = run_time();
    labrt::sleep(2 * REPLY_TIMEOUT);
    Turn { acquired_at, released: lock.release() }
}
