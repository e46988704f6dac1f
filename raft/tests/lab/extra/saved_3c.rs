//! Part 3C: a server must save every change of its state, even one that has a less common cause.

use std::time::Duration;

use labrpc::LinkFaults;
use raft::{Role, Status};
use tester::{Finding, Findings, TestOptions, lab_test, run_time};

use super::{name, replace_leader, status, three_servers, took_role_at};
use crate::harness::{Fixture, ms, random_command};
use crate::servers::Cmd;

/// Commits a command and restarts all servers, so that the test fails at a `todo!` if saving or
/// restoring is not written yet.
pub fn restart_once(f: &Fixture) {
    f.one(&random_command(), 3, true);
    f.restart_all();
}

/// The message from which a server learns of a later term.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Source {
    HeartbeatReply,
    VoteReply,
    RefusedRequest,
    RejectedEntries,
}

/// A server has adopted a term, and has then revealed it in replies to the heartbeats of `leader`.
struct Revealed {
    server: usize,
    leader: usize,
    term: u64,
    adopted_at: Duration,
}

/// A server adopts a later term without voting in it, answers heartbeats in that term, and
/// restarts. Catches: a term that is saved only in the RPC handlers, one that is saved after the
/// reply to only one of the two RPCs, a RequestVote handler that saves only if it grants the vote,
/// and an AppendEntries handler that saves only if the consistency check succeeds.
#[test]
fn a_term_from_a_reply_survives_a_restart_3c() {
    lab_test!(|| {
        let f = three_servers("Test (3C): a restart after a reply of a later term", false);
        restart_once(&f);
        for (source, rounds) in [
            (Source::HeartbeatReply, 3),
            (Source::VoteReply, 1),
            (Source::RefusedRequest, 1),
            (Source::RejectedEntries, 1),
        ] {
            f.attempts(rounds, |f| restart_in_a_later_term(f, source));
        }
        f.finish();
    });
}

/// One attempt. `None` if the terms are not as planned.
fn restart_in_a_later_term(f: &Fixture, source: Source) -> Option<()> {
    let (revealed, message) = match source {
        Source::HeartbeatReply => (tell_a_leader(f), "a reply"),
        Source::VoteReply => (tell_a_follower(f, source), "a reply to RequestVote"),
        Source::RefusedRequest => (tell_a_follower(f, source), "a refused RequestVote"),
        Source::RejectedEntries => (tell_a_server_that_is_behind(f), "a rejected AppendEntries"),
    };
    let Revealed { server, leader, term, adopted_at } = revealed?;
    let answered_at = run_time();
    f.set_requests(leader, server, false);
    f.set_requests(server, leader, false);
    f.down(server);
    f.restart(server);
    let restored = status(f, server).term.get();
    if restored < term {
        let adopted_at = took_role_at(f, server, term, Role::Follower).min(adopted_at);
        let nodes = [name(server)];
        let observed =
            format!("S{server} has answered requests in T{term}, and restarts in T{restored}");
        let finding = Finding::new("a term is saved before a message reveals it", observed)
            .nodes([server, leader].map(name))
            .caused_at(adopted_at)
            .step(adopted_at, nodes, format!("S{server} has entered T{term}"))
            .step(answered_at, nodes, format!("S{server} has had requests of S{leader}"))
            .step(run_time(), nodes, format!("S{server} is in T{restored} after its restart"))
            .hint(format!("is the term also saved when {message} changes it?"));
        Findings::of_run().fail(finding);
    }
    Some(())
}

/// A deposed leader learns of the new term from a reply, and then hears its successor.
fn tell_a_leader(f: &Fixture) -> Option<Revealed> {
    let old = f.leader();
    let new = replace_leader(f, old)?;
    let term = status(f, new).term.get();
    f.set_requests(old, new, true);
    f.soon(|| status(f, old).term.get() == term)?;
    let (adopted_at, requests) = (run_time(), f.group().rpc_count(old));
    f.set_requests(new, old, true);
    f.soon(|| f.group().rpc_count(old) >= requests + 3)?;
    Some(Revealed { server: old, leader: new, term, adopted_at })
}

/// A deposed leader lacks an entry that a later leader had at its election, so it rejects that
/// leader's heartbeats. Its replies are lost, so it never gets a request that it can accept.
fn tell_a_server_that_is_behind(f: &Fixture) -> Option<Revealed> {
    let server = f.leader_now()?;
    let successor = replace_leader(f, server)?;
    let leader = 3 - server - successor;
    let (index, _) = f.start(successor, &random_command())?;
    f.soon(|| f.peers.last_applied(leader) >= index)?;
    f.set_requests(successor, leader, false);
    (0..2).find_map(|_| f.soon(|| status(f, leader).is_leader()))?;
    let term = status(f, leader).term.get();
    f.lose_answers(leader, server);
    f.soon(|| status(f, server).term.get() == term)?;
    let (adopted_at, requests) = (run_time(), f.group().rpc_count(server));
    f.soon(|| f.group().rpc_count(server) >= requests + 3)?;
    Some(Revealed { server, leader, term, adopted_at })
}

/// A follower learns of a later term from a server that was isolated: it either times out and asks
/// that server for a vote, or is asked by it. Its replies then depose the leader, which hears
/// nobody else, and that proves that they have revealed the term.
fn tell_a_follower(f: &Fixture, source: Source) -> Option<Revealed> {
    let leader = f.leader();
    let (server, ahead) = ((leader + 1) % 3, (leader + 2) % 3);
    // This is beyond the term of the follower's own next election.
    let later = status(f, leader).term.get() + 2;
    f.split(&[&[leader, server], &[ahead]]);
    f.start(leader, &random_command())?; // `ahead` misses this entry, so it gets no vote
    (0..3).find_map(|_| f.soon(|| status(f, ahead).term.get() >= later))?;

    f.split(&[&[0], &[1], &[2]]);
    if source == Source::VoteReply {
        f.set_requests(server, ahead, true);
    } else {
        f.set_requests(ahead, server, true);
        f.set_requests(leader, server, true);
    }
    let adopted_by = |i: usize| {
        let Status { term, role } = status(f, i);
        (role == Role::Follower && term.get() >= later).then_some(term.get())
    };
    f.soon(|| adopted_by(server).is_some())?;
    let adopted_at = run_time();
    f.set_requests(leader, server, true);
    f.soon(|| adopted_by(leader).is_some())?;
    let term = adopted_by(leader).filter(|&term| adopted_by(server) == Some(term))?;
    Some(Revealed { server, leader, term, adopted_at })
}

/// A server is already in the candidate's term when the RequestVote arrives, so only its vote
/// changes. The vote must be saved, so the bytes on the disk must change, whatever their format.
/// Catches: a handler that saves only when the term changes.
#[test]
fn a_vote_in_the_current_term_is_saved_3c() {
    lab_test!(|| {
        let f = three_servers("Test (3C): a vote without a new term", false);
        restart_once(&f);
        f.attempts(4, vote_after_a_reply);
        f.finish();
    });
}

/// One attempt. `None` if the messages do not arrive in the planned order.
fn vote_after_a_reply(f: &Fixture) -> Option<()> {
    let term = |i| status(f, i).term.get();
    let voter = f.leader();
    let (candidate, next) = ((voter + 1) % 3, term(voter) + 1);
    f.split(&[&[voter, (voter + 2) % 3], &[candidate]]);
    // The delay is longer than a heartbeat interval, and shorter than an election timeout.
    let delayed = LinkFaults { long_delay: 1.0, held_up: ms(200)..=ms(200), ..Default::default() };
    f.set_link(candidate, voter, delayed);
    let requests = f.group().rpc_count(voter);
    f.soon(|| term(candidate) == next)?;
    let asked_at = run_time();
    f.set_requests(voter, candidate, true);
    f.soon(|| term(voter) == next)?;

    let disk = f.disk(voter);
    let saved = || (disk.header(), disk.read_raft_state());
    let (before, deposed_at) = (disk.is_instant().then(saved)?, run_time());
    (f.group().rpc_count(voter) == requests).then_some(())?;
    f.soon(|| f.peers.state(candidate) == Some((next, true)))?;
    if saved() == before {
        let observed = format!(
            "S{candidate} is elected in T{next}, although it reaches only S{voter}, whose saved \
             state has not changed since before it was asked"
        );
        let asked_at = took_role_at(f, candidate, next, Role::Candidate).min(asked_at);
        let deposed_at = took_role_at(f, voter, next, Role::Follower).min(deposed_at);
        let elected_at = took_role_at(f, candidate, next, Role::Leader);
        let rule = "a leader needs a majority, and a vote is saved before a message reveals it";
        let finding = Finding::new(rule, observed)
            .nodes([voter, candidate].map(name))
            .step(asked_at, [name(candidate)], format!("S{candidate} is in T{next}"))
            .step(deposed_at, [name(voter)], format!("S{voter} is in T{next}"))
            .step(elected_at, [name(candidate)], format!("S{candidate} leads T{next}"))
            .hint("is a vote also saved when the request does not change the term?");
        Findings::of_run().fail(finding);
    }
    Some(())
}

/// Lab 4 compares `persist_bytes` with a limit in bytes. Catches: a `persist_bytes` that returns
/// the number of entries.
#[test]
fn persist_bytes_is_the_size_of_the_saved_state_3c() {
    lab_test!(|| {
        let f = three_servers("Test (3C): the size of the saved state", false);
        restart_once(&f);
        check_persist_bytes(&f, |_| {});
        f.finish();
    });
}

/// Commits a large command, calls `prepare` with a server, and checks its `persist_bytes`.
pub fn check_persist_bytes(f: &Fixture, prepare: impl Fn(usize)) {
    const COMMAND: usize = 1000;
    /// A server may count the headers of its records differently from the disk.
    const SLACK: usize = COMMAND / 4;
    let index = f.one(&Cmd::Text(tester::randstring(COMMAND)), 3, true);
    let server = f.leader();
    let applied_at = f.peers.delivered_at(server, index);
    prepare(server);
    labrt::sleep(ms(200)); // a task may save in the background
    let disk = f.disk(server);
    let (state, snapshot) = (disk.raft_state_size(), disk.snapshot_size());
    let reported = f.peers.raft(server).expect("it runs").call(raft::Raft::persist_bytes);
    if reported.abs_diff(state) > SLACK {
        let observed = format!("S{server} has saved {state} bytes, and reports {reported}");
        let saved = format!("its disk has {state} bytes of Raft state and {snapshot} of snapshot");
        let nodes = [name(server)];
        let finding = Finding::new("`persist_bytes` is the size of the saved Raft state", observed)
            .not_safety()
            .nodes(nodes)
            .step(applied_at, nodes, format!("S{server} delivers a command of {COMMAND} bytes"))
            .step(run_time(), nodes, saved)
            .step(run_time(), nodes, format!("`persist_bytes` returns {reported}"));
        Findings::of_run().fail(finding);
    }
}

/// A leader must restart as a follower. Its saved vote shows that it was a candidate, but not that
/// it won (Figure 2, State). Catches: a role that is saved, or inferred from the vote.
#[test]
fn a_leader_restarts_as_a_follower_3c() {
    lab_test!(TestOptions::default().without_pauses(), || {
        let f = three_servers("Test (3C): the role after a restart", false);
        restart_once(&f);
        let leader = f.leader();
        let (before, led_at) = (status(&f, leader), run_time());
        f.down(leader);
        f.restart(leader);
        let (after, restarted_at) = (status(&f, leader), run_time());
        if after.role != Role::Follower && after.term == before.term {
            let (nodes, role, term) = ([name(leader)], after.role, after.term.get());
            let observed = format!("S{leader} has led T{term}, and restarts as a {role:?} in it");
            let finding = Finding::new("a server starts as a follower", observed)
                .nodes(nodes)
                .step(led_at, nodes, format!("S{leader} leads T{term}"))
                .step(restarted_at, nodes, format!("S{leader} is killed, and starts from its disk"))
                .step(run_time(), nodes, format!("S{leader} is a {role:?} in T{term}"));
            Findings::of_run().fail(finding);
        }
        f.one(&random_command(), 3, true);
        f.finish();
    });
}
