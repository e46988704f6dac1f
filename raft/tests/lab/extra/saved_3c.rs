//! Part 3C: a server must save every change of its state, even one that has a less common cause.
//!
//! In the fixture (`harness.rs`), `start` proposes a command at one server without waiting, `split`
//! partitions the network, `down` shuts a server down, `soon` waits up to a second for a condition,
//! and `attempts` repeats a scenario, which may give up by returning `None`.

use std::time::Duration;

use raft::{Role, Status};
use tester::{Finding, Findings, TestOptions, lab_test, run_time};

use super::{BACKGROUND_SAVE, replace_leader, server_name, status, three_servers, took_role_at};
use crate::harness::{Fixture, delayed_requests, ms, random_command, third_server};
use crate::servers::Cmd;

/// Commits a command and restarts all servers, so that the test fails at a `todo!` if saving or
/// restoring is not written yet.
pub fn restart_once(fixture: &Fixture) {
    fixture.commit_on_all();
    fixture.restart_all();
}

/// The message from which a server learns of a later term.
#[derive(Clone, Copy, PartialEq, Eq)]
enum TermSource {
    HeartbeatReply,
    VoteReply,
    RefusedRequest,
    RejectedEntries,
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
            fixture.attempts(rounds, |fixture| restart_in_a_later_term(fixture, source));
        }
        fixture.finish();
    });
}

/// Restarts a server that has revealed a term which it learned from `source`, and checks that it
/// still has that term. Returns `None` if the terms are not as planned.
fn restart_in_a_later_term(fixture: &Fixture, source: TermSource) -> Option<()> {
    let (revealed, message) = match source {
        TermSource::HeartbeatReply => (tell_a_leader(fixture), "a reply"),
        TermSource::VoteReply => (tell_a_follower(fixture, source), "a reply to RequestVote"),
        TermSource::RefusedRequest => (tell_a_follower(fixture, source), "a refused RequestVote"),
        TermSource::RejectedEntries => {
            (tell_a_server_that_is_behind(fixture), "a rejected AppendEntries")
        }
    };
    let revealed = revealed?;
    let RevealedTerm { server, leader, term, .. } = revealed;
    let answered_at = run_time();

    // Cut the links first, so that the term can only come from the disk.
    fixture.block_requests(leader, server);
    fixture.block_requests(server, leader);
    fixture.down(server);
    fixture.restart(server);
    let restored_term = status(fixture, server).term.get();
    if restored_term < term {
        report_lost_term(fixture, revealed, restored_term, answered_at, message);
    }
    Some(())
}

/// Fails the test because a server has restarted in an earlier term than it had revealed.
fn report_lost_term(
    fixture: &Fixture,
    revealed: RevealedTerm,
    restored_term: u64,
    answered_at: Duration,
    message: &str,
) {
    let RevealedTerm { server, leader, term, adopted_at } = revealed;
    let adopted_at = took_role_at(fixture, server, term, Role::Follower).min(adopted_at);
    let nodes = [server_name(server)];
    let observed =
        format!("S{server} has answered requests in T{term}, and restarts in T{restored_term}");

    let finding = Finding::new("a term is saved before a message reveals it", observed)
        .nodes([server, leader].map(server_name))
        .caused_at(adopted_at)
        .step(adopted_at, nodes, format!("S{server} has entered T{term}"))
        .step(answered_at, nodes, format!("S{server} has had requests of S{leader}"))
        .step(run_time(), nodes, format!("S{server} is in T{restored_term} after its restart"))
        .hint(format!("is the term also saved when {message} changes it?"));
    Findings::of_run().fail(finding);
}

/// A deposed leader learns of the new term from a reply, and then hears its successor.
fn tell_a_leader(fixture: &Fixture) -> Option<RevealedTerm> {
    let old = fixture.leader();
    let new = replace_leader(fixture, old)?;
    let term = status(fixture, new).term.get();

    // The reply to its next heartbeat tells the old leader the term.
    fixture.allow_requests(old, new);
    fixture.soon(|| status(fixture, old).term.get() == term)?;

    // It reveals the term by answering a few heartbeats.
    let adopted_at = run_time();
    let requests = fixture.group().rpc_count(old);
    fixture.allow_requests(new, old);
    fixture.soon(|| fixture.group().rpc_count(old) >= requests + 3)?;
    Some(RevealedTerm { server: old, leader: new, term, adopted_at })
}

/// A deposed leader lacks an entry that a later leader had at its election, so it rejects that
/// leader's heartbeats. Its replies are lost, so it never gets a request that it can accept.
fn tell_a_server_that_is_behind(fixture: &Fixture) -> Option<RevealedTerm> {
    let server = fixture.leader_now()?;
    let successor = replace_leader(fixture, server)?;
    let leader = third_server(server, successor);

    // The third server gets an entry from the successor, and is then elected itself.
    let (index, _) = fixture.start(successor, &random_command())?;
    fixture.soon(|| fixture.peers.last_applied(leader) >= index)?;
    fixture.block_requests(successor, leader);
    fixture.within_secs(2, || status(fixture, leader).is_leader())?;
    let term = status(fixture, leader).term.get();

    // Its heartbeats bring the new term, and the server rejects a few of them.
    fixture.lose_answers(leader, server);
    fixture.soon(|| status(fixture, server).term.get() == term)?;
    let adopted_at = run_time();
    let requests = fixture.group().rpc_count(server);
    fixture.soon(|| fixture.group().rpc_count(server) >= requests + 3)?;
    Some(RevealedTerm { server, leader, term, adopted_at })
}

/// A follower learns of a later term from a server that was isolated: it either times out and asks
/// that server for a vote, or is asked by it. Its replies then depose the leader, which hears
/// nobody else, and that proves that they have revealed the term.
fn tell_a_follower(fixture: &Fixture, source: TermSource) -> Option<RevealedTerm> {
    let leader = fixture.leader();
    let [server, ahead] = fixture.others(leader);

    // This is beyond the term of the follower's own next election.
    let later_term = status(fixture, leader).term.get() + 2;
    fixture.split(&[&[leader, server], &[ahead]]);
    fixture.start(leader, &random_command())?; // `ahead` misses this entry, so it gets no vote
    fixture.within_secs(3, || status(fixture, ahead).term.get() >= later_term)?;

    // Open only the links that the chosen message needs.
    fixture.isolate_all();
    if source == TermSource::VoteReply {
        fixture.allow_requests(server, ahead);
    } else {
        fixture.allow_requests(ahead, server);

        fixture.allow_requests(leader, server);
    }
    let adopted_by = |server: usize| {
        let Status { term, role } = status(fixture, server);
        (role == Role::Follower && term.get() >= later_term).then_some(term.get())
    };
    fixture.soon(|| adopted_by(server).is_some())?;
    let adopted_at = run_time();
    fixture.allow_requests(leader, server);
    fixture.soon(|| adopted_by(leader).is_some())?;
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
        fixture.attempts(4, vote_after_a_reply);
        fixture.finish();
    });
}

/// Checks that a vote changes the disk of a server that already knows the term. Returns `None` if
/// the messages do not arrive in the planned order, or if the disk cannot be read back.
fn vote_after_a_reply(fixture: &Fixture) -> Option<()> {
    let term = |server| status(fixture, server).term.get();
    let voter = fixture.leader();
    let candidate = (voter + 1) % 3;
    let next_term = term(voter) + 1;

    // An isolated follower becomes a candidate, and its RequestVote is held back.
    fixture.split(&[&[voter, (voter + 2) % 3], &[candidate]]);
    // The delay is longer than a heartbeat interval, and shorter than an election timeout.
    fixture.set_link(candidate, voter, delayed_requests(ms(200)));
    let requests = fixture.group().rpc_count(voter);
    fixture.soon(|| term(candidate) == next_term)?;
    let asked_at = run_time();

    // Meanwhile, the reply to a heartbeat tells the leader the new term.
    fixture.allow_requests(voter, candidate);
    fixture.soon(|| term(voter) == next_term)?;

    // Note what it has saved before the RequestVote arrives.
    let disk = fixture.disk(voter);
    let saved = || (disk.header(), disk.read_raft_state());
    if !disk.is_instant() {
        return None;
    }
    let before = saved();
    let deposed_at = run_time();
    if fixture.group().rpc_count(voter) != requests {
        return None;
    }

    // The candidate can win only with that server's vote.
    fixture.soon(|| fixture.led_term(candidate) == Some(next_term))?;
    if saved() == before {
        let failure = UnsavedVote { candidate, voter, next_term, asked_at, deposed_at };
        failure.report(fixture);
    }
    Some(())
}

/// A candidate has won with a vote that did not change the voter's disk.
struct UnsavedVote {
    candidate: usize,
    voter: usize,
    next_term: u64,
    asked_at: Duration,
    deposed_at: Duration,
}

impl UnsavedVote {
    /// Fails the test, with these observations as the steps of its report.
    fn report(self, fixture: &Fixture) {
        let Self { candidate, voter, next_term, asked_at, deposed_at } = self;
        let observed = format!(
            "S{candidate} is elected in T{next_term}, although it reaches only S{voter}, whose \
             saved state has not changed since before it was asked"
        );
        let asked_at = took_role_at(fixture, candidate, next_term, Role::Candidate).min(asked_at);
        let deposed_at = took_role_at(fixture, voter, next_term, Role::Follower).min(deposed_at);
        let elected_at = took_role_at(fixture, candidate, next_term, Role::Leader);

        let rule = "a leader needs a majority, and a vote is saved before a message reveals it";
        let finding = Finding::new(rule, observed)
            .nodes([voter, candidate].map(server_name))
            .step(asked_at, [server_name(candidate)], format!("S{candidate} is in T{next_term}"))
            .step(deposed_at, [server_name(voter)], format!("S{voter} is in T{next_term}"))
            .step(elected_at, [server_name(candidate)], format!("S{candidate} leads T{next_term}"))
            .hint("is a vote also saved when the request does not change the term?");
        Findings::of_run().fail(finding);
    }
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

/// Commits a large command, calls `prepare` with a server, and checks its `persist_bytes`.
pub fn check_persist_bytes(fixture: &Fixture, prepare: impl Fn(usize)) {
    const COMMAND_BYTES: usize = 1000;
    /// A server may count the headers of its records differently from the disk.
    const SLACK_BYTES: usize = COMMAND_BYTES / 4;

    let index = fixture.commit(&Cmd::Text(tester::randstring(COMMAND_BYTES)), 3);
    let server = fixture.leader();
    let applied_at = fixture.peers.delivered_at(server, index);
    prepare(server);
    labrt::sleep(BACKGROUND_SAVE);

    let disk = fixture.disk(server);
    let state = disk.raft_state_size();
    let snapshot = disk.snapshot_size();
    let reported =
        fixture.peers.raft(server).expect("the server is running").call(raft::Raft::persist_bytes);
    if reported.abs_diff(state) > SLACK_BYTES {
        let observed = format!("S{server} has saved {state} bytes, and reports {reported}");
        let saved = format!("its disk has {state} bytes of Raft state and {snapshot} of snapshot");
        let nodes = [server_name(server)];

        let finding = Finding::new("`persist_bytes` is the size of the saved Raft state", observed)
            .not_safety()
            .nodes(nodes)
            .step(
                applied_at,
                nodes,
                format!("S{server} delivers a command of {COMMAND_BYTES} bytes"),
            )
            .step(run_time(), nodes, saved)
            .step(run_time(), nodes, format!("`persist_bytes` returns {reported}"));
        Findings::of_run().fail(finding);
    }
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
        let before = status(&fixture, leader);
        let led_at = run_time();

        fixture.down(leader);
        fixture.restart(leader);
        let after = status(&fixture, leader);
        let restarted_at = run_time();
        if after.role != Role::Follower && after.term == before.term {
            report_restored_role(leader, after, led_at, restarted_at);
        }
        fixture.commit_on_all();
        fixture.finish();
    });
}

/// Fails the test because a leader has restarted in its own term, but not as a follower.
fn report_restored_role(leader: usize, after: Status, led_at: Duration, restarted_at: Duration) {
    let nodes = [server_name(leader)];
    let role = after.role;
    let term = after.term.get();
    let observed = format!("S{leader} has led T{term}, and restarts as a {role:?} in it");

    let finding = Finding::new("a server starts as a follower", observed)
        .nodes(nodes)
        .step(led_at, nodes, format!("S{leader} leads T{term}"))
        .step(restarted_at, nodes, format!("S{leader} is killed, and starts from its disk"))
        .step(run_time(), nodes, format!("S{leader} is a {role:?} in T{term}"));
    Findings::of_run().fail(finding);
}
