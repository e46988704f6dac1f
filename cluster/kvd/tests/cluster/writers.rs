//! Background threads that keep a cluster busy with writes while a test does something else.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use labrt::JoinHandle;

/// A group of threads that stop together. Each one returns a `T`, such as its number of writes.
pub struct Writers<T> {
    stop: StopSignal,
    threads: Vec<JoinHandle<T>>,
}

/// Tells the writers when to return. They must check it between writes.
#[derive(Clone, Default)]
pub struct StopSignal(Arc<AtomicBool>);

impl StopSignal {
    pub fn is_set(&self) -> bool {
        self.0.load(Ordering::Acquire)
    }

    fn set(&self) {
        self.0.store(true, Ordering::Release);
    }
}

impl<T: Send + 'static> Writers<T> {
    /// Starts `count` threads. Each calls `write` once, with its own number from 0.
    pub fn start<F>(count: u32, write: F) -> Writers<T>
    where
        F: Fn(u32, &StopSignal) -> T + Clone + Send + 'static,
    {
        let stop = StopSignal::default();
        let mut threads = Vec::new();
        for writer in 0..count {
            let write = write.clone();
            let stop = stop.clone();
            threads.push(labrt::spawn(move || write(writer, &stop)));
        }
        Writers { stop, threads }
    }

    /// Stops the writers, and returns their results in the order of their numbers.
    pub fn finish(self) -> Vec<T> {
        self.stop.set();
        self.threads.into_iter().map(|thread| thread.join().unwrap()).collect()
    }
}
