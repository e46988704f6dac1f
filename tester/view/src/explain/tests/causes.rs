//! Steps that show the event behind a failure, although its check knows nothing of that event.

use super::given::texts;
use super::latest::{MS, add_rpc, assert_has, story, with_client};
use super::*;

/// The story of a check that names these nodes, and whose only step is at second 1.
fn story_about(events: synthetic::Run, nodes: &[u32]) -> Vec<String> {
    let nodes: Vec<String> = nodes.iter().map(|&it| events.node(it)).collect();
    let steps = vec![Step::new(SECOND, nodes.clone(), "it begins".to_owned())];
    let evidence = Evidence { steps, ..Evidence::default() };
    texts(&explain(events, Run { nodes, ..Run::default() }, &evidence))
}

fn mentions(story: &[String], words: &str) -> bool {
    story.iter().any(|it| it.contains(words))
}

#[test]
fn two_leaders_of_a_term_show_the_server_that_has_answered_both_alike() {
    let story = |second_reply| {
        let mut events = synthetic::Run::new(3);
        (0..2).for_each(|it| events.log(SECOND, it, (Candidate, 3), 0, &[], 0));
        add_rpc(&mut events, SECOND, (0, 2), ("RequestVote", "A"), Some("yes"));
        events.log(2 * SECOND, 0, (Leader, 3), 0, &[], 0);
        add_rpc(&mut events, 3 * SECOND, (0, 2), ("Beat", "{}"), Some("ok"));
        add_rpc(&mut events, 9 * SECOND, (1, 2), ("RequestVote", "B"), Some(second_reply));
        events.log(10 * SECOND, 1, (Leader, 3), 0, &[], 0);
        texts(&violation(events, 1, "election safety", None))
    };
    assert_has(&story("yes"), "S0 sends S2 RequestVote A; the reply is yes");
    assert_has(&story("yes"), "S1 sends S2 RequestVote B; the reply is yes");
    assert_has(&story("yes"), "S2 receives a request from S0: Beat {}; it replies ok");
    assert!(!mentions(&story("no"), "RequestVote A"));
}

#[test]
fn the_request_right_before_a_wrong_commit_outweighs_the_election() {
    let mut events = synthetic::Run::new(3);
    events.log(SECOND, 1, (Follower, 1), 0, &[1], 0);
    events.log(2 * SECOND, 0, (Follower, 2), 0, &[2], 0);
    events.log(3 * SECOND, 0, (Follower, 2), 0, &[2], 1);
    events.log(4 * SECOND, 0, (Leader, 3), 0, &[2], 1);
    add_rpc(&mut events, 10 * SECOND - MS, (0, 1), ("Append", "{commit: 1}"), Some("no"));
    events.log(10 * SECOND, 1, (Follower, 3), 0, &[1], 1);
    assert_has(
        &texts(&violation(events, 1, "state machine safety", Some(1))),
        "S1 receives a request from S0: Append {commit: 1}; it replies no",
    );
}

#[test]
fn a_saved_log_that_shrinks_is_compared_with_the_log_in_memory() {
    let story = |topic: Option<Topic>, last: &[u64]| {
        let mut events = synthetic::Run::new(1);
        events.log(SECOND, 0, (Follower, 1), 0, &[1, 1], 0);
        events.log(2 * SECOND, 0, (Follower, 1), 0, last, 1);
        let evidence = Evidence {
            topics: Vec::from_iter(topic),
            observed: "S0".to_owned(),
            ..Evidence::default()
        };
        texts(&explain(events, Run::default(), &evidence))
    };
    assert_has(
        &story(Some(Topic::SavedLog), &[1, 1]),
        "S0 has a log up to 2 in memory, from here on",
    );
    assert_has(&story(Some(Topic::SavedLog), &[1]), "S0 had a log up to 2, and cuts it back to 1");
    assert!(!mentions(&story(None, &[1, 1]), "in memory"));
}

#[test]
fn a_named_leader_shows_when_it_stepped_down_and_what_it_left_uncommitted() {
    let mut events = synthetic::Run::new(3);
    events.log(0, 0, (Leader, 1), 0, &[1], 1);
    events.log(2 * SECOND, 0, (Leader, 1), 0, &[1, 1, 1], 1);
    events.log(3 * SECOND, 0, (Follower, 2), 0, &[1, 1, 1], 1);
    assert_has(
        &story_about(events, &[0]),
        "S0 stops leading T1, and is a follower in T2; it has not committed its entries from 2 \
         to 3",
    );
}

/// The request that deposes the leader also raises its commit index from 1 to 2.
#[test]
fn a_replaced_entry_is_uncommitted_although_its_index_is_committed() {
    let story = |new_log: &[u64]| {
        let mut events = synthetic::Run::new(3);
        events.log(0, 0, (Leader, 1), 0, &[1, 1, 1, 1], 1);
        events.log(3 * SECOND, 0, (Follower, 2), 0, new_log, 2);
        story_about(events, &[0])
    };
    assert!(mentions(&story(&[1, 2]), "has not committed its entries from 2 to 4"));
    assert!(mentions(&story(&[1, 1, 2]), "has not committed its entries from 3 to 4"));
}

#[test]
fn two_named_servers_show_their_last_request_or_a_flood_of_them() {
    let story = |requests| {
        let mut events = synthetic::Run::new(3);
        events.log(0, 0, (Leader, 1), 0, &[], 0);
        for nth in 0..requests {
            add_rpc(&mut events, 9100 * MS + nth * 10 * MS, (0, 1), ("Beat", "{}"), Some("ok"));
        }
        story_about(events, &[0, 1])
    };
    assert_has(&story(1), "S0 sends S1 Beat {}; the reply is ok");
    assert!(mentions(&story(80), "79 more Beat to S1 follow within a second"));
}

#[test]
fn a_client_without_recorded_operations_shows_its_attempts() {
    let events = |attempts: u32| {
        let mut events = with_client();
        for nth in 0..attempts {
            let t = u64::from(2 + nth) * SECOND;
            add_rpc(&mut events, t, (3, nth), ("Get", "{k}"), Some("no"));
        }
        events
    };
    let repeats = "it sends this 2 more times (2 to another server) until 4.0000 s";
    assert!(mentions(&story(events(3), "too many"), &format!("{repeats}, with the same outcome")));
    let mut mixed = events(2);
    add_rpc(&mut mixed, 4 * SECOND, (3, 2), ("Get", "{k}"), Some("yes"));
    assert!(mentions(&story(mixed, "too many"), &format!("{repeats}, not always with this")));
    assert!(!mentions(&story_about(events(1), &[3]), "it sends this"));
}

#[test]
fn a_fault_calls_a_server_by_its_role() {
    let mut events = synthetic::Run::new(2);
    events.log(0, 0, (Follower, 1), 0, &[], 0);
    events.add(0, "test", 0, Cluster::Named { node: events.node(0), name: "store".into() });
    let (name, state) = ("clients".to_owned(), Some("reach only S0, S1, G1.S0".to_owned()));
    events.add(SECOND, "test", 0, Fault::Condition { name, nodes: Vec::new(), state });
    let story = explain(events, Run::default(), &Evidence::default()).story.unwrap();
    assert_eq!(story.faults, ["clients: reach only store, S1, G1.S0"]);
}

#[test]
fn a_move_shows_the_last_requests_of_a_controller_whose_rpcs_lack_the_field() {
    let mut events = with_client();
    let named = Cluster::Named { node: events.node(3), name: "mover".to_owned() };
    events.add(0, "test", 0, named);
    add_rpc(&mut events, 2 * SECOND, (3, 0), ("Order", "Release(1)"), Some("ok"));
    let steps = vec![Step::new(SECOND, Vec::new(), "a move begins".to_owned())];
    let evidence = Evidence { steps, topics: calls_about_shard_1(), ..Evidence::default() };
    assert!(mentions(&texts(&explain(events, Run::default(), &evidence)), "Release(1)"));
}

/// Explains a history in which clerk 0's Put has lost its reply and then returned ErrMaybe, and
/// clerk 1's Get is the illegal operation.
fn put_with_lost_reply(observed: &str) -> Explanation {
    let mut events = with_client();
    events.add(0, "test", 0, Operation::Clerk { clerk: 0, node: events.node(3) });
    events.log(0, 0, (Leader, 1), 0, &[], 0);
    add_rpc(&mut events, 6100 * MS, (3, 0), ("Put", "{v}"), Some("Ok(())"));
    events.add(6102 * MS, "test", 0, Fault::DropsReply);
    add_rpc(&mut events, 6200 * MS, (3, 0), ("Put", "{v}"), Some("Err(Version)"));
    let op = |client, op: &str, call| {
        let returned = Some(call + SECOND);
        Op { client, op: op.into(), key: "k".into(), call, returned, ..Op::default() }
    };
    let put =
        Op { value: Some("v".into()), err: Some("ErrMaybe".into()), ..op(0, "put", 6 * SECOND) };
    let marked = vec![1];
    let run = Run { ops: vec![put, op(1, "get", 8 * SECOND)], marked, ..Run::default() };
    explain(events, run, &Evidence { observed: observed.to_owned(), ..Evidence::default() })
}

#[test]
fn a_write_whose_value_the_check_quotes_is_shown_with_its_attempts() {
    let story = |observed| texts(&put_with_lost_reply(observed));
    assert!(mentions(&story("duplicate element \"v\""), "the reply Ok(()) is lost"));
    assert!(!mentions(&story("duplicate element \"w\""), "is lost"));
}
