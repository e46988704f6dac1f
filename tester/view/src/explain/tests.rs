mod causes;
mod clues;
mod given;
mod injected;
mod latest;
mod manual;
mod proofs;

use events::raft::Role::{Candidate, Follower, Leader};
use events::raft::{State, What};
use events::{Cluster, Fault, Member, Operation, Rpc, rpc};

use super::*;
use crate::Failure;
use crate::history::Op;
use crate::synthetic;
use crate::timeline::Words;

const SECOND: u64 = 1_000_000_000;

/// Explains a run that fails after ten seconds.
fn explain(events: synthetic::Run, mut run: Run, evidence: &Evidence) -> Explanation {
    run.failure = Some(Failure { t: 10 * SECOND, node: "test".to_owned(), what: String::new() });
    let mut timeline = Timeline::read(events.records.into_iter(), Words::default());
    timeline.add_histories(&run);
    timeline.explain(&run, evidence)
}

fn violation(
    mut events: synthetic::Run,
    server: u32,
    rule: &str,
    index: Option<u64>,
) -> Explanation {
    events.raft(10 * SECOND, server, 1, What::Violation { rule: rule.to_owned(), index });
    explain(
        events,
        Run::default(),
        &Evidence { rule: Some(rule.to_owned()), ..Evidence::default() },
    )
}

fn calls_about_shard_1() -> Vec<Topic> {
    vec![Topic::Calls("shard: 1".to_owned())]
}

/// The second and the text of each step.
fn steps(explanation: &Explanation) -> Vec<(u64, &str)> {
    let steps = &explanation.story.as_ref().expect("a story").steps;
    steps.iter().map(|step| (step.t / SECOND, step.text.as_str())).collect()
}

/// The text of the step that the story names as its cause.
fn cause(explanation: &Explanation) -> Option<&str> {
    let story = explanation.story.as_ref().expect("a story");
    story.cause.map(|at| story.steps[at].text.as_str())
}

fn restart(events: &mut synthetic::Run, t: u64, server: u32) {
    events.add(t - 1, "test", 0, Cluster::Crashed { node: events.node(server) });
    events.add(t, "test", 0, Cluster::Started { node: events.node(server) });
}

#[test]
fn a_lost_entry_is_followed_from_its_creation() {
    let mut events = synthetic::Run::new(3);
    events.start(0, 2);
    events.log(SECOND, 0, (Leader, 1), 0, &[1], 0);
    events.log(2 * SECOND, 1, (Follower, 1), 0, &[1], 0);
    events.log(3 * SECOND, 0, (Leader, 1), 0, &[1], 1);
    restart(&mut events, 4 * SECOND, 1);
    events.log(4 * SECOND, 1, (Follower, 1), 0, &[], 0);
    events.log(10 * SECOND, 1, (Leader, 2), 0, &[], 0);
    let explanation = violation(events, 1, "leader completeness", Some(1));
    let expected = [
        (1, "S0 appends entry 1 of T1: <1@1>"),
        (1, "S0 becomes leader of T1; its log ends with entry 1 of T1"),
        (3, "S0 commits entry 1 of T1 as leader in T1, when 2 of 3 servers have it (S0, S1)"),
        (4, "S1 restarts without entry 1 of T1, which it had before"),
        (10, "S1 becomes leader of T2 with an empty log"),
        (10, "the rule \"leader completeness\" breaks on S1, at index 1"),
    ];
    assert_eq!(steps(&explanation), expected);
    // A correct server may lose an entry that it has not acknowledged.
    assert_eq!(cause(&explanation), None);
    assert_eq!(explanation.story.as_ref().unwrap().suspects, [3]);
    assert!(explanation.lines.iter().any(|line| line.starts_with("logs at 10.000 s")));
}

#[test]
fn a_snapshot_is_not_counted_as_a_copy_of_an_entry() {
    let mut events = synthetic::Run::new(3);
    events.log(SECOND, 0, (Leader, 1), 0, &[1], 0);
    events.log(2 * SECOND, 2, (Follower, 2), 0, &[2], 0);
    events.log(3 * SECOND, 1, (Leader, 2), 1, &[], 1);
    events.log(10 * SECOND, 0, (Follower, 2), 0, &[1], 1);
    let explanation = violation(events, 0, "state machine safety", Some(1));
    let commit = (10, "S0 commits entry 1 of T1 as follower in T2");
    assert!(steps(&explanation).contains(&commit), "{explanation:?}");
}

#[test]
fn a_server_that_fails_to_restart_has_no_role() {
    let mut events = synthetic::Run::new(2);
    events.log(SECOND, 0, (Leader, 1), 0, &[1], 0);
    restart(&mut events, 2 * SECOND, 0);
    let lines = violation(events, 0, "log matching", Some(1)).lines;
    assert!(lines.iter().any(|line| line.starts_with("  S0 down ")), "{lines:?}");
}

#[test]
fn a_second_leader_is_explained_by_votes_and_needs_no_logs() {
    let mut events = synthetic::Run::new(3);
    let state = |role, vote| State { term: 3, role, vote: Some(vote), ..State::default() };
    events.state(SECOND, 0, state(Candidate, 0));
    events.state(2 * SECOND, 2, state(Follower, 0));
    events.state(3 * SECOND, 0, state(Leader, 0));
    restart(&mut events, 4 * SECOND, 2);
    events.state(5 * SECOND, 2, state(Follower, 1));
    events.state(10 * SECOND, 1, state(Leader, 1));
    let explanation = violation(events, 1, "election safety", None);
    let steps = steps(&explanation);
    assert_eq!(steps.iter().map(|step| step.0).collect::<Vec<_>>(), [2, 3, 4, 5, 10, 10]);
    assert_eq!((steps[0].1, steps[3].1), ("S2 votes for S0 in T3", "S2 votes for S1 in T3"));
    assert!(steps[2].1.starts_with("S2 restarts after a crash"), "{steps:?}");
    assert_eq!(cause(&explanation), Some("S2 votes for S1 in T3"));
    assert!(!explanation.lines.iter().any(|line| line.starts_with("logs at")));
}

/// As in a `tester::History`, no event says which client the clerk uses, so that is inferred from
/// its first call.
#[test]
fn a_stale_read_names_the_old_leader_and_the_faults() {
    let mut events =
        synthetic::Run::of(["server-0-0", "server-0-1", "client-7"].map(String::from).to_vec());
    events.add(
        0,
        "test",
        0,
        Cluster::Member { node: events.node(2), member: Member::Client { number: 7 } },
    );
    events.raft(SECOND, 0, 1, What::Reported { term: 1, role: Leader });
    events.raft(3 * SECOND, 1, 1, What::Reported { term: 2, role: Leader });
    let link = |state: Option<&str>, nodes: [u32; 2]| Fault::Condition {
        name: "link".to_owned(),
        nodes: nodes.map(|server| format!("server-0-{server}")).to_vec(),
        state: state.map(str::to_owned),
    };
    events.add(SECOND, "test", 0, link(Some("slow"), [1, 0]));
    events.add(2 * SECOND, "test", 0, link(None, [1, 0]));
    events.add(2 * SECOND, "test", 0, link(Some("cut"), [0, 1]));
    events.add(6 * SECOND, "test", 1005, Operation::Called { clerk: 1, request: String::new() });
    events.call(5, 6 * SECOND, 2, 0, false);
    let op = |client, key: &str, answer: &str, call| {
        let (key, out_value) = (key.to_owned(), Some(answer.to_owned()));
        Op { client, key, out_value, call, returned: Some(call + SECOND), ..Op::default() }
    };
    let ops = vec![
        op(0, "Add", "1", 4 * SECOND),
        op(0, "Other", "", 5 * SECOND),
        op(1, "Read", "0", 6 * SECOND),
    ];
    let run = Run { ops, marked: vec![0, 2], focus: Some(7 * SECOND), ..Run::default() };
    let explanation = explain(events, run, &Evidence::default());
    let last = "clerk 1: Read, called at 6.0000 s, returns 0 after a reply from S0; this is one \
                of 2 operations that contradict each other";
    let expected = [
        (3, "S1 becomes leader of T2; at the end, S0 still acts as leader of T1"),
        (5, "clerk 0: Add, called at 4.0000 s, returns 1"),
        (7, last),
    ];
    let mut steps = steps(&explanation);
    assert!(steps.remove(2).1.ends_with("without a message from another server meanwhile"));
    assert_eq!(steps, expected);
    assert!(
        explanation.lines.contains(&"faults in force: S0→S1: cut".to_owned()),
        "{explanation:?}"
    );
}

#[test]
fn an_answer_after_the_illegal_one_is_shown() {
    let op = |client, key: &str, answer: &str, call, returned| {
        let (key, out_value) = (key.to_owned(), Some(answer.to_owned()));
        Op { client, key, out_value, call, returned: Some(returned), ..Op::default() }
    };
    let ops =
        vec![op(0, "Add", "Rejected", SECOND, 5 * SECOND), op(1, "Read", "1", SECOND, 3 * SECOND)];
    let run = Run { ops, marked: vec![0, 1], focus: Some(3 * SECOND), ..Run::default() };
    let explanation = explain(synthetic::Run::new(1), run, &Evidence::default());
    let expected = (1, "clerk 0 calls Add, which later returns Rejected, at 5.0000 s");
    assert_eq!(steps(&explanation)[0], expected);
}

#[test]
fn a_story_has_at_most_six_steps_and_cannot_forge_lines() {
    let step = |second| Step::new(second * SECOND, Vec::new(), "a\nhint: b".to_owned());
    let evidence = Evidence { steps: (1..=10).map(step).collect(), ..Evidence::default() };
    let explanation = explain(synthetic::Run::new(1), Run::default(), &evidence);
    assert_eq!(steps(&explanation).iter().map(|it| it.0).collect::<Vec<_>>(), [5, 6, 7, 8, 9, 10]);
    assert_eq!(explanation.lines[1], "  1.  5.0000 s  a hint: b");
}

#[test]
fn without_evidence_the_latest_events_are_not_called_a_cause() {
    let mut events = synthetic::Run::new(2);
    events.log(SECOND, 1, (Follower, 1), 0, &[1], 1);
    events.log(2 * SECOND, 0, (Leader, 2), 0, &[1, 2, 2], 1);
    events.call(3, 9 * SECOND, 0, 1, false);
    let explanation = explain(events, Run::default(), &Evidence::default());
    assert_eq!(explanation.lines[0], "the last events before the failure:");
    let stuck = (1, "S1 has a log up to 1@T1 with commit index 1, and gets no further");
    assert!(steps(&explanation).contains(&stuck), "{explanation:?}");
    assert!(explain(synthetic::Run::new(2), Run::default(), &Evidence::default()).story.is_none());
}

#[test]
fn raft_is_no_suspect_below_a_service_without_clients() {
    let suspects = |has_service| {
        let mut events = synthetic::Run::new(2);
        events.log(SECOND, 1, (Follower, 1), 0, &[1], 1);
        events.log(2 * SECOND, 0, (Leader, 2), 0, &[1, 2, 2], 1);
        events.call(3, 9 * SECOND, 0, 1, false);
        let evidence = Evidence { has_service, ..Evidence::default() };
        explain(events, Run::default(), &evidence).story.expect("a story").suspects.len()
    };
    assert!(suspects(false) > 0);
    assert_eq!(suspects(true), 0);
}

/// Adds a request about `shard` from node `from` to node 1, at second `call`.
fn add_shard_request(events: &mut synthetic::Run, call: u64, from: u32, method: &str, shard: u32) {
    let sent = rpc::What::Sent {
        from: events.node(from).into(),
        to: Some(events.node(1).into()),
        service: "KV".into(),
        method: method.to_owned().into(),
        bytes: 1,
        fate: rpc::Fate::Delivered,
    };
    let request = rpc::What::Request { text: format!("{{shard: {shard}}}") };
    for what in [sent, request] {
        events.add(call * SECOND, "test", 0, Rpc { call, what });
    }
}

/// Like [`add_shard_request`], with a reply.
fn add_shard_call(events: &mut synthetic::Run, call: u64, from: u32, method: &str, shard: u32) {
    add_shard_request(events, call, from, method, shard);
    let reply = rpc::What::Reply { text: format!("{{keys: {call}}}") };
    for what in [reply, rpc::What::Answered { bytes: 1 }] {
        events.add(call * SECOND, "test", 0, Rpc { call, what });
    }
}

#[test]
fn a_request_without_a_reply_is_a_step_if_no_attempt_got_one() {
    let mut events = synthetic::Run::new(3);
    events.add(0, "test", 0, Cluster::Named { node: events.node(0), name: "mover".to_owned() });
    add_shard_call(&mut events, 2, 0, "Freeze", 1);
    for (call, method) in [(3, "Freeze"), (4, "Install"), (5, "Install")] {
        add_shard_request(&mut events, call, 0, method, 1);
    }
    let given = vec![Step::new(SECOND, Vec::new(), "a move begins".to_owned())];
    let topics = calls_about_shard_1();
    let evidence = Evidence { steps: given, topics, ..Evidence::default() };
    let expected = [
        (2, "mover sends S1 Freeze {shard: 1}; the reply is {keys: 2}"),
        (5, "mover sends S1 Install {shard: 1}; it has not arrived by the end"),
    ];
    assert_eq!(steps(&explain(events, Run::default(), &evidence))[1..3], expected);
}

#[test]
fn a_controllers_last_call_about_the_shard_is_a_step() {
    let mut events = synthetic::Run::new(3);
    events.add(0, "test", 0, Cluster::Named { node: events.node(0), name: "mover".to_owned() });
    // Only the second call counts: the third is about another shard, and the fourth has no role.
    for (call, from, shard) in [(2, 0, 1), (3, 0, 1), (4, 0, 11), (5, 2, 1)] {
        add_shard_call(&mut events, call, from, "Freeze", shard);
    }
    let evidence = Evidence {
        steps: vec![Step::new(SECOND, Vec::new(), "a move begins".to_owned())],
        topics: calls_about_shard_1(),
        ..Evidence::default()
    };
    let expected = [
        (1, "a move begins"),
        (3, "mover sends S1 Freeze {shard: 1}; the reply is {keys: 3}"),
        (10, "the test fails"),
    ];
    assert_eq!(steps(&explain(events, Run::default(), &evidence)), expected);
}
