//! How a server with an empty disk finds out whether its group is new, or whether it has lost its
//! state. In the second case it must not vote until it has recovered, which `recovery` tests.
//!
//! Each server saves what it knows about its [`Past`]:
//!
//! | past | meaning |
//! |---|---|
//! | `Empty` | it was not declared new, and has not heard from a leader |
//! | `Voted` | it was declared new, but has never known a leader |
//! | `Member` | it has known a leader, and says so in its vote requests |
//! | `Recovering` | it has found its disk empty in a group that has a history |
//!
//! Each test plays the peers of S0, the server under test. `T2` is term 2, and `at(3, T2)` is the
//! log position with index 3 and term 2. `heartbeat(T2).after(1, T1)` comes from a leader whose log
//! has an entry, and a plain `heartbeat(T2)` from one whose log is empty.

use std::assert_matches;

use raft_core::consensus::{Config, Past, Recovery, RoleKind, Rules, Saved};
use raft_core::messages::AppendOutcome::TooShort;
use raft_core::messages::{Reply, Request, RequestVoteArgs, VoteKind};
use raft_core::types::{LogPosition, Term};

use crate::harness::{MAX_ELECTION_TIMEOUT, TestServer};
use crate::helpers::follower_of;
use crate::notation::{
    LOG_START, S0, S1, S2, T0, T1, T2, T3, T4, append_reply, at, heartbeat, index, snapshot_at,
    timeout_now, vote_args, vote_request,
};
use crate::recovery::empty_server;

/// A RequestVote from S1, whose log ends at `last` and which has known a leader.
fn from_member(kind: VoteKind, term: Term, last: LogPosition) -> Request {
    Request::Vote(RequestVoteArgs { kind, is_member: true, ..vote_args(S1, term, last) })
}

/// The same from a server that has never known a leader.
fn from_non_member(kind: VoteKind, term: Term, last: LogPosition) -> Request {
    Request::Vote(RequestVoteArgs { kind, is_member: false, ..vote_args(S1, term, last) })
}

#[test]
fn new_servers_vote_for_each_other() {
    for kind in [VoteKind::PreVote, VoteKind::Vote] {
        assert!(follower_of(3, &[]).grants(from_non_member(kind, T1, LOG_START)), "{kind:?}");
    }
}

/// The candidate may merely have started late, in a group that has committed entries with this
/// server's lost disk.
#[test]
fn an_empty_server_gives_no_vote_to_a_new_one() {
    for kind in [VoteKind::PreVote, VoteKind::Vote] {
        let mut server = empty_server();
        assert!(!server.grants(from_non_member(kind, T1, LOG_START)), "{kind:?}");
        assert_eq!(server.node.past(), Past::Empty);
    }
}

#[test]
fn an_empty_server_does_not_run_for_leader_even_if_it_is_alone() {
    for servers in [1, 3] {
        let mut server = TestServer::start(Config::new(S0, servers), Saved::default());
        assert!(server.time_out().messages.is_empty());
        assert_eq!(server.role(), RoleKind::Follower);
    }

    let mut server = follower_of(1, &[]);
    server.time_out();
    assert_eq!(server.role(), RoleKind::Leader);
}

/// A disk that was written without recovery does not record the server's past.
#[test]
fn a_saved_vote_shows_that_a_disk_is_not_empty() {
    let disk = Saved { term: T1, voted_for: Some(S0), ..Saved::default() };
    let mut server = TestServer::start(Config::new(S0, 1), disk);
    server.time_out();
    assert_eq!(server.role(), RoleKind::Leader);
}

/// A candidate that has known a leader shows that the group is not new, even if its log is empty.
/// There may have been entries that only that leader and this server had, so it begins to recover.
#[test]
fn an_empty_server_gives_no_vote_to_a_member() {
    for kind in [VoteKind::PreVote, VoteKind::Vote] {
        let mut server = empty_server();
        let effects = server.receive(from_member(kind, T2, LOG_START));
        assert_eq!(effects.recovery, Some(Recovery::Begun));
        assert_matches!(effects.reply, Some(Reply::Vote(reply)) if !reply.granted);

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

/// A snapshot is written before the header that records the recovery, so a crash can leave a disk
/// with nothing but the snapshot.
#[test]
fn a_crash_after_the_first_snapshot_does_not_skip_the_recovery() {
    let disk = Saved { snapshot: Some(snapshot_at(5, T1)), ..Saved::default() };
    let mut server = TestServer::start(Config::new(S0, 3), disk);
    assert!(!server.grants(vote_request(S2, T2, at(5, T1))));
    assert_eq!(server.disk.read().past, Past::Recovering);
}

/// A crash has left a leader's snapshot beside an older header. The server must count as a member,
/// because as a non-member it could get the vote of a server that has lost its disk.
#[test]
fn a_snapshot_shows_that_a_server_which_has_voted_is_a_member() {
    let disk = Saved { past: Past::Voted, snapshot: Some(snapshot_at(5, T1)), ..Saved::default() };
    assert_eq!(TestServer::start(Config::new(S0, 3), disk).node.past(), Past::Member);
}

/// An operator can declare that a server is new. If that affected a member or a recovering server,
/// it could help to bootstrap its group a second time.
#[test]
fn a_declaration_affects_only_a_server_without_a_past() {
    let mut node = empty_server().node;
    node.declare_new();
    assert_eq!(node.past(), Past::Voted);

    for (past, term) in [(Past::Voted, T1), (Past::Member, T1), (Past::Recovering, T0)] {
        let disk = Saved { past, term, ..Saved::default() };
        let mut node = TestServer::start(Config::new(S0, 3), disk).node;
        node.declare_new();
        assert_eq!(node.past(), past);
    }
}

/// A leader that has not noticed the loss of the disk may try to transfer its leadership to this
/// server. The server must ignore that, and must still begin its recovery afterwards.
#[test]
fn an_empty_server_does_not_take_over() {
    let mut server = empty_server();
    assert!(server.receive(timeout_now(T1)).messages.is_empty());
    server.receive(heartbeat(T1).after(2, T1).commit(2));
    assert_eq!(server.node.past(), Past::Recovering);
}

/// Even with pre-vote switched off, only a member starts an election without asking first.
#[test]
fn a_non_member_needs_a_pre_vote_under_any_rules() {
    let rules = Rules { pre_vote: false, ..Rules::default() };
    let config = Config { rules, ..Config::new(S0, 5) };
    for past in [Past::Voted, Past::Member] {
        let mut server = TestServer::start(config, Saved { past, ..Saved::default() });
        server.time_out();
        let role = if past == Past::Member { RoleKind::Candidate } else { RoleKind::PreCandidate };
        assert_eq!(server.role(), role);
        assert_eq!(server.node.past(), past);
    }
}

/// A leader with an empty log normally proves that there was nothing to lose. Without check-quorum
/// it does not, because that leader may have been deposed long before the group's first entry.
#[test]
fn a_leader_that_never_steps_down_does_not_show_that_the_group_is_new() {
    let rules = Rules { check_quorum: false, ..Rules::default() };
    let mut server = TestServer::start(Config { rules, ..Config::new(S0, 3) }, Saved::default());
    server.receive(heartbeat(T1));
    assert_eq!(server.node.past(), Past::Recovering);
}

/// In a group without entries, no recovery is needed. But the server may have voted for this leader
/// before it lost its disk, so it must not vote for anyone else in the same term.
#[test]
fn a_server_that_joins_a_group_without_entries_has_no_vote_left_in_the_term() {
    let mut server = empty_server();
    server.receive(heartbeat(T2));
    assert!(!server.grants(vote_request(S2, T2, LOG_START)));
}

/// With the paper's rules, this protection is off.
#[test]
fn the_papers_rules_trust_every_disk() {
    let mut server = TestServer::start(Config::paper(S0, 3), Saved::default());
    assert!(server.grants(from_member(VoteKind::Vote, T2, LOG_START)));
    let reply = server.reply_to(heartbeat(T3).after(1, T1));
    assert_eq!(reply, append_reply(T3, TooShort { last: index(0) }));
}
