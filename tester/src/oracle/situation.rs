//! Tracks the faults that the nemesis has injected and that are still active, so that the oracle
//! knows when the cluster can be expected to serve clients.

use std::fmt;
use std::time::Duration;

use labrt::Instant;

use super::majorities::Majorities;

/// The faults in force, and the majorities that can serve under them.
#[derive(Debug)]
pub(crate) struct Situation {
    majorities: Majorities,
    /// The time since which clients have been able to reach the servers. `None` while they cannot.
    reachable_since: Option<Instant>,
    /// The time since which no message has been lost at random.
    lossless_since: Option<Instant>,
    faults: Vec<FaultInForce>,
    /// The time at which the oracle started, and the times at which faults began and ended.
    changes: Vec<Instant>,
}

#[derive(Debug)]
struct FaultInForce {
    /// Its position in the schedule.
    number: usize,
    since: Instant,
    name: String,
}

impl fmt::Display for FaultInForce {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let since = Duration::from_nanos(self.since.as_nanos()).as_secs_f64();
        write!(f, "{} (since {since:.1} s)", self.name)
    }
}

impl Situation {
    pub(super) fn new(servers: usize, now: Instant) -> Situation {
        Situation {
            majorities: Majorities::new(servers, now),
            reachable_since: Some(now),
            lossless_since: Some(now),
            faults: Vec::new(),
            changes: vec![now],
        }
    }

    /// Records that the fault with this position in the schedule begins now.
    pub(crate) fn begin(&mut self, number: usize, name: String) {
        let now = labrt::now();
        self.faults.push(FaultInForce { number, since: now, name });
        self.changes.push(now);
    }

    pub(crate) fn end(&mut self, number: usize) {
        self.faults.retain(|fault| fault.number != number);
        self.changes.push(labrt::now());
    }

    /// Records new conditions: whether a majority can serve, whether clients reach servers, and
    /// whether no message between servers is lost or delayed at random.
    pub(crate) fn set_health(
        &mut self,
        can_serve: impl Fn(&[usize]) -> bool,
        reachable: bool,
        lossless: bool,
    ) {
        let now = labrt::now();
        let since = |before: Option<Instant>, holds: bool| holds.then(|| before.unwrap_or(now));
        self.majorities.update(now, can_serve);
        self.reachable_since = since(self.reachable_since, reachable);
        self.lossless_since = since(self.lossless_since, lossless);
    }

    /// The majority that can serve, and since when.
    pub(super) fn serving(&self) -> Option<(Instant, Vec<usize>)> {
        let (since, servers) = self.majorities.serving()?;
        Some((since.max(self.reachable_since?), servers.to_vec()))
    }

    /// Returns the time since which nothing could have justified an election: a majority has been
    /// healthy, no message has been lost at random, and no fault has begun or ended. Returns `None`
    /// if that is not the case now.
    pub(super) fn calm_since(&self) -> Option<Instant> {
        let (healthy_since, _) = self.majorities.serving()?;
        let last_change = *self.changes.last()?;
        Some(healthy_since.max(self.lossless_since?).max(last_change))
    }

    /// The number of faults that began or ended after this moment.
    pub(super) fn changes_since(&self, moment: Instant) -> usize {
        self.changes.iter().filter(|at| **at > moment).count()
    }

    /// Lists the active faults, for a failure message.
    pub(super) fn faults_in_force(&self) -> String {
        let list: Vec<String> = self.faults.iter().map(ToString::to_string).collect();
        if list.is_empty() { "none".to_owned() } else { list.join(", ") }
    }
}
