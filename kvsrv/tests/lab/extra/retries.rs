//! Answers that a retry does not make uncertain.

use kvapi::{Error, Version};
use tester::{assert_eq, lab_test};

use crate::harness::set_up_strict;

/// Keys are never deleted, so no copy of a Put can have changed a key that is still missing.
/// Catches: a clerk that turns every error of a retry into `Error::Maybe`. The Puts after that
/// succeed, and the witness catches a clerk that reports a successful retry as `Error::Maybe`.
#[test]
fn a_missing_key_is_reported_after_a_retry_2() {
    lab_test!(|| {
        let h = set_up_strict("Puts of a missing key", false);
        let ck = h.make_clerk();
        for _ in 0..40 {
            let outcome = h.put_json(&ck, "k", &0, Version::new(1));
            assert_eq!(outcome, Err(Error::NoKey), "a Put at version 1 of a missing key");
        }
        for version in 0..60 {
            let _ = h.put_json(&ck, "k", &version, Version::new(version));
        }
        h.cleanup();
    });
}
