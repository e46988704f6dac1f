//! Section 8, last paragraph: reads without log entries, and the cases in which they could return
//! stale data.
//!
//! A leader numbers its reads from 1, and confirms them in *rounds* of heartbeats. A round first
//! asks only as many followers as a majority needs, preferring those that answered last. In these
//! tests, those are initially the ones with the highest ids.
//!
//! In the effects of a step, `read` says whether a new read was accepted, and `confirmed` says
//! which reads may now be answered.
//!
//! Each test plays the peers of S0, the server under test, in this notation:
//! - `T2` is term 2, and `[1, 1, 2]` is a log, written as the terms of its entries.
//! - `candidate_of(3, log)` is in a group of three, in the term after that of its last entry.
//! - *Probes* are a new leader's first heartbeats. It is *synced* once all have been accepted.

use raft_core::consensus::{Config, ConfirmedReads, Event, ReadError, ReadId, RoleKind};
use raft_core::messages::AppendOutcome::{StaleTerm, TooShort};
use raft_core::types::Index;

use crate::harness::{Calls, HEARTBEAT, TestServer};
use crate::notation::{
    S0, S1, S2, S3, S4, T3, T4, append_reply, first_peers, index, saved_log, vote_granted,
};

/// For how many ticks a leader waits by default for more reads, or for the followers that it asked.
const READ_WAIT: u64 = 2;

/// The commit index of [`established_leader_of`], which the answer to each read must include.
const COMMITTED: Index = Index::new(3);

/// The confirmation of all reads up to `last_read`, whose answers must include `commit`.
fn confirmed_up_to(last_read: u64, commit: Index) -> Option<ConfirmedReads> {
    Some(ConfirmedReads { up_to: ReadId::new(last_read), index: commit })
}

/// The result of a read that the leader has accepted under this number.
fn accepted_as(number: u64) -> Option<Result<ReadId, ReadError>> {
    Some(Ok(ReadId::new(number)))
}

/// The leader of term 2, which accepts reads because it has committed entry 3 of its own term.
fn established_leader_of(servers: u32) -> TestServer {
    let mut leader = TestServer::synced_leader_of(servers, &[1, 1]);
    let proposed = leader.propose("x");
    for peer in first_peers(servers / 2) {
        leader.receive_success(proposed.call_to(peer));
    }
    assert_eq!(leader.node.commit(), COMMITTED);

    // Send whatever else is due, so that the next messages are those of reads.
    let heartbeats = leader.tick_after(HEARTBEAT);
    leader.receive_all_successes(&heartbeats);
    leader
}

#[test]
fn only_a_leader_takes_reads() {
    let mut follower = TestServer::follower(&[1, 1]);
    assert_eq!(follower.step(Event::Read).read, Some(Err(ReadError::NotLeader)));
    let (mut candidate, _) = TestServer::candidate_of(3, &[1]);
    assert_eq!(candidate.step(Event::Read).read, Some(Err(ReadError::NotLeader)));
}

/// A new leader does not know which of its entries its predecessor has committed. Until it commits
/// one of its own term, a read at its commit index could miss them.
#[test]
fn a_new_leader_refuses_reads_until_it_has_committed_in_its_term() {
    let mut leader = TestServer::synced_leader_of(3, &[1, 1]);
    assert_eq!(leader.node.commit(), index(0), "both entries may be committed long since");

    let round = leader.step(Event::Read);
    assert_eq!(round.read, Some(Err(ReadError::NothingCommitted)));
    assert!(round.messages.is_empty());

    let proposed = leader.propose("x");
    assert_eq!(leader.step(Event::Read).read, Some(Err(ReadError::NothingCommitted)));

    leader.receive_success(proposed.call_to(S1));
    assert_eq!(leader.step(Event::Read).read, accepted_as(1));
}

/// A leader may have been deposed without knowing it. So it answers a read only when a majority has
/// acknowledged a request that it sent after the read arrived.
#[test]
fn a_read_waits_for_a_majority_that_was_asked_after_it() {
    let mut leader = established_leader_of(5);
    let round = leader.step(Event::Read);
    assert_eq!(round.read, accepted_as(1));
    assert_eq!(round.confirmed, None);
    assert_eq!(round.messages.len(), 2, "as many as a majority needs, besides itself");

    assert_eq!(leader.receive_success(round.call_to(S3)).confirmed, None, "two of five");
    assert_eq!(leader.receive_success(round.call_to(S3)).confirmed, None, "S3 counts only once");
    assert_eq!(leader.receive_success(round.call_to(S4)).confirmed, confirmed_up_to(1, COMMITTED));

    let effects = leader.receive_success(round.call_to(S4));
    assert_eq!(effects.confirmed, None, "a read is confirmed only once");
}

/// The leader first asks only as many servers as it needs. If not all of them answer, it soon asks
/// the others, too.
#[test]
fn all_are_asked_if_the_first_do_not_answer() {
    let mut leader = established_leader_of(5);
    let round = leader.step(Event::Read);
    assert!(!round.has_call_to(S1));
    assert!(!round.has_call_to(S2));
    assert_eq!(leader.receive_success(round.call_to(S4)).confirmed, None, "two of five");
    assert!(leader.tick_after(READ_WAIT - 1).messages.is_empty(), "it waits for S3");

    let others = leader.tick_after(1);
    assert_eq!(others.messages.len(), 2, "S1 and S2 are asked now");
    assert!(leader.tick_after(1).messages.is_empty(), "they are asked only once");
    assert_eq!(leader.receive_success(others.call_to(S1)).confirmed, confirmed_up_to(1, COMMITTED));

    // The servers that answered last are asked first.
    let next = leader.step(Event::Read);
    assert_eq!(leader.receive_success(next.call_to(S1)).confirmed, None);
    assert_eq!(leader.receive_success(next.call_to(S4)).confirmed, confirmed_up_to(2, COMMITTED));
}

/// After a confirmation round that served many reads, the next round waits briefly until half as
/// many reads have arrived.
#[test]
fn reads_gather_after_a_round_of_many() {
    let mut leader = established_leader_of(3);

    // Eight reads arrive during the round of the first, and share the second round.
    let round_of_one = leader.step(Event::Read);
    for number in 2..=9 {
        assert_eq!(leader.step(Event::Read).read, accepted_as(number));
    }
    let round_of_eight = leader.receive_success(round_of_one.call_to(S2));
    let effects = leader.receive_success(round_of_eight.call_to(S2));
    assert!(effects.messages.is_empty(), "no read is left");

    // The third round starts only when four reads are waiting.
    for _ in 0..3 {
        assert!(leader.step(Event::Read).messages.is_empty());
    }
    let round_of_four = leader.step(Event::Read);
    let effects = leader.receive_success(round_of_four.call_to(S2));
    assert_eq!(effects.confirmed, confirmed_up_to(13, COMMITTED));

    // The next read waits for a second one, but only for a limited time.
    let waiting = leader.step(Event::Read);
    assert_eq!(waiting.read, accepted_as(14));
    assert!(waiting.messages.is_empty());
    assert!(leader.tick_after(READ_WAIT - 1).messages.is_empty());
    let late_round = leader.tick_after(1);
    let effects = leader.receive_success(late_round.call_to(S2));
    assert_eq!(effects.confirmed, confirmed_up_to(14, COMMITTED));

    // After a round of one, the next starts immediately. So a single client never waits.
    let prompt_round = leader.step(Event::Read);
    let effects = leader.receive_success(prompt_round.call_to(S2));
    assert_eq!(effects.confirmed, confirmed_up_to(15, COMMITTED));
}

/// Answers to requests that were sent before the read do not confirm the leadership after it.
#[test]
fn answers_to_older_requests_do_not_count() {
    let mut leader = established_leader_of(3);
    let before = leader.tick_after(HEARTBEAT);
    let round = leader.step(Event::Read);
    assert_eq!(leader.receive_success(before.call_to(S1)).confirmed, None);
    assert_eq!(leader.receive_success(before.call_to(S2)).confirmed, None);
    assert_eq!(leader.receive_success(round.call_to(S2)).confirmed, confirmed_up_to(1, COMMITTED));
}

/// A rejection confirms the leadership, too, because it has the same term.
#[test]
fn a_refusal_confirms_as_well() {
    let mut leader = established_leader_of(3);
    let round = leader.step(Event::Read);
    let refusal = TooShort { last: index(1) };
    let effects = leader.receive_rejection(round.call_to(S2), refusal);
    assert_eq!(effects.confirmed, confirmed_up_to(1, COMMITTED));
}

/// Both calls of the round fail, but the next regular heartbeat serves the same purpose.
#[test]
fn a_heartbeat_confirms_as_well() {
    let mut leader = established_leader_of(3);
    let round = leader.step(Event::Read);
    leader.fail_call(round.call_to(S2));
    let others = leader.tick_after(READ_WAIT);
    leader.fail_call(others.call_to(S1));
    let heartbeats = leader.tick_after(HEARTBEAT);
    let effects = leader.receive_success(heartbeats.call_to(S1));
    assert_eq!(effects.confirmed, confirmed_up_to(1, COMMITTED));
}

/// The heartbeats of a round in progress were sent before the later reads arrived, so they cannot
/// confirm those. All of them are confirmed together by one further round.
#[test]
fn reads_that_come_during_a_round_share_the_next() {
    let mut leader = established_leader_of(3);
    let first_round = leader.step(Event::Read);
    for number in 2..=50 {
        let more = leader.step(Event::Read);
        assert_eq!(more.read, accepted_as(number));
        assert_eq!(more.confirmed, None);
        assert!(more.messages.is_empty(), "nothing is sent for the others yet");
    }

    // The answer confirms only the first read, and starts the round for the others.
    let next = leader.receive_success(first_round.call_to(S2));
    assert_eq!(next.confirmed, confirmed_up_to(1, COMMITTED));
    assert!(!next.messages.is_empty(), "one round for the forty-nine others");
    assert_eq!(
        leader.receive_success(first_round.call_to(S2)).confirmed,
        None,
        "a repeated answer"
    );
    assert_eq!(leader.receive_success(next.call_to(S2)).confirmed, confirmed_up_to(50, COMMITTED));
}

#[test]
fn a_deposed_leader_confirms_nothing() {
    let mut leader = established_leader_of(5);
    let round = leader.step(Event::Read);
    leader.receive_success(round.call_to(S3));

    // The second answer would complete the majority, but it has a later term.
    let late = leader.receive_reply(round.call_to(S4), append_reply(T3, StaleTerm));
    assert_eq!(late.new_role, Some(RoleKind::Follower));
    assert_eq!(late.confirmed, None);
    let effects = leader.receive_success(round.call_to(S4));
    assert_eq!(effects.confirmed, None, "it does not lead any more");

    // After its next election, the server knows nothing of the reads of its earlier leadership.
    let vote_requests = leader.time_out();
    leader.receive_reply(vote_requests.call_to(S1), vote_granted(T4));
    leader.receive_reply(vote_requests.call_to(S2), vote_granted(T4));
    assert!(leader.node.is_leader());
    assert_eq!(leader.receive_success(round.call_to(S4)).confirmed, None);
}

/// A group of one needs no confirmation.
#[test]
fn a_single_server_confirms_at_once() {
    let mut server = TestServer::start(Config::paper(S0, 1), saved_log(&[1]));
    server.time_out();
    server.propose("x");
    let round = server.step(Event::Read);
    assert_eq!(round.read, accepted_as(1));
    assert_eq!(round.confirmed, confirmed_up_to(1, index(2)));
}

/// The answer to a request with entries confirms a read, just as that to a heartbeat does.
#[test]
fn entries_confirm_as_well() {
    let mut leader = established_leader_of(3);
    let first = leader.step(Event::Read);
    assert_eq!(first.confirmed, None);

    // S2 never answers the round's heartbeat, but S1 acknowledges an entry that was sent later.
    let proposed = leader.propose("y");
    assert_eq!(proposed.entry_terms_to(S1), [2]);
    let effects = leader.receive_success(proposed.call_to(S1));
    assert_eq!(effects.confirmed, confirmed_up_to(1, COMMITTED));
    assert_eq!(leader.node.commit(), index(4));

    // A read that arrives after that commit must see the entry.
    let second = leader.step(Event::Read);
    assert_eq!(leader.receive_success(second.call_to(S1)).confirmed, confirmed_up_to(2, index(4)));
}
