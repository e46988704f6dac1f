//! Part 3A: the leaders of two terms get each other's heartbeats, and no other message.

use std::time::Duration;

use raft::Role;
use tester::{Finding, Findings, lab_test, run_time};

use super::{name, replace_leader, status, three_servers, took_role_at};
use crate::harness::{Fixture, ms};

/// Lets heartbeats of one server reach another one, without replies. `None` if none arrives.
fn send_heartbeats(f: &Fixture, from: usize, to: usize) -> Option<Duration> {
    let (requests, connected_at) = (f.group().rpc_count(to), run_time());
    f.lose_answers(from, to);
    f.soon(|| f.group().rpc_count(to) >= requests + 2)?;
    labrt::sleep(ms(100)); // the handlers may be stalled
    Some(connected_at)
}

/// Catches: an AppendEntries handler that steps down before it has compared the terms.
#[test]
fn a_heartbeat_of_an_earlier_term_deposes_nobody_3a() {
    lab_test!(|| {
        let f = three_servers("Test (3A): the new leader hears the old one", false);
        let old = f.leader();
        if let Some(new) = replace_leader(&f, old)
            && let (before, elected_at) = (status(&f, new), run_time())
            && let Some(connected_at) = send_heartbeats(&f, old, new)
            && let after = status(&f, new)
            && (before.role, after.role, after.term) == (Role::Leader, Role::Follower, before.term)
        {
            let (earlier, term) = (status(&f, old).term.get(), after.term.get());
            let observed = format!(
                "S{new} has stepped down as leader of T{term}, and is still in that term, after \
                 the test let S{old}, which is in T{earlier}, reach it"
            );
            let deposed_at = took_role_at(&f, new, term, Role::Follower);
            let rule = "only a later term deposes a leader, not a request from a lower term";
            let finding = Finding::new(rule, observed)
                .nodes([new, old].map(name))
                .step(elected_at, [name(new)], format!("S{new} leads T{term}"))
                .step(connected_at, [name(old)], format!("S{old} can reach S{new} again"))
                .step(deposed_at, [name(new)], format!("S{new} is a follower in T{term}"));
            Findings::of_run().fail(finding);
        }
        f.finish();
    });
}

/// Catches: a term that is adopted from RequestVote and from replies, but not from AppendEntries.
#[test]
fn a_heartbeat_of_a_later_term_is_followed_3a() {
    lab_test!(|| {
        let f = three_servers("Test (3A): the old leader hears the new one", false);
        let old = f.leader();
        if let Some(new) = replace_leader(&f, old)
            && let (later, elected_at) = (status(&f, new).term.get(), run_time())
            && let Some(connected_at) = send_heartbeats(&f, new, old)
            && f.soon(|| status(&f, old).term.get() >= later).is_none()
        {
            let term = status(&f, old).term.get();
            let observed = format!(
                "S{old} gets requests from S{new}, which has won T{later}, and stays in T{term} \
                 (Figure 2, All Servers)"
            );
            let finding = Finding::new("a higher term in any request is adopted", observed)
                .nodes([old, new].map(name))
                .step(elected_at, [name(new)], format!("S{new} leads T{later}; S{old} is cut off"))
                .step(connected_at, [name(new)], format!("its requests reach S{old} again"))
                .step(run_time(), [name(old)], format!("S{old} is still in T{term}"));
            Findings::of_run().fail(finding);
        }
        f.finish();
    });
}
