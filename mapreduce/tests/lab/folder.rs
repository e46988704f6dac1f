//! The folder that the workers of a test share. A worker can fail in the middle of a write.

use std::collections::BTreeSet;
use std::io::{Error, ErrorKind, Result};
use std::sync::Arc;

use labrt::files::{Folder as _, SimFolder};
use labrt::{Mutex, Node};
use mapreduce::Files;

use crate::failures::Failures;
use crate::story::Event;

pub struct SharedFolder {
    pub files: SimFolder,
    /// Files that are not complete, each with the node of the worker that writes it.
    unfinished: Mutex<BTreeSet<(String, String)>>,
    failures: Arc<Failures>,
}

impl SharedFolder {
    pub fn new(failures: Arc<Failures>) -> SharedFolder {
        SharedFolder { files: SimFolder::new(), unfinished: Mutex::default(), failures }
    }

    fn is_unfinished(&self, file: &str) -> bool {
        self.unfinished.lock().iter().any(|(name, _)| name == file)
    }

    /// Fails the test if `from` has the lines of the output file `to` in another order
    /// (requirement 1).
    fn check_order(&self, from: &str, to: &str) {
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

impl Files for SharedFolder {
    fn read(&self, name: &str) -> Result<String> {
        if self.is_unfinished(name) {
            self.failures.story.fatal_about(
                name,
                format!(
                    "a worker reads {name} half-written\n\
                     hint: does a file get its name only when it is complete?"
                ),
            );
        }
        let Some(bytes) = self.files.read(name) else {
            let problem =
                format!("{name} does not exist: no worker has written it, or it was renamed");
            return Err(Error::new(ErrorKind::NotFound, problem));
        };
        String::from_utf8(bytes).map_err(Error::other)
    }

    fn write(&self, name: &str, content: &str) -> Result<()> {
        self.failures.story.record(Event::Writes(name.to_owned()));
        if name.starts_with("mr-out-") {
            self.failures.story.fatal_about(
                name,
                format!("others can see {name} half-written: write another file, then rename it"),
            );
        }
        let me = (name.to_owned(), Node::current().name().to_owned());
        let mut unfinished = self.unfinished.lock();
        unfinished.retain(|(file, worker)| file != name || !self.failures.has_crashed(worker));
        unfinished.insert(me.clone());
        drop(unfinished);
        let file = self.files.open(name).or_else(|_| self.files.create(name))?;
        file.truncate(0)?;
        let (first, rest) = content.as_bytes().split_at(content.len() / 2);
        file.write_at(0, first)?;
        self.failures.point_in_write();
        file.write_at(first.len() as u64, rest)?;
        file.sync()?;
        self.unfinished.lock().remove(&me);
        Ok(())
    }

    fn rename(&self, from: &str, to: &str) -> Result<()> {
        if self.is_unfinished(from) {
            self.failures.story.fatal_about(from, format!(
"{to} is half-written: it is renamed from {from} while a write to that file is open"));
        }
        if to.starts_with("mr-out-") {
            self.check_order(from, to);
        }
        self.files.rename(from, to)?;
        self.failures.story.record(Event::Publishes(to.to_owned()));
        Ok(())
    }
}
