//! Time and intervals, in ticks.
//!
//! The core has no clock. Every step is given the current time, and [`Node::wake_at`] tells the
//! driver when the next step is due, so an idle server needs no polling. The randomized election
//! timeout (§5.2) is drawn from an [`Rng`] that is also passed to every step, so the same inputs
//! always give the same outputs.
//!
//! ```text
//!   0        heartbeat                 election_min        election_max
//!   ├───────────┼────────── … ──────────────┼───────────────────┤   ticks since the last heartbeat
//!   a leader sends at least this often      a follower starts an election in this range
//! ```
//!
//! [`Node::wake_at`]: crate::consensus::Node::wake_at

use std::ops::Add;
use std::time::Duration;

/// The length of one tick, the unit of all times and intervals in the core.
pub const TICK: Duration = Duration::from_millis(1);

/// A point in time, in ticks since a start that the driver chooses, such as the start of the
/// server.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Time(u64);

impl Time {
    pub const ZERO: Time = Time(0);
    /// A point that is never reached.
    pub const NEVER: Time = Time(u64::MAX);

    /// That many ticks after the start.
    pub const fn new(ticks: u64) -> Time {
        Time(ticks)
    }

    /// Ticks since the start.
    pub const fn get(self) -> u64 {
        self.0
    }

    /// Ticks from `earlier` until this time; 0 if `earlier` is later.
    pub const fn since(self, earlier: Time) -> u64 {
        self.0.saturating_sub(earlier.0)
    }
}

impl Add<u64> for Time {
    type Output = Time;

    fn add(self, ticks: u64) -> Time {
        Time(self.0.saturating_add(ticks))
    }
}

/// The source of the core's random numbers.
///
/// Any `FnMut(u64, u64) -> u64` implements it, such as
/// `|low, high| generator.random_range(low..=high)`.
pub trait Rng {
    /// Returns a uniformly distributed number in `low..=high`. The core clamps the result to that
    /// range, so a faulty generator can break liveness but not safety.
    fn roll(&mut self, low: u64, high: u64) -> u64;
}

impl<F: FnMut(u64, u64) -> u64> Rng for F {
    fn roll(&mut self, low: u64, high: u64) -> u64 {
        self(low, high)
    }
}

/// The timeouts and intervals of a group, in ticks of one millisecond. All servers of a group
/// should use the same values.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Timing {
    /// The longest that a leader goes without sending to a follower. A candidate repeats unanswered
    /// vote requests at the same interval. Default: 100.
    pub heartbeat: u64,
    /// The minimum election timeout. It must be at least twice `heartbeat`, so that one lost
    /// heartbeat does not start an election. Default: 300.
    pub election_min: u64,
    /// The maximum election timeout. It must be larger than `election_min`, because with equal
    /// timeouts the vote could split forever (§5.2). Default: 600.
    pub election_max: u64,
    /// How long a leader waits for the reply to entries before it may resend them. The timeout is
    /// checked at heartbeats, so at least one empty heartbeat goes out in between. Default: 150.
    ///
    /// A request gets one more tick for each KiB of commands in flight, which suits links of
    /// 8 Mbit/s or more. The actual timeout is at least twice the measured round-trip time, and
    /// doubles after each failed attempt, up to `election_max`, or up to `resend_max` for a request
    /// with more than 48 KiB of commands. It does not double for a request that the follower has
    /// dropped for lack of disk space.
    pub resend: u64,
    /// Like `resend`, but for snapshots, which take longer. Doubles up to `resend_max`. Default:
    /// 450.
    pub resend_snapshot: u64,
    /// The limit of the backoff for resending a snapshot or a large request. Default: 30,000.
    pub resend_max: u64,
    /// The disk counts as stuck once a save has taken this long. A leader then steps down, and
    /// other servers start no election, because they could not save their vote. Default: 3,000.
    pub disk_patience: u64,
    /// The round-trip time from which a leader pipelines: it sends new commands while earlier ones
    /// are still in flight, so that each needs only one round trip. On faster links it batches them
    /// instead. Default: 40.
    pub pipeline_above: u64,
    /// How long an idle leader waits before it announces a new commit index to its followers. Under
    /// load, the next entries carry the commit index and no extra message is needed. Default: 10.
    pub spread_commit: u64,
    /// How long a leader waits to batch reads: after one round of confirmation, the next waits up
    /// to this long for half as many reads to arrive. A round also gives the servers that it asked
    /// first this long to reply before it asks the rest. Default: 2.
    pub gather_reads: u64,
}

impl Default for Timing {
    /// Ten heartbeats a second. Elections start after 300 to 600 ms without a message from the
    /// leader.
    fn default() -> Timing {
        Timing {
            heartbeat: 100,
            election_min: 300,
            election_max: 600,
            resend: 150,
            resend_snapshot: 450,
            resend_max: 30_000,
            disk_patience: 3_000,
            pipeline_above: 40,
            spread_commit: 10,
            gather_reads: 2,
        }
    }
}

impl Timing {
    /// Checks that the heartbeat interval and the election timeouts are consistent.
    ///
    /// # Errors
    ///
    /// The first constraint that is violated. The error names the value to change.
    pub fn validate(&self) -> Result<(), TimingError> {
        if self.heartbeat == 0 {
            return Err(TimingError::NoHeartbeat);
        }
        if self.election_min < self.heartbeat.saturating_mul(2) {
            return Err(TimingError::ImpatientElection {
                election_min: self.election_min,
                heartbeat: self.heartbeat,
            });
        }
        if self.election_max <= self.election_min {
            return Err(TimingError::NoElectionRange {
                election_min: self.election_min,
                election_max: self.election_max,
            });
        }
        Ok(())
    }

    /// A random election timeout in ticks, within the configured range even if `rng` is faulty.
    pub(crate) fn draw_election_timeout(&self, rng: &mut dyn Rng) -> u64 {
        rng.roll(self.election_min, self.election_max).clamp(self.election_min, self.election_max)
    }
}

/// An inconsistency in a [`Timing`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, thiserror::Error)]
#[non_exhaustive]
pub enum TimingError {
    /// With an interval of 0 ticks, a leader would send heartbeats continuously.
    #[error("heartbeat is 0 ticks: make it at least 1")]
    NoHeartbeat,
    /// A single late heartbeat would start an election.
    #[error(
        "election_min of {election_min} ticks is below two heartbeats of {heartbeat}: raise it"
    )]
    ImpatientElection { election_min: u64, heartbeat: u64 },
    /// With equal timeouts, all servers would start elections at the same time, again and again.
    #[error(
        "election_max of {election_max} ticks is not above election_min of {election_min}: \
         raise it"
    )]
    NoElectionRange { election_min: u64, election_max: u64 },
}
