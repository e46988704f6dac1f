//! The failure reports for the tests of snapshots and the service in `interface_3d.rs`.
//!
//! A test decides that a rule is broken, and passes in what it has seen. Reporting it fails the
//! test with a [`Finding`]: the rule, a line of facts, and the timed events that led there. The
//! texts write S1 for server 1 and T2 for term 2, and times count from the start of the run.

use std::time::Duration;

use tester::safety::{Finding, Findings};
use tester::timeline::run_time;

use super::MAX_STATE_BYTES;
use crate::extra::evidence::ServerEvidence;
use crate::harness::Fixture;

/// A follower has delivered a snapshot up to `index` with another term than that of its last entry.
pub(super) struct WrongSnapshotTerm {
    pub leader: usize,
    pub follower: usize,
    pub index: u64,
    /// The last entry that the leader committed in `entry_term`.
    pub last_index: u64,
    pub entry_term: u64,
    pub delivered_term: u64,
    /// When the leader was cut off, and the follower reconnected.
    pub cut_at: Duration,
}

impl WrongSnapshotTerm {
    pub fn report(self, fixture: &Fixture) {
        let Self { leader, follower, index, last_index, entry_term, delivered_term, .. } = self;
        let observed = format!(
            "S{follower} has delivered a snapshot up to {index} with T{delivered_term}, but entry \
             {index} is of T{entry_term}"
        );

        let finding = Finding::new("a snapshot has the term of its last entry", observed)
            .not_safety()
            .servers([follower, leader])
            .event(
                fixture.peers.delivered_at(leader, last_index),
                leader,
                format!("S{leader} delivers entry {last_index} in T{entry_term}"),
            )
            .event(self.cut_at, follower, format!("S{follower} returns, and S{leader} is cut off"))
            .event(
                fixture.peers.delivered_at(follower, index),
                follower,
                format!("S{follower} delivers the snapshot"),
            );
        Findings::of_run().fail(finding);
    }
}

/// Fails the test because a server's saved log still has the large command at `last_index`.
pub(super) fn report_large_state(
    fixture: &Fixture,
    server: usize,
    last_index: u64,
    proposed_at: Duration,
) {
    let size = fixture.disk(server).raft_state_size();
    let applied_at = fixture.peers.delivered_at(server, last_index);
    let observed = format!(
        "S{server} has {size} bytes of saved Raft state, a second after a snapshot of its whole \
         log; the limit is {MAX_STATE_BYTES}"
    );

    let finding = Finding::new("`snapshot` discards entries on the disk too", observed)
        .not_safety()
        .servers([server])
        .event(
            proposed_at,
            server,
            format!("entry {last_index} is proposed, with {MAX_STATE_BYTES} bytes"),
        )
        .event(applied_at, server, format!("the service takes a snapshot up to {last_index}"))
        .event(run_time(), server, format!("S{server} still has {size} bytes"));
    Findings::of_run().fail(finding);
}
