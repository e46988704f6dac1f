//! The clerk of the tests of KV3A and KV3B, which checks how long each call waits: for one server,
//! and before it returns (KV3A, requirements 4 and 5). A call that gives up too early fails any
//! test, and the other rules have the test's [`Penalty`].

use std::time::Duration;

use kvapi::Error;
use labrpc::ClientEnd;
use labrt::Instant;
use tester::Client;
use tester::safety::{Finding, Findings};
use tester::timeline::run_time;

use super::Clerk;
use crate::harness::call_record::{Call, Penalty, Protocol, Recorder, Reply};

/// 2 s for one server, 100 ms for a pause, and some slack.
const MAX_WAIT: Duration = Duration::from_millis(2500);

/// The solution's clerk, whose calls are checked.
pub struct CheckedClerk {
    clerk: Clerk,
    servers: usize,
    recorder: Recorder,
}

impl CheckedClerk {
    /// Creates the solution's clerk for these `servers`, which `client` reaches.
    pub fn new(client: &Client, servers: Vec<ClientEnd>) -> CheckedClerk {
        // Each solution has RPCs of its own.
        let protocol = Protocol { read_reply: |_, _| Reply::Unknown, check_open_call: |_| None };
        let (recorder, ends) = Recorder::new(client, servers, protocol);
        let servers = ends.len();
        CheckedClerk { clerk: Clerk::new(ends).expect("there are servers"), servers, recorder }
    }

    /// Checks the call that has just returned `result`, and passes that on.
    fn check<T>(&self, result: Result<T, Error>) -> Result<T, Error> {
        let Some(call) = self.recorder.end() else { return result };
        if matches!(result, Err(Error::TimedOut))
            && let Some(finding) = call.early_timeout()
        {
            Findings::of_run().fail(finding);
        }

        let can_move_on = self.servers > 1 && !call.has_met_busy_server();
        let finding =
            call.missed_deadline().or_else(|| if can_move_on { long_wait(&call) } else { None });
        if let Some(finding) = finding {
            Penalty::impose(finding);
        }
        result
    }
}

impl kvapi::append::Clerk for CheckedClerk {
    fn get_until(&self, deadline: Instant, key: &str) -> Result<String, Error> {
        self.recorder.begin("Get", key, deadline);
        self.check(self.clerk.get_until(deadline, key))
    }

    fn put_until(&self, deadline: Instant, key: &str, value: &str) -> Result<(), Error> {
        self.recorder.begin("Put", key, deadline);
        self.check(self.clerk.put_until(deadline, key, value))
    }

    fn append_until(&self, deadline: Instant, key: &str, value: &str) -> Result<(), Error> {
        self.recorder.begin("Append", key, deadline);
        self.check(self.clerk.append_until(deadline, key, value))
    }
}

/// The finding for a call that has just returned, if it has stayed with one server for too long.
/// To ask a silent server again is still to wait for it. The first request counts by itself,
/// because a clerk may ask the last leader out of turn, and then begin a round with the same
/// server.
fn long_wait(call: &Call) -> Option<Finding> {
    let mut first_of_stay = 0;
    for (position, attempt) in call.attempts.iter().enumerate() {
        let next = call.attempts.get(position + 1);
        let until = next.map_or_else(run_time, |next| next.sent_at);
        let since = call.attempts[first_of_stay].sent_at;

        if until - since > MAX_WAIT {
            let observed = format!(
                "{} asks one server {} times, and no other for {:.1} s",
                call.text,
                position + 1 - first_of_stay,
                (until - since).as_secs_f64()
            );
            let is_mostly_idle = attempt.has_ended_by(until - MAX_WAIT / 2);
            let hint = if is_mostly_idle {
                "do the clerk's pauses grow with each attempt?"
            } else {
                "how long does the clerk wait for one server, in all its attempts together?"
            };
            let finding = call
                .finding("a clerk tries again within 2.1 s, at another server", observed)
                .step(since, [&call.node], "it sends a request to that server")
                .step(until, [&call.node], "it has asked no other server since")
                .hint(hint);
            return Some(finding);
        }

        let has_reply = attempt.reply == Some(Reply::Unknown) && attempt.has_ended_by(until);
        if position == 0 || has_reply || next.is_some_and(|next| next.server != attempt.server) {
            first_of_stay = position + 1;
        }
    }
    None
}
