//! The Raft logs in the words of a story: their picture, and the entries that servers lose.

use std::collections::BTreeMap;
use std::fmt;

use kvraft::versioned::Request;
use serde::{Deserialize, Serialize};

use crate::stage::{Stage, now};

/// A request in the log, which prints as `x=a` or `get`.
#[derive(Serialize, Deserialize)]
#[serde(transparent)]
pub struct Command(Request);

impl fmt::Debug for Command {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.0 {
            Request::Put(put) => write!(f, "{}={}", put.key, put.value),
            Request::Get(_) => f.write_str("get"),
        }
    }
}

/// The term and the command of each entry, by index.
type Entries = BTreeMap<u64, (u64, String)>;

fn entries(log: &raft::Inside) -> Entries {
    let entry = |(term, command): &(u64, raft::Command)| {
        let command = labgob::decode::<Command>(command);
        (*term, command.map(|command| format!("{command:?}")).unwrap_or_default())
    };
    (log.snapshot_index + 1..).zip(log.entries.iter().map(entry)).collect()
}

impl Stage {
    /// Makes the report and the page show the logs as they are now.
    pub fn show_logs(&self) {
        let row = |server: usize| {
            let log = self.log(server);
            let status = self.raft(server).state();
            let role = if status.is_leader() { "leader" } else { "follower" };
            let mut row = format!("  S{server} {:13}", format!("{role} T{}", status.term.get()));
            if log.snapshot_index > 0 {
                row += &format!("[snapshot up to {}] ", log.snapshot_index);
            }
            for (index, (term, command)) in entries(&log) {
                let (open, close) = if index <= log.commit_index { ('[', ']') } else { (' ', ' ') };
                row += &format!("{open}{term} {command}{close} ");
            }
            row.trim_end().to_owned()
        };

        let rows = Vec::from_iter(self.running().into_iter().map(row));
        let story = &mut *self.story.lock();
        let title = format!(
            "The logs after step {} (term and command of each entry; [ ] means committed):",
            story.steps.len()
        );
        // The next action of the script happens at this same instant, and must not show yet.
        story.logs = Some((now() - 1, [vec![title], rows].concat()));
    }
}

/// The log of each server when it was last compared.
#[derive(Default)]
pub struct Losses(BTreeMap<usize, Entries>);

impl Losses {
    /// Adds a step for each server that has lost an entry since the last call, snapshots aside.
    pub fn report(&mut self, stage: &Stage) {
        for server in stage.running() {
            let log = stage.log(server);
            let present = entries(&log);
            let before = self.0.insert(server, present.clone()).unwrap_or_default();

            let mut expected = before.range(log.snapshot_index + 1..);
            let lost = expected.find(|(index, entry)| present.get(index) != Some(entry));
            let Some((index, (_, old))) = lost else { continue };
            let text = match present.get(index) {
                Some((_, new)) => {
                    let new = if new == "get" { "a Get" } else { new };
                    format!("S{server} replaces entry {index}, {old}, with {new}")
                }
                None => format!("S{server} removes entry {index}, {old}, from its log"),
            };
            stage.note(stage.address(server).to_string(), text);
        }
    }
}
