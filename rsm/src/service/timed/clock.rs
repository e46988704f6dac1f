//! Log time, the replicated clock that keeps it, and the leader's stopwatch that drives that clock.
//!
//! The leader *stamps* each entry with a [`Reading`] of its [`Stopwatch`], and every server
//! advances its [`Clock`] by the difference between two stamps. A *tick* is an entry that has only
//! a stamp, so that time passes without requests.

use std::ops::{Add, Sub};
use std::time::Duration;

use labrt::Instant;
use raft::Term;
use serde::{Deserialize, Serialize};

/// The most that a stopwatch advances between two readings. The leader reads it more often than
/// this, so a longer gap means that its clock has jumped, or that it was paused and served no
/// client.
const LONGEST_STEP: Duration = Duration::from_millis(250);

/// The minimum and maximum interval between ticks while the next deadline is far away. A new leader
/// starts with the minimum, so that time passes even if no leader lasts long.
const MIN_TICK_INTERVAL: Duration = Duration::from_millis(50);
const MAX_TICK_INTERVAL: Duration = Duration::from_secs(1);

/// A point in a service's time, in nanoseconds since its first entry. All servers have the same
/// time at the same entry. It falls behind real time at each election, so you cannot use it as a
/// date.
#[derive(
    Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default, Serialize, Deserialize,
)]
pub struct LogTime(u64);

impl LogTime {
    /// The time of the first entry.
    pub const ZERO: LogTime = LogTime(0);
}

/// Saturates after 584 years.
impl Add<Duration> for LogTime {
    type Output = LogTime;

    fn add(self, duration: Duration) -> LogTime {
        LogTime(self.0.saturating_add(u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX)))
    }
}

/// Saturates at zero.
impl Sub for LogTime {
    type Output = Duration;

    fn sub(self, earlier: LogTime) -> Duration {
        Duration::from_nanos(self.0.saturating_sub(earlier.0))
    }
}

/// One reading of a leader's stopwatch.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct Reading {
    /// Identifies the stopwatch by a random number. The term would not do, because a group that is
    /// restored from a backup may reuse it.
    run: u64,
    /// The time since the stopwatch was started.
    elapsed: Duration,
}

/// Measures the time of one leader during one term.
pub(super) struct Stopwatch {
    pub(super) term: Term,
    reading: Reading,
    read_at: Instant,
}

impl Stopwatch {
    pub(super) fn start(term: Term, now: Instant) -> Stopwatch {
        let reading = Reading { run: labrt::random_u64(), elapsed: Duration::ZERO };
        Stopwatch { term, reading, read_at: now }
    }

    /// Advances the stopwatch to `now`, by at most [`LONGEST_STEP`], and returns its reading.
    pub(super) fn read(&mut self, now: Instant) -> Reading {
        self.reading.elapsed += (now - self.read_at).min(LONGEST_STEP);
        self.read_at = now;
        self.reading
    }
}

/// The replicated clock.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(super) struct Clock {
    /// Never decreases.
    now: LogTime,
    /// The stopwatch reading that corresponds to `now`.
    last: Option<Reading>,
}

impl Clock {
    pub(super) fn now(&self) -> LogTime {
        self.now
    }

    /// Whether any entry with a stamp has been executed.
    pub(super) fn has_started(&self) -> bool {
        self.last.is_some()
    }

    /// Advances the clock to the stamp of the next entry. It ignores a stamp that is older than the
    /// last, which happens when a request had to wait for an upgrade.
    pub(super) fn advance(&mut self, stamp: Reading) {
        match self.last.filter(|last| last.run == stamp.run) {
            Some(last) if stamp.elapsed <= last.elapsed => return,
            Some(last) => self.now = self.now + (stamp.elapsed - last.elapsed),
            // Readings of different stopwatches cannot be compared, so no time passes.
            None => {}
        }
        self.last = Some(stamp);
    }

    /// The time until a leader whose stopwatch shows `reading` must write a tick.
    pub(super) fn until_tick(&self, reading: Reading, deadline: LogTime) -> Duration {
        let Some(last) = self.last.filter(|last| last.run == reading.run) else {
            // Time stands still until this leader's first stamp is in the log.
            return Duration::ZERO;
        };

        // The longer this leader has lasted, the more rarely it ticks.
        let interval = (last.elapsed / 2).clamp(MIN_TICK_INTERVAL, MAX_TICK_INTERVAL);
        let next_tick = last.elapsed + interval.min(deadline - self.now);
        next_tick.saturating_sub(reading.elapsed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn millis(millis: u64) -> Duration {
        Duration::from_millis(millis)
    }

    fn reading(run: u64, at: u64) -> Reading {
        Reading { run, elapsed: millis(at) }
    }

    #[test]
    fn time_passes_only_between_stamps_of_one_run() {
        let mut clock = Clock::default();
        let stamps = [(1, 500), (1, 700), (1, 600), (1, 750), (2, 9000), (2, 9010), (1, 800)];
        let times = stamps.map(|(run, at)| {
            clock.advance(reading(run, at));
            (clock.now() - LogTime::ZERO).as_millis()
        });
        assert_eq!(times, [0, 200, 200, 250, 250, 260, 260]);
    }

    #[test]
    fn a_jump_of_the_clock_counts_as_one_step() {
        let at = |time| Instant::from_nanos(0) + millis(time);
        let mut stopwatch = Stopwatch::start(Term::default(), at(1000));
        let readings = [1100, 60_000, 60_050].map(|time| stopwatch.read(at(time)).elapsed);
        assert_eq!(readings, [100, 350, 400].map(millis));
    }

    #[test]
    fn ticks_come_at_the_deadline_and_ever_more_rarely_before() {
        let until_tick = |last, now, deadline| {
            let clock = Clock { now: LogTime::ZERO, last: Some(last) };
            clock.until_tick(now, LogTime::ZERO + millis(deadline)).as_millis()
        };

        // A new leader ticks immediately.
        assert_eq!(until_tick(reading(1, 9000), reading(2, 0), 60_000), 0);

        // 10 ms after a stamp, the interval is the minimum, half the leader's age, or the maximum.
        assert_eq!(until_tick(reading(1, 0), reading(1, 10), 60_000), 40);
        assert_eq!(until_tick(reading(1, 600), reading(1, 610), 60_000), 290);
        assert_eq!(until_tick(reading(1, 9000), reading(1, 9010), 60_000), 990);

        // A near deadline comes first.
        assert_eq!(until_tick(reading(1, 9000), reading(1, 9010), 30), 20);
    }
}
