//! A worker: a test binary that runs one test under a range of seeds and reports the start and the
//! end of each run.
//!
//! Each range has its own process, because a run can end its process: by an abort, a stack
//! overflow, or a kill from outside.

use std::collections::VecDeque;
use std::io::{BufRead as _, BufReader, Read};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::Arc;

use anyhow::{Context as _, Result};
use labrt::channel::Sender;
use runner::protocol::Line;

use crate::binaries::Test;

/// An event for the loop that supervises the workers, which it knows by their numbers.
pub enum Message {
    /// The worker has reported something, such as the end of a run.
    Line(u64, Line),
    /// The worker has closed its output, so it is about to exit.
    Closed(u64),
    /// The user wants to stop.
    Interrupt,
}

/// How many of the last lines of stderr are kept.
const TAIL_LINES: usize = 30;

/// Longer lines are truncated to this many bytes, in case a process prints endlessly.
const LONGEST_LINE: u64 = 1 << 20;

const SIGABRT: i32 = 6;
const SIGSEGV: i32 = 11;

/// A running process, whose output is read by background tasks.
pub struct Worker {
    child: Child,
    /// The last lines of its stderr, which explain a crash.
    stderr: Arc<labrt::Mutex<VecDeque<String>>>,
    stderr_reader: Option<labrt::JoinHandle<()>>,
}

impl Worker {
    /// Starts worker `number`. The environment `variables` give it its seeds, and its reports go to
    /// `messages`.
    pub fn start(
        number: u64,
        test: &Test,
        variables: &[(&str, String)],
        messages: &Sender<Message>,
    ) -> Result<Worker> {
        let key = report_key();
        let mut child = worker_command(test, variables, &key)
            .spawn()
            .with_context(|| format!("cannot start {}", test.binary.display()))?;

        if let Some(stdout) = child.stdout.take() {
            let messages = messages.clone();
            labrt::spawn_named("worker stdout", move || {
                forward_reports(number, &key, stdout, &messages)
            });
        }
        let stderr: Arc<labrt::Mutex<VecDeque<String>>> = Arc::default();
        let stderr_reader = child.stderr.take().map(|pipe| {
            let tail = Arc::clone(&stderr);
            labrt::spawn_named("worker stderr", move || keep_last_lines(pipe, &tail))
        });
        Ok(Worker { child, stderr, stderr_reader })
    }

    pub fn kill(&mut self) {
        // The worker may already have exited.
        let _ = self.child.kill();
    }

    /// Waits for the end of the process. Returns its exit status and the end of its stderr.
    pub fn wait(mut self) -> Result<(ExitStatus, Vec<String>)> {
        let status = self.child.wait().context("cannot wait for a worker")?;
        if let Some(reader) = self.stderr_reader.take() {
            let _ = reader.join();
        }
        let tail = self.stderr.lock().drain(..).collect();
        Ok((status, tail))
    }
}

/// The command that runs `test` with piped output, and has it mark its reports with `key`.
fn worker_command(test: &Test, variables: &[(&str, String)], key: &str) -> Command {
    let mut command = test.command();
    command.envs(variables.iter().map(|(name, value)| (*name, value)));
    command.env("LAB_REPORT", key);

    // A long backtrace would replace the message of the panic in the lines that are kept.
    command.env("RUST_BACKTRACE", "0");
    command.stdout(Stdio::piped()).stderr(Stdio::piped());

    // Ctrl-C must reach only this process, because a worker that it killed would look like a
    // failed run.
    #[cfg(unix)]
    std::os::unix::process::CommandExt::process_group(&mut command, 0);
    command
}

/// Returns a key that no other output contains, made from the process id and the time. A test
/// process puts it before each report, which tells reports apart from whatever the test prints.
pub fn report_key() -> String {
    format!("lab-{}-{}", std::process::id(), labrt::now().as_nanos())
}

/// Reads `stream` to its end, and keeps the last [`TAIL_LINES`] lines in `tail`.
fn keep_last_lines(stream: impl Read, tail: &labrt::Mutex<VecDeque<String>>) {
    for line in lossy_lines(stream) {
        let mut tail = tail.lock();
        tail.push_back(line);
        if tail.len() > TAIL_LINES {
            tail.pop_front();
        }
    }
}

/// Sends on the lines of worker `number` that are marked with `key`, and discards all other output.
fn forward_reports(number: u64, key: &str, stdout: impl Read, messages: &Sender<Message>) {
    for text in lossy_lines(stdout) {
        if let Some(line) = Line::parse(key, &text)
            && messages.send(Message::Line(number, line)).is_err()
        {
            return;
        }
    }
    // This fails if the sweep has ended.
    let _ = messages.send(Message::Closed(number));
}

/// Reads lines until the stream ends, also with invalid UTF-8. A line is cut after
/// [`LONGEST_LINE`].
fn lossy_lines(stream: impl Read) -> impl Iterator<Item = String> {
    let mut stream = BufReader::new(stream);
    std::iter::from_fn(move || {
        let mut line = Vec::new();
        let read = stream.by_ref().take(LONGEST_LINE).read_until(b'\n', &mut line);
        if read.ok()? == 0 {
            return None;
        }
        if !line.ends_with(b"\n") {
            stream.skip_until(b'\n').ok()?;
        }
        Some(String::from_utf8_lossy(&line).trim_end().to_owned())
    })
}

/// Describes a crash. Returns its kind, such as `stack overflow`, and the most informative line of
/// the process's stderr.
pub fn describe_end(status: ExitStatus, stderr: &[String]) -> (String, String) {
    let reports_overflow =
        |line: &&String| line.contains("stack overflow") || line.contains("has overflowed");
    if let Some(line) = stderr.iter().find(reports_overflow) {
        return ("stack overflow".to_owned(), line.clone());
    }
    (describe_exit(status), last_message(stderr))
}

/// The last panic in `stderr`, or else its last line with text.
fn last_message(stderr: &[String]) -> String {
    if let Some(start) = stderr.iter().rposition(|line| line.contains(" panicked at ")) {
        // A panic has its location on one line, and its message on the next.
        let lines: Vec<&str> = stderr[start..].iter().take(2).map(|line| line.trim()).collect();
        return lines.join(" ");
    }
    let last = stderr.iter().rfind(|line| !line.trim().is_empty());
    last.cloned().unwrap_or_else(|| "nothing on its stderr".to_owned())
}

/// Describes how a process exited, such as `aborted (signal 6)`.
pub(crate) fn describe_exit(status: ExitStatus) -> String {
    match signal_of(status) {
        Some(SIGABRT) => "aborted (signal 6)".to_owned(),
        Some(SIGSEGV) => "segmentation fault (signal 11)".to_owned(),
        Some(number) => format!("killed (signal {number})"),
        None => format!("process ended ({status})"),
    }
}

#[cfg_attr(not(unix), expect(unused_variables))]
fn signal_of(status: ExitStatus) -> Option<i32> {
    cfg_select! {
        unix => std::os::unix::process::ExitStatusExt::signal(&status),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_endless_line_is_truncated() {
        let long = std::io::repeat(b'x').take(3 * LONGEST_LINE);
        let lines: Vec<String> = lossy_lines(long.chain(&b"\nnext\nlast"[..])).collect();
        assert_eq!(lines[0].len() as u64, LONGEST_LINE);
        assert_eq!(lines[1..], ["next", "last"]);
    }
}
