//! Ends a run that has a *storm* of retries: a Raft repeats one request without end.
//!
//! Suppose that a follower has lost entries which it had acknowledged. It rejects every request,
//! and the leader, which never backs up below `matchIndex`, immediately sends the same one again.
//! Each heartbeat starts another such chain, so a few simulated seconds take minutes to compute.
//!
//! A limit on the number of RPCs would also hit a busy service. So this check looks for requests
//! that achieve nothing: their receiver gives the same reply, and its saved state keeps its size.
//! It needs no knowledge of the messages, and does not change the run.
//!
//! The network calls the three methods of [`Observer`], which detect a storm in three stages:
//!
//! 1. `awaits_reply` picks a sample of the requests that reach each server.
//! 2. `replies` compares the samples. If too many had no effect, the latest becomes the *suspect*.
//! 3. `requests` sees who sends the suspect again, and fails the run shortly afterwards.
//!
//! Only the handouts in which learners write all of Raft register this observer, and it checks only
//! the servers for which a test [asks](super::ServiceChecks::limit_repeated_requests).

use std::collections::BTreeMap;
use std::time::Duration;

use labrpc::observer::{Message, Observer};
use labrt::{Node, Persister};
use parking_lot::Mutex;

use crate::Facts;
use crate::safety::{Finding, Findings};
use crate::timeline::run_time;

/// The number of requests that a server may get in quick succession without any effect. With many
/// more, the run would be too long to repeat for its report.
const MAX_FUTILE_REQUESTS: u64 = 5000;

/// Only one in this many requests is examined, because the network has to copy it for that.
const SAMPLE_INTERVAL: u64 = 250;

/// Samples that are further apart start a new count, so heartbeats never reach the limit.
const MAX_SAMPLE_GAP: Duration = Duration::from_secs(1);

/// The run continues for this long after the call that its report shows, so that the reply arrives.
const REPLY_TIME: Duration = Duration::from_millis(70);

/// The observer of a run's Raft messages.
#[derive(Default)]
pub(crate) struct Storms {
    /// The servers to check, by the id of their node.
    receivers: Mutex<BTreeMap<u64, Receiver>>,
    /// The latest sampled request beyond the limit. The run fails when it is sent again.
    suspect: Mutex<Option<Suspect>>,
    /// When each sender first repeated a suspect. The report shows that call.
    first_repeats: Mutex<BTreeMap<String, Duration>>,
}

/// What the samples have shown of one server.
#[derive(Default)]
struct Receiver {
    disk: Persister,
    requests: u64,
    /// The time of the last sample, its reply, and the size of the saved state at that time.
    sampled_at: Duration,
    reply: Vec<u8>,
    saved_bytes: usize,
    /// The number of requests since the first sample with this reply and this size.
    futile_requests: u64,
}

/// A request that has had no effect for too long. Its sender is known only once it is sent again.
struct Suspect {
    receiver: String,
    args: Vec<u8>,
}

impl Storms {
    /// Starts to check the requests that reach the server on `node`.
    pub(crate) fn watch(node: &Node, disk: &Persister) {
        if let Some(storms) = labrt::sim::local::<Storms>() {
            let receiver = Receiver { disk: disk.clone(), ..Receiver::default() };
            storms.receivers.lock().insert(node.id(), receiver);
        }
    }

    /// Stops checking a killed server, which rightly rejects everything.
    pub(crate) fn forget(node: &Node) {
        if let Some(storms) = labrt::sim::local::<Storms>() {
            storms.receivers.lock().remove(&node.id());
        }
    }
}

impl Observer for Storms {
    /// Chooses the requests to sample.
    fn awaits_reply(&self, node: &Node, service: &str) -> bool {
        if service != "Raft" {
            return false;
        }

        let mut receivers = self.receivers.lock();
        let Some(receiver) = receivers.get_mut(&node.id()) else { return false };
        receiver.requests += 1;
        receiver.requests.is_multiple_of(SAMPLE_INTERVAL)
    }

    /// Compares a sample with the previous one.
    fn replies(&self, node: &Node, request: Message<'_>, reply: &[u8]) {
        let mut receivers = self.receivers.lock();
        let Some(receiver) = receivers.get_mut(&node.id()) else { return };

        let now = run_time();
        let is_slow = now - receiver.sampled_at > MAX_SAMPLE_GAP;
        receiver.sampled_at = now;

        let saved_bytes = receiver.disk.raft_state_size();
        if is_slow || reply != receiver.reply || saved_bytes != receiver.saved_bytes {
            receiver.reply = reply.to_vec();
            receiver.saved_bytes = saved_bytes;
            receiver.futile_requests = 0;
            return;
        }

        receiver.futile_requests += SAMPLE_INTERVAL;
        if receiver.futile_requests >= MAX_FUTILE_REQUESTS {
            let suspect = Suspect { receiver: node.name().to_owned(), args: request.args.to_vec() };
            *self.suspect.lock() = Some(suspect);
        }
    }

    /// Fails the run if the suspect keeps being sent.
    fn requests(&self, sender: &str, request: Message<'_>) {
        let receiver = match &*self.suspect.lock() {
            Some(suspect) if suspect.args == request.args => suspect.receiver.clone(),
            _ => return,
        };

        let first_repeat_at =
            *self.first_repeats.lock().entry(sender.to_owned()).or_insert(run_time());
        if run_time() < first_repeat_at + REPLY_TIME {
            return;
        }
        fail_for_storm(sender, &receiver, request.method, first_repeat_at);
    }
}

/// Fails the run. The report shows the call that `sender` made at `example_at` as an example.
fn fail_for_storm(sender: &str, receiver: &str, method: &str, example_at: Duration) -> ! {
    runner::current().fails_with(Facts::default().next_call(example_at, sender));

    let observed = format!(
        "{sender} repeats its {method} to {receiver}, which gives the same reply as \
         {MAX_FUTILE_REQUESTS} requests ago"
    );
    let nodes = [sender, receiver];
    let finding = Finding::new("a request is not repeated without end", observed)
        .not_safety()
        .nodes(nodes)
        .step(run_time(), nodes, format!("{sender} is still retrying"))
        .hint(
            "is a request retried immediately, although `nextIndex` has not moved? If it is \
             rejected, has the follower removed entries that it had acknowledged?",
        );
    Findings::of_run().fail(finding)
}

#[cfg(test)]
mod tests {
    use labrpc::{Method, Service};

    use super::*;
    use crate::verdicts::{Backend, run};
    use crate::{Cluster, ClusterOptions, TestOptions, hosted};

    enum Append {}

    impl Method for Append {
        const SERVICE: &'static str = "Raft";
        const METHOD: &'static str = "Append";
        type Args = u64;
        type Reply = bool;
    }

    /// How the server that receives the requests behaves.
    #[derive(Clone, Copy, PartialEq)]
    enum Follower {
        /// It rejects every request and saves nothing.
        Stuck,
        /// The same, but the test has not asked for the check.
        StuckWithoutLimit,
        /// Its saved state grows by a byte each second.
        Saving,
        /// It gets its requests at the rate of heartbeats or a little faster.
        Idle,
    }

    /// Sends a server more equal requests than the limit allows, and returns the run's report.
    fn flood(follower: Follower) -> String {
        let outcome = run(Backend::Sim, 1, &TestOptions::default().without_pauses(), move || {
            crate::checks::invariants::check_run();
            labrpc::observer::register(labrt::sim::local::<Storms>().unwrap());

            // Each server hands the test its connection to server 1.
            let (sender, ends) = labrt::channel::unbounded();
            let _cluster = Cluster::new(ClusterOptions::new(2), move |setup| {
                if follower != Follower::StuckWithoutLimit {
                    setup.checks.limit_repeated_requests();
                }
                sender.send(setup.peers[1].clone()).unwrap();
                let disk = setup.persister;
                let service = Service::new("Raft").method::<Append>(move |_| {
                    let state = vec![0; run_time().as_secs() as usize];
                    follower == Follower::Saving && disk.save(state, None).is_ok()
                });
                vec![hosted([service], || {})]
            });

            // Call in the name of server 0, which has started first.
            let end = ends.recv().unwrap();
            for _ in 0..MAX_FUTILE_REQUESTS + 2 * SAMPLE_INTERVAL {
                end.call::<Append>(&7).unwrap();
                if follower == Follower::Idle {
                    labrt::sleep(Duration::from_millis(10));
                }
            }
        });
        outcome.verdict.report().to_owned()
    }

    #[test]
    fn a_request_that_repeats_in_vain_ends_the_run() {
        let report = flood(Follower::Stuck);
        assert!(report.contains("server-0-0 repeats its Append to server-0-1"), "{report}");
    }

    #[test]
    fn a_test_that_does_not_ask_for_the_limit_has_none() {
        assert_eq!(flood(Follower::StuckWithoutLimit), "");
    }

    #[test]
    fn heartbeats_are_not_limited() {
        assert_eq!(flood(Follower::Idle), "");
    }

    #[test]
    fn requests_that_change_the_saved_state_are_not_limited() {
        assert_eq!(flood(Follower::Saving), "");
    }
}
