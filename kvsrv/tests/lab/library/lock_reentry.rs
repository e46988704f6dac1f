//! The holder of a lock acquires it again.

use std::time::Duration;

use kvsrv::Lock;
use tester::{assert_eq, lab_test};

use crate::harness::set_up;

/// Our lock guarantees that its holder can acquire it again. The lab does not require it.
#[test]
fn the_holder_does_not_wait_for_itself() {
    lab_test!(|| {
        let h = set_up("Test: the holder acquires again", true);
        let lock = Lock::new(h.make_clerk(), "l");
        let acquire = || lock.acquire_until(labrt::now() + Duration::from_secs(10));
        assert_eq!(acquire(), Ok(()), "a lock that nobody holds");
        assert_eq!(acquire(), Ok(()), "a lock that this client holds already");
        h.cleanup();
    });
}
