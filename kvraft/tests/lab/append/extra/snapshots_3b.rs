//! Part KV3B: a retry reaches a server that knows the first copy only through a snapshot.
//!
//! Clerk A's replies are lost, while clerk B, the [`Stage`]'s reader, observes the effects. The
//! stage collects the steps of each scenario, and lists them in the report if a check fails.

use std::time::Duration;

use labrpc::LinkFaults;
use tester::{Finding, Group, lab_test, run_time};

use super::stage::{DUPLICATE_GET, Stage, Write, short_name};
use crate::harness::{MAX_RAFT_STATE, Servers};

/// A stage with three servers that take snapshots.
fn with_snapshots(title: &str) -> Stage {
    Stage::with(Servers { max_raft_state: Some(MAX_RAFT_STATE), ..Servers::new(3) }, title)
}

/// Fills the log several times, so that only snapshots reflect the earlier writes.
fn fill_log(stage: &mut Stage) {
    // The values alone add up to more than three times `MAX_RAFT_STATE`.
    for _ in 0..60 {
        let filler = Write::Put("a value that fills the log, so that the servers take snapshots");
        stage.write_quietly(&stage.reader.clone(), filler, "filler");
    }
    labrt::sleep(Duration::from_millis(200)); // snapshots may have a task of their own
}

/// Fills the log, and restarts all servers from their snapshots.
fn restart_from_snapshots(stage: &mut Stage) {
    fill_log(stage);
    let leader = stage.wait_for_leader();
    stage.add_step(run_time(), &[&leader], "all servers restart, after filling their logs");
    stage.group.shutdown();
    stage.group.start_servers();
}

/// An Append is retried, and then a Get. Catches: a table that is missing from the snapshot, and a
/// snapshot that has the number of each clerk's last Get, but not the reply that was kept for it.
#[test]
fn a_retry_arrives_after_a_restart_from_a_snapshot_kv3b() {
    lab_test!(|| {
        let mut stage = with_snapshots("Test: a retry after a restart from a snapshot (3B)");
        let clerk_a = stage.clerk("clerk A");
        stage.check_plain_retry(&clerk_a);

        let hint = "if the first copy has left the log, what does the snapshot know about it?";
        stage.retry_write(&clerk_a, Write::Append, "key2", hint, |stage, _| {
            restart_from_snapshots(stage)
        });

        stage.retry_get(&clerk_a, "key3", DUPLICATE_GET, |_| {});
        let hint = "a running server answers a duplicate Get: does the snapshot have its reply?";
        stage.retry_get(&clerk_a, "key4", hint, restart_from_snapshots);
        stage.finish();
    });
}

/// A follower that knows the clerk's earlier writes misses the next one, catches up by a snapshot,
/// and becomes leader. Catches: a `restore` that keeps a table, or values, that it already has,
/// including a key that the snapshot lacks because an empty Put has removed it.
#[test]
fn a_retry_reaches_a_server_that_installed_a_snapshot_kv3b() {
    lab_test!(|| {
        let mut stage = with_snapshots("Test: a retry after an installed snapshot (3B)");
        let clerk_a = stage.clerk("clerk A");
        stage.check_plain_retry(&clerk_a);

        // All servers learn a value that is emptied while one follower is cut off.
        let clerk_b = stage.reader.clone();
        stage.write_quietly(&clerk_b, Write::Put("a"), "emptied");
        labrt::sleep(Duration::from_millis(500)); // until the followers have executed all this
        let leader = stage.wait_for_leader().index;
        let lagging = (leader + 1) % 3;
        let third = (leader + 2) % 3;
        stage.group.disconnect_all(lagging);
        stage.write_quietly(&clerk_b, Write::Put(""), "emptied");
        let emptied_at = run_time();

        // Between clerk A's write and its retry, that follower catches up and takes over.
        let hint = "the server knew this clerk before the snapshot: does `restore` replace all \
                    that it knew, with all that the leader knew?";
        let sole_candidate = format!("only S{lagging}, which was cut off, can now ask for votes");
        let mut others_muted_at = Duration::ZERO;
        stage.retry_write(&clerk_a, Write::Append, "key2", hint, |stage, _| {
            fill_log(stage);
            // Nothing is committed in this majority before `lagging` has caught up.
            stage.group.partition(&[leader, lagging], &[third]);
            stage.write_quietly(&stage.reader.clone(), Write::Put("-"), "other");

            mute(&stage.group, [leader, third]);
            stage.group.connect_all();
            others_muted_at = run_time();
            stage.add_step(others_muted_at, &[&stage.group.server_name(lagging)], &sole_candidate);
            stage.wait_for_leader();
        });

        // The new leader must also have forgotten the old value of the emptied key.
        stage.next_scenario();
        let found = stage.read("emptied");
        if !found.is_empty() {
            let put = Write::Put("").describe("emptied");
            let lagging = stage.group.server_name(lagging);
            let text =
                format!("clerk B: {put} returns OK, while {} is cut off", short_name(lagging));
            stage.add_step(emptied_at, &[&clerk_b.node(), &lagging], text);
            stage.add_step(others_muted_at, &[&lagging], sole_candidate);

            let observed = format!("after {put}, a Get returns the stale value {found:?}");
            stage.add_step(run_time(), &[&clerk_b.node()], format!("clerk B: {observed}"));
            let finding = Finding::new("an acknowledged write is not lost", observed);
            stage.fail(finding.hint("does `restore` keep a key that the machine already has?"));
        }
        stage.finish();
    });
}

/// Drops all requests of these servers, so that they can vote but cannot be elected.
fn mute(group: &Group, servers: [usize; 2]) {
    for from in servers {
        for to in 0..3 {
            group.set_link(from, to, LinkFaults { cut_requests: true, ..LinkFaults::default() });
        }
    }
}

/// Catches: a snapshot format in which some characters have a meaning.
#[test]
fn any_text_survives_a_snapshot_kv3b() {
    const TEXT: &str = "a=b,c: \"d\"\n\\e\0é ";
    lab_test!(|| {
        let mut stage = with_snapshots("Test: punctuation in a snapshot (3B)");
        let clerk_a = stage.clerk("clerk A");
        stage.write_quietly(&clerk_a, Write::Put(TEXT), TEXT);
        let put = format!("Put({TEXT:?}, {TEXT:?})");
        stage.add_step(run_time(), &[&clerk_a.node()], format!("clerk A: {put} returns OK"));

        restart_from_snapshots(&mut stage);
        let found = stage.read(TEXT);
        if found != TEXT {
            let observed = format!("after {put} and a restart, a Get returns {found:?}");
            stage.add_step(run_time(), &[&stage.reader.node()], format!("clerk B gets {found:?}"));
            stage.fail(Finding::new("an acknowledged write is not lost", observed));
        }
        stage.finish();
    });
}

/// The course's test of the snapshot size makes no Appends, and its values are short. Catches: a
/// table with an entry, or an old value, for each Append.
#[test]
fn snapshots_do_not_grow_with_appends_kv3b() {
    /// The course's bound.
    const MAX_SNAPSHOT_BYTES: usize = 500;
    /// These make 300 Appends, so keeping even two bytes for each would exceed the bound.
    const ROUNDS: usize = 150;

    lab_test!(|| {
        let mut stage = with_snapshots("Test: the size of a snapshot after Appends (3B)");
        let clerk_a = stage.clerk("clerk A");

        for _ in 0..ROUNDS {
            for write in [Write::Put("a"), Write::Append("b"), Write::Append("c")] {
                stage.write_quietly(&clerk_a, write, "key");
            }
        }

        stage.group.check_snapshot_size(MAX_SNAPSHOT_BYTES);
        stage.finish();
    });
}
