//! The folder that the workers of a test share. A worker can fail in the middle of a write.
//!
//! The folder enforces the rule that nobody may see a half-written file. It fails the test if a
//! worker reads or renames one, or writes an output file under its final name.

use std::collections::BTreeSet;
use std::io::{Error, ErrorKind, Result};
use std::sync::Arc;

use labrt::files::{Folder as _, SimFolder};
use labrt::{Mutex, Node};
use mapreduce::Files;

use crate::failures::Failures;
use crate::story::Event;

const OUTPUT_PREFIX: &str = "mr-out-";

/// A folder in memory that checks how the workers use it.
pub struct SharedFolder {
    /// The files themselves, which the test can access without any checks or failures.
    pub files: SimFolder,
    open_writes: Mutex<BTreeSet<OpenWrite>>,
    /// Makes workers crash or stall. Its `story` records events for the report of a failed test.
    failures: Arc<Failures>,
}

/// A write that has begun and not finished. It stays open if the worker crashes.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct OpenWrite {
    file: String,
    /// The name of the worker's node.
    worker: String,
}

impl SharedFolder {
    pub fn new(failures: Arc<Failures>) -> SharedFolder {
        SharedFolder { files: SimFolder::new(), open_writes: Mutex::default(), failures }
    }

    fn is_half_written(&self, file: &str) -> bool {
        self.open_writes.lock().iter().any(|write| write.file == file)
    }

    /// Records that the calling worker begins to write `file`. That replaces whatever a crashed
    /// worker has left in it, whereas a stalled worker will still continue its own write.
    fn begin_write(&self, file: &str) -> OpenWrite {
        let write = OpenWrite { file: file.to_owned(), worker: Node::current().name().to_owned() };
        let is_replaced =
            |other: &OpenWrite| other.file == file && self.failures.has_crashed(&other.worker);

        let mut open_writes = self.open_writes.lock();
        open_writes.retain(|other| !is_replaced(other));
        open_writes.insert(write.clone());
        write
    }
}

impl Files for SharedFolder {
    fn read(&self, name: &str) -> Result<String> {
        self.check_may_read(name);

        let Some(bytes) = self.files.read(name) else {
            let problem =
                format!("{name} does not exist: no worker has written it, or it was renamed");
            return Err(Error::new(ErrorKind::NotFound, problem));
        };
        String::from_utf8(bytes).map_err(Error::other)
    }

    fn write(&self, name: &str, content: &str) -> Result<()> {
        self.failures.story.record(Event::Writes(name.to_owned()));
        self.check_may_write(name);

        let write = self.begin_write(name);
        let file = self.files.open(name).or_else(|_| self.files.create(name))?;
        file.truncate(0)?;

        // Write in two steps, so that a crash or a stall leaves half a file.
        let (first_half, second_half) = content.as_bytes().split_at(content.len() / 2);
        file.write_at(0, first_half)?;
        self.failures.maybe_fail_in_write();
        file.write_at(first_half.len() as u64, second_half)?;
        file.sync()?;

        self.open_writes.lock().remove(&write);
        Ok(())
    }

    fn rename(&self, from: &str, to: &str) -> Result<()> {
        self.check_may_rename(from, to);

        self.files.rename(from, to)?;
        self.failures.story.record(Event::Publishes(to.to_owned()));
        Ok(())
    }
}

/// The rules for workers. Breaking one fails the test.
impl SharedFolder {
    fn check_may_read(&self, name: &str) {
        if self.is_half_written(name) {
            let problem = format!(
                "a worker reads {name} half-written\n\
                 hint: does a file get its name only when it is complete?"
            );
            self.failures.story.fatal_about(name, problem);
        }
    }

    fn check_may_write(&self, name: &str) {
        if name.starts_with(OUTPUT_PREFIX) {
            let problem =
                format!("others can see {name} half-written: write another file, then rename it");
            self.failures.story.fatal_about(name, problem);
        }
    }

    fn check_may_rename(&self, from: &str, to: &str) {
        if self.is_half_written(from) {
            let problem = format!(
                "{to} is half-written: it is renamed from {from} while a write to that file is \
                 open\n\
                 hint: does each execution of a task have a temporary name of its own?"
            );
            self.failures.story.fatal_about(from, problem);
        }
        if to.starts_with(OUTPUT_PREFIX) {
            self.check_line_order(from, to);
        }
    }

    /// Fails the test if `from` has the lines of the output file `to` in another order
    /// (requirement 1 of the lab's guide).
    fn check_line_order(&self, from: &str, to: &str) {
        let (Some(old), Some(new)) = (self.files.read(to), self.files.read(from)) else { return };
        if old != new && sorted_lines(&old) == sorted_lines(&new) {
            self.failures.story.fatal(format!(
                "two executions of a reduce task write the lines of {to} in different orders\n\
                 hint: are the keys sorted? A `HashMap` has another order each time"
            ));
        }
    }
}

fn sorted_lines(text: &[u8]) -> Vec<&[u8]> {
    let mut lines: Vec<&[u8]> = text.split(|&byte| byte == b'\n').collect();
    lines.sort_unstable();
    lines
}
