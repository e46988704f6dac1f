//! `acquire_until` gives up while its Put is still in the network.
//!
//! This crate's `release` makes sure that such a Put cannot take the lock afterwards. The lab does
//! not require that, so handouts leave these tests out.

use std::time::Duration;

use kvapi::{Clerk as _, Version};
use kvsrv::{Lock, NotAcquired, NotHeld};
use labrpc::LinkFaults;
use tester::kv::{KvHarness, TestClerk};
use tester::{TestOptions, assert_eq, lab_test};

use crate::harness::{Network, set_up};

const LOCK_NAME: &str = "l";
/// The time for which each message of the abandoned attempt is in the network.
const LATENCY: Duration = Duration::from_millis(40);
/// Far more than a free lock needs, even on an unreliable network.
const ACQUIRE_LIMIT: Duration = Duration::from_secs(10);

/// Returns an object whose `acquire_until` has just timed out, while its Put is on its way.
fn abandon_a_put(harness: &KvHarness) -> Lock<TestClerk> {
    tester::verdicts::require_simulator("time a Put in flight");
    let clerk = harness.make_clerk();
    let lock = Lock::new(clerk.clone(), LOCK_NAME);

    // The Get takes a round trip, and the Put has gone a quarter of its way at the deadline.
    clerk.client().set_links(&LinkFaults { latency: LATENCY, ..LinkFaults::default() });
    let deadline = labrt::now() + 2 * LATENCY + LATENCY / 4;
    assert_eq!(lock.acquire_until(deadline), Err(NotAcquired));
    clerk.client().set_links(&LinkFaults::default());
    lock
}

/// Checks that a new client can take the lock once all delayed messages have arrived.
#[track_caller]
fn check_lock_is_free(harness: &KvHarness) {
    labrt::sleep(Duration::from_secs(1));
    let lock = Lock::new(harness.make_clerk(), LOCK_NAME);
    assert_eq!(lock.acquire_until(labrt::now() + ACQUIRE_LIMIT), Ok(()), "an orphaned lock");
    assert_eq!(lock.release(), Ok(()));
}

#[test]
fn a_put_that_arrives_after_release_does_not_take_the_lock() {
    lab_test!(TestOptions::default().without_pauses(), || {
        let harness = set_up("Test: release overtakes a Put", Network::Reliable);
        for key in ["absent", "present"] {
            assert_eq!(abandon_a_put(&harness).release(), Err(NotHeld), "the key is {key}");
            check_lock_is_free(&harness);
        }
        harness.cleanup();
    });
}

#[test]
fn a_put_that_arrives_before_release_is_undone() {
    lab_test!(TestOptions::default().without_pauses(), || {
        let harness = set_up("Test: a late Put takes the lock", Network::Reliable);
        let lock = abandon_a_put(&harness);
        labrt::sleep(LATENCY);

        assert_eq!(lock.release(), Ok(()));
        check_lock_is_free(&harness);
        harness.cleanup();
    });
}

/// Catches: a `release` that writes a lock which another object holds, or writes without a reason.
#[test]
fn a_failed_release_writes_only_to_stop_a_late_put() {
    lab_test!(TestOptions::default().without_pauses(), || {
        let harness = set_up("Test: a rival overtakes a Put", Network::Reliable);
        let rival = Lock::new(harness.make_clerk(), LOCK_NAME);
        assert_eq!(rival.release(), Err(NotHeld));

        let lock = abandon_a_put(&harness);
        rival.acquire();
        assert_eq!(lock.release(), Err(NotHeld));
        assert_eq!(rival.release(), Ok(()));
        assert_eq!(lock.release(), Err(NotHeld));

        // The only writes are those with which the rival has acquired and released the lock.
        assert_eq!(harness.make_clerk().get(LOCK_NAME), Ok((String::new(), Version::new(2))));
        harness.cleanup();
    });
}

/// Clients compete with short deadlines. Each attempt has a new object, which calls `release`.
fn compete_with_deadlines() {
    const CLIENTS: usize = 5;
    const RUN_TIME: Duration = Duration::from_secs(60);
    const TIMEOUT: Duration = Duration::from_millis(300);
    const HOLD_TIME: Duration = Duration::from_millis(100);

    let harness = set_up("Test: lock clients that give up", Network::Unreliable);
    let end = labrt::now() + RUN_TIME;
    harness.spawn_clients_and_wait(CLIENTS, RUN_TIME, move |_, clerk, _| {
        while labrt::now() < end {
            let lock = Lock::new(clerk.clone(), LOCK_NAME);
            if lock.acquire_until(labrt::now() + TIMEOUT).is_ok() {
                labrt::sleep(HOLD_TIME);
                assert_eq!(lock.release(), Ok(()), "the holder has lost the lock");
            } else {
                let _ = lock.release();
            }
        }
    });

    check_lock_is_free(&harness);
    harness.cleanup();
}

#[test]
fn clients_that_give_up_never_orphan_the_lock() {
    lab_test!(|| {
        tester::verdicts::require_simulator("run for a minute in no time");
        compete_with_deadlines();
    });
}
