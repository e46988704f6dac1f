//! The clerk of the tests of 4B and 4C, which compares each result with the call's requests.
//!
//! A linearizability check cannot blame a clerk that is merely too cautious. So [`CheckedClerk`]
//! wraps the solution's clerk, and an [`ObservedEnd`] on each connection notes what it sent and
//! got. A *rejection* is `ErrNoKey` or `ErrVersion`: a final answer, which must end the call.
//!
//! ```text
//!   test ─▶ CheckedClerk ─▶ the solution's clerk ─▶ ObservedEnd ─▶ server
//!                └── resets and checks ─▶ CallRecord ◀─ updates ─┘
//! ```
//!
//! A mistake becomes a [`Finding`], which has the broken rule and the steps for the failure report.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use kvapi::{Error, Get, GetReply, Put, PutReply, Version};
use kvraft::versioned;
use labrpc::{Answer, ClientEnd, Method, Request, Transport};
use labrt::Instant;
use tester::{Client, Finding, Findings, run_time};

use super::Found;

/// The number of requests after which a call is suspected of ignoring its answer. Few calls send so
/// many, so few replies have to be decoded.
const MANY_REQUESTS: usize = 20;

/// The number of further rejections after which the suspicion becomes a finding.
const MAX_IGNORED_REJECTIONS: usize = 20;

/// Only replies that come this quickly count as ignored. A clerk may have given up on later ones.
const PROMPT_REPLY: Duration = Duration::from_millis(400);

/// The guide allows a call to miss its deadline by this much.
const DEADLINE_SLACK: Duration = Duration::from_millis(200);

/// A clerk of the versioned service that fails the test if a call gives up before its deadline
/// (4B, requirement 3), or returns `ErrMaybe` although the outcome is certain (requirement 5). The
/// check of the history would accept both as unknown outcomes.
///
/// It also explains a call that never returns because the clerk ignores the answer.
pub struct CheckedClerk {
    clerk: versioned::Clerk,
    /// The name of the clerk's node in a failure report.
    node: String,
    record: Arc<parking_lot::Mutex<CallRecord>>,
}

impl CheckedClerk {
    /// Creates the solution's clerk for these `servers`, which `client` reaches.
    pub fn new(client: &Client, servers: Vec<ClientEnd>) -> CheckedClerk {
        let node = format!("client-{}", client.number());
        let record = Arc::default();
        let observe = |end| {
            ClientEnd::new(Arc::new(ObservedEnd {
                end,
                node: node.clone(),
                record: Arc::clone(&record),
                findings: Findings::of_run(),
            }))
        };

        let clerk = versioned::Clerk::new(servers.into_iter().map(observe).collect());
        CheckedClerk { clerk: clerk.expect("there are servers"), node, record }
    }

    /// Makes a call, and fails the test unless its requests and its duration justify its result.
    fn call_and_check<T>(
        &self,
        method: &str,
        key: &str,
        deadline: Instant,
        call: impl FnOnce() -> Result<T, Error>,
    ) -> Result<T, Error> {
        let began = run_time();
        let is_endless = deadline == labrpc::NEVER;
        let this_call =
            CallRecord { key: key.to_owned(), began, is_endless, ..CallRecord::default() };
        let previous_call = std::mem::replace(&mut *self.record.lock(), this_call);

        let result = call();
        let timed_out = matches!(result, Err(Error::TimedOut));
        self.record.lock().is_answered = !timed_out;

        // Only a clerk that knew the leader can be blamed for `ErrMaybe`. Any other may be about to
        // ask all servers concurrently, and would then be right to doubt the first reply.
        let knows_leader = previous_call.is_answered;
        if knows_leader && matches!(result, Err(Error::Maybe)) {
            let finding = self.record.lock().needless_maybe_finding(&self.node);
            if let Some(finding) = finding {
                Findings::of_run().fail(finding);
            }
        }

        if timed_out && deadline - labrt::now() > DEADLINE_SLACK {
            Findings::of_run().fail(early_timeout_finding(&self.node, method, began));
        }
        result
    }
}

impl kvapi::Clerk for CheckedClerk {
    fn get_until(&self, deadline: Instant, key: &str) -> Found {
        self.call_and_check("get_until", key, deadline, || self.clerk.get_until(deadline, key))
    }

    fn put_until(
        &self,
        deadline: Instant,
        key: &str,
        value: &str,
        version: Version,
    ) -> Result<(), Error> {
        let put = || self.clerk.put_until(deadline, key, value, version);
        self.call_and_check("put_until", key, deadline, put)
    }
}

/// The finding for a call that has just timed out, although it had time left.
fn early_timeout_finding(node: &str, method: &str, began: Duration) -> Finding {
    let took = (run_time() - began).as_millis();
    let observed = format!(
        "`{method}` returns ErrTimedOut after {took} ms, more than {} ms before its deadline",
        DEADLINE_SLACK.as_millis()
    );
    Finding::new("a clerk retries until its deadline", observed)
        .not_safety()
        .nodes([node])
        .step(began, [node], format!("{node} calls `{method}`"))
        .step(run_time(), [node], "the call returns ErrTimedOut, although it has time left")
        .hint("does the clerk limit its attempts, or pass on the timeout of a server?")
}

/// What has been observed of a clerk's latest call.
#[derive(Default)]
struct CallRecord {
    key: String,
    began: Duration,
    /// Whether it has no deadline, so that only an answer can end it.
    is_endless: bool,
    /// Whether it has returned an answer.
    is_answered: bool,
    /// The number of requests that it has sent, to all servers together.
    requests: usize,
    /// When the first request of a Put was answered with `ErrVersion`. Each call has a cell of its
    /// own, so that a late reply cannot change the record of the next call.
    first_rejected_at: Arc<OnceLock<Duration>>,
    /// The times at which the state machine's rejection has reached the clerk.
    rejections: Vec<Duration>,
    /// The finding, once there have been too many rejections.
    finding: Option<Finding>,
}

impl CallRecord {
    /// The finding for a call that keeps sending `method` although the answer is `error`.
    fn ignored_answer_finding(&self, node: &str, method: &str, error: Error) -> Finding {
        let call_text = format!("{method}({:?})", self.key);
        let times = self.rejections.len();
        let observed = format!(
            "servers have answered {call_text} with {error} at least {times} times, but the clerk \
             keeps sending it"
        );
        Finding::new("a clerk returns the answer of the state machine", observed)
            .not_safety()
            .nodes([node])
            .step(self.began, [node], format!("{node} calls {call_text}"))
            .step(self.rejections[0], [node], format!("it gets {error}, and asks again"))
            .step(run_time(), [node], format!("it has sent {} requests", self.requests))
            .hint("only `WrongLeader` and a missing reply are reasons to retry")
    }

    /// The finding for a Put that has returned `ErrMaybe`, if its only request was rejected.
    fn needless_maybe_finding(&self, node: &str) -> Option<Finding> {
        if self.requests != 1 {
            return None;
        }
        let rejected_at = *self.first_rejected_at.get()?;

        let call_text = format!("Put({:?})", self.key);
        let observed = format!(
            "{call_text} returns ErrMaybe, although the clerk sent one request, and its reply was \
             ErrVersion"
        );
        let finding = Finding::new("only a repeated Put returns ErrMaybe", observed)
            .not_safety()
            .nodes([node])
            .step(self.began, [node], format!("{node} calls {call_text}"))
            .step(rejected_at, [node], "its only request is answered with ErrVersion")
            .step(run_time(), [node], "the call returns ErrMaybe")
            .hint("how does the clerk know whether this call has sent its Put before?");
        Some(finding)
    }
}

/// The client end from a [`CheckedClerk`] to one server.
struct ObservedEnd {
    end: ClientEnd,
    node: String,
    /// The simulator does not know this lock, so it is never held during a call into the network.
    record: Arc<parking_lot::Mutex<CallRecord>>,
    findings: Findings,
}

impl Transport for ObservedEnd {
    fn send(&self, request: Request, answer: Answer) {
        let mut record = self.record.lock();
        record.requests += 1;
        let request_number = record.requests;
        let first_rejected_at = Arc::clone(&record.first_rejected_at);
        // A call that ignores its answer and has no deadline would hang, so it is stopped here.
        let fatal_finding = if record.is_endless { record.finding.clone() } else { None };
        drop(record);

        if let Some(finding) = fatal_finding {
            self.findings.fail(finding);
        }

        // Only two kinds of reply are decoded: the first to a Put, which may make its outcome
        // certain, and those to a call that has sent suspiciously many requests.
        if request_number == 1 && request.method == Put::METHOD {
            self.forward_watching_errors(request, answer, move |error| {
                if error == Error::Version {
                    first_rejected_at.get_or_init(run_time);
                }
            });
        } else if request_number > MANY_REQUESTS {
            self.forward_counting_rejections(request, answer);
        } else {
            self.end.forward(request, answer);
        }
    }
}

impl ObservedEnd {
    /// Forwards a request, and records a finding once the clerk has ignored too many rejections.
    fn forward_counting_rejections(&self, request: Request, answer: Answer) {
        let record = Arc::clone(&self.record);
        let node = self.node.clone();
        let findings = self.findings.clone();
        let method = request.method;
        let sent_at = run_time();

        self.forward_watching_errors(request, answer, move |error| {
            let is_prompt = run_time() < sent_at + PROMPT_REPLY;
            if !is_prompt || !matches!(error, Error::NoKey | Error::Version) {
                return;
            }

            let mut record = record.lock();
            record.rejections.push(run_time());
            if record.rejections.len() == MAX_IGNORED_REJECTIONS {
                let finding = record.ignored_answer_finding(&node, method, error);
                record.finding = Some(finding.clone());
                findings.record(finding);
            }
        });
    }

    /// Forwards a request. If the reply is an error, `on_error` sees it before the clerk does.
    fn forward_watching_errors(
        &self,
        request: Request,
        answer: Answer,
        on_error: impl FnOnce(Error) + Send + 'static,
    ) {
        let method = request.method;
        let on_reply = move |outcome: Result<Vec<u8>, _>, refusal| {
            if let Ok(reply) = &outcome
                && let Some(error) = error_in_reply(method, reply)
            {
                on_error(error);
            }
            answer.give_with_refusal(outcome, refusal);
        };
        self.end.forward(request, Answer::from_fn_with_refusal(on_reply));
    }
}

/// The error that an encoded reply to a Get or a Put carries, if any.
fn error_in_reply(method: &str, reply: &[u8]) -> Option<Error> {
    match method {
        Get::METHOD => labgob::decode::<GetReply>(reply).ok()?.outcome.err(),
        Put::METHOD => labgob::decode::<PutReply>(reply).ok()?.outcome.err(),
        _ => None,
    }
}
