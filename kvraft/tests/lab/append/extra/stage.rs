//! Three servers, a clerk that reads, and the story: the steps that a failure report lists.
//!
//! Every write of these tests is one letter, and each scenario has a key of its own. So a value
//! shows which writes were executed, in which order, and how often.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use kvapi::Error;
use kvapi::append::Clerk as _;
use kvraft::append::Machine;
use labrt::Instant;
use tester::kv::append::AppendHarness;
use tester::{Finding, Findings, Group, ServerName, run_time};

use super::tap::{Sent, Tapped};
use crate::harness::{Running, Servers};

/// The time that a call gets while a majority is running. It allows for several elections, and for
/// the clerk's timeout at each server.
pub const ANSWER_TIME: Duration = Duration::from_secs(20);

/// The rule that a Get at a deposed leader breaks, and the hint for it.
pub const NO_STALE_GET: &str = "a server without a majority answers no Get";
pub const THROUGH_THE_LOG: &str = "does each Get go through the log?";
/// The hint for a solution that executes a plain retry.
pub const NO_DETECTION: &str =
    "how does the state machine recognise a write that it has already executed?";
/// The hint for a solution that answers a plain retry of a Get wrongly.
pub const DUPLICATE_GET: &str = "what does the state machine reply to a duplicate Get?";

/// A write, with its letter.
#[derive(Clone, Copy)]
pub enum Write {
    Put(&'static str),
    Append(&'static str),
}

impl Write {
    /// The call, as a report shows it.
    pub fn on(self, key: &str) -> String {
        match self {
            Write::Put(value) => format!("Put({key}, {value:?})"),
            Write::Append(value) => format!("Append({key}, {value:?})"),
        }
    }

    pub fn call(self, by: &Tapped, key: &str, deadline: Instant) -> Result<(), Error> {
        match self {
            Write::Put(value) => by.clerk.put_until(deadline, key, value),
            Write::Append(value) => by.clerk.append_until(deadline, key, value),
        }
    }
}

/// A call of either kind, for scenarios in which the value that a Get returns does not matter.
#[derive(Clone, Copy)]
pub enum Call {
    Get,
    Write(Write),
}

impl Call {
    /// The call, as a report shows it.
    pub fn on(self, key: &str) -> String {
        match self {
            Call::Get => format!("Get({key})"),
            Call::Write(write) => write.on(key),
        }
    }

    pub fn make(self, by: &Tapped, key: &str, deadline: Instant) -> Result<(), Error> {
        match self {
            Call::Get => by.clerk.get_until(deadline, key).map(drop),
            Call::Write(write) => write.call(by, key, deadline),
        }
    }
}

/// A write whose call runs in a task of its own.
pub struct Pending {
    by: Tapped,
    key: String,
    what: String,
    began: Duration,
    /// Yields the result, and the time at which the call returned.
    task: labrt::JoinHandle<(Result<(), Error>, Duration)>,
}

impl Pending {
    pub fn begin(by: &Tapped, write: Write, key: &str) -> Pending {
        let (began, theirs, their_key) = (run_time(), by.clone(), key.to_owned());
        // The test may keep the clerk from an answer for a while.
        let deadline = labrt::now() + 2 * ANSWER_TIME;
        let task = tester::spawn(move || (write.call(&theirs, &their_key, deadline), run_time()));
        Pending { by: by.clone(), key: key.to_owned(), what: write.on(key), began, task }
    }

    /// The copies of its request so far.
    pub fn copies(&self) -> Vec<Sent> {
        copies(&self.by, &self.key, self.began)
    }

    /// Waits until the call returns.
    #[track_caller]
    pub fn join(self, stage: &mut Stage) {
        let (result, ended) = AppendHarness::join(self.task);
        stage.answer(&self.by, &self.what, self.began..ended, result);
    }

    /// Waits until the clerk has sent a copy to `server`, and returns that copy. Returns `None` if
    /// the call returns first.
    pub fn first_copy_to(&self, server: ServerName) -> Option<Sent> {
        loop {
            let copy = self.copies().into_iter().find(|copy| copy.to == server);
            if copy.is_some() || self.task.is_finished() {
                return copy;
            }
            labrt::sleep(Duration::from_millis(1));
        }
    }
}

fn copies(by: &Tapped, key: &str, since: Duration) -> Vec<Sent> {
    by.sent_since(since).into_iter().filter(|sent| sent.names(key)).collect()
}

/// The short name of a server, such as `S1`.
pub fn short(server: ServerName) -> String {
    format!("S{}", server.index)
}

pub struct Stage {
    h: AppendHarness,
    running: Running<Machine>,
    pub group: Group,
    /// Clerk B, whose messages are never lost.
    pub reader: Tapped,
    /// The steps of the present scenario: when, on which nodes, and what.
    story: Vec<(Duration, Vec<String>, String)>,
}

impl Stage {
    /// Three servers without snapshots.
    pub fn new(title: &str) -> Stage {
        Stage::with(Servers::new(3), title)
    }

    pub fn with(servers: Servers, title: &str) -> Stage {
        let (h, running) = servers.set_up();
        h.cluster().begin(title);
        let (group, reader) = (h.cluster().group(0), Tapped::new(h.cluster(), "clerk B"));
        Stage { h, running, group, reader, story: Vec::new() }
    }

    pub fn clerk(&self, name: &str) -> Tapped {
        Tapped::new(self.h.cluster(), name)
    }

    pub fn finish(self) {
        self.h.cleanup();
    }

    /// Forgets the story so far, because its scenario has passed.
    pub fn next_scenario(&mut self) {
        self.story.clear();
    }

    /// Adds a step to the story.
    pub fn tell(&mut self, at: Duration, nodes: &[&dyn ToString], text: impl Into<String>) {
        self.story.push((at, nodes.iter().map(|node| node.to_string()).collect(), text.into()));
    }

    /// Fails the test with this finding and the story.
    #[track_caller]
    pub fn fail(&self, mut finding: Finding) -> ! {
        for (at, nodes, text) in &self.story {
            finding = finding.step(*at, nodes, text);
        }
        Findings::of_run().fail(finding)
    }

    /// The server that leads in the latest term, once a Get has succeeded.
    #[track_caller]
    pub fn leader(&mut self) -> ServerName {
        self.read("unused");
        let states = self.running.rafts().into_iter().map(|(i, raft)| (i, raft.state()));
        let leader = states.max_by_key(|(_, state)| (state.is_leader(), state.term));
        self.group.server_name(leader.map_or(0, |(i, _)| i))
    }

    /// Whether a server still acts as the leader, although another one leads a later term.
    fn is_deposed(&self, server: ServerName) -> bool {
        let states = self.running.rafts().into_iter().map(|(i, raft)| (i, raft.state()));
        let terms: BTreeMap<usize, _> =
            states.filter(|(_, state)| state.is_leader()).map(|(i, it)| (i, it.term)).collect();
        terms.get(&server.index).is_some_and(|own| terms.values().any(|term| term > own))
    }

    /// A Get by clerk B.
    #[track_caller]
    pub fn read(&mut self, key: &str) -> String {
        let (by, began) = (self.reader.clone(), run_time());
        let result = by.clerk.get_until(labrt::now() + ANSWER_TIME, key);
        self.answer(&by, &format!("Get({key})"), began..run_time(), result)
    }

    /// Makes a write without adding it to the story.
    #[track_caller]
    pub fn write_quietly(&mut self, by: &Tapped, write: Write, key: &str) {
        let began = run_time();
        let result = write.call(by, key, labrt::now() + ANSWER_TIME);
        self.answer(by, &write.on(key), began..run_time(), result);
    }

    /// A write, and its step in the story. Returns the copy of its request that was sent last.
    #[track_caller]
    pub fn write(&mut self, by: &Tapped, write: Write, key: &str) -> Option<Sent> {
        let began = run_time();
        self.write_quietly(by, write, key);
        let last = copies(by, key, began).pop();
        let to =
            last.as_ref().map_or(String::new(), |it| format!(", last sent to {}", short(it.to)));
        let text = format!("{}: {} returns OK{to}", by.name, write.on(key));
        self.tell(run_time(), &[&by.node()], text);
        last
    }

    /// Adds a step if one of the `earlier` writes, each with its clerk and its key, had the same
    /// bytes as the write of `key` apart from the key. The two clerks then have the same id.
    pub fn tell_twin(&mut self, sent: &Sent, key: &str, earlier: &[(&Tapped, String, Sent)]) {
        let own = sent.without(key);
        let twin = earlier.iter().find(|(_, key, sent)| sent.without(key) == own);
        if let Some((by, other, sent)) = twin {
            let text =
                format!("{} writes {other}, with the same request apart from the key", by.name);
            self.tell(sent.at, &[&by.node()], text);
        }
    }

    /// Waits until a write whose clerk has had to retry returns, and adds its last copy to the
    /// story. Returns whether that copy has the same bytes as the first.
    #[track_caller]
    pub fn join_retry(&mut self, pending: Pending) -> bool {
        let (by, key, began) = (pending.by.clone(), pending.key.clone(), pending.began);
        pending.join(self);
        let copies = copies(&by, &key, began);
        let [first, .., last] = &copies[..] else { return true };
        let text = format!("{} retries at {}, and its call returns OK", by.name, short(last.to));
        self.tell(last.at, &[&by.node(), &last.to], text);
        first.request.args == last.request.args
    }

    /// Unwraps the result of a call that took this `time`, and during which a majority was running.
    #[track_caller]
    pub fn answer<T>(
        &mut self,
        by: &Tapped,
        what: &str,
        time: Range<Duration>,
        result: Result<T, Error>,
    ) -> T {
        let error = match result {
            Ok(answer) => return answer,
            Err(error) => error,
        };
        let sent = by.sent_since(time.start);
        let mut by_server: BTreeMap<String, (usize, usize)> = BTreeMap::new();
        for request in &sent {
            let (requests, replies) = by_server.entry(short(request.to)).or_default();
            (*requests, *replies) = (*requests + 1, *replies + usize::from(request.has_reply));
        }
        let count = |(server, (requests, replies)): (&String, &(usize, usize))| {
            format!("{requests} to {server} ({replies} got a reply)")
        };
        let counts = by_server.iter().map(count).collect::<Vec<String>>().join(", ");
        self.tell(time.start, &[&by.node()], format!("{} calls {what}", by.name));
        let text = format!("it returns {error}, after {} requests: {counts}", sent.len());
        self.tell(time.end, &[&by.node()], text);
        let took = (time.end - time.start).as_secs_f64();
        let observed = format!(
            "{what} returns {error} after {took:.1} s and {} requests: {counts}",
            sent.len()
        );
        let finding =
            Finding::new("a clerk that reaches a majority gets an answer", observed).not_safety();
        match by_server.len() {
            1 => self.fail(finding.hint("the clerk asked only one server: when does it move on?")),
            _ => self.fail(finding),
        }
    }

    /// Reads a key, and fails the test unless it has the `expected` value. `what` is the write in
    /// question.
    #[track_caller]
    pub fn expect(&mut self, key: &str, expected: &str, what: &str, hints: Hints) {
        let (began, found) = (run_time(), self.read(key));
        if found == expected {
            return;
        }
        let get = format!("Get({key}) returns {found:?} instead of {expected:?}");
        let count = |value: &str, letter: char| value.matches(letter).count();
        let is_twice = found.chars().any(|letter| count(&found, letter) > count(expected, letter));
        // A deposed leader lacks the latest writes, but the other servers have not lost them.
        let server = self.reader.sent_since(began).pop().map(|request| request.to);
        if let Some(old) = server.filter(|server| !is_twice && self.is_deposed(*server)) {
            let observed = format!("after {what}, {get} at the deposed leader {}", short(old));
            self.tell(run_time(), &[&self.reader.node(), &old], format!("clerk B: {observed}"));
            self.fail(Finding::new(NO_STALE_GET, observed).hint(THROUGH_THE_LOG));
        }
        // The write that is missing may be another one than the write in question.
        let is_missing = |letter: &char| count(&found, *letter) < count(expected, *letter);
        let missing = expected.chars().find(is_missing).map(|letter| format!("\"{letter}\""));
        let (rule, hint) = if is_twice {
            ("a write is executed only once", hints.if_twice)
        } else if missing.is_none() {
            ("writes take effect in their order", "")
        } else if hints.is_unacknowledged {
            ("a write takes effect even if its reply is lost", "")
        } else {
            ("an acknowledged write is not lost", hints.if_lost)
        };
        self.tell(run_time(), &[&self.reader.node()], format!("clerk B: {get}"));
        let other = missing.filter(|letter| !is_twice && !what.contains(letter.as_str()));
        let what = other.map_or(what.to_owned(), |it| format!("an acknowledged write of {it}"));
        let finding = Finding::new(rule, format!("after {what}, {get}"));
        self.fail(if hint.is_empty() { finding } else { finding.hint(hint) })
    }

    /// The central scenario. The leader executes a write of clerk A, but the reply is lost. Clerk B
    /// writes the same key, `meanwhile` happens to the old leader, and only then does a retry of A
    /// get through. `hint` is given if that retry is executed.
    #[track_caller]
    pub fn retry(
        &mut self,
        a: &Tapped,
        write: fn(&'static str) -> Write,
        key: &str,
        hint: &'static str,
        meanwhile: impl FnOnce(&mut Stage, ServerName),
    ) {
        self.next_scenario();
        let leader = self.leader();
        // Now the clerk knows the leader, and the servers know the clerk.
        self.write_quietly(a, Write::Put("-"), "other");
        a.lose_replies_from(key);
        let pending = Pending::begin(a, write("a"), key);
        let first_copy = pending.first_copy_to(leader);
        // If the solution loses the write, stop waiting and let `expect` below report it.
        let deadline = run_time() + Duration::from_secs(if labrt::is_simulated() { 5 } else { 40 });
        while self.read(key).is_empty() && !pending.task.is_finished() && run_time() < deadline {
            labrt::sleep(Duration::from_millis(1));
        }
        a.cut_off();
        let what = write("a").on(key);
        let (at, text) = match first_copy {
            Some(copy) => (copy.at, format!("sends {what} to the leader {}", short(leader))),
            None => (pending.began, format!("calls {what}")),
        };
        self.tell(at, &[&a.node(), &leader], format!("clerk A {text}, but any reply is lost"));
        let hints = Hints { is_unacknowledged: true, ..Hints::default() };
        self.expect(key, "a", &format!("one {what} that got no reply"), hints);
        let text = format!("clerk B sees the first execution: Get({key}) returns \"a\"");
        self.tell(run_time(), &[&self.reader.node()], text);

        self.write(&self.reader.clone(), write("b"), key);
        meanwhile(self, leader);
        a.reconnect();
        let is_same_request = self.join_retry(pending);
        let expected = if matches!(write("b"), Write::Put(_)) { "b" } else { "ab" };
        let hints = Hints::of_retry(is_same_request, hint);
        self.expect(key, expected, &format!("a retried {what}"), hints);

        // The clerk's next write must not be mistaken for one more retry.
        self.story.drain(1..3); // a story has room for six steps
        self.write(a, Write::Append("c"), key);
        self.expect(key, &format!("{expected}c"), &Write::Append("c").on(key), Hints::default());
    }

    /// A retry without any other fault. Several tests begin with it, so that they give their own
    /// hints only to a solution that handles this case.
    #[track_caller]
    pub fn plain_retry(&mut self, a: &Tapped) {
        self.retry(a, Write::Append, "key", NO_DETECTION, |_, _| {});
        self.next_scenario();
    }

    /// The replies to a Get of clerk A are lost until `meanwhile` has happened. `hint` is given if
    /// its retry then returns a wrong value.
    #[track_caller]
    pub fn retry_get(
        &mut self,
        a: &Tapped,
        key: &'static str,
        hint: &'static str,
        meanwhile: impl FnOnce(&mut Stage),
    ) {
        self.next_scenario();
        self.write(a, Write::Put("a"), key);
        self.expect(key, "a", &Write::Put("a").on(key), Hints::default());
        a.lose_replies_from(key);
        let (what, began, theirs) = (Call::Get.on(key), run_time(), a.clone());
        let deadline = labrt::now() + 2 * ANSWER_TIME;
        let get = tester::spawn(move || (theirs.clerk.get_until(deadline, key), run_time()));
        self.tell(began, &[&a.node()], format!("clerk A calls {what}, but the replies are lost"));
        labrt::sleep(Duration::from_millis(500));
        meanwhile(self);
        a.reconnect();
        let (result, ended) = AppendHarness::join(get);
        let found = self.answer(a, &what, began..ended, result);
        if found != "a" {
            self.tell(ended, &[&a.node()], format!("the call has returned {found:?}"));
            let observed = format!("{what} returns {found:?} instead of \"a\"");
            self.fail(
                Finding::new("a Get returns the value despite lost replies", observed).hint(hint),
            );
        }
    }
}

/// Guesses at the cause of a wrong value. An empty one is not shown.
#[derive(Clone, Copy, Default)]
pub struct Hints {
    pub if_twice: &'static str,
    pub if_lost: &'static str,
    /// Whether the write in question has had no reply, so that it cannot be called lost.
    pub is_unacknowledged: bool,
}

impl Hints {
    pub fn if_twice(if_twice: &'static str) -> Hints {
        Hints { if_twice, ..Hints::default() }
    }

    pub fn if_lost(if_lost: &'static str) -> Hints {
        Hints { if_lost, ..Hints::default() }
    }

    /// For a retry that is executed: `hint`, unless the clerk has changed its request.
    pub fn of_retry(is_same_request: bool, hint: &'static str) -> Hints {
        let changed = "the retry differs from the first request: how can a server recognise it?";
        Hints::if_twice(if is_same_request { hint } else { changed })
    }
}
