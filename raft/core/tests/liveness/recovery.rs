//! A server that has lost its disk neither votes nor counts towards a majority until it has
//! recovered from a leader.
//!
//! To tell a lost disk from a new group, each server saves its [`Past`]. It is a *member* once it
//! has known a leader. A recovering server marks its replies with a random *nonce*. When the other
//! servers have confirmed the leader, it echoes the nonce in a [`Refill`], which permits the server
//! to end its recovery as soon as it has saved the leader's log.
//!
//! Each test plays the peers of S0, the server under test, in this notation:
//! - `T2` is term 2, and `[1, 1, 2]` is a log, written as the terms of its entries.
//! - `at(3, T2)` is the log position with index 3 and term 2.
//! - `append(T2).after(1, T1)` is a request from the leader S1, with its previous entry.
//! - A vote request lists the candidate, its term, and the end of its log.
//! - `leader_of(3, log)` is in a group of three, in the term after that of its last entry.

use raft_core::consensus::{
    Config, Effects, Event, Past, Recovery, Refill, RoleKind, Rules, Saved,
};
use raft_core::messages::AppendOutcome::{Matched, TooShort};
use raft_core::messages::{Reply, Request, RequestVoteArgs, VoteKind};
use raft_core::types::{Index, LogPosition, ServerId, Term};

use crate::harness::{
    Calls, ELECTION_TIMEOUT, HEARTBEAT, MAX_ELECTION_TIMEOUT, TestServer, append_args,
};
use crate::helpers::leader_of;
use crate::notation::{
    AppendBuilder, LOG_START, NONCE, S0, S1, S2, S3, T0, T1, T2, T3, T4, append, append_reply, at,
    heartbeat, index, install, recovering_reply, snapshot_at, timeout_now, vote_args, vote_granted,
    vote_request,
};

/// S0 of a group of three, which has just started with an empty disk.
fn empty_server() -> TestServer {
    TestServer::start(Config::new(S0, 3), Saved::default())
}

/// Like `empty_server`, once every election in which it may have voted before the loss is over.
/// From then on, the first permission with its nonce can end its recovery.
fn empty_server_after_timeout() -> TestServer {
    let mut server = empty_server();
    server.wait(MAX_ELECTION_TIMEOUT);
    server
}

/// A RequestVote from S1, whose log ends at `last` and which has known a leader.
fn from_member(kind: VoteKind, term: Term, last: LogPosition) -> Request {
    Request::Vote(RequestVoteArgs { kind, is_member: true, ..vote_args(S1, term, last) })
}

/// The same from a server that has never known a leader.
fn from_non_member(kind: VoteKind, term: Term, last: LogPosition) -> Request {
    Request::Vote(RequestVoteArgs { kind, is_member: false, ..vote_args(S1, term, last) })
}

/// Adds the permission to end the recovery with this nonce, once the log reaches `last`.
fn with_permission(mut request: AppendBuilder, nonce: u64, last: Index) -> AppendBuilder {
    request.args.refill = Some(Refill { nonce, last });
    request
}

/// The nonce in the reply of a step. Panics unless the server is recovering.
fn nonce_in(effects: &Effects) -> u64 {
    let nonce = match &effects.reply {
        Some(Reply::Append(reply)) => reply.recovering,
        Some(Reply::Snapshot(reply)) => reply.recovering,
        other => panic!("this kind of reply has no nonce: {other:?}"),
    };
    nonce.expect("the server is recovering")
}

/// The servers of a new group elect a leader, because none of them has known one.
#[test]
fn new_servers_vote_for_each_other() {
    for kind in [VoteKind::PreVote, VoteKind::Vote] {
        let mut server = empty_server();
        assert!(server.grants(from_non_member(kind, T1, LOG_START)), "{kind:?}");
    }
}

/// The candidate's log is empty too, but the candidate has known a leader. There may have been
/// entries that only this server and that leader had.
#[test]
fn an_empty_server_gives_no_vote_to_a_member() {
    for kind in [VoteKind::PreVote, VoteKind::Vote] {
        let mut server = empty_server();
        let effects = server.receive(from_member(kind, T2, LOG_START));
        assert_eq!(effects.recovery, Some(Recovery::Begun));
        assert!(matches!(effects.reply, Some(Reply::Vote(reply)) if !reply.granted));

        // From now on, no server gets its vote, not even after another restart.
        assert!(!server.grants(from_non_member(VoteKind::Vote, T3, at(9, T2))));
        server.restart();
        assert!(!server.grants(from_member(VoteKind::Vote, T4, at(9, T2))));
        assert_eq!(server.node.past(), Past::Recovering);
    }
}

/// In a group that has had a leader, a candidate that knows of none may have lost its disk.
#[test]
fn a_member_gives_no_vote_to_a_server_that_is_none() {
    let mut server = empty_server();
    server.receive(heartbeat(T1));
    assert_eq!(server.node.past(), Past::Member);

    server.wait(MAX_ELECTION_TIMEOUT);
    assert!(!server.grants(from_non_member(VoteKind::PreVote, T2, LOG_START)));
    assert!(!server.grants(from_non_member(VoteKind::Vote, T2, LOG_START)));
    assert!(server.grants(from_member(VoteKind::Vote, T3, LOG_START)));
}

/// The leader has backed up to the first entry for a follower, which then stops replying and
/// returns with an empty disk. As a member, it could elect a server that lacks committed entries.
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

#[test]
fn a_recovering_server_does_not_run_for_leader() {
    let mut server = empty_server();
    server.receive(heartbeat(T1).after(1, T1));
    for _ in 0..3 {
        assert!(server.tick_after(ELECTION_TIMEOUT).messages.is_empty());
        assert_eq!(server.role(), RoleKind::Follower);
        assert_eq!(server.node.term(), T1);
    }
}

/// A recovery ends once the server has the complete log of a leader that knows about the recovery,
/// but not before the candidates of earlier elections have given up.
#[test]
fn a_refilled_server_votes_again() {
    let plain_heartbeat = || heartbeat(T1).after(2, T1).commit(2);
    let permission = |nonce, last| with_permission(plain_heartbeat(), nonce, last);

    // The server finds that the group has two entries, and receives them.
    let mut server = empty_server();
    let begun = server.receive(heartbeat(T1).after(2, T1));
    assert_eq!(begun.recovery, Some(Recovery::Begun));
    let nonce = nonce_in(&begun);
    server.receive(append(T1).entries(&[1, 1]).commit(2));

    // A permission is not enough while a vote that it has forgotten may still count.
    assert_eq!(server.receive(permission(nonce, index(2))).recovery, None);
    server.wait(MAX_ELECTION_TIMEOUT);

    // Afterwards it still needs a permission, with its own nonce, for a log that it has in full.
    assert_eq!(server.receive(plain_heartbeat()).recovery, None);
    assert_eq!(server.receive(permission(nonce + 1, index(2))).recovery, None);
    assert_eq!(server.receive(permission(nonce, index(3))).recovery, None);

    // The others may have confirmed the leader before the timeout. So the server changes its nonce,
    // which makes the leader ask them again, and the old permission is void.
    let renewed = server.receive(permission(nonce, index(2)));
    assert_eq!(renewed.recovery, None);
    assert_eq!(server.receive(permission(nonce, index(2))).recovery, None);

    let ended = server.receive(permission(nonce_in(&renewed), index(2)));
    assert_eq!(ended.recovery, Some(Recovery::Ended { last: index(2) }));
    assert_eq!(server.node.voted_for(), Some(S1), "it has no vote left in this term");

    server.restart();
    assert!(server.grants(vote_request(S2, T2, at(2, T1))));
}

/// The server has lost its disk twice, and a permission to end the first recovery arrives late. The
/// leader may have been deposed in between, with a vote that this server has forgotten.
#[test]
fn a_permission_for_another_nonce_ends_no_recovery() {
    let mut server = empty_server_after_timeout();
    let nonce = nonce_in(&server.receive(append(T1).entries(&[1])));
    for other_nonce in [nonce - 1, nonce + 1] {
        server.receive(with_permission(heartbeat(T1).after(1, T1), other_nonce, index(1)));
        assert_eq!(server.node.past(), Past::Recovering);
    }

    server.receive(with_permission(heartbeat(T1).after(1, T1), nonce, index(1)));
    assert_eq!(server.node.past(), Past::Member);
}

/// The log is long enough, but its second entry comes from an earlier leader.
#[test]
fn entries_that_the_leader_has_not_checked_end_no_recovery() {
    let mut server = empty_server_after_timeout();
    let nonce = nonce_in(&server.receive(append(T1).entries(&[1, 1])));
    server.receive(with_permission(heartbeat(T2).after(1, T1), nonce, index(2)));
    assert_eq!(server.node.past(), Past::Recovering);
}

/// The voter may have lost its disk and recovered while the candidate was paused.
#[test]
fn a_vote_does_not_count_after_the_timeout_even_before_the_tick() {
    for pause in [ELECTION_TIMEOUT - 1, ELECTION_TIMEOUT, ELECTION_TIMEOUT + 1] {
        let (mut candidate, vote_requests) = TestServer::candidate_of(3, &[1]);
        candidate.wait(pause);
        candidate.receive_reply(vote_requests.call_to(S1), vote_granted(T2));
        assert_eq!(candidate.node.is_leader(), pause < ELECTION_TIMEOUT, "after {pause} ticks");
    }
}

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

/// A follower acknowledges an entry and loses its disk. An earlier heartbeat reaches it only then,
/// and that answer overtakes the acknowledgement, which so seems to be the latest news.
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

    // The leader learns the nonce, is confirmed, and sends its permission.
    heartbeat_round(&mut leader, NONCE, &[S2, S3]);
    heartbeat_round(&mut leader, NONCE, &[S2, S3]);
    assert_eq!(heartbeat_round(&mut leader, new_nonce, &[S2, S3]), Some(NONCE));

    // For the new nonce, S2 alone is not enough: S1, S3 and S4 may have elected another leader.
    assert_eq!(heartbeat_round(&mut leader, new_nonce, &[S2]), None);
    assert_eq!(heartbeat_round(&mut leader, new_nonce, &[S2, S3]), None);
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

/// With the paper's rules, this protection is off.
#[test]
fn the_papers_rules_trust_every_disk() {
    let mut server = TestServer::start(Config::paper(S0, 3), Saved::default());
    assert!(server.grants(from_member(VoteKind::Vote, T2, LOG_START)));
    let reply = server.reply_to(heartbeat(T3).after(1, T1));
    assert_eq!(reply, append_reply(T3, TooShort { last: index(0) }));
}

/// A server can also recover from a snapshot.
#[test]
fn a_snapshot_is_part_of_the_refill() {
    let mut server = empty_server_after_timeout();
    let nonce = nonce_in(&server.receive(install(T1, snapshot_at(5, T1))));
    assert_eq!(server.node.snapshot().map(|snapshot| snapshot.last), Some(at(5, T1)));

    server.receive(with_permission(heartbeat(T1).after(5, T1).commit(5), nonce, index(5)));
    assert_eq!(server.node.past(), Past::Member);
}

/// A snapshot is written before the header that records the recovery, so a crash can leave a disk
/// with nothing but the snapshot.
#[test]
fn a_crash_after_the_first_snapshot_does_not_skip_the_recovery() {
    let disk = Saved { snapshot: Some(snapshot_at(5, T1)), ..Saved::default() };
    let mut server = TestServer::start(Config::new(S0, 3), disk);
    assert!(!server.grants(vote_request(S2, T2, at(5, T1))));
    assert_eq!(server.disk.read().past, Past::Recovering);
}

/// As a candidate, a non-member would get the vote of a server that has lost its disk.
#[test]
fn a_snapshot_shows_that_a_server_which_has_voted_is_a_member() {
    let disk = Saved { past: Past::Voted, snapshot: Some(snapshot_at(5, T1)), ..Saved::default() };
    assert_eq!(TestServer::start(Config::new(S0, 3), disk).node.past(), Past::Member);
}

/// An operator can declare that a server is new. If that affected a member or a recovering server,
/// it could help to bootstrap its group a second time.
#[test]
fn a_declaration_and_its_withdrawal_affect_only_a_server_without_a_past() {
    let mut node = empty_server().node;
    node.declare_new();
    assert_eq!(node.past(), Past::Voted);
    node.withdraw_declaration();
    assert_eq!(node.past(), Past::Empty);

    for (past, term) in [(Past::Voted, T1), (Past::Member, T1), (Past::Recovering, T0)] {
        let disk = Saved { past, term, ..Saved::default() };
        let mut node = TestServer::start(Config::new(S0, 3), disk).node;
        node.declare_new();
        assert_eq!(node.past(), past);
        node.withdraw_declaration();
        assert_eq!(node.past(), past);
    }
}

/// A torn write can keep the header and lose the entries. Under load, each request brings an entry
/// that is not saved yet, and that must not postpone the end for ever.
#[test]
fn a_recovery_ends_in_a_later_save_than_its_entries() {
    let config = Config { delayed_saves: true, ..Config::new(S0, 3) };
    let mut server = TestServer::start(config, Saved::default());
    server.wait(MAX_ELECTION_TIMEOUT);
    let nonce = nonce_in(&server.receive(append(T1).entries(&[1])));
    let entry_with_permission = |last: u64| {
        with_permission(append(T1).after(last - 1, T1).entries(&[1]), nonce, index(last))
    };

    let second_entry = server.receive(entry_with_permission(2));
    assert_eq!(second_entry.recovery, None);
    assert_eq!(server.receive(entry_with_permission(3)).recovery, None);

    // It is enough that the log of the first permission is durable.
    server.complete_save(&second_entry);
    let fourth_entry = server.receive(entry_with_permission(4));
    assert_eq!(fourth_entry.recovery, Some(Recovery::Ended { last: index(2) }));
}

/// The leader of the next term has not been confirmed, and may replace the unsaved entries.
#[test]
fn the_permission_to_end_a_recovery_lapses_with_its_term() {
    let mut server = empty_server_after_timeout();
    let nonce = nonce_in(&server.receive(append(T1).entries(&[1])));
    server.receive(with_permission(append(T1).after(1, T1).entries(&[1]), nonce, index(2)));
    server.receive(heartbeat(T2).after(2, T1));
    assert_eq!(server.node.past(), Past::Recovering);
}

/// The leader transfers its leadership, because it still believes that this server has its log.
#[test]
fn an_empty_server_does_not_take_over() {
    let mut server = empty_server();
    assert!(server.receive(timeout_now(T1)).messages.is_empty());
    server.receive(heartbeat(T1).after(2, T1).commit(2));
    assert_eq!(server.node.past(), Past::Recovering);
}

/// An empty server would skip its recovery by its own vote. One that was declared new would lead a
/// wiped server to skip it.
#[test]
fn a_non_member_needs_a_pre_vote_under_any_rules() {
    let rules = Rules { pre_vote: false, ..Rules::default() };
    let config = Config { rules, ..Config::new(S0, 5) };
    for past in [Past::Empty, Past::Voted, Past::Member] {
        let mut server = TestServer::start(config, Saved { past, ..Saved::default() });
        server.time_out();
        let role = if past == Past::Member { RoleKind::Candidate } else { RoleKind::PreCandidate };
        assert_eq!(server.role(), role);
        assert_eq!(server.node.past(), past);
    }
}

#[test]
fn a_server_that_begins_to_recover_abandons_its_pre_vote() {
    let mut server = empty_server();
    let pre_votes = server.time_out();
    server.receive(from_member(VoteKind::PreVote, T2, at(1, T1)));
    server.receive_reply(pre_votes.call_to(S2), vote_granted(T0));
    assert_eq!(server.role(), RoleKind::Follower);
    assert_eq!(server.node.voted_for(), None);
}

/// Without check-quorum, the sender may have been deposed long before the group's first entry.
#[test]
fn a_leader_that_never_steps_down_does_not_show_that_the_group_is_new() {
    let rules = Rules { check_quorum: false, ..Rules::default() };
    let mut server = TestServer::start(Config { rules, ..Config::new(S0, 3) }, Saved::default());
    server.receive(heartbeat(T1));
    assert_eq!(server.node.past(), Past::Recovering);
}

/// The server may have elected this leader before it lost its disk.
#[test]
fn a_server_that_joins_a_group_without_entries_has_no_vote_left_in_the_term() {
    let mut server = empty_server();
    server.receive(heartbeat(T2));
    assert!(!server.grants(vote_request(S2, T2, LOG_START)));
}
