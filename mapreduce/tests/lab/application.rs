//! An application that takes time, fails, and records what the workers do.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use labrt::Mutex;
use mapreduce::App;

use crate::failures::{Failure, Failures};
use crate::story::Event;
use crate::stragglers::Stragglers;

/// The application of a test.
pub struct Watched {
    pub app: Box<dyn App>,
    /// How long a call of `map` takes, in ms.
    pub map_ms: RangeInclusive<u64>,
    /// How long `reduce` takes for each of the [`SLOW`] words, in ms.
    pub reduce_ms: RangeInclusive<u64>,
    /// Whether it takes that long for all other words, too.
    pub all_are_slow: bool,
    /// The first worker that maps this file stalls until another one has begun to reduce.
    pub late_file: Option<&'static str>,
    /// The stragglers of each phase, if it has any.
    pub stragglers: [Option<Stragglers>; 2],
    /// The failures in the second phase.
    pub in_reduce: Vec<Failure>,
    /// Whether a worker stalls in the middle of the first write after `reduce` has been called.
    pub stalls_in_output: bool,
    /// The first task of each phase, if it is meant to fail.
    pub first_tasks: [Option<Mutex<FirstTask>>; 2],
    pub failures: Arc<Failures>,
    pub seen: Mutex<Seen>,
}

/// The first task of a phase. As in [`Stragglers`], the input of its first call identifies it.
pub struct FirstTask {
    pub input: Option<String>,
    /// One for each execution, the last one first.
    pub failures: Vec<Failure>,
}

/// Words that occur in every text.
pub const SLOW: [&str; 4] = ["storm", "whale", "captain", "island"];

/// What the workers have done so far.
#[derive(Default)]
pub struct Seen {
    /// By input file: how often it was given to `map`, and how often `map` has returned.
    pub maps: BTreeMap<String, (usize, usize)>,
    /// The number of keys in `reduce` calls.
    pub reduces: BTreeMap<String, usize>,
    pub running: usize,
    /// The largest number of slow calls at the same time, in each phase.
    pub most: [usize; 2],
}

impl Watched {
    fn straggle(&self, phase: usize, input: &str) {
        if let Some(delay) = self.stragglers[phase].as_ref().and_then(|it| it.delay(input)) {
            self.failures.stall(delay);
        }
    }

    fn fail_if_first_task(&self, phase: usize, input: &str) {
        let Some(first) = &self.first_tasks[phase] else { return };
        let mut first = first.lock();
        let is_first = first.input.get_or_insert_with(|| input.to_owned()) == input;
        let failure = if is_first { first.failures.pop() } else { None };
        drop(first);
        self.failures.cause(failure);
    }

    fn take_time(&self, phase: usize, time: &RangeInclusive<u64>) {
        {
            let mut seen = self.seen.lock();
            seen.running += 1;
            seen.most[phase] = seen.most[phase].max(seen.running);
        }
        labrt::sleep(Duration::from_millis(labrt::random_range(time.clone())));
        self.seen.lock().running -= 1;
    }
}

impl App for Watched {
    fn map(&self, file: &str, content: &str) -> Vec<(String, String)> {
        self.failures.story.record(Event::Maps(file.to_owned()));
        let is_first = {
            let mut seen = self.seen.lock();
            let (begun, _) = seen.maps.entry(file.to_owned()).or_default();
            *begun += 1;
            *begun == 1
        };
        if is_first && self.late_file == Some(file) {
            self.failures.story.record(Event::StallsUntilReduce);
            while self.seen.lock().reduces.is_empty() {
                labrt::sleep(Duration::from_millis(20));
            }
        }
        self.straggle(0, file);
        self.fail_if_first_task(0, file);
        self.take_time(0, &self.map_ms);
        self.failures.point();
        let pairs = self.app.map(file, content);
        self.seen.lock().maps.entry(file.to_owned()).or_default().1 += 1;
        self.failures.story.record(Event::MapReturns);
        pairs
    }

    fn reduce(&self, key: &str, values: Vec<String>) -> String {
        self.failures.story.record(Event::Reduces(key.to_owned()));
        {
            let mut seen = self.seen.lock();
            if seen.reduces.is_empty() {
                self.failures.plan(&self.in_reduce);
                if self.stalls_in_output {
                    self.failures.plan_stall_in_write();
                }
            }
            *seen.reduces.entry(key.to_owned()).or_default() += 1;
            if let Some((file, _)) = seen.maps.iter().find(|(_, (_, returned))| *returned == 0) {
                self.failures.story.fatal(format!(
                    "reduce begins before all map tasks have ended: {file} is not mapped yet"
                ));
            }
        }
        self.straggle(1, key);
        self.fail_if_first_task(1, key);
        if self.all_are_slow || SLOW.contains(&key) {
            self.take_time(1, &self.reduce_ms);
        }
        self.failures.point();
        self.app.reduce(key, values)
    }
}
