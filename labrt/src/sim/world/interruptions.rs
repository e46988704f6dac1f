//! Decides what happens to a task at a point of the [fine mode](crate::fine).
//!
//! A *yield* alone finds little, because it reaches only the tasks that are ready at the same
//! virtual instant. A *stall* lets timers, messages and other stalled tasks get in between too.
//!
//! Stalls are rationed by source line: after one, its line has no other for a while. So a line that
//! runs once, such as one that stops a server, is likely to stall, and a line that runs a million
//! times does not bring the run to a halt.

use std::collections::BTreeMap;

use super::World;
use super::clock::VirtualTime;
use crate::line::Line;
use crate::sim::choices::{Random, master_rng};
use crate::sim::ids::ROOT_TASK;

const NANOS_PER_MICRO: u64 = 1000;
const NANOS_PER_MILLI: u64 = 1_000_000;

/// The odds of a yield, as "one in this many". Some races need a task to be interrupted twice in a
/// row, and others need its rival to get far, so a run draws one of these from time to time.
const YIELD_ODDS: [usize; 5] = [1, 2, 4, 16, 64];

/// For how long the odds of a yield stay the same.
const ODDS_PERIOD_NANOS: u64 = 500 * NANOS_PER_MILLI;

/// The time after a stall for which its line has no other. Each run draws one of these.
const RATION_MILLIS: [usize; 3] = [500, 2000, 8000];

/// A line whose ration is available stalls at one in this many visits.
const STALL_ONE_IN: usize = 3;

/// The longest stall. The limit for each one is halved up to [`MAX_HALVINGS`] times.
const MAX_STALL_MICROS: usize = 30_000;
const MAX_HALVINGS: usize = 8;

/// How a task is interrupted.
pub(in crate::sim) enum Interruption {
    Yield,
    Stall { nanos: u64 },
}

/// The choices of the fine mode. They have a generator of their own.
pub(in crate::sim) struct Interruptions {
    folders: &'static [&'static str],
    rng: Random,
    yield_one_in: usize,
    new_odds_at: VirtualTime,
    ration_millis: usize,
    /// The time from which each visited line may stall, or `None` if it is not in `folders`.
    next_stalls: BTreeMap<LineKey, Option<VirtualTime>>,
}

/// A source location, in an order that seldom has to compare the names of files.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct LineKey {
    line: u32,
    column: u32,
    file: &'static str,
}

impl Interruptions {
    /// `None` if there are no `folders`, which turns the mode off.
    pub(super) fn new(folders: &'static [&'static str], seed: u64) -> Option<Box<Interruptions>> {
        if folders.is_empty() {
            return None;
        }

        let mut rng = Random::from_master(&mut master_rng(!seed));
        let ration_millis = RATION_MILLIS[rng.below(RATION_MILLIS.len())];
        Some(Box::new(Interruptions {
            folders,
            rng,
            yield_one_in: 1,
            new_odds_at: VirtualTime::START,
            ration_millis,
            next_stalls: BTreeMap::new(),
        }))
    }

    fn covers(&self, at: Line) -> bool {
        self.folders.iter().any(|folder| at.file().contains(folder))
    }

    fn draw(&mut self, at: Line, now: VirtualTime, may_stall: bool) -> Option<Interruption> {
        let key = LineKey { line: at.line(), column: at.column(), file: at.file() };
        let next_stall = match self.next_stalls.get(&key) {
            Some(next_stall) => *next_stall,
            None => {
                let first_stall = self.covers(at).then(|| self.draw_first_stall(now));
                self.next_stalls.insert(key, first_stall);
                first_stall
            }
        }?;

        if may_stall && next_stall <= now && self.rng.below(STALL_ONE_IN) == 0 {
            let ration_nanos = self.ration_millis as u64 * NANOS_PER_MILLI;
            self.next_stalls.insert(key, Some(now.plus_nanos(ration_nanos)));
            return Some(Interruption::Stall { nanos: self.draw_stall_nanos() });
        }
        self.draw_yield(now).then_some(Interruption::Yield)
    }

    /// When a line that is visited for the first time may stall. Half of them have to wait, or all
    /// lines would stall at the start of the run.
    fn draw_first_stall(&mut self, now: VirtualTime) -> VirtualTime {
        let millis = self.rng.below(2 * self.ration_millis).saturating_sub(self.ration_millis);
        now.plus_nanos(millis as u64 * NANOS_PER_MILLI)
    }

    fn draw_stall_nanos(&mut self) -> u64 {
        let max_micros = MAX_STALL_MICROS >> self.rng.below(MAX_HALVINGS + 1);
        NANOS_PER_MICRO * (1 + self.rng.below(max_micros) as u64)
    }

    fn draw_yield(&mut self, now: VirtualTime) -> bool {
        if now >= self.new_odds_at {
            self.yield_one_in = YIELD_ODDS[self.rng.below(YIELD_ODDS.len())];
            self.new_odds_at = now.plus_nanos(ODDS_PERIOD_NANOS);
        }
        self.rng.below(self.yield_one_in) == 0
    }
}

impl World {
    /// Decides whether the running task is interrupted at the line `at`. As with the usual pauses,
    /// the test's own task and exempt tasks never stall, nor does any task while pauses are off.
    #[cold]
    pub(in crate::sim) fn draw_interruption(&mut self, at: Line) -> Option<Interruption> {
        let task = self.tasks.expect_running();
        let is_exempt = task.number == ROOT_TASK || task.is_exempt_from_stalls;
        let may_stall = self.delays.has_pauses() && !is_exempt;

        let interruption = self.interruptions.as_mut()?.draw(at, self.now, may_stall)?;
        if let Interruption::Yield = interruption {
            if self.ready.is_empty() {
                return None;
            }
            // The limit for a livelock is meant for the usual switch points.
            self.switches_since_clock_step = self.switches_since_clock_step.saturating_sub(1);
        }
        Some(interruption)
    }

    /// Whether a timer callback's `try_lock` at this line fails although the lock is free. A
    /// callback cannot be interrupted, so half of them are made to leave their work to a task.
    pub(in crate::sim) fn draw_contention(&mut self, at: Line) -> bool {
        let Some(interruptions) = &mut self.interruptions else { return false };
        interruptions.covers(at) && interruptions.rng.below(2) == 0
    }
}
