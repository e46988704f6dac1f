//! Adapts the settings of the operating system and the allocator to a long-running server.
//!
//! Every step is optional: if the system refuses one, the server runs with the setting that it has.

use std::io::IsTerminal as _;
use std::os::unix::process::CommandExt as _;
use std::process::Command;

use nix::sys::signal::{SigSet, Signal};
use rustix::fs::Mode;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// The files that a server needs for itself: log, snapshots, and connections to the other servers.
const OWN_FILES: usize = 400;

/// Prepares this process for running a server: makes new files private to its user, raises the
/// limit for open files as far as the system allows, and makes the allocator return freed memory to
/// the system. Returns the limit for open files. Call it first in `main`, because it may execute
/// the program again.
pub(crate) fn prepare_process() -> usize {
    return_freed_memory();
    keep_ignoring_hangups();
    rustix::process::umask(Mode::RWXG | Mode::RWXO);
    // The allocator keeps memory for each thread, and ten times as much with huge pages, so turn
    // those off.
    #[cfg(target_os = "linux")]
    let _ = rustix::thread::disable_transparent_huge_pages(true); // a kernel may not know it

    raise_file_limit()
}

/// Raises the soft limit for open files to the hard one. Returns the limit that then applies.
fn raise_file_limit() -> usize {
    let limit = getrlimit(Resource::Nofile);
    let raised = Rlimit { current: limit.maximum, ..limit };
    let limit = if setrlimit(Resource::Nofile, raised).is_ok() { raised } else { limit };
    max_files(limit)
}

/// Makes glibc return each freed block of at least 128 KiB to the system. By default, that
/// threshold grows to 32 MiB, and then each thread keeps the gaps between its large blocks: a store
/// with values of 1 MB needs 3 times its size instead of 2.3 times.
///
/// glibc reads this variable only when a process begins, so the process executes its program again.
/// If that fails, it continues as it is.
fn return_freed_memory() {
    const THRESHOLD_VARIABLE: &str = "MALLOC_MMAP_THRESHOLD_";
    const THRESHOLD_BYTES: usize = 128 << 10;
    if cfg!(target_env = "gnu")
        && std::env::var_os(THRESHOLD_VARIABLE).is_none()
        && let Ok(program) = std::env::current_exe()
    {
        let mut arguments = std::env::args_os();
        let mut command = Command::new(program);
        if let Some(name) = arguments.next() {
            command.arg0(name);
        }
        let _ = command.args(arguments).env(THRESHOLD_VARIABLE, THRESHOLD_BYTES.to_string()).exec();
    }
}

/// Keeps a process that `nohup` has started from stopping when its terminal closes. Call it before
/// any thread is started.
///
/// `nohup` makes the process ignore SIGHUP, but the handler for SIGINT and SIGTERM would take over
/// that signal as well. A blocked signal never reaches the handler.
pub fn keep_ignoring_hangups() {
    const SIGHUP_BIT: u128 = 1;
    let is_ignored = match ignored_signals() {
        Some(mask) => mask & SIGHUP_BIT != 0,
        // Without that information, go by the output, which `nohup` redirects.
        None => !std::io::stdout().is_terminal(),
    };
    if is_ignored {
        let _ = SigSet::from(Signal::SIGHUP).thread_block(); // it fails only for invalid arguments
    }
}

/// The signals that this process ignores, as a bit mask. `None` on systems other than Linux.
fn ignored_signals() -> Option<u128> {
    let status = std::fs::read_to_string("/proc/self/status").ok()?;
    let mask = status.lines().find_map(|line| line.strip_prefix("SigIgn:"))?;
    u128::from_str_radix(mask.trim(), 16).ok()
}

/// The number of files that this process can open for clients.
pub fn open_files() -> usize {
    max_files(getrlimit(Resource::Nofile)).saturating_sub(OWN_FILES)
}

/// The number of open files that `limit` currently allows.
fn max_files(limit: Rlimit) -> usize {
    limit.current.map_or(usize::MAX, |files| usize::try_from(files).unwrap_or(usize::MAX))
}
