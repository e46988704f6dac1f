//! Part 3C: a server must not reply before its save is complete.
//!
//! An ordinary save takes no time, so a crash never falls between a reply and a save that follows
//! it. Here a follower's disk hangs for a moment, while the third server is cut off. Whatever needs
//! that follower's reply must wait for the disk.
//!
//! In the fixture (`harness.rs`), `start` proposes a command at one server without waiting, `split`
//! partitions the network, `soon` waits up to a second for a condition, and `attempts` repeats a
//! scenario, which may give up by returning `None`.

use std::time::Duration;

use raft::Role;
use tester::{Finding, Findings, TestOptions, lab_test, run_time};

use super::saved_3c::restart_once;
use super::{server_name, status, three_servers, took_role_at};
use crate::harness::{Fixture, delayed_requests, ms, random_command};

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
        fixture.attempts(2, replicate_to_hanging_disk);
        fixture.finish();
    });
}

/// Proposes an entry while the follower's disk hangs. Returns `None` if the leader has lost its
/// role.
fn replicate_to_hanging_disk(fixture: &Fixture) -> Option<()> {
    let leader = fixture.leader();
    let [follower, absent] = fixture.others(leader);
    fixture.split(&[&[leader, follower], &[absent]]);

    let disk = fixture.disk(follower);
    let hung_at = run_time();
    disk.set_hanging(true);
    let proposed = fixture.start(leader, &random_command());
    let proposed_at = run_time();
    labrt::sleep(HANG);
    let applied = fixture.peers.last_applied(leader);
    disk.set_hanging(false);

    let (index, _) = proposed?;
    if applied >= index {
        let failure = EarlyCommit { leader, follower, absent, index, hung_at, proposed_at };
        failure.report(fixture);
    }
    Some(())
}

/// A leader has applied an entry that no follower can have saved.
struct EarlyCommit {
    leader: usize,
    follower: usize,
    absent: usize,
    index: u64,
    hung_at: Duration,
    proposed_at: Duration,
}

impl EarlyCommit {
    /// Fails the test, with these observations as the steps of its report.
    fn report(self, fixture: &Fixture) {
        let Self { leader, follower, absent, index, .. } = self;
        let observed = format!(
            "S{leader} applies entry {index}, although S{absent} is cut off and S{follower} cannot \
             have saved it"
        );

        let rule = "a commit needs a majority, and an entry is saved before it is acknowledged";
        let finding = Finding::new(rule, observed)
            .nodes([follower, leader].map(server_name))
            .step(
                self.hung_at,
                [server_name(follower)],
                format!("a save of S{follower} now takes {HANG:?}"),
            )
            .step(
                self.proposed_at,
                [server_name(leader)],
                format!("S{leader} accepts entry {index}"),
            )
            .step(
                fixture.peers.delivered_at(leader, index),
                [server_name(leader)],
                format!("S{leader} applies it"),
            )
            .hint("does the AppendEntries handler reply only after its save has returned?");
        Findings::of_run().fail(finding);
    }
}

/// A candidate does not win while its only voter is still saving the vote.
///
/// Catches: a RequestVote handler that leaves the save to another task, or to a later step.
#[test]
fn a_voter_saves_its_vote_before_it_replies_3c() {
    lab_test!(TestOptions::default().without_pauses(), || {
        let fixture = three_servers("Test (3C): a voter's disk is slow");
        restart_once(&fixture);
        fixture.attempts(3, vote_with_hanging_disk);
        fixture.finish();
    });
}

/// Lets a RequestVote arrive while the voter's disk hangs. Returns `None` if the messages do not
/// arrive in the planned order.
///
/// The voter learns of the term before it is asked. Otherwise its handler would wait for the save
/// of the term, whatever it did with the vote.
fn vote_with_hanging_disk(fixture: &Fixture) -> Option<()> {
    let term = |server| status(fixture, server).term;
    let voter = fixture.leader();
    let [candidate, absent] = fixture.others(voter);
    let next_term = term(voter).next();

    // The candidate times out, and the network holds back its request to the voter.
    fixture.split(&[&[voter], &[candidate], &[absent]]);
    fixture.set_link(candidate, voter, delayed_requests(REQUEST_DELAY));
    let requests = fixture.group().rpc_count(voter);
    if term(candidate) >= next_term {
        return None; // it has timed out too early, so its request is not held back
    }
    fixture.within_secs(2, || term(candidate) == next_term)?;
    let arrival = labrt::now() + REQUEST_DELAY;

    // The voter still leads, and learns the new term from the reply to its next heartbeat.
    fixture.allow_requests(voter, candidate);
    fixture.soon(|| term(voter) == next_term)?;

    // Its disk hangs from shortly before the request arrives until shortly afterwards.
    labrt::sleep_until(arrival - HANG / 2);
    let disk = fixture.disk(voter);
    let hung_at = run_time();
    let is_in_memory = disk.is_instant();
    let disk_state = || {
        // A disk with files hands out its records only once.
        let records = is_in_memory.then(|| disk.read_raft_state());
        (disk.header(), disk.raft_state_size(), records)
    };
    let before = disk_state();
    if fixture.group().rpc_count(voter) != requests {
        return None; // the request has arrived too early
    }
    disk.set_hanging(true);
    labrt::sleep(HANG);
    let after = status(fixture, candidate);
    let is_disk_unchanged = disk_state() == before;
    disk.set_hanging(false);
    if !is_disk_unchanged {
        return None; // a write has got through, and may have contained the vote
    }

    if after.is_leader() {
        let term = after.term.get();
        let failure = EarlyElection { candidate, voter, absent, term, hung_at };
        failure.report(fixture);
    }
    Some(())
}

/// A candidate has won with a vote that cannot have been saved.
struct EarlyElection {
    candidate: usize,
    voter: usize,
    absent: usize,
    term: u64,
    hung_at: Duration,
}

impl EarlyElection {
    /// Fails the test, with these observations as the steps of its report.
    fn report(self, fixture: &Fixture) {
        let Self { candidate, voter, absent, term, .. } = self;
        let observed = format!(
            "S{candidate} leads T{term}, although S{absent} is cut off and S{voter} cannot have \
             saved a vote"
        );
        let elected_at = took_role_at(fixture, candidate, term, Role::Leader);

        let rule = "a leader needs a majority, and a vote is saved before a message reveals it";
        let finding = Finding::new(rule, observed)
            .nodes([voter, candidate].map(server_name))
            .step(
                self.hung_at,
                [server_name(voter)],
                format!("a save of S{voter} now takes {HANG:?}"),
            )
            .step(elected_at, [server_name(candidate)], format!("S{candidate} leads T{term}"))
            .hint("does the RequestVote handler reply only after its save has returned?");
        Findings::of_run().fail(finding);
    }
}
