//! Part 3D: a request is delayed until its term is over, so it is rejected. By then, its sender is
//! the leader again, in a later term.
//!
//! A scenario returns `None` if it cannot set up its situation, which is not a failure. After each
//! attempt, `try_scenario` restores the links and checks that all servers can still commit.

use std::time::Duration;

use raft::{Role, Status, Term};
use tester::lab_test;
use tester::safety::{Finding, Findings};
use tester::timeline::run_time;

use super::evidence::{ServerEvidence, server_name, took_role_at};
use super::{commit_up_to_a_snapshot, three_servers_with_snapshots};
use crate::harness::{
    FAST_CLOCK, Fixture, NORMAL_CLOCK, SLOW_CLOCK, delayed_requests, holds_within, ms,
    random_command, secs, wait_up_to,
};

/// For how long the network holds the requests back. That is enough for two elections.
const DELAY: Duration = ms(1500);

/// The request that the follower needs.
#[derive(Clone, Copy, Debug)]
enum Rpc {
    AppendEntries,
    InstallSnapshot,
}

/// The term in the rejection is no higher than the leader's current term, so it looks like any
/// other reply. But it answers a request of an earlier term, and must not count.
///
/// Catches: a check of the request's term that is missing for one of the two RPCs. An
/// InstallSnapshot reply has no `success`, so its refusal looks like a success.
///
/// ```text
///   A leads T1   A sends to B, which is behind; the network holds the request back
///   A leads T3   B has deposed A with an election in T2, and A has won the next one
///                B refuses the request of T1, and A gets the reply
/// ```
#[test]
fn a_refusal_of_an_earlier_term_confirms_nothing_3d() {
    lab_test!(|| {
        let fixture = three_servers_with_snapshots("Test (3D): late refusals");
        for rpc in [Rpc::AppendEntries, Rpc::InstallSnapshot] {
            fixture.try_scenario(2, |fixture| {
                let leader = fixture.leader();
                let outcome = refuse_late(fixture, leader, rpc);
                fixture.reset_clocks();
                outcome
            });
        }
        fixture.finish();
    });
}

/// Plays the diagram with `leader` as A. Returns `None` if unexpected servers lead, as they
/// do with pre-vote.
fn refuse_late(fixture: &Fixture, leader: usize, rpc: Rpc) -> Option<()> {
    let [follower, voter] = fixture.others(leader);
    let old_term = fixture.status(leader).term;

    // The follower falls behind. It can ask only the leader for a vote, and the voter can ask
    // nobody.
    fixture.partition(&[&[leader, voter]]);
    fixture.allow_requests(follower, leader);
    fixture.block_requests(voter, leader);
    let missed_index = match rpc {
        Rpc::AppendEntries => fixture.propose_many(leader, 1)?,
        Rpc::InstallSnapshot => commit_up_to_a_snapshot(fixture, leader)?,
    };

    // The network holds back the request that would bring it up to date.
    let sent_at = run_time();
    fixture.set_link(leader, follower, delayed_requests(DELAY));
    labrt::sleep(ms(150)); // for a heartbeat
    fixture.block_requests(leader, follower);

    let re_elected = depose_and_re_elect(fixture, leader, old_term)?;

    // Wait until the delayed request has arrived and has been rejected.
    labrt::sleep((sent_at + DELAY + ms(300)).saturating_sub(run_time()));

    // The leader must still know that the follower is behind, and repair its log.
    let connected_at = run_time();
    fixture.heal();
    labrt::sleep(ms(200)); // for a heartbeat to restart the follower's timer
    fixture.set_clock_rate(follower, NORMAL_CLOCK);
    // A new leader may commit earlier entries only together with one of its own (§5.4.2).
    fixture.propose(leader, &random_command())?;

    let has_caught_up =
        holds_within(secs(4), || fixture.peers.last_applied(follower) >= missed_index);
    if !has_caught_up && fixture.status(leader) == re_elected {
        let old_term = old_term.get();
        let new_term = re_elected.term.get();
        let failure = LeftBehind {
            leader,
            follower,
            rpc,
            missed_index,
            old_term,
            new_term,
            sent_at,
            connected_at,
        };
        failure.report(fixture);
    }
    Some(())
}

/// Takes the leader from T1 to T3 of the diagram, and returns its new status. The follower's clock
/// stays slow, so that it starts no further election.
fn depose_and_re_elect(fixture: &Fixture, leader: usize, old_term: Term) -> Option<Status> {
    let [follower, voter] = fixture.others(leader);

    // The follower times out and deposes the leader.
    wait_up_to(secs(1), || fixture.status(leader).term > old_term)?;
    fixture.block_requests(follower, leader);

    // The leader wins the next term, because slow clocks keep the others from getting ahead.
    for server in [follower, voter] {
        fixture.set_clock_rate(server, SLOW_CLOCK);
    }
    fixture.set_clock_rate(leader, FAST_CLOCK);
    wait_up_to(secs(1), || fixture.status(leader).is_leader())?;
    for server in [leader, voter] {
        fixture.set_clock_rate(server, NORMAL_CLOCK);
    }
    Some(fixture.status(leader))
}

/// A follower has not caught up after it rejected a delayed request.
struct LeftBehind {
    leader: usize,
    follower: usize,
    rpc: Rpc,
    /// The entry that the follower still lacks.
    missed_index: u64,
    /// The term of the delayed request.
    old_term: u64,
    /// The term in which the leader got the rejection.
    new_term: u64,
    sent_at: Duration,
    /// When the leader could reach the follower again.
    connected_at: Duration,
}

impl LeftBehind {
    /// Fails the test, with these observations as the steps of its report.
    fn report(self, fixture: &Fixture) {
        let Self { leader, follower, rpc, missed_index, old_term, new_term, .. } = self;
        let observed = format!(
            "S{follower} has not delivered entry {missed_index}, although the leader S{leader} has \
             been able to reach it for 4 s"
        );
        let nodes = [leader, follower].map(server_name);
        let elected_at = took_role_at(fixture, leader, new_term, Role::Leader);

        let finding = Finding::new("a follower catches up", observed)
            .not_safety()
            .nodes(nodes)
            .step(
                self.sent_at,
                nodes,
                format!("the test delays requests of S{leader} to S{follower} in T{old_term}"),
            )
            .event(
                elected_at,
                leader,
                format!("S{leader} has been deposed, and now leads T{new_term}"),
            )
            .step(self.sent_at + DELAY, nodes, "the delay of these requests ends")
            .step(self.connected_at, nodes, format!("S{leader} can reach S{follower} again"))
            .hint(format!("does a reply to {rpc:?} count only in the term of its request?"));
        Findings::of_run().fail(finding);
    }
}
