//! Limits on the steps, memory and time of a check.

use std::cell::Cell;
use std::fmt;

/// Limits for one check. The default has none.
///
/// The limits on steps and memory are deterministic: a given history always reaches them at the
/// same point, whatever the number of threads.
#[derive(Clone, Copy, Default)]
pub struct Budget<'a> {
    /// The maximum number of steps per partition. A step is one call of the model, or one
    /// configuration visited by the search.
    pub steps: Option<u64>,
    /// The approximate number of bytes that the check may use. For the heap memory of model states,
    /// it relies on [`Model::state_bytes`](crate::Model::state_bytes).
    ///
    /// With several threads, each partition first gets its share. Partitions that need more are
    /// searched again, one after the other, with the whole amount.
    pub memory: Option<usize>,
    /// Polled before each [`Model::step`](crate::Model::step) and periodically in between, so it
    /// should be fast. If it returns `true`, the check stops with the verdict unknown.
    ///
    /// This library never reads a clock. Use this function for a deadline:
    ///
    /// ```
    /// # extern crate porcupine_core as porcupine;
    /// use std::time::{Duration, Instant};
    /// let end = Instant::now() + Duration::from_secs(1);
    /// let stop = || Instant::now() >= end;
    /// let budget = porcupine::Budget { stop: Some(&stop), ..Default::default() };
    /// # let _ = budget;
    /// ```
    ///
    /// A model with long steps can call the same function and return
    /// [`Step::Interrupted`](crate::Step::Interrupted).
    pub stop: Option<&'a (dyn Fn() -> bool + Sync)>,
}

impl fmt::Debug for Budget<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Budget")
            .field("steps", &self.steps)
            .field("memory", &self.memory)
            .field("stop", &self.stop.is_some())
            .finish()
    }
}

/// The limit that ended a check without a verdict.
#[non_exhaustive]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Limit {
    Steps,
    Memory,
    Stopped,
    /// The model answered [`Step::Interrupted`](crate::Step::Interrupted).
    Interrupted,
    /// More operations are open at the same time than the search supports (4,096).
    TooManyOpen,
}

impl fmt::Display for Limit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Limit::Steps => "the step budget is used up; allow more steps",
            Limit::Memory => "the memory budget is used up; allow more memory",
            Limit::Stopped => "the time is up; allow more",
            Limit::Interrupted => "the model was interrupted",
            Limit::TooManyOpen => "more than 4096 operations are open at once",
        })
    }
}

/// The number of steps between two checks of the memory and of [`Budget::stop`].
const INTERVAL: u64 = 512;

/// Counts the steps spent on one partition, and enforces its limits.
#[derive(Clone)]
pub(crate) struct Meter<'a> {
    stop: Option<&'a (dyn Fn() -> bool + Sync)>,
    steps: Cell<u64>,
    most_steps: u64,
    memory: usize,
    /// How many more bytes of new states the search may create.
    copies_left: Cell<usize>,
}

impl<'a> Meter<'a> {
    /// Creates a meter for a partition on which earlier searches have already taken `spent` steps.
    pub(crate) fn new(budget: &Budget<'a>, memory: usize, spent: u64) -> Self {
        let most_steps = budget.steps.unwrap_or(u64::MAX);
        let copies_left = Cell::new(usize::MAX);
        Meter { stop: budget.stop, steps: Cell::new(spent), most_steps, memory, copies_left }
    }

    /// The same limits, with at most `steps` further steps and `bytes` of new states.
    pub(crate) fn with_at_most(&self, steps: u64, bytes: usize) -> Self {
        let most_steps = self.most_steps.min(self.steps().saturating_add(steps));
        Meter { most_steps, copies_left: Cell::new(bytes), ..self.clone() }
    }

    pub(crate) fn steps(&self) -> u64 {
        self.steps.get()
    }

    /// Counts steps, and periodically calls `memory` to get the current memory use in bytes.
    #[inline]
    pub(crate) fn count(&self, more: u64, memory: impl FnOnce() -> usize) -> Result<(), Limit> {
        let before = self.steps.get();
        let steps = before.saturating_add(more);
        self.steps.set(steps);
        if steps >= self.most_steps {
            return Err(Limit::Steps);
        }
        if steps / INTERVAL != before / INTERVAL {
            self.hold(memory())?;
            self.before_model()?;
        }
        Ok(())
    }

    /// Counts the bytes of a new state.
    #[inline]
    pub(crate) fn copy(&self, bytes: usize) -> Result<(), Limit> {
        if self.copies_left.get() != usize::MAX {
            self.copies_left.set(self.copies_left.get().checked_sub(bytes).ok_or(Limit::Steps)?);
        }
        Ok(())
    }

    /// Polls [`Budget::stop`] before a step of the model, which may be slow.
    #[inline]
    pub(crate) fn before_model(&self) -> Result<(), Limit> {
        match self.stop {
            Some(stop) if stop() => Err(Limit::Stopped),
            _ => Ok(()),
        }
    }

    /// Fails if `bytes` exceeds the memory limit.
    #[inline]
    pub(crate) fn hold(&self, bytes: usize) -> Result<(), Limit> {
        if bytes > self.memory { Err(Limit::Memory) } else { Ok(()) }
    }
}
