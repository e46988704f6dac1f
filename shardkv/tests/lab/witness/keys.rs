//! Compares the answers for one key. Finds two answers that no order of the operations explains, as
//! soon as the second one arrives. This module does no I/O.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::time::Duration;

use kvapi::Error;
use tester::ServerName;

/// A version of a key, and the hash of its value. An absent key has the version 0.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Content {
    pub version: u64,
    pub value: u64,
}

impl Content {
    pub fn new(version: u64, value: &str) -> Content {
        let mut hasher = DefaultHasher::new();
        value.hash(&mut hasher);
        Content { version, value: hasher.finish() }
    }
}

/// An answer that shows the content of a key.
#[derive(Clone, Copy)]
pub struct Seen {
    pub content: Content,
    /// Whether this answer is the successful reply to the Put that wrote this content.
    pub is_write: bool,
    /// The server that answered last during the operation.
    pub server: Option<ServerName>,
    /// The error in that server's reply, if the clerk has returned something else.
    pub overruled: Option<Error>,
    /// The number of the clerk's client.
    pub client: u64,
    pub called: Duration,
    pub returned: Duration,
}

pub enum Breach {
    /// `now` has a lower version than `before`, or a content that cannot follow it.
    Contradiction { before: Seen, now: Seen },
    /// `put` and every other Put of its content have returned `ErrVersion`, but the answer `shown`
    /// has that content.
    RejectedPutShows { put: Seen, shown: Seen },
}

#[derive(Default)]
struct Puts {
    called: usize,
    rejected: usize,
    last_rejected: Option<Seen>,
}

/// What is known about one key.
#[derive(Default)]
pub struct Key {
    /// An answer with the highest version so far.
    pub newest: Option<Seen>,
    /// The Puts, grouped by the content that they would write. Those that would write a version
    /// below the newest one are dropped.
    puts: BTreeMap<Content, Puts>,
}

impl Key {
    pub fn put_is_called(&mut self, content: Content) {
        self.puts.entry(content).or_default().called += 1;
    }

    /// Records an `ErrVersion`. The content of `put` is the one that it would have written.
    pub fn put_is_rejected(&mut self, put: Seen) -> Option<Breach> {
        let puts = self.puts.get_mut(&put.content)?;
        puts.rejected += 1;
        puts.last_rejected = Some(put);
        self.shows_rejected_put(self.newest.filter(|newest| newest.content == put.content)?)
    }

    fn shows_rejected_put(&self, shown: Seen) -> Option<Breach> {
        let puts = self.puts.get(&shown.content).filter(|puts| puts.called == puts.rejected)?;
        Some(Breach::RejectedPutShows { put: puts.last_rejected?, shown })
    }

    /// Records an answer. `floor` is the value that `newest` had when the operation was called, so
    /// the answer must not be older than `floor`.
    pub fn answer(&mut self, floor: Option<Seen>, now: Seen) -> Option<Breach> {
        let version = now.content.version;
        let is_later = |before: &Seen| before.content.version + u64::from(now.is_write) > version;
        if let Some(before) = floor.filter(is_later) {
            return Some(Breach::Contradiction { before, now });
        }
        if let Some(before) = self.newest {
            let is_same_version = version == before.content.version;
            let is_other_value = is_same_version && now.content != before.content;
            let is_unwritten =
                version > before.content.version && !self.puts.contains_key(&now.content);
            if is_other_value || is_unwritten {
                return Some(Breach::Contradiction { before, now });
            }
            let group = |seen: Seen| seen.server.map(|server| server.group);
            if version < before.content.version || is_same_version && group(now) == group(before) {
                return None;
            }
        }
        self.newest = Some(now);
        self.puts.retain(|content, _| content.version >= version);
        self.shows_rejected_put(now)
    }
}
