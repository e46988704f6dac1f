//! Runs a program under `strace`, and parses the system calls with which it uses files and sockets.
//!
//! strace stops a thread at both ends of a call, and records it before the thread continues. So if
//! one call waits for another, even in another thread, the trace shows them in that order, however
//! busy the machine is.

use std::collections::BTreeMap;
use std::fmt;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::servers::wait_for;

/// The calls to record. The patterns allow for their different names on different processors.
const TRACED: &str =
    "trace=/^(open|mkdir|rename|unlink)(at2?)?$,write,fsync,fdatasync,sendto,recvfrom";

/// Makes each sync of a file's data take 20 ms, so that a reply which does not wait for it
/// overtakes it even on a fast disk.
const SLOW_SYNCS: &str = "inject=fdatasync:delay_enter=20000";

/// The number of bytes that are recorded of each call's data.
const MAX_DATA_BYTES: &str = "65536";

/// Whether strace works here. If not, prints the line that `lab test` counts as a skip.
pub fn is_usable() -> bool {
    if !rig::is_installed("strace") {
        return false;
    }
    let may_trace = Command::new("strace").arg("true").output().unwrap().status.success();
    if !may_trace {
        println!("SKIPPED: this machine forbids ptrace");
    }
    may_trace
}

/// A command that runs `program`, and records its calls in `file`. Give the program only canonical
/// paths, so that they equal those which the kernel reports.
pub fn command(program: &Path, file: &Path) -> Command {
    let mut strace = Command::new("strace");
    strace.arg("-D"); // the program, not strace, is the process that the test can kill
    strace.args(["-f", "--seccomp-bpf"]); // follow all threads, but stop only at traced calls
    strace.args(["-y", "-xx"]); // show descriptors with their paths, and strings in hexadecimal
    strace.args(["-q", "-s", MAX_DATA_BYTES, "-e", TRACED, "-e", SLOW_SYNCS]);
    strace.arg("-o").arg(file).arg(program);
    strace
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Action {
    /// Opens a file or a directory, and changes nothing.
    Open,
    /// Creates a file or a directory.
    Create,
    /// Writes to a file.
    Write,
    Sync,
    Rename {
        from: PathBuf,
    },
    Remove,
    /// Writes to something else than a file, such as a socket or a pipe.
    Send,
    Receive,
}

/// A system call that has succeeded.
pub struct Call {
    pub thread: u32,
    pub action: Action,
    /// The file or directory, after any renaming. A socket has a name such as `socket:[4711]`.
    pub path: PathBuf,
    /// What was written, sent or received.
    pub data: Vec<u8>,
    /// The lines of the trace on which the call began and returned, which serve as a clock.
    pub began: usize,
    pub returned: usize,
}

impl Call {
    /// Parses a text such as `write(3<\x2f\x61>, "\x62", 1) = 1`. Returns `None` if it is no call,
    /// or one that has failed, has not returned, or has only peeked.
    fn parse(thread: u32, text: &str, began: usize, returned: usize) -> Option<Call> {
        let (invocation, result) = text.rsplit_once(" = ")?;
        let (name, arguments) = invocation.split_once('(')?;
        let result: usize = result.split(['<', ' ']).next()?.parse().ok()?;
        let arguments: Vec<&str> = arguments.split(", ").collect();
        let has_flag = |flag| invocation.contains(flag);
        let path =
            |index: usize| PathBuf::from(String::from_utf8_lossy_owned(decode(arguments[index])));

        // Calls such as `openat` take each path as a directory and a name.
        let takes_directories = name.ends_with("at") || name.ends_with("at2");
        let first_path = if takes_directories { path(0).join(path(1)) } else { path(0) };
        let (action, path) = match name {
            "open" | "openat" if has_flag("O_CREAT") => (Action::Create, first_path),
            "open" | "openat" => (Action::Open, first_path),
            "mkdir" | "mkdirat" => (Action::Create, first_path),
            "rename" => (Action::Rename { from: first_path }, path(1)),
            "renameat" | "renameat2" => {
                (Action::Rename { from: first_path }, path(2).join(path(3)))
            }
            "unlink" | "unlinkat" => (Action::Remove, first_path),
            "fsync" | "fdatasync" => (Action::Sync, first_path),
            "write" if first_path.is_absolute() => (Action::Write, first_path),
            "write" | "sendto" => (Action::Send, first_path),
            "recvfrom" if !has_flag("MSG_PEEK") => (Action::Receive, first_path),
            _ => return None,
        };

        let mut data = Vec::new();
        if matches!(action, Action::Write | Action::Send | Action::Receive) {
            data = decode(arguments[1]);
            data.truncate(result);
        }
        Some(Call { thread, action, path, data, began, returned })
    }

    /// The last component of the path.
    pub fn name(&self) -> &str {
        self.path.file_name().and_then(|name| name.to_str()).unwrap_or_default()
    }

    pub fn syncs(&self, path: &Path) -> bool {
        self.action == Action::Sync && self.path == path
    }
}

impl fmt::Display for Call {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "`{:?} {}` on line {}", self.action, self.path.display(), self.began)
    }
}

/// The bytes that an argument spells as `\x2f\x61`.
fn decode(argument: &str) -> Vec<u8> {
    let escapes = argument.split('\\').skip(1);
    escapes.map(|escape| u8::from_str_radix(&escape[1..3], 16).unwrap()).collect()
}

/// The calls of a process, in the order in which they returned.
pub struct Trace {
    pub calls: Vec<Call>,
    /// If so, its threads may have stopped in the middle of their work.
    pub was_killed: bool,
}

impl Trace {
    /// Waits until strace has recorded the end of the process, and parses `file`.
    pub fn read(file: &Path) -> Trace {
        let text = wait_for("the end of the trace", || {
            std::fs::read_to_string(file).ok().filter(|text| is_complete(text))
        });

        // A call takes two lines if another thread is recorded before it returns.
        let mut unfinished = BTreeMap::new();
        let mut calls = Vec::new();
        for (number, (thread, event)) in (1..).zip(text.lines().filter_map(split_line)) {
            if let Some(start) = event.strip_suffix(" <unfinished ...>") {
                unfinished.insert(thread, (number, start));
            } else if let Some((_, end)) = event.split_once(" resumed>") {
                let (began, start) = unfinished.remove(&thread).expect("the call has begun");
                calls.extend(Call::parse(thread, &format!("{start}{end}"), began, number));
            } else {
                calls.extend(Call::parse(thread, event, number, number));
            }
        }
        Trace { calls, was_killed: text.contains("+++ killed") }
    }

    /// The calls that did `action` to a file whose name begins with `prefix`.
    pub fn select(&self, action: Action, prefix: &str) -> Vec<&Call> {
        let is_wanted = |call: &&Call| call.action == action && call.name().starts_with(prefix);
        self.calls.iter().filter(is_wanted).collect()
    }

    /// The calls that began after `earlier` had returned.
    pub fn after(&self, earlier: &Call) -> impl Iterator<Item = &Call> {
        self.calls.iter().filter(|call| call.began > earlier.returned)
    }
}

/// Splits a line into the id of a thread and what it did.
fn split_line(line: &str) -> Option<(u32, &str)> {
    let (thread, event) = line.split_once(' ')?;
    Some((thread.parse().ok()?, event.trim_start()))
}

/// Whether a trace shows the exit of its first thread, which the kernel reports after all others.
fn is_complete(text: &str) -> bool {
    let mut events = text.lines().filter_map(split_line);
    let Some((main_thread, _)) = events.next() else { return false };
    events.any(|(thread, event)| thread == main_thread && event.ends_with(" +++"))
}
