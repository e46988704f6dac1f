//! The names that `job` had in release 0.1.11, so that tests from then still compile.
//! Each forwards to its successor. Our tests use none of them, so you need not read this file.
#![allow(deprecated, dead_code, unused_imports, reason = "only other people's tests use these")]

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use labrpc::LinkFaults;
use mapreduce::App;

use crate::conditions::{self, PerPhase, Phase};
use crate::failures::Failure;
use crate::job::{Job, run_job};

/// Each array has the value for the map phase, and then that for the reduce phase.
#[deprecated = "use `conditions::Conditions`"]
pub struct Conditions {
    pub workers: usize,
    pub map_ms: RangeInclusive<u64>,
    pub reduce_ms: RangeInclusive<u64>,
    pub all_are_slow: bool,
    pub late_file: Option<&'static str>,
    pub stragglers: [bool; 2],
    pub failures: [Vec<Failure>; 2],
    pub first_task_failures: [Vec<Failure>; 2],
    pub stalls_in_output: bool,
    pub links: LinkFaults,
}

impl Default for Conditions {
    fn default() -> Conditions {
        let conditions::Conditions { workers, map_ms, reduce_ms, links, .. } = Default::default();
        Conditions {
            workers,
            map_ms,
            reduce_ms,
            all_are_slow: false,
            late_file: None,
            stragglers: [false; 2],
            failures: Default::default(),
            first_task_failures: Default::default(),
            stalls_in_output: false,
            links,
        }
    }
}

impl From<Conditions> for conditions::Conditions {
    fn from(old: Conditions) -> conditions::Conditions {
        let stragglers = match old.stragglers {
            [false, false] => None,
            [true, false] => Some(Phase::Map),
            [false, true] => Some(Phase::Reduce),
            [true, true] => panic!("only one phase can have stragglers: write a test for each"),
        };
        let per_phase = |[map, reduce]: [Vec<Failure>; 2]| PerPhase { map, reduce };

        conditions::Conditions {
            workers: old.workers,
            links: old.links,
            map_ms: old.map_ms,
            reduce_ms: old.reduce_ms,
            all_keys_are_slow: old.all_are_slow,
            failures: per_phase(old.failures),
            first_task_failures: per_phase(old.first_task_failures),
            late_file: old.late_file,
            stragglers,
            stalls_in_output: old.stalls_in_output,
        }
    }
}

#[deprecated = "use `Observations`"]
#[derive(Default)]
pub struct Seen {
    /// For each file, how many calls of `map` have started, and how many have returned.
    pub maps: BTreeMap<String, (usize, usize)>,
    pub reduces: BTreeMap<String, usize>,
    /// The largest number of slow calls at the same time, in each phase.
    pub most: [usize; 2],
}

#[deprecated = "use `run_job`"]
pub fn run(title: &str, app: impl App + 'static, conditions: Conditions) -> Seen {
    let observed = run_job(title, app, conditions.into());
    let maps =
        observed.maps.into_iter().map(|(file, calls)| (file, (calls.started, calls.returned)));
    Seen {
        maps: maps.collect(),
        reduces: observed.reduces,
        most: [observed.max_parallel.map, observed.max_parallel.reduce],
    }
}

impl Job {
    #[deprecated = "use `stop_coordinator`"]
    pub fn end_coordinator(&mut self) {
        self.stop_coordinator();
    }
}
