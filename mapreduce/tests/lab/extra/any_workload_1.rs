//! The seed chooses the application, the workers and the failures, and not only the timing.
//!
//! The other tests use plain words as keys and values. Here they are drawn from [`any_text`], and
//! [`run_job`] checks that the output is still that of a sequential run.

use mapreduce::App;
use tester::verdicts::require_simulator;
use tester::{any_text, lab_test};

use crate::conditions::{Conditions, PerPhase};
use crate::failures::Failure::{Crash, Stall};
use crate::job::run_job;

/// There are more pairs than keys, so that some keys have several values.
const KEY_COUNT: usize = 20;
const PAIR_COUNT: usize = 40;
const TEXT_LENGTH_MAX: usize = 6;

/// A map task stays just below the 5 s that the lab's guide allows a healthy worker.
const MAP_MS_MAX: u64 = 4800;

/// Emits one pair that names the file, and for the first file also some random pairs.
struct AnyPairs {
    /// These are drawn in advance, because `map` must return the same pairs each time.
    random_pairs: Vec<(String, String)>,
}

impl AnyPairs {
    /// A value may be any text. A key has no white space, which separates it from its result in the
    /// output.
    fn new() -> AnyPairs {
        let keys: Vec<String> = (0..KEY_COUNT)
            .map(|_| any_text(TEXT_LENGTH_MAX).replace(char::is_whitespace, ""))
            .collect();

        let mut random_pairs = Vec::new();
        for _ in 0..PAIR_COUNT {
            let key = keys[labrt::random_range(0..keys.len())].clone();
            random_pairs.push((key, any_text(TEXT_LENGTH_MAX)));
        }
        AnyPairs { random_pairs }
    }
}

impl App for AnyPairs {
    fn map(&self, file: &str, _content: &str) -> Vec<(String, String)> {
        let mut pairs = if file == "text-0" { self.random_pairs.clone() } else { Vec::new() };
        pairs.push(("files".to_owned(), format!("the file {file}")));
        pairs
    }

    /// Lists the values. The escapes of `{:?}` keep the result on one line.
    fn reduce(&self, _key: &str, mut values: Vec<String>) -> String {
        values.sort();
        format!("{values:?}")
    }
}

/// Both phases last longer than 10 s, and one task of each fails twice. Catches: intermediate files
/// in which some characters have a meaning, a timer that frees finished tasks too, and a task that
/// is handed out again only once.
#[test]
fn any_workload_1() {
    lab_test!(|| {
        require_simulator("run a job of a minute in no time");

        let any_failure = || [Crash, Stall][labrt::random_range(0..2)];
        let conditions = Conditions {
            workers: labrt::random_range(2..=4),
            map_ms: labrt::random_range(1..=MAP_MS_MAX)..=MAP_MS_MAX,
            first_task_failures: PerPhase {
                // Only two crashes force a third execution, since a stalled worker finishes.
                map: vec![Crash, Crash],
                reduce: vec![any_failure(), any_failure()],
            },
            ..Conditions::default()
        };
        run_job("Test: any workload", AnyPairs::new(), conditions);
    });
}
