//! Tests beyond those of the course. Each creates a situation that the others meet only by chance.

mod any_workload_1;

use mapreduce::{App, WordCount};
use tester::lab_test;

use crate::failures::Failure;
use crate::job::{Conditions, run};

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
        run("Test: a single key", FileCount, Conditions::default());
    });
}

/// In each phase one worker fails, and three are idle when its task is due again. The first one
/// crashes, and the second one stalls while it writes its output. Catches: a coordinator that does
/// not restart the task's timer when it hands the task out for the second time, and temporary names
/// that differ between attempts only for map tasks.
#[test]
fn an_overdue_task_goes_to_one_worker_1() {
    lab_test!(|| {
        let failures = [vec![Failure::Crash], Vec::new()];
        let conditions = Conditions {
            workers: 4,
            map_ms: 1500..=2000,
            failures,
            stalls_in_output: labrt::is_simulated(), // it would cost ten real seconds
            ..Conditions::default()
        };
        for (file, (times, _)) in run("Test: an overdue task", WordCount, conditions).maps {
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
        let slow = Conditions { reduce_ms: 90..=100, all_are_slow: true, ..Conditions::default() };
        run("Test: late report", WordCount, Conditions { late_file: Some("text-7"), ..slow });
    });
}

/// Two workers report the same map task while another map task is still running. Catches: a
/// coordinator that counts reports instead of finished tasks.
#[test]
fn a_map_task_reported_twice_counts_once_1() {
    lab_test!(|| {
        let conditions = Conditions { workers: 4, stragglers: [true, false], ..Default::default() };
        run("Test: two reports of a map task", WordCount, conditions);
    });
}

/// The same for reduce tasks, where that mistake ends the job too early.
#[test]
fn a_reduce_task_reported_twice_counts_once_1() {
    lab_test!(|| {
        let conditions = Conditions { workers: 4, stragglers: [false, true], ..Default::default() };
        run("Test: two reports of a reduce task", WordCount, conditions);
    });
}
