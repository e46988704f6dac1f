//! Part 3D: a request is delayed until its term is over, so it is rejected. By then, its sender is
//! the leader again, in a later term.

use std::time::Duration;

use labrpc::LinkFaults;
use raft::Role;
use tester::{Finding, Findings, lab_test, run_time};

use super::{commit_up_to_a_snapshot, name, status, three_servers, took_role_at};
use crate::harness::{Fixture, ms, random_command};

/// For how long the network holds the requests back. That is enough for two elections.
const DELAY: Duration = ms(1500);

/// The request that the follower needs.
#[derive(Clone, Copy, Debug)]
enum Rpc {
    AppendEntries,
    InstallSnapshot,
}

/// The term in the rejection is no higher than the leader's current term, so it looks like any
/// other reply. But it answers a request of an earlier term, and must not count. Catches: a check
/// of the request's term that is missing for one of the two RPCs. An InstallSnapshot reply has no
/// `success`, so its refusal looks like a success.
///
/// ```text
///   A leads T1   A sends to B, which is behind; the network holds the request back
///   A leads T3   B has deposed A with an election in T2, and A has won the next one
///                B refuses the request of T1, and A gets the reply
/// ```
#[test]
fn a_refusal_of_an_earlier_term_confirms_nothing_3d() {
    lab_test!(|| {
        let f = three_servers("Test (3D): late refusals", true);
        for rpc in [Rpc::AppendEntries, Rpc::InstallSnapshot] {
            f.attempts(2, |f| {
                let leader = f.leader();
                let done = refuse_late(f, leader, rpc);
                (0..3).for_each(|i| f.set_clock_rate(i, 100));
                done
            });
        }
        f.finish();
    });
}

/// `None` if other servers than planned lead, as they do with pre-vote.
fn refuse_late(f: &Fixture, a: usize, rpc: Rpc) -> Option<()> {
    let (b, c, old) = ((a + 1) % 3, (a + 2) % 3, status(f, a).term);
    // B can ask only A for its vote, and C can ask nobody.
    f.split(&[&[a, c]]);
    f.set_requests(b, a, true);
    f.set_requests(c, a, false);
    let missed = match rpc {
        Rpc::AppendEntries => f.start(a, &random_command())?.0,
        Rpc::InstallSnapshot => commit_up_to_a_snapshot(f, a)?,
    };
    let sent_at = run_time();
    let held = LinkFaults { long_delay: 1.0, held_up: DELAY..=DELAY, ..LinkFaults::default() };
    f.set_link(a, b, held);
    labrt::sleep(ms(150)); // for a heartbeat
    f.set_requests(a, b, false);

    f.soon(|| status(f, a).term > old)?;
    f.set_requests(b, a, false);
    // Slow clocks keep the others from getting ahead of A.
    [b, c].into_iter().for_each(|i| f.set_clock_rate(i, 20));
    f.set_clock_rate(a, 250);
    f.soon(|| status(f, a).is_leader())?;
    [a, c].into_iter().for_each(|i| f.set_clock_rate(i, 100));
    let leads = status(f, a);
    labrt::sleep((sent_at + DELAY + ms(300)).saturating_sub(run_time()));

    let connected_at = run_time();
    f.split(&[&[0, 1, 2]]);
    labrt::sleep(ms(200)); // for a heartbeat to restart B's timer
    f.set_clock_rate(b, 100);
    // A new leader may commit earlier entries only together with one of its own (§5.4.2).
    f.start(a, &random_command())?;
    let has_caught_up = (0..4).find_map(|_| f.soon(|| f.peers.last_applied(b) >= missed));
    if has_caught_up.is_none() && status(f, a) == leads {
        let (old, new) = (old.get(), leads.term.get());
        let observed = format!(
            "S{b} has not delivered entry {missed}, although the leader S{a} has been able to \
             reach it for 4 s"
        );
        let nodes = [a, b].map(name);
        let elected_at = took_role_at(f, a, new, Role::Leader);
        let finding = Finding::new("a follower catches up", observed)
            .not_safety()
            .nodes(nodes)
            .step(sent_at, nodes, format!("the test delays requests of S{a} to S{b} in T{old}"))
            .step(elected_at, [name(a)], format!("S{a} has been deposed, and now leads T{new}"))
            .step(sent_at + DELAY, nodes, "the delay of these requests ends")
            .step(connected_at, nodes, format!("S{a} can reach S{b} again"))
            .hint(format!("does a reply to {rpc:?} count only in the term of its request?"));
        Findings::of_run().fail(finding);
    }
    Some(())
}
