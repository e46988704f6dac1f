//! Part 3D: what Raft tells its service about snapshots.

use tester::{Finding, Findings, lab_test, run_time};

use super::saved_3c::check_persist_bytes;
use super::{name, status, three_servers};
use crate::harness::{Fixture, ms, random_command};
use crate::servers::{Cmd, SNAPSHOT_INTERVAL};

/// Catches: a `persist_bytes` that includes the snapshot. With a large snapshot, the service of lab
/// 4 would then stay above its limit, and take a snapshot after each command.
#[test]
fn persist_bytes_leaves_out_the_snapshot_3d() {
    lab_test!(|| {
        let f = three_servers("Test (3D): the size of the saved state", true);
        check_persist_bytes(&f, |server| _ = f.peers.take_snapshot(server));
        f.finish();
    });
}

/// A follower misses all entries of a snapshot, and gets the snapshot from the next leader.
/// Catches: an `ApplyMsg::Snapshot` that carries the server's current term instead of the term of
/// the snapshot's last entry.
#[test]
fn a_delivered_snapshot_has_the_term_of_its_last_entry_3d() {
    lab_test!(|| {
        let f = three_servers("Test (3D): a snapshot is delivered in a later term", true);
        let _ = deliver_late(&f);
        f.finish();
    });
}

/// `None` if the leader changes too early, or if the follower gets no snapshot.
fn deliver_late(f: &Fixture) -> Option<()> {
    let leader = f.leader();
    let (late, before) = ((leader + 1) % 3, status(f, leader));
    f.cut(late);
    let last = (0..SNAPSHOT_INTERVAL).map(|_| f.one(&random_command(), 2, true)).max()?;
    labrt::sleep(ms(200)); // for the services to take their snapshots
    let term = (status(f, leader) == before).then_some(before.term.get())?;
    let cut_at = run_time();
    f.cut(leader);
    f.join(late);
    f.one(&random_command(), 2, true);
    let (index, delivered) = f.peers.delivered_snapshot(late)?;
    if index <= last && delivered != term {
        let observed = format!(
            "S{late} delivers a snapshot up to {index} with T{delivered}, but entry {index} is of \
             T{term}"
        );
        let finding = Finding::new("a snapshot has the term of its last entry", observed)
            .not_safety()
            .nodes([late, leader].map(name))
            .step(
                f.peers.delivered_at(leader, last),
                [name(leader)],
                format!("S{leader} delivers entry {last} in T{term}"),
            )
            .step(cut_at, [name(late)], format!("S{late} returns, and S{leader} is cut off"))
            .step(
                f.peers.delivered_at(late, index),
                [name(late)],
                format!("S{late} delivers the snapshot"),
            );
        Findings::of_run().fail(finding);
    }
    Some(())
}

/// A server restarts while it is cut off, so no snapshot can come from a leader. Catches: a Raft
/// that delivers the snapshot which its service has already loaded.
#[test]
fn a_saved_snapshot_is_not_delivered_3d() {
    lab_test!(|| {
        let f = three_servers("Test (3D): a restart from a snapshot", true);
        f.one(&random_command(), 3, true);
        f.split(&[&[0], &[1, 2]]);
        let (last, taken_at) = (f.peers.take_snapshot(0), run_time());
        labrt::sleep(ms(200)); // a task may save in the background
        f.down(0);
        f.restart(0);
        let restarted_at = run_time();
        labrt::sleep(ms(200));
        if let Some((index, _)) = f.peers.delivered_snapshot(0) {
            let observed = format!(
                "S0 has restarted and hears no leader, but delivers a snapshot up to {index}"
            );
            let finding = Finding::new("Raft does not deliver the saved snapshot", observed)
                .not_safety()
                .nodes([name(0)])
                .step(taken_at, [name(0)], format!("S0 takes a snapshot up to {last}"))
                .step(restarted_at, [name(0)], "S0 restarts")
                .step(
                    f.peers.delivered_at(0, index),
                    [name(0)],
                    "its service receives a snapshot from Raft",
                );
            Findings::of_run().fail(finding);
        }
        f.split(&[&[0, 1, 2]]);
        f.one(&random_command(), 3, true);
        f.finish();
    });
}

/// A snapshot covers a large command, and no entry follows. Catches: a `snapshot` that saves
/// nothing, and relies on the next save.
#[test]
fn a_snapshot_shrinks_the_saved_state_3d() {
    const LIMIT: usize = 2000;
    lab_test!(|| {
        let f = three_servers("Test (3D): the disk after a snapshot", true);
        let last = 2 * SNAPSHOT_INTERVAL - 1; // the service takes its second snapshot here
        while f.one(&random_command(), 3, true) < last - 1 {}
        let proposed_at = run_time();
        // If `one` has to propose a command twice, the large command ends up after the snapshot's
        // last index. The size is not checked in that case.
        let is_covered = f.one(&Cmd::Text(tester::randstring(LIMIT)), 3, true) == last;
        let size = |i| f.disk(i).raft_state_size();
        let too_large = || (0..3).find(|&i| size(i) >= LIMIT);
        if is_covered
            && f.soon(|| too_large().is_none()).is_none()
            && let Some(i) = too_large()
        {
            let (nodes, size) = ([name(i)], size(i));
            let applied_at = f.peers.delivered_at(i, last);
            let observed = format!(
                "S{i} has {size} bytes of saved Raft state, a second after a snapshot of its whole \
                 log; the limit is {LIMIT}"
            );
            let finding = Finding::new("`snapshot` discards entries on the disk too", observed)
                .not_safety()
                .nodes(nodes)
                .step(proposed_at, nodes, format!("entry {last} is proposed, with {LIMIT} bytes"))
                .step(applied_at, nodes, format!("the service takes a snapshot up to {last}"))
                .step(run_time(), nodes, format!("S{i} still has {size} bytes"));
            Findings::of_run().fail(finding);
        }
        f.finish();
    });
}
