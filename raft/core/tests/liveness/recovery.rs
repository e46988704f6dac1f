//! A server that has lost its disk neither votes nor counts towards a majority until it has
//! recovered from a leader.

use raft_core::consensus::{
    Config, Effects, Event, Past, Recovery, Refill, RoleKind, Rules, Saved,
};
use raft_core::messages::{
    AppendEntriesArgs, AppendEntriesReply, AppendOutcome, Reply, Request, RequestVoteArgs,
    TimeoutNowArgs, VoteKind,
};
use raft_core::timing::Timing;
use raft_core::types::{LogPosition, Snapshot};

use crate::leader;
use crate::stage::{
    Actor, HEARTBEAT, append, append_in, append_reply, at, id, ix, snapshot, term, to, vote,
    vote_reply,
};

/// Server 0 with an empty disk.
fn empty() -> Actor {
    Actor::start_with(Config::new(id(0), 3), Saved::default())
}

/// A RequestVote from server 1. `is_member` says whether that server has ever known a leader.
fn ask(kind: VoteKind, of_term: u64, last: LogPosition, is_member: bool) -> Request {
    let (term, candidate) = (term(of_term), id(1));
    Request::Vote(RequestVoteArgs { term, candidate, last, kind, is_member })
}

/// Adds to an AppendEntries request from server 1 the field that tells the follower where its
/// recovery ends.
fn refill(request: Request, nonce: u64, last: u64) -> Request {
    let Request::Append(args) = request else { panic!("{request:?}") };
    let refill = Some(Refill { nonce, last: ix(last) });
    Request::Append(AppendEntriesArgs { refill, ..args })
}

fn nonce(reply: &Reply) -> Option<u64> {
    match reply {
        Reply::Append(reply) => reply.recovering,
        Reply::Snapshot(reply) => reply.recovering,
        other => panic!("{other:?}"),
    }
}

/// The servers of a new group elect a leader, because none of them has known one.
#[test]
fn new_servers_vote_for_each_other() {
    for kind in [VoteKind::PreVote, VoteKind::Vote] {
        let mut actor = empty();
        assert!(actor.ask_vote(ask(kind, 1, LogPosition::ZERO, false)), "{kind:?}");
    }
}

/// The candidate's log is empty too, but the candidate has known a leader. There may have been
/// entries that only this server and that leader had.
#[test]
fn an_empty_server_gives_no_vote_to_a_member() {
    for kind in [VoteKind::PreVote, VoteKind::Vote] {
        let mut actor = empty();
        let asked = actor.step(Event::Request(ask(kind, 2, LogPosition::ZERO, true)));
        assert_eq!(asked.recovery, Some(Recovery::Begun));
        assert!(!crate::granted(&asked.reply.unwrap()));
        // From now on, no server gets its vote, not even after another restart.
        assert!(!actor.ask_vote(ask(VoteKind::Vote, 3, at(9, 2), false)));
        actor.restart();
        assert!(!actor.ask_vote(ask(VoteKind::Vote, 4, at(9, 2), true)));
        assert_eq!(actor.node.past(), Past::Recovering);
    }
}

/// The same two servers, with their roles swapped.
#[test]
fn a_member_gives_no_vote_to_a_server_that_is_none() {
    let mut actor = empty();
    actor.ask(append(1, at(0, 0), &[], 0));
    assert_eq!(actor.node.past(), Past::Member);
    actor.wait(Timing::default().election_max);
    assert!(!actor.ask_vote(ask(VoteKind::PreVote, 2, LogPosition::ZERO, false)));
    assert!(!actor.ask_vote(ask(VoteKind::Vote, 2, LogPosition::ZERO, false)));
    assert!(actor.ask_vote(ask(VoteKind::Vote, 3, LogPosition::ZERO, true)));
}

/// The leader has backed up to the first entry for a follower, which then stops replying and
/// returns with an empty disk. As a member, it could elect a server that lacks committed entries.
#[test]
fn no_heartbeat_makes_a_group_with_entries_look_new() {
    let mut actor = leader(3, &[1, 1]);
    actor.propose("x");
    let beat = actor.tick_after(HEARTBEAT);
    let resent = lost(&mut actor, &beat, 1, AppendOutcome::TooShort { last: ix(0) });
    let again = actor.failed(to(&resent, 1));
    actor.failed(to(&again, 1));
    let heartbeat = append_in(to(&actor.tick_after(HEARTBEAT), 1)).clone();
    assert!(heartbeat.entries.is_empty());
    let mut emptied = Actor::start_with(Config::new(id(1), 3), Saved::default());
    emptied.ask(Request::Append(heartbeat));
    assert_eq!(emptied.node.past(), Past::Recovering);
}

#[test]
fn a_recovering_server_does_not_run_for_leader() {
    let mut actor = empty();
    actor.ask(append(1, at(1, 1), &[], 0));
    for _ in 0..3 {
        assert!(actor.time_out().messages.is_empty());
        assert_eq!((actor.role(), actor.node.term()), (RoleKind::Follower, term(1)));
    }
}

/// A recovery ends once the server has the complete log of a leader that knows about the recovery,
/// but not before the candidates of earlier elections have given up.
#[test]
fn a_refilled_server_votes_again() {
    let mut actor = empty();
    let begun = actor.step(Event::Request(append(1, at(2, 1), &[], 0)));
    assert_eq!(begun.recovery, Some(Recovery::Begun));
    let nonce = nonce(&begun.reply.unwrap()).expect("it recovers");
    actor.ask(append(1, at(0, 0), &[1, 1], 2));
    let ends = |actor: &mut Actor, request: Request| actor.step(Event::Request(request)).recovery;
    let beat = || append(1, at(2, 1), &[], 2);
    assert_eq!(ends(&mut actor, refill(beat(), nonce, 2)), None, "it has just started");
    actor.wait(Timing::default().election_max);
    assert_eq!(ends(&mut actor, beat()), None, "the leader does not know of the loss");
    assert_eq!(ends(&mut actor, refill(beat(), nonce + 1, 2)), None, "of an earlier start");
    assert_eq!(ends(&mut actor, refill(beat(), nonce, 3)), None, "an entry is missing");
    let again = actor.step(Event::Request(refill(beat(), nonce, 2)));
    assert_eq!(again.recovery, None, "the others may have answered during an election");
    let late = self::nonce(&again.reply.unwrap()).expect("it recovers");
    assert_eq!(ends(&mut actor, refill(beat(), nonce, 2)), None, "the same answers");
    let ended = ends(&mut actor, refill(beat(), late, 2));
    assert_eq!(ended, Some(Recovery::Ended { last: ix(2) }));
    assert_eq!(actor.node.voted_for(), Some(id(1)), "no second vote in this term");
    actor.restart();
    assert!(actor.ask_vote(vote(2, 2, at(2, 1))));
}

/// The server has lost its disk twice, and a permission to end the first recovery arrives late. The
/// leader may have been deposed in between, with a vote that this server has forgotten.
#[test]
fn a_permission_for_another_nonce_ends_no_recovery() {
    let mut actor = empty();
    actor.wait(Timing::default().election_max);
    let nonce = nonce(&actor.ask(append(1, at(0, 0), &[1], 0))).expect("it recovers");
    for (echoed, past) in [(nonce + 1, Past::Recovering), (nonce, Past::Member)] {
        actor.ask(refill(append(1, at(1, 1), &[], 0), echoed, 1));
        assert_eq!(actor.node.past(), past);
    }
}

/// The voter may have lost its disk and recovered while the candidate was paused.
#[test]
fn a_vote_does_not_count_after_the_timeout_even_before_the_tick() {
    let timeout = Timing::default().election_min;
    for (pause, role) in [(timeout - 1, RoleKind::Leader), (timeout, RoleKind::Candidate)] {
        let (mut actor, asked) = Actor::candidate(3, &[1]);
        actor.wait(pause);
        actor.reply(to(&asked, 1), vote_reply(2, true));
        assert_eq!(actor.role(), role);
    }
}

/// Delivers the answer of a follower that has lost its disk.
fn lost(actor: &mut Actor, effects: &Effects, peer: u32, outcome: AppendOutcome) -> Effects {
    let call = to(effects, peer).clone();
    let term = actor.node.term();
    let reply = AppendEntriesReply { term, outcome, recovering: Some(7) };
    actor.reply(&call, Reply::Append(reply))
}

/// The leader sends everything again and does not count the follower's copy until the follower has
/// recovered, however often it was acknowledged before. It ends the recovery only when the third
/// server has answered.
#[test]
fn a_leader_refills_a_follower_and_does_not_count_it() {
    let mut actor = leader(3, &[1, 1]);
    let old = actor.propose("x");
    let beat = actor.tick_after(HEARTBEAT);
    let again = lost(&mut actor, &beat, 1, AppendOutcome::TooShort { last: ix(0) });
    let sent = append_in(to(&again, 1));
    assert_eq!((sent.prev, sent.entries.len(), sent.refill), (at(0, 0), 3, None));
    // An answer from before the loss does not count.
    actor.matched(to(&old, 1));
    assert_eq!((actor.matched_of(1), actor.node.commit()), (0, ix(0)));
    lost(&mut actor, &again, 1, AppendOutcome::Matched);
    assert_eq!(
        (actor.matched_of(1), actor.node.commit()),
        (3, ix(0)),
        "it has all, and counts not"
    );
    actor.matched(to(&old, 2));
    assert_eq!(actor.node.commit(), ix(3), "a majority without it");
    let beat = actor.tick_after(HEARTBEAT);
    assert_eq!(append_in(to(&beat, 1)).refill, None, "a later leader may exist");
    actor.matched(to(&beat, 2));
    let beat = actor.tick_after(HEARTBEAT);
    assert_eq!(append_in(to(&beat, 1)).refill, Some(Refill { nonce: 7, last: ix(3) }));
    // The next entry that it acknowledges counts.
    actor.matched(to(&beat, 1));
    let next = actor.propose("y");
    actor.matched(to(&next, 1));
    assert_eq!(actor.node.commit(), ix(4));
}

/// A follower acknowledges an entry and loses its disk. An earlier heartbeat reaches it only then,
/// and that answer overtakes the acknowledgement, which so seems to be the latest news.
#[test]
fn an_answer_from_before_the_loss_does_not_count_although_its_request_is_later() {
    let mut actor = leader(3, &[1]);
    let beat = actor.tick_after(HEARTBEAT);
    let entry = actor.propose("x");
    lost(&mut actor, &beat, 1, AppendOutcome::TooShort { last: ix(0) });
    actor.matched(to(&entry, 1));
    assert_eq!((actor.matched_of(1), actor.node.commit()), (0, ix(0)));
}

/// In a group of five, S2 and S3 confirm the leader for the recovery of S1. That confirmation can
/// go stale. Suppose that S1 later votes for S4 and then loses its disk again: with its own vote
/// and that of S3, S4 has a majority, although S1 no longer remembers voting. So the leader asks
/// them again whenever S1 reports a new nonce.
#[test]
fn a_new_nonce_needs_new_answers() {
    let mut actor = leader(5, &[1]);
    let round = |actor: &mut Actor, nonce: u64, others: &[u32]| {
        let beat = actor.tick_after(HEARTBEAT);
        let call = to(&beat, 1).clone();
        let (term, outcome) = (actor.node.term(), AppendOutcome::Matched);
        let reply = AppendEntriesReply { term, outcome, recovering: Some(nonce) };
        actor.reply(&call, Reply::Append(reply));
        others.iter().for_each(|other| _ = actor.matched(to(&beat, *other)));
        append_in(&call).refill.map(|refill| refill.nonce)
    };
    round(&mut actor, 7, &[2, 3]);
    round(&mut actor, 7, &[2, 3]);
    assert_eq!(round(&mut actor, 8, &[2, 3]), Some(7));
    assert_eq!(round(&mut actor, 8, &[2]), None);
    assert_eq!(round(&mut actor, 8, &[2, 3]), None, "S1, S3 and S4 may have elected a leader");
    assert_eq!(round(&mut actor, 8, &[]), Some(8));
}

/// A deposed leader reaches only the server with the empty disk and cannot complete its recovery,
/// because that server may have elected another leader and forgotten it. Nor may the leader answer
/// reads with its help.
#[test]
fn a_leader_without_a_majority_does_not_live_on_an_emptied_server() {
    let mut actor = leader(3, &[1]);
    let sent = actor.propose("x");
    actor.matched(to(&sent, 1));
    assert_eq!(actor.node.commit(), ix(2));
    let read = actor.step(Event::Read);
    assert!(read.read.unwrap().is_ok());
    let asked = if read.messages.iter().any(|call| call.to == id(1)) { 1 } else { 2 };
    assert_eq!(
        lost(&mut actor, &read, asked, AppendOutcome::TooShort { last: ix(0) }).confirmed,
        None
    );
    for _ in 0..Timing::default().election_max / HEARTBEAT {
        let beat = actor.tick_after(HEARTBEAT);
        if beat.messages.iter().any(|call| call.to == id(asked)) {
            let again = lost(&mut actor, &beat, asked, AppendOutcome::Matched);
            assert!(again.messages.iter().all(|call| append_in(call).refill.is_none()));
        }
    }
    assert_eq!(actor.role(), RoleKind::Follower, "check-quorum");
}

/// With the paper's rules, this protection is off.
#[test]
fn the_papers_rules_trust_every_disk() {
    let mut actor = Actor::start_with(Config::paper(id(0), 3), Saved::default());
    assert!(actor.ask_vote(ask(VoteKind::Vote, 2, LogPosition::ZERO, true)));
    let reply = actor.ask(append(3, at(1, 1), &[], 0));
    assert_eq!(reply, append_reply(3, AppendOutcome::TooShort { last: ix(0) }));
}

/// A server can also recover from a snapshot.
#[test]
fn a_snapshot_is_part_of_the_refill() {
    let mut actor = empty();
    actor.wait(Timing::default().election_max);
    let reply = actor.ask(crate::stage::install(1, 5, 1));
    let nonce = nonce(&reply).expect("it recovers");
    assert_eq!(actor.node.snapshot().map(|Snapshot { last, .. }| *last), Some(at(5, 1)));
    actor.ask(refill(append(1, at(5, 1), &[], 5), nonce, 5));
    assert_eq!(actor.node.past(), Past::Member);
}

/// The snapshot is written before the header, which is to say that the server recovers.
#[test]
fn a_crash_after_the_first_snapshot_does_not_skip_the_recovery() {
    let disk = Saved { snapshot: Some(snapshot(5, 1)), ..Saved::default() };
    let mut actor = Actor::start_with(Config::new(id(0), 3), disk);
    assert!(!actor.ask_vote(vote(2, 2, at(5, 1))));
    assert_eq!(actor.disk.read().past, Past::Recovering);
}

/// A torn write can keep the header and lose the entries. Under load, each request brings an entry
/// that is not saved yet, and that must not postpone the end for ever.
#[test]
fn a_recovery_ends_in_a_later_save_than_its_entries() {
    let config = Config { delayed_saves: true, ..Config::new(id(0), 3) };
    let mut actor = Actor::start_with(config, Saved::default());
    actor.wait(Timing::default().election_max);
    let nonce = nonce(&actor.ask(append(1, at(0, 0), &[1], 0))).expect("it recovers");
    let extend = |actor: &mut Actor, last: u64| {
        actor.step(Event::Request(refill(append(1, at(last - 1, 1), &[1], 0), nonce, last)))
    };
    let second = extend(&mut actor, 2);
    assert_eq!((second.recovery, extend(&mut actor, 3).recovery), (None, None));
    actor.step(Event::Saved { number: second.save_number });
    assert_eq!(extend(&mut actor, 4).recovery, Some(Recovery::Ended { last: ix(2) }));
}

/// The leader of the next term has not been confirmed, and may replace the unsaved entries.
#[test]
fn the_permission_to_end_a_recovery_lapses_with_its_term() {
    let mut actor = empty();
    actor.wait(Timing::default().election_max);
    let nonce = nonce(&actor.ask(append(1, at(0, 0), &[1], 0))).expect("it recovers");
    actor.ask(refill(append(1, at(1, 1), &[1], 0), nonce, 2));
    actor.ask(append(2, at(2, 1), &[], 0));
    assert_eq!(actor.node.past(), Past::Recovering);
}

/// The leader still believes that this server has its whole log.
#[test]
fn an_empty_server_does_not_take_over() {
    let mut actor = empty();
    let request = Request::TimeoutNow(TimeoutNowArgs { term: term(1), leader: id(1) });
    assert!(actor.step(Event::Request(request)).messages.is_empty());
    actor.ask(append(1, at(2, 1), &[], 2));
    assert_eq!(actor.node.past(), Past::Recovering);
}

/// An empty server would skip its recovery by its own vote. One that was declared new would lead a
/// wiped server to skip it.
#[test]
fn a_non_member_needs_a_pre_vote_under_any_rules() {
    let rules = Rules { pre_vote: false, ..Rules::default() };
    let config = Config { rules, ..Config::new(id(0), 5) };
    for past in [Past::Empty, Past::Voted, Past::Member] {
        let mut actor = Actor::start_with(config, Saved { past, ..Saved::default() });
        actor.time_out();
        let role = if past == Past::Member { RoleKind::Candidate } else { RoleKind::PreCandidate };
        assert_eq!((actor.role(), actor.node.past()), (role, past));
    }
}

#[test]
fn a_server_that_begins_to_recover_abandons_its_pre_vote() {
    let mut actor = empty();
    let pre_votes = actor.time_out();
    actor.ask(ask(VoteKind::PreVote, 2, at(1, 1), true));
    actor.reply(to(&pre_votes, 2), vote_reply(0, true));
    assert_eq!((actor.role(), actor.node.voted_for()), (RoleKind::Follower, None));
}

/// Without check-quorum, the sender may have been deposed long before the group's first entry.
#[test]
fn a_leader_that_never_steps_down_does_not_show_that_the_group_is_new() {
    let rules = Rules { check_quorum: false, ..Rules::default() };
    let mut actor = Actor::start_with(Config { rules, ..Config::new(id(0), 3) }, Saved::default());
    actor.ask(append(1, at(0, 0), &[], 0));
    assert_eq!(actor.node.past(), Past::Recovering);
}

/// The server may have elected this leader before it lost its disk.
#[test]
fn a_server_that_joins_a_group_without_entries_has_no_vote_left_in_the_term() {
    let mut actor = empty();
    actor.ask(append(2, at(0, 0), &[], 0));
    assert!(!actor.ask_vote(vote(2, 2, LogPosition::ZERO)));
}
