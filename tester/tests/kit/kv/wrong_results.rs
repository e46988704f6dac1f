//! Which failures of a key/value test violate safety: only those in which a result is false.

use kvapi::{Clerk, Error, Version};
use labrt::Instant;
use tester::kv::{ClientResult, KvHarness, check_result};

use crate::service::{Delivery, Flaw, kv_cluster};
use crate::support::simulate;

/// A clerk that stores nothing, and always gives the same results.
#[derive(Clone)]
struct Scripted {
    get: Result<(String, Version), Error>,
    put: Result<(), Error>,
}

impl Clerk for Scripted {
    fn get_until(&self, _: Instant, _key: &str) -> Result<(String, Version), Error> {
        self.get.clone()
    }

    fn put_until(&self, _: Instant, _key: &str, _value: &str, _: Version) -> Result<(), Error> {
        self.put
    }
}

/// Runs `body`, which must fail, and returns whether it has violated safety.
fn is_unsafe(clerk: Scripted, body: fn(&KvHarness)) -> bool {
    let outcome = simulate(move || {
        let clerk = clerk.clone();
        let cluster = kv_cluster(Delivery::Reliable, Flaw::None);
        let random_keys = false;
        body(&KvHarness::new(cluster, move |_, _| clerk.clone(), random_keys));
    });
    assert!(!outcome.verdict.is_pass());
    outcome.broke_safety()
}

fn put_and_check_get(harness: &KvHarness) {
    let clerk = harness.make_clerk();
    let _ = harness.put(&clerk, "k", "v", Version::ZERO);
    harness.check_get(&clerk, "k", "v", Version::new(1));
}

fn put_and_check_history(harness: &KvHarness) {
    let clerk = harness.make_clerk();
    let _ = harness.put(&clerk, "k", "v", Version::ZERO);
    let _ = harness.get(&clerk, "k");
    harness.check_porcupine();
}

#[test]
fn a_false_answer_violates_safety() {
    for get in [Err(Error::NoKey), Ok(("other".to_owned(), Version::new(1)))] {
        for body in [put_and_check_get, put_and_check_history] {
            assert!(is_unsafe(Scripted { get: get.clone(), put: Ok(()) }, body), "{get:?}");
        }
    }
}

#[test]
fn an_error_that_claims_nothing_does_not() {
    for error in [Error::WrongLeader, Error::WrongGroup, Error::Maybe, Error::TimedOut] {
        let clerk = Scripted { get: Err(error), put: Ok(()) };
        assert!(!is_unsafe(clerk, put_and_check_get), "{error}");
    }
}

/// The tests and the checker expect the key to exist, but the clerk has never said so.
#[test]
fn a_put_that_gives_up_with_maybe_need_have_no_effect() {
    for body in [put_and_check_get, put_and_check_history] {
        assert!(!is_unsafe(Scripted { get: Err(Error::NoKey), put: Err(Error::Maybe) }, body));
    }

    let get = Ok(("other".to_owned(), Version::new(1)));
    assert!(is_unsafe(Scripted { get, put: Err(Error::Maybe) }, put_and_check_history));
}

#[test]
fn a_count_of_puts_violates_safety_only_if_no_maybe_explains_it() {
    fn check_count(harness: &KvHarness, result: ClientResult) {
        // The Puts that `result` counts are made up, so the history lacks them.
        harness.leave_unchecked("k");
        let is_reliable = true;
        let mut total = ClientResult::default();
        harness.check_put_concurrent(
            &harness.make_clerk(),
            "k",
            &[result],
            &mut total,
            is_reliable,
        );
    }

    let get = Ok((r#"{"Id":0,"V":1}"#.to_owned(), Version::new(2)));
    let clerk = Scripted { get, put: Ok(()) };
    assert!(is_unsafe(clerk.clone(), |harness| check_count(
        harness,
        ClientResult { ok: 3, maybe: 0 }
    )));
    assert!(!is_unsafe(clerk, |harness| check_count(harness, ClientResult { ok: 1, maybe: 1 })));
}

#[test]
fn an_unexpected_result_violates_safety_only_if_it_is_an_answer() {
    let breaks_safety =
        |error| simulate(move || check_result("Put", Err(error), Ok(()))).broke_safety();
    assert!(breaks_safety(Error::Version));
    assert!(!breaks_safety(Error::Maybe));
}

#[test]
fn a_wrong_answer_violates_safety_although_a_timeout_ends_the_test() {
    fn get_and_time_out(harness: &KvHarness) {
        let clerk = harness.make_clerk();
        let _ = harness.get(&clerk, "k");
        let _ = harness.put(&clerk, "other", "v", Version::ZERO);
    }

    let put = Err(Error::TimedOut);
    let never_written = Ok(("v".to_owned(), Version::new(1)));
    assert!(is_unsafe(Scripted { get: never_written, put }, get_and_time_out));
    assert!(!is_unsafe(Scripted { get: Err(Error::NoKey), put }, get_and_time_out));
}

/// No history contradicts such a clerk, so only the call itself can fail the test.
#[test]
fn a_clerk_that_refuses_every_put_fails_without_violating_safety() {
    for error in [Error::TimedOut, Error::TooLarge] {
        let clerk = Scripted { get: Err(Error::NoKey), put: Err(error) };
        assert!(!is_unsafe(clerk, put_and_check_history), "{error}");
    }
}
