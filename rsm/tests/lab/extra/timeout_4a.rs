//! Part 4A: callers wait in a long queue at a healthy leader.

use std::time::Duration;

use tester::{fatal, lab_test};

use super::{PROGRESS_TIME, strict, within};
use crate::counter::Request;
use crate::harness::{Conditions, Fixture, LEADER_REPLIES};

const CALLERS: usize = 100;

/// The shortest timeout that `submit` may have.
pub const LEAST_LIMIT: Duration = Duration::from_millis(500);

/// The last of the callers gets its reply after about 400 ms.
#[test]
fn a_leader_answers_a_hundred_slow_requests_4a() {
    lab_test!(|| {
        let conditions = Conditions { takes_millis: 4, ..strict(None) };
        let f = Fixture::with("Test a hundred callers of a slow machine", conditions);
        f.inc();
        let leader = f.raft_leader();
        let callers = f.spawn(CALLERS, move |f| {
            let state = || f.state(leader);
            let (before, begun) = (state(), labrt::now());
            let Err(error) = f.submit(leader, Request::Inc) else { return };
            let waited = begun.elapsed();
            if waited < LEAST_LIMIT && before.is_leader() && state() == before {
                fatal!(
                    "`submit` at S{leader} returns {error:?} after {:.1} ms, although S{leader} \
                     has led all that time; this breaks the rule \"{LEADER_REPLIES}\"\n\
                     hint: does `submit` have a timeout of less than 500 ms?",
                    waited.as_secs_f64() * 1e3
                );
            }
        });
        if !within(PROGRESS_TIME, || callers.iter().all(|caller| caller.is_finished())) {
            fatal!("`submit` at S{leader} still waits after {} s", PROGRESS_TIME.as_secs());
        }
        f.finish();
    });
}
