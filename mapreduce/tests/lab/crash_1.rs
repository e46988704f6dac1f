//! Lab 1 with workers that fail.
//!
//! [`run_job`] injects the listed failures at points that the seed chooses. The job must still end
//! with the output of a sequential run, and nobody may see a half-written file.

use mapreduce::WordCount;
use tester::lab_test;

use crate::conditions::{Conditions, PerPhase};
use crate::failures::Failure::{Crash, Stall};
use crate::job::run_job;

/// Workers crash, or stall for more than ten seconds and come back late: in `map`, in `reduce`, and
/// in the middle of a write. New workers take the place of crashed ones.
#[test]
fn crash_1() {
    lab_test!(|| {
        let failures = if labrt::is_simulated() {
            PerPhase { map: vec![Crash, Stall, Crash, Stall], reduce: vec![Stall, Crash] }
        } else {
            // On threads, each failure costs ten real seconds.
            PerPhase { map: vec![Stall, Crash], reduce: vec![Crash] }
        };
        run_job("Test: crash", WordCount, Conditions { failures, ..Conditions::default() });
    });
}
