//! Steps about the requests of an ordinary client, and its attempts to get them answered. Each run
//! fails at `END`, which is second 10, and a call with a reply takes 2 ms.
//!
//! Each test builds a trace by hand, and checks the failure report for it. `trace.show` records a
//! server's Raft state, and `trace.send` an RPC. Reports call the `CLIENT` `C0`, or `clerk 0` if
//! its operations are recorded.

use events::raft::{Outcome, Reply, What};
use events::{Operation, Raft};

use super::{END, explain, explain_failure, explain_finding, explain_topic, one_step, operation};
use crate::explain::{Evidence, Topic};
use crate::history::Op;
use crate::synthetic::{CLIENT, MS, S0, S1, S2, SECOND, TEST_TASK, Trace, follower, leader};
use crate::{Run, Timeline};

/// The check fails as the last reply arrives. The attempt at the follower cannot have mattered.
#[test]
fn without_operations_the_requests_of_the_client_are_shown() {
    let mut trace = Trace::with_client();
    trace.show(SECOND, S0, leader(1));
    trace.show(SECOND, S1, follower(1));
    trace.send(7000 * MS, CLIENT, S1, "Put {k}").reply("WrongLeader");
    trace.send(8000 * MS, CLIENT, S0, "Put {k}").reply("WrongLeader");
    trace.show(8001 * MS, S0, leader(1).log(&[1]));
    trace.send(END - 2 * MS, CLIENT, S0, "Put {k}").reply("Version");

    let report = explain_failure(&trace);
    report.assert_step(
        "C0 sends S0 (leader) Put {k}; the reply is WrongLeader, without a message from another \
         server meanwhile; it sends this again at 9.9980 s",
    );
    report.assert_step(
        "C0 sends S0 (leader) Put {k}; the reply is Version, without a message from another server \
         meanwhile",
    );
    report.assert_omits("sends S1");
}

#[test]
fn a_client_without_recorded_operations_shows_its_attempts() {
    let with_last_reply = |reply| {
        let mut trace = Trace::with_client();
        trace.send(2 * SECOND, CLIENT, S0, "Get {k}").reply("no");
        trace.send(3 * SECOND, CLIENT, S1, "Get {k}").reply("no");
        trace.send(4 * SECOND, CLIENT, S2, "Get {k}").reply(reply);
        explain_failure(&trace)
    };

    let repeats = "it sends this 2 more times (2 to another server) until 4.0000 s";
    with_last_reply("no").assert_mentions(&format!("{repeats}, with the same outcome"));
    with_last_reply("yes").assert_mentions(&format!("{repeats}, not always with this outcome"));
}

#[test]
fn a_single_attempt_is_not_said_to_be_repeated() {
    let mut trace = Trace::with_client();
    trace.send(2 * SECOND, CLIENT, S0, "Get {k}").reply("no");

    let report = explain_finding(&trace, &[CLIENT]);
    report.assert_mentions("Get {k}");
    report.assert_omits("it sends this");
}

/// A report points out ten or more consecutive calls to one server, and this clerk makes twelve.
#[test]
fn a_clerk_that_waits_shows_the_server_that_it_keeps_calling() {
    let mut trace = Trace::with_clerk();
    trace.add(SECOND, Operation::Called { clerk: 0, request: "get(k)".to_owned() });
    trace.show(9 * SECOND, S1, follower(1));
    for attempt in 0..12 {
        trace.send((9000 + 10 * attempt) * MS, CLIENT, S1, "Get {k}").reply("WrongLeader");
    }

    let report = explain_failure(&trace);
    report.assert_step("clerk 0 calls get(k), and has no answer");
    report.assert_step(
        "clerk 0 sends S1 (follower) Get {k}; the reply is WrongLeader; its next 11 calls all go \
         to S1 too",
    );
}

/// A clerk returns, begins its next operation and sends its request at second 5. The history gives
/// the first two later times than the request has in the trace.
#[test]
fn the_actions_of_a_clerk_at_one_instant_keep_their_order() {
    for shift in [0, 1, 50] {
        let mut trace = Trace::with_clerk();
        trace.show(0, S0, leader(1));
        trace.send(5 * SECOND - 2 * MS, CLIENT, S0, "Get {k}").reply("v");
        trace.send(5 * SECOND, CLIENT, S0, "Put {k}").reply("WrongLeader");

        let returned = 5 * SECOND + shift;
        let get = Op { returned: Some(returned), ..operation("get", 4..5) };
        let put = Op { call: returned + 1, returned: None, ..operation("put", 5..6) };
        let run = Run { ops: vec![get, put], focus: Some(6 * SECOND), ..Run::default() };
        let report = explain(&trace, run, Evidence { is_over_time: true, ..Evidence::default() });

        let texts = report.texts();
        let position = |start| texts.iter().position(|text| text.starts_with(start)).unwrap();
        let starts = ["clerk 0: get(k)", "clerk 0 calls put(k)", "clerk 0 sends S0 (leader) Put"];
        assert!(starts.map(position).is_sorted(), "{texts:#?}");
        assert!(report.story.steps.is_sorted_by_key(|step| step.t));
    }
}

/// Only the answers of the last second count.
#[test]
fn a_wait_without_operations_shows_the_last_answers_to_clients() {
    let mut trace = Trace::with_client();
    trace.show(SECOND, S0, leader(1));
    trace.send(2000 * MS, CLIENT, S0, "Read {old}").reply("fine");
    trace.send(9500 * MS, CLIENT, S0, "Read {k}").reply("not here");
    trace.send(9600 * MS, CLIENT, S1, "Write {k}").lose();

    let report = explain_topic(&trace, "", Topic::LongestWait);
    report.assert_mentions("C0 sends S0 (leader) Read {k}; the reply is not here");
    report.assert_omits("{old}");
}

#[test]
fn a_step_at_the_call_of_a_write_brings_its_first_attempt() {
    let mut trace = Trace::with_clerk();
    trace.send(2 * SECOND, CLIENT, S0, "Put {k}").reply("WrongGroup");
    trace.send(3 * SECOND, CLIENT, S1, "Put {k}").reply("Version");

    // Both the Put and the check's step begin at second 1.
    let run = Run { ops: vec![operation("put", 1..4)], ..Run::default() };
    explain(&trace, run, one_step(SECOND, vec![trace.name(CLIENT)], "it begins"))
        .assert_mentions("the reply is WrongGroup; it sends this to another server");
}

/// Raft's description of a reply normally belongs to the latest call of the same task. But all
/// callbacks share one task number, and this trace has lost Raft's request. The latest call is
/// therefore the client's, which must keep its own reply.
#[test]
fn a_reply_of_raft_is_not_given_to_the_call_of_a_client() {
    let mut trace = Trace::with_client();
    trace.send(SECOND, CLIENT, S0, "Put {k}").reply("Done");
    let reply = Reply::Append { term: 1, outcome: Outcome::Matched };
    let received = Raft { server: S0, what: What::Received { from: S1, reply } };
    trace.insert(2 * SECOND, &trace.name(S0), TEST_TASK, received);

    let timeline = Timeline::read(trace.records);
    assert_eq!(timeline.reply_text(&timeline.calls[0]), "Put: Done");
}
