//! The fixture for tests of duplicate detection: a [`Stage`] has three servers and a clerk that
//! reads. It also keeps the story of the current scenario, which is the list of steps that a
//! failure report shows.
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

use super::tap::{SentRequest, TappedClerk};
use crate::harness::{Running, Servers};

/// The time that a call gets while a majority is running. It allows for several elections, and for
/// the clerk's timeout at each server.
pub const ANSWER_TIME: Duration = Duration::from_secs(20);

/// How often a scenario checks whether a request has been sent or executed.
const POLL_INTERVAL: Duration = Duration::from_millis(1);

/// The rule that a Get at a deposed leader breaks.
pub const NO_STALE_GET: &str = "a server without a majority answers no Get";
/// The hint for a solution that breaks [`NO_STALE_GET`].
pub const THROUGH_THE_LOG: &str = "does each Get go through the log?";
/// The hint for a solution that executes a plain retry.
pub const NO_DETECTION: &str =
    "how does the state machine recognise a write that it has already executed?";
/// The hint for a solution that answers a plain retry of a Get wrongly.
pub const DUPLICATE_GET: &str = "what does the state machine reply to a duplicate Get?";

// ---- Calls ----

/// A write, with its letter.
#[derive(Clone, Copy)]
pub enum Write {
    Put(&'static str),
    Append(&'static str),
}

impl Write {
    /// The call, as a report shows it.
    pub fn describe(self, key: &str) -> String {
        match self {
            Write::Put(value) => format!("Put({key}, {value:?})"),
            Write::Append(value) => format!("Append({key}, {value:?})"),
        }
    }

    /// Makes the write, and waits for its result.
    pub fn call(self, caller: &TappedClerk, key: &str, deadline: Instant) -> Result<(), Error> {
        match self {
            Write::Put(value) => caller.clerk.put_until(deadline, key, value),
            Write::Append(value) => caller.clerk.append_until(deadline, key, value),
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
    pub fn describe(self, key: &str) -> String {
        match self {
            Call::Get => format!("Get({key})"),
            Call::Write(write) => write.describe(key),
        }
    }

    /// Makes the call, and waits for its result.
    pub fn make(self, caller: &TappedClerk, key: &str, deadline: Instant) -> Result<(), Error> {
        match self {
            Call::Get => caller.clerk.get_until(deadline, key).map(drop),
            Call::Write(write) => write.call(caller, key, deadline),
        }
    }

    /// Makes the call in a task of its own.
    pub fn spawn(self, caller: &TappedClerk, key: &str, deadline: Instant) -> CallTask {
        let caller = caller.clone();
        let key = key.to_owned();
        tester::spawn(move || (self.make(&caller, &key, deadline), run_time()))
    }
}

/// A task that yields the result of a call, and the time at which the call returned.
pub type CallTask = labrt::JoinHandle<(Result<(), Error>, Duration)>;

/// A write whose call runs in a task of its own.
pub struct PendingWrite {
    caller: TappedClerk,
    key: String,
    call_text: String,
    began: Duration,
    task: CallTask,
}

impl PendingWrite {
    /// Starts the write, and returns immediately.
    pub fn begin(caller: &TappedClerk, write: Write, key: &str) -> PendingWrite {
        let began = run_time();
        // The test may keep the clerk from an answer for a while.
        let deadline = labrt::now() + 2 * ANSWER_TIME;
        let task = Call::Write(write).spawn(caller, key, deadline);
        PendingWrite {
            caller: caller.clone(),
            key: key.to_owned(),
            call_text: write.describe(key),
            began,
            task,
        }
    }

    /// The copies of its request so far.
    pub fn copies(&self) -> Vec<SentRequest> {
        copies(&self.caller, &self.key, self.began)
    }

    /// Waits until the call returns.
    #[track_caller]
    pub fn join(self, stage: &mut Stage) {
        let (result, ended) = AppendHarness::join(self.task);
        stage.expect_answer(&self.caller, &self.call_text, self.began..ended, result);
    }

    /// Waits until the clerk has sent a copy to `server`, and returns that copy. Returns `None` if
    /// the call returns first.
    pub fn first_copy_to(&self, server: ServerName) -> Option<SentRequest> {
        loop {
            let copy = self.copies().into_iter().find(|copy| copy.to == server);
            if copy.is_some() || self.task.is_finished() {
                return copy;
            }
            labrt::sleep(POLL_INTERVAL);
        }
    }
}

/// The requests about `key` that `caller` has sent since this time of the run.
fn copies(caller: &TappedClerk, key: &str, since: Duration) -> Vec<SentRequest> {
    caller.sent_since(since).into_iter().filter(|sent| sent.mentions(key)).collect()
}

// ---- The stage ----

/// One step of a story.
struct Step {
    at: Duration,
    nodes: Vec<String>,
    text: String,
}

/// A running cluster, and the story of the scenario that a test plays on it.
pub struct Stage {
    harness: AppendHarness,
    replicas: Running<Machine>,
    pub group: Group,
    /// Clerk B, whose messages are never lost.
    pub reader: TappedClerk,
    story: Vec<Step>,
}

/// Setting up, and keeping the story.
impl Stage {
    /// Three servers without snapshots.
    pub fn new(title: &str) -> Stage {
        Stage::with(Servers::new(3), title)
    }

    /// Starts these servers, and prints the test's title.
    pub fn with(servers: Servers, title: &str) -> Stage {
        let (harness, replicas) = servers.set_up();
        harness.cluster().begin(title);
        let group = harness.cluster().group(0);
        let reader = TappedClerk::new(harness.cluster(), "clerk B");
        Stage { harness, replicas, group, reader, story: Vec::new() }
    }

    /// Creates a clerk, which reports call `name`.
    pub fn clerk(&self, name: &str) -> TappedClerk {
        TappedClerk::new(self.harness.cluster(), name)
    }

    /// Ends a test that has passed.
    pub fn finish(self) {
        self.harness.cleanup();
    }

    /// Forgets the story so far, because its scenario has passed.
    pub fn next_scenario(&mut self) {
        self.story.clear();
    }

    /// Adds a step to the story.
    pub fn add_step(&mut self, at: Duration, nodes: &[&dyn ToString], text: impl Into<String>) {
        let nodes = nodes.iter().map(|node| node.to_string()).collect();
        self.story.push(Step { at, nodes, text: text.into() });
    }

    /// Fails the test with this finding and the story.
    #[track_caller]
    pub fn fail(&self, mut finding: Finding) -> ! {
        for Step { at, nodes, text } in &self.story {
            finding = finding.step(*at, nodes, text);
        }
        Findings::of_run().fail(finding)
    }
}

/// Calls and checks. They fail the test if a call gets no answer.
impl Stage {
    /// Makes a Get, which must succeed, and returns the server that then leads in the latest term.
    #[track_caller]
    pub fn wait_for_leader(&mut self) -> ServerName {
        self.read("unused");
        let states = self.replicas.rafts().into_iter().map(|(index, raft)| (index, raft.state()));
        let leader = states.max_by_key(|(_, state)| (state.is_leader(), state.term));
        self.group.server_name(leader.map_or(0, |(index, _)| index))
    }

    /// Whether a server still acts as the leader, although another one leads a later term.
    fn is_deposed(&self, server: ServerName) -> bool {
        let states = self.replicas.rafts().into_iter().map(|(index, raft)| (index, raft.state()));
        let terms: BTreeMap<usize, _> = states
            .filter(|(_, state)| state.is_leader())
            .map(|(index, state)| (index, state.term))
            .collect();
        terms.get(&server.index).is_some_and(|own| terms.values().any(|term| term > own))
    }

    /// Reads a key through clerk B.
    #[track_caller]
    pub fn read(&mut self, key: &str) -> String {
        let caller = self.reader.clone();
        let began = run_time();
        let result = caller.clerk.get_until(labrt::now() + ANSWER_TIME, key);
        self.expect_answer(&caller, &format!("Get({key})"), began..run_time(), result)
    }

    /// Makes a write without adding it to the story.
    #[track_caller]
    pub fn write_quietly(&mut self, caller: &TappedClerk, write: Write, key: &str) {
        let began = run_time();
        let result = write.call(caller, key, labrt::now() + ANSWER_TIME);
        self.expect_answer(caller, &write.describe(key), began..run_time(), result);
    }

    /// Makes a write, and adds it to the story. Returns the last copy of its request.
    #[track_caller]
    pub fn write(&mut self, caller: &TappedClerk, write: Write, key: &str) -> Option<SentRequest> {
        let began = run_time();
        self.write_quietly(caller, write, key);

        let last_copy = copies(caller, key, began).pop();
        let receiver = match &last_copy {
            Some(copy) => format!(", last sent to {}", short_name(copy.to)),
            None => String::new(),
        };
        let text = format!("{}: {} returns OK{receiver}", caller.name, write.describe(key));
        self.add_step(run_time(), &[&caller.node()], text);
        last_copy
    }

    /// Waits until a write whose clerk has had to retry returns, and adds its last copy to the
    /// story. Returns whether that copy has the same bytes as the first.
    #[track_caller]
    pub fn join_retry(&mut self, pending: PendingWrite) -> bool {
        let caller = pending.caller.clone();
        let key = pending.key.clone();
        let began = pending.began;
        pending.join(self);

        let copies = copies(&caller, &key, began);
        let [first, .., last] = &copies[..] else { return true };
        let text =
            format!("{} retries at {}, and its call returns OK", caller.name, short_name(last.to));
        self.add_step(last.at, &[&caller.node(), &last.to], text);
        first.request.args == last.request.args
    }

    /// Unwraps the result of a call that took this `time`, and during which a majority was running.
    #[track_caller]
    pub fn expect_answer<T>(
        &mut self,
        caller: &TappedClerk,
        call_text: &str,
        time: Range<Duration>,
        result: Result<T, Error>,
    ) -> T {
        let error = match result {
            Ok(answer) => return answer,
            Err(error) => error,
        };

        let sent = caller.sent_since(time.start);
        let by_server = describe_requests_by_server(&sent);
        let counts = by_server.join(", ");
        self.add_step(time.start, &[&caller.node()], format!("{} calls {call_text}", caller.name));
        let text = format!("it returns {error}, after {} requests: {counts}", sent.len());
        self.add_step(time.end, &[&caller.node()], text);

        let took = (time.end - time.start).as_secs_f64();
        let observed = format!(
            "{call_text} returns {error} after {took:.1} s and {} requests: {counts}",
            sent.len()
        );
        let finding =
            Finding::new("a clerk that reaches a majority gets an answer", observed).not_safety();
        match by_server.len() {
            1 => self.fail(finding.hint("the clerk asked only one server: when does it move on?")),
            _ => self.fail(finding),
        }
    }

    /// Reads a key, and fails the test unless it has the `expected` value. `call_text` names the
    /// write in question.
    #[track_caller]
    pub fn expect_value(&mut self, key: &str, expected: &str, call_text: &str, hints: Hints) {
        let began = run_time();
        let found = self.read(key);
        if found == expected {
            return;
        }
        let get = format!("Get({key}) returns {found:?} instead of {expected:?}");
        let mismatch = Mismatch::between(&found, expected);

        // A deposed leader lacks the latest writes, but the other servers have not lost them.
        if let Some(SentRequest { to: server, .. }) = self.reader.sent_since(began).pop()
            && mismatch != Mismatch::Repeated
            && self.is_deposed(server)
        {
            let observed =
                format!("after {call_text}, {get} at the deposed leader {}", short_name(server));
            self.add_step(
                run_time(),
                &[&self.reader.node(), &server],
                format!("clerk B: {observed}"),
            );
            self.fail(Finding::new(NO_STALE_GET, observed).hint(THROUGH_THE_LOG));
        }

        self.add_step(run_time(), &[&self.reader.node()], format!("clerk B: {get}"));
        self.fail(mismatch.finding(call_text, &get, hints))
    }
}

/// The scenarios that several tests share.
impl Stage {
    /// Plays the central scenario. The leader executes a write of clerk A, but the reply is lost.
    /// Clerk B writes the same key, `meanwhile` happens to the old leader, and only then does a
    /// retry of A get through. `hint` is given if that retry is executed.
    #[track_caller]
    pub fn retry_write(
        &mut self,
        clerk_a: &TappedClerk,
        write: fn(&'static str) -> Write,
        key: &str,
        hint: &'static str,
        meanwhile: impl FnOnce(&mut Stage, ServerName),
    ) {
        self.next_scenario();
        let leader = self.wait_for_leader();
        // Now the clerk knows the leader, and the servers know the clerk.
        self.write_quietly(clerk_a, Write::Put("-"), "other");
        let pending = self.write_without_reply(clerk_a, write("a"), key, leader);

        // Clerk B's write makes a second execution visible, even that of a Put.
        self.write(&self.reader.clone(), write("b"), key);
        meanwhile(self, leader);

        clerk_a.reconnect();
        let is_same_request = self.join_retry(pending);
        let expected = if matches!(write("b"), Write::Put(_)) { "b" } else { "ab" };
        let hints = Hints::of_retry(is_same_request, hint);
        self.expect_value(key, expected, &format!("a retried {}", write("a").describe(key)), hints);

        // The clerk's next write must not be mistaken for one more retry. A report has room for
        // only six steps, so drop clerk B's read and write.
        self.story.drain(1..3);
        self.write(clerk_a, Write::Append("c"), key);
        self.expect_value(
            key,
            &format!("{expected}c"),
            &Write::Append("c").describe(key),
            Hints::default(),
        );
    }

    /// Lets `leader` execute clerk A's write of "a", but loses the reply. The clerk is left cut
    /// off, with its call still in progress.
    #[track_caller]
    fn write_without_reply(
        &mut self,
        clerk_a: &TappedClerk,
        write: Write,
        key: &str,
        leader: ServerName,
    ) -> PendingWrite {
        clerk_a.lose_replies_from(key);
        let pending = PendingWrite::begin(clerk_a, write, key);
        let first_copy = pending.first_copy_to(leader);

        // Wait for the execution. If the solution loses the write, the check below reports it.
        // On threads, which a loaded machine can delay, wait as long as the call may take.
        let max_wait = if labrt::is_simulated() { Duration::from_secs(5) } else { 2 * ANSWER_TIME };
        let deadline = run_time() + max_wait;
        while self.read(key).is_empty() && !pending.task.is_finished() && run_time() < deadline {
            labrt::sleep(POLL_INTERVAL);
        }
        clerk_a.cut_off();

        let call_text = write.describe(key);
        let (at, text) = match first_copy {
            Some(copy) => {
                (copy.at, format!("sends {call_text} to the leader {}", short_name(leader)))
            }
            None => (pending.began, format!("calls {call_text}")),
        };
        self.add_step(
            at,
            &[&clerk_a.node(), &leader],
            format!("clerk A {text}, but any reply is lost"),
        );

        let hints = Hints { is_unacknowledged: true, ..Hints::default() };
        self.expect_value(key, "a", &format!("one {call_text} that got no reply"), hints);
        let text = format!("clerk B sees the first execution: Get({key}) returns \"a\"");
        self.add_step(run_time(), &[&self.reader.node()], text);
        pending
    }

    /// A retry without any other fault. Several tests begin with it, so that they give their own
    /// hints only to a solution that handles this case.
    #[track_caller]
    pub fn check_plain_retry(&mut self, clerk_a: &TappedClerk) {
        self.retry_write(clerk_a, Write::Append, "key", NO_DETECTION, |_, _| {});
        self.next_scenario();
    }

    /// The replies to a Get of clerk A are lost until `meanwhile` has happened. `hint` is given if
    /// its retry then returns a wrong value.
    #[track_caller]
    pub fn retry_get(
        &mut self,
        clerk_a: &TappedClerk,
        key: &'static str,
        hint: &'static str,
        meanwhile: impl FnOnce(&mut Stage),
    ) {
        self.next_scenario();
        self.write(clerk_a, Write::Put("a"), key);
        self.expect_value(key, "a", &Write::Put("a").describe(key), Hints::default());

        // Give the leader time to execute the Get, while the clerk hears nothing.
        clerk_a.lose_replies_from(key);
        let call_text = Call::Get.describe(key);
        let began = run_time();
        let deadline = labrt::now() + 2 * ANSWER_TIME;
        let get = tester::spawn({
            let clerk_a = clerk_a.clone();
            move || (clerk_a.clerk.get_until(deadline, key), run_time())
        });
        self.add_step(
            began,
            &[&clerk_a.node()],
            format!("clerk A calls {call_text}, but the replies are lost"),
        );
        labrt::sleep(Duration::from_millis(500));
        meanwhile(self);

        clerk_a.reconnect();
        let (result, ended) = AppendHarness::join(get);
        let found = self.expect_answer(clerk_a, &call_text, began..ended, result);
        if found != "a" {
            self.add_step(ended, &[&clerk_a.node()], format!("the call has returned {found:?}"));
            let observed = format!("{call_text} returns {found:?} instead of \"a\"");
            self.fail(
                Finding::new("a Get returns the value despite lost replies", observed).hint(hint),
            );
        }
    }
}

// ---- Reports ----

/// The short name of a server, such as `S1`.
pub fn short_name(server: ServerName) -> String {
    format!("S{}", server.index)
}

/// Says for each server that was asked how many of these requests it got, and how many it answered.
fn describe_requests_by_server(sent: &[SentRequest]) -> Vec<String> {
    let mut by_server: BTreeMap<String, Vec<&SentRequest>> = BTreeMap::new();
    for request in sent {
        by_server.entry(short_name(request.to)).or_default().push(request);
    }
    by_server
        .iter()
        .map(|(server, requests)| {
            let replies = requests.iter().filter(|request| request.has_reply).count();
            format!("{} to {server} ({replies} got a reply)", requests.len())
        })
        .collect()
}

/// How the letters of a wrong value differ from the expected ones.
#[derive(Clone, Copy, PartialEq)]
enum Mismatch {
    Repeated,
    Missing(char),
    Reordered,
}

impl Mismatch {
    fn between(found: &str, expected: &str) -> Mismatch {
        if surplus_letter(found, expected).is_some() {
            return Mismatch::Repeated;
        }
        surplus_letter(expected, found).map_or(Mismatch::Reordered, Mismatch::Missing)
    }

    /// The finding for a wrong `get` that followed `write`. Both are given as a report shows them.
    fn finding(self, write: &str, get: &str, hints: Hints) -> Finding {
        let (rule, hint) = match self {
            Mismatch::Repeated => ("a write is executed only once", hints.if_twice),
            Mismatch::Reordered => ("writes take effect in their order", None),
            Mismatch::Missing(_) if hints.is_unacknowledged => {
                ("a write takes effect even if its reply is lost", None)
            }
            Mismatch::Missing(_) => ("an acknowledged write is not lost", hints.if_lost),
        };

        // The write that is missing may be another one than the write in question.
        let write = match self {
            Mismatch::Missing(letter) if !write.contains(&format!("\"{letter}\"")) => {
                format!("an acknowledged write of \"{letter}\"")
            }
            _ => write.to_owned(),
        };
        let finding = Finding::new(rule, format!("after {write}, {get}"));
        match hint {
            Some(hint) => finding.hint(hint),
            None => finding,
        }
    }
}

/// The first letter that occurs more often in `value` than in `other`.
fn surplus_letter(value: &str, other: &str) -> Option<char> {
    value.chars().find(|&letter| value.matches(letter).count() > other.matches(letter).count())
}

/// Guesses at the cause of a wrong value.
#[derive(Clone, Copy, Default)]
pub struct Hints {
    /// Shown if a write was executed twice.
    pub if_twice: Option<&'static str>,
    /// Shown if an acknowledged write has had no effect.
    pub if_lost: Option<&'static str>,
    /// Whether the write in question has had no reply, so that it cannot be called lost.
    pub is_unacknowledged: bool,
}

impl Hints {
    pub fn if_twice(hint: &'static str) -> Hints {
        Hints { if_twice: Some(hint), ..Hints::default() }
    }

    pub fn if_lost(hint: &'static str) -> Hints {
        Hints { if_lost: Some(hint), ..Hints::default() }
    }

    /// For a retry that is executed: `hint`, unless the clerk has changed its request.
    pub fn of_retry(is_same_request: bool, hint: &'static str) -> Hints {
        let changed = "the retry differs from the first request: how can a server recognise it?";
        Hints::if_twice(if is_same_request { hint } else { changed })
    }
}
