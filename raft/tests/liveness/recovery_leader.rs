//! How a leader treats a follower that has lost its disk. `recovery` has the follower's side.
//!
//! The follower marks its replies with a random *nonce*, as `receive_from_recovering` does. The
//! leader sends it the log again, but counts it towards no majority. The follower may have voted
//! for another leader and forgotten it, so the other servers must confirm that this one is still in
//! office. Only then does it echo the nonce in a [`Refill`], its *permission* to end the recovery.
//!
//! Each test plays the peers of S0, the server under test. `T2` is term 2, and `at(3, T2)` is the
//! log position with index 3 and term 2. Logs and batches are written as the terms of their
//! entries, so `leader_of(3, &[1])` leads a group of three in term 2, with one entry of term 1 on
//! all servers.

use raft_core::consensus::{Config, Event, Past, Refill, RoleKind, Saved};
use raft_core::messages::AppendOutcome::{Matched, TooShort};
use raft_core::types::ServerId;

use crate::harness::{Calls, HEARTBEAT, MAX_ELECTION_TIMEOUT, TestServer, append_args};
use crate::helpers::leader_of;
use crate::notation::{LOG_START, NONCE, S1, S2, S3, index, recovering_reply};

/// The leader sends everything again and does not count the follower's copy until the follower has
/// recovered, however often it was acknowledged before. It ends the recovery only when the third
/// server has answered.
#[test]
fn a_leader_refills_a_follower_and_does_not_count_it() {
    // S1 loses its disk while entry 3 is in flight, and is sent the whole log.
    let mut leader = leader_of(3, &[1, 1]);
    let before_loss = leader.propose("x");
    let heartbeats = leader.tick_after(HEARTBEAT);
    let whole_log =
        leader.receive_from_recovering(heartbeats.call_to(S1), TooShort { last: index(0) });
    let args = whole_log.append_to(S1);
    assert_eq!(args.prev, LOG_START);
    assert_eq!(args.entries.len(), 3);
    assert_eq!(args.refill, None);

    // Its answer from before the loss does not count.
    leader.receive_success(before_loss.call_to(S1));
    assert_eq!(leader.match_index(S1), 0);
    assert_eq!(leader.node.commit(), index(0));

    // Nor does its new copy, so the commit needs S2.
    leader.receive_from_recovering(whole_log.call_to(S1), Matched);
    assert_eq!(leader.match_index(S1), 3);
    assert_eq!(leader.node.commit(), index(0));
    leader.receive_success(before_loss.call_to(S2));
    assert_eq!(leader.node.commit(), index(3));

    // The permission waits until S2 has answered a request from after the loss.
    let heartbeats = leader.tick_after(HEARTBEAT);
    assert_eq!(heartbeats.append_to(S1).refill, None, "a later leader may exist");
    leader.receive_success(heartbeats.call_to(S2));
    let heartbeats = leader.tick_after(HEARTBEAT);
    assert_eq!(heartbeats.append_to(S1).refill, Some(Refill { nonce: NONCE, last: index(3) }));

    // S1 answers without a nonce, so the next entry that it acknowledges counts.
    leader.receive_success(heartbeats.call_to(S1));
    let after_recovery = leader.propose("y");
    leader.receive_success(after_recovery.call_to(S1));
    assert_eq!(leader.node.commit(), index(4));
}

/// S1 acknowledges an entry, loses its disk, and only then receives an earlier heartbeat. Its two
/// answers arrive in the opposite order, so the acknowledgement seems to be the latest news. The
/// leader must still not count it.
#[test]
fn an_answer_from_before_the_loss_does_not_count_although_its_request_is_later() {
    let mut leader = leader_of(3, &[1]);
    let heartbeats = leader.tick_after(HEARTBEAT);
    let entry = leader.propose("x");
    leader.receive_from_recovering(heartbeats.call_to(S1), TooShort { last: index(0) });
    leader.receive_success(entry.call_to(S1));
    assert_eq!(leader.match_index(S1), 0);
    assert_eq!(leader.node.commit(), index(0));
}

/// Plays one round of heartbeats, which S1 answers with `nonce` and `others` answer normally.
/// Returns the nonce of the permission in the heartbeat to S1, which reflects the earlier rounds.
fn heartbeat_round(leader: &mut TestServer, nonce: u64, others: &[ServerId]) -> Option<u64> {
    let heartbeats = leader.tick_after(HEARTBEAT);
    leader.receive_reply(
        heartbeats.call_to(S1),
        recovering_reply(leader.node.term(), Matched, nonce),
    );
    for &peer in others {
        leader.receive_success(heartbeats.call_to(peer));
    }
    heartbeats.append_to(S1).refill.map(|refill| refill.nonce)
}

/// In a group of five, S2 and S3 confirm the leader for the recovery of S1. That confirmation can
/// go stale. Suppose that S1 later votes for S4 and then loses its disk again: with its own vote
/// and that of S3, S4 has a majority, although S1 no longer remembers voting. So the leader asks
/// them again whenever S1 reports a new nonce.
#[test]
fn a_new_nonce_needs_new_answers() {
    let mut leader = leader_of(5, &[1]);
    let new_nonce = NONCE + 1;

    // The leader learns the nonce in the first round, is confirmed in the second, and sends its
    // permission in the third. S1 answers that one with a new nonce.
    heartbeat_round(&mut leader, NONCE, &[S2, S3]);
    heartbeat_round(&mut leader, NONCE, &[S2, S3]);
    assert_eq!(heartbeat_round(&mut leader, new_nonce, &[S2, S3]), Some(NONCE));

    // For the new nonce, S2 alone is not enough: S1, S3 and S4 may have elected another leader.
    assert_eq!(heartbeat_round(&mut leader, new_nonce, &[S2]), None);
    assert_eq!(heartbeat_round(&mut leader, new_nonce, &[S2, S3]), None);

    // S3 has answered too, so the next heartbeat has the new permission.
    assert_eq!(heartbeat_round(&mut leader, new_nonce, &[]), Some(new_nonce));
}

/// A deposed leader reaches only the server with the empty disk and cannot complete its recovery,
/// because that server may have elected another leader and forgotten it. Nor may the leader answer
/// reads with its help.
#[test]
fn a_leader_without_a_majority_does_not_live_on_an_emptied_server() {
    let mut leader = leader_of(3, &[1]);
    let sent = leader.propose("x");
    leader.receive_success(sent.call_to(S1));
    assert_eq!(leader.node.commit(), index(2));

    // The follower that is asked to confirm a read has lost its disk.
    let read = leader.step(Event::Read);
    assert!(read.read.unwrap().is_ok());
    let wiped = if read.has_call_to(S1) { S1 } else { S2 };
    let effects = leader.receive_from_recovering(read.call_to(wiped), TooShort { last: index(0) });
    assert_eq!(effects.confirmed, None);

    // For a whole election timeout, nobody else answers.
    for _ in 0..MAX_ELECTION_TIMEOUT / HEARTBEAT {
        let heartbeats = leader.tick_after(HEARTBEAT);
        if heartbeats.has_call_to(wiped) {
            let sent = leader.receive_from_recovering(heartbeats.call_to(wiped), Matched);
            assert!(sent.messages.iter().all(|call| append_args(call).refill.is_none()));
        }
    }
    assert_eq!(leader.role(), RoleKind::Follower, "check-quorum ignores a recovering server");
}

/// The leader has backed up to the start of its log for S1, which then goes down and returns with
/// an empty disk. A heartbeat must still reveal that the group has entries. Otherwise S1 would skip
/// its recovery, and could help to elect a server that lacks committed entries.
#[test]
fn no_heartbeat_makes_a_group_with_entries_look_new() {
    let mut leader = leader_of(3, &[1, 1]);
    leader.propose("x");
    let heartbeats = leader.tick_after(HEARTBEAT);
    let whole_log =
        leader.receive_from_recovering(heartbeats.call_to(S1), TooShort { last: index(0) });

    // After two failed calls, the leader sends S1 only heartbeats.
    let resent = leader.fail_call(whole_log.call_to(S1));
    leader.fail_call(resent.call_to(S1));
    let heartbeats = leader.tick_after(HEARTBEAT);
    assert!(heartbeats.append_to(S1).entries.is_empty());

    let mut wiped = TestServer::start(Config::new(S1, 3), Saved::default());
    wiped.receive(heartbeats.call_to(S1).request.clone());
    assert_eq!(wiped.node.past(), Past::Recovering);
}
