//! The conditions under which a test runs its job: how many workers there are, how long their tasks
//! take, and what goes wrong. A test sets the few that it cares about, and the defaults describe a
//! quick job without failures.

use std::ops::{Index, IndexMut, RangeInclusive};

use labrpc::LinkFaults;

use crate::failures::Failure;

/// The conditions of a job. Each list of failures is a stack, so its last element happens first.
pub struct Conditions {
    /// The number of workers. One that crashes is replaced.
    pub workers: usize,
    /// The faults of the links between workers and coordinator.
    pub links: LinkFaults,

    /// How long a call of `map` takes, in ms.
    pub map_ms: RangeInclusive<u64>,
    /// How long `reduce` takes for each of the [slow words](crate::texts::SLOW_WORDS), in ms.
    pub reduce_ms: RangeInclusive<u64>,
    /// Whether `reduce` takes that long for all other keys, too.
    pub all_keys_are_slow: bool,

    /// Failures that happen at random points, once their phase has begun.
    pub failures: PerPhase<Vec<Failure>>,
    /// The failures of the first task of each phase, one for each of its executions.
    pub first_task_failures: PerPhase<Vec<Failure>>,
    /// The first worker that maps this file stalls until another one has begun to reduce.
    pub late_file: Option<&'static str>,
    /// The phase in which one task is reported twice while another is still running. See
    /// [`crate::stragglers`] for the timing.
    pub stragglers: Option<Phase>,
    /// Whether a worker stalls in the middle of the first write after `reduce` has been called.
    pub stalls_in_output: bool,
}

impl Default for Conditions {
    fn default() -> Conditions {
        Conditions {
            workers: 3,
            links: LinkFaults::default(),
            map_ms: 1..=100,
            reduce_ms: 1..=20,
            all_keys_are_slow: false,
            failures: PerPhase::default(),
            first_task_failures: PerPhase::default(),
            late_file: None,
            stragglers: None,
            stalls_in_output: false,
        }
    }
}

/// A phase of a job. The reduce phase begins when all map tasks are done.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Phase {
    Map,
    Reduce,
}

/// One value for each phase. It can be indexed with a [`Phase`].
#[derive(Default)]
pub struct PerPhase<T> {
    pub map: T,
    pub reduce: T,
}

impl<T> Index<Phase> for PerPhase<T> {
    type Output = T;

    fn index(&self, phase: Phase) -> &T {
        match phase {
            Phase::Map => &self.map,
            Phase::Reduce => &self.reduce,
        }
    }
}

impl<T> IndexMut<Phase> for PerPhase<T> {
    fn index_mut(&mut self, phase: Phase) -> &mut T {
        match phase {
            Phase::Map => &mut self.map,
            Phase::Reduce => &mut self.reduce,
        }
    }
}
