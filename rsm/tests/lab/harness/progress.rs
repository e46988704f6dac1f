//! Waits for the servers' counters to reach a value, and explains the failure if they do not.
//!
//! The report blames one server. It quotes a safety rule only if the witness, which checks every
//! execution, has already seen a violation. Otherwise the run has merely made no progress.

use std::time::Duration;

use tester::safety::{Finding, Findings};

use super::{COUNTER_RULE, EXECUTION_RULE, Fixture, SERVERS};
use crate::counter::Counter;
use crate::witness::{ORDER_RULE, SNAPSHOT_RULE};

/// How many times [`Fixture::check_counter`] reads the counters. Its pauses double from 10 ms to
/// 1.28 s, so that takes about 30 s in all.
const COUNTER_CHECKS: usize = 30;

impl Fixture {
    /// Waits until the counters of at least `min_servers` servers equal `target`.
    pub fn check_counter(&self, target: u64, min_servers: usize) {
        let mut pause = Duration::from_millis(10);
        for _ in 0..COUNTER_CHECKS {
            if self.counters().iter().filter(|&&counter| counter == target).count() >= min_servers {
                return;
            }
            labrt::sleep(pause);
            if pause < Duration::from_secs(1) {
                pause *= 2;
            }
        }
        self.fail_to_reach(target, min_servers);
    }

    /// Fails the test, because fewer than `min_servers` servers have executed `target` increments.
    pub fn fail_to_reach(&self, target: u64, min_servers: usize) -> ! {
        let shortfall = Shortfall::observe(self, target);
        let observed = shortfall.describe(min_servers);
        let finding = if self.witness.has_seen_violation() {
            Finding::new(shortfall.safety_rule(), observed)
        } else {
            Finding::new(shortfall.progress_rule(), observed).not_safety()
        };

        let mut finding = finding.nodes([self.group().server_name(shortfall.blamed)]).with_tasks();
        if let Some(hint) = shortfall.hint(self) {
            finding = finding.hint(hint);
        }
        Findings::of_run().fail(finding)
    }
}

/// The counters at the moment when a test gives up waiting for them to reach `target`.
struct Shortfall {
    target: u64,
    counters: [u64; SERVERS],
    /// The server that the report is about.
    blamed: usize,
    /// Whether that server is below the target although it has received a snapshot.
    lags_after_snapshot: bool,
}

impl Shortfall {
    /// Reads the counters. Blames a server that lags after a snapshot, or else the slowest one.
    fn observe(fixture: &Fixture, target: u64) -> Shortfall {
        let counters = fixture.counters();
        let snapshot_receiver = (0..SERVERS).find(|&server| {
            counters[server] < target && fixture.group().node(server).has_received_snapshot()
        });
        let slowest = (0..SERVERS).min_by_key(|&server| counters[server]).unwrap_or_default();
        Shortfall {
            target,
            counters,
            blamed: snapshot_receiver.unwrap_or(slowest),
            lags_after_snapshot: snapshot_receiver.is_some(),
        }
    }

    fn describe(&self, min_servers: usize) -> String {
        let Shortfall { target, counters, blamed, lags_after_snapshot } = *self;
        let others: Vec<String> = (0..SERVERS)
            .filter(|&other| other != blamed)
            .map(|other| format!("S{other} has {}", counters[other]))
            .collect();
        format!(
            "S{blamed} has {}executed {} of {target} increments, while {}; the test waited for \
             {min_servers} servers to reach {target}",
            if lags_after_snapshot { "received a snapshot, but has " } else { "" },
            counters[blamed],
            others.join(" and ")
        )
    }

    fn safety_rule(&self) -> &'static str {
        if self.lags_after_snapshot { SNAPSHOT_RULE } else { ORDER_RULE }
    }

    /// If another server is ahead, the blamed one lacks requests that are known to be committed.
    fn progress_rule(&self) -> &'static str {
        let executed = self.counters[self.blamed];
        let is_another_ahead = self.counters.iter().any(|&counter| counter > executed);
        if executed < self.target && is_another_ahead { EXECUTION_RULE } else { COUNTER_RULE }
    }

    /// Recognises two common mistakes by their symptoms.
    fn hint(&self, fixture: &Fixture) -> Option<&'static str> {
        if self.lags_after_snapshot && fixture.read(self.blamed, Counter::restored_at).is_none() {
            return Some("is the machine restored from each `ApplyMsg::Snapshot`?");
        }

        let has_reached_target = |server: usize| self.counters[server] >= self.target;
        let only_leaders_execute = (0..SERVERS)
            .all(|server| has_reached_target(server) == fixture.state(server).is_leader());
        if only_leaders_execute && self.counters[self.blamed] == 0 {
            return Some("does a server execute commands whether it leads or not?");
        }
        None
    }
}
