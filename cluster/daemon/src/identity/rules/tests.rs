//! Single decisions, for the rules that the longer scenarios reach rarely or never.
//!
//! In each test, server 1 has the file `ours`, and is called by server 2 with the file `theirs`.
//! Both have data.

use std::assert_matches;
use std::collections::BTreeMap;

use super::{Caller, Decision, Handshake, Situation, decide};
use crate::advice::Advice;
use crate::config::Members;
use crate::identity::disk::DiskSummary;
use crate::identity::roster::Roster;
use crate::identity::stored::{Founders, Origin, Stored};
use crate::peer::Role;

const DISK: DiskSummary = DiskSummary { has_data: true, is_blank: false, term: 1, last: 1 };

/// The file of a directory that has just been restored from the backup with this digest.
fn restored(id: u32, backup: u64) -> Stored {
    Stored::new("test", id, &[1, 2, 3], Some(Origin::Backup(backup)))
}

/// The file of a member. All such files have the same founders.
fn member(id: u32) -> Stored {
    let mut stored = Stored::new("test", id, &[1, 2, 3], None);
    stored.assign_to_cluster(&[(1, 11), (2, 12), (3, 13)].into());
    stored
}

/// The roster of a cluster that has removed the server with this number in Raft.
fn roster_without(number: usize) -> Option<Roster> {
    let Members(members) = "1=a:1,2=b:1,3=c:1".parse().unwrap();
    let mut roster = Roster::initial(&members);
    roster.peers[number].role = Role::Removed;
    Some(roster)
}

fn decide_on_call(ours: &Stored, theirs: &Stored) -> Decision {
    decide_on_calls(ours, &[(2, Handshake::new(theirs, DISK, &Founders::new()))].into())
}

/// The decision on the call of server 2, whose handshake is among the `pending` ones.
fn decide_on_calls(ours: &Stored, pending: &BTreeMap<u32, Handshake>) -> Decision {
    let situation = Situation {
        stored: ours,
        disk: DISK,
        offer: &Founders::new(),
        pending,
        has_waited: true,
        knows_used_cluster: false,
        raft_runs: true,
        can_start_over: true,
    };
    decide(situation, Some(Caller { id: 2, is_connected: false, is_reached: false }))
}

/// Checks that server 1 refuses the caller, saves nothing and keeps running. Returns its advice.
#[track_caller]
fn expect_refusal(ours: &Stored, theirs: &Stored) -> Advice {
    let decision = decide_on_call(ours, theirs);
    let objection = decision.ruling.unwrap_err();
    assert!(!objection.must_exit, "{objection}");
    assert_eq!(decision.stored, *ours);
    objection.advice
}

#[test]
fn a_member_is_admitted_and_its_epoch_is_remembered() {
    let theirs = member(2);
    let decision = decide_on_call(&member(1), &theirs);
    decision.ruling.unwrap();
    assert_eq!(decision.stored.known[&2], theirs.epoch);
}

#[test]
fn a_caller_with_the_directory_of_another_server_is_refused() {
    assert_eq!(expect_refusal(&member(1), &member(3)), Advice::EditOptions);
}

#[test]
fn a_caller_with_other_members_is_refused() {
    let theirs = Stored { members: vec![1, 2], ..member(2) };
    assert_eq!(expect_refusal(&member(1), &theirs), Advice::EditOptions);
}

#[test]
fn a_removed_caller_is_refused() {
    let ours = Stored { roster: roster_without(1), ..member(1) };
    assert_eq!(expect_refusal(&ours, &member(2)), Advice::Retire);
}

#[test]
fn a_server_saves_its_own_removal_and_exits() {
    let theirs = Stored { roster: roster_without(0), ..member(2) };
    let decision = decide_on_call(&member(1), &theirs);
    assert!(decision.ruling.unwrap_err().must_exit);
    assert!(decision.stored.has_removed(1));
}

/// The server without a roster lists the same ids in another order, so its numbers are wrong.
#[test]
fn only_the_server_with_the_older_members_exits_over_different_numbers() {
    let outdated = |id| Stored { members: vec![2, 1, 3], ..member(id) };
    let current = |id| Stored { roster: roster_without(2), ..member(id) };
    assert_eq!(expect_refusal(&current(1), &outdated(2)), Advice::Refill(2));

    let objection = decide_on_call(&outdated(1), &current(2)).ruling.unwrap_err();
    assert!(objection.must_exit);
    assert_eq!(objection.advice, Advice::Refill(1));
}

#[test]
fn only_directories_from_the_same_backup_bootstrap_together() {
    const BACKUP: u64 = 7;
    const OTHER_BACKUP: u64 = 8;
    let ours = restored(1, BACKUP);
    assert_eq!(decide_on_call(&ours, &restored(2, BACKUP)).offer.len(), 2);
    assert_matches!(expect_refusal(&ours, &restored(2, OTHER_BACKUP)), Advice::Choose(..));
}

/// Whether server 1 exits once the `callers` have called it from another cluster, which has these
/// voters and learners.
fn gives_way(own_members: &[u32], callers: &[u32], voters: &[u32], learners: &[u32]) -> bool {
    let mut ours = Stored::new("test", 1, own_members, Some(Origin::Backup(7)));
    ours.assign_to_cluster(&[(1, ours.epoch.dir)].into());

    let members = voters.iter().chain(learners).map(|id| (*id, String::new())).collect();
    let mut roster = Roster::initial(&members);
    for peer in roster.peers.iter_mut().filter(|peer| learners.contains(&peer.id)) {
        peer.role = Role::Learner;
    }
    let handshake = |id: &u32| {
        let members = members.keys().copied().collect();
        let theirs = Stored { members, roster: Some(roster.clone()), ..member(*id) };
        (*id, Handshake::new(&theirs, DISK, &Founders::new()))
    };

    let decision = decide_on_calls(&ours, &callers.iter().map(handshake).collect());
    assert_eq!(decision.stored, ours);
    decision.ruling.unwrap_err().must_exit
}

#[test]
fn a_server_gives_way_to_a_majority_that_counts_it_as_a_member() {
    assert!(gives_way(&[1], &[2, 3], &[1, 2, 3], &[]));
    assert!(gives_way(&[1], &[2, 3, 4], &[1, 2, 3, 4, 5], &[]));
    assert!(gives_way(&[1], &[2, 3], &[2, 3, 4], &[1]));
}

#[test]
fn a_server_gives_way_to_no_single_server_and_no_minority() {
    assert!(!gives_way(&[1], &[2], &[1, 2], &[]));
    assert!(!gives_way(&[1], &[2], &[1, 2, 3], &[]));
    assert!(!gives_way(&[1], &[2], &[2], &[1]));
    assert!(!gives_way(&[1], &[2, 3], &[1, 2, 3, 4, 5], &[]));
    assert!(!gives_way(&[1], &[2, 4], &[1, 2, 3], &[4]), "a learner is no part of a majority");
    assert!(!gives_way(&[1], &[2, 3], &[2, 3, 4], &[]), "that cluster does not count server 1");
}

/// Servers 2 and 3 have got `init` with the options from before their cluster grew to five.
#[test]
fn a_server_does_not_give_way_to_a_minority_of_its_own_members() {
    assert!(!gives_way(&[1, 2, 3, 4, 5], &[2, 3], &[1, 2, 3], &[]));
}

/// A roster of the servers 1 to 7, in which only these are voters.
fn roster_of(voters: &[u32]) -> Roster {
    let mut roster = Roster::initial(&(1..=7).map(|id| (id, String::new())).collect());
    for peer in roster.peers.iter_mut().filter(|peer| !voters.contains(&peer.id)) {
        peer.role = Role::Removed;
    }
    roster
}

/// Whether server 1, whose cluster has the voters 1, 4 and 5, exits once all other `voters` of a
/// foreign cluster have called it. `restore` has removed those in `left_out`.
fn gives_way_to_removed(left_out: &[u32], voters: &[u32], their_roster: Option<Roster>) -> bool {
    let mut ours = Stored::new("test", 1, &[1, 4, 5], Some(Origin::Backup(7)));
    ours.assign_to_cluster(&[(1, ours.epoch.dir)].into());
    ours.roster = Some(roster_of(&[1, 4, 5]));
    ours.left_out.extend(left_out);

    let handshake = |id: &u32| {
        let theirs =
            Stored { members: voters.to_vec(), roster: their_roster.clone(), ..member(*id) };
        (*id, Handshake::new(&theirs, DISK, &Founders::new()))
    };
    let pending = voters.iter().filter(|id| **id != 1).map(handshake).collect();
    decide_on_calls(&ours, &pending).ruling.unwrap_err().must_exit
}

#[test]
fn a_server_does_not_give_way_to_a_cluster_with_a_retired_voter() {
    assert!(!gives_way_to_removed(&[], &[1, 2, 3], None));
    assert!(!gives_way_to_removed(&[], &[1, 2, 3], Some(roster_of(&[1, 2, 3]))));

    // The other voters would be a majority without server 2.
    let voters = [1, 2, 3, 6, 7];
    assert!(!gives_way_to_removed(&[3, 6, 7], &voters, Some(roster_of(&voters))));
}

#[test]
fn servers_that_a_restore_has_left_out_count_only_if_they_can_be_the_source_of_the_backup() {
    assert!(gives_way_to_removed(&[2, 3], &[1, 2, 3], Some(roster_of(&[1, 2, 3]))));
    assert!(!gives_way_to_removed(&[2, 3], &[1, 2, 3], None));
}
