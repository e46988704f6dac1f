//! A channel for one value: the cheapest way to wait for one answer.
//!
//! Sending never blocks, so an [`after`](crate::after) callback can send.

use std::cell::Cell;
use std::marker::PhantomData;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Condvar, Mutex};

pub use crate::channel::{RecvError, RecvTimeoutError, TryRecvError};
use crate::line::Line;
use crate::sim::{self, Context, Waiter};
use crate::threads::{self, Blocked};
use crate::time::now;
use crate::wait::Wait;
use std::panic::Location;

/// The two ends of a new channel.
pub fn channel<T>() -> (Sender<T>, Receiver<T>) {
    let shared = Arc::new(Shared {
        state: Mutex::new(State::Empty(None)),
        sent: Condvar::new(),
        run: sim::current_run(),
    });
    let sender = Sender { shared: Some(Arc::clone(&shared)) };
    (sender, Receiver { shared, one_task: PhantomData })
}

#[derive(Debug)]
struct Shared<T> {
    state: Mutex<State<T>>,
    /// Used on threads only.
    sent: Condvar,
    /// The simulation in which the channel was created; 0 on threads.
    run: u64,
}

#[derive(Debug)]
enum State<T> {
    /// No value was sent yet. Contains the simulated task that waits, if any.
    Empty(Option<Waiter>),
    Full(T),
    /// The value was received, or one of the ends was dropped.
    Closed,
}

/// The sending end. If it is dropped without sending, the receiver gets an error.
#[derive(Debug)]
pub struct Sender<T> {
    /// `send` takes this, leaving `None`.
    shared: Option<Arc<Shared<T>>>,
}

/// The receiving end.
#[derive(Debug)]
#[must_use = "the value is lost unless you receive it"]
pub struct Receiver<T> {
    shared: Arc<Shared<T>>,
    /// The receiver can move to another task but cannot be shared (not `Sync`): there is one value
    /// and one task that waits for it.
    one_task: PhantomData<Cell<()>>,
}

impl<T> Sender<T> {
    /// Sends the value and wakes the receiver.
    ///
    /// # Errors
    /// Returns the value if the receiver has been dropped.
    #[track_caller]
    pub fn send(mut self, value: T) -> Result<(), T> {
        let shared = self.shared.take().expect("a sender sends once");
        shared.check_thread(Location::caller());
        let mut state = shared.state.lock();
        let State::Empty(waiter) = *state else {
            drop(state);
            // A task that is being killed gets no error, because its destructors may unwrap the
            // result.
            return if sim::is_unwinding() { Ok(()) } else { Err(value) };
        };
        *state = State::Full(value);
        drop(state);
        shared.wake(waiter);
        Ok(())
    }

    /// Whether the receiver was dropped.
    pub fn is_closed(&self) -> bool {
        self.shared.as_ref().is_none_or(|shared| matches!(*shared.state.lock(), State::Closed))
    }
}

impl<T> Drop for Sender<T> {
    fn drop(&mut self) {
        let Some(shared) = self.shared.take() else { return };
        let mut state = shared.state.lock();
        if let State::Empty(waiter) = *state {
            *state = State::Closed;
            drop(state);
            shared.wake(waiter);
        }
    }
}

impl<T> Shared<T> {
    /// Fails the run of the channel if the calling thread does not belong to this run.
    #[inline]
    fn check_thread(&self, at: Line) {
        if self.run != sim::current_run() {
            sim::foreign_use(self.run, "oneshot channel", at);
        }
    }

    #[inline]
    fn wake(&self, waiter: Option<Waiter>) {
        if sim::context() == Context::Threads {
            self.sent.notify_all();
        } else if let Some(waiter) = waiter {
            sim::with(|world| world.wake(waiter));
        }
    }
}

impl<T> Receiver<T> {
    /// Waits for the value.
    ///
    /// # Errors
    /// [`RecvError`] if the sender was dropped without sending.
    #[track_caller]
    pub fn recv(self) -> Result<T, RecvError> {
        self.wait(Wait::Answer, None, Location::caller()).map_err(|_| RecvError)
    }

    /// Waits for the value, for at most `timeout`.
    ///
    /// # Errors
    /// [`RecvTimeoutError::Timeout`] if the value did not come in time; you can then wait again.
    /// [`RecvTimeoutError::Disconnected`] if no value will come.
    #[track_caller]
    pub fn recv_timeout(&self, timeout: Duration) -> Result<T, RecvTimeoutError> {
        self.wait(Wait::Answer, Some(timeout), Location::caller())
    }

    /// Returns the value if it was sent.
    ///
    /// # Errors
    /// [`TryRecvError`] if it was not sent yet, or will never be.
    pub fn try_recv(&self) -> Result<T, TryRecvError> {
        let mut state = self.shared.state.lock();
        match std::mem::replace(&mut *state, State::Closed) {
            State::Full(value) => Ok(value),
            State::Closed => Err(TryRecvError::Disconnected),
            empty @ State::Empty(_) => {
                *state = empty;
                Err(TryRecvError::Empty)
            }
        }
    }

    /// Whether a receive would return immediately.
    pub(crate) fn is_settled(&self) -> bool {
        !matches!(*self.shared.state.lock(), State::Empty(_))
    }

    /// Waits for the value. Reports show `wait` as the reason.
    pub(crate) fn wait(
        &self,
        wait: Wait,
        timeout: Option<Duration>,
        at: Line,
    ) -> Result<T, RecvTimeoutError> {
        self.shared.check_thread(at);
        let deadline = timeout.map(|timeout| now() + timeout);
        loop {
            match self.try_recv() {
                Ok(value) => return Ok(value),
                Err(TryRecvError::Disconnected) => return Err(RecvTimeoutError::Disconnected),
                Err(TryRecvError::Empty) => {}
            }
            if sim::context() == Context::Threads {
                let until = deadline.map(|deadline| Duration::from_nanos(deadline.as_nanos()));
                let _blocked = Blocked::on(wait, at, until);
                let mut state = self.shared.state.lock();
                if matches!(*state, State::Empty(_)) {
                    match until {
                        None => self.shared.sent.wait(&mut state),
                        Some(deadline) => {
                            let until = threads::instant_at(deadline);
                            let late = self.shared.sent.wait_until(&mut state, until).timed_out();
                            if late && matches!(*state, State::Empty(_)) {
                                return Err(RecvTimeoutError::Timeout);
                            }
                        }
                    }
                }
                continue;
            }
            if !sim::may_block() {
                return Err(RecvTimeoutError::Disconnected);
            }
            let waiter = sim::with(|world| world.prepare());
            if let State::Empty(slot) = &mut *self.shared.state.lock() {
                *slot = Some(waiter);
            }
            let deadline = deadline.map(crate::Instant::as_nanos);
            if sim::block(waiter, wait, at, deadline) {
                return self.try_recv().map_err(TryRecvError::into_timeout_error);
            }
        }
    }
}

impl<T> Drop for Receiver<T> {
    fn drop(&mut self) {
        let state = std::mem::replace(&mut *self.shared.state.lock(), State::Closed);
        drop(state); // outside the lock: the value's destructor is user code
    }
}
