//! Runs a cargo build behind a one-line progress display ([`build`]), and finds the executable that
//! it has made ([`program`]). Both search cargo's JSON messages as plain text.
//!
//! Deprecated: cargo shows the progress of builds itself, and nothing in this workspace uses this
//! crate. It stays for programs of earlier releases.
#![doc(hidden)] // internal: not part of the API reference, and new items are not promised
#![deprecated(note = "use `cargo run`, the crate cargo_metadata, and `lab::progress::StatusLine`")]
#![allow(deprecated, reason = "the crate uses its own items")]
#![forbid(unsafe_code)]
#![expect(clippy::disallowed_methods, clippy::disallowed_types, reason = "no simulation is here")]

use std::io::{self, BufRead as _, BufReader, IsTerminal as _};
use std::process::{Command, Stdio};
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::thread;
use std::time::{Duration, Instant};

/// Moves the cursor to the start of its line, and erases that line.
const CLEAR_LINE: &str = "\r\x1b[K";

/// Precedes the path of a program in cargo's messages.
const EXECUTABLE: &str = r#""executable":""#;

/// Occurs in cargo's message about a crate that it had to compile. The others are called fresh.
const COMPILED: &str = r#""fresh":false"#;

/// The text of a status line, which is shared with the thread that redraws it.
type SharedText = Arc<Mutex<String>>;

/// A status line that counts the seconds, so that nobody wonders whether a command still works. It
/// disappears when this value is dropped. Without a terminal, or by `default`, nothing is shown.
#[derive(Default)]
pub struct Ticking(Option<SharedText>);

impl Ticking {
    /// Starts an empty status line on stderr, if that is a terminal.
    #[must_use]
    pub fn start() -> Ticking {
        if !io::stderr().is_terminal() {
            return Ticking(None);
        }

        let text = Arc::default();
        let weak_text = Arc::downgrade(&text);
        let started = Instant::now();
        thread::spawn(move || redraw_each_second(&weak_text, started));
        Ticking(Some(text))
    }

    fn is_visible(&self) -> bool {
        self.0.is_some()
    }

    /// Replaces the text of the line. The cursor returns to its start, where other output begins.
    pub fn show(&self, text: &str) {
        if let Some(line) = &self.0 {
            let mut line = line.lock().unwrap_or_else(PoisonError::into_inner);
            text.clone_into(&mut line);
            eprint!("{CLEAR_LINE}{text}\r");
        }
    }
}

impl Drop for Ticking {
    fn drop(&mut self) {
        self.show("");
    }
}

/// Shows the text with the elapsed time, until its [`Ticking`] is dropped.
fn redraw_each_second(weak_text: &Weak<Mutex<String>>, started: Instant) {
    while let Some(shared_text) = weak_text.upgrade() {
        let text = shared_text.lock().unwrap_or_else(PoisonError::into_inner);
        if !text.is_empty() {
            eprint!("{CLEAR_LINE}{text}, {} s\r", started.elapsed().as_secs());
        }
        drop(text);
        thread::sleep(Duration::from_secs(1));
    }
}

/// Runs a cargo command that builds, and returns its messages and whether it has succeeded. The
/// command must contain `--quiet --message-format=json-render-diagnostics`.
///
/// On a terminal, one line counts the crates that were built. Otherwise one line says that there is
/// something to build. Both go to stderr, like the errors of the compiler.
///
/// # Errors
/// If cargo cannot be started.
pub fn build(command: &mut Command, what: &str) -> io::Result<(Vec<u8>, bool)> {
    let status = Ticking::start();
    status.show(&format!("building {what}"));
    let mut child = command.stdout(Stdio::piped()).spawn()?;

    let mut messages = Vec::new();
    let mut built = 0_u32;
    let mut output = BufReader::new(child.stdout.take().expect("it is piped"));
    let mut message = Vec::new();
    while output.read_until(b'\n', &mut message)? > 0 {
        if String::from_utf8_lossy(&message).contains(COMPILED) {
            built += 1;
            status.show(&format!("building {what}: crate {built}"));
            if built == 1 && !status.is_visible() {
                eprintln!("building {what}");
            }
        }
        messages.append(&mut message);
    }
    Ok((messages, child.wait()?.success()))
}

/// The path of the executable `name`, according to the messages that [`build`] has returned.
#[must_use]
pub fn program(messages: &[u8], name: &str) -> Option<String> {
    let text = String::from_utf8_lossy(messages);
    let name_field = format!(r#""name":"{name}""#);
    let line =
        text.lines().rfind(|line| line.contains(&name_field) && line.contains(EXECUTABLE))?;
    let path = line.split(EXECUTABLE).nth(1)?.split('"').next()?;
    // JSON doubles the backslashes of a Windows path.
    Some(path.replace(r"\\", r"\"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_program_of_a_build_is_found() {
        let messages = br#"{"target":{"name":"labrt"},"executable":null}
{"target":{"kind":["bin"],"name":"lab"},"executable":"/labs/target/debug/lab","fresh":true}
{"reason":"build-finished","success":true}"#;
        assert_eq!(program(messages, "lab").as_deref(), Some("/labs/target/debug/lab"));
        assert_eq!(program(messages, "labrt"), None);
    }
}
