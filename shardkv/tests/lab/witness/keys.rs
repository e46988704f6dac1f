//! Compares the answers for one key. Finds two answers that no order of the operations explains, as
//! soon as the second one arrives. This module does no I/O.
//!
//! Versions make this cheap. They order all writes of a key, so it is enough to remember the answer
//! with the highest version, and the Puts that could still show up in later answers.

use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::time::Duration;

use kvapi::Error;
use tester::ServerName;

/// What a key holds at one version. Values can be large, so only their hashes are kept.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Content {
    /// 0 for a key that is absent.
    pub version: u64,
    pub value_hash: u64,
}

impl Content {
    pub fn new(version: u64, value: &str) -> Content {
        let mut hasher = DefaultHasher::new();
        value.hash(&mut hasher);
        Content { version, value_hash: hasher.finish() }
    }

    /// The content that `ErrNoKey` shows.
    pub fn absent() -> Content {
        Content::new(0, "")
    }
}

/// An answer of a clerk that shows the content of a key.
#[derive(Clone, Copy)]
pub struct Observation {
    pub content: Content,
    /// Whether this answer is the successful reply to the Put that wrote this content.
    pub is_write: bool,
    /// The server that answered last during the operation.
    pub server: Option<ServerName>,
    /// The error in that server's reply, if the clerk has returned something else.
    pub ignored_error: Option<Error>,
    /// The number of the clerk's client.
    pub client: u64,
    pub called_at: Duration,
    pub returned_at: Duration,
}

impl Observation {
    /// Whether this answer is too old for an operation that began after `earlier` had returned. A
    /// Get may show the same version again, but a Put must create a higher one.
    fn is_stale_after(&self, earlier: &Observation) -> bool {
        if self.is_write {
            self.content.version <= earlier.content.version
        } else {
            self.content.version < earlier.content.version
        }
    }

    /// Whether this answer is the better one to quote in a report: it has a higher version than
    /// `newest`, or it shows that the same version has reached another group.
    fn is_better_evidence_than(&self, newest: &Observation) -> bool {
        if self.content.version == newest.content.version {
            self.server.map(|server| server.group) != newest.server.map(|server| server.group)
        } else {
            self.content.version > newest.content.version
        }
    }
}

/// Answers that no correct service gives.
pub enum Violation {
    /// `later` has a lower version than `earlier`, or a content that cannot follow it.
    Contradiction { earlier: Observation, later: Observation },
    /// `put` and every other Put of its content have returned `ErrVersion`, but the answer `read`
    /// has that content.
    RejectedPutIsVisible { put: Observation, read: Observation },
}

/// The Puts that would write the same content. Any of them explains an answer that shows it.
#[derive(Default)]
struct EqualPuts {
    /// How many have been called.
    calls: usize,
    /// How many have returned `ErrVersion`.
    rejections: usize,
    last_rejected: Option<Observation>,
}

/// What is known about one key.
#[derive(Default)]
pub struct KeyHistory {
    /// An answer with the highest version so far.
    pub newest: Option<Observation>,
    /// The Puts, grouped by the content that they would write. Those that would write a version
    /// below the newest one are dropped.
    puts: BTreeMap<Content, EqualPuts>,
}

impl KeyHistory {
    /// Records the call of a Put. From now on, answers may show its content.
    pub fn record_put_call(&mut self, content: Content) {
        self.puts.entry(content).or_default().calls += 1;
    }

    /// Records an `ErrVersion`. The content of `put` is the one that it would have written.
    pub fn record_rejection(&mut self, put: Observation) -> Option<Violation> {
        let puts = self.puts.get_mut(&put.content)?;
        puts.rejections += 1;
        puts.last_rejected = Some(put);

        // Another clerk may have read this content while the Put was still in progress.
        let read = self.newest.filter(|newest| newest.content == put.content)?;
        self.find_visible_rejected_put(read)
    }

    /// Records an answer. `newest_at_call` is the value that `newest` had when its operation began.
    pub fn record_answer(
        &mut self,
        newest_at_call: Option<Observation>,
        answer: Observation,
    ) -> Option<Violation> {
        if let Some(earlier) = newest_at_call
            && answer.is_stale_after(&earlier)
        {
            return Some(Violation::Contradiction { earlier, later: answer });
        }

        if let Some(newest) = self.newest {
            if !self.is_possible(answer.content, newest.content) {
                return Some(Violation::Contradiction { earlier: newest, later: answer });
            }
            if !answer.is_better_evidence_than(&newest) {
                return None;
            }
        }

        self.newest = Some(answer);
        self.puts.retain(|content, _| content.version >= answer.content.version);
        self.find_visible_rejected_put(answer)
    }

    /// Whether the key can have had `content`, given that it is known to have had `newest`.
    fn is_possible(&self, content: Content, newest: Content) -> bool {
        match content.version.cmp(&newest.version) {
            // The two operations may have overlapped.
            Ordering::Less => true,
            // A version has only one value.
            Ordering::Equal => content == newest,
            // Some Put must have written the new version.
            Ordering::Greater => self.puts.contains_key(&content),
        }
    }

    /// A violation, if all Puts that could have written what `read` shows were rejected.
    fn find_visible_rejected_put(&self, read: Observation) -> Option<Violation> {
        let puts = self.puts.get(&read.content).filter(|puts| puts.calls == puts.rejections)?;
        Some(Violation::RejectedPutIsVisible { put: puts.last_rejected?, read })
    }
}
