//! The fixture for tests of clerks and of duplicate detection.
//!
//! A [`Stage`] has a group of servers and a healthy clerk, which reports call "clerk B". A test
//! adds a "clerk A", disturbs its messages, and checks the effects through clerk B:
//!
//! ```text
//!   clerk A ── lost, late or repeated messages ──▶ servers ◀── no faults ── clerk B
//! ```
//!
//! The stage also keeps the *story* of the current scenario: the steps that have happened so far.
//! A check that fails creates a [`Finding`], which names the broken rule and what was observed, and
//! the report prints the story with it. All times are measured from the start of the run.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use kvapi::Error;
use kvapi::append::Clerk as _;
use kvraft::append::Machine;
use tester::kv::append::AppendHarness;
use tester::safety::{Finding, Findings};
use tester::timeline::run_time;
use tester::{Group, ServerName};

use super::calls::Write;
use super::tap::{SentRequest, TappedClerk};
use super::wrong_values::{Hints, Mismatch, stale_get_finding};
use crate::harness::call_record::Penalty;
use crate::harness::{Running, Servers};

/// The time that a call gets while a majority is running. It allows for several elections, and for
/// the clerk's timeout at each server.
pub const ANSWER_TIME: Duration = Duration::from_secs(20);

/// One step of a story.
struct Step {
    at: Duration,
    /// The names of the clients and servers that are involved.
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
        Penalty::FailureAtEnd.enforce();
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

    /// Removes the steps at these positions from the story, to make room for later ones.
    pub fn forget_steps(&mut self, positions: Range<usize>) {
        self.story.drain(positions);
    }

    /// Adds a step that involves `nodes` to the story.
    pub fn add_step(&mut self, at: Duration, nodes: &[&dyn ToString], text: impl Into<String>) {
        let nodes = nodes.iter().map(|node| node.to_string()).collect();
        self.story.push(Step { at, nodes, text: text.into() });
    }

    /// Like [`Stage::add_step`], for a step that happens at this moment.
    pub fn add_step_now(&mut self, nodes: &[&dyn ToString], text: impl Into<String>) {
        self.add_step(run_time(), nodes, text);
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

/// Making calls. Each fails the test if it gets no answer within [`ANSWER_TIME`].
impl Stage {
    /// Makes a Get, which must succeed, and returns the server that then leads in the latest term.
    #[track_caller]
    pub fn wait_for_leader(&mut self) -> ServerName {
        self.read("unused");
        let states = self.replicas.rafts().into_iter().map(|(index, raft)| (index, raft.state()));
        let leader = states.max_by_key(|(_, state)| (state.is_leader(), state.term));
        self.group.server_name(leader.map_or(0, |(index, _)| index))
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

    /// Writes a key that no test checks, for example so that `caller` learns who leads.
    #[track_caller]
    pub fn write_unrelated_key(&mut self, caller: &TappedClerk) {
        self.write_quietly(caller, Write::Put("-"), "other");
    }

    /// Makes a write, and adds it to the story. Returns the last request that was sent for it, or
    /// `None` if the solution's requests do not show the key.
    #[track_caller]
    pub fn write(&mut self, caller: &TappedClerk, write: Write, key: &str) -> Option<SentRequest> {
        let began = run_time();
        self.write_quietly(caller, write, key);

        let last_copy = caller.sent_about(key, began).pop();
        let receiver = match &last_copy {
            Some(copy) => format!(", last sent to {}", short_name(copy.to)),
            None => String::new(),
        };
        let text = format!("{}: {} returns OK{receiver}", caller.name, write.describe(key));
        self.add_step_now(&[&caller.node()], text);
        last_copy
    }
}

/// Checking results.
impl Stage {
    /// Unwraps the result of a call that took this `time`. A majority was running, so an error
    /// fails the test, with a report of where the clerk has sent its requests.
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
        let calls = format!("{} calls {call_text}", caller.name);
        if !self.story.iter().any(|step| step.text.starts_with(&calls)) {
            self.add_step(time.start, &[&caller.node()], calls);
        }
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

    /// Makes a write, and fails the test unless the key then has the `expected` value.
    #[track_caller]
    pub fn write_and_expect(
        &mut self,
        caller: &TappedClerk,
        write: Write,
        key: &str,
        expected: &str,
        hints: Hints,
    ) {
        self.write(caller, write, key);
        self.expect_value(key, expected, &write.describe(key), hints);
    }

    /// Reads a key, and fails the test unless it has the `expected` value. `call_text` describes
    /// the write that is being checked, for the report.
    #[track_caller]
    pub fn expect_value(&mut self, key: &str, expected: &str, call_text: &str, hints: Hints) {
        let began = run_time();
        let found = self.read(key);
        if found == expected {
            return;
        }
        let get = format!("Get({key}) returns {found:?} instead of {expected:?}");
        let mismatch = Mismatch::between(&found, expected);

        // If a deposed leader has answered, blame the stale read: no write need have been lost.
        let answered_by = self.reader.sent_since(began).last().map(|request| request.to);
        if let Some(server) = answered_by
            && mismatch != Mismatch::Repeated
            && self.is_deposed(server)
        {
            let observed =
                format!("after {call_text}, {get} at the deposed leader {}", short_name(server));
            self.add_step_now(&[&self.reader.node(), &server], format!("clerk B: {observed}"));
            self.fail(stale_get_finding(observed));
        }

        self.add_step_now(&[&self.reader.node()], format!("clerk B: {get}"));
        self.fail(mismatch.finding(call_text, &get, hints))
    }

    /// Whether a server still acts as the leader, although another one leads a later term.
    fn is_deposed(&self, server: ServerName) -> bool {
        let mut leader_terms = BTreeMap::new();
        for (index, raft) in self.replicas.rafts() {
            let state = raft.state();
            if state.is_leader() {
                leader_terms.insert(index, state.term);
            }
        }

        let Some(own_term) = leader_terms.get(&server.index) else { return false };
        leader_terms.values().any(|term| term > own_term)
    }
}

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
