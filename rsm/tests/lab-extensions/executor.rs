//! A small executor that runs on one labrt task, so that futures can be tested in the simulator.

use std::collections::BTreeMap;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};
use std::time::Duration;

use labrt::channel::{self, Receiver, Sender};

/// Polls a future only when it is new or has been woken, so a lost wake-up makes a test fail.
pub struct Executor<'f, T> {
    /// The futures that have not completed, by their numbers, which count from 0.
    pending: BTreeMap<usize, Pin<Box<dyn Future<Output = T> + Send + 'f>>>,
    next_number: usize,
    /// The channel on which wakers report the numbers of their futures.
    wake_sender: Sender<usize>,
    wake_receiver: Receiver<usize>,
    /// The outputs, in the order of completion.
    pub outputs: Vec<T>,
    /// The total number of polls so far.
    pub polls: usize,
}

/// Wakes a future by sending its number to the executor.
struct FutureWaker {
    number: usize,
    executor: Sender<usize>,
}

impl Wake for FutureWaker {
    fn wake(self: Arc<Self>) {
        let _ = self.executor.try_send(self.number); // the executor may be gone
    }
}

impl<'f, T> Executor<'f, T> {
    pub fn new() -> Executor<'f, T> {
        let (wake_sender, wake_receiver) = channel::unbounded();
        Executor {
            pending: BTreeMap::new(),
            next_number: 0,
            wake_sender,
            wake_receiver,
            outputs: Vec::new(),
            polls: 0,
        }
    }

    /// Polls the future for the first time, and returns its number.
    pub fn spawn(&mut self, future: impl Future<Output = T> + Send + 'f) -> usize {
        let number = self.next_number;
        self.next_number += 1;
        self.pending.insert(number, Box::pin(future));
        self.poll(number);
        number
    }

    /// Drops a future, unless it has completed.
    pub fn cancel(&mut self, number: usize) {
        self.pending.remove(&number);
    }

    /// Runs until all futures have completed, for at most `timeout`. Returns how many have not.
    pub fn run(&mut self, timeout: Duration) -> usize {
        let deadline = labrt::now() + timeout;
        while !self.pending.is_empty()
            && let Ok(number) = self.wake_receiver.recv_timeout(deadline - labrt::now())
        {
            self.poll(number);
        }
        self.pending.len()
    }

    /// Polls a future, unless it has completed or was cancelled since it was woken.
    fn poll(&mut self, number: usize) {
        let Some(future) = self.pending.get_mut(&number) else { return };
        let waker =
            Waker::from(Arc::new(FutureWaker { number, executor: self.wake_sender.clone() }));

        self.polls += 1;
        if let Poll::Ready(output) = future.as_mut().poll(&mut Context::from_waker(&waker)) {
            self.pending.remove(&number);
            self.outputs.push(output);
        }
    }
}
