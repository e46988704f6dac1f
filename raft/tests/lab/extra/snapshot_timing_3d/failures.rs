//! The failure reports for the tests of the timing of snapshots in `snapshot_timing_3d.rs`.
//!
//! A test decides that a rule is broken, and passes in what it has seen. Reporting it fails the
//! test with a [`Finding`]: the rule, a line of facts, and the timed events that led there. The
//! texts write S1 for server 1 and T2 for term 2, and times count from the start of the run.
//!
//! A test sees a new role only when it polls, so `took_role_at` supplies the earlier, exact time
//! where the simulator has recorded it.

use std::time::Duration;

use raft::Role;
use tester::safety::{Finding, Findings};
use tester::timeline::run_time;

use crate::extra::evidence::{ServerEvidence, took_role_at};
use crate::harness::Fixture;

/// A candidate has installed a snapshot from the winner of its term, without stepping down.
pub(super) struct StillCandidate {
    pub candidate: usize,
    pub winner: usize,
    pub term: u64,
    /// The end of the snapshot.
    pub last_index: u64,
    /// When the test first saw it as a candidate.
    pub ran_at: Duration,
    /// When the test opened the link between the two servers.
    pub connected_at: Duration,
}

impl StillCandidate {
    pub fn report(self, fixture: &Fixture) {
        let Self { candidate, winner, term, last_index, ran_at, .. } = self;
        let observed = format!(
            "S{candidate} has applied entry {last_index} from S{winner}, which has won T{term}, \
             and is still a candidate in that term"
        );
        let ran_at = took_role_at(fixture, candidate, term, Role::Candidate).min(ran_at);

        let finding = Finding::new("a candidate follows the leader of its term", observed)
            .not_safety()
            .servers([candidate, winner])
            .event(ran_at, candidate, format!("S{candidate} is a candidate in T{term}"))
            .event(
                self.connected_at,
                winner,
                format!("S{winner} leads, and can now reach S{candidate}"),
            )
            .event(run_time(), candidate, format!("S{candidate} is still a candidate"))
            .hint("does an InstallSnapshot of its own term end a candidacy too?");
        Findings::of_run().fail(finding);
    }
}
