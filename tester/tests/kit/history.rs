//! The limits of a linearizability check in a simulation.

use std::time::Duration;

use runner::Stopwatch;
use tester::{Backend, Cluster, ClusterOptions, History, TestOptions, Verdict};

const SHORT: Duration = Duration::from_millis(300);
const LONG: Duration = Duration::from_secs(60);

/// A counter whose every step computes for 10 ms.
struct Slow;

impl porcupine::Model for Slow {
    type State = u64;
    type Input = ();
    type Output = ();

    fn init(&self) -> u64 {
        0
    }

    fn step(&self, count: &u64, (): &(), _: Option<&()>) -> porcupine::Step<u64> {
        let watch = Stopwatch::start();
        while watch.elapsed() < Duration::from_millis(10) {
            std::hint::spin_loop();
        }
        porcupine::Step::To(count + 1)
    }
}

/// Checks a history of consecutive operations under these limits for CPU time.
fn verdict(operations: usize, runaway: Duration, standstill: Duration) -> Verdict {
    let options = TestOptions::default().without_pauses().cpu_limits(runaway, standstill);
    let outcome = tester::run(Backend::Sim, 1, &options, move || {
        let cluster = Cluster::new(ClusterOptions::new(1), |_| Vec::new());
        let history = History::new(&cluster, Slow);
        let client = history.new_client();
        for _ in 0..operations {
            labrt::sleep(Duration::from_millis(1));
            let _ = history.record(client, (), Ok::<(), ()>);
        }
        history.check();
    });
    outcome.verdict
}

#[test]
fn a_long_check_is_not_a_runaway() {
    assert_eq!(verdict(100, SHORT, LONG), Verdict::Pass);
}

#[test]
fn a_check_that_reaches_the_standstill_limit_is_inconclusive() {
    let verdict = verdict(3000, LONG, SHORT);
    assert!(matches!(verdict, Verdict::Inconclusive(_)), "{verdict:?}");
}
