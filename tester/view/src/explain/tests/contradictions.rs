//! Tests the *story*, the numbered steps of the report, for histories that are not linearizable.
//!
//! A [`Run`] lists its operations, and has the positions of those that contradict each other in
//! `marked`. Its `focus` is the time at which the history becomes illegal. `operation("put", 6..7)`
//! is a Put of clerk 0 on the key `k`, from second 6 to second 7.

use std::ops::Range;

use events::raft::{Role, What};
use events::{Member, Operation};

use super::{Report, explain, operation};
use crate::Run;
use crate::explain::Evidence;
use crate::history::Op;
use crate::synthetic::{CLIENT, FIRST_APPEND_TASK, MS, S0, S1, S2, SECOND, Trace, leader};

/// An operation of a service other than a key/value store. A history gives it no name, and keeps
/// its whole request in `key` and its answer in `out_value`.
fn service_op(clerk: i64, text: &str, answer: &str, seconds: Range<u64>) -> Op {
    let out_value = Some(answer.to_owned());
    Op { client: clerk, key: text.to_owned(), out_value, ..operation("", seconds) }
}

/// Explains a history whose only operation, a Put from second 6 to 7, is illegal.
fn explain_illegal_put(trace: &Trace) -> Report {
    let run = Run { ops: vec![operation("put", 6..7)], marked: vec![0], ..Run::default() };
    explain(trace, run, Evidence::default())
}

/// A run in which clerk 1 calls the old leader S0 at second 6, long after S1 has replaced it.
fn trace_with_call_to_old_leader() -> Trace {
    // S0 is cut off, and S1 is elected. An earlier fault is over by then.
    let mut trace = Trace::with_client();
    trace.add_raft(SECOND, S0, What::Reported { term: 1, role: Role::Leader });
    trace.set_link(SECOND, S1, S0, Some("slow"));
    trace.set_link(2 * SECOND, S1, S0, None);
    trace.set_link(2 * SECOND, S0, S1, Some("cut"));
    trace.add_raft(3 * SECOND, S1, What::Reported { term: 2, role: Role::Leader });

    // As in a `tester::History`, only a common task links the operation to its RPC. The method does
    // not matter, so this uses `append_entries`, which gives each call a task of its own.
    let call_number = 5;
    let task = FIRST_APPEND_TASK + call_number;
    let called = Operation::Called { clerk: 1, request: String::new() };
    trace.insert(6 * SECOND, "test", task, called);
    trace.append_entries(6 * SECOND, CLIENT, S0, call_number).accept();
    trace
}

/// The Read returns 0 although the Add has completed. The operation between them is irrelevant.
#[test]
fn a_stale_read_names_the_old_leader_and_the_faults() {
    let trace = trace_with_call_to_old_leader();
    let ops = vec![
        service_op(0, "Add", "1", 4..5),
        service_op(0, "Other", "", 5..6),
        service_op(1, "Read", "0", 6..7),
    ];
    let run = Run { ops, marked: vec![0, 2], focus: Some(7 * SECOND), ..Run::default() };
    let report = explain(&trace, run, Evidence::default());

    // The steps are the election, the Add, the RPC to the old leader, and the Read.
    assert_eq!(report.seconds(), [3, 5, 6, 7]);
    assert_eq!(
        report.texts()[0],
        "S1 becomes leader of T2; at the end, S0 still acts as leader of T1"
    );
    assert_eq!(report.texts()[1], "clerk 0: Add, called at 4.0000 s, returns 1");
    report.assert_step_ends_with(2, "without a message from another server meanwhile");
    assert_eq!(
        report.texts()[3],
        "clerk 1: Read, called at 6.0000 s, returns 0 after a reply from S0; this is one of 2 \
         operations that contradict each other",
    );
    assert!(report.lines.contains(&"faults in force: S0→S1: cut".to_owned()));
}

/// The Read sees the effect of an Add that is rejected only later.
#[test]
fn an_answer_after_the_illegal_one_is_shown() {
    let ops = vec![service_op(0, "Add", "Rejected", 1..5), service_op(1, "Read", "1", 1..3)];
    let run = Run { ops, marked: vec![0, 1], focus: Some(3 * SECOND), ..Run::default() };

    let report = explain(&Trace::with_servers(1), run, Evidence::default());
    let expected = (1, "clerk 0 calls Add, which later returns Rejected, at 5.0000 s");
    assert_eq!(report.timed_texts()[0], expected);
}

/// Only the later Get is marked, so nothing but the check's message points to the Put.
#[test]
fn a_write_whose_value_the_check_quotes_is_shown_with_its_attempts() {
    let mut trace = Trace::with_clerk();
    trace.show(0, S0, leader(1));
    trace.send(6100 * MS, CLIENT, S0, "Put {v}").drop_reply("Ok(())");
    trace.send(6200 * MS, CLIENT, S0, "Put {v}").reply("Err(Version)");

    let put =
        Op { value: Some("v".into()), err: Some("ErrMaybe".into()), ..operation("put", 6..7) };
    let get = Op { client: 1, ..operation("get", 8..9) };
    let run = Run { ops: vec![put, get], marked: vec![1], ..Run::default() };
    let with_message = |message: &str| {
        explain(&trace, run.clone(), Evidence { observed: message.into(), ..Evidence::default() })
    };

    with_message("duplicate element \"v\"").assert_mentions("the reply Ok(()) is lost");
    with_message("duplicate element \"w\"").assert_omits("is lost");
}

/// A clerk of lab 5 may read its configuration after the reply that has decided its operation.
#[test]
fn a_write_shows_its_changed_retry_and_not_the_later_read_of_the_store() {
    let with_retry = |retry| {
        let mut trace = Trace::with_clerk();
        trace.label(S2, "store");
        trace.send(6100 * MS, CLIENT, S0, "Put {version: 1}").reply("no");
        trace.send(6200 * MS, CLIENT, S1, retry).reply("ok");
        trace.send(6300 * MS, CLIENT, S2, "Get {config}").reply("c");
        explain_illegal_put(&trace)
    };

    with_retry("Put {version: 2}")
        .assert_step("clerk 0 sends server-0-1 Put {version: 2}; the reply is ok");

    let unchanged = with_retry("Put {version: 1}");
    unchanged.assert_mentions("a reply from server-0-1");
    unchanged.assert_omits("the reply is ok");
}

#[test]
fn opening_a_session_is_no_attempt_of_a_write() {
    let with_first_call = |first| {
        let mut trace = Trace::with_clerk();
        trace.send(6100 * MS, CLIENT, S0, first).reply("Done(23)");
        trace.send(6200 * MS, CLIENT, S0, "Put {k}").reply("ok");
        explain_illegal_put(&trace)
    };

    with_first_call("Put {k}").assert_mentions("Done(23)");
    with_first_call("Open ()").assert_omits("Done(23)");
}

/// An operator sends up to three `moves` to two groups, between two Gets of `k` that contradict
/// each other. The history also has the key `j`. Returns the moves that the story shows.
fn shown_moves<const N: usize>(moves: [&str; N]) -> Vec<&str> {
    let mut trace = Trace::with_client();
    for (node, group) in [(S0, 0), (S1, 1)] {
        trace.declare(node, Member::Server { group, server: 0 });
        trace.show(0, node, leader(1));
    }
    for ((second, server), request) in (3..).zip([S0, S1, S0]).zip(moves) {
        trace.send(second * SECOND, CLIENT, server, request).reply("ok");
    }

    let other_key = Op { key: "j".to_owned(), ..operation("get", 0..1) };
    let ops = vec![other_key, operation("get", 1..2), operation("get", 6..7)];
    let run = Run { ops, marked: vec![1, 2], focus: Some(7 * SECOND), ..Run::default() };
    let report = explain(&trace, run, Evidence::default());
    moves.into_iter().filter(|request| report.count(request) > 0).collect()
}

#[test]
fn moves_of_other_keys_are_left_out() {
    assert_eq!(shown_moves([r#"Move {"j"}"#, r#"Move {"k"}"#]), [r#"Move {"k"}"#]);
    assert!(shown_moves([r#"Move {shard: 1, "j"}"#, "Move {shard: 2}"]).is_empty());
}

/// If a coordinator sends its decision before it has logged it, that message is the bug.
#[test]
fn a_commit_message_is_shown_unless_it_ends_another_transaction() {
    for calls in [
        [r#"Prepare(71, [Debit("k", 5)])"#, "Finish(71, Committed)", "Finish(72, Aborted)"],
        [r#"Prepare {key: "k", tx: 71}"#, "Commit {tx: 71}", "Commit {tx: 72}"],
    ] {
        assert_eq!(shown_moves(calls), calls[..2]);
    }
}

#[test]
fn a_call_without_a_key_is_shown_if_nothing_rules_it_out() {
    let calls = [r#"Prepare {tx: 71, key: "k"}"#, "Commit {epoch: 3}", "Unlock {all}"];
    assert_eq!(shown_moves(calls), calls);
}

#[test]
fn all_moves_are_shown_if_none_has_a_key() {
    let moves = ["Move {first}", "Move {second}"];
    assert_eq!(shown_moves(moves), moves);
}
