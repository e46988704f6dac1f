//! Part 3C: a server must save every change of its state, even one that has a less common cause.
//!
//! A server *reveals* its term or its vote when it sends a message that depends on it. Others may
//! rely on it from then on, so it must survive a restart.
//!
//! A scenario returns `None` if it cannot set up its situation, which is not a failure. After each
//! attempt, `try_scenario` restores the links and checks that all servers can still commit. Figures
//! and sections are those of the extended Raft paper.

mod failures;

use std::time::Duration;

use raft::{Role, Status};
use tester::timeline::run_time;
use tester::{TestOptions, lab_test};

use self::failures::{UnsavedVote, report_lost_term, report_restored_role};
use super::persist_bytes::check_persist_bytes;
use super::{replace_leader, restart_once, three_servers};
use crate::harness::{
    Fixture, delayed_requests, ms, random_command, secs, third_server, wait_up_to,
};

/// The message from which a server learns of a later term.
#[derive(Clone, Copy, PartialEq, Eq)]
enum TermSource {
    /// The server leads, and gets a reply to a heartbeat.
    HeartbeatReply,
    /// The server is a candidate, and gets a reply to its RequestVote.
    VoteReply,
    /// The server refuses its vote to a candidate with an outdated log.
    RefusedRequest,
    /// The server rejects an AppendEntries because it lacks earlier entries.
    RejectedEntries,
}

impl TermSource {
    /// The message, in the words of a report.
    fn description(self) -> &'static str {
        match self {
            TermSource::HeartbeatReply => "a reply",
            TermSource::VoteReply => "a reply to RequestVote",
            TermSource::RefusedRequest => "a refused RequestVote",
            TermSource::RejectedEntries => "a rejected AppendEntries",
        }
    }
}

/// A server has adopted a term, and has then revealed it in replies to the heartbeats of `leader`.
struct RevealedTerm {
    server: usize,
    leader: usize,
    term: u64,
    adopted_at: Duration,
}

/// A server adopts a later term without voting in it, answers heartbeats in that term, and
/// restarts.
///
/// Catches: a term that is saved only in the RPC handlers, one that is saved after the reply to
/// only one of the two RPCs, a RequestVote handler that saves only if it grants the vote, and an
/// AppendEntries handler that saves only if the consistency check succeeds.
#[test]
fn a_term_from_a_reply_survives_a_restart_3c() {
    lab_test!(|| {
        let fixture = three_servers("Test (3C): a restart after a reply of a later term");
        restart_once(&fixture);
        for (source, rounds) in [
            (TermSource::HeartbeatReply, 3),
            (TermSource::VoteReply, 1),
            (TermSource::RefusedRequest, 1),
            (TermSource::RejectedEntries, 1),
        ] {
            fixture.try_scenario(rounds, |fixture| restart_in_a_later_term(fixture, source));
        }
        fixture.finish();
    });
}

/// Restarts a server that has revealed a term which it learned from `source`, and checks that it
/// still has that term. Returns `None` if the terms are not as planned.
fn restart_in_a_later_term(fixture: &Fixture, source: TermSource) -> Option<()> {
    let revealed = match source {
        TermSource::HeartbeatReply => pass_term_to_leader(fixture)?,
        TermSource::VoteReply | TermSource::RefusedRequest => {
            pass_term_to_follower(fixture, source)?
        }
        TermSource::RejectedEntries => pass_term_to_lagging_server(fixture)?,
    };
    let RevealedTerm { server, leader, term, .. } = revealed;
    let answered_at = run_time();

    // Cut the links first, so that the term can only come from the disk.
    fixture.block_requests(leader, server);
    fixture.block_requests(server, leader);
    fixture.shut_down(server);
    fixture.restart(server);
    let restored_term = fixture.status(server).term.get();
    if restored_term < term {
        report_lost_term(fixture, revealed, restored_term, answered_at, source.description());
    }
    Some(())
}

/// A deposed leader learns of the new term from a reply, and then hears its successor.
fn pass_term_to_leader(fixture: &Fixture) -> Option<RevealedTerm> {
    let old = fixture.leader();
    let new = replace_leader(fixture, old)?;
    let term = fixture.status(new).term.get();

    // The reply to its next heartbeat tells the old leader the term.
    fixture.allow_requests(old, new);
    wait_up_to(secs(1), || fixture.status(old).term.get() == term)?;

    // It reveals the term by answering a few heartbeats.
    let adopted_at = run_time();
    let requests_before = fixture.requests_received(old);
    fixture.allow_requests(new, old);
    wait_up_to(secs(1), || fixture.requests_received(old) >= requests_before + 3)?;
    Some(RevealedTerm { server: old, leader: new, term, adopted_at })
}

/// A deposed leader lacks an entry that a later leader had at its election, so it rejects that
/// leader's heartbeats. Its replies are lost, so it never gets a request that it can accept.
fn pass_term_to_lagging_server(fixture: &Fixture) -> Option<RevealedTerm> {
    let server = fixture.leader_now()?;
    let successor = replace_leader(fixture, server)?;
    let leader = third_server(server, successor);

    // The third server gets an entry from the successor, and is then elected itself.
    let index = fixture.propose(successor, &random_command())?.index;
    wait_up_to(secs(1), || fixture.peers.last_applied(leader) >= index)?;
    fixture.block_requests(successor, leader);
    wait_up_to(secs(2), || fixture.status(leader).is_leader())?;
    let term = fixture.status(leader).term.get();

    // Its heartbeats bring the new term, and the server rejects a few of them.
    fixture.drop_replies(leader, server);
    wait_up_to(secs(1), || fixture.status(server).term.get() == term)?;
    let adopted_at = run_time();
    let requests_before = fixture.requests_received(server);
    wait_up_to(secs(1), || fixture.requests_received(server) >= requests_before + 3)?;
    Some(RevealedTerm { server, leader, term, adopted_at })
}

/// A follower learns of a later term from a server that was isolated: it either times out and asks
/// that server for a vote, or is asked by it. Its replies then depose the leader, which hears
/// nobody else, and that proves that they have revealed the term.
fn pass_term_to_follower(fixture: &Fixture, source: TermSource) -> Option<RevealedTerm> {
    let leader = fixture.leader();
    let [server, ahead] = fixture.others(leader);

    // This is beyond the term of the follower's own next election.
    let later_term = fixture.status(leader).term.get() + 2;
    fixture.partition(&[&[leader, server], &[ahead]]);
    fixture.propose(leader, &random_command())?; // `ahead` misses this entry, so it gets no vote
    wait_up_to(secs(3), || fixture.status(ahead).term.get() >= later_term)?;

    // Open only the links that the chosen message needs.
    fixture.isolate_all();
    if source == TermSource::VoteReply {
        fixture.allow_requests(server, ahead);
    } else {
        fixture.allow_requests(ahead, server);
        // Heartbeats keep the follower from starting an election of its own meanwhile.
        fixture.allow_requests(leader, server);
    }
    let adopted_by = |server: usize| {
        let Status { term, role } = fixture.status(server);
        (role == Role::Follower && term.get() >= later_term).then_some(term.get())
    };
    wait_up_to(secs(1), || adopted_by(server).is_some())?;
    let adopted_at = run_time();

    // The follower's replies pass the term on to the leader.
    fixture.allow_requests(leader, server);
    wait_up_to(secs(1), || adopted_by(leader).is_some())?;
    let term = adopted_by(leader).filter(|&term| adopted_by(server) == Some(term))?;
    Some(RevealedTerm { server, leader, term, adopted_at })
}

/// A server is already in the candidate's term when the RequestVote arrives, so only its vote
/// changes. The vote must be saved, so the bytes on the disk must change, whatever their format.
///
/// Catches: a handler that saves only when the term changes.
#[test]
fn a_vote_in_the_current_term_is_saved_3c() {
    lab_test!(|| {
        let fixture = three_servers("Test (3C): a vote without a new term");
        restart_once(&fixture);
        fixture.try_scenario(4, vote_after_a_reply);
        fixture.finish();
    });
}

/// Checks that a vote changes the disk of a server that already knows the term. Returns `None` if
/// the messages do not arrive in the planned order, or if the disk cannot be read back.
fn vote_after_a_reply(fixture: &Fixture) -> Option<()> {
    let term = |server| fixture.status(server).term.get();
    let voter = fixture.leader();
    let [candidate, bystander] = fixture.others(voter);
    let next_term = term(voter) + 1;

    // An isolated follower becomes a candidate, and its RequestVote is held back.
    fixture.partition(&[&[voter, bystander], &[candidate]]);
    // The delay is longer than a heartbeat interval, and shorter than an election timeout.
    fixture.set_link(candidate, voter, delayed_requests(ms(200)));
    let requests_before = fixture.requests_received(voter);
    wait_up_to(secs(1), || term(candidate) == next_term)?;
    let asked_at = run_time();

    // Meanwhile, the reply to a heartbeat tells the leader the new term.
    fixture.allow_requests(voter, candidate);
    wait_up_to(secs(1), || term(voter) == next_term)?;

    // Note what it has saved before the RequestVote arrives.
    let disk = fixture.disk(voter);
    let saved = || (disk.header(), disk.read_raft_state());
    if !disk.is_instant() {
        return None;
    }
    let before = saved();
    let deposed_at = run_time();
    if fixture.requests_received(voter) != requests_before {
        return None; // the RequestVote has arrived too early
    }

    // The candidate can win only with that server's vote.
    wait_up_to(secs(1), || fixture.led_term(candidate) == Some(next_term))?;
    if saved() == before {
        let failure = UnsavedVote { candidate, voter, next_term, asked_at, deposed_at };
        failure.report(fixture);
    }
    Some(())
}

/// Lab 4 compares `persist_bytes` with a limit in bytes.
///
/// Catches: a `persist_bytes` that returns the number of entries.
#[test]
fn persist_bytes_is_the_size_of_the_saved_state_3c() {
    lab_test!(|| {
        let fixture = three_servers("Test (3C): the size of the saved state");
        restart_once(&fixture);
        check_persist_bytes(&fixture, |_| {});
        fixture.finish();
    });
}

/// A leader must restart as a follower. Its saved vote shows that it was a candidate, but not that
/// it won (Figure 2, State).
///
/// Catches: a role that is saved, or inferred from the vote.
#[test]
fn a_leader_restarts_as_a_follower_3c() {
    lab_test!(TestOptions::default().without_pauses(), || {
        let fixture = three_servers("Test (3C): the role after a restart");
        restart_once(&fixture);
        let leader = fixture.leader();
        let before = fixture.status(leader);
        let led_at = run_time();

        fixture.shut_down(leader);
        fixture.restart(leader);
        let after = fixture.status(leader);
        let restarted_at = run_time();
        if after.role != Role::Follower && after.term == before.term {
            report_restored_role(leader, after, led_at, restarted_at);
        }
        fixture.commit_on_all();
        fixture.finish();
    });
}
