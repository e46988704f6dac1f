//! Real time, for reports only. It never reaches a simulated task.

use std::time::Duration;

/// Measures wall-clock time.
#[derive(Clone, Copy, Debug)]
pub struct Stopwatch(std::time::Instant);

impl Stopwatch {
    /// A stopwatch that starts when it is created.
    #[expect(
        clippy::disallowed_methods,
        reason = "wall clock, shown in reports, never used by a run"
    )]
    #[must_use]
    pub fn start() -> Stopwatch {
        Stopwatch(std::time::Instant::now())
    }

    /// Wall-clock time since the start.
    #[must_use]
    pub fn elapsed(self) -> Duration {
        self.0.elapsed()
    }
}

/// CPU time of the calling OS thread. `None` if the system does not measure it.
///
/// A simulation has its own OS thread, so at the end of the run this is the cost of the run.
pub(crate) fn thread_cpu_time() -> Option<Duration> {
    cfg_select! {
        unix => nix::time::ClockId::CLOCK_THREAD_CPUTIME_ID.now().ok().map(Duration::from),
        _ => None,
    }
}
