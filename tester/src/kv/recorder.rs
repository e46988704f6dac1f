//! Records the operations of clerks, and fails the test if their history is illegal.

use std::sync::atomic::Ordering;
use std::time::Duration;

use kvapi::Error;
use labrt::Instant;
use labrt::events::{self, Operation};
use runner::{current, fatal, inconclusive};

use super::clerk::TestClerk;
use super::harness::{Api, Harness};
use super::op_log::{Answer, Fallen, Op, Request};
use super::verdict::Legality;
use crate::client::Client;
use crate::group::Group;

/// A simulated operation fails the test after this time. No fault of a test lasts as long.
const OPERATION_TIMEOUT: Duration = Duration::from_secs(60);

impl<A: Api> Harness<A> {
    pub(super) fn clerk_of(&self, clerk: Box<A::Clerk>, client: Client) -> TestClerk<A::Clerk> {
        let number = self.log().new_client();
        events::emit(|| Operation::Clerk { clerk: number, node: client.node() });
        TestClerk::new(clerk, client, number)
    }

    /// Makes a call and records it with its times and its answer. In a simulation, the test fails
    /// if there is no answer within [`OPERATION_TIMEOUT`].
    #[track_caller]
    pub(super) fn record<T>(
        &self,
        clerk: &TestClerk<A::Clerk>,
        request: Request,
        call: impl FnOnce(&A::Clerk, Instant) -> Result<T, Error>,
        heard: impl FnOnce(&T) -> Answer,
    ) -> Result<T, Error> {
        // Two tasks that use one clerk are recorded as two clients, because operations of one
        // client must not overlap.
        let own_number = clerk.occupy();
        let number = own_number.unwrap_or_else(|| self.log().new_client());
        events::emit(|| Operation::Called { clerk: number, request: request.brief() });
        let waiting = self.group.waiting(|| format!("clerk {number}: {}", request.brief()));
        let open = self.log().call(number, request);
        let deadline = match labrt::is_simulated() {
            true => labrt::now() + OPERATION_TIMEOUT,
            false => Instant::from_nanos(u64::MAX),
        };
        let result = call(clerk.bare(), deadline);
        drop(waiting);
        if labrt::now() >= deadline && matches!(result, Err(Error::TimedOut)) {
            let asked = |ops: &[Op]| {
                ops.iter().rfind(|op| op.client == number).map(|op| op.request.brief())
            };
            // One server has no leader. In a sharded service, it has the configuration.
            let situation = (self.group.n() > 1).then(|| format!(": {}", self.group.situation()));
            current().fails_by_waiting();
            fatal!(
                "clerk {number} has had no answer to {} for {} s{}",
                self.log().with_ops(asked).unwrap_or_default(),
                OPERATION_TIMEOUT.as_secs(),
                situation.unwrap_or_default()
            );
        }
        let answer = result.as_ref().map_or_else(|error| Answer::Failed(*error), heard);
        events::emit(|| Operation::Returned { clerk: number, answer: answer.brief() });
        if let Some(fallen) = self.log().finish(open, answer) {
            self.give_hints(&fallen);
            let why = fallen.observed;
            self.cluster().annotations().checker_failure("not linearizable", &why);
            fatal!("history is not linearizable: {why}");
        }
        if own_number.is_some() {
            clerk.release();
        }
        result
    }

    /// Guesses why a version has fallen, as far as this run has the premises.
    fn give_hints(&self, fallen: &Fallen) {
        let groups = self.cluster().groups();
        if groups.iter().any(Group::has_restored_snapshot) {
            let content = if fallen.has_value { "the versions" } else { "the whole state" };
            current().hint(format!("a server had to load a snapshot: has it got {content}?"));
        }
        if fallen.is_read && !fallen.has_value && groups.len() == 1 && self.group.n() > 1 {
            current().hint("does each Get go through the log?".to_owned());
        }
    }

    /// Judges the whole history so far. An illegal history fails the test. If the checker cannot
    /// decide, the test is inconclusive, which is not a pass.
    #[track_caller]
    pub fn check_porcupine(&self) {
        let revision = self.log().revision();
        if revision == self.judged.load(Ordering::SeqCst) {
            return; // nothing has happened since it was found legal
        }
        let annotations = self.cluster().annotations();
        annotations.checker_begin("linearizability");
        match self.log().with_ops(A::judge) {
            Legality::Legal => {
                annotations.checker_success("linearizable", "");
                self.judged.store(revision, Ordering::SeqCst);
            }
            Legality::Illegal(why) => {
                annotations.checker_failure("not linearizable", &why);
                fatal!("history is not linearizable: {why}");
            }
            Legality::Undecided(why) => {
                annotations.checker_end(crate::Kind::Neutral, "undecided", &why);
                inconclusive(&format!("the linearizability check came to no verdict {why}"));
            }
        }
    }

    /// Judges the rest of the history, prints the line of the last part, and cleans up the cluster.
    #[track_caller]
    pub fn cleanup(&self) {
        self.check_porcupine();
        self.cluster().end();
        self.cluster().cleanup();
    }
}
