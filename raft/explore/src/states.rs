//! Executes a trace of our own Raft again, to find what its [`View`](crate::View)s leave out: the
//! servers' states at the start, their votes, and every role but the leader's.

use raft_core::consensus::Node;

use crate::Action;
use crate::core::CoreServer;
use crate::message::CoreMessage;
use crate::script::event_of;
use crate::server::Server as _;
use crate::trace::{Happened, Step, Trace};

/// The states that the servers have during a trace.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct States {
    /// Each server before the first step.
    pub initial: Vec<Node>,
    /// The server of each step, after that step. The list ends before a step that fails.
    pub after_steps: Vec<Node>,
}

impl States {
    /// Follows `trace` from the `group` with which its search began.
    pub fn of(trace: &Trace<CoreMessage>, mut group: Vec<CoreServer>) -> States {
        let initial = group.iter().map(|server| server.node().clone()).collect();

        let mut after_steps = Vec::new();
        for step in &trace.steps {
            let before = group.get(step.server).cloned();
            let Some(server) = before.and_then(|server| execute(step, server)) else { break };
            after_steps.push(server.node().clone());
            group[step.server] = server;
        }
        States { initial, after_steps }
    }
}

/// The server after `step`, provided that it agrees with the step's view.
fn execute(step: &Step<CoreMessage>, mut server: CoreServer) -> Option<CoreServer> {
    // A step without a view has panicked, and would do so again.
    let view = step.view.as_ref()?;

    let outcomes = if step.crashed && step.event == Happened::Own(Action::Crash) {
        server.lose_disk();
        vec![server]
    } else {
        let restarted = server.step_with_crashes(event_of(step), &mut |_, _| {});
        if step.crashed { restarted } else { vec![server] }
    };
    outcomes.into_iter().find(|outcome| outcome.view() == *view)
}
