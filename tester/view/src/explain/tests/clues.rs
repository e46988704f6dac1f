//! The one-line clues that the trace adds to the first line of a report.
//!
//! An accepted AppendEntries arrives after 200 µs, and its reply reads `T1: entries matched`.

use events::Operation::{Called, Clerk, Returned};

use crate::Timeline;
use crate::synthetic::{MS, S0, S1, S2, SECOND, Trace};

/// S1 calls S2 once a millisecond. The first 5 calls are answered, and the other 25 are lost.
fn timeline_with_lost_calls() -> Timeline {
    let mut trace = Trace::with_servers(3);
    for number in 1..=30 {
        let mut call = trace.append_entries(number * MS, S1, S2, number);
        if number <= 5 { call.accept() } else { call.lose() }
    }
    Timeline::read(trace.records)
}

#[test]
fn a_caller_that_stays_with_a_silent_server_is_named() {
    assert_eq!(
        timeline_with_lost_calls().describe_futile_caller().unwrap(),
        "S1 has called only S2 since 0.001 s, and got 25 × no reply, 5 × T1: entries matched"
    );
}

/// Only the second half of the wait counts, so the early calls to S0 are not mentioned.
#[test]
fn a_wait_is_explained_by_the_calls_of_the_clerk() {
    let mut trace = Trace::with_servers(3);
    // Any node can carry a clerk's calls. Here S1 does, and its Get waits for the whole run.
    trace.add(0, Clerk { clerk: 0, node: trace.name(S1) });
    trace.add(0, Called { clerk: 0, request: "get(k)".to_owned() });
    for second in 1..=10 {
        let receiver = if second < 5 { S0 } else { S2 };
        let mut call = trace.append_entries(second * SECOND, S1, receiver, second);
        if second == 7 { call.lose() } else { call.accept() }
    }

    assert_eq!(
        Timeline::read(trace.records).describe_longest_wait().unwrap(),
        "since 5.1 s S1 has called S2, and got 4 × T1: entries matched, 1 × no reply"
    );
}

#[test]
fn a_clerk_that_is_busy_is_explained_by_its_answers() {
    // The clerk completes ten Puts a second for 15 s, of which only one succeeds.
    let mut trace = Trace::with_servers(3);
    let put = Called { clerk: 0, request: "put(k)".to_owned() };
    for number in 0..150 {
        let time = number * 100 * MS;
        let answer = if time == 14 * SECOND { "ok" } else { "ErrMaybe" };
        trace.add(time, put.clone());
        trace.add(time + MS, Returned { clerk: 0, answer: answer.to_owned() });
    }
    // The run ends as it begins the next one.
    trace.add(15 * SECOND, put);

    assert_eq!(
        Timeline::read(trace.records).describe_longest_wait().unwrap(),
        "the last 100 operations of clerk 0, since 5.0 s, gave 99 × ErrMaybe, 1 × ok"
    );
}
