//! Decides whether a server saves the state that `main` has passed to it.
//!
//! Without a snapshot, a later build would replay the log on its own initial state, and requests
//! could get other results than their clients were told. With one, a mistyped setting would be
//! permanent. A server cannot tell these two cases apart when it restarts, so it decides earlier.
//! Before it executes the cluster's first entry, it asks the other members:
//!
//! | the members that answer | this server |
//! |---|---|
//! | are all founders with the same state | saves that state |
//! | include one with another state | warns, and saves nothing |
//! | include one that is not a founder | saves nothing, because the log is older than this server |
//!
//! A *founder* is a server that started before there was any request in its log.
//!
//! A server that has saved nothing replays its log at each start, so a restart with the right state
//! repairs it.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use labrpc::{CallError, Method};
use labrt::{Mutex, Persister};
use log::{info, warn};
use rsm::{Rsm, Snapshot, StateMachine};
use serde::{Deserialize, Serialize};

use crate::membership::group::{Group, present};
use crate::membership::report::ANSWER_TIMEOUT;

/// How often the members are asked if none answers. A majority has just committed an entry, but
/// this server's own connections to them may not be open yet.
const ATTEMPTS: usize = 5;

const RETRY_INTERVAL: Duration = Duration::from_millis(200);

/// What a server that has started without a snapshot tells the others about its initial state.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub(super) struct InitialState {
    /// A hash of each stored value.
    digests: Vec<u64>,
    /// Whether the server has started without requests in its log, and has not decided against
    /// saving its state.
    is_founder: bool,
}

/// The RPC that asks a member for its [`InitialState`]. Servers that have started with a snapshot,
/// and those of earlier releases, lack it.
struct Ask;

impl Method for Ask {
    const SERVICE: &'static str = "ClusterInitialState";
    const METHOD: &'static str = "Ask";
    type Args = ();
    type Reply = InitialState;
}

/// The members that have answered, by id. `None` stands for one that lacks the RPC.
type Answers = BTreeMap<u32, Option<InitialState>>;

impl InitialState {
    /// Describes the machine of a server that is about to start. Returns `None` if the server has a
    /// snapshot, or if it might be unable to read one. Such a service runs until its log is full,
    /// and an early snapshot must not stop it sooner.
    pub(super) fn unsaved(machine: &impl Snapshot, disk: &Persister) -> Option<InitialState> {
        let values = machine.stored_values();
        let is_readable =
            !values.is_empty() && values.iter().all(|value| value.check_type().is_ok());
        if disk.snapshot_size() > 0 || !is_readable {
            return None;
        }
        let digests = values.iter().map(|value| value.stored_digest()).collect::<Option<_>>()?;
        Some(InitialState { digests, is_founder: false })
    }

    /// Arranges for the first snapshot of a server that has just started. Returns the RPC service
    /// that answers the other members.
    pub(super) fn save_if_agreed<M: StateMachine>(
        self,
        rsm: &Rsm<M>,
        group: &Arc<Group>,
    ) -> labrpc::Service {
        // Entry 1 is no request: it only announces the version of the service.
        let is_founder = rsm.raft().inspect(|node| node.last().index.get()) <= 1;
        let own = InitialState { is_founder, ..self };
        let published = Arc::new(Mutex::new(own.clone()));

        if is_founder {
            let published = Arc::clone(&published);
            let group = Arc::downgrade(group);
            rsm.save_initial_state_if(move |rsm| own.approve_snapshot(rsm, &group, &published));
        } else {
            log_missing_snapshot();
        }
        labrpc::Service::new(Ask::SERVICE).method::<Ask>(move |()| published.lock().clone())
    }

    /// Decides whether a founder saves this state, just before it executes the first entry. If the
    /// members disagree, its `published` answer changes, so that those who ask later save nothing.
    fn approve_snapshot<M: StateMachine>(
        &self,
        rsm: &Rsm<M>,
        group: &Weak<Group>,
        published: &Mutex<InitialState>,
    ) -> bool {
        let is_agreed = group.upgrade().is_some_and(|group| self.is_shared_by(&group));
        if !is_agreed {
            published.lock().is_founder = false;
            log_missing_snapshot();
            return false;
        }
        rsm.with_machine(can_read_back)
    }

    /// Returns whether the other members are founders with this state. Warns of those that differ.
    fn is_shared_by(&self, group: &Group) -> bool {
        let Some(answers) = ask_with_retry(group) else { return false };
        for (id, answer) in &answers {
            if answer.as_ref().is_some_and(|other| other.digests != self.digests) {
                warn!(
                    target: "server",
                    "server {id} has started with another initial state than this server, so they \
                     may give different answers. Restart the one that is wrong with the right \
                     build and settings, and then run the command `snapshot` (see \
                     docs/services/stored-types.md)"
                );
            }
        }
        answers.values().all(|answer| answer.as_ref() == Some(self))
    }
}

/// Asks the other members. Returns `None` if there are some, but none of them answers.
fn ask_with_retry(group: &Group) -> Option<Answers> {
    let others: Vec<u32> =
        present(&group.peers()).into_keys().filter(|id| *id != group.id).collect();
    for _ in 0..ATTEMPTS {
        let answers = ask_once(group, &others);
        if others.is_empty() || !answers.is_empty() {
            return Some(answers);
        }
        labrt::sleep(RETRY_INTERVAL);
    }
    None
}

/// Asks these members concurrently, for at most [`ANSWER_TIMEOUT`].
fn ask_once(group: &Group, members: &[u32]) -> Answers {
    let (sender, replies) = labrt::channel::unbounded();
    for &id in members {
        let sender = sender.clone();
        group.endpoint.end(id).call_then::<Ask>(&(), move |reply| {
            if !matches!(reply, Err(CallError::NoReply)) {
                let _ = sender.try_send((id, reply.ok())); // fails if nobody waits any more
            }
        });
    }
    drop(sender);

    let deadline = labrt::now() + ANSWER_TIMEOUT;
    let mut answers = Answers::new();
    while let Ok((id, answer)) = replies.recv_timeout(deadline - labrt::now()) {
        answers.insert(id, answer);
        // A member that has not started yet must not delay the first request.
        if group.connected().iter().all(|id| answers.contains_key(id)) {
            break;
        }
    }
    answers
}

/// Whether a snapshot of the machine's current state could be restored, whatever its size.
fn can_read_back(machine: &impl Snapshot) -> bool {
    machine.stored_values().iter().all(|value| value.check_value(usize::MAX).is_ok())
}

/// Tells the operator that the initial state is not saved. This is not a warning, because nothing
/// is wrong as long as the program stays the same.
fn log_missing_snapshot() {
    info!(
        target: "server",
        "there is no snapshot yet, so the log is replayed on this build's initial state. If all \
         servers have the state with which the cluster began, run the command `snapshot` before \
         you roll out a build that changes it (see docs/services/upgrade.md). If not, acknowledged \
         writes may be missing: go back to that state"
    );
}
