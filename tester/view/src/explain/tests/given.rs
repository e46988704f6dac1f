//! Steps that depend on what the failed check says about itself.

use super::latest::{MS, add_rpc, assert_has, with_client};
use super::*;

pub(super) fn texts(explanation: &Explanation) -> Vec<String> {
    steps(explanation).iter().map(|(_, text)| (*text).to_owned()).collect()
}

#[test]
fn an_incomplete_leader_shows_the_vote_of_the_server_with_the_newer_log() {
    let mut events = synthetic::Run::new(5);
    [0, 2, 3, 4].into_iter().for_each(|it| events.log(SECOND, it, (Follower, 2), 0, &[1], 0));
    events.log(SECOND, 1, (Follower, 2), 0, &[1, 2], 2);
    events.log(9000 * MS, 0, (Candidate, 3), 0, &[1], 0);
    add_rpc(&mut events, 9000 * MS, (0, 1), ("RequestVote", "T3"), Some("yes"));
    add_rpc(&mut events, 9500 * MS, (0, 2), ("RequestVote", "T3"), Some("yes"));
    events.log(10 * SECOND, 0, (Leader, 3), 0, &[1], 0);
    assert_has(
        &texts(&violation(events, 0, "leader completeness", Some(2))),
        "S0 sends S1 RequestVote T3; the reply is yes; S1's log ends with entry 2 of T2",
    );
}

#[test]
fn a_commit_index_that_goes_back_shows_what_this_life_has_applied() {
    let story = |restarts| {
        let mut events = synthetic::Run::new(1);
        events.log(SECOND, 0, (Follower, 1), 0, &[1, 1, 1], 3);
        events.raft(2 * SECOND, 0, 1, What::Applied { index: 3 });
        if restarts {
            restart(&mut events, 3 * SECOND, 0);
        }
        texts(&violation(events, 0, "monotonic state", Some(1)))
    };
    assert_has(&story(false), "S0 has applied up to 3");
    assert!(story(true).iter().all(|it| !it.contains("has applied")));
}

#[test]
fn growing_snapshots_are_shown_only_for_a_check_of_their_size() {
    let story = |topic: Option<Topic>| {
        let mut events = synthetic::Run::new(1);
        events.log(SECOND, 0, (Leader, 1), 0, &[], 0);
        for (t, bytes) in [(2, 50), (3, 100), (4, 900)] {
            events.add(t * SECOND, "server-0-0", 0, events::Service::SavedSnapshot { bytes });
        }
        texts(&explain(
            events,
            Run::default(),
            &Evidence { topics: Vec::from_iter(topic), ..Evidence::default() },
        ))
    };
    assert_has(&story(Some(Topic::SnapshotSizes)), "S0 saves a snapshot (50 bytes), its first");
    assert_has(&story(Some(Topic::SnapshotSizes)), "S0 saves a snapshot (900 bytes), its latest");
    assert!(story(None).iter().all(|it| !it.contains("bytes")));
}

#[test]
fn a_group_that_gets_no_request_is_a_step_if_another_one_gets_it() {
    let story = |request| {
        let names = ["server-1-0", "server-2-0", "client-0"].map(String::from);
        let mut events = synthetic::Run::of(names.to_vec());
        for (nth, group) in [(0, 1), (1, 2)] {
            let (node, member) = (events.node(nth), Member::Server { group, server: 0 });
            events.add(0, "test", 0, Cluster::Member { node, member });
            events.log(0, nth, (Leader, 1), 0, &[], 0);
        }
        events.add(0, "test", 0, Cluster::Named { node: events.node(2), name: "mover".into() });
        add_rpc(&mut events, 2 * SECOND, (2, 1), ("Install", request), Some("ok"));
        let expected = |it| Topic::ExpectedCall { since: SECOND, server: events.node(it) };
        let evidence = Evidence {
            steps: vec![Step::new(SECOND, Vec::new(), "a move begins".to_owned())],
            topics: [calls_about_shard_1(), vec![expected(0), expected(1)]].concat(),
            ..Evidence::default()
        };
        let mut story = texts(&explain(events, Run::default(), &evidence));
        story.retain(|it| it.contains("no request"));
        story
    };
    assert_eq!(story("{shard: 1}"), ["from here on, G1 is sent no request with `shard: 1`"]);
    // This solution has another name for the field.
    assert_eq!(story("{id: 1}"), [""; 0]);
}

#[test]
fn a_write_shows_its_changed_retry_and_not_the_later_read_of_the_store() {
    let story = |retry| {
        let mut events = with_client();
        events.add(0, "test", 0, Cluster::Named { node: events.node(2), name: "store".into() });
        events.add(0, "test", 0, Operation::Clerk { clerk: 0, node: events.node(3) });
        add_rpc(&mut events, 6100 * MS, (3, 0), ("Put", "{version: 1}"), Some("no"));
        add_rpc(&mut events, 6200 * MS, (3, 1), ("Put", retry), Some("ok"));
        add_rpc(&mut events, 6300 * MS, (3, 2), ("Get", "{config}"), Some("c"));
        let (call, returned) = (6 * SECOND, Some(7 * SECOND));
        let put = Op { op: "put".into(), key: "k".into(), call, returned, ..Op::default() };
        let run = Run { ops: vec![put], marked: vec![0], ..Run::default() };
        texts(&explain(events, run, &Evidence::default())).join("\n")
    };
    let changed = "Put {version: 2}; the reply is ok\n";
    assert!(story("{version: 2}").contains(changed), "{}", story("{version: 2}"));
    let same = story("{version: 1}");
    assert!(
        same.contains("a reply from server-0-1") && !same.contains("the reply is ok"),
        "{same}"
    );
}

#[test]
fn opening_a_session_is_no_attempt_of_a_write() {
    let story = |first| {
        let mut events = with_client();
        events.add(0, "test", 0, Operation::Clerk { clerk: 0, node: events.node(3) });
        add_rpc(&mut events, 6100 * MS, (3, 0), first, Some("Done(23)"));
        add_rpc(&mut events, 6200 * MS, (3, 0), ("Put", "{k}"), Some("ok"));
        let (call, returned) = (6 * SECOND, Some(7 * SECOND));
        let put = Op { op: "put".into(), key: "k".into(), call, returned, ..Op::default() };
        let run = Run { ops: vec![put], marked: vec![0], ..Run::default() };
        texts(&explain(events, run, &Evidence::default())).join("\n")
    };
    assert!(story(("Put", "{k}")).contains("Done(23)"), "{}", story(("Put", "{k}")));
    assert!(!story(("Open", "()")).contains("Done(23)"), "{}", story(("Open", "()")));
}

#[test]
fn a_lost_entry_that_was_committed_with_a_later_one_shows_the_copies_of_that_one() {
    let mut events = synthetic::Run::new(3);
    events.log(SECOND, 1, (Follower, 3), 0, &[1], 0);
    events.log(SECOND, 2, (Follower, 3), 0, &[2], 0);
    events.log(SECOND, 0, (Leader, 3), 0, &[1, 3], 0);
    (1..3).for_each(|to| add_rpc(&mut events, SECOND, (0, to), ("Beat", "{}"), None));
    events.log(2 * SECOND, 0, (Leader, 3), 0, &[1, 3], 2);
    events.log(10 * SECOND, 2, (Leader, 4), 0, &[2], 0);
    assert_has(
        &texts(&violation(events, 2, "leader completeness", Some(1))),
        "S0 commits entry 2 of T3 as leader in T3, when 1 of 3 servers have it (S0)",
    );
}

/// The story of a check whose only step is at the client, at second 1.
fn story_of_client(events: synthetic::Run, run: Run) -> String {
    let steps = vec![Step::new(SECOND, vec![events.node(3)], "it begins".to_owned())];
    texts(&explain(events, run, &Evidence { steps, ..Evidence::default() })).join("\n")
}

#[test]
fn a_step_at_the_call_of_a_write_brings_its_first_attempt() {
    let mut events = with_client();
    events.add(0, "test", 0, Operation::Clerk { clerk: 0, node: events.node(3) });
    add_rpc(&mut events, 2 * SECOND, (3, 0), ("Put", "{k}"), Some("WrongGroup"));
    add_rpc(&mut events, 3 * SECOND, (3, 1), ("Put", "{k}"), Some("Version"));
    let put = Op { op: "put".into(), call: SECOND, returned: Some(4 * SECOND), ..Op::default() };
    let story = story_of_client(events, Run { ops: vec![put], ..Run::default() });
    assert!(story.contains("the reply is WrongGroup; it sends this to another server"), "{story}");
}

#[test]
fn a_controller_that_repeats_a_request_shows_how_often() {
    let mut events = with_client();
    events.add(0, "test", 0, Cluster::Named { node: events.node(3), name: "boss".into() });
    for t in 2..6 {
        add_rpc(&mut events, t * SECOND, (3, 0), ("Put", "{k}"), Some("Version"));
        add_rpc(&mut events, t * SECOND + 9 * MS, (3, 0), ("Get", "{k}"), Some("v"));
    }
    let story = story_of_client(events, Run::default());
    assert!(story.contains("the reply is Version; it sends this 3 more times"), "{story}");
}

#[test]
fn a_call_that_the_check_singles_out_is_shown_among_routine_ones() {
    let story = |topic: Option<Topic>| {
        let mut events = with_client();
        events.add(0, "test", 0, Cluster::Named { node: events.node(3), name: "worker".into() });
        for (t, request, reply) in [
            (1, ("GetTask", "()"), Some("Map")),
            (3, ("Finish", "{map: 7}"), Some("ok")),
            (4, ("Finish", "{reduce: 0}"), Some("ok")),
            (5, ("Finish", "{reduce: 1}"), Some("ok")),
            (6, ("Finish", "{reduce: 2}"), Some("ok")),
            (7, ("GetTask", "()"), Some("Exit")),
            (8, ("GetTask", "()"), None),
        ] {
            add_rpc(&mut events, t * SECOND, (3, 0), request, reply);
        }
        let steps = vec![Step::new(SECOND, Vec::new(), "a task begins".to_owned())];
        let evidence = Evidence { steps, topics: Vec::from_iter(topic), ..Evidence::default() };
        texts(&explain(events, Run::default(), &evidence)).join("\n")
    };
    let (report, exit) = ("Finish {map: 7}", "the reply is Exit");
    let plain = story(None);
    assert!(!plain.contains(report) && !plain.contains(exit), "{plain}");
    let next = story(Some(Topic::NextCall { from: "client-0".into(), since: 2 * SECOND }));
    assert!(next.contains(report), "{next}");
    let last = story(Some(Topic::LastCall { from: "client-0".into(), to: "server-0-0".into() }));
    assert!(last.contains(exit), "{last}");
}
