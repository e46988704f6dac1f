//! Part 3B: what Raft tells its service besides the commands. Lab 4 depends on it.

use raft::ProposeError;
use tester::{Finding, Findings, lab_test, run_time};

use super::{name, status, three_servers};
use crate::harness::{FIRST, Fixture, random_command};

/// A follower misses the first entry, and gets it from the next leader. Catches: an `ApplyMsg` that
/// carries the server's current term instead of the entry's.
#[test]
fn a_late_delivery_has_the_term_of_its_entry_3b() {
    lab_test!(|| {
        let f = three_servers("Test (3B): an entry is delivered in a later term", false);
        let _ = deliver_late(&f);
        f.finish();
    });
}

/// `None` if the first entry is not committed in the term in which it was proposed.
fn deliver_late(f: &Fixture) -> Option<()> {
    let (leader, command) = (f.leader(), random_command());
    let late = (leader + 1) % 3;
    f.cut(late);
    let ((_, term), proposed_at) = (f.start(leader, &command)?, run_time());
    f.soon(|| f.peers.committed(FIRST).0 == 2)?;
    f.cut(leader);
    f.join(late);
    let joined_at = run_time();
    f.one(&random_command(), 2, true);
    let (delivered, now) = (f.peers.first_term(late), status(f, late).term.get());
    if delivered != term {
        let observed =
            format!("S{late} delivers entry 1 with T{delivered}, but `propose` gave T{term}");
        let finding = Finding::new("an `ApplyMsg` has the term of its entry", observed)
            .not_safety()
            .nodes([late, leader].map(name))
            .step(proposed_at, [name(leader)], format!("S{leader} appends entry 1 in T{term}"))
            .step(joined_at, [name(late)], format!("S{late} returns, and S{leader} is cut off"))
            .step(
                f.peers.delivered_at(late, FIRST),
                [name(late)],
                format!("S{late} delivers entry 1"),
            )
            .step(run_time(), [name(late)], format!("S{late} is in T{now}"));
        Findings::of_run().fail(finding);
    }
    Some(())
}

/// A command is proposed again at once, after another one, and after it is committed. Catches: a
/// `propose` that takes an equal command for a retry.
#[test]
fn equal_commands_get_their_own_indexes_3b() {
    lab_test!(|| {
        let f = three_servers("Test (3B): equal commands", false);
        let [equal, other] = [(); 2].map(|()| random_command());
        f.attempts(2, |f| {
            let leader = f.leader_now()?;
            let (mut last, term) = f.start(leader, &equal)?;
            for command in [&equal, &other, &equal] {
                let (index, _) = f.start(leader, command).filter(|it| it.1 == term)?;
                assert!(index == last + 1, "`propose` returns index {index} after index {last}");
                last = index;
            }
            f.wait(last, 3, Some(term)).map(drop)
        });
        f.finish();
    });
}

/// Catches: a `propose` that checks only the role.
#[test]
fn a_killed_server_refuses_proposals_3b() {
    lab_test!(|| {
        let f = three_servers("Test (3B): proposals after a kill", false);
        f.one(&random_command(), 3, true);
        for i in 0..3 {
            let (raft, seen_at) = (f.peers.raft(i).expect("it runs"), run_time());
            let role = raft.state().role;
            raft.kill();
            let (killed_at, result) = (run_time(), raft.propose(random_command().encode()));
            if result != Err(ProposeError::ShutDown) {
                let observed = format!("S{i} has been killed, and `propose` returns {result:?}");
                let finding = Finding::new("`propose` returns `ShutDown` after `kill`", observed)
                    .not_safety()
                    .nodes([name(i)])
                    .step(seen_at, [name(i)], format!("S{i} is a {role:?}"))
                    .step(killed_at, [name(i)], "`kill` has returned")
                    .step(run_time(), [name(i)], format!("`propose` returns {result:?}"));
                Findings::of_run().fail(finding);
            }
        }
        f.finish();
    });
}

/// Catches: an error other than `NotLeader`, after which a service would give up on the server.
#[test]
fn a_follower_refuses_proposals_3b() {
    lab_test!(|| {
        let f = three_servers("Test (3B): a proposal at a follower", false);
        f.one(&random_command(), 3, true);
        let follower = (f.leader() + 1) % 3;
        let (raft, called_at) = (f.peers.raft(follower).expect("it runs"), run_time());
        let (before, result) = (raft.state(), raft.propose(random_command().encode()));
        if result != Err(ProposeError::NotLeader) && !before.is_leader() && raft.state() == before {
            let (nodes, role) = ([name(follower)], before.role);
            let observed = format!("S{follower} is a {role:?}, and `propose` returns {result:?}");
            let finding = Finding::new("`propose` returns `NotLeader` unless it leads", observed)
                .not_safety()
                .nodes(nodes)
                .step(called_at, nodes, format!("S{follower} is a {role:?}"))
                .step(called_at, nodes, "`propose` is called")
                .step(run_time(), nodes, format!("`propose` returns {result:?}"));
            Findings::of_run().fail(finding);
        }
        f.finish();
    });
}
