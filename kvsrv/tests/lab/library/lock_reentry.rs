//! The holder of a lock acquires it again.
//!
//! This crate's lock belongs to an object rather than to a call, and documents that such an
//! `acquire` returns immediately. The lab does not require that, so handouts leave the test out.

use std::time::Duration;

use kvsrv::Lock;
use tester::{assert_eq, lab_test};

use crate::harness::{Network, set_up};

/// Far more than an `acquire` needs unless it waits. The limit turns a hang into a clear failure.
const ACQUIRE_LIMIT: Duration = Duration::from_secs(10);

/// Catches: a lock that takes any holder for another client, and waits for a release for ever.
#[test]
fn the_holder_does_not_wait_for_itself() {
    lab_test!(|| {
        let harness = set_up("Test: the holder acquires again", Network::Reliable);
        let lock = Lock::new(harness.make_clerk(), "l");
        let acquire = || lock.acquire_until(labrt::now() + ACQUIRE_LIMIT);

        assert_eq!(acquire(), Ok(()), "a lock that nobody holds");
        assert_eq!(acquire(), Ok(()), "a lock that this client holds already");
        harness.cleanup();
    });
}
