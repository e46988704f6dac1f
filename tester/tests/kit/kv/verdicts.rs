//! Verdicts of the linearizability check on hand-written histories of one versioned key.
//!
//! An absent key has version 0. A Put names the version that it replaces, and succeeds only if that
//! is the current one. So after `put("a", 0)`, the only legal read is `get("a", 1)`.

use std::assert_matches;
use std::ops::Range;

use kvapi::{Error, Version};
use labrt::Instant;
use tester::kv::{Answer, Legality, Op, Request, judge_history};

/// A request and its answer.
struct Call {
    request: Request,
    answer: Answer,
}

impl Call {
    fn failing_with(self, error: Error) -> Call {
        Call { answer: Answer::Failed(error), ..self }
    }

    /// This call as an operation of `client`, from its call to its return in nanoseconds.
    fn by(&self, client: i64, time: Range<u64>) -> Op {
        Op {
            client,
            request: self.request.clone(),
            call: Instant::from_nanos(time.start),
            returned: Some((Instant::from_nanos(time.end), self.answer.clone())),
        }
    }
}

/// A Get that returns this value and version.
fn get(value: &str, version: u64) -> Call {
    let answer = Answer::Value(value.to_owned(), Version::new(version));
    Call { request: Request::Get { key: "k".to_owned() }, answer }
}

fn get_of_absent_key() -> Call {
    get("", 0).failing_with(Error::NoKey)
}

/// A Put that replaces this version, and succeeds.
fn put(value: &str, version: u64) -> Call {
    let version = Version::new(version);
    let request = Request::Put { key: "k".to_owned(), value: value.to_owned(), version };
    Call { request, answer: Answer::Done }
}

/// The verdict on one client that makes these calls one after the other.
fn judge_sequence(calls: &[Call]) -> Legality {
    let starts = (0..).step_by(10);
    let ops: Vec<Op> =
        starts.zip(calls).map(|(start, call)| call.by(0, start..start + 5)).collect();
    judge_history(&ops)
}

#[track_caller]
fn assert_legal(calls: &[Call]) {
    assert_eq!(judge_sequence(calls), Legality::Legal);
}

#[track_caller]
fn assert_illegal(calls: &[Call]) {
    assert_matches!(judge_sequence(calls), Legality::Illegal(_));
}

#[test]
fn a_key_exists_from_its_first_put_on() {
    assert_legal(&[put("a", 0), get("a", 1)]);
    assert_legal(&[get_of_absent_key(), put("a", 0)]);
    assert_illegal(&[put("a", 0), get_of_absent_key()]);
}

/// This is stricter than the course's model.
#[test]
fn a_get_must_return_the_right_version() {
    assert_illegal(&[put("a", 0), get("a", 2)]);
}

#[test]
fn a_put_with_the_right_version_is_not_rejected() {
    assert_illegal(&[put("a", 0), put("b", 1).failing_with(Error::Version)]);
    assert_illegal(&[put("a", 0).failing_with(Error::WrongLeader)]);
    assert_illegal(&[put("a", 0).failing_with(Error::Version), get("a", 1)]);
}

/// `ErrMaybe` leaves open only whether the version was right.
#[test]
fn an_uncertain_put_takes_effect_exactly_if_its_version_is_right() {
    assert_legal(&[put("a", 0), put("b", 1).failing_with(Error::Maybe), get("b", 2)]);
    assert_illegal(&[put("a", 0), put("b", 1).failing_with(Error::Maybe), get("a", 1)]);
    assert_legal(&[put("a", 0), put("b", 0).failing_with(Error::Maybe), get("a", 1)]);
}

/// A history that cannot be checked is undecided, never legal.
#[test]
fn a_client_that_overlaps_itself_is_undecided() {
    let ops = [put("a", 0).by(3, 0..10), get("a", 1).by(3, 5..15)];
    assert_matches!(judge_history(&ops), Legality::Undecided(_));
}

/// A put that never returned may have taken effect at any time since its call, or not at all.
#[test]
fn an_open_put_may_have_taken_effect() {
    let open_put = Op { returned: None, ..put("a", 0).by(1, 0..1) };
    for later_get in [get("a", 1), get_of_absent_key()] {
        let ops = [open_put.clone(), later_get.by(0, 1_000..1_001)];
        assert_eq!(judge_history(&ops), Legality::Legal);
    }
}
