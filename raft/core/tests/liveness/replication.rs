//! Replication over slow links, with slow disks, and to servers that are down.

use raft_core::consensus::{Config, Event, Outgoing, ProposeRejected, RoleKind};
use raft_core::messages::{AppendOutcome, Request};

use crate::stage::{
    Actor, HEARTBEAT, append_in, append_reply, at, id, is_silent_to, ix, range, saved, snapshot_in,
    taken, terms_in, to, vote_reply,
};
use crate::{elected, leader};

/// A leader in a group of three, whose saves take time. The logs of its followers equal its own,
/// and the save of its vote is durable.
fn leader_with_a_slow_disk(terms: &[u64]) -> Actor {
    let config = Config { delayed_saves: true, ..Config::paper(id(0), 3) };
    let mut actor = Actor::start_with(config, saved(terms));
    let asked = actor.time_out();
    actor.step(Event::Saved { number: asked.save_number });
    let of_term = actor.node.term().get();
    let elected = actor.reply(to(&asked, 1), vote_reply(of_term, true));
    assert_eq!(actor.role(), RoleKind::Leader);
    for call in &elected.messages {
        actor.matched(call);
    }
    actor
}

/// The leader's copy counts for a majority only when it is durable (§10.2.1 of the dissertation).
/// Until then, one follower of three servers is not enough.
#[test]
fn the_leaders_own_copy_counts_when_it_is_durable() {
    let mut actor = leader_with_a_slow_disk(&[]);
    let proposed = actor.propose("a");
    assert!(proposed.messages.iter().all(|call| call.may_precede_save()));
    assert_eq!(actor.matched(to(&proposed, 1)).committed, None);
    let saved = actor.step(Event::Saved { number: proposed.save_number });
    assert_eq!(saved.committed, Some(range(1, 1)));
}

/// Two followers are a majority even without the leader's disk.
#[test]
fn a_majority_of_followers_commits_without_the_leaders_disk() {
    let mut actor = leader_with_a_slow_disk(&[]);
    let proposed = actor.propose("a");
    actor.matched(to(&proposed, 1));
    assert_eq!(actor.matched(to(&proposed, 2)).committed, Some(range(1, 1)));
}

/// The completion of an earlier save does not make later entries durable.
#[test]
fn an_earlier_save_does_not_make_later_entries_durable() {
    let mut actor = leader_with_a_slow_disk(&[]);
    let first = actor.propose("a");
    let then = actor.matched(to(&first, 1));
    assert_eq!(then.committed, None);
    let second = actor.propose("b");
    actor.matched(to(&second, 1));
    let saved = actor.step(Event::Saved { number: first.save_number });
    assert_eq!(saved.committed, Some(range(1, 1)));
    let saved = actor.step(Event::Saved { number: second.save_number });
    assert_eq!(saved.committed, Some(range(2, 2)));
}

/// If entries have been removed, a late completion of their save does not make them durable.
#[test]
fn a_late_report_does_not_revive_what_was_cut() {
    let config = Config { delayed_saves: true, ..Config::paper(id(0), 3) };
    let mut actor = Actor::start_with(config, saved(&[1]));
    let first = actor.step(Event::Request(crate::stage::append(1, at(1, 1), &[1, 1], 0)));
    let second = actor.step(Event::Request(crate::stage::append(2, at(1, 1), &[2], 0)));
    actor.step(Event::Saved { number: first.save_number });
    assert_eq!(actor.node.durable_last(), ix(1), "entry 2 on the disk is another one");
    actor.step(Event::Saved { number: second.save_number });
    assert_eq!(actor.node.durable_last(), ix(2));
}

/// On a fast link, new commands are collected while earlier ones are in flight. On a slow link they
/// are sent at once, so that each needs only one round trip.
#[test]
fn a_slow_link_has_several_requests_in_flight() {
    for (round_trip, pipelined) in [(1, false), (200, true)] {
        let config = Config { batch_entries: 100, ..Config::paper(id(0), 3) };
        let mut actor = Actor::start_with(config, saved(&[]));
        let asked = actor.time_out();
        let elected = actor.reply(to(&asked, 1), vote_reply(1, true));
        for call in &elected.messages {
            actor.matched(call);
        }
        // The first command measures the round trip.
        let first = actor.propose("a");
        actor.wait(round_trip);
        actor.matched(to(&first, 1));
        let second = actor.propose("b");
        assert_eq!(terms_in(to(&second, 1)), [1]);
        actor.wait(round_trip / 2);
        let third = actor.propose("c");
        assert_eq!(!is_silent_to(&third, 1), pipelined, "round trip {round_trip}");
        if pipelined {
            assert_eq!(append_in(to(&third, 1)).prev, at(2, 1), "after what is in flight");
            // Answers that arrive out of order count just the same.
            actor.matched(to(&third, 1));
            assert_eq!(actor.matched_of(1), 3);
        }
    }
}

/// The leader also measures the round trip of an answer that arrives after it has given up on the
/// request. Otherwise it would never learn that a link is slower than its first timeout.
#[test]
fn a_late_answer_measures_the_round_trip() {
    let mut actor = leader(3, &[1]);
    let first = actor.propose("a");
    actor.tick_after(HEARTBEAT);
    let beat = actor.tick_after(HEARTBEAT);
    assert_eq!(append_in(to(&beat, 1)).prev, at(1, 1), "the first command is given up");
    actor.matched(to(&first, 1));
    let second = actor.propose("b");
    assert_eq!(terms_in(to(&second, 1)), [2]);
    actor.wait(50);
    let third = actor.propose("c");
    assert_eq!(terms_in(to(&third, 1)), [2], "it does not wait for the answer to the second");
}

/// After a rejected request, the leader also sends again everything that was in flight behind it.
#[test]
fn a_rejection_takes_the_pipeline_back() {
    let mut actor = leader(3, &[1]);
    let probe = actor.tick_after(HEARTBEAT);
    actor.reply(to(&probe, 1), append_reply(2, AppendOutcome::Matched));
    let first = actor.propose("a");
    actor.wait(100);
    actor.reply(to(&first, 1), append_reply(2, AppendOutcome::Matched));
    let second = actor.propose("b");
    actor.wait(20);
    let third = actor.propose("c");
    actor.failed(to(&second, 1));
    let again = actor.tick_after(HEARTBEAT);
    let call = again.messages.iter().find(|call| call.to == id(1)).expect("a heartbeat");
    assert!(append_in(call).prev.index >= ix(2), "{call:?}");
    actor.reply(to(&third, 1), append_reply(2, AppendOutcome::TooShort { last: ix(2) }));
    assert_eq!(actor.matched_of(1), 2);
}

/// A leader that has sent a command of 1 MiB to server 1. Also returns that request.
fn leader_with_a_large_request() -> (Actor, Outgoing) {
    let mut actor = leader(3, &[1]);
    let first = actor.propose("a");
    actor.wait(50); // a link on which small requests are pipelined
    first.messages.iter().for_each(|call| drop(actor.matched(call)));
    let large = actor.propose(&"x".repeat(1 << 20));
    actor.matched(to(&large, 2));
    (actor, to(&large, 1).clone())
}

/// The time until the leader sends entries to server 1 again. If `is_connected`, that server
/// rejects all heartbeats in the meantime, because the large request has not arrived.
fn time_until_resent(actor: &mut Actor, is_connected: bool) -> u64 {
    let has_entries = |call: &Outgoing| call.to == id(1) && !append_in(call).entries.is_empty();
    let began = actor.now;
    for beat in 1..100 {
        let mut calls = actor.tick_after(HEARTBEAT).messages;
        while let Some(call) = calls.pop() {
            if has_entries(&call) {
                return actor.now.since(began);
            } else if call.to == id(2) || is_connected || beat > 6 {
                let lacks = call.to == id(1) && append_in(&call).prev.index > ix(2);
                let too_short = AppendOutcome::TooShort { last: ix(2) };
                let outcome = if lacks { too_short } else { AppendOutcome::Matched };
                calls.extend(actor.reply(&call, append_reply(2, outcome)).messages);
            }
        }
    }
    panic!("the large request is never sent again");
}

/// At 10 Mbit/s, the request needs 840 ms.
#[test]
fn heartbeats_that_overtake_a_large_request_do_not_have_it_resent() {
    let (mut actor, _) = leader_with_a_large_request();
    assert_eq!(time_until_resent(&mut actor, true), 1200);
}

#[test]
fn no_short_request_follows_a_large_one_until_it_is_answered() {
    let (mut actor, large) = leader_with_a_large_request();
    actor.wait(20);
    assert!(is_silent_to(&actor.propose("b"), 1));
    assert_eq!(append_in(to(&actor.matched(&large), 1)).prev, at(3, 2));
}

/// The small command alone would overtake the large request, so it waits for company.
#[test]
fn long_requests_are_pipelined_up_to_twice_the_size_of_a_batch() {
    let (mut actor, _) = leader_with_a_large_request();
    actor.propose("b");
    let mut propose = || {
        actor.wait(20);
        actor.propose(&"x".repeat(1 << 20))
    };
    assert_eq!(terms_in(to(&propose(), 1)), [2, 2]);
    let more: Vec<bool> = (0..7).map(|_| !is_silent_to(&propose(), 1)).collect();
    assert_eq!(more, [true, true, true, true, true, true, false]);
}

#[test]
fn a_backlog_fills_the_pipeline_without_waiting_for_replies() {
    let (mut actor, _) = leader_with_a_large_request();
    (0..3).for_each(|_| assert!(is_silent_to(&actor.propose(&"x".repeat(200_000)), 1)));
    (0..3).for_each(|_| assert_eq!(terms_in(to(&actor.tick_after(1), 1)), [2]));
}

/// At 10 Mbit/s, the second request arrives after 1.7 s.
#[test]
fn a_request_gets_time_to_wait_behind_others_on_the_link() {
    let (mut actor, first) = leader_with_a_large_request();
    actor.wait(20);
    let second = actor.propose(&"x".repeat(1 << 20));
    actor.matched(to(&second, 2));
    actor.matched(&first);
    for _ in 0..20 {
        let beat = actor.tick_after(HEARTBEAT);
        actor.matched(to(&beat, 2));
        let rejected = actor.refused(to(&beat, 1), AppendOutcome::TooShort { last: ix(3) });
        assert!(is_silent_to(&rejected, 1), "resent at {:?}", actor.now);
    }
}

#[test]
fn a_large_request_is_resent_immediately_if_it_fails_or_is_rejected() {
    let (mut actor, large) = leader_with_a_large_request();
    let again = actor.failed(&large);
    assert_eq!(terms_in(to(&again, 1)), [2]);
    let mut actor = leader(3, &[1]);
    let probe = actor.propose("a");
    actor.wait(50);
    actor.matched(to(&probe, 1));
    actor.propose("lost");
    actor.wait(20);
    let large = actor.propose(&"x".repeat(1 << 20));
    let again = actor.refused(to(&large, 1), AppendOutcome::TooShort { last: ix(2) });
    assert_eq!(append_in(to(&again, 1)).prev, at(2, 2));
}

#[test]
fn a_large_request_is_resent_as_soon_as_a_partition_heals() {
    let (mut actor, _) = leader_with_a_large_request();
    assert_eq!(time_until_resent(&mut actor, false), 700);
}

/// A follower that is down gets only empty requests, however large a snapshot it needs.
#[test]
fn a_dead_follower_is_sent_empty_requests_only() {
    let mut actor = leader(3, &[1]);
    let proposed = actor.propose("a");
    actor.reply(to(&proposed, 2), append_reply(2, AppendOutcome::Matched));
    actor.step(taken(2));
    let mut large = 0;
    for _ in 0..600 {
        let beat = actor.tick_after(HEARTBEAT);
        for call in &beat.messages {
            if call.to == id(1) {
                large += usize::from(match &call.request {
                    Request::Append(args) => !args.entries.is_empty(),
                    _ => true,
                });
            } else {
                actor.reply(call, append_reply(2, AppendOutcome::Matched));
            }
        }
    }
    assert!(actor.node.is_leader());
    assert_eq!(large, 0);
}

/// A leader in a group of three, with two entries and a snapshot of both. Server 2 has acknowledged
/// them, and server 1 has not. Also returns the request to server 1.
fn leader_with_a_snapshot(retained_bytes: usize) -> (Actor, Outgoing) {
    let config = Config { retained_bytes, ..Config::new(id(0), 3) };
    let mut actor = elected(Actor::start_with(config, saved(&[1])));
    let proposed = actor.propose("a");
    actor.matched(to(&proposed, 2));
    actor.step(taken(2));
    assert_eq!(actor.node.base(), at(2, 2));
    (actor, to(&proposed, 1).clone())
}

/// A leader that takes a snapshot while a follower's answer is in flight can still send the entries
/// again.
#[test]
fn a_snapshot_retains_the_entries_that_a_follower_lacks() {
    let (mut actor, sent) = leader_with_a_snapshot(1000);
    let again = actor.failed(&sent);
    assert_eq!(append_in(to(&again, 1)).prev, at(1, 1));
    assert_eq!(terms_in(to(&again, 1)), [2]);
    let next = actor.propose("b");
    assert!(is_silent_to(&next, 1), "on a fast link, commands gather");
    let next = actor.matched(to(&again, 1));
    assert_eq!((append_in(to(&next, 1)).prev, &terms_in(to(&next, 1))[..]), (at(2, 2), &[2][..]));
}

/// One message contains both the retained entries and those after the snapshot.
#[test]
fn retained_entries_are_sent_with_those_after_the_snapshot() {
    let (mut actor, sent) = leader_with_a_snapshot(1000);
    actor.propose("b");
    let again = actor.failed(&sent);
    assert_eq!(append_in(to(&again, 1)).prev, at(1, 1));
    assert_eq!(terms_in(to(&again, 1)), [2, 2]);
}

/// Entries are not retained beyond the limit.
#[test]
fn retained_entries_are_bounded() {
    let (mut actor, sent) = leader_with_a_snapshot(10);
    let again = actor.failed(&sent);
    assert_eq!(snapshot_in(to(&again, 1)).last, at(2, 2));
}

/// A follower that does not answer may be down for a long time, so no entries are retained for it.
#[test]
fn nothing_is_retained_for_a_silent_follower() {
    let (mut actor, sent) = leader_with_a_snapshot(1000);
    let again = actor.failed(&sent);
    actor.failed(to(&again, 1));
    let probe = actor.tick_after(HEARTBEAT);
    let too_short = AppendOutcome::TooShort { last: ix(1) };
    let refill = actor.reply(to(&probe, 1), append_reply(2, too_short));
    assert_eq!(snapshot_in(to(&refill, 1)).last, at(2, 2));
}

/// A leader that has sent its snapshot up to entry 2 to server 1, and has stopped waiting for the
/// answer. `meanwhile` is called with that request, and then the leader takes a snapshot up to
/// entry 3.
fn slow_snapshot(meanwhile: impl FnOnce(&mut Actor, &Outgoing)) -> (Actor, Outgoing) {
    let (mut actor, sent) = leader_with_a_snapshot(10);
    let slow = to(&actor.failed(&sent), 1).clone();
    for _ in 0..6 {
        let beat = actor.tick_after(HEARTBEAT);
        actor.matched(to(&beat, 2));
    }
    meanwhile(&mut actor, &slow);
    let proposed = actor.propose("b");
    actor.matched(to(&proposed, 2));
    actor.step(Event::SnapshotTaken { index: ix(3), data: vec![0; 1000].into(), checksum: 0 });
    (actor, slow)
}

/// The leader keeps the entries that follow a snapshot in flight. Otherwise each snapshot would be
/// outdated by the time it arrived, and the follower would never catch up.
#[test]
fn the_entries_after_a_slow_snapshot_are_retained() {
    let (mut actor, slow) = slow_snapshot(|_, _| ());
    let next = actor.reply(&slow, crate::stage::snapshot_reply(2));
    assert_eq!((append_in(to(&next, 1)).prev, &terms_in(to(&next, 1))[..]), (at(2, 2), &[2][..]));
}

#[test]
fn nothing_is_retained_after_a_snapshot_that_was_lost() {
    let (mut actor, slow) = slow_snapshot(|actor, slow| drop(actor.failed(slow)));
    let next = actor.reply(&slow, crate::stage::snapshot_reply(2));
    assert_eq!(snapshot_in(to(&next, 1)).last, at(3, 2));
}

/// A follower that has lost its disk reports a shorter log than it has acknowledged. After two such
/// answers in a row, the leader sends it the lost state again; a single one may just be late.
#[test]
fn a_follower_that_lost_its_entries_is_refilled() {
    let mut actor = leader(3, &[1]);
    let proposed = actor.propose("a");
    for peer in [1, 2] {
        actor.reply(to(&proposed, peer), append_reply(2, AppendOutcome::Matched));
    }
    actor.step(taken(2));
    let lost = AppendOutcome::TooShort { last: ix(0) };
    let first = actor.tick_after(HEARTBEAT);
    actor.reply(to(&first, 1), append_reply(2, lost));
    assert_eq!(actor.matched_of(1), 2, "one answer is no proof");
    let second = actor.tick_after(HEARTBEAT);
    let refill = actor.reply(to(&second, 1), append_reply(2, lost));
    assert_eq!(snapshot_in(to(&refill, 1)).last, at(2, 2));
}

/// A leader that gets no answers accepts only as many commands as its limits allow, and then
/// returns an error.
#[test]
fn uncommitted_entries_are_bounded() {
    let limits = [(3, usize::MAX, 3), (usize::MAX, 10, 4)];
    for (max_uncommitted_entries, max_uncommitted_bytes, fitting) in limits {
        let config =
            Config { max_uncommitted_entries, max_uncommitted_bytes, ..Config::paper(id(0), 3) };
        let mut actor = Actor::start_with(config, saved(&[]));
        let asked = actor.time_out();
        let elected = actor.reply(to(&asked, 1), vote_reply(1, true));
        elected.messages.iter().for_each(|call| drop(actor.matched(call)));
        let mut calls = Vec::new();
        for accepted in 0..fitting {
            let effects = actor.propose("abc");
            assert!(effects.proposed.is_some(), "{accepted} fit");
            calls.extend(effects.messages.into_iter().filter(|call| call.to == id(1)));
        }
        let refused = actor.propose("abc");
        assert!(
            refused.rejected == Some(ProposeRejected::Overloaded) && refused.proposed.is_none()
        );
        // After entries are committed, the leader accepts commands again.
        while let Some(call) = calls.pop() {
            let then = actor.matched(&call);
            calls.extend(then.messages.into_iter().filter(|call| call.to == id(1)));
        }
        assert!(actor.propose("abc").proposed.is_some());
    }
}

/// A newly elected leader has more uncommitted entries than its limits allow. It still accepts one
/// command, which commits all entries before it. Otherwise a group that restarts with a long log
/// would never accept a command again.
#[test]
fn the_first_command_of_a_term_commits_a_log_beyond_the_limits() {
    for (max_uncommitted_entries, max_uncommitted_bytes) in [(3, usize::MAX), (usize::MAX, 10)] {
        let config =
            Config { max_uncommitted_entries, max_uncommitted_bytes, ..Config::paper(id(0), 3) };
        let mut actor = Actor::start_with(config, saved(&[1, 1, 1, 1, 1]));
        let asked = actor.time_out();
        let elected = actor.reply(to(&asked, 1), vote_reply(2, true));
        actor.matched(to(&elected, 1));
        let first = actor.propose("a");
        assert_eq!(first.proposed, Some(at(6, 2)));
        assert_eq!(actor.propose("b").rejected, Some(ProposeRejected::Overloaded));
        assert_eq!(actor.matched(to(&first, 1)).committed, Some(range(1, 6)));
        assert!(actor.propose("b").proposed.is_some());
    }
}

/// A leader whose disk hangs steps down, and starts no election while the disk hangs, because it
/// could not save its vote.
#[test]
fn a_leader_whose_disk_is_stuck_steps_down() {
    let mut actor = leader_with_a_slow_disk(&[]);
    let proposed = actor.propose("a");
    let mut waited = 0;
    while actor.node.is_leader() {
        actor.tick_after(HEARTBEAT);
        waited += HEARTBEAT;
        assert!(waited <= 3_000, "still leads after {waited} ticks");
    }
    for _ in 0..20 {
        actor.time_out();
        assert_eq!(actor.role(), RoleKind::Follower);
    }
    actor.step(Event::Saved { number: proposed.save_number });
    actor.time_out();
    assert_eq!(actor.role(), RoleKind::Candidate);
}
