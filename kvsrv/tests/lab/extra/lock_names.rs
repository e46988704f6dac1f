//! Locks with names, as the course has them since 2026.
//!
//! Locks with the same name exclude each other. Locks with different names are independent, even if
//! they share a clerk, and each keeps its state under the key that is its name.

use std::time::Duration;

use kvapi::{Clerk as _, Error};
use kvsrv::NotAcquired;
use tester::kv::TestClerk;
use tester::{fatal, lab_test};

use super::lock_handover::release_with_a_lost_reply;
use crate::harness::logged_lock::{LoggedLock, check_result, latest_calls};
use crate::harness::{Network, set_up};

/// Far more than a free lock needs, even on an unreliable network.
const ACQUIRE_LIMIT: Duration = Duration::from_secs(10);
/// For how long a rival tries to get a lock that is held. That is usually enough to get a free one.
const RIVAL_TIME: Duration = Duration::from_millis(300);

/// One client acquires and releases two locks in turn, and then the first one with a new object.
#[test]
fn reliable_basic_2() {
    lab_test!(|| {
        let harness = set_up("Test: acquire and release", Network::Reliable);
        let clerk = harness.make_clerk();
        let rival = harness.make_clerk();

        for name in ["a", "b", "a"] {
            let lock = NamedLock::new(&clerk, name, Network::Reliable);
            lock.acquire_while_holding("no lock");
            lock.check_excludes(&rival);
            lock.release();
        }
        harness.cleanup();
    });
}

#[test]
fn reliable_nested_2() {
    lab_test!(|| hold_two_locks(Network::Reliable));
}

#[test]
fn unreliable_nested_2() {
    lab_test!(|| hold_two_locks(Network::Unreliable));
}

/// One clerk holds two locks, and the release of either one leaves the other one held. On an
/// unreliable network, the test ends with a release whose reply is certain to be lost.
fn hold_two_locks(network: Network) {
    let harness = set_up("Test: one client, two locks", network);
    let clerk = harness.make_clerk();
    let rival = harness.make_clerk();
    let lock_a = NamedLock::new(&clerk, "a", network);
    let lock_b = NamedLock::new(&clerk, "b", network);

    let a_first = [&lock_a, &lock_b];
    let b_first = [&lock_b, &lock_a];
    for release_order in [a_first, b_first, b_first, a_first] {
        lock_a.acquire_while_holding("no lock");
        lock_b.acquire_while_holding("the lock a");
        for lock in release_order {
            lock.check_excludes(&rival);
            lock.release();
        }
    }

    lock_a.check_key_exists(&rival);
    lock_b.check_key_exists(&rival);
    if network == Network::Unreliable {
        release_with_a_lost_reply(&harness);
    }
    harness.cleanup();
}

/// The solution's lock together with its name. Each method fails the test if the lock misbehaves.
pub struct NamedLock {
    name: &'static str,
    lock: LoggedLock,
    clerk: TestClerk,
    network: Network,
}

impl NamedLock {
    pub fn new(clerk: &TestClerk, name: &'static str, network: Network) -> NamedLock {
        NamedLock { name, lock: LoggedLock::new(clerk, name), clerk: clerk.clone(), network }
    }

    /// Acquires the lock, which must be free. `other_locks` tells the report what else is held.
    #[track_caller]
    pub fn acquire_while_holding(&self, other_locks: &str) {
        if self.lock.acquire_until(labrt::now() + ACQUIRE_LIMIT).is_ok() {
            return;
        }

        // A Put returns ErrMaybe only after a lost message.
        let hint = if self.network == Network::Unreliable && self.key_was_written() {
            "\nhint: who wrote the holder into its key? A Put that returns ErrMaybe may have taken \
             effect"
        } else {
            ""
        };
        latest_calls(self.name).fatal(format!(
            "by the results of acquire and release, the lock {} is free, but `acquire_until` fails \
             with a deadline in {} s, while {other_locks} is held{hint}",
            self.name,
            ACQUIRE_LIMIT.as_secs()
        ));
    }

    /// Whether a Get finds the lock's key. If not, there is no evidence that it names a holder.
    fn key_was_written(&self) -> bool {
        self.clerk.get_until(labrt::now() + ACQUIRE_LIMIT, self.name).is_ok()
    }

    #[track_caller]
    fn release(&self) {
        let context = format!("the release of the lock {}", self.name);
        check_result(self.name, self.lock.release(), Ok(()), &context);
    }

    /// Checks that another client cannot acquire a lock with the same name.
    #[track_caller]
    fn check_excludes(&self, rival: &TestClerk) {
        let rival_lock = LoggedLock::new(rival, self.name);
        let result = rival_lock.acquire_until(labrt::now() + RIVAL_TIME);
        let context = format!("two clients acquired the lock {}", self.name);
        check_result(self.name, result, Err(NotAcquired), &context);
    }

    /// Checks that a lock which has been held has written its key. Catches: a lock whose key is its
    /// name with a prefix or a suffix.
    fn check_key_exists(&self, clerk: &TestClerk) {
        let name = self.name;
        if clerk.get(name) == Err(Error::NoKey) {
            fatal!(
                "the lock {name} has been held, but the key {name} does not exist; this breaks the \
                 rule \"a lock writes only the key that is its name\""
            );
        }
    }
}
