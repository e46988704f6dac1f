//! Part 3B: what Raft tells its service besides the commands. Lab 4 depends on it.
//!
//! In the fixture (`harness.rs`), `start` proposes a command at one server without waiting, `cut`
//! and `join` disconnect and reconnect a server, `soon` waits up to a second for a condition, and
//! `attempts` repeats a scenario, which may give up by returning `None`.

use std::time::Duration;

use raft::{ProposeError, Proposed, Role};
use tester::{Finding, Findings, lab_test, run_time};

use super::{server_name, status, three_servers};
use crate::harness::{FIRST, Fixture, random_command};

/// A follower misses the first entry, and gets it from the next leader.
///
/// Catches: an `ApplyMsg` that carries the server's current term instead of the entry's.
#[test]
fn a_late_delivery_has_the_term_of_its_entry_3b() {
    lab_test!(|| {
        let fixture = three_servers("Test (3B): an entry is delivered in a later term");
        let _ = deliver_late(&fixture);
        fixture.finish();
    });
}

/// Lets a follower deliver the first entry in a later term. Returns `None` if that entry is not
/// committed in the term in which it was proposed.
fn deliver_late(fixture: &Fixture) -> Option<()> {
    let leader = fixture.leader();
    let command = random_command();
    let follower = (leader + 1) % 3;

    // The entry is committed without the follower.
    fixture.cut(follower);
    let (_, proposed_term) = fixture.start(leader, &command)?;
    let proposed_at = run_time();
    fixture.soon(|| fixture.count_applied(FIRST) == 2)?;

    // The third server is elected, and sends it the entry.
    fixture.cut(leader);
    fixture.join(follower);
    let joined_at = run_time();
    fixture.commit_on_majority();

    let delivered_term = fixture.peers.first_term(follower);
    let current_term = status(fixture, follower).term.get();
    if delivered_term != proposed_term {
        let failure = WrongTerm {
            leader,
            follower,
            proposed_term,
            delivered_term,
            current_term,
            proposed_at,
            joined_at,
        };
        failure.report(fixture);
    }
    Some(())
}

/// A follower has delivered the first entry with another term than `propose` returned.
struct WrongTerm {
    leader: usize,
    follower: usize,
    proposed_term: u64,
    delivered_term: u64,
    current_term: u64,
    proposed_at: Duration,
    joined_at: Duration,
}

impl WrongTerm {
    /// Fails the test, with these observations as the steps of its report.
    fn report(self, fixture: &Fixture) {
        let Self { leader, follower, proposed_term, delivered_term, current_term, .. } = self;
        let observed = format!(
            "S{follower} delivers entry 1 with T{delivered_term}, but `propose` gave \
             T{proposed_term}"
        );

        let finding = Finding::new("an `ApplyMsg` has the term of its entry", observed)
            .not_safety()
            .nodes([follower, leader].map(server_name))
            .step(
                self.proposed_at,
                [server_name(leader)],
                format!("S{leader} appends entry 1 in T{proposed_term}"),
            )
            .step(
                self.joined_at,
                [server_name(follower)],
                format!("S{follower} returns, and S{leader} is cut off"),
            )
            .step(
                fixture.peers.delivered_at(follower, FIRST),
                [server_name(follower)],
                format!("S{follower} delivers entry 1"),
            )
            .step(
                run_time(),
                [server_name(follower)],
                format!("S{follower} is in T{current_term}"),
            );
        Findings::of_run().fail(finding);
    }
}

/// A command is proposed again at once, after another one, and after it is committed.
///
/// Catches: a `propose` that takes an equal command for a retry.
#[test]
fn equal_commands_get_their_own_indexes_3b() {
    lab_test!(|| {
        let fixture = three_servers("Test (3B): equal commands");
        let equal = random_command();
        let other = random_command();

        // The second attempt repeats the commands that the first has committed.
        fixture.attempts(2, |fixture| {
            let leader = fixture.leader_now()?;
            let (mut last_index, proposed_term) = fixture.start(leader, &equal)?;
            for command in [&equal, &other, &equal] {
                let (index, accepted_term) = fixture.start(leader, command)?;
                if accepted_term != proposed_term {
                    return None;
                }
                assert!(
                    index == last_index + 1,
                    "`propose` returns index {index} after index {last_index}"
                );
                last_index = index;
            }
            fixture.wait(last_index, 3, Some(proposed_term))?;
            Some(())
        });
        fixture.finish();
    });
}

/// After `kill`, `propose` returns `ShutDown`, whichever role the server had.
///
/// Catches: a `propose` that checks only the role.
#[test]
fn a_killed_server_refuses_proposals_3b() {
    lab_test!(|| {
        let fixture = three_servers("Test (3B): proposals after a kill");
        fixture.commit_on_all();
        for server in 0..3 {
            let raft = fixture.peers.raft(server).expect("the server is running");
            let seen_at = run_time();
            let role = raft.state().role;

            raft.kill();
            let killed_at = run_time();
            let result = raft.propose(random_command().encode());
            if result != Err(ProposeError::ShutDown) {
                let failure = ProposalAfterKill { server, role, result, seen_at, killed_at };
                failure.report();
            }
        }
        fixture.finish();
    });
}

/// `propose` has returned something other than `ShutDown` at a killed server.
struct ProposalAfterKill {
    server: usize,
    role: Role,
    result: Result<Proposed, ProposeError>,
    seen_at: Duration,
    killed_at: Duration,
}

impl ProposalAfterKill {
    /// Fails the test, with these observations as the steps of its report.
    fn report(self) {
        let Self { server, role, result, .. } = self;
        let observed = format!("S{server} has been killed, and `propose` returns {result:?}");

        let finding = Finding::new("`propose` returns `ShutDown` after `kill`", observed)
            .not_safety()
            .nodes([server_name(server)])
            .step(self.seen_at, [server_name(server)], format!("S{server} is a {role:?}"))
            .step(self.killed_at, [server_name(server)], "`kill` has returned")
            .step(run_time(), [server_name(server)], format!("`propose` returns {result:?}"));
        Findings::of_run().fail(finding);
    }
}

/// At a follower, `propose` returns `NotLeader`.
///
/// Catches: an error other than `NotLeader`, after which a service would give up on the server.
#[test]
fn a_follower_refuses_proposals_3b() {
    lab_test!(|| {
        let fixture = three_servers("Test (3B): a proposal at a follower");
        fixture.commit_on_all();
        let follower = (fixture.leader() + 1) % 3;

        let raft = fixture.peers.raft(follower).expect("the server is running");
        let called_at = run_time();
        let before = raft.state();
        let result = raft.propose(random_command().encode());

        // The result counts only if no election has changed the server's state during the call.
        if result != Err(ProposeError::NotLeader) && !before.is_leader() && raft.state() == before {
            let role = before.role;
            report_wrong_rejection(follower, role, result, called_at);
        }
        fixture.finish();
    });
}

/// Fails the test because `propose` has returned something other than `NotLeader` at a follower.
fn report_wrong_rejection(
    follower: usize,
    role: Role,
    result: Result<Proposed, ProposeError>,
    called_at: Duration,
) {
    let nodes = [server_name(follower)];
    let observed = format!("S{follower} is a {role:?}, and `propose` returns {result:?}");

    let finding = Finding::new("`propose` returns `NotLeader` unless it leads", observed)
        .not_safety()
        .nodes(nodes)
        .step(called_at, nodes, format!("S{follower} is a {role:?}"))
        .step(called_at, nodes, "`propose` is called")
        .step(run_time(), nodes, format!("`propose` returns {result:?}"));
    Findings::of_run().fail(finding);
}
