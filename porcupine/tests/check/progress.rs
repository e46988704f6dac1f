//! The progress of a check can be read while it runs.

#![expect(clippy::disallowed_types, reason = "this crate has no simulation to block")]

use std::sync::Mutex;
use std::time::Duration;

use porcupine::details::Progress;
use porcupine::models::register::{Input, Output, Register};
use porcupine::{Budget, Operation, Options, Verdict, check_operations};

/// Two overlapping writes in each round. The values repeat, so that the check has to search.
fn history(rounds: u64) -> Vec<Operation<Input, Output>> {
    let write = |client, call, value| {
        Operation::new(client, call, Input::Write(value), call + 5, Output::Done)
    };
    let mut history = Vec::new();
    for round in 0..rounds {
        let start = 10 * round;
        history.push(write(1, start, round as i64 % 3));
        history.push(write(2, start + 1, round as i64 % 2));
    }
    history
}

/// Asserts that there is an estimate from 1 % on, and that it assumes a constant speed.
fn assert_extrapolates(progress: &Progress) {
    let elapsed = Duration::from_secs(60);
    let done = progress.fraction();
    let remaining = progress.remaining(elapsed);
    assert_eq!(remaining.is_some(), done >= 0.01);

    if let Some(remaining) = remaining {
        let expected = elapsed.as_secs_f64() * (1.0 - done) / done;
        assert!((remaining.as_secs_f64() - expected).abs() < 1e-6);
    }
}

#[test]
fn progress_grows_steadily_from_nothing_to_all() {
    let history = history(20_000);
    for threads in [1, 3] {
        let progress = Progress::new();
        assert_eq!(progress.fraction(), 0.0);

        // The check polls `stop` regularly, which is a chance to take samples.
        let samples = Mutex::new(Vec::new());
        let stop = || {
            samples.lock().unwrap().push(progress.fraction());
            // Other threads could advance the progress between the two readings of this assertion.
            if threads == 1 {
                assert_extrapolates(&progress);
            }
            false
        };
        let options = Options {
            threads,
            budget: Budget { stop: Some(&stop), ..Budget::default() },
            progress: Some(&progress),
            ..Options::default()
        };
        let report = check_operations(&Register::new(), &history, &options).unwrap();
        assert_eq!(report.verdict(), Verdict::Ok);
        assert_eq!(progress.fraction(), 1.0);

        // The progress never fell, and did not jump from the start to the end.
        let samples = samples.into_inner().unwrap();
        assert!(samples.is_sorted());
        for milestone in [0.25, 0.5, 0.75] {
            let near = |fraction: &f64| (fraction - milestone).abs() < 0.05;
            assert!(samples.iter().any(near), "nothing near {milestone}");
        }
    }
}
