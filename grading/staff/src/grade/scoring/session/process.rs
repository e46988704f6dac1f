//! One test process of a submission. The grader requests runs, and receives their records, through
//! a private socket. The nonce is a random text that is new in each order.
//!
//! ```text
//!   grader ──{nonce, seed}──▶ test process     one order at a time
//!          ◀─nonce began──────                 then the body runs, with the submission's code
//!          ◀─nonce ended, record
//!          ◀─nonce marks──────                 after the last order
//! ```
//!
//! A run passes only if all these lines arrive in this sequence and match the order. Anything else
//! fails the run, such as an `exit(0)`, a line without the nonce, or an end without a beginning.

use std::collections::BTreeSet;
use std::io::{ErrorKind, Read as _, Write as _};
use std::net::Shutdown;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::os::unix::process::ExitStatusExt as _;
use std::process::{Child, ExitStatus, Stdio};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result};
use lab::binaries::Test;
use lab::worker::describe_end;
use runner::protocol::{Line, Order};

use super::output::Output;
use super::{Graded, RunSpec};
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
        let RunSpec { seed, twice, .. } = spec;
        self.output.begin_run();
        self.nonce = format!("{:016x}{:016x}", labrt::random_u64(), labrt::random_u64());
        let order = Order { nonce: self.nonce.clone(), seed, twice };
        let order = serde_json::to_string(&order).expect("an order is plain data") + "\n";
        if self.socket.write_all(order.as_bytes()).is_err() {
            return Err(Interruption::Disconnected);
        }

        match self.read_line(self.limits.silent_s)? {
            Line::RunBegan(began) if began == seed => {}
            other => {
                return reject(FORGED, format!("{other:?} instead of the start of the run"));
            }
        }
        let record = match self.read_line(self.limits.silent_s)? {
            Line::RunEnded(record) => record,
            other => {
                return reject(FORGED, format!("{other:?} instead of the end of the run"));
            }
        };

        let matches_order =
            record.test == test.name() && record.seed == Some(seed) && record.twice == twice;
        if record.verdict == "pass" && (!matches_order || record.kind.is_some()) {
            return reject(FORGED, "the record belongs to another run");
        }
        if record.cpu_s.is_some_and(|used| used > self.limits.cpu_s as f64) {
            return reject("CPU time", format!("the run took more than {} s", self.limits.cpu_s));
        }

        self.reached_marks.extend(record.marks.keys().cloned());
        Ok(Graded::new(spec, *record))
    }

    /// The next line, which must bear the nonce of the last order.
    fn read_line(&mut self, timeout_s: u64) -> Result<Line, Interruption> {
        let begin = labrt::now();
        loop {
            if let Some(end) = self.unparsed.iter().position(|byte| *byte == b'\n') {
                let line: Vec<u8> = self.unparsed.drain(..=end).collect();
                let text = String::from_utf8_lossy(&line);
                return match Line::parse(&self.nonce, text.trim_end()) {
                    Some(line) => Ok(line),
                    None => reject(FORGED, "a line lacks the nonce of the run"),
                };
            }

            self.check_size_limits()?;

            let mut buffer = [0; 4096];
            match self.socket.read(&mut buffer).map_err(|error| error.kind()) {
                Ok(0) => return Err(Interruption::Disconnected),
                Ok(count) => self.unparsed.extend(&buffer[..count]),
                Err(ErrorKind::WouldBlock | ErrorKind::TimedOut) => {
                    if begin.elapsed() > Duration::from_secs(timeout_s) {
                        let message = format!("no message from the process for {timeout_s} s");
                        return reject("no answer", message);
                    }
                }
                Err(ErrorKind::Interrupted) => {}
                Err(_) => return Err(Interruption::Disconnected),
            }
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

/// Kills whatever is left of a process and its process group.
fn kill_group(child: &Child) {
    let group = rustix::process::Pid::from_child(child);
    let _ = rustix::process::kill_process_group(group, rustix::process::Signal::KILL);
}

/// Waits for a process that leads a group, and then ends the group. `None` if the time ran out.
pub fn wait(child: &mut Child, timeout: Duration) -> Result<Option<ExitStatus>> {
    let begin = labrt::now();
    while child.try_wait()?.is_none() && begin.elapsed() < timeout {
        labrt::sleep(Duration::from_millis(10));
    }
    let status = child.try_wait()?;
    kill_group(child);
    child.wait()?;
    Ok(status)
}

/// Describes how a process exited. The shell of the sandbox reports signals as exit codes.
fn explain_exit(status: ExitStatus, printed: &[u8]) -> Failure {
    const SIGNAL_EXIT_BASE: i32 = 128;
    const SIGXCPU: i32 = 24;
    const SIGXFSZ: i32 = 25;

    let status = match status.code() {
        Some(code) if code > SIGNAL_EXIT_BASE => ExitStatus::from_raw(code - SIGNAL_EXIT_BASE),
        _ => status,
    };

    let text = String::from_utf8_lossy(printed);
    let lines: Vec<String> = text.lines().map(str::to_owned).collect();
    if let Some(line) = lines.iter().rfind(|line| line.contains("memory allocation of ")) {
        return Failure { cause: "memory".to_owned(), what: line.clone() };
    }

    let (cause, what) = describe_end(status, &lines);
    let cause = match status.signal() {
        Some(SIGXCPU) => "CPU time".to_owned(),
        Some(SIGXFSZ) => "wrote a file".to_owned(),
        _ => cause,
    };
    Failure { cause, what }
}
