//! Tests *sweeps*, which run one body under many seeds. The helper `settings` parses `LAB_*`
//! variables without touching the environment.

use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use runner::{Backend, Judgement, TestId, TestOptions};

use super::settings::settings;

fn simulate(seed: u64, body: impl Fn() + Clone + Send + Sync + 'static) -> runner::Outcome {
    runner::run(Backend::Sim, seed, &TestOptions::default(), body)
}

/// Judges `body` as the test `name`, under each of these seeds.
fn sweep(
    name: &str,
    seeds: RangeInclusive<u64>,
    body: impl Fn() + Clone + Send + Sync + 'static,
) -> Judgement {
    let first = seeds.start().to_string();
    let count = seeds.count().to_string();
    let settings = settings(&[("LAB_SEED", &first), ("LAB_SEEDS", &count)]).unwrap();
    runner::judge(&TestId::new(name, "runner"), &TestOptions::default(), &settings, body)
}

#[test]
fn a_sweep_runs_every_seed_once() {
    let seeds: Arc<parking_lot::Mutex<Vec<Option<u64>>>> = Arc::default();
    let judgement = sweep("some_test", 10..=15, {
        let seeds = Arc::clone(&seeds);
        move || {
            let run = runner::current();
            seeds.lock().push(run.seed());
            run.add_traffic(100, 1);
            labrt::sleep(Duration::from_secs(3));
        }
    });

    // Each of the six runs adds 100 RPCs and 3 s.
    assert!(judgement.passed);
    assert_eq!((judgement.runs, judgement.rpcs), (6, 600));
    assert_eq!(judgement.time, Duration::from_secs(18));

    let mut seeds = std::mem::take(&mut *seeds.lock());
    seeds.sort_unstable();
    assert_eq!(seeds, (10..=15).map(Some).collect::<Vec<_>>());

    let text = judgement.text;
    assert!(text.starts_with("some_test: 6 seeds, 6 passed; 600 RPCs, 18.0s virtual, "), "{text}");
    assert_eq!(text.lines().count(), 1);
}

#[test]
fn a_sweep_can_make_one_run_at_a_time() {
    let alone = Arc::new(parking_lot::Mutex::new(()));
    let settings = settings(&[("LAB_SEEDS", "8")]).unwrap();
    let options = TestOptions::default().one_run_at_a_time();
    let judgement =
        runner::judge(&TestId::new("alone", "runner"), &options, &settings, move || {
            let _alone = alone.try_lock().expect("another run is in progress");
            // Take enough real time that parallel runs would overlap.
            for _ in 0..50_000 {
                labrt::sleep(Duration::from_millis(1));
            }
        });
    assert!(judgement.passed, "{}", judgement.text);
}

#[test]
fn a_sweep_names_the_seeds_that_fail() {
    let body = || {
        // The seed decides: some seeds fail, and always the same ones.
        if labrt::random_range(0..4_u32) == 0 {
            panic!("bad luck");
        }
    };
    // Find the failing seeds one by one, to compare the sweep with them.
    let failing: Vec<u64> =
        (1..=12).filter(|&seed| !simulate(seed, body).verdict.is_pass()).collect();
    assert!(failing.len() > 2 && failing.len() < 12, "{failing:?}");

    let judgement = sweep("unlucky_test", 1..=12, body);
    assert!(!judgement.passed);

    // They all have one cause, so only the first is described.
    let lines: Vec<&str> = judgement.text.lines().collect();
    let first = failing[0];
    let others = runner::some_of(&failing[1..]);
    assert!(lines[0].starts_with(&format!("unlucky_test seed {first}: fail: bad luck at ")));
    assert_eq!(lines[1], format!("unlucky_test: {others} fail like seed {first}"));
    assert!(lines[2].contains(&format!("{} FAILED", failing.len())), "{lines:?}");
    let last = format!("repeat with: LAB_SEED={} cargo test -p runner unlucky_test", failing[0]);
    assert_eq!(*lines.last().unwrap(), last);
}

/// Runs that are in progress on other cores still finish, so each may add one more.
#[test]
fn a_sweep_ends_after_twenty_failures() {
    let judgement = sweep("hopeless_test", 1..=1000, || panic!("always"));
    let cores = std::thread::available_parallelism().map_or(1, usize::from) as u64;
    assert!((20..20 + cores).contains(&judgement.runs), "{}", judgement.runs);

    let notice = format!("hopeless_test: stopped after {} failures", judgement.runs);
    assert!(judgement.text.contains(&notice), "{}", judgement.text);
}

/// This holds for a single run, where `LAB_SEEDS` is empty, and for a sweep.
#[test]
fn a_summary_that_cannot_be_written_fails_the_test() {
    for seeds in ["", "2"] {
        let variables = [("LAB_SUMMARY", "/nonexistent/summary.jsonl"), ("LAB_SEEDS", seeds)];
        let settings = settings(&variables).unwrap();
        let test = TestId::new("silent", "runner");
        let judgement = runner::judge(&test, &TestOptions::default(), &settings, || {});
        assert!(!judgement.passed);
        let start = "FAIL LAB_SUMMARY=/nonexistent/summary.jsonl: ";
        assert!(judgement.text.starts_with(start), "{}", judgement.text);
    }
}
