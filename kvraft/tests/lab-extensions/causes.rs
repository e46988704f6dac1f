//! A clerk reports what has happened, and nothing else: it neither doubts an outcome that is
//! certain, nor presents a failure as an answer.
//!
//! If the retry of a Put is rejected, its first copy may have taken effect, so the clerk normally
//! has to report `ErrMaybe`. But a server can attach a *refusal* to its reply, which promises that
//! it did not execute the request. A copy that was refused is no reason for doubt.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use kvapi::append::Clerk as _;
use kvapi::{Clerk as _, Error, Version};
use kvraft::{append, versioned};
use labrpc::transport::{Answer, Request, Transport};
use labrpc::{ClientEnd, Failure};
use tester::{Cluster, TestOptions, assert_eq, lab_test};

use crate::harness::Servers;

/// Creates a client, and returns its connections to all servers.
fn new_ends(cluster: &Cluster) -> Vec<ClientEnd> {
    cluster.make_client().ends_to(&cluster.group(0).server_names())
}

/// Passes on replies without their refusals, as if the servers attached none.
struct WithoutRefusals {
    end: ClientEnd,
}

impl Transport for WithoutRefusals {
    fn send(&self, request: Request, answer: Answer) {
        // Unlike `from_fn_with_refusal`, `from_fn` receives only the reply itself.
        self.end.forward(request, Answer::from_fn(|reply| answer.give(reply)));
    }
}

/// A follower refuses a Put, so the leader's `ErrVersion` is certain although the clerk has
/// retried.
#[test]
fn a_follower_causes_no_maybe_unless_its_reply_is_ambiguous() {
    lab_test!(TestOptions::default().without_pauses(), || {
        let (harness, replicas) = Servers::new(5).start_versioned("Test: a wrong version");
        let put = |ends| versioned::Clerk::new(ends).unwrap().put("k", "v", Version::ZERO);
        assert_eq!(put(new_ends(harness.cluster())), Ok(()));

        // The key now exists, so the same Put must fail, whichever server it reaches first.
        for first in 0..harness.cluster().n() {
            let mut ends = new_ends(harness.cluster());
            ends.rotate_left(first);

            assert_eq!(put(ends.clone()), Err(Error::Version), "beginning with S{first}");

            // Without refusals, only a clerk that asks the leader first can be certain.
            let drop_refusals = |end| ClientEnd::new(Arc::new(WithoutRefusals { end }));
            let expected = if first == replicas.leader() { Error::Version } else { Error::Maybe };
            assert_eq!(put(ends.into_iter().map(drop_refusals).collect()), Err(expected));
        }
        harness.cluster().end();
    });
}

/// A clerk of the append service asks servers of the versioned service. Both services have the name
/// `KVServer`, so the Get is handled, but the clerk must not take the foreign reply for a value.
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
    /// A clerk whose Gets return these results, one after another.
    struct Scripted {
        results: labrt::Mutex<VecDeque<Result<String, Error>>>,
    }

    impl kvapi::append::Clerk for Scripted {
        fn get_until(&self, _: labrt::Instant, _: &str) -> Result<String, Error> {
            self.results.lock().pop_front().expect("the script has ended")
        }

        fn put_until(&self, _: labrt::Instant, _: &str, _: &str) -> Result<(), Error> {
            Err(Error::TimedOut)
        }

        fn append_until(&self, _: labrt::Instant, _: &str, _: &str) -> Result<(), Error> {
            Err(Error::TimedOut)
        }
    }

    let script = VecDeque::from([Err(Error::TooLarge), Ok("a".to_owned()), Err(Error::TooLarge)]);
    let clerk = Scripted { results: labrt::Mutex::new(script) };

    // The first call retries after its error. The second accepts it, because its key is too long.
    assert_eq!(clerk.get("k"), "a");
    assert_eq!(clerk.get(&"k".repeat(kvapi::MAX_KEY_BYTES + 1)), "");
}
