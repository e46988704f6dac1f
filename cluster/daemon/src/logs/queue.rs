//! Writes the log on a thread of its own, so that a full pipe cannot block the server.
//!
//! A thread that logs normally waits until its line is written, so a crash loses no lines. Once a
//! write takes too long, nobody waits until the reader has caught up again.
//!
//! The locks are not labrt's, because the writing thread is never part of a simulation.

use std::io::{self, Write};
use std::time::Duration;

use parking_lot::{Condvar, Mutex};

/// Further lines are dropped while this many bytes are waiting.
const MAX_BYTES: usize = 1 << 20;

/// The longest wait for a line to be written. It is well below an election timeout.
const STALL_TIMEOUT: Duration = Duration::from_millis(50);

/// The state that the writing thread shares with all threads that log.
struct Queue {
    /// Whether the writing thread runs. Without it, each thread writes its own lines.
    has_thread: bool,
    /// The lines that the writing thread has not taken yet.
    waiting: Vec<u8>,
    /// The number of lines that were dropped since it last took some.
    dropped: u64,
    /// Whether some line has not been written yet.
    is_busy: bool,
    /// Whether a write has exceeded [`STALL_TIMEOUT`] since the queue was last empty.
    is_stalled: bool,
}

static QUEUE: Mutex<Queue> = Mutex::new(Queue {
    has_thread: false,
    waiting: Vec::new(),
    dropped: 0,
    is_busy: false,
    is_stalled: false,
});

/// Notified when a line is added, and when all lines have been written.
static CHANGED: Condvar = Condvar::new();

/// Starts the thread. `notice` returns the line that reports a number of dropped lines.
pub(super) fn start(notice: impl Fn(u64) -> String + Send + 'static) {
    let thread = std::thread::Builder::new().name("log".to_owned()).spawn(|| write_forever(notice));
    QUEUE.lock().has_thread = thread.is_ok();
}

/// The writing thread: takes all waiting lines, and writes them without holding the lock.
fn write_forever(notice: impl Fn(u64) -> String) {
    loop {
        let mut queue = QUEUE.lock();
        if queue.waiting.is_empty() {
            queue.is_busy = false;
            queue.is_stalled = false;
            CHANGED.notify_all();
            CHANGED.wait_while(&mut queue, |queue| queue.waiting.is_empty());
        }
        let mut lines = std::mem::take(&mut queue.waiting);
        let dropped = std::mem::take(&mut queue.dropped);
        drop(queue);

        if dropped > 0 {
            lines.extend_from_slice(notice(dropped).as_bytes());
        }
        let _ = io::stderr().write_all(&lines); // it may be closed
    }
}

/// Writes one line to standard error.
pub(crate) fn write(line: &[u8]) {
    let mut queue = QUEUE.lock();
    if !queue.has_thread {
        drop(queue);
        let _ = io::stderr().write_all(line); // it may be closed
        return;
    }
    if queue.waiting.len() >= MAX_BYTES {
        queue.dropped += 1;
        return;
    }

    queue.waiting.extend_from_slice(line);
    queue.is_busy = true;
    CHANGED.notify_all();
    if !queue.is_stalled {
        CHANGED.wait_while_for(&mut queue, |queue| queue.is_busy, STALL_TIMEOUT);
        queue.is_stalled = queue.is_busy;
    }
}

/// Waits until all lines are written, at most for `timeout`. Call it before the process exits.
pub(crate) fn flush(timeout: Duration) {
    CHANGED.wait_while_for(&mut QUEUE.lock(), |queue| queue.is_busy, timeout);
}

/// Passes the lines of `env_logger` to [`write()`].
pub(super) struct Writer;

impl Write for Writer {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        write(line);
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
