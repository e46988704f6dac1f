//! Tests beyond those of the course. Each creates a situation that the others meet only by chance.

use mapreduce::WordCount;
use tester::lab_test;

use crate::job::{Conditions, run};

/// A worker reports the last map task when another one has done it, and the first reduce tasks run.
/// No worker has the reduce task of the same number yet.
#[test]
fn a_late_report_finishes_no_other_task_1() {
    lab_test!(|| {
        let slow = Conditions { reduce_ms: 90..=100, all_are_slow: true, ..Conditions::default() };
        run("Test: late report", WordCount, Conditions { late_file: Some("text-7"), ..slow });
    });
}
