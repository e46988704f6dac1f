//! Lab 1 without failures.
//!
//! [`run_job`] runs your coordinator and workers on eight random texts. It checks that the output
//! is that of a sequential run, and that the workers exit after the job and not before. It returns
//! what it has observed of the calls of `map` and `reduce`, whose durations the [`Conditions`] set.

use mapreduce::{Indexer, WordCount};
use tester::lab_test;

use crate::conditions::Conditions;
use crate::job::run_job;

/// A job counts how often each word occurs in eight texts.
#[test]
fn wc_1() {
    lab_test!(|| {
        run_job("Test: word count", WordCount, Conditions::default());
    });
}

/// A job lists the texts in which each word occurs, so `map` must get the right name for each file.
#[test]
fn indexer_1() {
    lab_test!(|| {
        run_job("Test: indexer", Indexer, Conditions::default());
    });
}

/// Two workers execute two map tasks at the same time.
#[test]
fn map_parallelism_1() {
    lab_test!(|| {
        // A task takes long enough for the other worker to begin one meanwhile.
        let conditions = Conditions { workers: 2, map_ms: 900..=1000, ..Conditions::default() };
        let observed = run_job("Test: map parallelism", WordCount, conditions);
        assert_eq!(
            observed.max_parallel.map, 2,
            "the most map tasks that 2 workers execute at the same time"
        );
    });
}

/// Two workers execute two reduce tasks at the same time.
#[test]
fn reduce_parallelism_1() {
    lab_test!(|| {
        // All words are slow, because the workers decide which task gets a word.
        let conditions = Conditions {
            workers: 2,
            reduce_ms: 90..=100,
            all_keys_are_slow: true,
            ..Conditions::default()
        };
        let observed = run_job("Test: reduce parallelism", WordCount, conditions);
        if observed.max_parallel.reduce < 2 {
            tester::safety::Findings::of_run().hint(
                "does a worker that got no task ask again within a second, and does it get a \
                 reduce task while another one is running?",
            );
        }
        assert_eq!(
            observed.max_parallel.reduce, 2,
            "the most reduce tasks that 2 workers execute at the same time"
        );
    });
}

/// A worker may need some seconds for a task. No other worker gets the task meanwhile.
#[test]
fn job_count_1() {
    lab_test!(|| {
        // The tasks are slow, but stay well below the coordinator's timeout of 10 s.
        let conditions = Conditions { workers: 4, map_ms: 2000..=5000, ..Conditions::default() };
        let observed = run_job("Test: job count", WordCount, conditions);

        for (file, calls) in observed.maps {
            let times = calls.started;
            assert_eq!(times, 1, "{file} is mapped {times} times, though no worker has failed");
        }
        for (key, times) in observed.reduces {
            assert_eq!(times, 1, "{key} is reduced {times} times, though no worker has failed");
        }
    });
}

/// Some reduce tasks take longer than all others. Neither the workers without a task nor the
/// coordinator may exit before these tasks have finished.
#[test]
fn early_exit_1() {
    lab_test!(|| {
        // This duration applies to only four words, so most of the ten reduce tasks are quick.
        let conditions = Conditions { reduce_ms: 1500..=2000, ..Conditions::default() };
        run_job("Test: early exit", WordCount, conditions);
    });
}
