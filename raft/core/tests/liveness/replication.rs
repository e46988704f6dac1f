//! Replication over slow links, with slow disks, and to servers that are down.
//!
//! On a slow link, a leader *pipelines*: it sends entries while earlier ones are still in flight.
//! Short messages can overtake a *large* request. After a snapshot, the leader *retains* entries
//! that a follower still needs. In most tests, S1 is the troubled follower and S2 is healthy.
//!
//! Each test plays the peers of S0, the server under test, in this notation:
//! - `T2` is term 2, and `[1, 1, 2]` is a log, written as the terms of its entries.
//! - `at(3, T2)` is the log position with index 3 and term 2.
//! - `append(T2).after(1, T1)` is a request from the leader S1, with its previous entry.
//! - `leader_of(3, log)` is in a group of three, in the term after that of its last entry.
//! - *Probes* are a new leader's first heartbeats. It is *synced* once all have been accepted.

use raft_core::consensus::{Config, Event, Outgoing, ProposeRejected, RoleKind};
use raft_core::messages::AppendOutcome::{Matched, TooShort};

use crate::harness::{Calls, HEARTBEAT, MAX_ELECTION_TIMEOUT, TestServer, append_args};
use crate::helpers::{MIB, PIPELINE_PAUSE, SLOW_ROUND_TRIP, leader_of, pipelining_leader};
use crate::notation::{
    S0, S1, S2, T1, T2, append, append_reply, at, index, indexes, saved_log, snapshot_reply,
    vote_granted,
};

// --- The leader's own disk -----------------------------------------------------------------------

/// The leader of term 1 in a group of three with empty logs. Its vote is durable, and its later
/// saves complete only when the test says so.
fn leader_with_a_slow_disk() -> TestServer {
    let config = Config { delayed_saves: true, ..Config::paper(S0, 3) };
    let mut leader = TestServer::start(config, saved_log(&[]));
    let vote_requests = leader.time_out();
    leader.complete_save(&vote_requests);

    let probes = leader.receive_reply(vote_requests.call_to(S1), vote_granted(T1));
    assert_eq!(leader.role(), RoleKind::Leader);
    leader.receive_all_successes(&probes);
    leader
}

/// The leader's copy counts for a majority only when it is durable (§10.2.1 of the dissertation).
/// Until then, one follower of three servers is not enough.
#[test]
fn the_leaders_own_copy_counts_when_it_is_durable() {
    let mut leader = leader_with_a_slow_disk();
    let proposed = leader.propose("a");
    assert!(proposed.messages.iter().all(|call| call.may_precede_save()));
    assert_eq!(leader.receive_success(proposed.call_to(S1)).committed, None);

    let saved = leader.complete_save(&proposed);
    assert_eq!(saved.committed, Some(indexes(1..=1)));
}

/// Two followers are a majority even without the leader's disk.
#[test]
fn a_majority_of_followers_commits_without_the_leaders_disk() {
    let mut leader = leader_with_a_slow_disk();
    let proposed = leader.propose("a");
    leader.receive_success(proposed.call_to(S1));
    assert_eq!(leader.receive_success(proposed.call_to(S2)).committed, Some(indexes(1..=1)));
}

/// The completion of an earlier save does not make later entries durable.
#[test]
fn an_earlier_save_does_not_make_later_entries_durable() {
    let mut leader = leader_with_a_slow_disk();
    let first = leader.propose("a");
    let follow_up = leader.receive_success(first.call_to(S1));
    assert_eq!(follow_up.committed, None);

    let second = leader.propose("b");
    leader.receive_success(second.call_to(S1));
    let saved = leader.complete_save(&first);
    assert_eq!(saved.committed, Some(indexes(1..=1)));

    let saved = leader.complete_save(&second);
    assert_eq!(saved.committed, Some(indexes(2..=2)));
}

/// If entries have been removed, a late completion of their save does not make them durable.
#[test]
fn a_late_report_does_not_revive_what_was_cut() {
    let config = Config { delayed_saves: true, ..Config::paper(S0, 3) };
    let mut server = TestServer::start(config, saved_log(&[1]));
    let first = server.receive(append(T1).after(1, T1).entries(&[1, 1]));
    let second = server.receive(append(T2).after(1, T1).entries(&[2]));
    server.complete_save(&first);
    assert_eq!(server.node.durable_last(), index(1), "entry 2 on the disk is another one");

    server.complete_save(&second);
    assert_eq!(server.node.durable_last(), index(2));
}

/// A leader whose disk hangs steps down, and starts no election while the disk hangs, because it
/// could not save its vote.
#[test]
fn a_leader_whose_disk_is_stuck_steps_down() {
    /// The default of `Timing::disk_patience`, in ticks.
    const STUCK_AFTER: u64 = 3_000;

    let mut server = leader_with_a_slow_disk();
    let proposed = server.propose("a");
    for _ in 0..STUCK_AFTER / HEARTBEAT {
        server.tick_after(HEARTBEAT);
    }
    assert!(!server.node.is_leader());

    for _ in 0..20 {
        server.time_out();
        assert_eq!(server.role(), RoleKind::Follower);
    }

    server.complete_save(&proposed);
    server.time_out();
    assert_eq!(server.role(), RoleKind::Candidate);
}

// --- Pipelining ----------------------------------------------------------------------------------

/// A leader of term 1 that has measured this round trip to S1 with entry 1. Entry 2 has been in
/// flight for half of that time.
fn leader_with_an_entry_in_flight(round_trip: u64) -> TestServer {
    let mut leader = TestServer::synced_leader_of(3, &[]);
    let first = leader.propose("a");
    leader.wait(round_trip);
    leader.receive_success(first.call_to(S1));

    assert_eq!(leader.propose("b").entry_terms_to(S1), [1]);
    leader.wait(round_trip / 2);
    leader
}

/// On a fast link, new commands are collected while earlier ones are in flight.
#[test]
fn a_fast_link_has_one_request_in_flight() {
    let mut leader = leader_with_an_entry_in_flight(1);
    assert!(!leader.propose("c").has_call_to(S1));
}

/// On a slow link, new commands are sent immediately, so that each needs only one round trip.
#[test]
fn a_slow_link_has_several_requests_in_flight() {
    let mut leader = leader_with_an_entry_in_flight(4 * SLOW_ROUND_TRIP);
    let third = leader.propose("c");
    assert_eq!(third.append_to(S1).prev, at(2, T1), "it continues after the entry in flight");

    // Answers that arrive out of order count just the same.
    leader.receive_success(third.call_to(S1));
    assert_eq!(leader.match_index(S1), 3);
}

/// The leader also measures the round trip of an answer that arrives after it has given up on the
/// request. Otherwise it would never learn that a link is slower than its first timeout.
#[test]
fn a_late_answer_measures_the_round_trip() {
    let mut leader = leader_of(3, &[1]);
    let first = leader.propose("a");
    leader.tick_after(HEARTBEAT);
    let heartbeats = leader.tick_after(HEARTBEAT);
    assert_eq!(heartbeats.append_to(S1).prev, at(1, T1), "the first command is given up");

    leader.receive_success(first.call_to(S1));
    let second = leader.propose("b");
    assert_eq!(second.entry_terms_to(S1), [2]);

    leader.wait(SLOW_ROUND_TRIP);
    let third = leader.propose("c");
    assert_eq!(third.entry_terms_to(S1), [2], "it does not wait for the answer to the second");
}

/// A request in a pipeline is lost, so the one behind it is rejected. The leader goes back, but not
/// beyond what the follower has acknowledged.
#[test]
fn a_rejection_takes_the_pipeline_back() {
    let mut leader = leader_of(3, &[1]);
    leader.run_heartbeats(1, &[S1]);
    let first = leader.propose("a");
    leader.wait(2 * SLOW_ROUND_TRIP);
    leader.receive_success(first.call_to(S1));

    // Entries 3 and 4 are in flight together, and the call with entry 3 fails.
    let second = leader.propose("b");
    leader.wait(PIPELINE_PAUSE);
    let third = leader.propose("c");
    leader.fail_call(second.call_to(S1));

    let heartbeats = leader.tick_after(HEARTBEAT);
    let call = heartbeats.messages.iter().find(|call| call.to == S1).expect("a heartbeat");
    assert!(append_args(call).prev.index >= index(2), "{call:?}");
    leader.receive_rejection(third.call_to(S1), TooShort { last: index(2) });
    assert_eq!(leader.match_index(S1), 2);
}

// --- Large requests ------------------------------------------------------------------------------

/// A pipelining leader of term 2, and its unanswered call to S1 with entry 3, which has 1 MiB.
fn leader_with_a_large_request() -> (TestServer, Outgoing) {
    let mut leader = pipelining_leader();
    let large = leader.propose_bytes(MIB);
    leader.receive_success(large.call_to(S2));
    (leader, large.call_to(S1).clone())
}

/// The ticks until the leader resends the large request, which never arrives. S1 is cut off for the
/// first `partition_ticks`, and then answers each heartbeat according to its log of two entries.
fn time_until_resent(leader: &mut TestServer, partition_ticks: u64) -> u64 {
    const GIVE_UP_AFTER: u64 = 100 * HEARTBEAT;
    let last = index(2);

    let mut elapsed = 0;
    while elapsed < GIVE_UP_AFTER {
        elapsed += HEARTBEAT;
        let mut calls = leader.tick_after(HEARTBEAT).messages;
        while let Some(call) = calls.pop() {
            let args = append_args(&call);
            let outcome = match call.to {
                S1 if !args.entries.is_empty() => return elapsed,
                S1 if elapsed <= partition_ticks => continue,
                S1 if args.prev.index > last => TooShort { last },
                _ => Matched,
            };
            calls.extend(leader.receive_reply(&call, append_reply(T2, outcome)).messages);
        }
    }
    panic!("the large request is never sent again");
}

/// At 10 Mbit/s, the request needs 840 ms. Its timeout is 150 ticks and one more for each KiB,
/// which the leader notices at the twelfth heartbeat.
#[test]
fn heartbeats_that_overtake_a_large_request_do_not_have_it_resent() {
    let (mut leader, _) = leader_with_a_large_request();
    let no_partition = 0;
    assert_eq!(time_until_resent(&mut leader, no_partition), 12 * HEARTBEAT);
}

/// The short request would overtake the large one, and be rejected.
#[test]
fn no_short_request_follows_a_large_one_until_it_is_answered() {
    let (mut leader, large) = leader_with_a_large_request();
    leader.wait(PIPELINE_PAUSE);
    assert!(!leader.propose("b").has_call_to(S1));
    assert_eq!(leader.receive_success(&large).append_to(S1).prev, at(3, T2));
}

/// A batch has at most 4 MiB by default, so the pipeline is full with eight commands of 1 MiB.
#[test]
fn long_requests_are_pipelined_up_to_twice_the_size_of_a_batch() {
    let (mut leader, _) = leader_with_a_large_request();

    // A small command alone would overtake the large request, so it travels with the second one.
    leader.propose("b");
    leader.wait(PIPELINE_PAUSE);
    assert_eq!(leader.propose_bytes(MIB).entry_terms_to(S1), [2, 2]);

    for count in 3..=8 {
        leader.wait(PIPELINE_PAUSE);
        assert!(leader.propose_bytes(MIB).has_call_to(S1), "large command {count} fits");
    }
    leader.wait(PIPELINE_PAUSE);
    assert!(!leader.propose_bytes(MIB).has_call_to(S1));
}

/// Three commands arrive too early to be sent. Two of them would exceed the 256 KiB of a pipelined
/// request, so each leaves by itself when its time has come.
#[test]
fn a_backlog_fills_the_pipeline_without_waiting_for_replies() {
    let (mut leader, _) = leader_with_a_large_request();
    for _ in 0..3 {
        assert!(!leader.propose_bytes(200_000).has_call_to(S1));
    }
    for _ in 0..3 {
        assert_eq!(leader.tick_after(1).entry_terms_to(S1), [2]);
    }
}

/// At 10 Mbit/s, the second request arrives after 1.7 s. It is not resent for 20 heartbeats (2 s).
#[test]
fn a_request_gets_time_to_wait_behind_others_on_the_link() {
    let (mut leader, first) = leader_with_a_large_request();
    leader.wait(PIPELINE_PAUSE);
    let second = leader.propose_bytes(MIB);
    leader.receive_success(second.call_to(S2));
    leader.receive_success(&first);
    for _ in 0..20 {
        let heartbeats = leader.tick_after(HEARTBEAT);
        leader.receive_success(heartbeats.call_to(S2));
        let rejected =
            leader.receive_rejection(heartbeats.call_to(S1), TooShort { last: index(3) });
        assert!(!rejected.has_call_to(S1), "resent at {:?}", leader.now);
    }
}

#[test]
fn a_large_request_is_resent_immediately_if_it_fails() {
    let (mut leader, large) = leader_with_a_large_request();
    let resent = leader.fail_call(&large);
    assert_eq!(resent.entry_terms_to(S1), [2]);
}

#[test]
fn a_large_request_is_resent_immediately_if_it_is_rejected() {
    let mut leader = pipelining_leader();
    leader.propose("lost");
    leader.wait(PIPELINE_PAUSE);
    let large = leader.propose_bytes(MIB);

    let resent = leader.receive_rejection(large.call_to(S1), TooShort { last: index(2) });
    assert_eq!(resent.append_to(S1).prev, at(2, T2));
}

/// A large request gets extra time only while answers to heartbeats show that the link works.
#[test]
fn a_large_request_is_resent_as_soon_as_a_partition_heals() {
    let (mut leader, _) = leader_with_a_large_request();
    let partition_ticks = MAX_ELECTION_TIMEOUT;
    assert_eq!(time_until_resent(&mut leader, partition_ticks), partition_ticks + HEARTBEAT);
}

// --- Followers behind a snapshot -----------------------------------------------------------------

// Values for `Config::retained_bytes`.
const ROOM_FOR_MANY_ENTRIES: usize = 1000;
const ROOM_FOR_NO_ENTRY: usize = 10;

/// A follower that is down gets only empty requests, however large a snapshot it needs.
#[test]
fn a_dead_follower_is_sent_empty_requests_only() {
    const ONE_MINUTE: u64 = 60_000;
    let mut leader = leader_of(3, &[1]);
    let proposed = leader.propose("a");
    leader.receive_success(proposed.call_to(S2));
    leader.snapshot_up_to(2);

    for _ in 0..ONE_MINUTE / HEARTBEAT {
        for call in &leader.tick_after(HEARTBEAT).messages {
            if call.to == S1 {
                assert!(append_args(call).entries.is_empty(), "{call:?}");
            } else {
                leader.receive_success(call);
            }
        }
    }
    assert!(leader.node.is_leader());
}

/// A leader in a group of three, with two entries and a snapshot of both. S2 has acknowledged
/// them, and S1 has not. Also returns the request to S1.
fn leader_with_a_snapshot(retained_bytes: usize) -> (TestServer, Outgoing) {
    let config = Config { retained_bytes, ..Config::new(S0, 3) };
    let mut leader = TestServer::synced_leader(config, saved_log(&[1]));
    let proposed = leader.propose("a");
    leader.receive_success(proposed.call_to(S2));
    leader.snapshot_up_to(2);
    assert_eq!(leader.node.base(), at(2, T2));
    (leader, proposed.call_to(S1).clone())
}

/// A leader that takes a snapshot while a follower's answer is in flight can still send the entries
/// again.
#[test]
fn a_snapshot_retains_the_entries_that_a_follower_lacks() {
    let (mut leader, sent) = leader_with_a_snapshot(ROOM_FOR_MANY_ENTRIES);
    let resent = leader.fail_call(&sent);
    assert_eq!(resent.append_to(S1).prev, at(1, T1));
    assert_eq!(resent.entry_terms_to(S1), [2]);

    let next = leader.propose("b");
    assert!(!next.has_call_to(S1), "on a fast link, commands gather");

    let next = leader.receive_success(resent.call_to(S1));
    assert_eq!(next.append_to(S1).prev, at(2, T2));
    assert_eq!(next.entry_terms_to(S1), [2]);
}

/// One message contains both the retained entries and those after the snapshot.
#[test]
fn retained_entries_are_sent_with_those_after_the_snapshot() {
    let (mut leader, sent) = leader_with_a_snapshot(ROOM_FOR_MANY_ENTRIES);
    leader.propose("b");
    let resent = leader.fail_call(&sent);
    assert_eq!(resent.append_to(S1).prev, at(1, T1));
    assert_eq!(resent.entry_terms_to(S1), [2, 2]);
}

/// Entries are not retained beyond the limit.
#[test]
fn retained_entries_are_bounded() {
    let (mut leader, sent) = leader_with_a_snapshot(ROOM_FOR_NO_ENTRY);
    let resent = leader.fail_call(&sent);
    assert_eq!(resent.snapshot_to(S1).last, at(2, T2));
}

/// A follower that does not answer may be down for a long time, so no entries are retained for it.
#[test]
fn nothing_is_retained_for_a_silent_follower() {
    let (mut leader, sent) = leader_with_a_snapshot(ROOM_FOR_MANY_ENTRIES);
    let resent = leader.fail_call(&sent);
    leader.fail_call(resent.call_to(S1));
    let probe = leader.tick_after(HEARTBEAT);
    let too_short = TooShort { last: index(1) };
    let resent = leader.receive_rejection(probe.call_to(S1), too_short);
    assert_eq!(resent.snapshot_to(S1).last, at(2, T2));
}

/// A leader, and its call to S1 with the snapshot up to entry 2. The call has timed out, but may
/// still arrive.
fn leader_with_an_overdue_snapshot() -> (TestServer, Outgoing) {
    let (mut leader, sent) = leader_with_a_snapshot(ROOM_FOR_NO_ENTRY);
    let snapshot = leader.fail_call(&sent).call_to(S1).clone();
    leader.run_heartbeats(MAX_ELECTION_TIMEOUT / HEARTBEAT, &[S2]);
    (leader, snapshot)
}

/// Commits entry 3 with S2, and takes a snapshot whose size would justify retaining that entry.
fn take_next_snapshot(leader: &mut TestServer) {
    let proposed = leader.propose("b");
    leader.receive_success(proposed.call_to(S2));
    let data = vec![0; ROOM_FOR_MANY_ENTRIES].into();
    leader.step(Event::SnapshotTaken { index: index(3), data, checksum: 0 });
}

/// The leader keeps the entries that follow a snapshot in flight. Otherwise each snapshot would be
/// outdated by the time it arrived, and the follower would never catch up.
#[test]
fn the_entries_after_a_slow_snapshot_are_retained() {
    let (mut leader, snapshot) = leader_with_an_overdue_snapshot();
    take_next_snapshot(&mut leader);

    let sent = leader.receive_reply(&snapshot, snapshot_reply(T2));
    assert_eq!(sent.append_to(S1).prev, at(2, T2));
    assert_eq!(sent.entry_terms_to(S1), [2]);
}

#[test]
fn nothing_is_retained_after_a_snapshot_that_was_lost() {
    let (mut leader, snapshot) = leader_with_an_overdue_snapshot();
    leader.fail_call(&snapshot);
    take_next_snapshot(&mut leader);

    // If the snapshot has arrived after all, the entry that follows it is gone.
    let sent = leader.receive_reply(&snapshot, snapshot_reply(T2));
    assert_eq!(sent.snapshot_to(S1).last, at(3, T2));
}

/// A follower that has lost its disk reports a shorter log than it has acknowledged. After two such
/// answers in a row, the leader sends it the lost state again; a single one may just be late.
#[test]
fn a_follower_that_lost_its_entries_is_refilled() {
    let mut leader = leader_of(3, &[1]);
    let proposed = leader.propose("a");
    for peer in [S1, S2] {
        leader.receive_success(proposed.call_to(peer));
    }
    leader.snapshot_up_to(2);

    let log_is_empty = TooShort { last: index(0) };
    let first = leader.tick_after(HEARTBEAT);
    leader.receive_rejection(first.call_to(S1), log_is_empty);
    assert_eq!(leader.match_index(S1), 2, "one answer is no proof");

    let second = leader.tick_after(HEARTBEAT);
    let resent = leader.receive_rejection(second.call_to(S1), log_is_empty);
    assert_eq!(resent.snapshot_to(S1).last, at(2, T2));
}

// --- Limits on uncommitted entries ---------------------------------------------------------------

fn entry_limit(max_uncommitted_entries: usize) -> Config {
    Config { max_uncommitted_entries, max_uncommitted_bytes: usize::MAX, ..Config::paper(S0, 3) }
}

fn byte_limit(max_uncommitted_bytes: usize) -> Config {
    Config { max_uncommitted_entries: usize::MAX, max_uncommitted_bytes, ..Config::paper(S0, 3) }
}

/// A leader that gets no answers accepts only as many commands as its limits allow, and then
/// returns an error.
#[test]
fn uncommitted_entries_are_bounded() {
    // Each command has three bytes, so the fourth is the one that reaches the limit of ten.
    for (config, accepted_commands) in [(entry_limit(3), 3), (byte_limit(10), 4)] {
        let mut leader = TestServer::synced_leader(config, saved_log(&[]));
        let mut calls = Vec::new();
        for count in 0..accepted_commands {
            let effects = leader.propose("abc");
            assert!(effects.proposed.is_some(), "only {count} commands are accepted");
            calls.extend(effects.messages);
        }

        let one_too_many = leader.propose("abc");
        assert_eq!(one_too_many.rejected, Some(ProposeRejected::Overloaded));
        assert_eq!(one_too_many.proposed, None);

        // Once S1 has acknowledged everything, the leader accepts commands again.
        while let Some(call) = calls.pop() {
            if call.to == S1 {
                calls.extend(leader.receive_success(&call).messages);
            }
        }
        assert!(leader.propose("abc").proposed.is_some());
    }
}

/// A newly elected leader has more uncommitted entries than its limits allow. It still accepts one
/// command, which commits all entries before it. Otherwise a group that restarts with a long log
/// would never accept a command again.
#[test]
fn the_first_command_of_a_term_commits_a_log_beyond_the_limits() {
    for config in [entry_limit(3), byte_limit(10)] {
        let mut leader = TestServer::start(config, saved_log(&[1, 1, 1, 1, 1]));
        let probes = leader.win_election();
        leader.receive_success(probes.call_to(S1));

        let first = leader.propose("a");
        assert_eq!(first.proposed, Some(at(6, T2)));
        assert_eq!(leader.propose("b").rejected, Some(ProposeRejected::Overloaded));

        assert_eq!(leader.receive_success(first.call_to(S1)).committed, Some(indexes(1..=6)));
        assert!(leader.propose("b").proposed.is_some());
    }
}
