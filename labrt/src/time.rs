//! The clock of the back end: virtual in a simulation, the system's on threads.
//!
//! Virtual time stands still while any task can run, and then jumps to the next deadline, so a
//! simulated [`sleep`] costs no real time. A simulated node may have a clock that is ahead or runs
//! at another rate. [`now`] and [`sleep`] follow that clock, whereas the delay of [`after`] does
//! not.

use std::fmt;
use std::ops::{Add, AddAssign, Sub, SubAssign};
use std::panic::Location;
use std::time::Duration;

use crate::sim::{self, Context};
use crate::threads;
use crate::wait::Wait;

/// A point in time, in nanoseconds since the start of the simulation. On threads, since the first
/// use of the clock in the process.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct Instant(u64);

impl Instant {
    /// The moment this many nanoseconds after the start.
    pub const fn from_nanos(nanos: u64) -> Instant {
        Instant(nanos)
    }

    /// Nanoseconds since the start.
    pub const fn as_nanos(self) -> u64 {
        self.0
    }

    /// The time since the start, which is how the threads back end represents an instant.
    pub(crate) fn since_start(self) -> Duration {
        Duration::from_nanos(self.0)
    }

    /// Time since this point; zero if it is in the future.
    #[track_caller]
    pub fn elapsed(self) -> Duration {
        now().duration_since(self)
    }

    /// Time from `earlier` to this point; zero if `earlier` is later.
    pub const fn duration_since(self, earlier: Instant) -> Duration {
        Duration::from_nanos(self.0.saturating_sub(earlier.0))
    }

    /// An alias of [`duration_since`](Instant::duration_since), to match `std::time::Instant`.
    pub const fn saturating_duration_since(self, earlier: Instant) -> Duration {
        self.duration_since(earlier)
    }

    /// Time from `earlier` to this moment; `None` if `earlier` is the later one.
    pub fn checked_duration_since(self, earlier: Instant) -> Option<Duration> {
        self.0.checked_sub(earlier.0).map(Duration::from_nanos)
    }
}

/// A duration in nanoseconds. Anything beyond 584 years becomes `u64::MAX`.
#[inline]
pub(crate) fn saturating_nanos(duration: Duration) -> u64 {
    u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX)
}

impl fmt::Debug for Instant {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:.6}s", self.0 as f64 / 1e9)
    }
}

impl Add<Duration> for Instant {
    type Output = Instant;

    /// Saturates after 584 years.
    fn add(self, duration: Duration) -> Instant {
        Instant(self.0.saturating_add(saturating_nanos(duration)))
    }
}

impl AddAssign<Duration> for Instant {
    fn add_assign(&mut self, duration: Duration) {
        *self = *self + duration;
    }
}

/// The time from the second instant to the first, or zero if the second is later.
impl Sub for Instant {
    type Output = Duration;

    fn sub(self, earlier: Instant) -> Duration {
        self.duration_since(earlier)
    }
}

impl Sub<Duration> for Instant {
    type Output = Instant;

    /// Saturates at the start of the clock, so that a server that has just started can still
    /// subtract a timeout from the current time.
    fn sub(self, duration: Duration) -> Instant {
        Instant(self.0.saturating_sub(saturating_nanos(duration)))
    }
}

impl SubAssign<Duration> for Instant {
    fn sub_assign(&mut self, duration: Duration) {
        *self = *self - duration;
    }
}

/// The current time, on the clock of the calling node.
#[track_caller]
pub fn now() -> Instant {
    match sim::context() {
        Context::Threads => Instant(saturating_nanos(threads::now())),
        _ => sim::read_clock(Location::caller()),
    }
}

/// Blocks the calling task for at least `duration`.
#[track_caller]
pub fn sleep(duration: Duration) {
    match sim::context() {
        Context::Threads => threads::sleep(duration, Location::caller()),
        _ => sleep_until(now() + duration),
    }
}

/// Waits until `deadline`; returns immediately if it has passed.
#[track_caller]
pub fn sleep_until(deadline: Instant) {
    if sim::context() == Context::Threads {
        return threads::sleep(deadline - now(), Location::caller());
    }

    let at = Location::caller();
    // If the clock is slowed down in the meantime, the task must wait again.
    loop {
        if !sim::may_block() {
            return;
        }
        let waiter = sim::with_world(|world| world.begin_wait());
        sim::block(waiter, Wait::Sleep, at, Some(deadline));
        if now() >= deadline {
            return;
        }
    }
}

/// Calls `callback` after `delay`, outside of any task.
///
/// The callback belongs to no node. It is called even if the node that set it has crashed, just as
/// a message in flight arrives after its sender has crashed. If the work must end with its node,
/// use a task, or [`later`].
///
/// The callback must not block. It can send on a [`oneshot`](crate::oneshot), notify, spawn, and
/// take locks that are held briefly. Networks and timers are built from callbacks; for other
/// purposes a task that waits is clearer. On threads, a callback without a delay is called before
/// this function returns.
#[track_caller]
pub fn after(delay: Duration, callback: impl FnOnce() + Send + 'static) {
    after_boxed(delay, Box::new(callback));
    crate::fine::point(Location::caller());
}

/// The non-generic part of [`after`], which is compiled only once.
fn after_boxed(delay: Duration, callback: Box<dyn FnOnce() + Send>) {
    match sim::context() {
        Context::Threads => threads::after(delay, callback),
        // The delay is measured in virtual time, regardless of the calling node's clock.
        _ => sim::with_world(|world| world.add_callback(saturating_nanos(delay), callback)),
    }
}

/// Like [`after`], but for the timers of a simulated process. `callback` belongs to the caller's
/// node: it sees that node's clock, waits while the node is paused, and never runs if the node
/// crashes.
pub fn later(delay: Duration, callback: impl FnOnce() + Send + 'static) {
    if sim::context() == Context::Threads {
        return after(delay, callback);
    }
    let node = crate::Node::current();
    after(delay, move || node.spawn_detached("timer", callback));
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Node, channel};

    #[test]
    fn a_timer_of_a_process_has_its_clock_and_ends_with_it() {
        const SECOND: Duration = Duration::from_secs(1);
        let run = sim::run(sim::Config::new(1), || {
            // Put the node's clock a minute behind virtual time.
            sleep(60 * SECOND);
            let node = Node::new("process");
            node.restart_clock();

            // One timer is due before the crash, and the other after it.
            let (times, fired) = channel::bounded(2);
            for delay in [SECOND, 3 * SECOND] {
                let times = times.clone();
                node.enter(|| later(delay, move || times.try_send(now()).unwrap()));
            }
            sleep(2 * SECOND);
            node.crash().unwrap();
            sleep(2 * SECOND);
            [fired.try_recv().ok(), fired.try_recv().ok()]
        });
        assert_eq!(run.result.unwrap(), [Some(Instant(0) + SECOND), None]);
    }
}
