//! Rare cases in which safety depends on code that learners may have taken from an earlier release.
//! Their guide does not demand it, so handouts lack this file.

use raft_core::consensus::{
    Config, Event, Member, Members, Node, Past, RestoreError, RoleKind, Saved, Servers,
};
use raft_core::messages::AppendOutcome::{Matched, TooShort};
use raft_core::timing::{Time, Timing};

use crate::recovery::lost;
use crate::stage::*;
use crate::{elected, leader, pre_vote, server};

#[test]
fn a_server_outside_the_group_has_no_say() {
    let mut actor = server(3, &[1]);
    assert!(!actor.ask_vote(pre_vote(2, 4, at(1, 1))) && !actor.ask_vote(vote(2, 4, at(1, 1))));
    let sent = to(&actor.time_out(), 1).sent;
    actor.step(Event::Reply { from: id(4), sent, reply: vote_reply(9, false) });
    assert_eq!(actor.node.term(), term(1));
}

#[test]
fn no_server_starts_with_an_id_out_of_range() {
    let error = |number, servers, voted_for| {
        let (config, disk) = (Config::new(id(number), servers), Saved { voted_for, ..saved(&[1]) });
        Node::restore(config, disk, Time::ZERO, &mut lowest_rng()).unwrap_err()
    };
    assert!(matches!(error(4, 3, None), RestoreError::NotAMember { .. }));
    assert!(matches!(error(0, Servers::MOST + 1, None), RestoreError::NotAMember { .. }));
    assert!(matches!(error(0, 3, Some(id(4))), RestoreError::UnknownVote { .. }));
}

/// If its past were still empty, it would give the winner a second vote in this term.
#[test]
fn a_candidate_that_loses_the_first_election_keeps_its_vote() {
    let mut actor = server(3, &[]);
    let pre_votes = actor.time_out();
    actor.reply(to(&pre_votes, 2), vote_reply(0, true));
    actor.ask(append(1, at(0, 0), &[], 0));
    assert_eq!((actor.node.past(), actor.node.voted_for()), (Past::Member, Some(id(0))));
}

/// Its heartbeats would tell a server that has lost its disk that the group is new.
#[test]
fn a_first_leader_does_not_wait_for_slow_disks_forever() {
    let mut actor = server(3, &[]);
    actor.node.tolerate_slow_disks();
    let mut actor = elected(actor);
    actor.tick_after(Timing::default().disk_patience + 1);
    assert_eq!(actor.role(), RoleKind::Follower);
}

/// A heartbeat overtakes an entry, which reaches the follower only after the loss of its disk.
#[test]
fn an_answer_from_after_the_loss_does_not_count_although_its_request_is_earlier() {
    let mut actor = leader(3, &[]);
    let entry = actor.propose("x");
    let beat = actor.tick_after(HEARTBEAT);
    actor.refused(to(&beat, 1), TooShort { last: ix(0) });
    lost(&mut actor, &entry, 1, Matched);
    assert_eq!(actor.node.commit(), ix(0));
}

#[test]
fn an_entry_stays_committed_when_a_follower_loses_it() {
    let mut actor = leader(3, &[]);
    for call in &actor.propose("x").messages {
        actor.matched(call);
    }
    let sent = actor.propose("y");
    actor.matched(to(&sent, 1));
    let beat = actor.tick_after(HEARTBEAT);
    lost(&mut actor, &beat, 1, TooShort { last: ix(0) });
    actor.step(Event::Saved { number: sent.save_number });
    assert_eq!(actor.node.commit(), ix(2));
}

/// A leader that has committed nothing does not know the majorities that could have replaced it.
#[test]
fn a_new_leader_of_changing_members_ends_a_recovery_only_if_all_have_answered() {
    let refills = |disk: Saved, others: &[u32]| {
        let config = Config { members: Some(Members::first(5)), ..Config::new(id(0), 5) };
        let mut actor = elected(Actor::start_with(config, disk));
        for _ in 0..2 {
            let beat = actor.tick_after(HEARTBEAT);
            lost(&mut actor, &beat, 2, Matched);
            others.iter().for_each(|other| _ = actor.matched(to(&beat, *other)));
        }
        append_in(to(&actor.tick_after(HEARTBEAT), 2)).refill.is_some()
    };
    let mut disk = saved(&[1]);
    assert!(refills(disk.clone(), &[1, 3, 4]));
    assert!(!refills(disk.clone(), &[1, 3]) && !refills(disk.clone(), &[3, 4]));
    disk.entries[0].command = Member::encode(&member_list(&[0, 1, 2, 3], &[]));
    assert!(!refills(disk, &[1, 3]), "the removal of S4 may not be committed");
}

/// It may return with another disk.
#[test]
fn a_leader_forgets_the_log_of_a_removed_server() {
    let members = Some(Members::of(&member_list(&[0, 1, 2], &[3])));
    let config = Config { members, ..Config::new(id(0), 3) };
    let mut actor = elected(Actor::start_with(config, saved(&[1])));
    assert_eq!(actor.matched_of(3), 1);
    actor.change(&[0, 1, 2], &[]);
    actor.change(&[0, 1, 2], &[3]);
    assert_eq!(actor.matched_of(3), 0);
}

#[test]
fn a_save_of_a_replaced_log_makes_no_entry_durable() {
    let config = Config { delayed_saves: true, ..Config::new(id(0), 3) };
    let mut actor = Actor::start_with(config, saved(&[1]));
    let old = actor.step(Event::Request(append(1, at(1, 1), &[1, 1], 0)));
    actor.ask(install(2, 3, 2));
    actor.step(Event::Saved { number: old.save_number });
    assert_eq!(actor.node.durable_last(), ix(0));
}

/// They would be taken for the entries before the new snapshot when this server leads again.
#[test]
fn retained_entries_are_discarded_with_the_log() {
    let retain_one = |actor: &mut Actor| {
        let sent = actor.propose("x");
        actor.matched(to(&sent, 2));
        actor.step(taken(actor.node.commit().get()));
        to(&sent, 1).clone()
    };
    let mut actor = leader(3, &[1]);
    retain_one(&mut actor);
    actor.ask(install(3, 5, 3));
    let mut actor = elected(actor);
    let sent = retain_one(&mut actor);
    assert_eq!(append_in(to(&actor.failed(&sent), 1)).prev, at(5, 3));
}
