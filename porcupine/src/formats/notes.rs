//! What a reader found in a file and did not use.
//!
//! A verdict is misleading if the check has silently skipped a part of the file. So the readers
//! count everything that they ignore, and the command prints the counts with the verdict.
//!
//! The readers also give new numbers to some clients. The notes remember these, so that a report
//! can refer to each client as the file does.

use std::collections::BTreeMap;
use std::fmt;

/// A record of what a file contains that the check ignores: for each kind of content, how often it
/// occurs and on which line it first appears. It also maps client numbers back to names.
///
/// `Display` lists the kinds in one line.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Notes {
    /// The ignored content, by its description, such as "events of the nemesis".
    kinds: BTreeMap<String, Occurrences>,
    /// The name in the file of each client that had to be given a number.
    clients: BTreeMap<i64, String>,
    /// Maps each number that a client was given after a timeout to the client's original number.
    successors: BTreeMap<i64, i64>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Occurrences {
    count: usize,
    first_line: u32,
}

/// The maximum number of kinds and of names that are listed. Other kinds are counted together.
const MAX_LISTED: usize = 16;

/// The note for values that accompany a call that failed or timed out.
pub(super) const UNUSED_ANSWERS: &str = "values beside errors";

impl Notes {
    /// Counts one occurrence of ignored content.
    pub(super) fn add(&mut self, kind: &str, line: u32) {
        let is_listed = self.kinds.len() < MAX_LISTED || self.kinds.contains_key(kind);
        let kind = if is_listed { kind } else { "other things" };
        if let Some(occurrences) = self.kinds.get_mut(kind) {
            occurrences.count += 1;
            occurrences.first_line = occurrences.first_line.min(line);
        } else {
            self.kinds.insert(kind.to_owned(), Occurrences { count: 1, first_line: line });
        }
    }

    pub(super) fn add_client_name(&mut self, client: i64, name: String) {
        self.clients.insert(client, name);
    }

    /// Records that `client` continues under the number `successor` after a timeout.
    pub(super) fn add_successor(&mut self, successor: i64, client: i64) {
        self.successors.insert(successor, client);
    }

    /// The original client number of an operation.
    ///
    /// After a timeout, a client continues under a new number, because the call that timed out
    /// stays open. A model whose [clients go on](crate::Model::clients_go_on) uses the original
    /// numbers, which preserves each client's order for the checks of weaker guarantees.
    pub fn client_of(&self, number: i64) -> i64 {
        self.successors.get(&number).copied().unwrap_or(number)
    }

    /// The name that a client has in the file, if it is not a whole number.
    pub fn name_of(&self, client: i64) -> Option<&str> {
        self.clients.get(&client).map(|name| &**name)
    }

    /// Each kind of ignored content, with its count and the line of its first occurrence.
    pub fn kinds(&self) -> impl Iterator<Item = (&str, usize, u32)> {
        self.kinds.iter().map(|(kind, seen)| (kind.as_str(), seen.count, seen.first_line))
    }

    /// The clients whose names in the file are not whole numbers: the number that each got, and its
    /// name. At most 16 of them.
    pub fn clients(&self) -> impl Iterator<Item = (i64, &str)> {
        self.clients.iter().take(MAX_LISTED).map(|(number, name)| (*number, &**name))
    }
}

impl fmt::Display for Notes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let entries: Vec<String> = self
            .kinds()
            .map(|(kind, count, line)| format!("{kind} ({count}, first in line {line})"))
            .collect();
        f.write_str(&entries.join(", "))
    }
}
