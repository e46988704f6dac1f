//! Ends child processes, and explains how they have exited.
//!
//! Each child leads a process group of its own, so one signal also kills what it has started.

use std::os::unix::process::ExitStatusExt as _;
use std::process::{Child, ExitStatus};
use std::time::Duration;

use anyhow::Result;
use lab::worker::describe_end;

use super::OUT_OF_CPU;
use super::process::Failure;

/// Kills whatever is left of a process and its process group.
pub(super) fn kill_group(child: &Child) {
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
pub(super) fn explain_exit(status: ExitStatus, printed: &[u8]) -> Failure {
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
        Some(SIGXCPU) => OUT_OF_CPU.to_owned(),
        Some(SIGXFSZ) => "wrote a file".to_owned(),
        _ => cause,
    };
    Failure { cause, what }
}
