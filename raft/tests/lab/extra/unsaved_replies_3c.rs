//! Part 3C: a server must not reply before its save is complete.
//!
//! An ordinary save takes no time, so a crash never falls between a reply and a save that follows
//! it. Here a follower's disk hangs for a moment, while the third server is cut off. Whatever needs
//! that follower's reply must wait for the disk.

use std::time::Duration;

use labrpc::LinkFaults;
use raft::Role;
use tester::{Finding, Findings, TestOptions, lab_test, run_time};

use super::saved_3c::restart_once;
use super::{name, status, three_servers, took_role_at};
use crate::harness::{Fixture, ms, random_command};

/// How long the disk hangs. This is longer than a heartbeat interval, and shorter than the 150 ms
/// for which a server may hold its lock.
const HANG: Duration = ms(120);

/// Catches: an AppendEntries handler that leaves the save to another task, or to a later step.
#[test]
fn a_follower_saves_an_entry_before_it_replies_3c() {
    lab_test!(TestOptions::default().without_pauses(), || {
        let f = three_servers("Test (3C): a follower's disk is slow", false);
        restart_once(&f);
        f.attempts(2, replicate);
        f.finish();
    });
}

/// One attempt. `None` if the leader has lost its role.
fn replicate(f: &Fixture) -> Option<()> {
    let leader = f.leader();
    let [follower, absent] = [1, 2].map(|after| (leader + after) % 3);
    f.split(&[&[leader, follower], &[absent]]);
    let (disk, hung_at) = (f.disk(follower), run_time());
    disk.set_hanging(true);
    let (proposed, proposed_at) = (f.start(leader, &random_command()), run_time());
    labrt::sleep(HANG);
    let applied = f.peers.last_applied(leader);
    disk.set_hanging(false);
    let (index, _) = proposed?;
    if applied >= index {
        let observed = format!(
            "S{leader} applies entry {index}, although S{absent} is cut off and S{follower} cannot \
             have saved it"
        );
        let rule = "a commit needs a majority, and an entry is saved before it is acknowledged";
        let finding = Finding::new(rule, observed)
            .nodes([follower, leader].map(name))
            .step(hung_at, [name(follower)], format!("a save of S{follower} now takes {HANG:?}"))
            .step(proposed_at, [name(leader)], format!("S{leader} accepts entry {index}"))
            .step(
                f.peers.delivered_at(leader, index),
                [name(leader)],
                format!("S{leader} applies it"),
            )
            .hint("does the AppendEntries handler reply only after its save has returned?");
        Findings::of_run().fail(finding);
    }
    Some(())
}

/// Catches: a RequestVote handler that leaves the save to another task, or to a later step.
#[test]
fn a_voter_saves_its_vote_before_it_replies_3c() {
    lab_test!(TestOptions::default().without_pauses(), || {
        let f = three_servers("Test (3C): a voter's disk is slow", false);
        restart_once(&f);
        f.attempts(3, elect);
        f.finish();
    });
}

/// One attempt. `None` if the messages do not arrive in the planned order.
///
/// The voter learns of the term before it is asked. Otherwise its handler would wait for the save
/// of the term, whatever it did with the vote.
fn elect(f: &Fixture) -> Option<()> {
    const DELAY: Duration = ms(200);
    let term = |i| status(f, i).term;
    let voter = f.leader();
    let [candidate, absent] = [1, 2].map(|after| (voter + after) % 3);
    let next = term(voter).next();
    f.split(&[&[voter], &[candidate], &[absent]]);
    let delayed = LinkFaults { long_delay: 1.0, held_up: DELAY..=DELAY, ..Default::default() };
    f.set_link(candidate, voter, delayed);
    let requests = f.group().rpc_count(voter);
    (term(candidate) < next).then_some(())?;
    (0..2).find_map(|_| f.soon(|| term(candidate) == next))?;
    let arrival = labrt::now() + DELAY;
    f.set_requests(voter, candidate, true);
    f.soon(|| term(voter) == next)?;
    labrt::sleep_until(arrival - HANG / 2);

    let (disk, hung_at) = (f.disk(voter), run_time());
    // A disk with files hands out its records only once.
    let is_in_memory = disk.is_instant();
    let records = || is_in_memory.then(|| disk.read_raft_state());
    let saved = || (disk.header(), disk.raft_state_size(), records());
    let before = saved();
    (f.group().rpc_count(voter) == requests).then_some(())?;
    disk.set_hanging(true);
    labrt::sleep(HANG);
    let after = status(f, candidate);
    let has_no_vote = saved() == before;
    disk.set_hanging(false);
    has_no_vote.then_some(())?;
    if after.is_leader() {
        let term = after.term.get();
        let observed = format!(
            "S{candidate} leads T{term}, although S{absent} is cut off and S{voter} cannot have \
             saved a vote"
        );
        let elected_at = took_role_at(f, candidate, term, Role::Leader);
        let rule = "a leader needs a majority, and a vote is saved before a message reveals it";
        let finding = Finding::new(rule, observed)
            .nodes([voter, candidate].map(name))
            .step(hung_at, [name(voter)], format!("a save of S{voter} now takes {HANG:?}"))
            .step(elected_at, [name(candidate)], format!("S{candidate} leads T{term}"))
            .hint("does the RequestVote handler reply only after its save has returned?");
        Findings::of_run().fail(finding);
    }
    Some(())
}
