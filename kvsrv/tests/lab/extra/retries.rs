//! When a clerk retries, and which answers a retry does not make uncertain.

use std::time::Duration;

use kvapi::{Clerk as _, Error, Version};
use labrpc::LinkFaults;
use tester::{TestOptions, assert_eq, lab_test};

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

/// Each request fails after 500 ms, so a clerk that pauses for 100 ms sends 16 in 10 s. The test
/// allows twice that pause. Catches: a pause that keeps growing.
#[test]
fn a_clerk_pauses_only_briefly_2() {
    lab_test!(TestOptions::default().without_pauses(), || {
        tester::require_simulator("time a clerk's pauses");
        let h = set_up_strict("many retries in a row", true);
        let (ck, server) = (h.make_clerk(), h.cluster().group(0));
        let [latency, timeout] = [300, 500].map(Duration::from_millis);
        ck.client().set_links(&LinkFaults {
            latency,
            patience: Some(timeout),
            ..Default::default()
        });
        for method in ["Get", "Put"] {
            let (before, deadline) = (server.rpc_count(0), labrt::now() + 20 * timeout);
            let result = match method {
                "Get" => ck.get_until(deadline, "k").map(drop),
                _ => ck.put_until(deadline, "k", "v", Version::ZERO),
            };
            assert_eq!(result, Err(Error::TimedOut), "a {method} that gets no reply");
            labrt::sleep(timeout); // for the last request to arrive
            let sent = server.rpc_count(0) - before;
            assert!(
                sent >= 14,
                "a {method} has sent only {sent} requests in 10 s, although each failed within \
                 500 ms; this breaks the rule \"a clerk pauses for at most 100 ms before a retry\""
            );
        }
        h.cleanup();
    });
}
