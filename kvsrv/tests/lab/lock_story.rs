//! Watches the clients of one lock, so that a failure can show the Puts that led to it.
//!
//! When two clients hold a lock, both may have acquired it correctly. The mistake is then a release
//! by a third client, which only the Puts to the lock's key reveal.

use std::time::Duration;

use kvapi::{Clerk, Error, Version};
use labrt::Instant;
use tester::kv::TestClerk;
use tester::{Facts, Journal};

/// How many Puts of `release` calls a failure report shows.
const RELEASES: usize = 2;

/// What the clients of a lock have done, each event with the node of its client.
pub type LockJournal = Journal<(String, Event)>;

#[derive(Clone, PartialEq)]
pub enum Event {
    /// `acquire` has returned.
    Acquired,
    /// `release` is called.
    Releases,
    /// `release` has returned.
    Released,
    /// The lock calls its clerk's `put`.
    Puts {
        text: String,
        version: Version,
    },
    PutReturns(Result<(), Error>),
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

    fn node(&self) -> String {
        format!("client-{}", self.clerk.client().number())
    }

    pub fn record(&self, event: Event) {
        self.journal.record((self.node(), event));
    }

    /// Whether another client has held the lock since this one last acquired it.
    pub fn has_rival(&self) -> bool {
        let ((tenures, _), me) = (replay(self.journal.entries()), self.node());
        let own = tenures.iter().rfind(|it| it.node == me);
        own.is_some_and(|own| tenures.iter().any(|it| it.node != me && it.overlaps(own)))
    }

    /// The story of a failure that this client notices after it has acquired the lock: how it got
    /// the lock, who else held it at the same time, and the releases in between.
    pub fn story(&self) -> Facts {
        let (tenures, puts) = replay(self.journal.entries());
        let me = self.node();
        let Some(own) = tenures.iter().rfind(|it| it.node == me) else { return Facts::default() };
        let rival = tenures.iter().rfind(|it| it.node != me && it.overlaps(own));
        let mut facts = Facts::default();
        let mut lowest = None;
        for tenure in rival.into_iter().chain([own]) {
            let node = &tenure.node;
            let put = tenure.put.map(|at| &puts[at]);
            lowest = lowest.into_iter().chain(put.map(|put| put.version)).min();
            let after = put.map_or(String::new(), |put| format!(", after {}", put.call()));
            let text = format!("{node}'s acquire returns{after}");
            facts = facts.nodes([node]).step(tenure.from, [node], text);
        }
        // A Put with a lower version cannot have overwritten either of these two.
        let releases = puts.iter().filter(|put| put.is_release && put.may_have_written());
        for put in releases.filter(|put| Some(put.version) > lowest).take(RELEASES) {
            let mut text = format!("in release, {} calls {}", put.node, put.call());
            let holder = tenures.iter().rfind(|it| it.node != put.node && it.includes(put.time));
            let holder = holder.map(|it| &it.node);
            text.extend(holder.map(|holder| format!(", while {holder} holds the lock")));
            facts = facts.step(put.time, [&put.node].into_iter().chain(holder), text);
        }
        facts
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
        let text = format!("Put({key}, {value:?}, version {version})");
        self.record(Event::Puts { text, version });
        let outcome = self.clerk.put_until(deadline, key, value, version);
        self.record(Event::PutReturns(outcome));
        outcome
    }
}

/// The time from the return of a client's `acquire` to its call of `release`.
struct Tenure {
    node: String,
    from: Duration,
    until: Option<Duration>,
    is_released: bool,
    /// The position of the last Put of `acquire`.
    put: Option<usize>,
}

impl Tenure {
    fn includes(&self, time: Duration) -> bool {
        self.from <= time && self.until.is_none_or(|until| time < until)
    }

    fn overlaps(&self, other: &Tenure) -> bool {
        self.includes(other.from) || other.includes(self.from)
    }
}

struct Put {
    node: String,
    time: Duration,
    text: String,
    version: Version,
    is_release: bool,
    outcome: Option<Result<(), Error>>,
}

impl Put {
    fn may_have_written(&self) -> bool {
        !matches!(self.outcome, Some(Err(Error::Version | Error::NoKey)))
    }

    fn call(&self) -> String {
        match self.outcome {
            None => format!("{} → no answer yet", self.text),
            Some(Ok(())) => format!("{} → OK", self.text),
            Some(Err(error)) => format!("{} → {error}", self.text),
        }
    }
}

fn replay(entries: Vec<(Duration, (String, Event))>) -> (Vec<Tenure>, Vec<Put>) {
    let (mut tenures, mut puts) = (Vec::<Tenure>::new(), Vec::<Put>::new());
    for (time, (node, event)) in entries {
        let open = tenures.iter_mut().rfind(|it| it.node == node).filter(|it| !it.is_released);
        let last_put = puts.iter().rposition(|it| it.node == node);
        match (event, open) {
            (Event::Acquired, _) => {
                let put = last_put.filter(|&at| !puts[at].is_release);
                tenures.push(Tenure { node, from: time, until: None, is_released: false, put });
            }
            (Event::Releases, Some(open)) => open.until = Some(time),
            (Event::Released, Some(open)) => open.is_released = true,
            (Event::Releases | Event::Released, None) => {}
            (Event::Puts { text, version }, open) => {
                let is_release = open.is_some();
                puts.push(Put { node, time, text, version, is_release, outcome: None });
            }
            (Event::PutReturns(outcome), _) => {
                if let Some(at) = last_put {
                    puts[at].outcome = Some(outcome);
                }
            }
        }
    }
    (tenures, puts)
}
