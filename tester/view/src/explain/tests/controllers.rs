//! Steps about the requests of a controller, which is a client that the test has given a label.
//! The check always has one step of its own, and the run fails at second 10.

use events::Member;

use super::{Report, explain, one_step};
use crate::Run;
use crate::explain::{Evidence, Topic};
use crate::synthetic::{CLIENT, MS, S0, S1, S2, SECOND, Trace, leader};

/// A run whose `CLIENT` has the label `mover`.
fn trace_with_mover() -> Trace {
    let mut trace = Trace::with_client();
    trace.declare(S0, Member::Server { group: 0, server: 0 });
    trace.label(CLIENT, "mover");
    trace
}

/// Explains a check that asks for these topics, and whose step at second 1 names no node.
fn explain_move(trace: &Trace, topics: &[Topic]) -> Report {
    let topics = topics.to_vec();
    let evidence = Evidence { topics, ..one_step(SECOND, Vec::new(), "a move begins") };
    explain(trace, Run::default(), evidence)
}

/// Explains a check whose step is an action of the mover.
fn explain_step_of_mover(trace: &Trace, time: u64, text: &str) -> Report {
    explain(trace, Run::default(), one_step(time, vec![trace.name(CLIENT)], text))
}

fn calls_about_shard_1() -> Topic {
    Topic::Calls("shard: 1".to_owned())
}

#[test]
fn a_controllers_last_call_about_the_shard_is_a_step() {
    let mut trace = trace_with_mover();
    trace.send(2 * SECOND, CLIENT, S0, "Freeze {shard: 1}").reply("not the last");
    trace.send(3 * SECOND, CLIENT, S0, "Freeze {shard: 1}").reply("data");
    trace.send(4 * SECOND, CLIENT, S0, "Freeze {shard: 11}").reply("another shard");
    trace.send(5 * SECOND, S2, S0, "Freeze {shard: 1}").reply("no controller");

    let expected = [
        (1, "a move begins"),
        (3, "mover sends S0 Freeze {shard: 1}; the reply is data"),
        (10, "the test fails"),
    ];
    assert_eq!(explain_move(&trace, &[calls_about_shard_1()]).timed_texts(), expected);
}

#[test]
fn a_request_without_a_reply_is_a_step_if_no_attempt_got_one() {
    let mut trace = trace_with_mover();
    trace.send(2 * SECOND, CLIENT, S0, "Freeze {shard: 1}").reply("data");
    trace.send(3 * SECOND, CLIENT, S0, "Freeze {shard: 1}");
    trace.send(4 * SECOND, CLIENT, S0, "Install {shard: 1}");
    trace.send(5 * SECOND, CLIENT, S0, "Install {shard: 1}");

    let expected = [
        (1, "a move begins"),
        (2, "mover sends S0 Freeze {shard: 1}; the reply is data"),
        (5, "mover sends S0 Install {shard: 1}; it has not arrived by the end"),
        (10, "the test fails"),
    ];
    assert_eq!(explain_move(&trace, &[calls_about_shard_1()]).timed_texts(), expected);
}

#[test]
fn a_repeated_request_with_another_reply_comes_with_the_first_one() {
    let mut trace = trace_with_mover();
    trace.show(0, S0, leader(1));
    trace.send(2 * SECOND, CLIENT, S0, "Freeze {shard: 1}").reply("data");
    trace.send(3 * SECOND, CLIENT, S0, "Freeze {shard: 1}").reply("nothing");

    let report = explain_move(&trace, &[calls_about_shard_1()]);
    assert_eq!(report.texts()[1], "mover sends S0 (leader) Freeze {shard: 1}; the reply is data");
    report.assert_step_ends_with(2, "the reply is nothing; the same request was sent at 2.0000 s");
}

#[test]
fn a_move_shows_the_last_requests_of_a_controller_whose_rpcs_lack_the_field() {
    let mut trace = trace_with_mover();
    trace.send(2 * SECOND, CLIENT, S0, "Order Release(1)").reply("ok");

    explain_move(&trace, &[calls_about_shard_1()]).assert_mentions("Release(1)");
}

/// The check expects both groups to be called, but the mover calls only group 2.
#[test]
fn a_group_that_gets_no_request_is_a_step_if_another_one_gets_it() {
    let with_request = |request| {
        let mut trace = trace_with_mover();
        let mut topics = vec![calls_about_shard_1()];
        for (node, group) in [(S1, 1), (S2, 2)] {
            trace.declare(node, Member::Server { group, server: 0 });
            trace.show(0, node, leader(1));
            topics.push(Topic::ExpectedCall { since: SECOND, server: trace.name(node) });
        }
        trace.send(2 * SECOND, CLIENT, S2, request).reply("ok");
        explain_move(&trace, &topics)
    };

    let report = with_request("Install {shard: 1}");
    report.assert_step("from here on, G1 is sent no request with `shard: 1`");
    assert_eq!(report.count("no request"), 1);

    // The mover has skipped this shard altogether.
    assert_eq!(with_request("Install {shard: 2}").count("no request"), 2);

    // This solution has another name for the field, so its absence proves nothing.
    with_request("Install {id: 1}").assert_omits("no request");
}

/// A story ordinarily has the last three updates of a worker, and none of its requests for work.
#[test]
fn a_call_that_the_check_singles_out_is_shown_among_routine_ones() {
    let mut trace = Trace::with_client();
    trace.label(CLIENT, "worker");
    trace.send(SECOND, CLIENT, S0, "GetTask ()").reply("Map");
    trace.send(3 * SECOND, CLIENT, S0, "Finish {map: 7}").reply("ok");
    trace.send(4 * SECOND, CLIENT, S0, "Finish {reduce: 0}").reply("ok");
    trace.send(5 * SECOND, CLIENT, S0, "Finish {reduce: 1}").reply("ok");
    trace.send(6 * SECOND, CLIENT, S0, "Finish {reduce: 2}").reply("ok");
    trace.send(7 * SECOND, CLIENT, S0, "GetTask ()").reply("Exit");
    trace.send(8 * SECOND, CLIENT, S0, "GetTask ()").lose();

    let ordinary = explain_move(&trace, &[]);
    ordinary.assert_omits("Finish {map: 7}");
    ordinary.assert_omits("the reply is Exit");

    let next_call = Topic::NextCall { from: trace.name(CLIENT), since: 2 * SECOND };
    explain_move(&trace, &[next_call]).assert_mentions("Finish {map: 7}");

    let last_call = Topic::LastCall { from: trace.name(CLIENT), to: trace.name(S0) };
    explain_move(&trace, &[last_call]).assert_mentions("the reply is Exit");
}

/// The Gets in between do not interrupt the series of Puts.
#[test]
fn a_controller_that_repeats_a_request_shows_how_often() {
    let mut trace = trace_with_mover();
    for second in 2..=5 {
        trace.send(second * SECOND, CLIENT, S0, "Put {k}").reply("Version");
        trace.send(second * SECOND + 10 * MS, CLIENT, S0, "Get {k}").reply("v");
    }

    explain_step_of_mover(&trace, SECOND, "it begins")
        .assert_mentions("the reply is Version; it sends this 3 more times");
}

#[test]
fn a_race_shows_each_write_to_the_store_with_the_read_before_it() {
    let mut trace = trace_with_mover();
    trace.send(2 * SECOND, CLIENT, S0, "Get {unrelated}").reply("0");
    trace.send(3 * SECOND, CLIENT, S0, "Get {next}").reply("4");
    trace.send(4 * SECOND, CLIENT, S0, "Put {next}").reply("ok");
    trace.send(5 * SECOND, CLIENT, S1, "Freeze {shard: 1}").reply("data");
    trace.send(6 * SECOND, CLIENT, S0, "Get {current}").reply("6");
    trace.send(7 * SECOND, CLIENT, S0, "Put {current}").reply("ok");
    trace.send(8 * SECOND, CLIENT, S0, "Put {none}").reply("ok");

    let report = explain_move(&trace, &[Topic::RaceAt(trace.name(S0))]);
    assert_eq!(report.seconds(), [1, 3, 4, 6, 7, 8, 10]);
}

/// Only whole names are replaced.
#[test]
fn a_controller_is_named_by_its_label() {
    explain_step_of_mover(&trace_with_mover(), SECOND, "client-0 calls client-01")
        .assert_step("mover calls client-01");
}

/// The mover sends a request of this `method` that is too long for a step, and then a short Get.
fn explain_long_request_and_get(method: &str) -> Report {
    let request = format!("{method} {{key: k, value: {}, version: 7}}", "é".repeat(100));
    let mut trace = trace_with_mover();
    trace.send(2 * SECOND, CLIENT, S0, &request).reply("ok");
    trace.send(3 * SECOND, CLIENT, S0, "Get {j}").reply("ok");
    explain_step_of_mover(&trace, SECOND, "it begins")
}

#[test]
fn a_controller_shows_its_update_and_not_a_later_get() {
    let report = explain_long_request_and_get("Put");

    assert_eq!(report.seconds(), [1, 2, 10], "the check's step, the Put and the failure");
    assert_eq!(report.texts()[0], "it begins");
    report.assert_step_ends_with(1, "éé … version: 7}; the reply is ok");
}

#[test]
fn a_controller_without_updates_shows_its_last_two_gets() {
    let report = explain_long_request_and_get("Get");

    let [_, first_get, second_get, ..] = report.texts()[..] else { panic!("{:#?}", report.lines) };
    assert!(first_get.contains("Get {key: k, "), "{first_get}");
    assert_eq!(second_get, "mover sends S0 Get {j}; the reply is ok");
}

/// The trace's account has the text of the reply, so it replaces the check's.
#[test]
fn the_request_that_a_check_tells_of_is_told_once() {
    let mut trace = trace_with_mover();
    trace.send(2 * SECOND, CLIENT, S0, "Put {k}").drop_reply("Ok");
    trace.send(3 * SECOND, CLIENT, S1, "Put {k}").reply("Version");

    let step = "client-0 sends Put(k), but the reply is lost";
    let report = explain_step_of_mover(&trace, 2 * SECOND, step);
    report.assert_mentions("the reply Ok is lost");
    assert_eq!(report.count("is lost"), 1);
}
