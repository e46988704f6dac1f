//! Collects what a test process prints.
//!
//! All of it is read and counted, so that the process never blocks on a full pipe. A submission may
//! print without end, so only the beginning and the end are kept.

use std::io::{PipeReader, Read as _};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use labrt::Mutex;

/// How many bytes are kept from the beginning of the output, and how many from its end.
pub const KEPT_BYTES: usize = 64 << 10;
/// How long we wait for the pipe to close. A child that has left the process group survives the
/// kill, and could hold the pipe open forever.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);

/// The output of a process, shared between the thread that reads it and the one that grades.
#[derive(Default)]
pub struct Output {
    total_bytes: AtomicU64,
    /// The number of bytes printed before the current run.
    bytes_before_run: AtomicU64,
    is_closed: AtomicBool,
    kept: Mutex<KeptOutput>,
}

/// The first and the last [`KEPT_BYTES`] of an output.
#[derive(Default)]
struct KeptOutput {
    head: Vec<u8>,
    tail: Vec<u8>,
}

impl KeptOutput {
    fn append(&mut self, bytes: &[u8]) {
        let room_in_head = KEPT_BYTES.saturating_sub(self.head.len());
        let (for_head, for_tail) = bytes.split_at(room_in_head.min(bytes.len()));
        self.head.extend(for_head);
        self.tail.extend(for_tail);

        let surplus = self.tail.len().saturating_sub(KEPT_BYTES);
        self.tail.drain(..surplus);
    }
}

impl Output {
    /// Blocks until the pipe closes, so it needs a thread of its own.
    pub fn read_to_end(&self, mut pipe: PipeReader) {
        let mut buffer = vec![0; 64 << 10];
        while let Ok(count @ 1..) = pipe.read(&mut buffer) {
            self.total_bytes.fetch_add(count as u64, Ordering::SeqCst);
            self.kept.lock().append(&buffer[..count]);
        }
        self.is_closed.store(true, Ordering::SeqCst);
    }

    pub fn begin_run(&self) {
        self.bytes_before_run.store(self.total_bytes.load(Ordering::SeqCst), Ordering::SeqCst);
    }

    /// The number of bytes that the current run has printed.
    pub fn bytes_of_run(&self) -> u64 {
        self.total_bytes
            .load(Ordering::SeqCst)
            .saturating_sub(self.bytes_before_run.load(Ordering::SeqCst))
    }

    /// Waits up to [`CLOSE_TIMEOUT`] for the rest of the output, and returns what was kept.
    pub fn take(&self) -> Vec<u8> {
        let begin = labrt::now();
        while !self.is_closed.load(Ordering::SeqCst) && begin.elapsed() < CLOSE_TIMEOUT {
            labrt::sleep(Duration::from_millis(1));
        }
        let KeptOutput { mut head, tail } = std::mem::take(&mut *self.kept.lock());
        head.extend(tail);
        head
    }
}
