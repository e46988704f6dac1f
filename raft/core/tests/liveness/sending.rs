//! What a leader puts into its requests, and when it repeats them: in a pipeline, for a slow or
//! full disk, and for a follower that catches up from a snapshot.

use raft_core::consensus::{Config, Event, Outgoing};
use raft_core::messages::{AppendOutcome, Request};

use crate::stage::{
    Actor, HEARTBEAT, append_in, append_reply, at, id, is_silent_to, saved, snapshot_in,
    snapshot_reply, terms_in, to,
};
use crate::{elected, leader};

fn text(bytes: usize) -> String {
    "x".repeat(bytes)
}

/// A leader whose followers have needed 50 ticks to acknowledge entry 2.
fn pipelining_leader() -> Actor {
    let mut actor = leader(3, &[1]);
    let first = actor.propose("a");
    actor.wait(50);
    first.messages.iter().for_each(|call| drop(actor.matched(call)));
    actor
}

/// Commits a command with server 2. Returns the request to server 1, if there is one.
fn commit(actor: &mut Actor, bytes: usize) -> Option<Outgoing> {
    let proposed = actor.propose(&text(bytes));
    actor.matched(to(&proposed, 2));
    proposed.messages.into_iter().find(|call| call.to == id(1))
}

/// Lets server 1 answer heartbeats, but store nothing, until it is sent entries or a snapshot.
/// Returns that request, and the ticks that have passed.
fn next_copy(actor: &mut Actor) -> (Outgoing, u64) {
    let (began, last) = (actor.now, actor.node.progress(id(1)).unwrap().matched);
    for _ in 0..1000 {
        let mut calls = actor.tick_after(HEARTBEAT).messages;
        while let Some(call) = calls.pop() {
            let outcome = match &call.request {
                _ if call.to == id(2) => AppendOutcome::Matched,
                Request::Append(args) if args.entries.is_empty() => match args.prev.index > last {
                    true => AppendOutcome::TooShort { last },
                    false => AppendOutcome::Matched,
                },
                _ => return (call, actor.now.since(began)),
            };
            calls.extend(actor.reply(&call, append_reply(2, outcome)).messages);
        }
    }
    panic!("nothing is sent again");
}

#[test]
fn pipelined_requests_stay_small_unless_a_backlog_builds_up() {
    for (backlog, sent) in [(8, 4), (30, 26)] {
        let mut actor = pipelining_leader();
        actor.propose("b");
        (0..backlog).for_each(|_| assert!(is_silent_to(&actor.propose(&text(10_000)), 1)));
        assert_eq!(terms_in(to(&actor.tick_after(1), 1)).len(), sent);
    }
}

/// The request with the commit index would carry the small command past the large one.
#[test]
fn a_commit_is_not_spread_behind_a_large_request() {
    let mut actor = pipelining_leader();
    let small = actor.propose("b");
    actor.wait(20);
    actor.propose(&text(100_000));
    actor.propose("c");
    assert!(actor.matched(to(&small, 1)).committed.is_some());
    assert!(is_silent_to(&actor.tick_after(20), 1));
}

/// On a link below 8 Mbit/s, no copy would arrive before the next one is sent.
#[test]
fn the_timeout_of_a_large_request_grows_beyond_an_election_timeout() {
    let mut actor = leader(3, &[1]);
    commit(&mut actor, 100_000);
    assert_eq!([(); 4].map(|()| next_copy(&mut actor).1), [300, 500, 1000, 2000]);
}

#[test]
fn a_follower_that_may_be_saving_is_not_sent_its_entries_again() {
    let mut actor = leader(3, &[1]);
    actor.node.tolerate_slow_disks();
    commit(&mut actor, 1);
    assert_eq!(next_copy(&mut actor).1, actor.node.config().timing.disk_patience);
}

/// Otherwise a steady stream of entries would leave the leader without any prompt reply.
#[test]
fn entries_for_a_slow_disk_do_not_replace_the_heartbeat() {
    let mut actor = pipelining_leader();
    actor.node.tolerate_slow_disks();
    actor.wait(HEARTBEAT);
    assert_eq!(terms_in(to(&actor.propose("b"), 1)), [2]);
    let beat = actor.tick_after(0);
    assert_eq!(append_in(to(&beat, 1)).prev, at(2, 2));
}

/// The driver of a follower with a full disk replies with term 0.
#[test]
fn a_request_that_was_dropped_is_repeated_without_backoff() {
    for (took, pause) in [(0, 600), (100, 500), (400, 400)] {
        let mut actor = leader(3, &[1]);
        let mut copy = commit(&mut actor, 1 << 20).unwrap();
        for _ in 0..5 {
            actor.wait(took);
            actor.reply(&copy, append_reply(0, AppendOutcome::StaleTerm));
            let waited;
            (copy, waited) = next_copy(&mut actor);
            assert_eq!(waited, pause, "after a transfer of {took} ticks");
        }
    }
}

/// Takes a snapshot of `bytes` at the commit index.
fn compact(actor: &mut Actor, bytes: usize) {
    let (index, data) = (actor.node.commit(), vec![0; bytes].into());
    actor.step(Event::SnapshotTaken { index, data, checksum: 0 });
    actor.tick_after(0);
}

/// A leader that retains entries only for followers that catch up, and its request with the
/// snapshot up to entry 2 for server 1.
fn leader_that_sends_a_snapshot() -> (Actor, Outgoing) {
    let config = Config { retained_bytes: 1, ..Config::new(id(0), 3) };
    let mut actor = elected(Actor::start_with(config, saved(&[1])));
    let lost = commit(&mut actor, 1).unwrap();
    compact(&mut actor, 1000);
    let snapshot = to(&actor.failed(&lost), 1).clone();
    assert_eq!(snapshot_in(&snapshot).last, at(2, 2));
    (actor, snapshot)
}

#[test]
fn a_snapshot_does_not_wait_for_the_leaders_disk() {
    assert!(leader_that_sends_a_snapshot().1.may_precede_save());
}

/// Each copy costs the leader a read of its whole state.
#[test]
fn dropped_snapshots_take_a_tenth_of_the_time() {
    let (mut actor, snapshot) = leader_that_sends_a_snapshot();
    actor.wait(300);
    actor.reply(&snapshot, snapshot_reply(0));
    assert_eq!(next_copy(&mut actor).1, 2700);
}

/// Together, the two entries are larger than the snapshot.
#[test]
fn entries_in_flight_do_not_crowd_out_those_that_follow() {
    let (mut actor, snapshot) = leader_that_sends_a_snapshot();
    commit(&mut actor, 600);
    let in_flight = actor.reply(&snapshot, snapshot_reply(2));
    commit(&mut actor, 600);
    compact(&mut actor, 1000);
    assert_eq!(append_in(to(&actor.matched(to(&in_flight, 1)), 1)).prev, at(3, 2));
}

#[test]
fn entries_are_retained_until_the_follower_has_all_that_are_committed() {
    let (mut actor, snapshot) = leader_that_sends_a_snapshot();
    commit(&mut actor, 1);
    compact(&mut actor, 1000);
    let third = actor.reply(&snapshot, snapshot_reply(2));
    commit(&mut actor, 1);
    let fourth = actor.matched(to(&third, 1));
    commit(&mut actor, 1);
    compact(&mut actor, 1000);
    assert_eq!(append_in(to(&actor.matched(to(&fourth, 1)), 1)).prev, at(4, 2));
}

#[test]
fn entries_are_retained_after_a_second_snapshot_too() {
    let (mut actor, snapshot) = leader_that_sends_a_snapshot();
    commit(&mut actor, 1);
    let third = actor.reply(&snapshot, snapshot_reply(2));
    commit(&mut actor, 2000);
    compact(&mut actor, 1000);
    let second = to(&actor.matched(to(&third, 1)), 1).clone();
    for _ in 0..6 {
        let beat = actor.tick_after(HEARTBEAT);
        actor.matched(to(&beat, 2));
    }
    commit(&mut actor, 1);
    compact(&mut actor, 1000);
    assert_eq!(append_in(to(&actor.reply(&second, snapshot_reply(2)), 1)).prev, at(4, 2));
}

/// If each batch waited for the one before, a long link would be idle for much of the time.
#[test]
fn retained_entries_are_pipelined() {
    let (mut actor, snapshot) = leader_that_sends_a_snapshot();
    (0..3).for_each(|_| drop(commit(&mut actor, 300_000)));
    compact(&mut actor, 1 << 20);
    actor.wait(50);
    assert_eq!(terms_in(to(&actor.reply(&snapshot, snapshot_reply(2)), 1)), [2]);
    assert_eq!(append_in(to(&actor.tick_after(1), 1)).prev, at(3, 2));
}
