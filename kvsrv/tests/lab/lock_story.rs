//! Watches the clients of one lock, so that a failure can show the Puts that led to it.
//!
//! When two clients hold a lock, both may have acquired it correctly. The mistake is then a release
//! by a third client, which only the Puts to the lock's key reveal.
//!
//! During the run, the clients only append events to a shared journal. After a failure, the journal
//! is replayed into a [`History`], which picks the timed steps of the report, its *story*.

use std::fmt;
use std::time::Duration;

use kvapi::{Clerk, Error, Version};
use labrt::Instant;
use tester::kv::TestClerk;
use tester::{Facts, Journal};

use crate::harness::node_name;
use crate::witness::describe_outcome;

/// How many Puts of `release` calls a story shows at most.
const MAX_SHOWN_RELEASES: usize = 2;

/// What the clients of a lock have done, each event with the node name of its client.
pub type LockJournal = Journal<(String, Event)>;

/// The test records the calls of the lock, and [`WatchedClerk`] records the lock's Puts.
#[derive(Clone, PartialEq)]
pub enum Event {
    AcquireReturned,
    ReleaseCalled,
    ReleaseReturned,
    PutCalled { description: String, version: Version },
    PutReturned(Result<(), Error>),
}

/// The clerk of one client of the lock.
#[derive(Clone)]
pub struct WatchedClerk {
    clerk: TestClerk,
    journal: LockJournal,
}

impl WatchedClerk {
    pub fn new(clerk: &TestClerk, journal: &LockJournal) -> WatchedClerk {
        WatchedClerk { clerk: clerk.clone(), journal: journal.clone() }
    }

    /// Adds an event of this client to the journal, with the present time.
    pub fn record(&self, event: Event) {
        self.journal.record((self.node(), event));
    }

    /// Whether another client has held the lock since this one last acquired it.
    pub fn has_rival(&self) -> bool {
        let history = History::replay(&self.journal);
        history.last_hold_of(&self.node()).is_some_and(|own| history.rival_of(own).is_some())
    }

    /// The story of a failure that this client notices after it has acquired the lock: how it got
    /// the lock, who else held it at the same time, and the releases in between.
    pub fn story(&self) -> Facts {
        let history = History::replay(&self.journal);
        match history.last_hold_of(&self.node()) {
            Some(own) => history.story_of(own),
            None => Facts::default(),
        }
    }

    fn node(&self) -> String {
        node_name(self.clerk.client())
    }
}

impl Clerk for WatchedClerk {
    fn get_until(&self, deadline: Instant, key: &str) -> Result<(String, Version), Error> {
        self.clerk.get_until(deadline, key)
    }

    fn put_until(
        &self,
        deadline: Instant,
        key: &str,
        value: &str,
        version: Version,
    ) -> Result<(), Error> {
        let description = format!("Put({key}, {value:?}, version {version})");
        self.record(Event::PutCalled { description, version });
        let outcome = self.clerk.put_until(deadline, key, value, version);
        self.record(Event::PutReturned(outcome));
        outcome
    }
}

/// The time from the return of a client's `acquire` to its call of `release`.
struct Hold {
    node: String,
    acquired_at: Duration,
    release_called_at: Option<Duration>,
    has_release_returned: bool,
    /// The index in [`History::puts`] of the last Put that `acquire` made, if any.
    acquiring_put: Option<usize>,
}

impl Hold {
    fn includes(&self, time: Duration) -> bool {
        self.acquired_at <= time && self.release_called_at.is_none_or(|end| time < end)
    }

    fn overlaps(&self, other: &Hold) -> bool {
        self.includes(other.acquired_at) || other.includes(self.acquired_at)
    }
}

/// A Put that a lock has made.
struct Put {
    node: String,
    called_at: Duration,
    description: String,
    version: Version,
    /// Whether `release` made it, rather than `acquire`.
    is_release: bool,
    /// `None` while the Put has not returned.
    outcome: Option<Result<(), Error>>,
}

impl Put {
    fn may_have_written(&self) -> bool {
        !matches!(self.outcome, Some(Err(Error::Version | Error::NoKey)))
    }
}

/// For example, `Put(l, "", version 3) → OK`.
impl fmt::Display for Put {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let outcome = self.outcome.map_or("no answer yet", describe_outcome);
        write!(f, "{} → {outcome}", self.description)
    }
}

/// The holds and Puts of all clients, each in the order in which they began.
#[derive(Default)]
struct History {
    holds: Vec<Hold>,
    puts: Vec<Put>,
}

impl History {
    fn replay(journal: &LockJournal) -> History {
        let mut history = History::default();
        for (time, (node, event)) in journal.entries() {
            history.apply(time, node, event);
        }
        history
    }

    /// Adds one event. The journal is bounded, so the beginning of a hold or a Put may be missing.
    fn apply(&mut self, time: Duration, node: String, event: Event) {
        let last_put = self.puts.iter().rposition(|put| put.node == node);
        let last_hold = self.holds.iter_mut().rfind(|hold| hold.node == node);
        let open_hold = last_hold.filter(|hold| !hold.has_release_returned);

        match event {
            Event::AcquireReturned => self.holds.push(Hold {
                node,
                acquired_at: time,
                release_called_at: None,
                has_release_returned: false,
                acquiring_put: last_put.filter(|&index| !self.puts[index].is_release),
            }),
            Event::ReleaseCalled => {
                if let Some(hold) = open_hold {
                    hold.release_called_at = Some(time);
                }
            }
            Event::ReleaseReturned => {
                if let Some(hold) = open_hold {
                    hold.has_release_returned = true;
                }
            }
            Event::PutCalled { description, version } => self.puts.push(Put {
                node,
                called_at: time,
                description,
                version,
                is_release: open_hold.is_some(),
                outcome: None,
            }),
            Event::PutReturned(outcome) => {
                if let Some(index) = last_put {
                    self.puts[index].outcome = Some(outcome);
                }
            }
        }
    }

    fn last_hold_of(&self, node: &str) -> Option<&Hold> {
        self.holds.iter().rfind(|hold| hold.node == node)
    }

    /// The latest hold of another client that overlaps `own`. A correct lock allows none.
    fn rival_of(&self, own: &Hold) -> Option<&Hold> {
        self.holds.iter().rfind(|hold| hold.node != own.node && hold.overlaps(own))
    }

    fn acquiring_put(&self, hold: &Hold) -> Option<&Put> {
        hold.acquiring_put.map(|index| &self.puts[index])
    }

    /// Tells how this hold and its rival began, and which releases may have overwritten them.
    fn story_of(&self, own: &Hold) -> Facts {
        let holds: Vec<&Hold> = self.rival_of(own).into_iter().chain([own]).collect();
        let mut story = Facts::default();
        for hold in &holds {
            story = self.with_acquisition(story, hold);
        }

        // Only a Put with a higher version can have overwritten one of these acquisitions.
        let acquiring_puts = holds.iter().filter_map(|hold| self.acquiring_put(hold));
        let lowest_version = acquiring_puts.map(|put| put.version).min();
        let suspects = self
            .puts
            .iter()
            .filter(|put| put.is_release && put.may_have_written())
            .filter(|put| lowest_version.is_none_or(|lowest| put.version > lowest));
        for put in suspects.take(MAX_SHOWN_RELEASES) {
            story = self.with_release(story, put);
        }
        story
    }

    /// Adds the step in which a hold begins.
    fn with_acquisition(&self, story: Facts, hold: &Hold) -> Facts {
        let node = &hold.node;
        let text = match self.acquiring_put(hold) {
            Some(put) => format!("{node}'s acquire returns, after {put}"),
            None => format!("{node}'s acquire returns"),
        };
        story.nodes([node]).step(hold.acquired_at, [node], text)
    }

    /// Adds a Put of `release`, and names any other client that held the lock at that time.
    fn with_release(&self, story: Facts, put: &Put) -> Facts {
        let mut text = format!("in release, {} calls {put}", put.node);
        let mut nodes = vec![&put.node];

        let other_hold =
            self.holds.iter().rfind(|hold| hold.node != put.node && hold.includes(put.called_at));
        if let Some(Hold { node: holder, .. }) = other_hold {
            text += &format!(", while {holder} holds the lock");
            nodes.push(holder);
        }
        story.step(put.called_at, nodes, text)
    }
}
