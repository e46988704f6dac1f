//! Decides when a task is delayed ([`Pauses`]).
//!
//! The number of possible pause points until the next pause is chosen in advance, so a point
//! without a pause costs only one subtraction.

use std::collections::BTreeMap;

use rand::rngs::Xoshiro256PlusPlus;

use crate::sim::config::{Pauses, Stalls};
use crate::sim::policy::Random;

pub(super) struct Countdown {
    pauses: Pauses,
    /// `Pauses::longest` in microseconds, at least 1.
    longest: usize,
    /// The number of points until the next pause. Once it is 0, the pause goes to the next task
    /// that is allowed to pause.
    left: u64,
    rng: Random,
    /// For each task with a planned stall: the number of points until then, and the stall's length
    /// in nanoseconds.
    stalls: BTreeMap<u64, (u32, u64)>,
}

impl Countdown {
    /// Seeds its random number generator from the run's `streams`.
    pub(super) fn new(pauses: Pauses, streams: &mut Xoshiro256PlusPlus) -> Countdown {
        let rng = Random::of_run(streams);
        let stalls = BTreeMap::new();
        let mut countdown = Countdown { pauses, longest: 1, left: u64::MAX, rng, stalls };
        countdown.set(pauses);
        countdown
    }

    pub(super) fn set(&mut self, pauses: Pauses) {
        self.longest = pauses.longest.as_micros().clamp(1, u32::MAX.into()) as usize;
        (self.pauses, self.left) = (pauses, u64::MAX);
        self.restart();
    }

    /// Draws the number of points until the next pause.
    pub(super) fn restart(&mut self) {
        let one_in = self.pauses.one_in as usize;
        if one_in > 0 {
            self.left = 1 + self.rng.below(2 * one_in - 1) as u64;
        }
    }

    /// Counts a possible pause point, and returns whether a pause is due.
    #[inline]
    pub(super) fn is_due(&mut self) -> bool {
        self.left = self.left.saturating_sub(1);
        self.left == 0
    }

    /// Plans a stall of a task at its `nth` point from now on; 0 cancels it.
    pub(super) fn plan_stall(&mut self, task: u64, nth: u32, nanos: u64) {
        match nth {
            0 => self.stalls.remove(&task),
            _ => self.stalls.insert(task, (nth, nanos)),
        };
    }

    #[inline]
    pub(super) fn has_planned_stalls(&self) -> bool {
        !self.stalls.is_empty()
    }

    /// Counts a possible pause point of this task, and returns the length of its planned stall if
    /// that is due.
    #[cold]
    pub(super) fn stall_of(&mut self, task: u64) -> Option<u64> {
        let (left, _) = self.stalls.get_mut(&task)?;
        *left -= 1;
        if *left > 0 { None } else { self.stalls.remove(&task).map(|(_, nanos)| nanos) }
    }

    /// A random length for a pause, in nanoseconds. Short ones are more frequent, so the pauses of
    /// a run cover every order of magnitude from the time to take a lock to a heartbeat interval.
    pub(super) fn draw(&mut self) -> u64 {
        self.restart();
        let at_most = self.longest >> self.rng.below(6);
        1000 * (1 + self.rng.below(at_most) as u64)
    }

    /// Decides whether a task stalls. Returns the length of the stall in nanoseconds.
    pub(super) fn draw_stall(&mut self, stalls: Stalls) -> Option<u64> {
        let half = stalls.longest.as_micros() as usize / 2;
        let is_due = stalls.one_in > 0 && self.rng.below(stalls.one_in as usize) == 0;
        is_due.then(|| 1000 * (half + self.rng.below(half)) as u64)
    }
}
