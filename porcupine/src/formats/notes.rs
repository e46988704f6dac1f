//! What a reader found in a file and did not use.

use std::collections::BTreeMap;
use std::fmt;

/// A record of what a file contains that the check ignores: for each kind of content, how often it
/// occurs and on which line it first appears. It also maps client numbers back to names.
///
/// `Display` lists the kinds in one line.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Notes {
    kinds: BTreeMap<String, (usize, u32)>,
    clients: BTreeMap<i64, String>,
    /// Maps each number that a client was given after a timeout to the client's original number.
    successors: BTreeMap<i64, i64>,
}

/// The maximum number of kinds and of names that are listed. Other kinds are counted together.
const MOST: usize = 16;

/// The note for values that accompany a call that failed or timed out.
pub(super) const UNUSED_ANSWERS: &str = "values beside errors";

impl Notes {
    pub(super) fn add(&mut self, kind: &str, line: u32) {
        let room = self.kinds.len() < MOST || self.kinds.contains_key(kind);
        let kind = if room { kind } else { "other things" };
        match self.kinds.get_mut(kind) {
            Some((count, first)) => (*count, *first) = (*count + 1, line.min(*first)),
            None => drop(self.kinds.insert(kind.to_owned(), (1, line))),
        }
    }

    pub(super) fn name(&mut self, client: i64, name: String) {
        self.clients.insert(client, name);
    }

    pub(super) fn succeed(&mut self, successor: i64, client: i64) {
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
        self.kinds.iter().map(|(kind, (count, line))| (&**kind, *count, *line))
    }

    /// The clients whose names in the file are not whole numbers: the number that each got, and its
    /// name. At most 16 of them.
    pub fn clients(&self) -> impl Iterator<Item = (i64, &str)> {
        self.clients.iter().take(MOST).map(|(number, name)| (*number, &**name))
    }
}

impl fmt::Display for Notes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let kind = |(kind, count, line)| format!("{kind} ({count}, first in line {line})");
        f.write_str(&self.kinds().map(kind).collect::<Vec<_>>().join(", "))
    }
}
