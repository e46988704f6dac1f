//! Tests that handouts leave out, because they demand more than the lab's guide does, or test the
//! reports of other tests.

mod emptied_disk;
mod limits;
mod oracle;
mod reports;
mod returning;
mod transfer;
mod uptime;

use raft::Tuning;
use raft::consensus::Rules;
use tester::ClusterOptions;

use crate::harness::Fixture;
use crate::servers::Snapshots;

/// Starts servers with this tuning, whose services take no snapshots.
fn start_tuned(title: &str, servers: usize, tuning: Tuning) -> Fixture {
    Fixture::with_options(title, ClusterOptions::new(servers).tuning(tuning), Snapshots::Off)
}

/// Starts servers with pre-vote and check-quorum, whatever `LAB_RULES` selects.
fn start_with_pre_vote(title: &str, servers: usize) -> Fixture {
    let rules = Rules { pre_vote: true, check_quorum: true, recovery: false };
    start_tuned(title, servers, Tuning { rules, ..Tuning::default() })
}
