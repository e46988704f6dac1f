//! Part 3C: a server must not reply before its save is complete.
//!
//! An ordinary save takes no time, so a crash never falls between a reply and a save that follows
//! it. Here a follower's disk hangs for a moment, while the third server is cut off. Whatever needs
//! that follower's reply must wait for the disk.
//!
//! A scenario returns `None` if it cannot set up its situation, which is not a failure. After each
//! attempt, `try_scenario` restores the links and checks that all servers can still commit.

mod failures;

use std::time::Duration;

use tester::timeline::run_time;
use tester::{TestOptions, lab_test};

use self::failures::{EarlyCommit, EarlyElection};
use super::{restart_once, three_servers};
use crate::harness::{
    Fixture, delayed_requests, ms, random_command, secs, third_server, wait_up_to,
};

/// How long the disk hangs. This is longer than a heartbeat interval, and shorter than the 150 ms
/// for which a server may hold its lock.
const HANG: Duration = ms(120);

/// How long a RequestVote is held back. This is longer than a heartbeat interval, and shorter than
/// an election timeout.
const REQUEST_DELAY: Duration = ms(200);

/// An entry is not committed while the only follower that has it is still saving it.
///
/// Catches: an AppendEntries handler that leaves the save to another task, or to a later step.
#[test]
fn a_follower_saves_an_entry_before_it_replies_3c() {
    lab_test!(TestOptions::default().without_pauses(), || {
        let fixture = three_servers("Test (3C): a follower's disk is slow");
        restart_once(&fixture);
        fixture.try_scenario(2, replicate_to_hanging_disk);
        fixture.finish();
    });
}

/// Proposes an entry while the follower's disk hangs. Returns `None` if the leader has lost its
/// role.
fn replicate_to_hanging_disk(fixture: &Fixture) -> Option<()> {
    let leader = fixture.leader();
    let [follower, absent] = fixture.others(leader);
    fixture.partition(&[&[leader, follower], &[absent]]);

    let disk = fixture.disk(follower);
    let hung_at = run_time();
    disk.set_hanging(true);
    let proposed = fixture.propose(leader, &random_command());
    let proposed_at = run_time();
    labrt::sleep(HANG);
    let applied = fixture.peers.last_applied(leader);
    disk.set_hanging(false);

    let index = proposed?.index;
    if applied >= index {
        let failure = EarlyCommit { leader, follower, absent, index, hung_at, proposed_at };
        failure.report(fixture);
    }
    Some(())
}

/// A candidate does not win while its only voter is still saving the vote.
///
/// Catches: a RequestVote handler that leaves the save to another task, or to a later step.
#[test]
fn a_voter_saves_its_vote_before_it_replies_3c() {
    lab_test!(TestOptions::default().without_pauses(), || {
        let fixture = three_servers("Test (3C): a voter's disk is slow");
        restart_once(&fixture);
        fixture.try_scenario(3, vote_with_hanging_disk);
        fixture.finish();
    });
}

/// Lets a RequestVote arrive while the voter's disk hangs. Returns `None` if the messages do not
/// arrive in the planned order.
///
/// The voter learns of the term before it is asked. Otherwise its handler would wait for the save
/// of the term, whatever it did with the vote.
fn vote_with_hanging_disk(fixture: &Fixture) -> Option<()> {
    let term = |server| fixture.status(server).term;
    let voter = fixture.leader();
    let [candidate, absent] = fixture.others(voter);
    let next_term = term(voter).next();

    // The candidate times out, and the network holds back its request to the voter.
    fixture.partition(&[&[voter], &[candidate], &[absent]]);
    fixture.set_link(candidate, voter, delayed_requests(REQUEST_DELAY));
    let requests_before = fixture.requests_received(voter);
    if term(candidate) >= next_term {
        return None; // it has timed out too early, so its request is not held back
    }
    wait_up_to(secs(2), || term(candidate) == next_term)?;
    let arrival = labrt::now() + REQUEST_DELAY;

    // The voter still leads, and learns the new term from the reply to its next heartbeat.
    fixture.allow_requests(voter, candidate);
    wait_up_to(secs(1), || term(voter) == next_term)?;

    // Its disk hangs from shortly before the request arrives until shortly afterwards.
    labrt::sleep_until(arrival - HANG / 2);
    check_no_election_during_hang(fixture, voter, candidate, requests_before)
}

/// Lets the voter's disk hang, and checks that the candidate does not win meanwhile.
/// `requests_before` is the number of requests that the voter had received before the election.
fn check_no_election_during_hang(
    fixture: &Fixture,
    voter: usize,
    candidate: usize,
    requests_before: u64,
) -> Option<()> {
    let disk = fixture.disk(voter);
    let hung_at = run_time();
    let is_in_memory = disk.is_instant();
    let disk_state = || {
        // A disk with files hands out its records only once.
        let records = is_in_memory.then(|| disk.read_raft_state());
        (disk.header(), disk.raft_state_size(), records)
    };
    let before = disk_state();
    if fixture.requests_received(voter) != requests_before {
        return None; // the request has arrived too early
    }

    disk.set_hanging(true);
    labrt::sleep(HANG);
    let after = fixture.status(candidate);
    let is_disk_unchanged = disk_state() == before;
    disk.set_hanging(false);
    if !is_disk_unchanged {
        return None; // a write has got through, and may have contained the vote
    }

    if after.is_leader() {
        let term = after.term.get();
        let absent = third_server(voter, candidate);
        let failure = EarlyElection { candidate, voter, absent, term, hung_at };
        failure.report(fixture);
    }
    Some(())
}
