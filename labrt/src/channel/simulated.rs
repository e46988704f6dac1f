//! A channel between simulated tasks.
//!
//! The queue holds the values that have been sent but not yet received. In a rendezvous channel,
//! their senders are still blocked, so a value is removed again if its sender is killed. Values
//! get consecutive *tickets*, by which such a sender recognises its own.
//!
//! The state is under a real lock, which must be released before a task blocks, and before a value
//! is dropped, because a destructor may use the channel. That is what each `drop(state)` is for.
//!
//! The parameter `at` is always the user's source line, for reports.
//!
//! # Dying tasks
//!
//! A task whose node crashes is *killed*: instead of returning from [`sim::block`], it unwinds. A
//! [`DropGuard`] cleans up in that case, and is dismissed if the wait ends normally. The task's
//! destructors may still use the channel, but they cannot wait, and would panic if they unwrapped a
//! failed send:
//!
//! | a dying task | result |
//! |---|---|
//! | sends, but no receiver is left | `Ok`, and the value is lost |
//! | would have to wait in `send` | `Ok`, and the value is lost |
//! | would have to wait in `recv` | `Disconnected` |

use std::collections::VecDeque;
use std::mem::DropGuard;

use parking_lot::Mutex;

use super::error::{RecvTimeoutError, SendError, TryRecvError, TrySendError};
use super::watch::Watch;
use crate::fine;
use crate::is_simulated;
use crate::line::Line;
use crate::sim::{self, FirstSend, RunId, Waiter};
use crate::time::Instant;
use crate::wait::Wait;

/// The position of a value among all that were ever queued in its channel.
type Ticket = u64;

const FIRST_TICKET: Ticket = 0;

/// The part of a channel that all its senders and receivers share.
pub(super) struct Channel<T> {
    /// The source line that created the channel, by which reports name it.
    created: Line,
    /// `None` for an unbounded channel, and `Some(0)` for a rendezvous channel.
    capacity: Option<usize>,
    /// The number of the simulation to which the channel belongs.
    run: RunId,
    state: Mutex<State<T>>,
}

struct State<T> {
    queue: VecDeque<(Ticket, T)>,
    next_ticket: Ticket,
    sender_count: usize,
    receiver_count: usize,
    /// Receivers that wait for a value.
    waiting_receivers: Vec<Waiter>,
    /// Senders that wait for space in the queue, or for their value to be received.
    waiting_senders: Vec<Waiter>,
    /// Set if a test tracks how far the channel has been read.
    watch: Option<Watch<T>>,
}

impl<T> State<T> {
    fn wake_receiver(&mut self) {
        if !is_simulated() {
            return; // the channel has outlived its simulation, so no task is waiting
        }
        sim::with_world(|world| world.wake_one(&mut self.waiting_receivers));
    }

    /// Queues a value, and wakes a receiver for it.
    fn push(&mut self, value: T) -> Ticket {
        let ticket = self.next_ticket;
        self.next_ticket += 1;
        self.queue.push_back((ticket, value));
        self.wake_receiver();
        ticket
    }

    fn is_queued(&self, ticket: Ticket) -> bool {
        // The whole queue is searched, because a withdrawn value leaves a gap in the tickets.
        self.queue.iter().any(|(queued, _)| *queued == ticket)
    }

    /// Takes a value back, unless it has been received.
    fn withdraw(&mut self, ticket: Ticket) -> Option<T> {
        let position = self.queue.iter().position(|(queued, _)| *queued == ticket)?;
        self.queue.remove(position).map(|(_, value)| value)
    }
}

impl<T> Channel<T> {
    pub(super) fn new(capacity: Option<usize>, created: Line) -> Channel<T> {
        Channel {
            created,
            capacity,
            run: sim::current_run(),
            state: Mutex::new(State {
                queue: VecDeque::new(),
                next_ticket: FIRST_TICKET,
                sender_count: 1,
                receiver_count: 1,
                waiting_receivers: Vec::new(),
                waiting_senders: Vec::new(),
                watch: Watch::if_watched(),
            }),
        }
    }

    fn is_rendezvous(&self) -> bool {
        matches!(self.capacity, Some(0))
    }

    /// Fails the run of the channel if the calling thread does not belong to this run.
    #[inline]
    fn check_thread(&self, at: Line) {
        if self.run != sim::current_run() {
            sim::report_foreign_use(self.run, "channel", at);
        }
    }

    /// Blocks a task that has joined the waiters of `side`, without losing a wake-up if the task is
    /// killed. Returns whether the deadline came first.
    #[inline]
    fn block(&self, waiter: Waiter, side: Side, deadline: Option<Instant>, at: Line) -> bool {
        let wait = match side {
            Side::Sender => Wait::Send,
            Side::Receiver => Wait::Receive,
        };
        let forward_if_killed = DropGuard::new(side, |side| self.forward_wake_up(side));
        let timed_out = sim::block(waiter, wait, at, deadline);
        DropGuard::dismiss(forward_if_killed);
        timed_out
    }

    /// Passes a wake-up on to the next waiter of `side`, because the task that may have received it
    /// is killed before it can run.
    fn forward_wake_up(&self, side: Side) {
        let mut state = self.state.lock();
        match side {
            Side::Sender => self.wake_sender(&mut state),
            Side::Receiver if state.queue.is_empty() => {}
            Side::Receiver => state.wake_receiver(),
        }
    }

    // ---- sending -------------------------------------------------------------------------------

    /// Sends a value, and waits while the channel is full. The task may be delayed first.
    pub(super) fn send(&self, value: T, at: Line) -> Result<(), SendError<T>> {
        self.check_thread(at);
        sim::send_point(at);
        let result = if self.is_rendezvous() {
            self.send_rendezvous(value, at)
        } else {
            self.send_buffered(value, at)
        };
        fine::point(at);
        result
    }

    /// Queues a value as soon as the queue has space for it.
    fn send_buffered(&self, value: T, at: Line) -> Result<(), SendError<T>> {
        loop {
            let mut state = self.state.lock();
            if state.receiver_count == 0 {
                let is_first = state.next_ticket == FIRST_TICKET;
                drop(state);
                if is_first && !sim::is_unwinding() {
                    self.record_first_send(at, FirstSend::Refused);
                }
                return refuse_unless_dying(value);
            }

            if self.has_space(&state) {
                let ticket = state.push(value);
                if ticket == FIRST_TICKET {
                    self.record_first_send(at, FirstSend::Queued);
                }
                return Ok(());
            }

            drop(state);
            if !sim::may_block() {
                return Ok(()); // a dying task's value is lost with it
            }
            self.wait_to_send(at);
        }
    }

    /// Queues a value, and waits until it has been received.
    fn send_rendezvous(&self, value: T, at: Line) -> Result<(), SendError<T>> {
        let mut state = self.state.lock();
        if state.receiver_count == 0 {
            drop(state);
            return refuse_unless_dying(value);
        }
        if sim::is_unwinding() {
            return Ok(()); // a dying task cannot wait for its receiver
        }
        let ticket = state.push(value);
        drop(state);

        let withdraw_if_killed = DropGuard::new(ticket, |ticket| {
            let value = self.state.lock().withdraw(ticket);
            drop(value); // outside the lock
        });
        while self.awaits_receiver(ticket) {
            if !sim::may_block() {
                return Ok(()); // the guard withdraws the dying task's value
            }
            self.wait_to_send(at);
        }
        DropGuard::dismiss(withdraw_if_killed);

        // If the value is still in the queue, the last receiver has been dropped.
        let unreceived = self.state.lock().withdraw(ticket);
        unreceived.map_or(Ok(()), refuse_unless_dying)
    }

    /// Whether a value has not been received yet, but still can be.
    fn awaits_receiver(&self, ticket: Ticket) -> bool {
        let state = self.state.lock();
        state.is_queued(ticket) && state.receiver_count > 0
    }

    pub(super) fn try_send(&self, value: T, at: Line) -> Result<(), TrySendError<T>> {
        self.check_thread(at);
        fine::point(at);
        let mut state = self.state.lock();
        if state.receiver_count == 0 {
            drop(state);
            return refuse_unless_dying(value)
                .map_err(|SendError(value)| TrySendError::Disconnected(value));
        }

        if !self.has_space(&state) {
            drop(state);
            return Err(TrySendError::Full(value));
        }
        state.push(value);
        Ok(())
    }

    /// Whether a value can be sent without waiting.
    fn has_space(&self, state: &State<T>) -> bool {
        match self.capacity {
            None => true,
            // Each queued value has already woken a receiver, so any receiver that is still waiting
            // can take this one.
            Some(0) => {
                is_simulated()
                    && sim::with_world(|world| world.any_waiting(&state.waiting_receivers))
            }
            Some(capacity) => state.queue.len() < capacity,
        }
    }

    /// Blocks until a value has been received, or the last receiver has been dropped.
    fn wait_to_send(&self, at: Line) {
        let waiter = sim::with_world(|world| world.begin_wait());
        self.state.lock().waiting_senders.push(waiter);
        self.block(waiter, Side::Sender, None, at);
    }

    /// Wakes a sender, because the queue has space again or, in a rendezvous channel, because its
    /// value was received.
    fn wake_sender(&self, state: &mut State<T>) {
        if state.waiting_senders.is_empty() || !is_simulated() {
            return;
        }
        sim::with_world(|world| {
            if self.is_rendezvous() {
                world.wake_all(&mut state.waiting_senders);
            } else {
                world.wake_one(&mut state.waiting_senders);
            }
        });
    }

    // ---- receiving -----------------------------------------------------------------------------

    pub(super) fn try_recv(&self, at: Line) -> Result<T, TryRecvError> {
        fine::point(at);
        self.take(at)
    }

    /// Removes the oldest value. No other task runs meanwhile, so a receiver that finds none can
    /// begin to wait without missing a wake-up.
    fn take(&self, at: Line) -> Result<T, TryRecvError> {
        self.check_thread(at);
        let mut state = self.state.lock();
        match state.queue.pop_front() {
            Some((ticket, value)) => {
                if ticket == FIRST_TICKET {
                    self.forget_first_send();
                }
                if let Some(watch) = &state.watch {
                    watch.record(&value);
                }
                self.wake_sender(&mut state);
                Ok(value)
            }
            None if state.sender_count == 0 => Err(TryRecvError::Disconnected),
            None => Err(TryRecvError::Empty),
        }
    }

    /// Removes all values, while no other task runs.
    pub(super) fn take_all(&self, at: Line) -> Vec<T> {
        fine::point(at);
        std::iter::from_fn(|| self.take(at).ok()).collect()
    }

    /// Waits for a value. A task that is woken tries again, because another may have been faster.
    pub(super) fn recv(&self, deadline: Option<Instant>, at: Line) -> Result<T, RecvTimeoutError> {
        fine::point(at);
        loop {
            match self.take(at) {
                Ok(value) => return Ok(value),
                Err(TryRecvError::Disconnected) => return Err(RecvTimeoutError::Disconnected),
                Err(TryRecvError::Empty) => {}
            }
            if !sim::may_block() {
                return Err(RecvTimeoutError::Disconnected);
            }

            let timed_out = self.wait_to_receive(deadline, at);
            if timed_out {
                // A value may have arrived between the deadline and this task's turn.
                return self.take(at).map_err(TryRecvError::into_timeout_error);
            }
        }
    }

    /// Blocks until a value has been sent, or the last sender has been dropped. Returns whether
    /// the deadline came first.
    fn wait_to_receive(&self, deadline: Option<Instant>, at: Line) -> bool {
        let waiter = sim::with_world(|world| world.begin_wait());
        self.state.lock().waiting_receivers.push(waiter);
        let timed_out = self.block(waiter, Side::Receiver, deadline, at);
        if timed_out {
            self.state.lock().waiting_receivers.retain(|other| *other != waiter);
        }
        timed_out
    }

    /// The number of buffered values. Those of a rendezvous still belong to their senders.
    pub(super) fn len(&self) -> usize {
        if self.is_rendezvous() { 0 } else { self.state.lock().queue.len() }
    }

    // ---- information for reports ---------------------------------------------------------------

    /// Records the first send, so that a failure report can point out a channel that nobody reads.
    #[cold]
    fn record_first_send(&self, at: Line, outcome: FirstSend) {
        let address = std::ptr::from_ref(self).addr();
        sim::if_simulated(|world| world.record_first_send(address, self.created, at, outcome));
    }

    /// Keeps the channel out of such reports, because it is read or has no receiver any more.
    #[cold]
    fn forget_first_send(&self) {
        let address = std::ptr::from_ref(self).addr();
        sim::if_simulated(|world| world.forget_first_send(address));
    }

    /// Tells a test that watches this channel how to get the number of a received value.
    pub(super) fn number_by(&self, number: fn(&T) -> u64) {
        if let Some(watch) = &mut self.state.lock().watch {
            watch.number_of = Some(number);
        }
    }

    // ---- counting handles ----------------------------------------------------------------------

    pub(super) fn add_sender(&self) {
        self.state.lock().sender_count += 1;
    }

    pub(super) fn add_receiver(&self) {
        self.state.lock().receiver_count += 1;
    }

    pub(super) fn remove_sender(&self) {
        let mut state = self.state.lock();
        state.sender_count -= 1;
        if state.sender_count == 0 && is_simulated() {
            sim::with_world(|world| world.wake_all(&mut state.waiting_receivers));
        }
    }

    pub(super) fn remove_receiver(&self) {
        let mut state = self.state.lock();
        state.receiver_count -= 1;
        if state.receiver_count > 0 {
            return;
        }

        self.forget_first_send();
        sim::if_simulated(|world| world.wake_all(&mut state.waiting_senders));

        // The senders of a rendezvous take their values back. All other values are lost.
        if !self.is_rendezvous() {
            let lost = std::mem::take(&mut state.queue);
            drop(state);
            drop(lost); // outside the lock: destructors are user code
        }
    }
}

/// The result of a send without receivers. It is an error, except that a task that is being
/// killed gets `Ok`, because its destructors may unwrap the result.
fn refuse_unless_dying<T>(value: T) -> Result<(), SendError<T>> {
    if sim::is_unwinding() {
        return Ok(());
    }
    Err(SendError(value))
}

/// The side of a channel on which a task waits.
#[derive(Clone, Copy)]
enum Side {
    Sender,
    Receiver,
}
