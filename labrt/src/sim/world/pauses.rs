//! Decides when a task is delayed, as an operating system may delay any thread.
//!
//! A task can be delayed at a *pause point*: before a lock or a send, and around I/O. There are
//! three kinds of delay, which are tried in this order:
//!
//! 1. a long random stall, for the tasks of chosen source files ([`Stalls`]);
//! 2. a stall that the task has planned for itself ([`stall_task`](crate::sim::stall_task));
//! 3. a short random pause ([`Pauses`]).
//!
//! The number of points until the next short pause is drawn in advance, so a point without a pause
//! costs only one subtraction.

use std::collections::BTreeMap;
use std::time::Duration;

use rand::rngs::Xoshiro256PlusPlus;

use super::World;
use super::clock::NORMAL_RATE;
use crate::line::Line;
use crate::sim::choices::Random;
use crate::sim::config::{Pauses, Stalls};
use crate::sim::ids::{ROOT_TASK, TaskNumber};
use crate::time::saturating_nanos;

const NANOS_PER_MICRO: u64 = 1000;

/// The limit for each pause is [`Pauses::longest`], halved up to this many times.
const MAX_HALVINGS: usize = 5;

/// A countdown that no run is long enough to finish. It is used while pauses are off.
const NEVER: u64 = u64::MAX;

impl World {
    /// Sets the pauses from now on. `None` restores those of the configuration.
    pub(crate) fn set_pauses(&mut self, pauses: Option<Pauses>) {
        self.delays.set_pauses(pauses.unwrap_or(self.config.pauses));
    }

    /// Plans a stall of the running task at its `nth` pause point from now on; 0 cancels it.
    pub(crate) fn stall_task(&mut self, nth: u32, time: Duration) {
        let task = self.tasks.expect_running().number;
        if nth == 0 {
            self.delays.planned_stalls.remove(&task);
        } else {
            let stall = PlannedStall { points_left: nth, nanos: saturating_nanos(time) };
            self.delays.planned_stalls.insert(task, stall);
        }
    }

    /// Sets the stall before each read of a snapshot; zero ends it.
    pub(crate) fn stall_snapshot_reads(&mut self, time: Duration) {
        self.delays.snapshot_read_nanos = saturating_nanos(time);
    }

    /// For how many nanoseconds the running task stalls before it reads a snapshot, if at all.
    pub(in crate::sim) fn snapshot_read_stall(&mut self) -> Option<u64> {
        let nanos = self.delays.snapshot_read_nanos;
        (nanos > 0 && self.may_delay()).then_some(nanos)
    }

    /// Counts a pause point of the running task. If the task is to be delayed there, returns for
    /// how many nanoseconds on its own clock.
    #[inline]
    pub(in crate::sim) fn draw_delay(&mut self, at: Line) -> Option<u64> {
        // This runs at every lock, so each kind of delay is ruled out by a cheap check first.
        if self.stalls.is_some()
            && let Some(nanos) = self.draw_stall_at(at)
        {
            return Some(nanos);
        }
        if !self.delays.planned_stalls.is_empty()
            && let Some(nanos) = self.take_planned_stall()
        {
            return Some(nanos);
        }
        let is_pause_due = self.delays.count_down_to_pause();
        if is_pause_due { self.take_due_pause() } else { None }
    }

    /// Decides whether the running task [stalls](Stalls) at this line, and for how many
    /// nanoseconds.
    #[cold]
    fn draw_stall_at(&mut self, at: Line) -> Option<u64> {
        let stalls = self.stalls?;
        let lines = [at, self.tasks.expect_running().spawned];
        let is_targeted = lines.iter().any(|line| line.file().contains(stalls.folder));
        if !is_targeted || !self.may_delay() {
            return None;
        }
        self.delays.draw_stall_nanos(stalls)
    }

    /// Counts this point towards the running task's planned stall, unless the task holds a lock.
    /// Returns the nanoseconds of the stall if it is due.
    #[cold]
    fn take_planned_stall(&mut self) -> Option<u64> {
        if self.running_task_holds_lock() {
            return None;
        }
        self.delays.count_down_to_stall(self.tasks.expect_running().number)
    }

    /// Gives the pause that is due to the running task if possible, and returns its nanoseconds.
    fn take_due_pause(&mut self) -> Option<u64> {
        if self.tasks.expect_running().is_exempt_from_stalls {
            // Discard the pause. If it went to the next task, an exempt task that polls would make
            // all others pause far more often than the configuration says.
            self.delays.restart_countdown();
            return None;
        }
        if !self.may_delay() {
            return None; // the pause stays due, for the next point of any task
        }

        // The pause is measured on the node's clock, so scale it to last equally long in virtual
        // time.
        let rate = self.current_clock().map_or(NORMAL_RATE, |clock| clock.rate);
        self.delays.restart_countdown();
        let nanos = u128::from(self.delays.draw_pause_nanos());
        let local_nanos = nanos * u128::from(rate) / u128::from(NORMAL_RATE);
        Some(u64::try_from(local_nanos).unwrap_or(u64::MAX))
    }

    /// Whether the running task may be delayed at random: it is neither the test itself nor exempt,
    /// and it holds no lock.
    fn may_delay(&mut self) -> bool {
        let holds_lock = self.running_task_holds_lock();
        let task = self.tasks.expect_running();
        task.number != ROOT_TASK && !task.is_exempt_from_stalls && !holds_lock
    }

    fn running_task_holds_lock(&self) -> bool {
        self.tasks.running_slot.is_some_and(|slot| self.tasks.holds_lock(slot))
    }
}

/// The countdowns to the coming delays, and the generator from which they are drawn.
pub(super) struct Delays {
    /// [`Pauses::one_in`], which is 0 while pauses are off.
    pause_one_in: usize,
    /// [`Pauses::longest`], but at least 1.
    max_pause_micros: usize,
    /// Once this is 0, the pause goes to the next task that may be delayed.
    points_until_pause: u64,
    planned_stalls: BTreeMap<TaskNumber, PlannedStall>,
    /// The stall before a read of a snapshot, which is no pause point. Usually 0.
    snapshot_read_nanos: u64,
    rng: Random,
}

/// The one delay that a task has asked for.
struct PlannedStall {
    /// The pause point at which the task stalls, where 1 is its next one.
    points_left: u32,
    nanos: u64,
}

impl Delays {
    pub(super) fn new(pauses: Pauses, master_rng: &mut Xoshiro256PlusPlus) -> Delays {
        let mut delays = Delays {
            pause_one_in: 0,
            max_pause_micros: 1,
            points_until_pause: NEVER,
            planned_stalls: BTreeMap::new(),
            snapshot_read_nanos: 0,
            rng: Random::from_master(master_rng),
        };
        delays.set_pauses(pauses);
        delays
    }

    fn set_pauses(&mut self, pauses: Pauses) {
        self.pause_one_in = pauses.one_in as usize;
        self.max_pause_micros = pauses.longest.as_micros().clamp(1, u32::MAX.into()) as usize;
        self.points_until_pause = NEVER;
        self.restart_countdown();
    }

    pub(super) fn has_pauses(&self) -> bool {
        self.pause_one_in > 0
    }

    /// Draws the number of points until the next pause, from a range whose mean is `pause_one_in`.
    /// The generator's range limits that mean to 2^31.
    fn restart_countdown(&mut self) {
        if self.pause_one_in > 0 {
            let max_points = (2 * self.pause_one_in - 1).min(Random::MAX_COUNT);
            self.points_until_pause = 1 + self.rng.below(max_points) as u64;
        }
    }

    /// Counts a pause point, and returns whether a pause is due.
    #[inline]
    fn count_down_to_pause(&mut self) -> bool {
        self.points_until_pause = self.points_until_pause.saturating_sub(1);
        self.points_until_pause == 0
    }

    /// Counts a pause point of `task`, and returns the nanoseconds of its planned stall if that is
    /// due.
    #[cold]
    fn count_down_to_stall(&mut self, task: TaskNumber) -> Option<u64> {
        let stall = self.planned_stalls.get_mut(&task)?;
        stall.points_left -= 1;
        if stall.points_left > 0 {
            return None;
        }
        self.planned_stalls.remove(&task).map(|stall| stall.nanos)
    }

    /// Draws the length of a pause. Short ones are more frequent, so the pauses of a run cover
    /// every order of magnitude from the time to take a lock to a heartbeat interval.
    fn draw_pause_nanos(&mut self) -> u64 {
        let max_micros = self.max_pause_micros >> self.rng.below(MAX_HALVINGS + 1);
        NANOS_PER_MICRO * (1 + self.rng.below(max_micros) as u64)
    }

    /// Decides whether a task stalls, and if so, draws the length of the stall: between half of
    /// the longest one and all of it.
    fn draw_stall_nanos(&mut self, stalls: Stalls) -> Option<u64> {
        let is_due = stalls.one_in > 0 && self.rng.below(stalls.one_in as usize) == 0;
        if !is_due {
            return None;
        }
        let min_micros = stalls.longest.as_micros() as usize / 2;
        Some(NANOS_PER_MICRO * (min_micros + self.rng.below(min_micros)) as u64)
    }
}
