//! Limits on the steps, memory and time of a check.
//!
//! A check can take exponential time, so the user bounds it with a [`Budget`]. Each partition of
//! the history gets a [`Meter`], to which the search reports its work. When the meter returns a
//! [`Limit`], the search ends and the verdict is unknown.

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
    /// [`Budget::steps`] is used up.
    Steps,
    /// [`Budget::memory`] is exceeded.
    Memory,
    /// [`Budget::stop`] returned `true`.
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
const POLL_INTERVAL: u64 = 512;

/// Counts the steps spent on one partition, and enforces its limits.
///
/// The counters are `Cell`s, because the search and the model's decision procedure reach the meter
/// through shared references.
#[derive(Clone)]
pub(crate) struct Meter<'a> {
    stop: Option<&'a (dyn Fn() -> bool + Sync)>,
    steps: Cell<u64>,
    max_steps: u64,
    /// The number of bytes that may be in use at one time.
    max_memory: usize,
    /// How many more bytes of new states the search may create, if that is limited.
    state_bytes_left: Cell<Option<usize>>,
}

impl<'a> Meter<'a> {
    /// Creates a meter for a partition on which earlier searches have already taken `spent` steps.
    pub(crate) fn new(budget: &Budget<'a>, max_memory: usize, spent: u64) -> Self {
        Meter {
            stop: budget.stop,
            steps: Cell::new(spent),
            max_steps: budget.steps.unwrap_or(u64::MAX),
            max_memory,
            state_bytes_left: Cell::new(None),
        }
    }

    /// Returns a copy that allows at most `further_steps` more. What is charged to the copy is not
    /// charged to this meter.
    pub(crate) fn with_step_limit(&self, further_steps: u64) -> Self {
        let max_steps = self.max_steps.min(self.steps().saturating_add(further_steps));
        Meter { max_steps, ..self.clone() }
    }

    /// Limits the total size of the states that the search creates, including those that it frees.
    pub(crate) fn with_copy_limit(self, bytes: usize) -> Self {
        Meter { state_bytes_left: Cell::new(Some(bytes)), ..self }
    }

    pub(crate) fn steps(&self) -> u64 {
        self.steps.get()
    }

    /// Counts steps, for a caller that checks its memory separately.
    #[inline]
    pub(crate) fn charge(&self, new_steps: u64) -> Result<(), Limit> {
        self.charge_with_memory(new_steps, || 0)
    }

    /// Counts steps, and periodically calls `memory` to get the current memory use in bytes.
    #[inline]
    pub(crate) fn charge_with_memory(
        &self,
        new_steps: u64,
        memory: impl FnOnce() -> usize,
    ) -> Result<(), Limit> {
        let before = self.steps.get();
        let steps = before.saturating_add(new_steps);
        self.steps.set(steps);
        if steps >= self.max_steps {
            return Err(Limit::Steps);
        }

        let is_poll_due = steps / POLL_INTERVAL != before / POLL_INTERVAL;
        if is_poll_due {
            self.check_memory(memory())?;
            self.poll_stop()?;
        }
        Ok(())
    }

    /// Counts the bytes of a new state. This limits the time spent on copying rather than the
    /// memory in use, so the error is [`Limit::Steps`].
    #[inline]
    pub(crate) fn count_state_bytes(&self, bytes: usize) -> Result<(), Limit> {
        if let Some(allowance) = self.state_bytes_left.get() {
            let bytes_left = allowance.checked_sub(bytes).ok_or(Limit::Steps)?;
            self.state_bytes_left.set(Some(bytes_left));
        }
        Ok(())
    }

    /// Polls [`Budget::stop`] before a step of the model, which may be slow.
    #[inline]
    pub(crate) fn poll_stop(&self) -> Result<(), Limit> {
        match self.stop {
            Some(stop) if stop() => Err(Limit::Stopped),
            _ => Ok(()),
        }
    }

    /// Fails if `bytes` exceeds the memory limit.
    #[inline]
    pub(crate) fn check_memory(&self, bytes: usize) -> Result<(), Limit> {
        if bytes > self.max_memory { Err(Limit::Memory) } else { Ok(()) }
    }
}
