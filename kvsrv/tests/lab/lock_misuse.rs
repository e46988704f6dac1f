//! Errors of the lock for invalid calls: a `release` by a client that does not hold the lock must
//! return `NotHeld`, and leave the lock with its holder.

use std::time::Duration;

use kvsrv::NotHeld;
use tester::lab_test;

use crate::harness::logged_lock::{LoggedLock, check_result};
use crate::harness::{Network, set_up};

const LOCK_NAME: &str = "l";

/// Far more than a free lock needs. The limit only turns a hang into a clear failure.
const ACQUIRE_LIMIT: Duration = Duration::from_secs(10);

/// A release fails before the lock is acquired, while another client holds it, and when repeated.
#[test]
fn only_the_holder_releases_2() {
    lab_test!(|| {
        let harness = set_up("Test: lock misuse", Network::Reliable);
        let first = LoggedLock::new(&harness.make_clerk(), LOCK_NAME);
        let second = LoggedLock::new(&harness.make_clerk(), LOCK_NAME);

        // The lock's key does not even exist yet.
        check_result(LOCK_NAME, first.release(), Err(NotHeld), "release of an unused lock");

        // The other client's attempt must leave the lock with its holder, who releases it once.
        let deadline = labrt::now() + ACQUIRE_LIMIT;
        check_result(LOCK_NAME, first.acquire_until(deadline), Ok(()), "a lock that nobody holds");
        check_result(
            LOCK_NAME,
            second.release(),
            Err(NotHeld),
            "release while another client holds the lock",
        );
        check_result(LOCK_NAME, first.release(), Ok(()), "release by the holder of the lock");
        check_result(LOCK_NAME, first.release(), Err(NotHeld), "a second release of the lock");

        // This returns only if the failed calls have left the lock usable.
        second.acquire();
        harness.cleanup();
    });
}
