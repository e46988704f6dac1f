//! Another client acquires the lock before `release` has learnt that its Put took effect.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use kvapi::{Clerk, Error, Version};
use kvsrv::Lock;
use labrt::Instant;
use tester::kv::{KvHarness, TestClerk};
use tester::{Facts, run_time};

const NAME: &str = "c";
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
pub fn release_with_a_lost_reply(h: &KvHarness) {
    // Any other loss could delay the second client until `release` has returned.
    h.cluster().set_reliable(true);
    let (clerk, other) = (h.make_clerk(), h.make_clerk());
    let [first, second] = [&clerk, &other].map(|it| format!("client-{}", it.client().number()));
    let loses_next_reply = Arc::new(AtomicBool::new(false));
    let lossy = LossyClerk { clerk, loses_next_reply: Arc::clone(&loses_next_reply) };
    let lock = Lock::new(lossy, NAME);
    lock.acquire();
    let acquired_at = run_time();
    let successor = tester::spawn(move || {
        let lock = Lock::new(other, NAME);
        lock.acquire();
        let acquired_at = run_time();
        labrt::sleep(2 * REPLY_TIMEOUT);
        (acquired_at, lock.release())
    });
    loses_next_reply.store(true, Ordering::SeqCst);
    let (called_at, released) = (run_time(), lock.release());
    let facts = Facts::default()
        .nodes([&first, &second])
        .step(acquired_at, [&first], format!("{first} has acquired the lock {NAME}"))
        .step(called_at, [&first], format!("{first} calls release"));
    if let Err(error) = released {
        facts.fatal(format!(
            "the holder of the lock {NAME} calls release, and gets {error:?}\n\
             hint: if its Put returns ErrMaybe, another client may hold the lock by then"
        ));
    }
    if let (acquired_at, Err(error)) = KvHarness::join(successor) {
        let facts = facts.step(acquired_at, [&second], format!("{second} acquires the lock"));
        facts.fatal(format!(
            "the next holder of the lock {NAME} calls release, and gets {error:?}\n\
             hint: after ErrMaybe, has the first holder's release freed the lock again?"
        ));
    }
}
