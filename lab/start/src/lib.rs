//! Deprecated: cargo shows the progress of builds itself, and nothing in this workspace uses this
//! crate. It stays for programs of earlier releases.
#![doc(hidden)] // internal: not part of the API reference, and new items are not promised
#![deprecated(note = "use `cargo run`, the crate cargo_metadata, and `lab::progress::StatusLine`")]
#![allow(deprecated, reason = "the crate uses its own items")]
#![forbid(unsafe_code)]
#![expect(clippy::disallowed_methods, clippy::disallowed_types, reason = "no simulation is here")]

use std::io::{self, BufRead as _, BufReader, IsTerminal as _};
use std::process::{Command, Stdio};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

/// A line on the terminal that shows the seconds, too, so that nobody wonders whether a command
/// still works. The line goes when this value is dropped. Without a terminal, or by `default`,
/// there is none.
#[derive(Default)]
pub struct Ticking(Option<Arc<Mutex<String>>>);

impl Ticking {
    #[must_use]
    pub fn start() -> Ticking {
        let text = io::stderr().is_terminal().then(Arc::<Mutex<String>>::default);
        if let Some(text) = text.as_ref().map(Arc::downgrade) {
            let started = Instant::now();
            thread::spawn(move || {
                while let Some(text) = text.upgrade() {
                    let text = text.lock().unwrap_or_else(PoisonError::into_inner);
                    if !text.is_empty() {
                        eprint!("\r\x1b[K{text}, {} s\r", started.elapsed().as_secs());
                    }
                    drop(text);
                    thread::sleep(Duration::from_secs(1));
                }
            });
        }
        Ticking(text)
    }

    /// Replaces the text of the line. The cursor returns to its start, where other output begins.
    pub fn show(&self, text: &str) {
        if let Some(line) = &self.0 {
            let mut line = line.lock().unwrap_or_else(PoisonError::into_inner);
            text.clone_into(&mut line);
            eprint!("\r\x1b[K{text}\r");
        }
    }
}

impl Drop for Ticking {
    fn drop(&mut self) {
        self.show("");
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
    let line = Ticking::start();
    line.show(&format!("building {what}"));
    let mut child = command.stdout(Stdio::piped()).spawn()?;
    let (mut messages, mut built) = (Vec::new(), 0_u32);
    let mut output = BufReader::new(child.stdout.take().expect("it is piped"));
    loop {
        let start = messages.len();
        if output.read_until(b'\n', &mut messages)? == 0 {
            break;
        }
        if String::from_utf8_lossy(&messages[start..]).contains("\"fresh\":false") {
            built += 1;
            line.show(&format!("building {what}: crate {built}"));
            if built == 1 && line.0.is_none() {
                eprintln!("building {what}");
            }
        }
    }
    Ok((messages, child.wait()?.success()))
}

/// The program that a build has made, from its messages.
#[must_use]
pub fn program(messages: &[u8], name: &str) -> Option<String> {
    let text = String::from_utf8_lossy(messages);
    let name = format!("\"name\":\"{name}\"");
    let line = text.lines().rfind(|line| line.contains(&name) && line.contains(EXECUTABLE))?;
    let path = line.split(EXECUTABLE).nth(1)?.split('"').next()?;
    Some(path.replace("\\\\", "\\"))
}

/// The start of a path in cargo's messages.
const EXECUTABLE: &str = "\"executable\":\"";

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
