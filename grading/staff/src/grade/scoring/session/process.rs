//! One test process of a submission. The grader requests runs, and receives their records, through
//! a private socket. The submission's code runs in that process and could write to the socket too,
//! so each order has a new random text, the *nonce*, which every line of the answer must repeat.
//!
//! ```text
//!   grader ──{nonce, seed}──▶ test process     one order at a time
//!          ◀─nonce began──────                 then the body runs, with the submission's code
//!          ◀─nonce ended, record
//!          ◀─nonce marks──────                 after the last order: its coverage points
//! ```
//!
//! A run passes only if all these lines arrive in this sequence and match the order. Anything else
//! fails the run, such as an `exit(0)`, a line without the nonce, or an end without a beginning.

use std::collections::BTreeSet;
use std::io::{ErrorKind, Read as _, Write as _};
use std::net::Shutdown;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::process::{Child, ExitStatus, Stdio};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result};
use lab::binaries::Test;
use runner::protocol::{Line, Order, RunRecord};

use super::child::{explain_exit, kill_group};
use super::output::Output;
use super::{Graded, NO_ANSWER, OUT_OF_CPU, RunSpec};
use crate::grade::scoring::sandbox::{Limits, Sandbox};

/// CPU seconds after which a process is replaced, because its CPU limit covers all its runs
/// together.
pub const PROCESS_CPU_S: u64 = 10;
/// How often the limits are checked.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// How long a process may take to exit.
const EXIT_TIMEOUT: Duration = Duration::from_secs(10);
/// The longest line that a process may send.
const MAX_LINE_BYTES: usize = 1 << 20;
/// The cause of a failure in which the process has not followed the protocol.
const FORGED: &str = "forged record";

/// Why a run has no valid record. The fields are those of [`Graded`].
pub struct Failure {
    pub cause: String,
    pub what: String,
}

impl Failure {
    pub fn new(cause: &str, what: impl Into<String>) -> Failure {
        Failure { cause: cause.to_owned(), what: what.into() }
    }
}

/// Why the exchange with a process has ended early.
pub enum Interruption {
    /// The socket is closed, so the process is exiting, and its exit status will say why.
    Disconnected,
    /// The process has broken the protocol or a limit, and is probably still running.
    Rejected(Failure),
}

fn reject<T>(cause: &str, what: impl Into<String>) -> Result<T, Interruption> {
    Err(Interruption::Rejected(Failure::new(cause, what)))
}

/// How a process has ended.
pub struct Exit {
    /// `None` if it has followed the protocol and exited cleanly.
    pub failure: Option<Failure>,
    pub printed: Vec<u8>,
}

/// A running test process.
pub struct Process {
    child: Child,
    /// Our end of the socket, whose other end is the standard input of the process.
    socket: UnixStream,
    /// Bytes that have arrived and are not a whole line yet.
    unparsed: Vec<u8>,
    output: Arc<Output>,
    limits: Limits,
    /// The coverage points that its runs have reported.
    reached_marks: BTreeSet<String>,
    /// The random text of the latest order, which every line must repeat.
    nonce: String,
}

impl Process {
    pub fn start(test: &Test, sandbox: &Sandbox, limits: &Limits) -> Result<Process> {
        let (socket, child_socket) = UnixStream::pair().context("cannot make a socket")?;
        socket.set_read_timeout(Some(POLL_INTERVAL))?;
        socket.set_write_timeout(Some(EXIT_TIMEOUT))?;

        // Earlier runs may have used `PROCESS_CPU_S`, and the last one may be executed twice.
        let process_limits = Limits { cpu_s: 2 * limits.cpu_s + PROCESS_CPU_S, ..limits.clone() };
        let mut command = sandbox.test_command(test, None, &process_limits);
        let (pipe_reader, pipe_writer) = std::io::pipe().context("cannot make a pipe")?;
        command.env("LAB_WORKER", "graded").stdin(Stdio::from(OwnedFd::from(child_socket)));
        command.stdout(pipe_writer.try_clone()?).stderr(pipe_writer);
        let child = command.spawn().context("cannot start a test")?;
        // The command holds copies of the socket and the pipe, which would keep them open.
        drop(command);

        let output = Arc::new(Output::default());
        let reader = Arc::clone(&output);
        labrt::spawn_named("output", move || reader.read_to_end(pipe_reader));
        Ok(Process {
            child,
            socket,
            unparsed: Vec::new(),
            output,
            limits: limits.clone(),
            reached_marks: BTreeSet::new(),
            nonce: String::new(),
        })
    }

    /// Orders a run and waits for its record.
    pub fn execute(&mut self, test: &Test, spec: RunSpec) -> Result<Graded, Interruption> {
        self.output.begin_run();
        self.send_order(spec)?;
        let record = self.read_record(spec.seed)?;
        self.check_record(&record, test, spec)?;

        self.reached_marks.extend(record.marks.keys().cloned());
        Ok(Graded::new(spec, record))
    }

    /// Asks for a run, under a new nonce.
    fn send_order(&mut self, spec: RunSpec) -> Result<(), Interruption> {
        self.nonce = format!("{:016x}{:016x}", labrt::random_u64(), labrt::random_u64());
        let order = Order { nonce: self.nonce.clone(), seed: spec.seed, twice: spec.twice };
        let line = serde_json::to_string(&order).expect("an order is plain data") + "\n";
        self.socket.write_all(line.as_bytes()).map_err(|_| Interruption::Disconnected)
    }

    /// Waits for the run with this seed to begin, and then to end.
    fn read_record(&mut self, seed: u64) -> Result<RunRecord, Interruption> {
        match self.read_line(self.limits.silent_s)? {
            Line::RunBegan(began) if began == seed => {}
            other => return reject(FORGED, format!("{other:?} instead of the start of the run")),
        }
        match self.read_line(self.limits.silent_s)? {
            Line::RunEnded(record) => Ok(*record),
            other => reject(FORGED, format!("{other:?} instead of the end of the run")),
        }
    }

    /// Rejects a forged pass, and a run that took too long. Nobody gains from forging a failure.
    fn check_record(
        &self,
        record: &RunRecord,
        test: &Test,
        spec: RunSpec,
    ) -> Result<(), Interruption> {
        let matches_order = record.test == test.name()
            && record.seed == Some(spec.seed)
            && record.twice == spec.twice;
        let names_failure = record.kind.is_some();
        if record.verdict == "pass" && (!matches_order || names_failure) {
            return reject(FORGED, "the record belongs to another run");
        }
        if record.cpu_s.is_some_and(|used| used > self.limits.cpu_s as f64) {
            return reject(OUT_OF_CPU, format!("the run took more than {} s", self.limits.cpu_s));
        }
        Ok(())
    }

    /// The next line, which must bear the nonce of the last order.
    fn read_line(&mut self, timeout_s: u64) -> Result<Line, Interruption> {
        let begin = labrt::now();
        loop {
            if let Some(end) = self.unparsed.iter().position(|byte| *byte == b'\n') {
                return self.take_line(end);
            }
            self.check_size_limits()?;

            let mut buffer = [0; 4096];
            match self.socket.read(&mut buffer).map_err(|error| error.kind()) {
                Ok(0) => return Err(Interruption::Disconnected),
                Ok(count) => self.unparsed.extend(&buffer[..count]),
                Err(ErrorKind::WouldBlock | ErrorKind::TimedOut) => {
                    if begin.elapsed() > Duration::from_secs(timeout_s) {
                        let message = format!("no message from the process for {timeout_s} s");
                        return reject(NO_ANSWER, message);
                    }
                }
                Err(ErrorKind::Interrupted) => {}
                Err(_) => return Err(Interruption::Disconnected),
            }
        }
    }

    /// Removes and parses the line whose newline is at index `end` of `unparsed`.
    fn take_line(&mut self, end: usize) -> Result<Line, Interruption> {
        let bytes: Vec<u8> = self.unparsed.drain(..=end).collect();
        match Line::parse(&self.nonce, String::from_utf8_lossy(&bytes).trim_end()) {
            Some(line) => Ok(line),
            None => reject(FORGED, "a line lacks the nonce of the run"),
        }
    }

    /// Rejects a process that floods the socket or its output.
    fn check_size_limits(&self) -> Result<(), Interruption> {
        if self.unparsed.len() > MAX_LINE_BYTES {
            return reject(FORGED, "a line is too long");
        }
        let max_mb = self.limits.output_mb;
        if self.output.bytes_of_run() > max_mb << 20 {
            return reject("output", format!("more than {max_mb} MB were printed"));
        }
        Ok(())
    }

    /// Waits for the process to exit, unless the `exchange` with it was rejected, and then kills
    /// whatever is left of it.
    pub fn finish(mut self, exchange: Result<(), Interruption>) -> Exit {
        let is_rejected = matches!(exchange, Err(Interruption::Rejected(_)));
        let status =
            self.exit_status_within(if is_rejected { Duration::ZERO } else { EXIT_TIMEOUT });

        // This also kills all processes that it has started.
        kill_group(&self.child);
        let status = status.or_else(|| self.child.wait().ok());
        let printed = self.output.take();

        let failure = match (exchange, status) {
            (Ok(()), Some(status)) if status.success() => None,
            (Err(Interruption::Rejected(failure)), _) => Some(failure),
            (_, Some(status)) => Some(explain_exit(status, &printed)),
            (_, None) => Some(Failure::new("no end", "the process cannot be waited for")),
        };
        Exit { failure, printed }
    }

    /// Returns `None` if the process is still running after `timeout`, or cannot be waited for.
    fn exit_status_within(&mut self, timeout: Duration) -> Option<ExitStatus> {
        let begin = labrt::now();
        loop {
            match self.child.try_wait() {
                Ok(None) if begin.elapsed() < timeout => labrt::sleep(Duration::from_millis(2)),
                Ok(status) => return status,
                Err(_) => return None,
            }
        }
    }

    /// Tells the process that there are no more orders, and checks its last line.
    pub fn shut_down(&mut self) -> Result<(), Interruption> {
        // This may fail if the process has already ended, which the next read will show.
        let _ = self.socket.shutdown(Shutdown::Write);
        match self.read_line(EXIT_TIMEOUT.as_secs())? {
            Line::Marks(all) if self.reached_marks.iter().all(|mark| all.contains(mark)) => Ok(()),
            _ => reject(FORGED, "the coverage points differ from those of the runs"),
        }
    }
}
