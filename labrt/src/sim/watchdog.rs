//! Watches a run from outside its OS thread.
//!
//! If a task computes forever or blocks the only OS thread, the simulation cannot notice it. So the
//! thread that called [`run`](super::run) wakes regularly. It compares the progress of the
//! simulation with the CPU time of the simulation's thread.
//!
//! ```text
//!   half of a limit is used up     the simulation begins to count source lines
//!   a limit is used up             the simulation is asked to stop, and fails at its next switch
//!   it does not stop               the run is abandoned, and its OS thread keeps running
//! ```
//!
//! A *runaway* is a task that runs for too long without a switch. In a *standstill*, tasks do
//! switch, but virtual time does not advance.
//!
//! Only Linux tells us the CPU time. Elsewhere a hang looks like a busy machine, so only the long
//! limits in wall-clock time apply, and the watchdog warns of a [`Suspicion`] in the meantime.

use std::time::Duration;

use super::config::Config;
use super::failure::FailureKind;
use super::ids::NodeId;
use super::progress::{Culprit, Progress};
use crate::threads::ThreadSample;

/// If the OS thread is blocked, a runaway is reported after this multiple of the limit in
/// wall-clock time, or after [`Config::asleep`] if that is sooner.
const RUNAWAY_ASLEEP_FACTOR: u32 = 3;
/// In any case, a runaway is reported after this multiple of the limit in wall-clock time.
const RUNAWAY_WALL_FACTOR: u32 = 30;
/// In any case, a standstill is reported after this multiple of the limit in wall-clock time.
const STANDSTILL_WALL_FACTOR: u32 = 10;

/// A thread counts as blocked if it has slept this many times as long as it has computed. Time in
/// which it has waited for a processor counts as neither, so a busy machine does not change the
/// verdict.
const BLOCKED_SLEEP_RATIO: u32 = 9;

/// How often the watchdog checks the simulation within the shortest of its limits.
const CHECKS_PER_LIMIT: u32 = 8;

/// A task is suspected after its limit in wall-clock time, or after this time if that is sooner.
const SUSPECT_TASK_AFTER: Duration = Duration::from_secs(10);
/// A whole run is suspected later than a task, because the warning about a task says more.
const SUSPECT_RUN_AFTER: Duration = Duration::from_secs(12);

/// The limits of [`Config`] that apply to the running task.
#[derive(Clone, Copy)]
struct Limits {
    runaway: Duration,
    asleep: Duration,
    standstill: Duration,
}

impl Limits {
    fn halved(self) -> Limits {
        Limits {
            runaway: self.runaway / 2,
            asleep: self.asleep / 2,
            standstill: self.standstill / 2,
        }
    }
}

/// What the thread that waits for a run should do after a check.
pub(super) enum Verdict {
    KeepWaiting,
    /// Keep waiting, but tell the user why.
    Warn(String),
    /// Give the run up, because it has ignored the request to stop.
    Abandon(Culprit),
}

/// A sign of a hang in wall-clock time, from the weakest to the strongest.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Suspicion {
    /// Virtual time passes more slowly than real time.
    SlowClock,
    Standstill,
    Runaway,
}

/// The watchdog's request that the run should stop.
struct StopRequest {
    /// What was running at the time. Other tasks run later, when the run kills them.
    culprit: Culprit,
    waited: Duration,
}

/// Compares the progress of a simulation with its limits.
pub(super) struct Watchdog<'a> {
    config: &'a Config,
    progress: &'a Progress,
    since_switch: Stopwatch,
    since_clock_step: Stopwatch,
    since_start: Stopwatch,
    stop_request: Option<StopRequest>,
    /// The strongest suspicion so far. Only a stronger one gets another warning.
    suspicion: Option<Suspicion>,
}

impl<'a> Watchdog<'a> {
    pub(super) fn new(config: &'a Config, progress: &'a Progress) -> Watchdog<'a> {
        Watchdog {
            config,
            progress,
            since_switch: Stopwatch::default(),
            since_clock_step: Stopwatch::default(),
            since_start: Stopwatch::default(),
            stop_request: None,
            suspicion: None,
        }
    }

    /// The time that the caller must let pass between two checks.
    pub(super) fn interval(&self) -> Duration {
        let Config { server_runaway, standstill, asleep, .. } = *self.config;
        let shortest_limit = server_runaway.min(standstill).min(asleep);
        (shortest_limit / CHECKS_PER_LIMIT).max(Duration::from_millis(1))
    }

    /// Checks the simulation once, and updates the request to it.
    pub(super) fn check(&mut self) -> Verdict {
        let interval = self.interval();
        if let Some(StopRequest { culprit, waited }) = &mut self.stop_request {
            *waited += interval;
            let grace_period = self.config.server_runaway / 2;
            return if *waited >= grace_period {
                Verdict::Abandon(culprit.clone())
            } else {
                Verdict::KeepWaiting
            };
        }

        // Other runs cause this wait, so it counts towards no limit.
        if self.progress.stack_share.is_waiting() {
            return Verdict::KeepWaiting;
        }

        self.update_stopwatches(interval);
        let limits = self.current_limits();
        if let Some((kind, message)) = self.find_failure(limits) {
            let culprit = self.progress.culprit();
            self.stop_request = Some(StopRequest { culprit, waited: Duration::ZERO });
            self.progress.request_stop(kind, message);
            return Verdict::KeepWaiting;
        }

        if self.find_failure(limits.halved()).is_some() {
            // If the run does fail, the counts let its report name the loop.
            self.progress.request_line_counts();
        } else {
            self.progress.cancel_line_counts();
        }

        if let Some(suspicion) = self.find_suspicion(limits)
            && Some(suspicion) > self.suspicion
        {
            self.suspicion = Some(suspicion);
            return Verdict::Warn(self.warning(suspicion, limits));
        }
        Verdict::KeepWaiting
    }

    fn update_stopwatches(&mut self, interval: Duration) {
        let sample = self.progress.sample_thread();
        self.since_switch.update(self.progress.switch_count(), sample, interval);
        self.since_clock_step.update(self.progress.virtual_nanos(), sample, interval);
        self.since_start.update(0, sample, interval); // a constant never restarts the stopwatch
    }

    fn current_limits(&self) -> Limits {
        let is_server = self.progress.running_task().is_some_and(|task| task.node != NodeId::TEST);
        let runaway = if is_server { self.config.server_runaway } else { self.config.runaway };
        Limits { runaway, asleep: self.config.asleep, standstill: self.config.standstill }
    }

    /// The kind and the message of the failure, if the run has reached one of `limits`.
    fn find_failure(&self, limits: Limits) -> Option<(FailureKind, String)> {
        let Limits { runaway, asleep, standstill } = limits;

        let task_limits = RealTime {
            cpu: runaway,
            asleep: asleep.min(runaway.saturating_mul(RUNAWAY_ASLEEP_FACTOR)),
            wall: runaway.saturating_mul(RUNAWAY_WALL_FACTOR),
        };
        if let Some(limit) = self.since_switch.reached_limit(task_limits) {
            let message = format!("a task has run without a switch for {limit}");
            return Some((FailureKind::Runaway, message));
        }

        let standstill_limits = RealTime {
            cpu: standstill,
            asleep: asleep.min(standstill),
            wall: standstill.saturating_mul(STANDSTILL_WALL_FACTOR),
        };
        if let Some(limit) = self.since_clock_step.reached_limit(standstill_limits) {
            let message = format!("virtual time has not moved for {limit}");
            return Some((FailureKind::Livelock, message));
        }

        // A task in a loop of real sleeps may be paused between them, which advances virtual time a
        // little. So the run as a whole is checked too.
        let run_limits = RealTime { cpu: Duration::MAX, asleep, wall: Duration::MAX };
        let limit = self.since_start.reached_limit(run_limits)?;
        Some((FailureKind::Livelock, format!("the run has used {limit}")))
    }

    /// The strongest sign of a hang, unless the CPU time is known and will soon settle the matter.
    fn find_suspicion(&self, limits: Limits) -> Option<Suspicion> {
        let virtual_time = Duration::from_nanos(self.progress.virtual_nanos());
        if self.since_start.cpu_at_start.is_some() {
            None
        } else if self.since_switch.elapsed.wall >= limits.runaway.min(SUSPECT_TASK_AFTER) {
            Some(Suspicion::Runaway)
        } else if self.since_clock_step.elapsed.wall >= SUSPECT_RUN_AFTER {
            Some(Suspicion::Standstill)
        } else if self.since_start.elapsed.wall >= SUSPECT_RUN_AFTER + virtual_time {
            Some(Suspicion::SlowClock)
        } else {
            None
        }
    }

    /// Says what was observed, what may have caused it, and when the run will end.
    fn warning(&self, suspicion: Suspicion, limits: Limits) -> String {
        let task = self.progress.culprit().description;
        match suspicion {
            Suspicion::Runaway => format!(
                "{task} has not yielded for {:.1?}. Likely causes are an endless loop, a lock or a \
                 sleep that is not labrt's, or a very busy machine. The run fails if this lasts \
                 {:?}.",
                self.since_switch.elapsed.wall,
                limits.runaway.saturating_mul(RUNAWAY_WALL_FACTOR)
            ),
            Suspicion::Standstill => format!(
                "virtual time has not moved for {SUSPECT_RUN_AFTER:?}, and {task} is running. \
                 Likely causes are a loop without labrt::sleep, or a very busy machine. The run \
                 fails if this lasts {:?}.",
                limits.standstill.saturating_mul(STANDSTILL_WALL_FACTOR)
            ),
            Suspicion::SlowClock => format!(
                "virtual time is {SUSPECT_RUN_AFTER:?} behind real time, and {task} is running. \
                 Likely causes are a sleep that is not labrt's, or a very busy machine. The run \
                 goes on for up to {:?} of virtual time.",
                self.config.time_limit
            ),
        }
    }
}

// ---- measuring real time ------------------------------------------------------------------------

/// An amount of real time, by each of the three measures that the watchdog has.
#[derive(Clone, Copy, Default)]
struct RealTime {
    cpu: Duration,
    wall: Duration,
    /// The part of `wall` in which the thread was found sleeping.
    asleep: Duration,
}

/// Measures for how long a value of the simulation, such as its clock, has not changed.
#[derive(Default)]
struct Stopwatch {
    value: u64,
    /// The thread's CPU time when `value` was first seen, if the system measures it.
    cpu_at_start: Option<Duration>,
    elapsed: RealTime,
}

impl Stopwatch {
    /// Adds the `interval` since the last call, or starts again if `value` has changed.
    fn update(&mut self, value: u64, sample: Option<ThreadSample>, interval: Duration) {
        let cpu = sample.map(|sample| sample.cpu);
        if value != self.value || self.cpu_at_start.is_some() != cpu.is_some() {
            *self = Stopwatch { value, cpu_at_start: cpu, elapsed: RealTime::default() };
            return;
        }

        self.elapsed.wall += interval;
        if sample.is_some_and(|sample| sample.is_asleep) {
            self.elapsed.asleep += interval;
        }
        if let (Some(cpu), Some(cpu_at_start)) = (cpu, self.cpu_at_start) {
            self.elapsed.cpu = cpu.saturating_sub(cpu_at_start);
        }
    }

    /// Describes the first of `limits` that has been reached, if any.
    fn reached_limit(&self, limits: RealTime) -> Option<String> {
        let RealTime { cpu, wall, asleep } = self.elapsed;
        if cpu >= limits.cpu {
            Some(format!("{:?} of CPU time", limits.cpu))
        } else if asleep >= limits.asleep && asleep >= BLOCKED_SLEEP_RATIO * cpu {
            Some(format!(
                "{:?}, in which its OS thread slept (a real sleep, a lock that is not labrt's, or \
                 blocking I/O)",
                limits.asleep
            ))
        } else if wall >= limits.wall {
            Some(format!("{:?} of wall-clock time", limits.wall))
        } else {
            None
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_largest_limits_do_not_overflow() {
        let config = Config::new(1).runaway(Duration::MAX).standstill(Duration::MAX);
        let progress = Progress::new();

        Watchdog::new(&config, &progress).check();
        assert!(!progress.is_stop_requested());
    }

    /// The warnings of the first 15 s, with a `step` of the simulation before each check. Unless
    /// the step attaches a thread, there is no CPU time, as on macOS.
    fn early_warnings(step: fn(&Progress)) -> Vec<String> {
        let config = Config::new(1);
        let progress = Progress::new();
        let mut watchdog = Watchdog::new(&config, &progress);

        let mut warnings = Vec::new();
        for _ in 0..15_000 / watchdog.interval().as_millis() {
            step(&progress);
            if let Verdict::Warn(warning) = watchdog.check() {
                warnings.push(warning);
            }
        }
        assert!(!progress.is_stop_requested());
        warnings
    }

    fn advance_clock(progress: &Progress, millis: u64) {
        progress.keep_alive();
        let nanos = progress.virtual_nanos() + millis * 1_000_000;
        progress.record_time(crate::sim::VirtualTime::START.plus_nanos(nanos));
    }

    #[test]
    fn without_cpu_time_each_kind_of_hang_gets_one_early_warning() {
        let assert_warns = |step: fn(&Progress), start: &str, end: &str| {
            let warnings = early_warnings(step);
            assert_eq!(warnings.len(), 1, "{warnings:?}");
            assert!(warnings[0].starts_with(start) && warnings[0].ends_with(end), "{warnings:?}");
        };
        assert_warns(|_| {}, "a timer callback has not yielded for 10.1s", "lasts 300s.");
        assert_warns(Progress::keep_alive, "virtual time has not moved for 12s", "lasts 600s.");
        assert_warns(|run| advance_clock(run, 9), "virtual time is 12s", "120s of virtual time.");
    }

    #[test]
    fn a_run_that_makes_progress_or_can_be_measured_gets_no_warning() {
        assert!(early_warnings(|run| advance_clock(run, 1000)).is_empty());
        if crate::threads::ThreadTimes::of_this_thread().is_some() {
            assert!(early_warnings(Progress::attach_to_this_thread).is_empty());
        }
    }
}
