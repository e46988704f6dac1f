//! A channel between simulated tasks.
//!
//! The queue holds the values that have been sent but not yet received. In a rendezvous channel,
//! their senders are still blocked, so a value is removed again if its sender is killed.

use std::collections::VecDeque;

use parking_lot::Mutex;

use super::error::{RecvTimeoutError, SendError, TryRecvError, TrySendError};
use super::watch::Watch;
use crate::line::Line;
use crate::sim::{self, Waiter};
use crate::wait::Wait;

pub(super) struct Channel<T> {
    created: Line,
    /// `None` for an unbounded channel, and `Some(0)` for a rendezvous channel.
    capacity: Option<usize>,
    /// The number of the simulation to which the channel belongs.
    run: u64,
    state: Mutex<State<T>>,
}

struct State<T> {
    queue: VecDeque<(u64, T)>,
    /// The ticket number for the next value that is sent.
    next: u64,
    senders: usize,
    receivers: usize,
    /// Receivers that wait for a value.
    receiving: Vec<Waiter>,
    /// Senders that wait for space in the queue, or for their value to be received.
    sending: Vec<Waiter>,
    watch: Option<Watch<T>>,
}

impl<T> State<T> {
    fn wake_receiver(&mut self) {
        if sim::context() == sim::Context::Threads {
            return; // the channel has outlived its simulation, so no task is waiting
        }
        sim::with(|world| world.wake_one(&mut self.receiving));
    }

    fn push(&mut self, value: T) -> u64 {
        let ticket = self.next;
        self.next += 1;
        self.queue.push_back((ticket, value));
        self.wake_receiver();
        ticket
    }

    fn holds(&self, ticket: u64) -> bool {
        // The whole queue is searched, because a withdrawn value leaves a gap in the tickets.
        self.queue.iter().any(|(number, _)| *number == ticket)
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
                next: 0,
                senders: 1,
                receivers: 1,
                receiving: Vec::new(),
                sending: Vec::new(),
                watch: Watch::new(),
            }),
        }
    }

    /// Fails the run of the channel if the calling thread does not belong to this run.
    #[inline]
    fn check_thread(&self, at: Line) {
        if self.run != sim::current_run() {
            sim::foreign_use(self.run, "channel", at);
        }
    }

    pub(super) fn send(&self, value: T, at: Line) -> Result<(), SendError<T>> {
        self.check_thread(at);
        sim::send_point(at);
        if self.capacity == Some(0) {
            return self.send_rendezvous(value, at);
        }
        loop {
            {
                let mut state = self.state.lock();
                if state.receivers == 0 {
                    let is_first = state.next == 0;
                    drop(state);
                    if is_first && !sim::is_unwinding() {
                        self.first_sent(at, true);
                    }
                    return self.disconnected(value);
                }
                if self.capacity.is_none_or(|capacity| state.queue.len() < capacity) {
                    if state.push(value) == 0 {
                        self.first_sent(at, false);
                    }
                    return Ok(());
                }
            }
            if !sim::may_block() {
                return Ok(()); // a dying task's value is lost with it
            }
            self.wait_to_send(at);
        }
    }

    /// Records the first send, so that a failure report can point out a channel that nobody reads.
    #[cold]
    fn first_sent(&self, at: Line, is_closed: bool) {
        if sim::context() != sim::Context::Threads {
            let address = std::ptr::from_ref(self).addr();
            sim::with(|world| world.first_sent(address, self.created, at, is_closed));
        }
    }

    #[cold]
    fn first_received(&self) {
        if sim::context() != sim::Context::Threads {
            sim::with(|world| world.first_received(std::ptr::from_ref(self).addr()));
        }
    }

    /// The result of a send without receivers. It is an error, except that a task that is being
    /// killed gets `Ok`, because its destructors may unwrap the result.
    fn disconnected(&self, value: T) -> Result<(), SendError<T>> {
        if sim::is_unwinding() {
            return Ok(());
        }
        Err(SendError(value))
    }

    fn wait_to_send(&self, at: Line) {
        let waiter = sim::with(|world| world.prepare());
        self.state.lock().sending.push(waiter);
        let forward = ForwardWakeUp { channel: self, sends: true };
        sim::block(waiter, Wait::Send, at, None);
        std::mem::forget(forward);
    }

    /// Wakes a sender, because the queue has space again or, in a rendezvous channel, because its
    /// value was received.
    fn wake_sender(&self, state: &mut State<T>) {
        if state.sending.is_empty() || sim::context() == sim::Context::Threads {
            return;
        }
        sim::with(|world| {
            if self.capacity == Some(0) {
                world.wake_all(&mut state.sending);
            } else {
                world.wake_one(&mut state.sending);
            }
        });
    }

    fn send_rendezvous(&self, value: T, at: Line) -> Result<(), SendError<T>> {
        let mut state = self.state.lock();
        if state.receivers == 0 {
            drop(state);
            return self.disconnected(value);
        }
        if sim::is_unwinding() {
            return Ok(()); // a dying task cannot wait for its receiver
        }
        let ticket = state.push(value);
        drop(state);
        let withdraw = WithdrawValue { channel: self, ticket };
        loop {
            let mut state = self.state.lock();
            if !state.holds(ticket) {
                drop(state);
                std::mem::forget(withdraw);
                return Ok(());
            }
            if state.receivers == 0 {
                let value = take(&mut state.queue, ticket);
                drop(state);
                std::mem::forget(withdraw);
                return match value {
                    Some(value) => self.disconnected(value),
                    None => Ok(()),
                };
            }
            drop(state);
            if !sim::may_block() {
                return Ok(());
            }
            self.wait_to_send(at);
        }
    }

    pub(super) fn try_send(&self, value: T, at: Line) -> Result<(), TrySendError<T>> {
        self.check_thread(at);
        let mut state = self.state.lock();
        if state.receivers == 0 {
            drop(state);
            return match self.disconnected(value) {
                Ok(()) => Ok(()),
                Err(SendError(value)) => Err(TrySendError::Disconnected(value)),
            };
        }
        let has_space = match self.capacity {
            None => true,
            // Each queued value has already woken a receiver, so any receiver that is still waiting
            // can take this one.
            Some(0) => {
                sim::context() != sim::Context::Threads
                    && sim::with(|world| world.any_waiting(&state.receiving))
            }
            Some(capacity) => state.queue.len() < capacity,
        };
        if !has_space {
            drop(state);
            return Err(TrySendError::Full(value));
        }
        state.push(value);
        Ok(())
    }

    pub(super) fn try_recv(&self, at: Line) -> Result<T, TryRecvError> {
        self.check_thread(at);
        let mut state = self.state.lock();
        match state.queue.pop_front() {
            Some((number, value)) => {
                if number == 0 {
                    self.first_received();
                }
                if let Some(watch) = &state.watch {
                    watch.record(&value);
                }
                self.wake_sender(&mut state);
                Ok(value)
            }
            None if state.senders == 0 => Err(TryRecvError::Disconnected),
            None => Err(TryRecvError::Empty),
        }
    }

    pub(super) fn recv(&self, deadline: Option<u64>, at: Line) -> Result<T, RecvTimeoutError> {
        loop {
            match self.try_recv(at) {
                Ok(value) => return Ok(value),
                Err(TryRecvError::Disconnected) => return Err(RecvTimeoutError::Disconnected),
                Err(TryRecvError::Empty) => {}
            }
            if !sim::may_block() {
                return Err(RecvTimeoutError::Disconnected);
            }
            let waiter = sim::with(|world| world.prepare());
            self.state.lock().receiving.push(waiter);
            let forward = ForwardWakeUp { channel: self, sends: false };
            let timed_out = sim::block(waiter, Wait::Receive, at, deadline);
            std::mem::forget(forward);
            if timed_out {
                self.state.lock().receiving.retain(|other| *other != waiter);
                return self.try_recv(at).map_err(TryRecvError::into_timeout_error);
            }
        }
    }

    pub(super) fn len(&self) -> usize {
        if self.capacity == Some(0) { 0 } else { self.state.lock().queue.len() }
    }

    pub(super) fn number_by(&self, number: fn(&T) -> u64) {
        if let Some(watch) = &mut self.state.lock().watch {
            watch.number = Some(number);
        }
    }

    pub(super) fn sender_added(&self) {
        self.state.lock().senders += 1;
    }

    pub(super) fn receiver_added(&self) {
        self.state.lock().receivers += 1;
    }

    pub(super) fn sender_gone(&self) {
        let mut state = self.state.lock();
        state.senders -= 1;
        if state.senders == 0 && sim::context() != sim::Context::Threads {
            sim::with(|world| world.wake_all(&mut state.receiving));
        }
    }

    pub(super) fn receiver_gone(&self) {
        let mut state = self.state.lock();
        state.receivers -= 1;
        if state.receivers == 0 {
            self.first_received();
            if sim::context() != sim::Context::Threads {
                sim::with(|world| world.wake_all(&mut state.sending));
            }
            if self.capacity != Some(0) {
                let lost = std::mem::take(&mut state.queue);
                drop(state);
                drop(lost); // outside the lock: destructors are user code
            }
        }
    }
}

fn take<T>(queue: &mut VecDeque<(u64, T)>, ticket: u64) -> Option<T> {
    let at = queue.iter().position(|(number, _)| *number == ticket)?;
    queue.remove(at).map(|(_, value)| value)
}

/// Removes the value of a killed rendezvous sender from the queue.
struct WithdrawValue<'a, T> {
    channel: &'a Channel<T>,
    ticket: u64,
}

impl<T> Drop for WithdrawValue<'_, T> {
    fn drop(&mut self) {
        let value = take(&mut self.channel.state.lock().queue, self.ticket);
        drop(value);
    }
}

/// Passes a wake-up on to the next waiter if the task that received it is killed before it can run.
struct ForwardWakeUp<'a, T> {
    channel: &'a Channel<T>,
    /// Whether the killed task waited to send, rather than to receive.
    sends: bool,
}

impl<T> Drop for ForwardWakeUp<'_, T> {
    fn drop(&mut self) {
        let mut state = self.channel.state.lock();
        if self.sends {
            self.channel.wake_sender(&mut state);
        } else if !state.queue.is_empty() {
            state.wake_receiver();
        }
    }
}
