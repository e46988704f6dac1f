//! A clerk reports what has happened, and nothing else: it neither doubts an outcome that is
//! certain, nor presents a failure as an answer.

use std::sync::Arc;
use std::time::Duration;

use kvapi::append::Clerk as _;
use kvapi::{Clerk as _, Error, Version};
use kvraft::{append, versioned};
use labrpc::{Answer, ClientEnd, Failure, Request, Transport};
use tester::{Cluster, TestOptions, assert_eq, lab_test};

use crate::harness::Servers;

/// The ends from a new client to all servers.
fn new_ends(cluster: &Cluster) -> Vec<ClientEnd> {
    cluster.make_client().ends_to(&cluster.group(0).server_names())
}

/// Passes on replies without their refusals, which is how a server of an earlier release answers.
struct WithoutRefusals {
    end: ClientEnd,
}

impl Transport for WithoutRefusals {
    fn send(&self, request: Request, answer: Answer) {
        self.end.forward(request, Answer::from_fn(|reply| answer.give(reply)));
    }
}

/// A follower attaches a refusal to its reply, which promises that the Put had no effect. So the
/// leader's `ErrVersion` is certain although the clerk has retried, unless that refusal is missing.
#[test]
fn a_follower_causes_no_maybe_unless_its_reply_is_ambiguous() {
    lab_test!(TestOptions::default().without_pauses(), || {
        let (harness, replicas) = Servers::new(5).start_versioned("Test: a wrong version");
        let put = |ends| versioned::Clerk::new(ends).unwrap().put("k", "v", Version::ZERO);
        assert_eq!(put(new_ends(harness.cluster())), Ok(()));

        // The key now exists, so the same Put must fail, whichever server it reaches first.
        for first in 0..5 {
            let mut ends = new_ends(harness.cluster());
            ends.rotate_left(first);

            assert_eq!(put(ends.clone()), Err(Error::Version), "beginning with S{first}");

            let drop_refusals = |end| ClientEnd::new(Arc::new(WithoutRefusals { end }));
            let expected = if first == replicas.leader() { Error::Version } else { Error::Maybe };
            assert_eq!(put(ends.into_iter().map(drop_refusals).collect()), Err(expected));
        }
        harness.cluster().end();
    });
}

/// Both services call themselves `KVServer`, but their replies to a Get differ.
#[test]
fn the_reply_of_another_service_is_no_answer() {
    lab_test!(|| {
        let (harness, _) = Servers::new(3).start_versioned("Test: another service");
        let writer = versioned::Clerk::new(new_ends(harness.cluster())).unwrap();
        let _ = writer.put("k", "a", Version::ZERO);

        let reader = append::Clerk::new(new_ends(harness.cluster())).unwrap();
        let deadline = labrt::now() + Duration::from_secs(1);
        assert_eq!(reader.get_until(deadline, "k"), Err(Error::TimedOut));
        assert_eq!(reader.last_error().map(|error| error.failure()), Some(Failure::Reply));
        harness.cluster().end();
    });
}

/// `get` cannot return an error, so it retries. It may return the empty string only for a key that
/// is too long to exist.
#[test]
fn get_does_not_turn_an_error_into_the_empty_string() {
    /// Returns its results from last to first.
    struct Scripted {
        results: labrt::Mutex<Vec<Result<String, Error>>>,
    }

    impl kvapi::append::Clerk for Scripted {
        fn get_until(&self, _: labrt::Instant, _: &str) -> Result<String, Error> {
            self.results.lock().pop().expect("the script has ended")
        }

        fn put_until(&self, _: labrt::Instant, _: &str, _: &str) -> Result<(), Error> {
            Err(Error::TimedOut)
        }

        fn append_until(&self, _: labrt::Instant, _: &str, _: &str) -> Result<(), Error> {
            Err(Error::TimedOut)
        }
    }

    let script = vec![Err(Error::TooLarge), Ok("a".to_owned()), Err(Error::TooLarge)];
    let clerk = Scripted { results: labrt::Mutex::new(script) };

    // The first call retries after its error. The second accepts it, because its key is too long.
    assert_eq!(clerk.get("k"), "a");
    assert_eq!(clerk.get(&"k".repeat(kvapi::MAX_KEY_BYTES + 1)), "");
}
