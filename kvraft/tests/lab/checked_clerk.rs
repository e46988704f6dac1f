//! The clerk of the tests of 4B and 4C, which compares each result with the call's requests.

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
const MANY: usize = 20;

/// A clerk of the versioned service that fails the test if a call gives up before its deadline
/// (4B, requirement 3), or returns `ErrMaybe` although the outcome is certain (requirement 5). The
/// check of the history would accept both as unknown outcomes.
///
/// It also explains a call that never returns because the clerk ignores the answer.
pub struct CheckedClerk {
    clerk: versioned::Clerk,
    /// Its node, as a finding names it.
    node: String,
    call: Arc<parking_lot::Mutex<Call>>,
}

/// The latest call of a clerk.
#[derive(Default)]
struct Call {
    key: String,
    began: Duration,
    /// Whether it has no deadline, so that only an answer can end it.
    is_endless: bool,
    /// Whether it has returned an answer.
    is_answered: bool,
    requests: usize,
    /// When the first request of a Put was answered with `ErrVersion`.
    first_rejected_at: Arc<OnceLock<Duration>>,
    /// The times at which the state machine's rejection has reached the clerk.
    rejections: Vec<Duration>,
    /// The finding, once there have been too many of these.
    finding: Option<Finding>,
}

/// The client end from a [`CheckedClerk`] to one server.
struct Wire {
    end: ClientEnd,
    node: String,
    /// The simulator does not know this lock, so it is never held during a call into the network.
    call: Arc<parking_lot::Mutex<Call>>,
    findings: Findings,
}

impl Transport for Wire {
    fn send(&self, request: Request, answer: Answer) {
        let mut call = self.call.lock();
        call.requests += 1;
        let (nth, first_rejected_at) = (call.requests, Arc::clone(&call.first_rejected_at));
        let hopeless = call.finding.clone().filter(|_| call.is_endless);
        drop(call);
        if let Some(finding) = hopeless {
            self.findings.fail(finding);
        }
        if nth == 1 && request.method == Put::METHOD {
            self.inspect(request, answer, move |error| {
                if error == Error::Version {
                    first_rejected_at.get_or_init(run_time);
                }
            });
        } else if nth > MANY {
            let (call, node) = (Arc::clone(&self.call), self.node.clone());
            let (findings, method, sent_at) = (self.findings.clone(), request.method, run_time());
            self.inspect(request, answer, move |error| {
                // A clerk may have given up on a later reply.
                let is_in_time = run_time() < sent_at + Duration::from_millis(400);
                if is_in_time && matches!(error, Error::NoKey | Error::Version) {
                    let mut call = call.lock();
                    call.rejections.push(run_time());
                    if call.rejections.len() == MANY {
                        let finding = call.ignores(&node, method, error);
                        findings.record(call.finding.insert(finding).clone());
                    }
                }
            });
        } else {
            self.end.forward(request, answer);
        }
    }
}

impl Wire {
    /// Forwards a request. If the reply is an error, `note` sees it before the clerk does.
    fn inspect(&self, request: Request, answer: Answer, note: impl FnOnce(Error) + Send + 'static) {
        let method = request.method;
        let then = move |outcome: Result<Vec<u8>, _>, refusal| {
            let error = outcome.as_ref().ok().and_then(|reply| match method {
                Get::METHOD => labgob::decode::<GetReply>(reply).ok()?.outcome.err(),
                Put::METHOD => labgob::decode::<PutReply>(reply).ok()?.outcome.err(),
                _ => None,
            });
            if let Some(error) = error {
                note(error);
            }
            answer.give_with_refusal(outcome, refusal);
        };
        self.end.forward(request, Answer::from_fn_with_refusal(then));
    }
}

impl Call {
    /// The finding for a call that keeps sending `method` although the answer is `error`.
    fn ignores(&self, node: &str, method: &str, error: Error) -> Finding {
        let (what, times) = (format!("{method}({:?})", self.key), self.rejections.len());
        let observed = format!(
            "servers have answered {what} with {error} at least {times} times, but the clerk \
             keeps sending it"
        );
        Finding::new("a clerk returns the answer of the state machine", observed)
            .not_safety()
            .nodes([node])
            .step(self.began, [node], format!("{node} calls {what}"))
            .step(self.rejections[0], [node], format!("it gets {error}, and asks again"))
            .step(run_time(), [node], format!("it has sent {} requests", self.requests))
            .hint("only `WrongLeader` and a missing reply are reasons to retry")
    }

    /// The finding for a Put that has returned `ErrMaybe`, if its only request was rejected.
    fn doubts(&self, node: &str) -> Option<Finding> {
        let rejected_at = *self.first_rejected_at.get().filter(|_| self.requests == 1)?;
        let what = format!("Put({:?})", self.key);
        let observed = format!(
            "{what} returns ErrMaybe, although the clerk sent one request, and its reply was \
             ErrVersion"
        );
        let finding = Finding::new("only a repeated Put returns ErrMaybe", observed)
            .not_safety()
            .nodes([node])
            .step(self.began, [node], format!("{node} calls {what}"))
            .step(rejected_at, [node], "its only request is answered with ErrVersion")
            .step(run_time(), [node], "the call returns ErrMaybe")
            .hint("how does the clerk know whether this call has sent its Put before?");
        Some(finding)
    }
}

impl CheckedClerk {
    pub fn new(client: &Client, servers: Vec<ClientEnd>) -> CheckedClerk {
        let (node, call) = (format!("client-{}", client.number()), Arc::default());
        let wire = |end| {
            let (node, call, findings) = (node.clone(), Arc::clone(&call), Findings::of_run());
            ClientEnd::new(Arc::new(Wire { end, node, call, findings }))
        };
        let clerk = versioned::Clerk::new(servers.into_iter().map(wire).collect());
        CheckedClerk { clerk: clerk.expect("there are servers"), node, call }
    }

    fn check<T>(
        &self,
        (method, key): (&str, &str),
        deadline: Instant,
        call: impl FnOnce() -> Result<T, Error>,
    ) -> Result<T, Error> {
        /// The guide allows a call to miss its deadline by this much.
        const SLACK: Duration = Duration::from_millis(200);
        let called = run_time();
        let (key, is_endless) = (key.to_owned(), deadline == labrpc::NEVER);
        let this_call = Call { key, began: called, is_endless, ..Call::default() };
        // A clerk that does not know the leader may be about to ask all servers concurrently.
        let knows_leader = std::mem::replace(&mut *self.call.lock(), this_call).is_answered;
        let result = call();
        self.call.lock().is_answered = !matches!(result, Err(Error::TimedOut));
        if knows_leader && matches!(result, Err(Error::Maybe)) {
            let finding = self.call.lock().doubts(&self.node);
            if let Some(finding) = finding {
                Findings::of_run().fail(finding);
            }
        }
        if matches!(result, Err(Error::TimedOut)) && deadline - labrt::now() > SLACK {
            let (node, took) = (&self.node, (run_time() - called).as_millis());
            let observed = format!(
                "`{method}` returns ErrTimedOut after {took} ms, more than {} ms before its \
                 deadline",
                SLACK.as_millis()
            );
            let finding = Finding::new("a clerk retries until its deadline", observed)
                .not_safety()
                .nodes([node])
                .step(called, [node], format!("{node} calls `{method}`"))
                .step(run_time(), [node], "the call returns ErrTimedOut, although it has time left")
                .hint("does the clerk limit its attempts, or pass on the timeout of a server?");
            Findings::of_run().fail(finding);
        }
        result
    }
}

impl kvapi::Clerk for CheckedClerk {
    fn get_until(&self, deadline: Instant, key: &str) -> Found {
        self.check(("get_until", key), deadline, || self.clerk.get_until(deadline, key))
    }

    fn put_until(
        &self,
        deadline: Instant,
        key: &str,
        value: &str,
        version: Version,
    ) -> Result<(), Error> {
        let put = || self.clerk.put_until(deadline, key, value, version);
        self.check(("put_until", key), deadline, put)
    }
}
