//! The facts that the trace adds to the first line of a report.

use super::*;

#[test]
fn messages_explain_failures() {
    let mut run = synthetic::Run::new(3);
    for number in 0..30 {
        run.call(number, 1_000_000 * (number + 1), 1, 2, number > 4);
    }
    let content = Timeline::read(run.records.into_iter(), Words::default());
    let failure = Failure { t: 3_300_000, node: "server-0-2".to_owned(), what: String::new() };
    let text = content.last_message(&failure, "").unwrap();
    assert!(text.starts_with("after this message: S1 → S2 AppendEntries T1"), "{text}");
    assert!(text.ends_with(", at 0.003200 s"), "{text}");
    assert_eq!(content.last_message(&failure, "Vote"), None);
    let expected = "S1 has called only S2 since 0.001 s, and got 25 × no reply, 5 × T1: entries \
                    matched";
    assert_eq!(content.in_vain().as_deref(), Some(expected));
}

#[test]
fn a_wait_is_explained_by_the_calls_of_the_clerk() {
    use events::Operation::{Called, Clerk};
    let mut run = synthetic::Run::new(3);
    run.add(0, "test", 0, Clerk { clerk: 0, node: run.node(1) });
    run.add(0, "test", 0, Called { clerk: 0, request: "get(k)".to_owned() });
    for number in 1..=10 {
        let to = if number < 5 { 0 } else { 2 };
        run.call(number, 1_000_000_000 * number, 1, to, number == 7);
    }
    let content = Timeline::read(run.records.into_iter(), Words::default());
    let expected = "since 5.1 s S1 has called S2, and got 4 × T1: entries matched, 1 × no reply";
    assert_eq!(content.longest_wait().as_deref(), Some(expected));
}

#[test]
fn a_clerk_that_is_busy_is_explained_by_its_answers() {
    use events::Operation::{Called, Returned};
    let mut run = synthetic::Run::new(3);
    for nth in 0..=150 {
        let t = nth * SECOND / 10;
        run.add(t, "test", 0, Called { clerk: 0, request: "put(k)".to_owned() });
        if nth < 150 {
            let answer = if nth == 140 { "ok" } else { "ErrMaybe" }.to_owned();
            run.add(t + 1, "test", 0, Returned { clerk: 0, answer });
        }
    }
    let content = Timeline::read(run.records.into_iter(), Words::default());
    let expected = "the last 100 operations of clerk 0, since 5.0 s, gave 99 × ErrMaybe, 1 × ok";
    assert_eq!(content.longest_wait().as_deref(), Some(expected));
}
