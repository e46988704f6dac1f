//! Notices when the server accepts a Put that it had to reject.
//!
//! The tests see only the consequences, such as a history that is not linearizable, or two holders
//! of a lock. A finding about the Put itself leads their report.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use kvapi::{Put, PutArgs, PutReply, Version};
use labrpc::transport::{Answer, Request, Transport};
use labrpc::{ClientEnd, Method};
use parking_lot::Mutex;
use tester::Client;
use tester::safety::{Finding, Findings};
use tester::timeline::run_time;

use crate::harness::node_name;

const RULE: &str = "a Put succeeds only at the key's present version";

/// Each accepted Put is compared with this many before it.
const MAX_ACCEPTED_PUTS: usize = 64;
/// No test writes a key this often.
const UNREACHABLE_VERSION: Version = Version::new(1 << 32);

/// A request that the server has answered with OK.
struct AcceptedPut {
    node: String,
    args: PutArgs,
    sent_at: Duration,
    answered_at: Duration,
}

/// Watches the Puts to one server. Clones share what they have seen.
#[derive(Clone)]
pub struct ServerWitness {
    findings: Findings,
    /// In the order of their replies.
    accepted: Arc<Mutex<VecDeque<AcceptedPut>>>,
}

impl ServerWitness {
    pub fn new(findings: Findings) -> ServerWitness {
        ServerWitness { findings, accepted: Arc::default() }
    }

    /// Wraps the end with which `client` calls the server.
    pub fn watch(&self, client: &Client, server: ClientEnd) -> ClientEnd {
        let end = WatchedEnd { server, node: node_name(client), witness: self.clone() };
        ClientEnd::new(Arc::new(end))
    }

    fn on_accepted(&self, put: AcceptedPut) {
        let mut accepted = self.accepted.lock();
        let mut same_key = accepted.iter().rev().filter(|old| old.args.key == put.args.key);
        if let Some(finding) = same_key.find_map(|earlier| find_conflict(earlier, &put)) {
            // A second OK for one Put claims nothing false, if that was a retry.
            let may_be_retry =
                accepted.iter().any(|old| old.node == put.node && old.args == put.args);
            if may_be_retry {
                self.findings.record(finding);
            } else {
                self.findings.record_violation(finding);
            }
        }

        if accepted.len() == MAX_ACCEPTED_PUTS {
            accepted.pop_front();
        }
        accepted.push_back(put);
    }
}

/// Explains why a correct server cannot have accepted both of these Puts of one key, if so.
fn find_conflict(earlier: &AcceptedPut, later: &AcceptedPut) -> Option<Finding> {
    let version = later.args.version;
    let mut finding = if version == earlier.args.version {
        let observed =
            format!("the server has accepted two Puts of one key with the same version, {version}");
        let hint = if later.sent_at < earlier.answered_at {
            "the two Puts overlap: does the server compare and write under one hold of its lock?"
        } else {
            "does every Put raise the version, and is an old one rejected even with an equal value?"
        };
        Finding::new(RULE, observed).hint(hint)
    } else if version >= UNREACHABLE_VERSION {
        let observed =
            format!("the server has accepted a Put with version {version}, far above its key's");
        Finding::new(RULE, observed).hint("does the server reject a version that is too high?")
    } else {
        return None;
    };

    for AcceptedPut { node, args, sent_at, answered_at } in [earlier, later] {
        let text = format!(
            "{node} gets OK for Put({:?}, {:?}, version {}), sent at {:.4} s",
            shorten(&args.key),
            shorten(&args.value),
            args.version,
            sent_at.as_secs_f64()
        );
        finding = finding.step(*answered_at, [node], text);
    }
    Some(finding)
}

fn shorten(text: &str) -> String {
    const MAX_CHARS: usize = 24;
    match text.char_indices().nth(MAX_CHARS) {
        Some((end, _)) => format!("{}…", &text[..end]),
        None => text.to_owned(),
    }
}

struct WatchedEnd {
    server: ClientEnd,
    node: String,
    witness: ServerWitness,
}

impl Transport for WatchedEnd {
    fn send(&self, request: Request, answer: Answer) {
        if request.method != Put::METHOD || !labrt::is_simulated() {
            return self.server.forward(request, answer);
        }

        let sent_at = run_time();
        let encoded_args = request.args.clone();
        let node = self.node.clone();
        let witness = self.witness.clone();
        let check_and_answer = Answer::from_fn(move |outcome| {
            if let Ok(reply) = &outcome
                && let Ok(PutReply { outcome: Ok(()) }) = labgob::decode(reply)
                && let Ok(args) = labgob::decode(&encoded_args)
            {
                witness.on_accepted(AcceptedPut { node, args, sent_at, answered_at: run_time() });
            }
            answer.give(outcome);
        });
        self.server.forward(request, check_and_answer);
    }
}
