//! Stories of operations that visit several groups. `S0` and `S1` each lead a group of stores, and
//! `S2` is a third group, which is a directory or forwards requests. Reports call them `G0.S0`,
//! `G1.S0` and `G2.S0`. The histories are those of a service with a model of its own.

use std::ops::Range;

use events::{Event, Member, rpc};

use super::{END, Report, explain, operation};
use crate::Run;
use crate::explain::Evidence;
use crate::history::Op;
use crate::synthetic::{CLIENT, MS, Node, S0, S1, S2, SECOND, Trace, leader};

/// The task in which `S2` calls other groups.
const SERVER_TASK: u64 = 7;

/// A run in which clerk 0 uses three groups. Those of the `leaders` have a Raft.
fn three_groups(leaders: &[Node]) -> Trace {
    let mut trace = Trace::with_clerk();
    for node in [S0, S1, S2] {
        trace.declare(node, Member::Server { group: node.into(), server: 0 });
    }
    for &node in leaders {
        trace.show(0, node, leader(1));
    }
    trace
}

/// A run whose third group is a replicated directory.
fn with_directory() -> Trace {
    three_groups(&[S0, S1, S2])
}

/// An operation of clerk 0.
fn service_op(request: &str, answer: &str, seconds: Range<u64>) -> Op {
    Op { key: request.to_owned(), out_value: Some(answer.to_owned()), ..operation("", seconds) }
}

/// Explains a history in which the first of these operations is illegal.
fn explain_illegal(trace: &Trace, ops: Vec<Op>) -> Report {
    let run = Run { focus: ops[0].returned, ops, marked: vec![0], ..Run::default() };
    explain(trace, run, Evidence::default())
}

/// Explains a timeout while these operations wait.
fn explain_timeout(trace: &Trace, ops: Vec<Op>) -> Report {
    let evidence = Evidence { is_over_time: true, ..Evidence::default() };
    explain(trace, Run { ops, ..Run::default() }, evidence)
}

/// Explains a timeout while clerk 0 waits for a Get of "k" since second 6.
fn explain_stuck_get(trace: &Trace) -> Report {
    explain_timeout(trace, vec![Op { returned: None, ..service_op(r#"Get("k")"#, "", 6..7) }])
}

/// Lets a task of the directory, which handles no request, send one to a store. The request is lost
/// unless there is a `reply`.
fn send_move(trace: &mut Trace, time: u64, to: Node, request: &str, reply: Option<&str>) {
    let mut call = trace.send(time, S2, to, request);
    match reply {
        Some(reply) => call.reply(reply),
        None => call.lose(),
    }
    for record in trace.records.iter_mut().filter(|record| record.t == time) {
        record.number = SERVER_TASK;
    }
}

// ---- wrong answers ----

#[test]
fn an_answer_from_several_groups_shows_the_last_reply_of_each() {
    let mut trace = with_directory();
    trace.restart(6010 * MS, S0);
    trace.show(6050 * MS, S0, leader(2));
    trace.send(6100 * MS, CLIENT, S2, "Read ()").reply("the map");
    trace.send(6200 * MS, CLIENT, S0, "Scan {0..5}").reply("[old]");
    trace.send(6300 * MS, CLIENT, S0, "Scan {0..5}").reply("[1, 2]");
    trace.send(6400 * MS, CLIENT, S1, "Scan {5..9}").reply("[]");

    let report = explain_illegal(&trace, vec![service_op("Scan(0..9)", "[1, 2]", 6..7)]);
    report.assert_step("clerk 0 sends G2.S0 (leader) Read (); the reply is the map");
    report.assert_step("clerk 0 sends G0.S0 (leader) Scan {0..5}; the reply is [1, 2]");
    report.assert_step("clerk 0 sends G1.S0 (leader) Scan {5..9}; the reply is []");
    report.assert_step("G0.S0 restarts after a crash");
    report.assert_omits("[old]");
}

#[test]
fn a_single_request_is_shown_only_if_it_differs_from_its_operation() {
    let with_request = |request| {
        let mut trace = with_directory();
        trace.send(6100 * MS, CLIENT, S0, request).reply("[]");
        explain_illegal(&trace, vec![service_op(r#"Scan("a", "z")"#, "[]", 6..7)])
    };

    with_request(r#"Scan {"a", "m"}"#).assert_mentions(r#"Scan {"a", "m"}; the reply is []"#);
    with_request(r#"Scan {"a", "z"}"#).assert_omits("sends");
}

#[test]
fn a_request_that_is_merely_redirected_is_not_shown() {
    let mut trace = with_directory();
    for (time, store, reply) in [(6100 * MS, S0, "WrongGroup"), (6200 * MS, S1, "7")] {
        let request = format!("Call {{id: {{session: {store}, number: 1}}, request: Add}}");
        trace.send(time, CLIENT, store, "Open ()").reply("session");
        trace.send(time + 10 * MS, CLIENT, store, &request).reply(reply);
    }

    explain_illegal(&trace, vec![service_op("Add", "7", 6..7)]).assert_omits("sends");
}

#[test]
fn a_lost_reply_to_another_request_is_no_attempt_of_a_write() {
    let with_lost_reply_to = |request| {
        let mut trace = with_directory();
        trace.send(6100 * MS, CLIENT, S0, request).drop_reply("Done");
        trace.send(6200 * MS, CLIENT, S1, r#"Put {"k", map: 2}"#).reply("Done");
        explain_illegal(&trace, vec![service_op(r#"Put("k")"#, "Done", 6..7)])
    };

    let retried = with_lost_reply_to(r#"Put {"k", map: 1}"#);
    retried.assert_mentions("an attempt reached G0.S0");
    assert_eq!(retried.count("returns Done"), 1, "the illegal operation is shown once");

    with_lost_reply_to(r#"Put {"j", map: 1}"#).assert_omits("G0.S0");
    with_lost_reply_to(r#"Locate {"k"}"#).assert_omits("an attempt reached");
}

#[test]
fn a_concurrent_write_is_shown_if_the_illegal_answer_has_its_value() {
    let write = |request, seconds| Op { client: 1, ..service_op(request, "Done", seconds) };
    let ops = vec![
        service_op("Scan", r#"["early", "seen"]"#, 4..8),
        write(r#"Put("a", "early")"#, 1..2),
        write(r#"Put("b", "seen")"#, 5..6),
        write(r#"Put("c", "missed")"#, 6..7),
    ];

    let report = explain_illegal(&with_directory(), ops);
    assert_eq!(report.count("Put("), 1);
    report.assert_mentions(r#"Put("b", "seen")"#);
}

/// The first attempt is forwarded in vain, so only the second can have taken effect.
#[test]
fn a_forwarded_request_shows_the_reply_of_the_other_group() {
    let mut trace = three_groups(&[S0]);
    trace.restart(6250 * MS, S0);
    trace.show(6280 * MS, S0, leader(2));
    for (time, inner_reply) in [(6100 * MS, None), (6200 * MS, Some("1")), (6300 * MS, Some("2"))] {
        let mut outer = trace.send(time, CLIENT, S2, "Take {ada}");
        outer.add_event(time + MS, rpc::What::Delivered);
        outer.add_event(time + 8 * MS, rpc::What::Handled);
        let outcome = match inner_reply {
            Some("2") => rpc::What::Answered { bytes: 10 },
            _ => rpc::What::Failed { error: "no reply".to_owned() },
        };
        outer.add_event(time + 9 * MS, outcome);

        let mut inner = trace.send(time + 2 * MS, S2, S0, "Issue {ada}");
        match inner_reply {
            Some(reply) => inner.reply(reply),
            None => inner.lose(),
        }
    }
    // Only their common task links the inner calls to the handlers of the outer ones.
    for record in trace.records.iter_mut().filter(|record| matches!(record.event, Event::Rpc(_))) {
        record.number = SERVER_TASK;
    }

    let report = explain_illegal(&trace, vec![service_op("Take", "2", 6..7)]);
    report.assert_step("G2.S0 sends G0.S0 Issue {ada}; the reply is 1");
    report.assert_step("G2.S0 sends G0.S0 Issue {ada}; the reply is 2");
    report.assert_step("G0.S0 restarts after a crash");
    report.assert_omits("never arrives");
}

/// The start of the range is no key, but the write that the checker has marked has one.
#[test]
fn a_scan_shows_the_moves_of_the_keys_that_contradict_it() {
    let mut trace = with_directory();
    send_move(&mut trace, 3 * SECOND, S0, r#"Freeze {"h"}"#, Some("Done"));
    send_move(&mut trace, 4 * SECOND, S0, r#"Freeze {"", "b"}"#, Some("Done"));

    let ops = vec![service_op(r#"Put("h")"#, "Done", 1..2), service_op(r#"Scan("")"#, "[]", 6..7)];
    let run = Run { ops, marked: vec![0, 1], focus: Some(7 * SECOND), ..Run::default() };
    let report = explain(&trace, run, Evidence::default());
    report.assert_step(r#"G2.S0 sends G0.S0 Freeze {"h"}; the reply is Done"#);
    report.assert_omits(r#""b""#);
}

#[test]
fn a_move_whose_text_may_hide_the_key_is_shown() {
    let mut trace = with_directory();
    send_move(&mut trace, 3 * SECOND, S0, r#"Install {["j", …, 4 in all]}"#, Some("Done"));
    send_move(&mut trace, 4 * SECOND, S0, r#"Install {["i"]}"#, Some("Done"));

    let ops = vec![service_op(r#"Get("k")"#, "", 6..7), service_op(r#"Get("j")"#, "", 1..2)];
    let report = explain_illegal(&trace, ops);
    report.assert_mentions("4 in all");
    report.assert_omits(r#"["i"]"#);
}

// ---- clerks that wait ----

/// The clerk alternates between the directory and G1, which refuses it. `get` gives the text of its
/// n-th request, and the last one is still in flight when the run fails.
fn trace_with_refusals(get: impl Fn(u64) -> String) -> Trace {
    let mut trace = with_directory();
    for round in 0..4 {
        let time = 7 * SECOND + round * 100 * MS;
        trace.send(time, CLIENT, S1, &get(round)).reply("WrongGroup");
        trace.send(time + 50 * MS, CLIENT, S2, "Read ()").reply("G1 has k");
    }
    trace.send(END - MS, CLIENT, S1, &get(4)).add_event(END, rpc::What::Delivered);
    trace
}

#[test]
fn a_clerk_that_goes_in_circles_shows_what_each_group_replies() {
    let report = explain_stuck_get(&trace_with_refusals(|_| r#"Get {"k"}"#.to_owned()));

    report.assert_step(
        "clerk 0 sends G1.S0 (leader) Get {\"k\"}; the reply is WrongGroup; it sends this 3 more \
         times until 7.3000 s, with the same outcome",
    );
    report.assert_mentions("the reply is G1 has k; it sends this 3 more times");
    assert_eq!(report.count("clerk 0 sends"), 2);
}

#[test]
fn a_refusal_is_shown_although_each_attempt_has_a_new_number() {
    let trace = trace_with_refusals(|round| format!(r#"Get {{"k", number: {round}}}"#));
    explain_stuck_get(&trace).assert_mentions("number: 3}; the reply is WrongGroup");
}

#[test]
fn a_single_refusal_is_shown_if_the_clerk_then_polls_the_directory() {
    let mut trace = with_directory();
    trace.send(7 * SECOND, CLIENT, S1, r#"Get {"k"}"#).reply("WrongGroup");
    for second in [8, 9] {
        trace.send(second * SECOND, CLIENT, S2, "Read ()").reply("G1 has k");
    }
    explain_stuck_get(&trace).assert_mentions("the reply is WrongGroup");
}

/// G0 forgets the frozen data in a restart, so the directory never sends them to G1 again.
#[test]
fn a_refusal_comes_with_the_move_that_has_lost_its_key() {
    let mut trace = trace_with_refusals(|_| r#"Get {"k"}"#.to_owned());
    for time in [SECOND, 2 * SECOND] {
        send_move(&mut trace, time, S0, r#"Freeze {"k"}"#, Some("the data"));
        send_move(&mut trace, time + 100 * MS, S1, r#"Install {"k"}"#, None);
    }
    trace.restart(3 * SECOND, S0);
    trace.show(3500 * MS, S0, leader(2));
    send_move(&mut trace, 4 * SECOND, S0, r#"Freeze {"k"}"#, Some("nothing"));

    let report = explain_stuck_get(&trace);
    let expected = [
        "G2.S0 sends G0.S0 Freeze {\"k\"}; the reply is the data; the same request was sent at \
         1.0000 s",
        "G2.S0 sends G1.S0 Install {\"k\"}; it never arrives",
        "G0.S0 restarts after a crash",
        "G2.S0 sends G0.S0 Freeze {\"k\"}; the reply is nothing; the same request was sent at \
         2.0000 s",
    ];
    let mut steps = report.texts();
    steps.retain(|step| step.starts_with("G2.S0 sends") || step.contains("restarts"));
    assert_eq!(steps, expected);
}

#[test]
fn a_request_that_reaches_only_one_of_two_groups_is_shown_for_both() {
    let mut trace = trace_with_refusals(|_| r#"Get {"k"}"#.to_owned());
    send_move(&mut trace, SECOND, S0, "Commit {tx: 7}", Some("Done"));
    send_move(&mut trace, 2 * SECOND, S1, "Commit {tx: 7}", None);

    let report = explain_stuck_get(&trace);
    report.assert_mentions("G0.S0 Commit {tx: 7}; the reply is Done");
    report.assert_mentions("G1.S0 Commit {tx: 7}; it never arrives");
}

#[test]
fn an_operator_that_polls_shows_only_its_last_reply() {
    let mut trace = trace_with_refusals(|_| r#"Get {"k"}"#.to_owned());
    send_move(&mut trace, SECOND, S0, r#"Move {"k"}"#, Some("not yet"));
    send_move(&mut trace, 1500 * MS, S0, r#"Move {"k"}"#, None);
    send_move(&mut trace, 2 * SECOND, S0, r#"Move {"k"}"#, Some("finished"));

    let report = explain_stuck_get(&trace);
    report.assert_mentions("the reply is finished");
    report.assert_omits("not yet");
}

#[test]
fn a_timeout_shows_the_move_that_a_server_is_still_trying() {
    let mut trace = with_directory();
    send_move(&mut trace, END - 100 * MS, S1, "Install {7}", Some("Busy"));
    explain_timeout(&trace, Vec::new())
        .assert_step("G2.S0 sends G1.S0 Install {7}; the reply is Busy");
}
