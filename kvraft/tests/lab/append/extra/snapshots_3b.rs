//! Part KV3B: a retry reaches a server that knows the first copy only through a snapshot.
//!
//! Clerk A's replies are lost, while clerk B, the [`Stage`]'s reader, observes the effects. The
//! stage collects the steps of each scenario, and lists them in the report if a check fails.
//! [`Stage::retry_write`] and [`Stage::retry_get`] run their last argument between the first copy
//! of a request and its retry. "The table" is whatever a solution keeps to detect duplicates.

use std::time::Duration;

use labrpc::LinkFaults;
use tester::safety::Finding;
use tester::timeline::run_time;
use tester::{Group, lab_test};

use super::calls::{PendingWrite, Write};
use super::retries::DUPLICATE_GET;
use super::stage::{Stage, short_name};
use super::wrong_values::Hints;
use crate::harness::{MAX_RAFT_STATE, Servers};

const SERVERS: usize = 3;

/// A stage whose servers take snapshots.
fn with_snapshots(title: &str) -> Stage {
    Stage::with(Servers { max_raft_state: Some(MAX_RAFT_STATE), ..Servers::new(SERVERS) }, title)
}

/// Fills the log several times, so that only snapshots reflect the earlier writes.
fn fill_log(stage: &mut Stage) {
    /// Their values alone add up to more than three times [`MAX_RAFT_STATE`].
    const PUTS: usize = 60;

    let filler = Write::Put("a value that fills the log, so that the servers take snapshots");
    for _ in 0..PUTS {
        stage.write_quietly(&stage.reader.clone(), filler, "filler");
    }
    labrt::sleep(Duration::from_millis(200)); // snapshots may have a task of their own
}

/// Fills the log, and restarts all servers from their snapshots.
fn restart_from_snapshots(stage: &mut Stage) {
    fill_log(stage);
    let leader = stage.wait_for_leader();
    stage.add_step_now(&[&leader], "all servers restart, after filling their logs");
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

        let mut follower = LaggingFollower::miss_an_empty_put(&mut stage);

        // Between clerk A's write and its retry, that follower catches up and takes over.
        let hint = "the server knew this clerk before the snapshot: does `restore` replace all \
                    that it knew, with all that the leader knew?";
        stage.retry_write(&clerk_a, Write::Append, "key2", hint, |stage, _| {
            follower.install_snapshot(stage);
            follower.take_over(stage);
        });

        // The new leader must also have forgotten the old value of the emptied key.
        stage.next_scenario();
        let found = stage.read(EMPTIED_KEY);
        if !found.is_empty() {
            follower.report_stale_value(&mut stage, &found);
        }
        stage.finish();
    });
}

/// A leader accepts a write and loses its entry. It leads again, takes snapshots, restarts, and
/// only then gets the retry. Catches: a snapshot in which a write counts as executed because a
/// handler has seen it.
#[test]
fn a_lost_write_is_retried_after_a_snapshot_kv3b() {
    lab_test!(|| {
        let servers = Servers { max_raft_state: Some(MAX_RAFT_STATE), ..Servers::new(SERVERS) };
        let mut stage = Stage::with(servers.on_plain_raft(), "Test: a lost write (3B)");
        let clerk_a = stage.clerk("clerk A");
        let leader = stage.wait_for_leader();
        stage.write_unrelated_key(&clerk_a);

        // The write reaches only the log of a leader that is cut off.
        stage.group.disconnect_all(leader.index);
        let write = Write::Append("a");
        let pending = PendingWrite::begin(&clerk_a, write, "key");
        labrt::sleep(Duration::from_millis(100));
        clerk_a.cut_off();
        let name = short_name(leader);
        let text = format!("clerk A calls {}, while {name} is cut off", write.describe("key"));
        stage.add_step(pending.began, &[&clerk_a.node(), &leader], text);

        // The next leader replaces that entry.
        stage.write_unrelated_key(&stage.reader.clone());
        stage.group.connect_all();
        labrt::sleep(Duration::from_secs(1)); // until the handler has had its error

        // The old leader is elected again, so that it gets no snapshot from another server.
        mute(&stage.group, [(leader.index + 1) % SERVERS, (leader.index + 2) % SERVERS]);
        stage.add_step_now(&[&leader], format!("{name} is back, and alone can ask for votes"));
        restart_from_snapshots(&mut stage);

        clerk_a.reconnect();
        pending.join_retry(&mut stage);
        let hint = "its first copy was never committed: does the table hold only what `do_op` saw?";
        stage.expect_value("key", "a", &write.describe("key"), Hints::if_lost(hint));
        stage.finish();
    });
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
        stage.add_step_now(&[&clerk_a.node()], format!("clerk A: {put} returns OK"));

        restart_from_snapshots(&mut stage);
        let found = stage.read(TEXT);
        if found != TEXT {
            let observed = format!("after {put} and a restart, a Get returns {found:?}");
            stage.add_step_now(&[&stage.reader.node()], format!("clerk B gets {found:?}"));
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

// ---- A follower that installs a snapshot ----

/// The key whose value is emptied while the follower is cut off.
const EMPTIED_KEY: &str = "emptied";

/// A follower that falls behind, catches up by a snapshot, and becomes the leader.
struct LaggingFollower {
    index: usize,
    old_leader: usize,
    other_follower: usize,
    /// For the report: when the empty Put returned.
    emptied_at: Duration,
    /// For the report: when this server became the only one that can be elected.
    sole_candidate_since: Option<Duration>,
}

impl LaggingFollower {
    /// Lets all servers learn a value, and then empties it while one follower is cut off.
    fn miss_an_empty_put(stage: &mut Stage) -> LaggingFollower {
        let clerk_b = stage.reader.clone();
        stage.write_quietly(&clerk_b, Write::Put("a"), EMPTIED_KEY);
        labrt::sleep(Duration::from_millis(500)); // until the followers have executed it

        let old_leader = stage.wait_for_leader().index;
        let index = (old_leader + 1) % SERVERS;
        stage.group.disconnect_all(index);
        stage.write_quietly(&clerk_b, Write::Put(""), EMPTIED_KEY);

        LaggingFollower {
            index,
            old_leader,
            other_follower: (old_leader + 2) % SERVERS,
            emptied_at: run_time(),
            sole_candidate_since: None,
        }
    }

    /// Reconnects the follower after the leader has discarded the entries that it lacks.
    fn install_snapshot(&self, stage: &mut Stage) {
        fill_log(stage);

        // This majority cannot commit the write before the follower has caught up.
        stage.group.partition(&[self.old_leader, self.index], &[self.other_follower]);
        stage.write_unrelated_key(&stage.reader.clone());
    }

    /// Forces the election of this server.
    fn take_over(&mut self, stage: &mut Stage) {
        mute(&stage.group, [self.old_leader, self.other_follower]);
        stage.group.connect_all();
        self.sole_candidate_since = Some(run_time());
        self.add_takeover_step(stage);
        stage.wait_for_leader();
    }

    fn add_takeover_step(&self, stage: &mut Stage) {
        let since = self.sole_candidate_since.expect("the takeover has begun");
        let text = format!("only S{}, which was cut off, can now ask for votes", self.index);
        stage.add_step(since, &[&stage.group.server_name(self.index)], text);
    }

    /// Fails the test, because a Get has `found` a value for [`EMPTIED_KEY`].
    fn report_stale_value(&self, stage: &mut Stage, found: &str) -> ! {
        let clerk_b = stage.reader.node();
        let server = stage.group.server_name(self.index);
        let put = Write::Put("").describe(EMPTIED_KEY);
        let text = format!("clerk B: {put} returns OK, while {} is cut off", short_name(server));
        stage.add_step(self.emptied_at, &[&clerk_b, &server], text);
        self.add_takeover_step(stage);

        let observed = format!("after {put}, a Get returns the stale value {found:?}");
        stage.add_step_now(&[&clerk_b], format!("clerk B: {observed}"));
        let finding = Finding::new("an acknowledged write is not lost", observed);
        stage.fail(finding.hint("does `restore` keep a key that the machine already has?"))
    }
}

/// Drops all requests of these servers, so that they can vote but cannot be elected.
fn mute(group: &Group, servers: [usize; 2]) {
    for from in servers {
        for to in 0..SERVERS {
            group.set_link(from, to, LinkFaults { cut_requests: true, ..LinkFaults::default() });
        }
    }
}
