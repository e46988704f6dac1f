//! The *witness* sees each request of a clerk and its reply. In every simulated run, it checks two
//! requirements of the lab's guide (`docs/labs/2-key-value-server.md`):
//!
//! - Requirement 3: a clerk gives each request 500 ms before it retries, and does not give up.
//! - Requirement 4: it reports a rejected Put as `ErrMaybe` if and only if that was a retry.
//!
//! ```text
//!   test or lock ──▶ CheckedClerk ──▶ the solution's clerk ──▶ Recorder ──▶ network
//! ```
//!
//! One *call* of Get or Put may send several *requests*. A request belongs to the call of the task
//! that sends it. If a clerk sends from tasks of its own, the witness cannot tell which call they
//! work for, and checks nothing.

mod server;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use kvapi::{Clerk, Error, Put, PutReply, Version};
use labrpc::transport::{Answer, Request, Transport};
use labrpc::{ClientEnd, Method};
use labrt::Instant;
use parking_lot::Mutex;
use tester::Client;
use tester::kv::{early_timeout, is_answer};
use tester::safety::{Finding, Findings};
use tester::timeline::run_time;

pub use self::server::ServerWitness;
use crate::harness::node_name;

const REJECTED_RETRY_RULE: &str = "a rejected retry returns ErrMaybe";
const CERTAIN_ANSWER_RULE: &str = "a clerk passes a certain answer on unchanged";
const TIMEOUT_RULE: &str = "a clerk waits at least 500 ms for a reply";

/// The guide's 500 ms, less the time for which the simulator may pause a clerk between starting its
/// timer and sending its request.
const MIN_TIMEOUT: Duration = Duration::from_millis(400);

/// What happens when a clerk breaks a rule. A call that gives up always ends the run.
#[derive(Clone, Copy)]
pub enum OnViolation {
    /// The run ends immediately.
    Fail,
    /// The finding is kept for the report, and the run continues.
    Record,
}

/// What has become of a request so far.
#[derive(Clone, Copy, PartialEq)]
enum Status {
    InFlight,
    /// The server's answer to a Put has arrived.
    PutAnswered(Result<(), Error>),
    /// Some other reply has arrived, or the network has reported a loss.
    Ended,
}

/// One request of a call.
struct SentRequest {
    sent_at: Duration,
    is_put: bool,
    /// Whether the call's previous request was still in flight when this one was sent.
    overlaps_previous: bool,
    /// Shared with the callback that gets the reply.
    status: Arc<Mutex<Status>>,
}

impl SentRequest {
    fn status(&self) -> Status {
        *self.status.lock()
    }
}

/// A request of a Put that the server has answered.
#[derive(Clone, Copy)]
struct AnsweredPut {
    /// 1 for the call's first request, and higher for a retry.
    attempt: usize,
    sent_at: Duration,
    answer: Result<(), Error>,
}

impl AnsweredPut {
    /// Whether a call that has made `attempts` requests may return `result` because of this answer.
    fn justifies(&self, result: Result<(), Error>, attempts: usize) -> bool {
        match (self.answer, result) {
            // A rejection is certain only if no earlier request can have taken effect.
            (Err(Error::Version), Err(Error::Version)) => self.attempt == 1,
            (Err(Error::Version), Err(Error::Maybe)) => attempts > 1,
            (answer, result) => answer == result,
        }
    }
}

/// The calls of one clerk that are in progress.
#[derive(Default)]
struct OpenCalls {
    /// The requests of each call in the order of sending, by the number of the calling task.
    by_task: BTreeMap<u64, Vec<SentRequest>>,
    /// Whether any other task has ever sent a request.
    has_own_tasks: bool,
}

impl OpenCalls {
    /// Adds a request to the call of the task that sends it.
    fn add_request(
        &mut self,
        task: u64,
        sent_at: Duration,
        is_put: bool,
        status: Arc<Mutex<Status>>,
    ) {
        let Some(requests) = self.by_task.get_mut(&task) else {
            self.has_own_tasks = true;
            return;
        };
        let overlaps_previous =
            requests.last().is_some_and(|last| last.status() == Status::InFlight);
        requests.push(SentRequest { sent_at, is_put, overlaps_previous, status });
    }
}

/// The client end of one clerk, which records each request and forwards it to the server.
struct Recorder {
    server: ClientEnd,
    /// The simulator cannot see this lock, so it is never held during a call into the network.
    calls: Mutex<OpenCalls>,
}

impl Recorder {
    /// Makes a call. Also returns its requests, or none if they are not known.
    fn record_call<R>(&self, call: impl FnOnce() -> R) -> (R, Vec<SentRequest>) {
        let Some(task) = labrt::sim::task_context() else { return (call(), Vec::new()) };
        self.calls.lock().by_task.insert(task.number, Vec::new());

        let result = call();

        let mut calls = self.calls.lock();
        let requests = calls.by_task.remove(&task.number).unwrap_or_default();
        (result, if calls.has_own_tasks { Vec::new() } else { requests })
    }
}

impl Transport for Recorder {
    fn send(&self, request: Request, answer: Answer) {
        let Some(task) = labrt::sim::task_context() else {
            return self.server.forward(request, answer);
        };
        let is_put = request.method == Put::METHOD;
        let status = Arc::new(Mutex::new(Status::InFlight));
        self.calls.lock().add_request(task.number, task.time, is_put, Arc::clone(&status));

        // The outcome is recorded before the clerk sees it, so it is known when the call returns.
        let record_and_answer = Answer::from_fn(move |outcome| {
            let put_reply = match &outcome {
                Ok(bytes) if is_put => labgob::decode::<PutReply>(bytes).ok(),
                _ => None,
            };
            *status.lock() =
                put_reply.map_or(Status::Ended, |reply| Status::PutAnswered(reply.outcome));
            answer.give(outcome);
        });
        self.server.forward(request, record_and_answer);
    }
}

/// The solution's clerk, each of whose calls is checked against its requests when it returns.
pub struct CheckedClerk {
    clerk: kvsrv::Clerk,
    recorder: Arc<Recorder>,
    /// The name of the clerk's client in reports.
    node: String,
    findings: Findings,
    on_violation: OnViolation,
}

impl Clerk for CheckedClerk {
    fn get_until(&self, deadline: Instant, key: &str) -> Result<(String, Version), Error> {
        let (result, requests) =
            self.call("Get", key, deadline, || self.clerk.get_until(deadline, key));
        self.check_timeouts("Get", key, deadline, &requests);
        result
    }

    fn put_until(
        &self,
        deadline: Instant,
        key: &str,
        value: &str,
        version: Version,
    ) -> Result<(), Error> {
        let (result, requests) =
            self.call("Put", key, deadline, || self.clerk.put_until(deadline, key, value, version));
        self.check_put_result(key, result, &requests);
        self.check_timeouts("Put", key, deadline, &requests);
        result
    }
}

impl CheckedClerk {
    /// A clerk of `client` that calls `server`, and reports broken rules to `findings`.
    pub fn new(
        client: &Client,
        server: ClientEnd,
        findings: Findings,
        on_violation: OnViolation,
    ) -> CheckedClerk {
        let recorder = Arc::new(Recorder { server, calls: Mutex::default() });
        let clerk = kvsrv::Clerk::new(ClientEnd::new(recorder.clone()));
        CheckedClerk { clerk, recorder, node: node_name(client), findings, on_violation }
    }

    /// Makes a call, and also returns its requests. Fails the test if the clerk gives up.
    fn call<T>(
        &self,
        method: &str,
        key: &str,
        deadline: Instant,
        call: impl FnOnce() -> Result<T, Error>,
    ) -> (Result<T, Error>, Vec<SentRequest>) {
        let began_at = run_time();
        let (result, requests) = self.recorder.record_call(call);

        let finding = match result {
            Err(Error::TimedOut) => {
                let call = format!("{method}({key:?})");
                early_timeout(&self.node, &call, began_at, deadline - labrt::now())
            }
            Err(Error::Maybe) => self.premature_maybe(key, &requests),
            _ => None,
        };
        if let Some(finding) = finding {
            self.findings.fail(finding);
        }
        (result, requests)
    }

    /// The finding for a call that has returned `ErrMaybe`, if it has sent only Puts, and none of
    /// them has been answered.
    fn premature_maybe(&self, key: &str, requests: &[SentRequest]) -> Option<Finding> {
        let last = requests.last()?;
        let is_unanswered_put = |request: &SentRequest| {
            request.is_put && !matches!(request.status(), Status::PutAnswered(_))
        };
        if !requests.iter().all(is_unanswered_put) {
            return None;
        }

        let node = &self.node;
        let observed = format!("Put({key:?}) returns ErrMaybe, although it has had no answer");
        let finding = Finding::new("a clerk retries until its deadline", observed)
            .not_safety()
            .nodes([node])
            .step(last.sent_at, [node], format!("{node} sends request {}", requests.len()))
            .step(run_time(), [node], "the Put returns ErrMaybe")
            .hint("does the clerk return ErrMaybe only in place of the server's ErrVersion?");
        Some(finding)
    }

    /// Checks that no request was repeated while its reply could still come in time.
    fn check_timeouts(&self, method: &str, key: &str, deadline: Instant, requests: &[SentRequest]) {
        let early_retry = requests.array_windows().find(|[previous, retry]| {
            retry.overlaps_previous && retry.sent_at < previous.sent_at + MIN_TIMEOUT
        });
        let Some([previous, retry]) = early_retry else { return };

        // A call that has run up to its deadline is exempt, since its last attempts may be shorter.
        if deadline - labrt::now() < MIN_TIMEOUT {
            return;
        }

        let observed = format!(
            "{method}({key:?}) sent another request after {} ms, while the last one was still in \
             flight",
            (retry.sent_at - previous.sent_at).as_millis()
        );
        let node = &self.node;
        let finding = Finding::new(TIMEOUT_RULE, observed)
            .not_safety()
            .nodes([node])
            .step(previous.sent_at, [node], format!("{node} sends a request for {method}({key:?})"))
            .step(retry.sent_at, [node], format!("{node} sends the next one"));
        self.report(finding);
    }

    /// Checks that the result of a Put follows from one of its answers. Any of them will do, since
    /// a clerk may ignore an answer that comes after its timeout.
    fn check_put_result(&self, key: &str, result: Result<(), Error>, requests: &[SentRequest]) {
        if result == Err(Error::TimedOut) {
            return;
        }

        let puts = requests.iter().filter(|request| request.is_put);
        let attempts = puts.clone().count();
        let mut last_answered = None;
        for (attempt, request) in (1..).zip(puts) {
            let Status::PutAnswered(answer) = request.status() else { continue };
            let answered = AnsweredPut { attempt, sent_at: request.sent_at, answer };
            if answered.justifies(result, attempts) {
                return;
            }
            last_answered = Some(answered);
        }

        if let Some(answered) = last_answered {
            self.report(self.explain_wrong_result(key, result, answered));
        }
    }

    /// The report for a Put that has just returned `result`, although its last answer was `put`.
    fn explain_wrong_result(
        &self,
        key: &str,
        result: Result<(), Error>,
        put: AnsweredPut,
    ) -> Finding {
        let AnsweredPut { attempt, sent_at, .. } = put;
        // An `ErrVersion` that the server has given too may be true: the first copy of a retry may
        // have been lost. If it is false, the history will show that.
        let is_invented = is_answer(&result) && result != put.answer;
        let result = describe_outcome(result);
        let answer = describe_outcome(put.answer);
        let observed = format!(
            "Put({key:?}) returns {result}, and the server has answered its request {attempt} with \
             {answer}"
        );

        let is_rejected_retry = put.answer == Err(Error::Version) && attempt > 1;
        let rule = if is_rejected_retry { REJECTED_RETRY_RULE } else { CERTAIN_ANSWER_RULE };
        let mut finding = Finding::new(rule, observed);
        if !is_invented {
            finding = finding.not_safety();
        }

        let node = &self.node;
        finding
            .nodes([node])
            .step(sent_at, [node], format!("{node} sends request {attempt}, which gets {answer}"))
            .step(run_time(), [node], format!("the Put returns {result}"))
    }

    fn report(&self, finding: Finding) {
        match self.on_violation {
            OnViolation::Fail => self.findings.fail(finding),
            OnViolation::Record if finding.is_safety() => self.findings.record_violation(finding),
            // This mistake is likely to cause a wrong result, whose report it should then lead.
            OnViolation::Record if finding.rule() == REJECTED_RETRY_RULE => {
                self.findings.record(finding)
            }
            OnViolation::Record => self.findings.warn(finding),
        }
    }
}

/// The outcome of a Put in the course's words, such as `OK` or `ErrVersion`.
pub fn describe_outcome(outcome: Result<(), Error>) -> &'static str {
    match outcome {
        Ok(()) => "OK",
        Err(error) => error.as_str(),
    }
}
