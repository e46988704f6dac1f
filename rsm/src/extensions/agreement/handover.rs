//! A withdrawn server still takes part in elections, and may win one. It then hands leadership to a
//! member that has not withdrawn.
//!
//! It asks the members first. If all had withdrawn, they would otherwise pass leadership around for
//! ever. A member that has yet to replay its log may withdraw after it has taken over, but only
//! once, so that ends too.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use labrpc::{Method, Service};
use labrt::fine::AtomicBool;
use raft::Raft;

use crate::StateMachine;
use crate::shared::Shared;

/// How often a withdrawn server checks whether it leads. Clients get no service meanwhile.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// The longest wait for the next member's answer: twice the longest supported round trip.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(1);

/// The RPC `Raft.HasWithdrawn`.
struct HasWithdrawn;

impl Method for HasWithdrawn {
    const SERVICE: &'static str = "Raft";
    const METHOD: &'static str = "HasWithdrawn";
    type Args = ();
    type Reply = bool;
}

/// Adds the handler of [`HasWithdrawn`] to Raft's `service`.
pub(super) fn serve(service: Service, has_withdrawn: Arc<AtomicBool>) -> Service {
    service.method::<HasWithdrawn>(move |()| has_withdrawn.load(Relaxed))
}

/// Starts a task that gives away this server's leadership whenever it has it, until it stops.
pub(super) fn keep_handing_over<M: StateMachine>(shared: &Arc<Shared<M>>) {
    let server = Arc::clone(shared);
    shared.node.spawn_detached("rsm-withdrawn", move || {
        let raft = &server.raft;
        while !raft.state().is_stopped() {
            if raft.state().is_leader() {
                // This uses the transport. As in Raft, a panic there stops the server.
                server.run_or_stop("a failed handover", || hand_over(raft));
            }
            labrt::sleep(CHECK_INTERVAL);
        }
    });
}

/// Asks all members concurrently, and tries those that can serve in the order of their answers.
fn hand_over(raft: &Raft) {
    let (sender, successors) = labrt::channel::unbounded();
    for (id, member) in raft.other_members() {
        let sender = sender.clone();
        member.call_then::<HasWithdrawn>(&(), move |has_withdrawn| {
            if let Ok(false) = has_withdrawn {
                let _ = sender.try_send(id); // another member may have taken over already
            }
        });
    }
    drop(sender); // the channel now closes when the last call ends

    // A transfer fails if the member has no vote, or cannot catch up.
    while let Ok(successor) = successors.recv_timeout(ANSWER_TIMEOUT) {
        if raft.transfer_leadership(Some(successor)).is_ok() {
            return;
        }
    }
}
