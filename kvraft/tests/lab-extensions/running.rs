//! Further ways to reach the [`Running`] servers without the network, which no lab test needs.

use std::time::Duration;

use kvraft::Replica;
use rsm::StateMachine;

use crate::harness::Running;

impl<M: StateMachine> Running<M> {
    /// A handle to a server. Unlike with [`Running::replica`], calls run on the caller's node.
    pub fn server(&self, server: usize) -> Replica<M> {
        self.replica(server).call(Replica::clone)
    }

    /// A handle to a server's Raft. Calls run on the caller's node.
    pub fn raft(&self, server: usize) -> raft::Raft {
        self.server(server).rsm().raft().clone()
    }

    /// Looks at a server's state machine.
    pub fn with_machine<T>(&self, server: usize, inspect: impl FnOnce(&M) -> T) -> T {
        self.server(server).rsm().with_machine(inspect)
    }

    /// Waits for a leader other than `old`, and returns its number.
    pub fn wait_for_leader_besides(&self, old: usize) -> usize {
        const POLL_INTERVAL: Duration = Duration::from_millis(10);
        const MAX_POLLS: usize = 1000;

        for _ in 0..MAX_POLLS {
            for (server, raft) in self.rafts() {
                if server != old && raft.state().is_leader() {
                    return server;
                }
            }
            labrt::sleep(POLL_INTERVAL);
        }
        panic!("no leader besides {old} in ten seconds")
    }
}
