//! Part 4A: callers wait in a long queue at a healthy leader.

use std::time::Duration;

use tester::{fatal, lab_test};

use super::{PROGRESS_TIME, strict, wait_for_callers};
use crate::counter::Request;
use crate::harness::{Conditions, Fixture, LEADER_REPLY_RULE};

const CALLERS: usize = 100;

/// The machine's time for one request. The last caller gets its reply after about 400 ms.
const MILLIS_PER_REQUEST: u64 = 4;

/// The shortest timeout that `submit` may have.
pub const MIN_SUBMIT_TIMEOUT: Duration = Duration::from_millis(500);

/// Catches: a timeout in `submit` that is so short that a busy leader fails its callers.
#[test]
fn a_leader_answers_a_hundred_slow_requests_4a() {
    lab_test!(|| {
        let conditions = Conditions { takes_millis: MILLIS_PER_REQUEST, ..strict(None) };
        let fixture = Fixture::with("Test a hundred callers of a slow machine", conditions);
        fixture.inc(); // waits for the first election

        let leader = fixture.raft_leader();
        let callers =
            fixture.spawn(CALLERS, move |fixture| submit_without_early_error(fixture, leader));
        if !wait_for_callers(&callers) {
            fatal!("`submit` at S{leader} still waits after {} s", PROGRESS_TIME.as_secs());
        }
        fixture.finish();
    });
}

/// Submits an increment, which may fail only after a full timeout or a change of leadership.
fn submit_without_early_error(fixture: &Fixture, leader: usize) {
    let state_before = fixture.state(leader);
    let called_at = labrt::now();
    let Err(error) = fixture.submit(leader, Request::Inc) else { return };

    let waited = called_at.elapsed();
    if waited < MIN_SUBMIT_TIMEOUT
        && state_before.is_leader()
        && fixture.state(leader) == state_before
    {
        fatal!(
            "`submit` at S{leader} returns {error:?} after {:.1} ms, although S{leader} \
             has led all that time; this breaks the rule \"{LEADER_REPLY_RULE}\"\n\
             hint: does `submit` have a timeout of less than 500 ms, or give up just before its \
             reply arrives?",
            waited.as_secs_f64() * 1e3
        );
    }
}
