//! The options that a test passes to [`lab_test!`](crate::lab_test!), such as
//! `TestOptions::default().seed(7).without_pauses()`.
//!
//! They are chosen by the author of the test. Whoever runs it chooses the
//! [`Settings`](crate::Settings), including the back end: the deterministic simulation or OS
//! threads. An option that belongs to one back end has no effect on the other.

use std::sync::Arc;
use std::time::Duration;

/// The default limit for the time of a run: the course's limit for a test.
pub const TIME_LIMIT: Duration = Duration::from_secs(120);

/// What a test chooses for its own runs: their seed, their limits and their input.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct TestOptions {
    /// The seed if the environment sets none. Default: 1.
    pub seed: u64,
    /// The longest time that a run may take. In the simulation this is virtual time. Default:
    /// [`TIME_LIMIT`].
    pub time_limit: Duration,
    /// On threads: the run hangs if a task waits this long for one lock, or if no task makes
    /// progress for this long. Default: 60 s.
    pub hang_after: Duration,
    /// In the simulation: the CPU time that a task may use without a switch. Default: labrt's.
    pub runaway: Option<Duration>,
    /// In the simulation: the CPU time that a run may use while virtual time stands still. Default:
    /// labrt's.
    pub standstill: Option<Duration>,
    /// In the simulation: how often tasks of servers and clients are delayed. Default:
    /// [`Pauses::LABS`](labrt::sim::Pauses::LABS).
    pub pauses: labrt::sim::Pauses,
    /// The input of a run besides its seed. See `runner::Run::input`.
    pub input: Option<Arc<str>>,
    /// See [`one_run_at_a_time`](TestOptions::one_run_at_a_time).
    pub(crate) is_serial: bool,
    /// See [`lenient`](TestOptions::lenient).
    pub(crate) is_lenient: bool,
    /// See [`fine`](TestOptions::fine).
    pub(crate) is_fine: bool,
    /// In the simulation: the time at which a report cuts its repetition of a stuck run short.
    pub(crate) stops_at: Option<Duration>,
}

impl Default for TestOptions {
    fn default() -> TestOptions {
        TestOptions {
            seed: 1,
            time_limit: TIME_LIMIT,
            hang_after: Duration::from_secs(60),
            runaway: None,
            standstill: None,
            pauses: labrt::sim::Pauses::LABS,
            input: None,
            is_serial: false,
            is_lenient: false,
            is_fine: false,
            stops_at: None,
        }
    }
}

impl TestOptions {
    /// Sets the seed that is used unless `LAB_SEED` names another.
    #[must_use]
    pub fn seed(mut self, seed: u64) -> TestOptions {
        self.seed = seed;
        self
    }

    /// Sets the longest time that a run may take, on its own clock.
    #[must_use]
    pub fn time_limit(mut self, limit: Duration) -> TestOptions {
        self.time_limit = limit;
        self
    }

    /// Sets the time after which a test on threads counts as hanging.
    #[must_use]
    pub fn hang_after(mut self, timeout: Duration) -> TestOptions {
        self.hang_after = timeout;
        self
    }

    /// Sets the limits for [CPU time](labrt::sim::Config::runaway) in the simulation.
    #[must_use]
    pub fn cpu_limits(mut self, runaway: Duration, standstill: Duration) -> TestOptions {
        self.runaway = Some(runaway);
        self.standstill = Some(standstill);
        self
    }

    /// Turns off [pauses](labrt::sim::Pauses) in the simulation. Use this for tests that
    /// measure speed.
    #[must_use]
    pub fn without_pauses(mut self) -> TestOptions {
        self.pauses = labrt::sim::Pauses::NONE;
        self
    }

    /// Makes the runs of several seeds follow one another. Use this for a test that measures
    /// something of the whole process, such as its memory. A lock inside the test would not do,
    /// because the simulator would report a run that waits for it as hanging.
    #[must_use]
    pub fn one_run_at_a_time(mut self) -> TestOptions {
        self.is_serial = true;
        self
    }

    /// Treats the test like one that came with a handout, which [tolerates](crate::Run::tolerates)
    /// some broken rules.
    #[doc(hidden)] // for our own tests
    #[must_use]
    pub fn lenient(mut self) -> TestOptions {
        self.is_lenient = true;
        self
    }

    /// Runs the simulation in [labrt's fine mode](labrt::fine), as `LAB_FINE=1` does for all tests.
    #[doc(hidden)] // for the library's own tests
    #[must_use]
    pub fn fine(mut self) -> TestOptions {
        self.is_fine = true;
        self
    }

    /// Sets the input of the test, and the seed that belongs to it.
    #[must_use]
    pub fn input(mut self, seed: u64, input: impl Into<Arc<str>>) -> TestOptions {
        self.seed = seed;
        self.input = Some(input.into());
        self
    }
}
