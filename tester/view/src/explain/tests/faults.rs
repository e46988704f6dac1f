//! How a story tells of what the test has injected: faults, stalled tasks and dropped replies. Each
//! run fails at `END`, which is second 10.

use events::{Cluster, Fault};

use super::{END, Report, explain, explain_failure, explain_finding, one_step};
use crate::Run;
use crate::annotation::{Annotation, Kind, NEMESIS_ROW};
use crate::synthetic::{MS, S0, S1, S2, SECOND, TEST_TASK, Task, Trace, follower, leader};

#[test]
fn a_link_that_fails_in_both_directions_is_one_fault() {
    let mut trace = Trace::with_servers(3);
    for (from, to) in [(S0, S1), (S0, S2), (S1, S0)] {
        trace.set_link(SECOND, from, to, Some("cut"));
    }

    explain_failure(&trace).assert_step("a fault begins: S0↔S1, S0→S2: cut");
}

/// The server with the same number in group 1 keeps its name.
#[test]
fn a_fault_calls_a_server_by_its_label() {
    let mut trace = Trace::with_servers(2);
    trace.label(S0, "store");
    let state = Some("reach only S0, S1, G1.S0".to_owned());
    trace.add(SECOND, Fault::Condition { name: "clients".to_owned(), nodes: Vec::new(), state });

    assert_eq!(explain_failure(&trace).story.faults, ["clients: reach only store, S1, G1.S0"]);
}

#[test]
fn a_fault_of_the_leader_names_the_server_that_it_has_hit() {
    let listed_as = |fault, targets: &[usize]| {
        let mut trace = Trace::with_servers(3);
        trace.begin_fault(SECOND, fault, targets);
        explain_failure(&trace).story.faults
    };

    assert_eq!(listed_as("mute the leader", &[2]), ["mute S2 (leader when this began)"]);
    assert_eq!(
        listed_as("slow the leader of G12 by 5 ms", &[0]),
        ["slow G12.S0 (leader when this began) by 5 ms"]
    );
    assert_eq!(
        listed_as("mute the leader", &[]),
        ["mute the leader (no effect, because nobody led)"]
    );
}

#[test]
fn a_fault_whose_end_the_trace_lacks_lasts_as_long_as_its_annotation() {
    let mut trace = Trace::with_servers(3);
    trace.begin_fault(SECOND, "slow disks", &[]);
    let with_end_at = |time| {
        let annotation = Annotation {
            tag: NEMESIS_ROW.to_owned(),
            start: SECOND,
            end: Some(time),
            text: "slow disks".to_owned(),
            details: String::new(),
            kind: Kind::Fault,
        };
        let run = Run { annotations: vec![annotation], ..Run::default() };
        explain(&trace, run, one_step(0, Vec::new(), "it begins"))
    };

    assert_eq!(with_end_at(END + SECOND).story.faults, ["slow disks"]);
    with_end_at(END - SECOND).assert_omits("slow disks");
}

#[test]
fn a_reply_that_the_test_drops_is_lost() {
    let mut trace = Trace::with_servers(2);
    trace.send(9300 * MS, S0, S1, "Freeze 1").drop_reply("data");

    explain_finding(&trace, &[S0, S1]).assert_step("S0 sends S1 Freeze 1; the reply data is lost");
}

const STALL_START: u64 = 9100 * MS;
const DURING_STALL: u64 = STALL_START + 10 * MS;
const AFTER_STALL: u64 = STALL_START + 30 * MS;

/// A task of the leader S0 is stalled for 20 ms, and S0 is deposed.
fn trace_with_stall(task: u64, deposed_at: u64) -> Trace {
    let mut trace = Trace::with_servers(2);
    trace.show(SECOND, S0, leader(1));
    trace.stall(STALL_START, S0, Task { name: "sender", number: task }, 20 * MS);
    trace.show(deposed_at, S0, follower(2));
    trace
}

/// Lets `TEST_TASK` send a request as if S0 still led, and explains a finding that shows it.
#[track_caller]
fn explain_request_of_deposed_leader(mut trace: Trace) -> Report {
    trace.send(9300 * MS, S0, S1, "AppendEntries T2").reply("ok");
    let report = explain_finding(&trace, &[S0, S1]);
    report.assert_step("S0 sends S1 AppendEntries T2; the reply is ok");
    report
}

#[test]
fn a_stall_is_a_step_if_the_sender_of_a_request_has_changed_its_role_in_it() {
    explain_request_of_deposed_leader(trace_with_stall(TEST_TASK, DURING_STALL)).assert_step(
        "S0's task sender is stalled for 20 ms at raft.rs:80; meanwhile S0 becomes a follower \
         in T2",
    );
}

#[test]
fn a_stall_of_another_task_is_no_step() {
    let trace = trace_with_stall(TEST_TASK + 1, DURING_STALL);
    explain_request_of_deposed_leader(trace).assert_omits("stalled");
}

#[test]
fn a_stall_without_a_change_of_role_is_no_step() {
    let trace = trace_with_stall(TEST_TASK, AFTER_STALL);
    explain_request_of_deposed_leader(trace).assert_omits("stalled");
}

#[test]
fn a_stall_before_an_earlier_request_is_no_step() {
    let mut trace = trace_with_stall(TEST_TASK, DURING_STALL);
    trace.send(AFTER_STALL, S0, S1, "AppendEntries T1").reply("no");
    explain_request_of_deposed_leader(trace).assert_omits("stalled");
}

#[test]
fn a_stall_is_a_step_without_any_request_if_the_failing_server_has_changed_its_role_in_it() {
    let trace = trace_with_stall(TEST_TASK, DURING_STALL);
    explain_finding(&trace, &[S0]).assert_mentions("meanwhile S0 becomes a follower in T2");
    explain_finding(&trace, &[S1]).assert_omits("stalled");

    explain_finding(&trace_with_stall(TEST_TASK, AFTER_STALL), &[S0]).assert_omits("stalled");
}

#[test]
fn a_crash_that_the_check_tells_is_not_told_again() {
    let mut trace = Trace::with_servers(3);
    trace.crash(SECOND, S0);
    let crashes_with = |text| {
        let nodes = vec!["server-0-0".to_owned()];
        let evidence = one_step(SECOND, nodes.clone(), text);
        let steps = explain(&trace, Run { nodes, ..Run::default() }, evidence).story.steps;
        steps.iter().filter(|step| step.text.contains("crashes")).count()
    };

    assert_eq!(crashes_with("S0 appends an entry"), 1);
    assert_eq!(crashes_with("S0 crashes before it can commit"), 1);
}

#[test]
fn a_server_that_is_shut_down_as_soon_as_it_starts_has_not_restarted() {
    let mut trace = Trace::with_servers(3);
    trace.start(2 * SECOND, S0);
    trace.add(2 * SECOND, Cluster::ShutDown { node: trace.name(S0) });

    let report = explain_finding(&trace, &[S0]);
    report.assert_step("S0 is shut down, and stays down");
    report.assert_omits("restarts");
}

#[test]
fn a_restart_names_the_stop_before_it_and_not_the_one_right_after() {
    let mut trace = Trace::with_servers(3);
    trace.restart(2 * SECOND, S0);
    trace.add(2 * SECOND, Cluster::ShutDown { node: trace.name(S0) });

    explain_finding(&trace, &[S0]).assert_mentions("S0 restarts after a crash");
}
