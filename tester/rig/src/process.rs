//! Single processes: those that run in the background, and commands that run to their end.

use std::fmt::Display;
use std::io::{BufRead as _, BufReader};
use std::net::SocketAddr;
use std::process::{Child, ChildStdout, Command, Output, Stdio};
use std::sync::mpsc::{Receiver, sync_channel};
use std::time::{Duration, Instant};

/// The longest time until a server listens, even on a busy machine.
const START_TIMEOUT: Duration = Duration::from_secs(60);

/// A process blocks once this many lines of its output are waiting for the test to read them.
const UNREAD_LINES: usize = 1000;

/// A process that is killed when it is dropped.
pub struct Process {
    pub child: Child,
    /// The lines of its standard output that the test has not read yet.
    lines: Receiver<String>,
}

impl Process {
    /// Starts `command` with pipes as its standard input and output.
    pub fn spawn(command: &mut Command) -> Process {
        Process::with_separator(command, b'\n')
    }

    /// Like `spawn`, for a program whose lines end with `separator`.
    pub(crate) fn with_separator(command: &mut Command, separator: u8) -> Process {
        let child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn();
        let mut child = child.unwrap_or_else(|error| panic!("cannot start {command:?}: {error}"));
        let lines = read_in_background(child.stdout.take().expect("it is piped"), separator);
        Process { child, lines }
    }

    /// The next line of output. `None` if the output ends or the timeout passes first.
    pub(crate) fn next_line(&self, timeout: Duration) -> Option<String> {
        self.lines.recv_timeout(timeout).ok()
    }

    /// The lines of output, until it ends or until `timeout` has passed in total.
    fn lines_within(&self, timeout: Duration) -> impl Iterator<Item = String> {
        let began = Instant::now();
        std::iter::from_fn(move || self.next_line(timeout.checked_sub(began.elapsed())?))
    }

    /// The next line of output that contains `text`. `None` if the output ends or the timeout
    /// passes first.
    pub fn line_with(&self, text: &str, timeout: Duration) -> Option<String> {
        self.lines_within(timeout).find(|line| line.contains(text))
    }

    /// Discards the output until the process closes it, or until the timeout passes.
    pub(crate) fn wait_for_end_of_output(&self, timeout: Duration) {
        for _line in self.lines_within(timeout) {}
    }

    /// Waits until a server prints a line such as `server 1 listens at 127.0.0.1:22001`, and
    /// returns that address. `None` if the server exits instead, or hangs.
    pub fn listens_at(&self) -> Option<SocketAddr> {
        let line = self.line_with(" listens at ", START_TIMEOUT)?;
        let last_word = line.rsplit(' ').next()?;
        last_word.parse().ok()
    }

    pub fn is_running(&mut self) -> bool {
        self.child.try_wait().unwrap().is_none()
    }

    /// Sends a signal by name, such as `STOP`, unless the process has exited.
    pub fn signal(&mut self, signal: &str) {
        if self.is_running() {
            succeeds(&mut kill(signal, self.child.id()));
        }
    }

    /// Waits until the process exits. Returns `None` if a signal has killed it.
    #[track_caller]
    pub fn exit_code(&mut self, timeout: Duration) -> Option<i32> {
        crate::wait_for("the exit of a process", timeout, || self.child.try_wait().unwrap()).code()
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.child.kill(); // it may have exited
        let _ = self.child.wait();
    }
}

/// Passes the lines of `output` to a channel, because a pipe cannot be read with a timeout.
fn read_in_background(output: ChildStdout, separator: u8) -> Receiver<String> {
    let (sender, lines) = sync_channel(UNREAD_LINES);
    std::thread::spawn(move || {
        for line in BufReader::new(output).split(separator).map_while(Result::ok) {
            if sender.send(String::from_utf8_lossy_owned(line)).is_err() {
                break;
            }
        }
    });
    lines
}

/// A command that runs the test `name` of this test program. Such a test is the `main` function of
/// a server that exists only for tests, and returns immediately unless it finds its options in an
/// environment variable.
pub fn this_test(name: &str) -> Command {
    let mut command = Command::new(std::env::current_exe().unwrap());
    command.args(["--exact", name, "--nocapture"]);
    command
}

/// A command that sends a signal by name, such as `STOP`, to a process, or to a group if `id` is
/// negative. It uses the shell's own `kill`, because small containers lack the program.
pub fn kill(signal: &str, id: impl Display) -> Command {
    let mut shell = Command::new("sh");
    shell.args(["-c", r#"kill -s "$0" -- "$1""#, signal, &id.to_string()]);
    shell
}

/// Runs a command that must succeed, and returns its standard output.
#[track_caller]
pub fn succeeds(command: &mut Command) -> String {
    let output = command.output().unwrap_or_else(|error| panic!("{command:?}: {error}"));
    assert!(output.status.success(), "{command:?}\n{}", text(&output));
    String::from_utf8_lossy_owned(output.stdout)
}

/// The standard output of a command, followed by its standard error.
pub fn text(output: &Output) -> String {
    String::from_utf8_lossy(&output.stdout).into_owned() + &String::from_utf8_lossy(&output.stderr)
}

/// Whether a program is installed. If not, prints the line that `lab test` counts as a skip.
pub fn is_installed(program: &str) -> bool {
    let search = Command::new("sh").args(["-c", r#"command -v "$0""#, program]).output();
    let is_found = search.unwrap().status.success();
    if !is_found {
        let test = std::thread::current();
        println!("SKIPPED: {program} is not installed [{}]", test.name().unwrap_or("?"));
    }
    is_found
}
