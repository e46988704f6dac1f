//! Invalid histories cause an error that names the entry. Valid ones may have equal timestamps,
//! which order the operations of one client, but not those of different clients.

use std::ops::RangeInclusive;

use porcupine::event_history::{Event, EventKind, operations_from_events};
use porcupine::models::register::{Input, Output, Register};
use porcupine::{HistoryError, Operation, Options, Verdict, check_operations};

type Op = Operation<Input, Output>;

fn check(history: &[Op]) -> Result<Verdict, HistoryError> {
    check_operations(&Register::new(), history, &Options::default()).map(|report| report.verdict())
}

/// A write of the value 1, during the closed interval `times`.
fn write(client: i64, times: RangeInclusive<u64>) -> Op {
    Operation::new(client, *times.start(), Input::Write(1), *times.end(), Output::Done)
}

fn read(client: i64, times: RangeInclusive<u64>, value: Option<i64>) -> Op {
    Operation::new(client, *times.start(), Input::Read, *times.end(), Output::Value(value))
}

#[test]
fn an_empty_history_is_linearizable() {
    assert_eq!(check(&[]), Ok(Verdict::Ok));
}

#[test]
fn a_return_before_its_call_is_named() {
    let backwards = Operation::new(2, 9, Input::Write(1), 8, Output::Done);
    let error = check(&[write(1, 0..=5), backwards]).unwrap_err();

    assert_eq!(error, HistoryError::ReturnBeforeCall { entry: 1, call: 9, returned: 8 });
    assert_eq!(error.to_string(), "entry 1 returns at 8, before its call at 9");
    assert_eq!(error.entry(), Some(1));
}

#[test]
fn overlapping_operations_of_one_client_are_named() {
    let overlap = HistoryError::Overlap { entry: 2, earlier: 0, client: 1 };
    assert_eq!(check(&[write(1, 0..=5), write(2, 0..=9), write(1, 4..=8)]), Err(overlap));

    // This does not depend on the order of the entries.
    let overlap = HistoryError::Overlap { entry: 0, earlier: 1, client: -7 };
    assert_eq!(check(&[write(-7, 4..=8), write(-7, 0..=5)]), Err(overlap));
}

#[test]
fn a_call_that_never_returned_overlaps_all_later_ones() {
    let pending = Operation::pending(1, 0, Input::Read);
    let overlap = HistoryError::Overlap { entry: 1, earlier: 0, client: 1 };
    assert_eq!(check(&[pending, write(1, 100..=101)]), Err(overlap));
}

#[test]
fn a_client_may_call_at_the_instant_of_its_last_return() {
    assert_eq!(check(&[write(1, 5..=5), write(1, 5..=9), write(1, 0..=5)]), Ok(Verdict::Ok));
}

/// Touching intervals of different clients do overlap, so either operation may come first.
#[test]
fn intervals_are_closed() {
    assert_eq!(check(&[write(1, 0..=10), read(2, 10..=20, None)]), Ok(Verdict::Ok));
    assert_eq!(check(&[write(1, 0..=10), read(2, 10..=20, Some(1))]), Ok(Verdict::Ok));
    assert_eq!(check(&[write(1, 0..=10), read(2, 11..=20, None)]), Ok(Verdict::Illegal));

    // Two operations without duration at the same instant: both orders are possible.
    assert_eq!(check(&[write(1, 3..=3), read(2, 3..=3, None)]), Ok(Verdict::Ok));
    assert_eq!(check(&[read(2, 3..=3, Some(1)), write(1, 3..=3)]), Ok(Verdict::Ok));
    assert_eq!(
        check(&[write(1, u64::MAX..=u64::MAX), read(2, 0..=u64::MAX, Some(1))]),
        Ok(Verdict::Ok)
    );
}

/// The operations of one client keep their order at equal instants, whatever other clients do at
/// that time.
#[test]
fn one_client_is_never_concurrent_with_itself() {
    assert_eq!(check(&[write(1, 0..=10), read(1, 10..=20, Some(1))]), Ok(Verdict::Ok));
    assert_eq!(check(&[write(1, 0..=10), read(1, 10..=20, None)]), Ok(Verdict::Illegal));
    assert_eq!(check(&[read(1, 10..=20, None), write(1, 0..=10)]), Ok(Verdict::Illegal));

    // If all times are equal, the order of the entries decides.
    assert_eq!(check(&[write(1, 10..=10), read(1, 10..=10, None)]), Ok(Verdict::Illegal));
    assert_eq!(check(&[read(1, 10..=10, None), write(1, 10..=10)]), Ok(Verdict::Ok));

    // Other clients may miss the write at that instant, but its own client still may not.
    let mut history = vec![
        write(1, 0..=10),
        read(2, 0..=10, None),
        read(2, 10..=20, Some(1)),
        read(3, 10..=10, None),
    ];
    assert_eq!(check(&history), Ok(Verdict::Ok));
    history.push(read(1, 10..=20, None));
    assert_eq!(check(&history), Ok(Verdict::Illegal));
}

fn call(client: i64, id: u64) -> Event<Input, Output> {
    Event { client, id, kind: EventKind::Call(Input::Write(1)) }
}

fn answer(client: i64, id: u64) -> Event<Input, Output> {
    Event { client, id, kind: EventKind::Return(Output::Done) }
}

#[test]
fn events_are_paired() {
    let operations = operations_from_events([call(1, 7), call(2, 9), answer(1, 7)]).unwrap();
    assert_eq!(operations, [write(1, 0..=2), Operation::pending(2, 1, Input::Write(1))]);
    let events = [call(1, 7), call(2, 9), answer(1, 7), answer(2, 9)];
    assert_eq!(check(&operations_from_events(events).unwrap()), Ok(Verdict::Ok));
}

#[test]
fn events_that_do_not_fit_are_named() {
    let error = |events: Vec<_>| operations_from_events(events).unwrap_err();
    assert_eq!(
        error(vec![call(1, 7), answer(1, 7), call(2, 7)]),
        HistoryError::DuplicateId { entry: 2, id: 7 }
    );
    assert_eq!(error(vec![answer(1, 7)]), HistoryError::UnmatchedReturn { entry: 0, id: 7 });
    assert_eq!(
        error(vec![call(1, 7), answer(1, 7), answer(1, 7)]),
        HistoryError::SecondReturn { entry: 2, id: 7 }
    );
    assert_eq!(
        error(vec![call(1, 7), answer(2, 7)]),
        HistoryError::OtherClient { entry: 1, client: 2, caller: 1 }
    );
}
