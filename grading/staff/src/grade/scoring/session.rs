//! One test process of a submission. The grader requests runs, and receives their records, through
//! a private socket.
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
use std::io::{ErrorKind, PipeReader, Read as _, Write as _};
use std::net::Shutdown;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::os::unix::process::ExitStatusExt as _;
use std::process::{Child, ExitStatus, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};
use std::time::Duration;

use anyhow::{Context as _, Result};
use lab::binaries::Test;
use lab::worker::describe_end;
use labrt::Mutex;
use runner::protocol::{Line, Order, RunRecord};
use serde::{Deserialize, Serialize};

use super::sandbox::{Limits, Sandbox};

/// CPU seconds after which a process is replaced, because its CPU limit covers all its runs
/// together.
const PROCESS_CPU_S: u64 = 10;
/// How often the limits are checked.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// How long a process may take to exit.
const EXIT_TIMEOUT: Duration = Duration::from_secs(10);
/// The longest line that a process may send.
const MAX_LINE_BYTES: usize = 1 << 20;
/// How many bytes are kept from the beginning of the output, and how many from its end.
const KEPT_BYTES: usize = 64 << 10;
/// The cause of a failure in which the process has not followed the protocol.
const FORGED: &str = "forged record";

/// The parameters of a run.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct RunSpec {
    pub seed: u64,
    /// Whether students know the seed.
    pub public: bool,
    /// Whether the run is repeated, to detect nondeterminism.
    pub twice: bool,
}

/// The result of a run.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Graded {
    #[serde(flatten)]
    pub wanted: RunSpec,
    /// `pass`, `fail` or `inconclusive`.
    pub verdict: String,
    /// Identifies the cause of a failure, so that runs can be grouped by it. Empty for a pass.
    pub cause: String,
    /// First line of the report.
    pub what: String,
    /// Whether a second run with the same seed took another path.
    pub unrepeatable: bool,
    /// Whether it violated safety, for example with wrong data or a second leader.
    #[serde(default)]
    pub broke_safety: bool,
    /// Why checks were skipped. The verdict covers only the other checks.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub skipped: Vec<String>,
    pub cpu_s: f64,
}

impl Graded {
    fn failed(wanted: RunSpec, failure: Failure) -> Graded {
        let Failure { cause, what } = failure;
        Graded { wanted, verdict: "fail".to_owned(), cause, what, ..Graded::default() }
    }

    fn new(wanted: RunSpec, record: RunRecord) -> Graded {
        let kind = record.kind.unwrap_or_else(|| "check".to_owned());
        let what = record.what.unwrap_or_default();
        let cause = match (record.verdict.as_str(), record.at) {
            ("pass", _) => String::new(),
            (_, Some(at)) => format!("{kind}: {at}"),
            (_, None) => kind,
        };
        Graded {
            wanted,
            broke_safety: record.broke_safety,
            verdict: record.verdict,
            skipped: record.skipped,
            cause,
            unrepeatable: record.divergence.is_some(),
            what: if what.is_empty() { record.divergence.unwrap_or_default() } else { what },
            cpu_s: record.cpu_s.unwrap_or(record.wall_s),
        }
    }

    pub fn is_pass(&self) -> bool {
        self.verdict == "pass"
    }

    /// The first line of the report, without a seed that students must not know.
    pub fn shown(&self) -> String {
        match self.wanted {
            RunSpec { public: true, .. } => self.what.clone(),
            RunSpec { seed, .. } => self.what.replace(&seed.to_string(), "secret"),
        }
    }

    fn was_killed(&self) -> bool {
        ["runaway", "livelock", "CPU time", "no answer"].contains(&self.cause.as_str())
    }
}

/// Once this many runs of a test have had to be killed, its other runs are skipped. Otherwise one
/// submission could take days of CPU time.
const MAX_KILLED_RUNS: u32 = 5;

/// Executes the runs of a test in as many processes as it takes, and returns a result for each run
/// together with the truncated output. `killed` counts the runs of this test that had to be killed.
pub fn run(
    test: &Test,
    runs: &[RunSpec],
    sandbox: &Sandbox,
    limits: &Limits,
    killed: &AtomicU32,
) -> Result<(Vec<Graded>, Vec<u8>)> {
    let mut results: Vec<Graded> = Vec::new();
    let mut printed = Vec::new();
    while results.len() < runs.len() {
        if killed.load(Ordering::SeqCst) >= MAX_KILLED_RUNS {
            let what = format!("{MAX_KILLED_RUNS} other runs of this test had to be killed");
            for spec in &runs[results.len()..] {
                results.push(Graded::failed(*spec, Failure::new("not run", &what)));
            }
            break;
        }

        let process = Process::start(test, sandbox, limits)?;
        let output = run_in_process(process, test, &runs[results.len()..], &mut results);
        if results.last().is_some_and(Graded::was_killed) {
            killed.fetch_add(1, Ordering::SeqCst);
        }
        if printed.len() < KEPT_BYTES {
            printed.extend(output);
        }
    }
    Ok((results, printed))
}

/// Executes runs until one fails or the process has used its CPU time, and then ends the process.
/// Adds at least one result to `results`, and returns the output.
fn run_in_process(
    mut process: Process,
    test: &Test,
    specs: &[RunSpec],
    results: &mut Vec<Graded>,
) -> Vec<u8> {
    let mut cpu_s = 0.0;
    for &spec in specs {
        let graded = match process.execute(test, spec) {
            Ok(graded) => graded,
            Err(interruption) => {
                let Exit { failure, printed } = process.finish(Err(interruption));
                results.extend(failure.map(|failure| Graded::failed(spec, failure)));
                return printed;
            }
        };

        cpu_s += graded.cpu_s;
        // A run that was stopped may have left something behind.
        let is_last = !graded.is_pass() || cpu_s > PROCESS_CPU_S as f64;
        results.push(graded);
        if is_last {
            break;
        }
    }

    // If a process does not exit cleanly, its last run fails.
    let shutdown = process.shut_down();
    let Exit { failure, printed } = process.finish(shutdown);
    if let Some(failure) = failure
        && let Some(last) = results.last_mut()
        && last.is_pass()
    {
        *last = Graded::failed(last.wanted, failure);
    }
    printed
}

/// Why a run has no valid record. The fields are those of [`Graded`].
struct Failure {
    cause: String,
    what: String,
}

impl Failure {
    fn new(cause: &str, what: impl Into<String>) -> Failure {
        Failure { cause: cause.to_owned(), what: what.into() }
    }
}

/// Why the exchange with a process has ended early.
enum Interruption {
    /// The socket is closed, so the process is exiting, and its exit status will say why.
    Disconnected,
    /// The process has broken the protocol or a limit, and is probably still running.
    Rejected(Failure),
}

fn reject<T>(cause: &str, what: impl Into<String>) -> Result<T, Interruption> {
    Err(Interruption::Rejected(Failure::new(cause, what)))
}

/// How a process has ended.
struct Exit {
    /// `None` if it has followed the protocol and exited cleanly.
    failure: Option<Failure>,
    printed: Vec<u8>,
}

/// A running test process.
struct Process {
    child: Child,
    /// Our end of the socket, whose other end is the standard input of the process.
    socket: UnixStream,
    /// Bytes that have arrived and are not a whole line yet.
    arrived: Vec<u8>,
    output: Arc<Output>,
    limits: Limits,
    /// The coverage points that its runs have reported.
    reached: BTreeSet<String>,
    /// The random text of the latest order, which every line must repeat.
    nonce: String,
}

impl Process {
    fn start(test: &Test, sandbox: &Sandbox, limits: &Limits) -> Result<Process> {
        let (socket, child_socket) = UnixStream::pair().context("cannot make a socket")?;
        socket.set_read_timeout(Some(POLL_INTERVAL))?;
        socket.set_write_timeout(Some(EXIT_TIMEOUT))?;

        // Earlier runs may have used `PROCESS_CPU_S`, and the last one may be executed twice.
        let process_limits = Limits { cpu_s: 2 * limits.cpu_s + PROCESS_CPU_S, ..limits.clone() };
        let mut command = sandbox.test(test, None, &process_limits);
        let (pipe_reader, pipe_writer) = std::io::pipe().context("cannot make a pipe")?;
        command.env("LAB_WORKER", "graded").stdin(Stdio::from(OwnedFd::from(child_socket)));
        command.stdout(pipe_writer.try_clone()?).stderr(pipe_writer);
        let child = command.spawn().context("cannot start a test")?;
        // The command holds copies of the socket and the pipe, which would keep them open.
        drop(command);

        let output = Arc::new(Output::default());
        let reader = Arc::clone(&output);
        labrt::spawn_named("output", move || reader.read(pipe_reader));
        Ok(Process {
            child,
            socket,
            arrived: Vec::new(),
            output,
            limits: limits.clone(),
            reached: BTreeSet::new(),
            nonce: String::new(),
        })
    }

    /// Orders a run and waits for its record.
    fn execute(&mut self, test: &Test, wanted: RunSpec) -> Result<Graded, Interruption> {
        let RunSpec { seed, twice, .. } = wanted;
        self.output.begin_run();
        self.nonce = format!("{:016x}{:016x}", labrt::random_u64(), labrt::random_u64());
        let order = Order { nonce: self.nonce.clone(), seed, twice };
        let order = serde_json::to_string(&order).expect("an order is plain data") + "\n";
        if self.socket.write_all(order.as_bytes()).is_err() {
            return Err(Interruption::Disconnected);
        }

        match self.line(self.limits.silent_s)? {
            Line::RunBegan(began) if began == seed => {}
            other => {
                return reject(FORGED, format!("{other:?} instead of the start of the run"));
            }
        }
        let record = match self.line(self.limits.silent_s)? {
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

        self.reached.extend(record.marks.keys().cloned());
        Ok(Graded::new(wanted, *record))
    }

    /// The next line, which must bear the nonce of the last order.
    fn line(&mut self, timeout_s: u64) -> Result<Line, Interruption> {
        let begin = labrt::now();
        loop {
            if let Some(end) = self.arrived.iter().position(|byte| *byte == b'\n') {
                let line: Vec<u8> = self.arrived.drain(..=end).collect();
                let text = String::from_utf8_lossy(&line);
                return match Line::parse(&self.nonce, text.trim_end()) {
                    Some(line) => Ok(line),
                    None => reject(FORGED, "a line lacks the nonce of the run"),
                };
            }

            if self.arrived.len() > MAX_LINE_BYTES {
                return reject(FORGED, "a line is too long");
            }
            if self.output.of_run() > self.limits.output_mb << 20 {
                return reject(
                    "output",
                    format!("more than {} MB were printed", self.limits.output_mb),
                );
            }

            let mut buffer = [0; 4096];
            match self.socket.read(&mut buffer) {
                Ok(0) => return Err(Interruption::Disconnected),
                Ok(count) => self.arrived.extend(&buffer[..count]),
                Err(error)
                    if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut) =>
                {
                    if begin.elapsed() > Duration::from_secs(timeout_s) {
                        return reject(
                            "no answer",
                            format!("no message from the process for {timeout_s} s"),
                        );
                    }
                }
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(_) => return Err(Interruption::Disconnected),
            }
        }
    }

    /// Waits for the process to exit, unless the `exchange` with it was rejected, and then kills
    /// whatever is left of it.
    fn finish(mut self, exchange: Result<(), Interruption>) -> Exit {
        let is_ending = !matches!(exchange, Err(Interruption::Rejected(_)));
        let begin = labrt::now();
        let status = loop {
            match self.child.try_wait() {
                Ok(None) if is_ending && begin.elapsed() < EXIT_TIMEOUT => {
                    labrt::sleep(Duration::from_millis(2));
                }
                Ok(status) => break status,
                Err(_) => break None,
            }
        };

        // This also kills all processes that it has started.
        kill(&self.child);
        let status = status.or_else(|| self.child.wait().ok());
        let printed = self.output.end();

        let failure = match (exchange, status) {
            (Ok(()), Some(status)) if status.success() => None,
            (Err(Interruption::Rejected(failure)), _) => Some(failure),
            (_, Some(status)) => Some(explain(status, &printed)),
            (_, None) => Some(Failure::new("no end", "the process cannot be waited for")),
        };
        Exit { failure, printed }
    }

    /// Tells the process that there are no more orders, and checks its last line.
    fn shut_down(&mut self) -> Result<(), Interruption> {
        let _ = self.socket.shutdown(Shutdown::Write); // it may have ended
        match self.line(EXIT_TIMEOUT.as_secs())? {
            Line::Marks(all) if self.reached.iter().all(|mark| all.contains(mark)) => Ok(()),
            _ => reject(FORGED, "the coverage points differ from those of the runs"),
        }
    }
}

/// Kills whatever is left of a process and its process group.
fn kill(child: &Child) {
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
    kill(child);
    child.wait()?;
    Ok(status)
}

/// Describes how a process exited. The shell of the sandbox reports signals as exit codes.
fn explain(status: ExitStatus, printed: &[u8]) -> Failure {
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

/// The output of a process. All of it is read, so that the process never blocks; only a part is
/// kept.
#[derive(Default)]
struct Output {
    bytes: AtomicU64,
    /// The number of bytes printed before the current run.
    before: AtomicU64,
    is_over: AtomicBool,
    kept: Mutex<KeptOutput>,
}

/// The first and the last [`KEPT_BYTES`] of an output.
#[derive(Default)]
struct KeptOutput {
    head: Vec<u8>,
    tail: Vec<u8>,
}

impl Output {
    fn read(&self, mut pipe: PipeReader) {
        let mut buffer = vec![0; 64 << 10];
        while let Ok(count @ 1..) = pipe.read(&mut buffer) {
            self.bytes.fetch_add(count as u64, Ordering::SeqCst);
            let mut kept = self.kept.lock();
            let KeptOutput { head, tail } = &mut *kept;
            let space_left = KEPT_BYTES.saturating_sub(head.len()).min(count);
            head.extend(&buffer[..space_left]);
            tail.extend(&buffer[space_left..count]);
            let surplus = tail.len().saturating_sub(KEPT_BYTES);
            tail.drain(..surplus);
        }
        self.is_over.store(true, Ordering::SeqCst);
    }

    fn begin_run(&self) {
        self.before.store(self.bytes.load(Ordering::SeqCst), Ordering::SeqCst);
    }

    /// The number of bytes that the current run has printed.
    fn of_run(&self) -> u64 {
        self.bytes.load(Ordering::SeqCst).saturating_sub(self.before.load(Ordering::SeqCst))
    }

    /// The stored output. Waits for the end of the output, but not for a process that has escaped.
    fn end(&self) -> Vec<u8> {
        let begin = labrt::now();
        while !self.is_over.load(Ordering::SeqCst) && begin.elapsed() < Duration::from_secs(1) {
            labrt::sleep(Duration::from_millis(1));
        }
        let KeptOutput { mut head, tail } = std::mem::take(&mut *self.kept.lock());
        head.extend(tail);
        head
    }
}
