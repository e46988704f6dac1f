//! Locks with names, as the course has them since 2026.

use std::time::Duration;

use kvapi::{Clerk as _, Error};
use kvsrv::{Lock, NotAcquired};
use tester::kv::TestClerk;
use tester::{assert_eq, fatal, lab_test};

use super::lock_handover::release_with_a_lost_reply;
use crate::harness::set_up;

/// Acquires the lock of this name, which is free.
#[track_caller]
fn acquire(lock: &Lock<TestClerk>, name: &str, held: &str) {
    if lock.acquire_until(labrt::now() + Duration::from_secs(10)).is_err() {
        fatal!(
            "by the results of acquire and release, the lock {name} is free, but \
             `acquire_until` fails with a deadline in 10 s, while {held} is held\n\
             hint: who wrote the holder into its key? A Put that returns ErrMaybe may have taken \
             effect"
        );
    }
}

/// Another client waits in vain for the lock of this name.
#[track_caller]
fn check_held(other: &TestClerk, name: &str) {
    let lock = Lock::new(other.clone(), name);
    let outcome = lock.acquire_until(labrt::now() + Duration::from_millis(300));
    assert_eq!(outcome, Err(NotAcquired), "two clients acquired the lock {name}");
}

/// One client acquires and releases two locks in turn.
#[test]
fn reliable_basic_2() {
    lab_test!(|| {
        let h = set_up("Test: acquire and release", true);
        let (clerk, other) = (h.make_clerk(), h.make_clerk());
        for name in ["a", "b", "a"] {
            let lock = Lock::new(clerk.clone(), name);
            acquire(&lock, name, "no lock");
            check_held(&other, name);
            assert_eq!(lock.release(), Ok(()), "the release of the lock {name}");
        }
        h.cleanup();
    });
}

/// One clerk holds two locks, and the release of either one leaves the other one held. On an
/// unreliable network, the test ends with a release whose reply is certain to be lost.
fn nested(reliable: bool) {
    let h = set_up("Test: one client, two locks", reliable);
    let (clerk, other) = (h.make_clerk(), h.make_clerk());
    let locks = ["a", "b"].map(|name| (name, Lock::new(clerk.clone(), name)));
    for first in [0, 1, 1, 0] {
        acquire(&locks[0].1, "a", "no lock");
        acquire(&locks[1].1, "b", "the lock a");
        for (name, lock) in [&locks[first], &locks[1 - first]] {
            check_held(&other, name);
            assert_eq!(lock.release(), Ok(()), "the release of the lock {name}");
        }
    }
    // Catches: a lock whose key is its name with a prefix or a suffix.
    for (name, _) in &locks {
        if other.get(name) == Err(Error::NoKey) {
            fatal!(
                "the lock {name} has been held, but the key {name} does not exist; this breaks the \
                 rule \"a lock writes only the key that is its name\""
            );
        }
    }
    if !reliable {
        release_with_a_lost_reply(&h);
    }
    h.cleanup();
}

#[test]
fn reliable_nested_2() {
    lab_test!(|| nested(true));
}

#[test]
fn unreliable_nested_2() {
    lab_test!(|| nested(false));
}
