//! Tracks the faults that the nemesis has injected and that are still active, so that the oracle
//! knows when the cluster can be expected to serve clients.

use std::time::Duration;

use labrt::Instant;

use super::majorities::Majorities;

/// The faults in force, and the majorities that can serve under them.
#[derive(Debug)]
pub(crate) struct Situation {
    majorities: Majorities,
    /// The time since which clients have been able to reach the servers. `None` while they cannot.
    reachable: Option<Instant>,
    /// The time since which no message has been lost at random.
    lossless: Option<Instant>,
    /// The number, the start time and the name of each active fault.
    faults: Vec<(usize, Instant, String)>,
    /// The times at which faults began and ended.
    changes: Vec<Instant>,
}

impl Situation {
    pub(super) fn new(servers: usize, now: Instant) -> Situation {
        Situation {
            majorities: Majorities::new(servers, now),
            reachable: Some(now),
            lossless: Some(now),
            faults: Vec::new(),
            changes: vec![now],
        }
    }

    pub(crate) fn begin(&mut self, number: usize, name: String) {
        let now = labrt::now();
        self.faults.push((number, now, name));
        self.changes.push(now);
    }

    pub(crate) fn end(&mut self, number: usize) {
        self.faults.retain(|(other, ..)| *other != number);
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
        self.reachable = since(self.reachable, reachable);
        self.lossless = since(self.lossless, lossless);
    }

    /// The majority that can serve, and since when.
    pub(super) fn serving(&self) -> Option<(Instant, Vec<usize>)> {
        let (since, servers) = self.majorities.serving()?;
        Some((since.max(self.reachable?), servers.to_vec()))
    }

    /// Returns the time since which nothing could have justified an election: a majority has been
    /// healthy, no message has been lost at random, and no fault has begun or ended. Returns `None`
    /// if that is not the case now, or if no fault has begun yet.
    pub(super) fn calm_since(&self) -> Option<Instant> {
        let (healthy, _) = self.majorities.serving()?;
        let changed = *self.changes.last()?;
        Some(healthy.max(self.lossless?).max(changed))
    }

    /// The number of faults that began or ended after this moment.
    pub(super) fn changes_since(&self, moment: Instant) -> usize {
        self.changes.iter().filter(|at| **at > moment).count()
    }

    pub(super) fn faults_in_force(&self) -> String {
        let since = |at: &Instant| Duration::from_nanos(at.as_nanos()).as_secs_f64();
        let list: Vec<String> = self
            .faults
            .iter()
            .map(|(_, begun, name)| format!("{name} (since {:.1} s)", since(begun)))
            .collect();
        if list.is_empty() { "none".to_owned() } else { list.join(", ") }
    }
}
