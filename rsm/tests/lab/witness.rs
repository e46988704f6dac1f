//! The witness: a table of all requests of a run, against which the tests check an rsm without
//! looking inside it.
//!
//! Each submitted increment has a number of its own. The first server that executes a request gives
//! it the next *place* in the table. Every state machine knows how many requests its state
//! includes, also after a snapshot, so the table tells which request it must execute next.
//!
//! The witness also reports each call of `submit` as an operation, so that the timeline shows it.
#![allow(dead_code, reason = "each test program uses a part of this file")]

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use labrt::events::{self, Cluster, Member, Operation};
use labrt::{Mutex, Node};
use tester::{Finding, Findings, run_time};

// The safety rules that the witness checks, as its reports quote them.

pub const ONCE: &str = "each request is executed once and in order";
pub const SNAPSHOT: &str = "a snapshot at index N reflects exactly entries 1 to N";
pub const OWN_REPLY: &str = "a caller gets the reply to its own request";

/// The table of one run. Clones are handles to the same one.
#[derive(Clone)]
pub struct Witness {
    table: Arc<Mutex<Table>>,
    findings: Findings,
    /// Whether a broken rule ends the run immediately. Otherwise the run continues, and fails at
    /// its end unless the grader has started it.
    ends_run: bool,
}

/// Everything that was submitted and executed in a run.
#[derive(Default)]
struct Table {
    /// All submitted requests, indexed by their numbers.
    requests: Vec<Submitted>,
    /// The first execution of each request, in the order in which the group executed them.
    order: Vec<Execution>,
    /// Set by the first finding. Later ones would only be its consequences.
    has_violation: bool,
    /// The number of callers so far. Each has its own row in the timeline, and makes one call at a
    /// time.
    callers: u32,
    /// The callers whose last call has returned.
    idle_callers: BTreeSet<u32>,
    /// For each server, the number of the task that executed its most recent request.
    executors: BTreeMap<usize, u64>,
}

/// A call of `submit`. Here and below, `at` is the time since the start of the run.
struct Submitted {
    server: usize,
    caller: u32,
    at: Duration,
    /// Its position in `Table::order`.
    place: Option<usize>,
    /// The time from its submission until `server` has executed it.
    took: Option<Duration>,
    /// Whether `submit` has returned an error.
    failed: bool,
}

/// The first execution of a request on any server.
struct Execution {
    number: usize,
    /// The counter afterwards.
    value: u64,
    at: Duration,
    /// The state machine that executed the request, as it was before the execution.
    by: Life,
}

/// The state machine of one server, from a start of the server to its next shutdown.
#[derive(Clone)]
pub struct Life {
    pub server: usize,
    node: Node,
    /// The number of requests that its state includes.
    pub count: usize,
    /// The last thing that has happened to it.
    pub last: Step,
    started: Duration,
}

/// An event in the life of a state machine.
#[derive(Clone, Copy)]
pub enum Step {
    /// Its server has started, with or without a snapshot on its disk.
    Start { has_snapshot: bool },
    /// It has executed a request.
    Request,
    /// It has restored the snapshot that the server `maker` took at `made_at`.
    Restore { maker: usize, made_at: Duration, at: Duration },
}

impl Life {
    /// The machine of a server that is starting. Call this on the server's node.
    pub fn new(server: usize, has_snapshot: bool) -> Life {
        let last = Step::Start { has_snapshot };
        Life { server, node: Node::current(), count: 0, last, started: run_time() }
    }

    /// Whether a snapshot could explain a mistake of this machine.
    fn has_met_a_snapshot(&self) -> bool {
        matches!(self.last, Step::Restore { .. } | Step::Start { has_snapshot: true })
            || self.node.has_received_snapshot()
    }
}

/// Builds the report about a machine that skips requests or repeats one. Reports count requests
/// from 1, and places from 0.
struct OutOfOrder<'a> {
    table: &'a Table,
    life: &'a Life,
    /// The place of the request that the machine executes. It should have been `life.count`.
    place: usize,
}

impl OutOfOrder<'_> {
    fn finding(&self) -> Finding {
        let Life { server, count, node, .. } = self.life;
        let finding = match self.life.last {
            Step::Restore { maker, made_at, at } => {
                self.with_first_execution(self.blame_restored_snapshot(maker, made_at, at))
            }
            // All requests of the snapshot are missing, so there is no point in showing the first.
            Step::Start { has_snapshot: true } if self.skips() => {
                self.blame_start_without_restore()
            }
            _ if self.place > count + 1 && node.has_received_snapshot() => {
                self.with_first_execution(self.blame_ignored_snapshot())
            }
            _ => self.with_first_execution(self.blame_execution()),
        };

        let effect = self.effect();
        let last_step = format!("S{server}, whose state has {count} requests, {effect}");
        finding.step(run_time(), [node.name()], last_step).nodes([node.name()])
    }

    /// Whether the machine skips requests. Otherwise it repeats one.
    fn skips(&self) -> bool {
        self.place > self.life.count
    }

    /// Says what the machine does wrong, as the end of a sentence.
    fn effect(&self) -> String {
        let place = self.place;
        let next = place + 1;
        match place.checked_sub(self.life.count) {
            None => format!("executes request {next} again"),
            Some(1) => format!("executes request {next} next: request {place} is missing"),
            Some(gap) => format!("executes request {next} next: {gap} requests are missing"),
        }
    }

    /// The first request that is missing, or the one that is repeated.
    fn affected_request(&self) -> &Execution {
        let order = &self.table.order;
        &order[self.place.min(self.life.count).min(order.len() - 1)]
    }

    /// Adds the step in which the affected request was executed first.
    fn with_first_execution(&self, finding: Finding) -> Finding {
        let Execution { number, at, by, .. } = self.affected_request();
        let server = by.server;
        let request = self.place.min(self.life.count) + 1;
        let text =
            format!("S{server} is the first to execute increment #{number}, as request {request}");
        finding.step(*at, [by.node.name()], text)
    }

    /// The mistake directly follows the restoration of a snapshot from the server `maker`.
    fn blame_restored_snapshot(
        &self,
        maker: usize,
        made_at: Duration,
        restored_at: Duration,
    ) -> Finding {
        let Life { server, count, node, .. } = self.life;
        let effect = self.effect();
        let observed = format!(
            "S{server} has restored the snapshot that S{maker} took after request {count}, \
             and {effect}"
        );
        let hint = if self.skips() {
            "was its index too high, is a command after a snapshot skipped, or was an \
             older snapshot restored than the one that Raft has delivered?"
        } else {
            "was its index too low? It must be that of the last command in the state. Or \
             was a newer snapshot restored than the one that Raft has delivered?"
        };

        let taken = format!("S{maker} takes a snapshot of its state after request {count}");
        Finding::new(SNAPSHOT, observed)
            .caused_at(made_at)
            .hint(hint)
            .step(made_at, [node_of_server(maker)], taken)
            .step(restored_at, [node.name()], format!("S{server} restores this snapshot"))
            .nodes([node_of_server(maker)])
    }

    /// The server has not restored the snapshot on its disk.
    fn blame_start_without_restore(&self) -> Finding {
        let Life { server, node, started, .. } = self.life;
        let effect = self.effect();
        let observed = format!(
            "S{server} has started with a snapshot on its disk, has not called `restore`, \
             and {effect}"
        );
        let hint = "does rsm restore the saved snapshot before it executes any command? \
                    Raft does not deliver it";
        let text = format!(
            "S{server} starts with a snapshot on its disk, but has not called `restore` since"
        );
        let finding = Finding::new(SNAPSHOT, observed).caused_at(*started).hint(hint);
        finding.step(*started, [node.name()], text)
    }

    /// The server has not restored a snapshot from the leader.
    fn blame_ignored_snapshot(&self) -> Finding {
        let Life { server, count, .. } = self.life;
        let effect = self.effect();
        let observed = format!(
            "S{server} has received a snapshot, has not called `restore` since request \
             {count}, and {effect}"
        );
        Finding::new(SNAPSHOT, observed).hint("is each `ApplyMsg::Snapshot` restored?")
    }

    /// Nothing points to a snapshot, so the mistake is in proposing or executing requests.
    fn blame_execution(&self) -> Finding {
        let Life { server, count, .. } = self.life;
        let effect = self.effect();
        let observed = format!("S{server} has executed {count} requests, and {effect}");
        let mut finding = Finding::new(ONCE, observed);

        if !self.skips() && !self.life.has_met_a_snapshot() {
            finding = finding.hint(
                "has `submit` proposed the request twice, or is one log entry executed twice?",
            );
        }
        if self.skips()
            && let Some(number) = self.lost_request()
        {
            finding = self.table.with_submission(finding, number);
        }
        self.table.with_submission(finding, self.affected_request().number)
    }

    /// The number of a request that was submitted to this server and never executed. Its entry may
    /// have had the same index as the request that the server has skipped.
    fn lost_request(&self) -> Option<usize> {
        let order = &self.table.order;
        let last_included = order[..self.life.count.min(order.len())].last();
        let since = last_included.map_or(self.life.started, |execution| execution.at);
        let period = since..=self.affected_request().at;
        self.table.requests.iter().position(|request| {
            period.contains(&request.at)
                && request.server == self.life.server
                && request.place.is_none()
        })
    }
}

fn node_of_server(server: usize) -> String {
    format!("server-0-{server}")
}

fn node_of_caller(caller: u32) -> String {
    format!("caller-{caller}")
}

impl Table {
    /// Takes an idle caller, or declares a new one.
    fn take_caller(&mut self) -> u32 {
        if let Some(caller) = self.idle_callers.pop_first() {
            return caller;
        }

        self.callers += 1;
        let caller = self.callers;
        let node = || node_of_caller(caller);
        let member = Member::Client { number: caller.into() };
        events::emit(|| Cluster::Member { node: node(), member });
        events::emit(|| Cluster::Named { node: node(), name: "caller".to_owned() });
        events::emit(|| Operation::Clerk { clerk: caller.into(), node: node() });
        caller
    }

    /// Ends the operation of a request. `answer` is the counter, or `None` for an error.
    fn end_call(&mut self, number: usize, answer: Option<u64>) {
        let caller = self.requests[number].caller;
        let answer = || answer.map_or("Err".to_owned(), |value| format!("Ok({value})"));
        events::emit(|| Operation::Returned { clerk: caller.into(), answer: answer() });
        self.idle_callers.insert(caller);
    }

    /// Adds the step in which a request is submitted.
    fn with_submission(&self, finding: Finding, number: usize) -> Finding {
        let Submitted { server, caller, at, place, .. } = self.requests[number];
        let caller = node_of_caller(caller);
        let fate = if place.is_none() { ", but no server executes it" } else { "" };
        let text = format!("{caller} submits increment #{number} to S{server}{fate}");
        finding.step(at, [caller, node_of_server(server)], text)
    }

    /// Records an execution, and returns the rule that it breaks.
    fn execute(&mut self, life: &Life, number: usize, value: u64) -> Option<Finding> {
        let at = run_time();
        let request = &mut self.requests[number];
        if request.server == life.server {
            request.took.get_or_insert(at.saturating_sub(request.at));
        }
        let is_new = request.place.is_none();
        let place = *request.place.get_or_insert(self.order.len());
        if is_new {
            self.order.push(Execution { number, value, at, by: life.clone() });
        }

        let task = labrt::sim::task_context().map_or(0, |context| context.number);
        let is_other_task =
            self.executors.insert(life.server, task).is_some_and(|previous| previous != task);
        if place == life.count {
            return None;
        }

        // If this is the first execution of the request, but the table already has another request
        // at this place, either server may be wrong: the one that came first may have skipped it.
        let rival = self.order.get(life.count).filter(|_| is_new && !life.has_met_a_snapshot());
        Some(match rival {
            Some(first) => self.disagreement(first, &self.order[place], is_other_task),
            None => OutOfOrder { table: self, life, place }.finding(),
        })
    }

    /// Describes two machines that have executed different requests at the same place.
    /// `is_other_task` says whether the second has used another task than for its previous request.
    fn disagreement(&self, first: &Execution, second: &Execution, is_other_task: bool) -> Finding {
        let life = &second.by;
        let one = first.by.server;
        let other = life.server;
        let next = life.count + 1;
        let observed = if one == other {
            format!(
                "S{one} executes different requests as request {next} before and after its restart"
            )
        } else {
            format!("S{other} and S{one} execute different requests as request {next}")
        };

        let finding = match first.by.last {
            Step::Restore { .. } => {
                Finding::new(SNAPSHOT, format!("{observed}, S{one} directly after a `restore`"))
            }
            _ if is_other_task && matches!(life.last, Step::Request) => {
                let hint = format!(
                    "S{other} has executed its last two requests in different tasks: what keeps \
                     them in the order of the log?"
                );
                Finding::new(ONCE, observed).hint(hint)
            }
            _ => Finding::new(ONCE, observed),
        };

        let executes =
            |server, number| format!("S{server} executes increment #{number} as request {next}");
        let finding = self.with_submission(finding, first.number);
        self.with_submission(finding, second.number)
            .step(first.at, [first.by.node.name()], executes(one, first.number))
            .step(second.at, [life.node.name()], executes(other, second.number))
            .nodes([first.by.node.name(), life.node.name()])
            .caused_at(first.at)
    }
}

impl Witness {
    /// Creates the witness of the current run. Call this in a task of the test.
    pub fn new(ends_run: bool) -> Witness {
        Witness { table: Arc::default(), findings: Findings::of_run(), ends_run }
    }

    /// Returns the number for a request that is about to be submitted to `server`.
    pub fn record_submission(&self, server: usize) -> usize {
        let mut table = self.table.lock();
        let number = table.requests.len();
        let caller = table.take_caller();
        let at = run_time();

        let request = || format!("submit(#{number}) at S{server}");
        events::emit(|| Operation::Called { clerk: caller.into(), request: request() });
        table.requests.push(Submitted {
            server,
            caller,
            at,
            place: None,
            took: None,
            failed: false,
        });
        number
    }

    /// Records that the machine `life` has executed a request, which has set its counter to
    /// `value`, and checks that it was that request's turn.
    pub fn record_execution(&self, life: &Life, number: usize, value: u64) {
        let finding = self.table.lock().execute(life, number, value);
        if let Some(finding) = finding {
            self.report(finding);
        }
    }

    /// Records that `submit` has returned the counter `value`, and checks that this is the reply to
    /// its own request.
    pub fn record_reply(&self, number: usize, value: u64) {
        let mut table = self.table.lock();
        table.end_call(number, Some(value));
        let Submitted { server, caller, at, place, .. } = table.requests[number];
        let observed = match place.map(|place| table.order[place].value) {
            Some(own) if own == value => return,
            Some(own) => format!("its own request has set the counter to {own}"),
            None => "no server has executed its request".to_owned(),
        };

        // The reply is wrong. Show the caller's own request, and the one whose reply it has got.
        let observed = format!("`submit` at S{server} returns the counter {value}, but {observed}");
        let node = [node_of_server(server)];
        let finding = Finding::new(OWN_REPLY, observed).caused_at(at).nodes(&node);
        let mut finding = table.with_submission(finding, number);
        let is_relevant =
            |execution: &&Execution| execution.value == value || execution.number == number;
        for Execution { number, value, at, by } in table.order.iter().filter(is_relevant) {
            let text =
                format!("S{} executes increment #{number}; the counter becomes {value}", by.server);
            finding = finding.step(*at, [by.node.name()], text);
        }
        drop(table);

        let caller = node_of_caller(caller);
        let text = format!("{caller} gets the counter {value} as the reply to #{number}");
        finding = finding.step(run_time(), [caller], text);
        self.report(finding.hint("can another request have the same index, or the same id?"));
    }

    /// Records that `submit` has returned an error. Returns how long its server took to execute the
    /// request, if it has done so.
    pub fn record_error(&self, number: usize) -> Option<Duration> {
        let mut table = self.table.lock();
        table.end_call(number, None);
        let request = &mut table.requests[number];
        request.failed = true;
        request.took
    }

    /// Adds the step in which a request is submitted. If the server that got the request has
    /// executed it, adds that step too.
    pub fn with_request(&self, finding: Finding, number: usize) -> Finding {
        let table = self.table.lock();
        let Submitted { server, at, took, .. } = table.requests[number];
        let finding = table.with_submission(finding, number);
        let Some(took) = took else { return finding };
        finding.step(at + took, [node_of_server(server)], format!("S{server} executes #{number}"))
    }

    /// Whether the server of a request has executed it.
    pub fn is_executed(&self, number: usize) -> bool {
        self.table.lock().requests[number].took.is_some()
    }

    /// The number of requests that the group has executed.
    pub fn executed(&self) -> usize {
        self.table.lock().order.len()
    }

    /// The number of requests that took effect although their callers got an error.
    pub fn executed_in_spite_of_errors(&self) -> u64 {
        let table = self.table.lock();
        table.order.iter().filter(|execution| table.requests[execution.number].failed).count()
            as u64
    }

    /// Whether a safety rule was broken earlier in this run.
    pub fn has_seen_violation(&self) -> bool {
        self.table.lock().has_violation
    }

    /// Fails the run, or records the finding if it is the first.
    fn report(&self, finding: Finding) {
        if self.ends_run {
            self.findings.fail(finding);
        }
        if !std::mem::replace(&mut self.table.lock().has_violation, true) {
            self.findings.record_violation(finding);
        }
    }
}
