//! Tests beyond those of the course. Each creates a situation that the others meet only by chance.
//!
//! [`run_job`] runs a job with ten reduce tasks on the files `text-0` to `text-7`. It checks that
//! the output is that of a sequential run, and that no task is repeated without a reason, so most
//! tests here only set the [`Conditions`].

mod any_workload_1;

use mapreduce::{App, WordCount};
use tester::lab_test;

use crate::conditions::{Conditions, PerPhase, Phase};
use crate::failures::Failure;
use crate::job::run_job;

/// Counts the files under a single key, except for one file, which yields no pair.
struct FileCount;

impl App for FileCount {
    fn map(&self, file: &str, _content: &str) -> Vec<(String, String)> {
        if file == "text-3" { Vec::new() } else { vec![("files".to_owned(), "1".to_owned())] }
    }

    fn reduce(&self, _key: &str, values: Vec<String>) -> String {
        values.len().to_string()
    }
}

/// All reduce tasks but one get no key, and one map task has no pair. Catches: a reduce task that
/// then writes no output file, or that fails because a map task has written no intermediate file
/// for it, and a map task that returns early if it has nothing to write.
#[test]
fn a_reduce_task_without_keys_writes_its_file_1() {
    lab_test!(|| {
        run_job("Test: a single key", FileCount, Conditions::default());
    });
}

/// In each phase one worker fails, and three are idle when its task is due again. The first one
/// crashes, and the second one stalls while it writes its output. Catches: a coordinator that does
/// not restart the task's timer when it hands the task out for the second time, and temporary names
/// that differ between attempts only for map tasks.
#[test]
fn an_overdue_task_goes_to_one_worker_1() {
    lab_test!(|| {
        let conditions = Conditions {
            workers: 4,
            // The repeated task takes long enough for each idle worker to ask meanwhile.
            map_ms: 1500..=2000,
            failures: PerPhase { map: vec![Failure::Crash], reduce: Vec::new() },
            // On threads, the stall would cost ten real seconds.
            stalls_in_output: labrt::is_simulated(),
            ..Conditions::default()
        };
        let observed = run_job("Test: an overdue task", WordCount, conditions);

        for (file, calls) in observed.maps {
            let times = calls.started;
            assert!(
                times <= 2,
                "{file} is mapped {times} times, though only one worker has failed in a map task"
            );
        }
    });
}

/// A worker reports the last map task after another worker has completed it, while the first reduce
/// tasks are running. No worker has the reduce task of the same number yet.
#[test]
fn a_late_report_finishes_no_other_task_1() {
    lab_test!(|| {
        let conditions = Conditions {
            late_file: Some("text-7"),
            // The reduce tasks are slow, so that the report arrives before number 7 is handed out.
            reduce_ms: 90..=100,
            all_keys_are_slow: true,
            ..Conditions::default()
        };
        run_job("Test: late report", WordCount, conditions);
    });
}

/// Two workers report the same map task while another map task is still running. Catches: a
/// coordinator that counts reports instead of finished tasks.
#[test]
fn a_map_task_reported_twice_counts_once_1() {
    lab_test!(|| {
        // Two workers stall, and two more take over their tasks.
        let conditions =
            Conditions { workers: 4, stragglers: Some(Phase::Map), ..Conditions::default() };
        run_job("Test: two reports of a map task", WordCount, conditions);
    });
}

/// Two workers report the same reduce task while another one is still running. A coordinator that
/// counts reports ends the job too early.
#[test]
fn a_reduce_task_reported_twice_counts_once_1() {
    lab_test!(|| {
        let conditions =
            Conditions { workers: 4, stragglers: Some(Phase::Reduce), ..Conditions::default() };
        run_job("Test: two reports of a reduce task", WordCount, conditions);
    });
}
