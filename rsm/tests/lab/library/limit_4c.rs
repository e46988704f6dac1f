//! The library keeps the promise of [`rsm::Options::max_raft_state`], which lab 4 does not ask.

use tester::lab_test;

use crate::extra::limits_4c::check_log_at_rest;
use crate::snapshot_4c::MAX_RAFT_STATE;

/// Catches: a snapshot that is taken only beyond the limit.
#[test]
fn the_log_of_an_idle_server_is_within_its_limit_4c() {
    lab_test!(|| check_log_at_rest("Test the log of an idle server", MAX_RAFT_STATE));
}
