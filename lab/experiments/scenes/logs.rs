//! Describes the servers' Raft logs for the story of a scene, which is a scripted run.
//!
//! A script calls [`Stage::show_logs`] at the moment when the logs explain the most. Meanwhile, a
//! [`LossDetector`] runs in the background and adds a sentence whenever a server loses an entry.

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

#[derive(Clone, PartialEq)]
struct Entry {
    term: u64,
    /// The text of its [`Command`]; empty if the entry holds anything else.
    command: String,
}

/// The entries after the snapshot, by their indexes.
fn entries(log: &raft::Inside) -> BTreeMap<u64, Entry> {
    let mut entries = BTreeMap::new();
    for (index, (term, bytes)) in (log.snapshot_index + 1..).zip(&log.entries) {
        let decoded = labgob::decode::<Command>(bytes);
        let command = decoded.map(|command| format!("{command:?}")).unwrap_or_default();
        entries.insert(index, Entry { term: *term, command });
    }
    entries
}

impl Stage {
    /// Makes the report and the page show the logs as they are now.
    pub fn show_logs(&self) {
        let rows = Vec::from_iter(self.running().into_iter().map(|server| self.log_row(server)));
        let story = &mut *self.story.lock();
        let title = format!(
            "The logs after step {} (term and command of each entry; [ ] means committed):",
            story.steps.len()
        );
        // The next action of the script happens at this same instant, and must not show yet.
        story.logs = Some((now() - 1, [vec![title], rows].concat()));
    }

    /// One server's role, term and log, such as `S0 leader T2    [1 x=a]  2 get`.
    fn log_row(&self, server: usize) -> String {
        let log = self.log(server);
        let status = self.raft(server).state();
        let role = if status.is_leader() { "leader" } else { "follower" };
        let role_and_term = format!("{role} T{}", status.term.get());

        let mut row = format!("  S{server} {role_and_term:13}");
        if log.snapshot_index > 0 {
            row += &format!("[snapshot up to {}] ", log.snapshot_index);
        }
        for (index, Entry { term, command }) in entries(&log) {
            let (open, close) = if index <= log.commit_index { ('[', ']') } else { (' ', ' ') };
            row += &format!("{open}{term} {command}{close} ");
        }
        row.trim_end().to_owned()
    }
}

/// Notices entries that are overwritten or removed, by comparing each log with an earlier copy.
#[derive(Default)]
pub struct LossDetector {
    /// The [`entries`] of each server at the last comparison.
    previous_logs: BTreeMap<usize, BTreeMap<u64, Entry>>,
}

impl LossDetector {
    /// Adds a step for each server that has lost an entry since the last call, snapshots aside.
    pub fn report(&mut self, stage: &Stage) {
        for server in stage.running() {
            let log = stage.log(server);
            let present = entries(&log);
            let before = self.previous_logs.insert(server, present.clone()).unwrap_or_default();

            let mut expected = before.range(log.snapshot_index + 1..);
            let lost = expected.find(|(index, entry)| present.get(index) != Some(entry));
            if let Some((index, entry)) = lost {
                let text = describe_loss(server, *index, entry, present.get(index));
                stage.add_step(stage.node(server), text);
            }
        }
    }
}

fn describe_loss(server: usize, index: u64, lost: &Entry, replacement: Option<&Entry>) -> String {
    let old = &lost.command;
    match replacement.map(|entry| entry.command.as_str()) {
        Some("get") => format!("S{server} replaces entry {index}, {old}, with a Get"),
        Some(new) => format!("S{server} replaces entry {index}, {old}, with {new}"),
        None => format!("S{server} removes entry {index}, {old}, from its log"),
    }
}
