//! What a story may name as its cause, and whom it may suspect. The audit tests the same rules on
//! correct runs; these runs are faulty, or too rare for it.

use events::raft::{Outcome, Reply};

use super::given::texts;
use super::latest::{MS, add_rpc, with_client};
use super::*;
use crate::annotation::{Annotation, Kind, NEMESIS_ROW};

/// S0 appends an entry at second 9 and commits it at once, long after its last reply.
fn lone_commit(events: &mut synthetic::Run) {
    (0..3).for_each(|it| {
        events.log(SECOND, it, (if it == 0 { Leader } else { Follower }, 1), 0, &[], 0)
    });
    (1..3).for_each(|to| add_rpc(events, 8900 * MS, (0, to), ("AppendEntries", "{}"), Some("ok")));
    events.log(9 * SECOND, 0, (Leader, 1), 0, &[1], 1);
}

#[test]
fn the_cause_is_the_commit_of_a_minority_and_not_an_earlier_reply() {
    let mut events = synthetic::Run::new(3);
    lone_commit(&mut events);
    let explained = explain(events, Run::default(), &Evidence::default());
    let commit = "S0 commits entry 1 of T1 as leader in T1, when 1 of 3 servers have it (S0)";
    assert_eq!(cause(&explained), Some(commit));
    assert!(texts(&explained).iter().all(|it| !it.contains("receives")), "{explained:?}");
}

#[test]
fn one_server_may_be_a_majority_after_a_change_of_members() {
    let mut events = synthetic::Run::new(3);
    lone_commit(&mut events);
    events.raft(2 * SECOND, 0, 1, What::Members { voters: vec![0], learners: vec![1, 2] });
    assert_eq!(cause(&explain(events, Run::default(), &Evidence::default())), None);
}

#[test]
fn servers_that_differ_after_the_same_log_have_a_story_without_raft() {
    let story = |second_log: &[u64]| {
        let mut events = with_client();
        events.log(SECOND, 0, (Leader, 1), 0, &[1, 1], 2);
        restart(&mut events, 2 * SECOND, 1);
        events.log(2 * SECOND, 1, (Follower, 1), 1, second_log, 1);
        events.log(3 * SECOND, 1, (Follower, 1), 1, second_log, 1 + second_log.len() as u64);
        let evidence = Evidence { observed: "S0 and S1 differ".to_owned(), ..Evidence::default() };
        explain(events, Run::default(), &evidence)
    };
    let expected = [
        "S1 restarts after a crash, in T1 with a log up to 2 and a snapshot up to 1",
        "the logs of S0 and S1 end with 2@T1, and are committed up to 2",
        "S0 and S1 differ",
    ];
    assert_eq!(texts(&story(&[1])), expected);
    assert!(texts(&story(&[])).iter().any(|it| it.contains("becomes leader")));
}

#[test]
fn the_request_that_a_check_tells_of_is_told_once() {
    let mut events = with_client();
    events.add(0, "test", 0, Cluster::Named { node: events.node(3), name: "A".into() });
    add_rpc(&mut events, 2 * SECOND, (3, 0), ("Put", "{k}"), Some("Ok"));
    events.add(2002 * MS, "test", 0, Fault::DropsReply);
    add_rpc(&mut events, 3 * SECOND, (3, 1), ("Put", "{k}"), Some("Version"));
    let told = "client-0 sends Put(k), but the reply is lost".to_owned();
    let steps = vec![Step::new(2 * SECOND, vec![events.node(3)], told)];
    let story = texts(&explain(events, Run::default(), &Evidence { steps, ..Evidence::default() }));
    assert_eq!(story.iter().filter(|it| it.contains("is lost")).count(), 1, "{story:#?}");
    assert!(story[0].contains("the reply Ok is lost"), "{story:#?}");
}

/// All callbacks have the same number, and the trace has lost the request to which Raft's reply
/// belongs.
#[test]
fn a_reply_of_raft_is_not_given_to_the_call_of_a_client() {
    let mut events = with_client();
    add_rpc(&mut events, SECOND, (3, 0), ("Put", "{k}"), Some("Done"));
    let reply = Reply::Append { term: 1, outcome: Outcome::Matched };
    events.raft(2 * SECOND, 0, 0, What::Received { from: 1, reply });
    let timeline = Timeline::read(events.records.into_iter(), Words::default());
    assert_eq!(timeline.reply_of(&timeline.calls[0]), "Put: Done");
}

#[test]
fn a_fault_whose_end_the_trace_lacks_lasts_as_long_as_its_annotation() {
    let faults = |end: u64| {
        let (mut events, name) = (synthetic::Run::new(3), "slow disks".to_owned());
        let began = Fault::Began { fault: 0, name: name.clone(), targets: Vec::new() };
        events.add(SECOND, "test", 0, began);
        let ended = Annotation {
            tag: NEMESIS_ROW.to_owned(),
            start: SECOND,
            end: Some(end),
            text: name,
            details: String::new(),
            kind: Kind::Fault,
        };
        let run = Run { annotations: vec![ended], ..Run::default() };
        let evidence = Evidence { steps: vec![Step::default()], ..Evidence::default() };
        explain(events, run, &evidence).story.unwrap().faults
    };
    assert_eq!(faults(11 * SECOND), ["slow disks"]);
    assert_eq!(faults(9 * SECOND), [""; 0]);
}

#[test]
fn a_fault_of_the_leader_names_the_server_that_it_has_hit() {
    let faults = |name: &str, targets: Vec<usize>| {
        let mut events = synthetic::Run::new(3);
        events.add(SECOND, "test", 0, Fault::Began { fault: 0, name: name.to_owned(), targets });
        explain(events, Run::default(), &Evidence::default()).story.unwrap().faults
    };
    assert_eq!(faults("mute the leader", vec![2]), ["mute S2 (leader when this began)"]);
    let slow = faults("slow the leader of G12 by 5 ms", vec![0]);
    assert_eq!(slow, ["slow G12.S0 (leader when this began) by 5 ms"]);
    assert_eq!(
        faults("mute the leader", vec![]),
        ["mute the leader (no effect, because nobody led)"]
    );
}
