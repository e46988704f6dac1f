//! The online check, which gets a history event by event: its errors, its treatment of timeouts,
//! and its use of memory.
//!
//! The methods of [`Online`] take a client, the id of a call, and then its input or output. A call
//! ends with `returned`, with `unknown` after a timeout, or with `did_not_happen`. The check tracks
//! all possible *configurations*, each of which is a state together with the open calls that have
//! taken effect.

mod agreement;
mod recorder;

use porcupine::models::queue::{self, Queue};
use porcupine::models::register::{self, Register};
use porcupine::models::versioned_kv::{self, VersionedKv};
use porcupine::{HistoryError, Online, Verdict};

// The clients.
const ALICE: i64 = 1;
const BOB: i64 = 2;
const CAROL: i64 = 3;

// ---- events and outcomes ----

/// The `entry` of an error counts all events, including those that were rejected.
#[test]
fn events_that_do_not_fit_are_named() {
    use register::{Input, Output};
    let mut online = Online::new(Register::new());
    online.call(ALICE, 7, Input::Write(1)).unwrap();

    let error = online.call(BOB, 7, Input::Read).unwrap_err();
    assert_eq!(error, HistoryError::DuplicateId { entry: 1, id: 7 });

    let error = online.call(ALICE, 8, Input::Read).unwrap_err();
    assert_eq!(error, HistoryError::Overlap { entry: 2, earlier: 0, client: ALICE });

    let error = online.returned(ALICE, 9, Output::Done).unwrap_err();
    assert_eq!(error, HistoryError::UnmatchedReturn { entry: 3, id: 9 });

    let error = online.returned(BOB, 7, Output::Done).unwrap_err();
    assert_eq!(error, HistoryError::OtherClient { entry: 4, client: BOB, caller: ALICE });
    assert_eq!(online.returned(ALICE, 7, Output::Done).unwrap(), Verdict::Ok);
}

/// Lets Bob read `value`, and returns the verdict after that.
fn read(online: &mut Online<Register>, id: u64, value: Option<i64>) -> Verdict {
    online.call(BOB, id, register::Input::Read).unwrap();
    online.returned(BOB, id, register::Output::Value(value)).unwrap()
}

#[test]
fn a_write_that_timed_out_may_take_effect_late_but_cannot_be_undone() {
    let mut online = Online::new(Register::new());
    online.call(ALICE, 1, register::Input::Write(1)).unwrap();
    online.unknown(ALICE, 1).unwrap();

    assert_eq!(read(&mut online, 10, None), Verdict::Ok);
    assert_eq!(read(&mut online, 11, Some(1)), Verdict::Ok);
    assert_eq!(read(&mut online, 12, None), Verdict::Illegal);

    let violation = online.violation().unwrap();
    assert_eq!((violation.client, violation.id), (BOB, 12));
    assert_eq!(violation.operation, "read: nothing");
}

#[test]
fn a_write_that_did_not_happen_cannot_be_read() {
    let mut online = Online::new(Register::new());
    online.call(ALICE, 1, register::Input::Write(1)).unwrap();
    online.did_not_happen(ALICE, 1).unwrap();

    assert_eq!(read(&mut online, 10, None), Verdict::Ok);
    assert_eq!(read(&mut online, 11, Some(1)), Verdict::Illegal);
}

/// A slow call keeps the wrong read in the buffer until its id has been used again.
#[test]
fn a_reused_id_does_not_hide_a_violation() {
    use register::{Input, Output};
    let mut online = Online::new(Register::new());
    online.call(ALICE, 1, Input::Read).unwrap();
    online.call(BOB, 2, Input::Read).unwrap();
    online.returned(BOB, 2, Output::Value(Some(99))).unwrap();
    online.call(BOB, 2, Input::Read).unwrap();
    online.unknown(BOB, 2).unwrap();
    assert_eq!(online.returned(ALICE, 1, Output::Value(None)), Ok(Verdict::Illegal));

    // The test may go on, but its events no longer need memory.
    let size = online.size();
    online.call(ALICE, 1, Input::Read).unwrap();
    assert_eq!(online.size(), size);
}

// ---- memory and time ----

/// In each round, one of two puts that time out takes effect, and nobody sees which.
#[test]
fn puts_that_timed_out_are_forgotten_once_their_version_has_passed() {
    use versioned_kv::{Input, Output};
    let mut online = Online::new(VersionedKv).with_configurations(100);
    for round in 0..2_000 {
        for (id, value) in [(3 * round, "a"), (3 * round + 1, "b")] {
            online.call(ALICE, id, Input::put("k", value, 2 * round)).unwrap();
            online.unknown(ALICE, id).unwrap();
        }
        let id = 3 * round + 2;
        online.call(ALICE, id, Input::put("k", "c", 2 * round + 1)).unwrap();
        assert_eq!(online.returned(ALICE, id, Output::Done), Ok(Verdict::Ok), "round {round}");
    }
}

/// Unlike a versioned put, a write that has timed out can take effect at any later time.
#[test]
fn writes_that_timed_out_do_not_multiply_the_configurations() {
    use register::{Input, Output};
    let mut online = Online::new(Register::new()).with_configurations(1_000);
    for id in 1..=60 {
        online.call(ALICE, id, Input::Write(id)).unwrap();
        online.unknown(ALICE, id).unwrap();
        online.call(ALICE, 0, Input::Write(0)).unwrap();
        assert_eq!(online.returned(ALICE, 0, Output::Done), Ok(Verdict::Ok), "timeout {id}");
    }

    // Each of them can still take effect, but only once.
    for (value, verdict) in [(7, Verdict::Ok), (3, Verdict::Ok), (7, Verdict::Illegal)] {
        online.call(ALICE, 0, Input::Read).unwrap();
        assert_eq!(online.returned(ALICE, 0, Output::Value(Some(value))), Ok(verdict));
    }
}

#[test]
#[expect(clippy::disallowed_methods, reason = "a scan of all keys shows only in the running time")]
fn an_event_does_not_cost_more_with_many_keys() {
    use versioned_kv::{Input, Output};
    const PUTS: u64 = 10_000;
    let time_with = |keys: u64| {
        let mut online = Online::new(VersionedKv);
        let began = std::time::Instant::now();
        for id in 0..PUTS {
            online.call(ALICE, id, Input::put(&(id % keys).to_string(), "v", id / keys)).unwrap();
            assert_eq!(online.returned(ALICE, id, Output::Done), Ok(Verdict::Ok));
        }
        began.elapsed()
    };

    // A busy machine can spoil a single measurement.
    assert!((0..3).any(|_| time_with(PUTS) < 8 * time_with(10)));
}

/// Of 300,000 operations, the check keeps only the three open ones in memory.
#[test]
fn memory_does_not_grow_with_the_history() {
    use register::{Input, Output};
    let mut online = Online::new(Register::new());
    for round in 0..100_000 {
        let id = 3 * round as u64;
        online.call(ALICE, id, Input::Write(round)).unwrap();
        online.call(BOB, id + 1, Input::Read).unwrap();
        online.call(CAROL, id + 2, Input::Cas(round, round)).unwrap();
        online.returned(BOB, id + 1, Output::Value(Some(round))).unwrap();
        online.returned(ALICE, id, Output::Done).unwrap();
        online.returned(CAROL, id + 2, Output::Done).unwrap();
        assert!(online.size() < 20, "{} kept after {round} rounds", online.size());
    }
    assert_eq!(online.finish(), Verdict::Ok);
}

/// Ten concurrent enqueues have more orders than the limit allows. The check stops and reports
/// this.
#[test]
fn too_many_configurations_are_unknown() {
    use queue::{Input, Output};
    let mut online = Online::new(Queue::new()).with_configurations(1_000);
    for value in 0..10 {
        online.call(value, value as u64, Input::Enqueue(value)).unwrap();
    }
    for value in 0..10 {
        online.returned(value, value as u64, Output::Done).unwrap();
    }
    assert_eq!(online.verdict(), Verdict::Unknown);
    assert_eq!(online.size(), 0);
}

/// Events are buffered behind a call that has not returned, but only as many as the window holds.
#[test]
fn a_window_bounds_what_waits() {
    use register::{Input, Output};
    let mut online = Online::new(Register::new()).with_window(100);
    online.call(ALICE, 0, Input::Write(7)).unwrap();
    for id in 1..1_000 {
        online.call(BOB, id, Input::Write(1)).unwrap();
        online.returned(BOB, id, Output::Done).unwrap();
        assert!(online.size() < 200, "{}", online.size());
    }

    // The operation has counted as pending since then, so its return adds no information.
    online.returned(ALICE, 0, Output::Done).unwrap();
    assert_eq!(online.finish(), Verdict::Ok);
}
