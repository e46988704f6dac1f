//! Tells the user immediately that a run seems to hang, or has taken too much memory.
//!
//! Such a run may be in the middle of a `println!`, and hold the lock of the stream for ever. So an
//! alarm takes no such lock, which also gets it past libtest's capture of output.

use crate::protocol::Line;
use crate::settings::{Mode, Settings};

/// Where alarms go.
#[derive(Clone)]
pub(crate) enum Alarms {
    /// To the `lab` command, as lines of the [protocol](crate::protocol) with this key.
    Lab(String),
    Stderr,
}

impl Alarms {
    pub(crate) fn new(settings: &Settings) -> Alarms {
        match &settings.report {
            // The playground reads only pages, and leaves stderr on the terminal.
            Some(key) if settings.mode != Mode::Play => Alarms::Lab(key.clone()),
            _ => Alarms::Stderr,
        }
    }

    /// Sends `line`, or prints `text`, which says the same.
    pub(crate) fn raise(&self, line: &Line, text: &str) {
        // Begin a new line, because libtest may have left one unfinished. If the write fails,
        // there is nobody left to tell.
        let _ = match self {
            Alarms::Lab(key) => {
                let json = serde_json::to_string(line).expect("an alarm has only text and numbers");
                write_unlocked(std::io::stdout(), &format!("\n{key} {json}\n"))
            }
            Alarms::Stderr => write_unlocked(std::io::stderr(), &format!("\n{text}\n")),
        };
    }
}

cfg_select! {
    unix => {
        fn write_unlocked(stream: impl std::os::fd::AsFd, text: &str) -> std::io::Result<()> {
            use std::io::Write as _;

            std::fs::File::from(stream.as_fd().try_clone_to_owned()?).write_all(text.as_bytes())
        }
    }
    _ => {
        fn write_unlocked(mut stream: impl std::io::Write, text: &str) -> std::io::Result<()> {
            stream.write_all(text.as_bytes())
        }
    }
}
