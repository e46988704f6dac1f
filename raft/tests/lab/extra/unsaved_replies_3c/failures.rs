//! The failure reports for the tests of replies that precede their save in `unsaved_replies_3c.rs`.
//!
//! A test decides that a rule is broken, and passes in what it has seen. Reporting it fails the
//! test with a [`Finding`]: the rule, a line of facts, and the timed events that led there. The
//! texts write S1 for server 1 and T2 for term 2, and times count from the start of the run.

use std::time::Duration;

use raft::Role;
use tester::safety::{Finding, Findings};

use super::HANG;
use crate::extra::evidence::{ServerEvidence, took_role_at};
use crate::harness::Fixture;

/// A leader has applied an entry that no follower can have saved.
pub(super) struct EarlyCommit {
    pub leader: usize,
    pub follower: usize,
    /// The third server, which is cut off.
    pub absent: usize,
    pub index: u64,
    /// When the follower's disk began to hang.
    pub hung_at: Duration,
    pub proposed_at: Duration,
}

impl EarlyCommit {
    pub fn report(self, fixture: &Fixture) {
        let Self { leader, follower, absent, index, .. } = self;
        let observed = format!(
            "S{leader} applied entry {index}, although S{absent} is cut off and S{follower} cannot \
             have saved it"
        );

        let rule = "a commit needs a majority, and an entry is saved before it is acknowledged";
        let finding = Finding::new(rule, observed)
            .servers([follower, leader])
            .event(self.hung_at, follower, format!("a save of S{follower} now takes {HANG:?}"))
            .event(self.proposed_at, leader, format!("S{leader} accepts entry {index}"))
            .event(
                fixture.peers.delivered_at(leader, index),
                leader,
                format!("S{leader} applies it"),
            )
            .hint("does the AppendEntries handler reply only after its save has returned?");
        Findings::of_run().fail(finding);
    }
}

/// A candidate has won with a vote that cannot have been saved.
pub(super) struct EarlyElection {
    pub candidate: usize,
    pub voter: usize,
    /// The third server, which is cut off.
    pub absent: usize,
    pub term: u64,
    /// When the voter's disk began to hang.
    pub hung_at: Duration,
}

impl EarlyElection {
    pub fn report(self, fixture: &Fixture) {
        let Self { candidate, voter, absent, term, .. } = self;
        let observed = format!(
            "S{candidate} leads T{term}, although S{absent} is cut off and S{voter} cannot have \
             saved a vote"
        );
        let elected_at = took_role_at(fixture, candidate, term, Role::Leader);

        let rule = "a leader needs a majority, and a vote is saved before a message reveals it";
        let finding = Finding::new(rule, observed)
            .servers([voter, candidate])
            .event(self.hung_at, voter, format!("a save of S{voter} now takes {HANG:?}"))
            .event(elected_at, candidate, format!("S{candidate} leads T{term}"))
            .hint("does the RequestVote handler reply only after its save has returned?");
        Findings::of_run().fail(finding);
    }
}
