//! The witness: a table of all requests of a run, against which the tests check an rsm without
//! looking inside it.
//!
//! Each submitted increment has a number of its own. The first server that executes a request gives
//! it the next *place* in the table. Every state machine knows how many requests its state
//! includes, also after a snapshot, so the table tells which request it must execute next.
//!
//! ```text
//!   place     0    1    2
//!   request   #0   #2   #3    #1 went to a deposed leader, and was never executed
//!                       ▲
//!                       a machine whose state includes two requests must execute #3 next
//! ```
//!
//! The fixture records submissions and their outcomes, and the counter records executions. The
//! witness also emits each call of `submit` as an event, so that the run's timeline shows it.
#![allow(dead_code, reason = "each test program uses a part of this module")]

mod machine;
mod out_of_order;
mod reports;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use labrt::Mutex;
use labrt::events::{self, Cluster, Member, Operation};
use tester::safety::{Finding, Findings};
use tester::timeline::run_time;

pub use machine::{Machine, MachineEvent};
use out_of_order::OutOfOrder;

// The safety rules that the witness checks, as its reports quote them.

pub const ORDER_RULE: &str = "each request is executed once and in order";
pub const SNAPSHOT_RULE: &str = "a snapshot at index N reflects exactly entries 1 to N";
pub const OWN_REPLY_RULE: &str = "a caller gets the reply to its own request";

/// The table of one run. Clones are handles to the same one.
#[derive(Clone)]
pub struct Witness {
    table: Arc<Mutex<Table>>,
    findings: Findings,
    /// Whether a broken rule ends the run immediately. Otherwise the run continues, and fails at
    /// its end.
    ends_run: bool,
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
            executed_after: None,
            failed: false,
        });
        number
    }

    /// Records that a machine has executed the request `number`, which has set its counter to
    /// `value`, and checks that it was that request's turn.
    pub fn record_execution(&self, machine: &Machine, number: usize, value: u64) {
        let finding = self.table.lock().check_execution(machine, number, value);
        if let Some(finding) = finding {
            self.report(finding);
        }
    }

    /// Records that `submit` has returned the counter `value`, and checks that this is the reply to
    /// its own request.
    pub fn record_reply(&self, number: usize, value: u64) {
        let mut table = self.table.lock();
        table.end_call(number, Some(value));
        if table.correct_reply(number) == Some(value) {
            return;
        }

        let finding = table.wrong_reply(number, value);
        let caller = node_of_caller(table.requests[number].caller);
        drop(table); // `report` may lock it again
        let text = format!("{caller} gets the counter {value} as the reply to #{number}");
        self.report(finding.step(run_time(), [caller], text));
    }

    /// Records that `submit` has returned an error. Returns how long its server took to execute the
    /// request, if it has done so.
    pub fn record_error(&self, number: usize) -> Option<Duration> {
        let mut table = self.table.lock();
        table.end_call(number, None);
        let request = &mut table.requests[number];
        request.failed = true;
        request.executed_after
    }

    /// Adds the step in which a request is submitted. If the server that got the request has
    /// executed it, adds that step too.
    pub fn with_request(&self, finding: Finding, number: usize) -> Finding {
        let table = self.table.lock();
        let Submitted { server, at, executed_after, .. } = table.requests[number];
        let finding = table.with_submission(finding, number);
        let Some(executed_after) = executed_after else { return finding };
        finding.step(
            at + executed_after,
            [node_of_server(server)],
            format!("S{server} executes #{number}"),
        )
    }

    /// Whether the server of a request has executed it.
    pub fn is_executed(&self, number: usize) -> bool {
        self.table.lock().requests[number].executed_after.is_some()
    }

    /// The number of requests that the group has executed.
    pub fn executed_count(&self) -> usize {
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

    /// Marks the coming failure of the run as a violation of safety.
    pub fn breaks_safety(&self) {
        self.findings.breaks_safety();
    }

    /// Fails the run, or records the finding if it is the first.
    fn report(&self, finding: Finding) {
        if self.ends_run {
            self.findings.fail(finding);
        }
        let is_first = !std::mem::replace(&mut self.table.lock().has_violation, true);
        if is_first {
            self.findings.record_violation(finding);
        }
    }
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
    /// Its position in `Table::order`, once any server has executed it.
    place: Option<usize>,
    /// The time from its submission until `server` has executed it.
    executed_after: Option<Duration>,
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
    by: Machine,
}

impl Table {
    /// Chooses the timeline's row for a new call: that of an idle caller, or else a new one.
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

    /// The counter after the request `number`, if any server has executed it.
    fn correct_reply(&self, number: usize) -> Option<u64> {
        self.requests[number].place.map(|place| self.order[place].value)
    }

    /// Records an execution, and returns a finding if it is out of turn.
    fn check_execution(&mut self, machine: &Machine, number: usize, value: u64) -> Option<Finding> {
        let is_first_execution = self.requests[number].place.is_none();
        let place = self.add_execution(machine, number, value);
        let has_changed_task = self.update_executor(machine.server);
        if place == machine.request_count {
            return None;
        }

        // If nobody has executed this request before, but another one has the place that this
        // machine gives it, either server may be wrong: the earlier one may have skipped it.
        if is_first_execution
            && let Some(rival) = self.order.get(machine.request_count)
            && !machine.is_snapshot_involved()
        {
            return Some(self.disagreement(rival, &self.order[place], has_changed_task));
        }
        Some(OutOfOrder { table: self, machine, place }.finding())
    }

    /// Enters an execution into the table, and returns the place of its request.
    fn add_execution(&mut self, machine: &Machine, number: usize, value: u64) -> usize {
        let at = run_time();
        let request = &mut self.requests[number];
        if request.server == machine.server {
            request.executed_after.get_or_insert(at.saturating_sub(request.at));
        }
        if let Some(place) = request.place {
            return place;
        }

        let place = self.order.len();
        request.place = Some(place);
        self.order.push(Execution { number, value, at, by: machine.clone() });
        place
    }

    /// Notes that the calling task executes a request for `server`. Returns whether another task
    /// executed the previous one, which only the simulator can tell.
    fn update_executor(&mut self, server: usize) -> bool {
        let task = labrt::sim::task_context().map_or(0, |context| context.number);
        self.executors.insert(server, task).is_some_and(|previous| previous != task)
    }
}

fn node_of_server(server: usize) -> String {
    format!("server-0-{server}")
}

fn node_of_caller(caller: u32) -> String {
    format!("caller-{caller}")
}
