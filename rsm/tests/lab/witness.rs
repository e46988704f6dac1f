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

#[derive(Default)]
struct Table {
    /// All submitted requests, indexed by their numbers.
    requests: Vec<Submitted>,
    /// The first execution of each request, in the order in which the group executed them.
    order: Vec<Execution>,
    /// Set by the first finding. Later ones would only be its consequences.
    broken: bool,
    /// The number of callers so far. Each has its own row in the timeline, and makes one call at a
    /// time.
    callers: u32,
    /// The callers whose last call has returned.
    idle: BTreeSet<u32>,
    /// For each server, the number of the task that executed its most recent request.
    executors: BTreeMap<usize, u64>,
}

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

#[derive(Clone, Copy)]
pub enum Step {
    Start { has_snapshot: bool },
    Request,
    Restore { maker: usize, made_at: Duration, at: Duration },
}

impl Life {
    /// Call it on the server's node.
    pub fn new(server: usize, has_snapshot: bool) -> Life {
        let last = Step::Start { has_snapshot };
        Life { server, node: Node::current(), count: 0, last, started: run_time() }
    }

    fn has_met_a_snapshot(&self) -> bool {
        matches!(self.last, Step::Restore { .. } | Step::Start { has_snapshot: true })
            || self.node.has_received_snapshot()
    }

    /// The finding for the case that this machine executes the request at `place` out of order.
    fn misplaced(&self, place: usize, table: &Table) -> Finding {
        let (Life { server, count, .. }, order) = (self, &table.order);
        let (server, count) = (*server, *count);
        // The first request that is missing, or the one that is repeated.
        let earlier = &order[place.min(count).min(order.len() - 1)];
        let next = place + 1;
        let effect = match place.checked_sub(count) {
            None => format!("executes request {next} again"),
            Some(1) => format!("executes request {next} next: request {place} is missing"),
            Some(gap) => format!("executes request {next} next: {gap} requests are missing"),
        };
        let skips = place > count;
        let finding = match self.last {
            Step::Restore { maker, made_at, at } => {
                let observed = format!(
                    "S{server} has restored the snapshot that S{maker} took after request {count}, \
                     and {effect}"
                );
                let hint = if skips {
                    "was its index too high, is a command after a snapshot skipped, or was an \
                     older snapshot restored than the one that Raft has delivered?"
                } else {
                    "was its index too low? It must be that of the last command in the state. Or \
                     was a newer snapshot restored than the one that Raft has delivered?"
                };
                let finding = Finding::new(SNAPSHOT, observed).caused_at(made_at).hint(hint);
                let taken = format!("S{maker} takes a snapshot of its state after request {count}");
                let restored = format!("S{server} restores this snapshot");
                let maker = format!("server-0-{maker}");
                let finding = finding.step(made_at, [&maker], taken);
                finding.step(at, [self.node.name()], restored).nodes([maker])
            }
            Step::Start { has_snapshot: true } if skips => {
                let observed = format!(
                    "S{server} has started with a snapshot on its disk, has not called `restore`, \
                     and {effect}"
                );
                let hint = "does rsm restore the saved snapshot before it executes any command? \
                    Raft does not deliver it";
                Finding::new(SNAPSHOT, observed).caused_at(self.started).hint(hint)
            }
            _ if place > count + 1 && self.node.has_received_snapshot() => {
                let observed = format!(
                    "S{server} has received a snapshot, has not called `restore` since request \
                     {count}, and {effect}"
                );
                Finding::new(SNAPSHOT, observed).hint("is each `ApplyMsg::Snapshot` restored?")
            }
            _ => {
                let observed = format!("S{server} has executed {count} requests, and {effect}");
                let hint = (!skips && !self.has_met_a_snapshot()).then_some(
                    "has `submit` proposed the request twice, or is one log entry executed twice?",
                );
                let finding = hint.into_iter().fold(Finding::new(ONCE, observed), Finding::hint);
                // Look for a request that was submitted to this server and never executed. Its
                // entry may have had the same index as the request that the server has skipped.
                let before =
                    order[..count.min(order.len())].last().map_or(self.started, |it| it.at);
                let is_stranded = |it: &Submitted| {
                    let is_between = (before..=earlier.at).contains(&it.at);
                    skips && is_between && it.server == server && it.place.is_none()
                };
                let stranded = table.requests.iter().position(is_stranded);
                let numbers = stranded.into_iter().chain([earlier.number]);
                numbers.fold(finding, |finding, number| table.with_submission(finding, number))
            }
        };
        let (by, number, request) = (earlier.by.server, earlier.number, place.min(count) + 1);
        let first =
            format!("S{by} is the first to execute increment #{number}, as request {request}");
        let finding = match self.last {
            // All requests of the snapshot are missing, so show the start without `restore` instead
            // of the first missing request.
            Step::Start { has_snapshot: true } if skips => {
                let text = format!(
                    "S{server} starts with a snapshot on its disk, but has not called `restore` \
                     since"
                );
                finding.step(self.started, [self.node.name()], text)
            }
            _ => finding.step(earlier.at, [earlier.by.node.name()], first),
        };
        finding
            .step(
                run_time(),
                [self.node.name()],
                format!("S{server}, whose state has {count} requests, {effect}"),
            )
            .nodes([self.node.name()])
    }
}

fn node_of_caller(caller: u32) -> String {
    format!("caller-{caller}")
}

impl Table {
    /// Takes an idle caller, or declares a new one.
    fn take_caller(&mut self) -> u32 {
        self.idle.pop_first().unwrap_or_else(|| {
            self.callers += 1;
            let (number, node) = (self.callers, || node_of_caller(self.callers));
            let member = Member::Client { number: number.into() };
            events::emit(|| Cluster::Member { node: node(), member });
            events::emit(|| Cluster::Named { node: node(), name: "caller".to_owned() });
            events::emit(|| Operation::Clerk { clerk: number.into(), node: node() });
            number
        })
    }

    /// Ends the operation of a request. `answer` is the counter, or `None` for an error.
    fn returns(&mut self, number: usize, answer: Option<u64>) {
        let caller = self.requests[number].caller;
        let answer = || answer.map_or("Err".to_owned(), |value| format!("Ok({value})"));
        events::emit(|| Operation::Returned { clerk: caller.into(), answer: answer() });
        self.idle.insert(caller);
    }

    /// Adds the step in which a request is submitted.
    fn with_submission(&self, finding: Finding, number: usize) -> Finding {
        let Submitted { server, caller, at, place, .. } = self.requests[number];
        let caller = node_of_caller(caller);
        let fate = if place.is_none() { ", but no server executes it" } else { "" };
        let text = format!("{caller} submits increment #{number} to S{server}{fate}");
        finding.step(at, [caller, format!("server-0-{server}")], text)
    }

    /// Records an execution, and returns the rule that it breaks.
    fn execute(&mut self, life: &Life, number: usize, value: u64) -> Option<Finding> {
        let (at, request) = (run_time(), &mut self.requests[number]);
        if request.server == life.server {
            request.took.get_or_insert(at.saturating_sub(request.at));
        }
        let is_new = request.place.is_none();
        let place = *request.place.get_or_insert(self.order.len());
        if is_new {
            self.order.push(Execution { number, value, at, by: life.clone() });
        }
        let task = labrt::sim::task_context().map_or(0, |context| context.number);
        let is_other_task = self.executors.insert(life.server, task).is_some_and(|it| it != task);
        if place == life.count {
            return None;
        }
        // If this is the first execution of the request, but the table already has another request
        // at this place, either server may be wrong: the one that came first may have skipped it.
        let filled = self.order.get(life.count).filter(|_| is_new && !life.has_met_a_snapshot());
        let Some(first) = filled else { return Some(life.misplaced(place, self)) };
        let (one, other, next) = (first.by.server, life.server, life.count + 1);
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
        let finding = self.with_submission(self.with_submission(finding, first.number), number);
        let finding = finding
            .step(first.at, [first.by.node.name()], executes(one, first.number))
            .step(at, [life.node.name()], executes(other, number));
        Some(finding.nodes([first.by.node.name(), life.node.name()]).caused_at(first.at))
    }
}

impl Witness {
    /// Call it in a task of the test.
    pub fn new(ends_run: bool) -> Witness {
        Witness { table: Arc::default(), findings: Findings::of_run(), ends_run }
    }

    /// Returns the number for a request that is about to be submitted to `server`.
    pub fn submits(&self, server: usize) -> usize {
        let mut table = self.table.lock();
        let (number, caller, at) = (table.requests.len(), table.take_caller(), run_time());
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

    /// The machine `life` executes a request, and its counter becomes `value`.
    pub fn executes(&self, life: &Life, number: usize, value: u64) {
        let finding = self.table.lock().execute(life, number, value);
        self.report(finding);
    }

    /// `submit` has returned this counter.
    pub fn answered(&self, number: usize, value: u64) {
        let mut table = self.table.lock();
        table.returns(number, Some(value));
        let Submitted { server, caller, at, place, .. } = table.requests[number];
        let observed = match place.map(|place| table.order[place].value) {
            Some(own) if own == value => return,
            Some(own) => format!("its own request has set the counter to {own}"),
            None => "no server has executed its request".to_owned(),
        };
        let observed = format!("`submit` at S{server} returns the counter {value}, but {observed}");
        let node = [format!("server-0-{server}")];
        let finding = Finding::new(OWN_REPLY, observed).caused_at(at).nodes(&node);
        let mut finding = table.with_submission(finding, number);
        for it in table.order.iter().filter(|it| it.value == value || it.number == number) {
            let Execution { number, value, at, by } = it;
            let text =
                format!("S{} executes increment #{number}; the counter becomes {value}", by.server);
            finding = finding.step(*at, [by.node.name()], text);
        }
        drop(table);
        let caller = node_of_caller(caller);
        let text = format!("{caller} gets the counter {value} as the reply to #{number}");
        finding = finding.step(run_time(), [caller], text);
        self.report(Some(finding.hint("can another request have the same index, or the same id?")));
    }

    /// `submit` has returned an error. Returns how long its server took to execute the request, if
    /// it has done so.
    pub fn failed(&self, number: usize) -> Option<Duration> {
        let mut table = self.table.lock();
        table.returns(number, None);
        let request = &mut table.requests[number];
        request.failed = true;
        request.took
    }

    /// Adds the step in which a request is submitted. If the server that got the request has
    /// executed it, adds that step too.
    pub fn with_request(&self, finding: Finding, number: usize) -> Finding {
        let table = self.table.lock();
        let Submitted { server, at, took, .. } = table.requests[number];
        let (node, text) = (format!("server-0-{server}"), format!("S{server} executes #{number}"));
        let finding = table.with_submission(finding, number);
        took.into_iter().fold(finding, |finding, took| finding.step(at + took, [&node], &text))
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
        table.order.iter().filter(|it| table.requests[it.number].failed).count() as u64
    }

    /// Whether a safety rule was broken earlier in this run.
    pub fn has_seen_violation(&self) -> bool {
        self.table.lock().broken
    }

    fn report(&self, finding: Option<Finding>) {
        let Some(finding) = finding else { return };
        if self.ends_run {
            self.findings.fail(finding);
        }
        if !std::mem::replace(&mut self.table.lock().broken, true) {
            self.findings.record_violation(finding);
        }
    }
}
