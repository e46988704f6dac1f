//! Runs async code on threads and in the simulator, where an async runtime cannot run.
//!
//! A task runs a future with [`block_on`], so to run several concurrently, [spawn](crate::spawn) a
//! task for each. [`sleep`] and [`timeout`] need nothing from their executor, so code that waits
//! only through them and through a clerk's `async` methods runs unchanged under tokio and in a
//! simulated test:
//!
//! ```
//! use std::time::Duration;
//!
//! use labrt::future::{block_on, sleep, timeout};
//!
//! let run = labrt::sim::run(labrt::sim::Config::new(7), || {
//!     block_on(timeout(Duration::from_mins(1), sleep(Duration::from_hours(1))))
//! });
//! assert_eq!(run.result.unwrap(), None);
//! assert_eq!(run.report.virtual_time, Duration::from_mins(1));
//! ```
//! In a simulation, a future must not use a runtime's timers, sockets or tasks. Combinators such as
//! `join!` work, unless they draw random numbers, as tokio's `select!` does without `biased`.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::{Arc, Weak};
use std::task::{Context, Poll, Wake, Waker};
use std::time::Duration;

use parking_lot::Mutex;

use crate::channel::{self, Sender};
use crate::{after, now, yield_now};

/// Timers cannot be cancelled, so a long sleep is a chain of timers of at most this length. The
/// chain ends with the sleep, which bounds the timers that dropped futures leave behind.
const LONGEST_TIMER: Duration = Duration::from_secs(2);

/// On a slow clock, a shorter timer could fire again and again without the clock having moved.
const SHORTEST_TIMER: Duration = Duration::from_micros(1);

/// Runs `future` on the calling task, which blocks whenever the future waits, and returns its
/// output. Like any blocking call, it must not be used inside async code or a timer callback.
#[track_caller]
pub fn block_on<F: IntoFuture>(future: F) -> F::Output {
    let (wake, woken) = channel::bounded(1);
    let waker = Waker::from(Arc::new(ChannelWaker(wake)));
    let mut future = pin!(future.into_future());

    loop {
        if let Poll::Ready(output) = future.as_mut().poll(&mut Context::from_waker(&waker)) {
            return output;
        }
        if woken.try_recv().is_ok() {
            yield_now(); // a future that wakes itself may be waiting for another task
        } else {
            // This fails only in a destructor during a simulated crash. The simulator abandons a
            // task that keeps trying to block there.
            let _ = woken.recv();
        }
    }
}

/// The waker of [`block_on`]. Its channel holds one value, so several wake-ups merge into one.
struct ChannelWaker(Sender<()>);

impl Wake for ChannelWaker {
    fn wake(self: Arc<Self>) {
        let _ = self.0.try_send(()); // the task may already be woken, or be gone
    }
}

/// Connects a [`sleep`] with its timer. Each poll stores its waker here, and the timer takes it out
/// when it fires. So a poll that finds the slot empty knows that it has to set a new timer.
///
/// The lock is not labrt's, because timer callbacks take it. It is never held while the executor's
/// code runs.
type WakerSlot = Mutex<Option<Waker>>;

/// Completes when at least `duration` has passed since its first poll, on the clock of the polling
/// node. It is the async form of [`labrt::sleep`](crate::sleep), and works on any executor.
pub async fn sleep(duration: Duration) {
    let deadline = now() + duration;
    let waker_slot = Arc::new(WakerSlot::new(None));

    poll_fn(|context| {
        // Store the waker before reading the clock, so that a timer that fires between the two
        // steps is not missed.
        let waker = context.waker().clone();
        let previous_waker = waker_slot.lock().replace(waker);
        let time_left = deadline - now();
        if time_left.is_zero() {
            return Poll::Ready(());
        }

        let is_timer_running = previous_waker.is_some();
        if !is_timer_running {
            wake_after(time_left.clamp(SHORTEST_TIMER, LONGEST_TIMER), Arc::downgrade(&waker_slot));
        }
        Poll::Pending
    })
    .await;
}

/// Sets a timer that takes the waker out of its slot and wakes it, unless the sleep that owns the
/// slot has been dropped by then.
fn wake_after(delay: Duration, waker_slot: Weak<WakerSlot>) {
    after(delay, move || {
        let Some(waker_slot) = waker_slot.upgrade() else { return };
        let waker = waker_slot.lock().take();
        if let Some(waker) = waker {
            waker.wake();
        }
    });
}

/// Runs `future` for at most `duration` from the first poll. Returns its output, or drops it and
/// returns `None`. The future is polled at least once. This works on any executor.
pub async fn timeout<F: IntoFuture>(duration: Duration, future: F) -> Option<F::Output> {
    let mut future = pin!(future.into_future());
    let mut expiry = pin!(sleep(duration));

    poll_fn(|context| {
        // Poll the sleep first, because its time starts with its first poll.
        let expired = expiry.as_mut().poll(context);
        match future.as_mut().poll(context) {
            Poll::Ready(output) => Poll::Ready(Some(output)),
            Poll::Pending => expired.map(|()| None),
        }
    })
    .await
}
