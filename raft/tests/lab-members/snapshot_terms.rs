//! Snapshots whose last entry has a later term than the entries that a follower has (§7).

use std::sync::Arc;
use std::time::Duration;

use labrpc::LinkFaults;
use labrt::{TornWrite, sleep};
use raft::InstallSnapshot;
use raft::messages::{InstallSnapshotArgs, Request};
use raft::observer::{self, Observer, Step};
use raft::types::LogPosition;
use tester::{assert_eq, lab_test};

use crate::group::{Group, calm, id};

/// Transfers the leadership to `new`, which commits two entries and takes a snapshot of them.
fn snapshot_in_next_term(group: &Group, old: usize, new: usize) {
    assert_eq!(group.raft(old).transfer_leadership(Some(id(new))), Ok(()));
    (0..2).for_each(|_| group.commit(new));
    group.snapshot(new);
    sleep(Duration::from_millis(10));
}

/// The snapshot is the first message of its term to reach a follower. The follower writes the
/// snapshot first and the term second, and crashes in between.
#[test]
fn a_crash_between_a_snapshot_and_its_term_loses_nothing() {
    lab_test!(calm(), || {
        let group = Group::start("Test: a crash between a snapshot and its term");
        let (servers, old) = (group.cluster.group(0), group.leader(None));
        let [new, away] = [1, 2].map(|after| (old + after) % 3);
        group.catches_up(away, "a voter");
        group.connect(away, false);
        snapshot_in_next_term(&group, old, new);
        let args = group.raft(new).inspect(|node| {
            let snapshot = node.snapshot().expect("the leader has taken a snapshot").clone();
            InstallSnapshotArgs { term: node.term(), leader: id(new), snapshot }
        });

        servers.persister(away).crash_in_write(1, TornWrite::Everything);
        let end = group.cluster.make_client().end_to(servers.server_name(away));
        let _ = end.call_within::<InstallSnapshot>(Duration::from_millis(100), &args);
        if servers.crash_server(away).is_err() {
            servers.shutdown_server(away); // on threads
        }
        servers.start_server(away);
        assert_eq!(
            group.raft(away).inspect(|node| (node.base(), node.term())),
            (args.snapshot.last, args.term),
            "after a restart, S{away} must have its snapshot and be in the snapshot's term"
        );
        group.connect(away, true);
        group.catches_up(away, "which crashed after it wrote a snapshot");
        group.cluster.end();
    });
}

/// Records `prevLogIndex` and `prevLogTerm` of each AppendEntries that starts with an entry which
/// the sender's snapshot already covers.
#[derive(Clone, Default)]
struct SentFromRetained(Arc<parking_lot::Mutex<Vec<LogPosition>>>);

impl Observer for SentFromRetained {
    fn step(&mut self, step: &Step<'_>) {
        for message in &step.effects.messages {
            if let Request::Append(args) = &message.request
                && args.prev.index < step.node.base().index
            {
                self.0.lock().push(args.prev);
            }
        }
    }
}

/// A new leader takes a snapshot before a distant follower has replied, so it retains its whole log
/// for that follower. The follower lacks only the last entry of the previous term.
#[test]
fn retained_entries_keep_their_terms() {
    lab_test!(calm(), || {
        let sent = SentFromRetained::default();
        let recorder = sent.clone();
        observer::register(move |_| Box::new(recorder.clone()));
        let group = Group::start("Test: retained entries of an earlier term");
        let (servers, old) = (group.cluster.group(0), group.leader(None));
        let [new, distant] = [1, 2].map(|after| (old + after) % 3);
        group.commit(old);
        group.catches_up(distant, "a voter");
        let has = group.raft(distant).inspect(|node| node.last());

        group.set_latency(distant, Duration::from_millis(45));
        servers.set_link(old, distant, LinkFaults { cut_requests: true, ..LinkFaults::default() });
        group.commit(old);
        snapshot_in_next_term(&group, old, new);
        group.catches_up(distant, "which lacks entries that the snapshot covers");
        if labrt::is_simulated() {
            // A heartbeat with a later prevLogIndex may leave before the follower's reply arrives.
            let first = sent.0.lock().iter().find(|prev| prev.index == has.index).copied();
            assert_eq!(
                first,
                Some(has),
                "the request that continues the log of S{distant} has a wrong prevLogTerm, or none \
                 was sent"
            );
        }
        group.cluster.end();
    });
}
