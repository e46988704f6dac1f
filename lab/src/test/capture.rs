//! Starts a test process in such a way that it never blocks on its output.
//!
//! Both streams pass through a [`Spool`], which is a buffer on disk:
//!
//! ```text
//!   stdout ──pipe──▶ task ──▶ spool ──▶ the caller
//!   stderr ─────────────────▶ spool ──▶ task ──▶ our stderr, or memory
//! ```
//!
//! Stdout is a pipe so that the process notices if this command is killed. Stderr is not, because a
//! server that a test has started could inherit that pipe and keep it open.

use std::io::{self, Write};
use std::process::{Child, Command, ExitStatus, Stdio};

use anyhow::{Context as _, Result};
use labrt::JoinHandle;

use super::spool::{Spool, WriteGuard};

/// What happens to the stderr of the process.
#[derive(Clone, Copy)]
pub(super) enum Stderr {
    /// It appears on our own stderr.
    Forward,
    /// It is returned by [`CapturedProcess::wait`].
    HoldBack,
}

/// A running process, and the two tasks that copy its output.
pub(super) struct CapturedProcess {
    child: Child,
    stdout_copier: JoinHandle<io::Result<u64>>,
    /// Returns the bytes that it has held back.
    stderr_copier: JoinHandle<Vec<u8>>,
    /// Keeps `stderr_copier` waiting for more until the process has exited.
    stderr_guard: WriteGuard,
}

impl CapturedProcess {
    /// Starts `command`. Returns the process and its stdout.
    pub(super) fn start(command: &mut Command, stderr: Stderr) -> Result<(CapturedProcess, Spool)> {
        let (stdout_spool, mut stdout_file, stdout_guard) = Spool::new()?;
        let (stderr_spool, stderr_file, stderr_guard) = Spool::new()?;

        command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(stderr_file);
        let mut child = command
            .spawn()
            .with_context(|| format!("cannot start {}", command.get_program().display()))?;

        let mut pipe = child.stdout.take().expect("it is piped");
        let stdout_copier = labrt::spawn(move || {
            let _guard = stdout_guard;
            io::copy(&mut pipe, &mut stdout_file)
        });
        let stderr_copier = labrt::spawn(move || copy_stderr(stderr_spool, stderr));
        Ok((CapturedProcess { child, stdout_copier, stderr_copier, stderr_guard }, stdout_spool))
    }

    pub(super) fn kill(mut self) {
        let _ = self.child.kill(); // it may have exited already
    }

    /// Waits for the process to exit. Returns its status, and any stderr that was held back.
    pub(super) fn wait(mut self) -> Result<(ExitStatus, Vec<u8>)> {
        let status = self.child.wait().context("cannot wait for a test process")?;
        drop(self.stderr_guard);
        self.stdout_copier.join()?.context("cannot buffer the output of a test process")?;
        Ok((status, self.stderr_copier.join()?))
    }
}

/// Reads `spool` to its end, and returns what was held back.
fn copy_stderr(mut spool: Spool, handling: Stderr) -> Vec<u8> {
    let mut held = Vec::new();
    let out: &mut dyn Write = match handling {
        Stderr::Forward => &mut io::stderr(),
        Stderr::HoldBack => &mut held,
    };
    let _ = io::copy(&mut spool, out); // the tests can go on without a reader of their logs
    held
}
