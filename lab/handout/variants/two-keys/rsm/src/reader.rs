//! The task that executes what Raft delivers, answers the callers, and takes the snapshots.

use labrt::channel::Receiver;
use raft::{ApplyMsg, Index, Term};

use crate::{Shared, StateMachine};

impl<M: StateMachine> Shared<M> {
    /// Runs until Raft closes the apply channel.
    pub(crate) fn read(&self, applied: &Receiver<ApplyMsg>, max_raft_state: Option<usize>) {
        for message in applied {
            match message {
                ApplyMsg::Command { index, term, command } => {
                    self.execute(index, term, &command);
                    if max_raft_state.is_some_and(|max| self.is_near(max)) {
                        // Only this task changes the machine, so its state is that of `index`.
                        let snapshot = self.machine.lock().snapshot();
                        self.raft.snapshot(index, snapshot);
                    }
                }
                ApplyMsg::Snapshot { index, data, .. } => self.install(index, &data),
            }
        }
        self.waiting.lock().clear();
    }

    /// Whether the saved Raft state has reached three quarters of `max` bytes.
    fn is_near(&self, max: usize) -> bool {
        self.raft.persist_bytes() >= max - max / 4
    }

    /// Executes a committed entry, and answers its caller if that one waits on this server.
    fn execute(&self, index: Index, term: Term, command: &[u8]) {
        let request: M::Request = labgob::decode(command).expect("the log holds only requests");
        let reply = self.machine.lock().do_op(request);
        let waiter = self.waiting.lock().remove(&index);
        // A caller of another term has lost its entry, and is dropped without a reply.
        if let Some(waiter) = waiter.filter(|waiter| waiter.term == term) {
            let _ = waiter.reply.send(reply);
        }
    }

    /// Replaces the state by the leader's snapshot, and drops the callers whose entries it covers.
    fn install(&self, index: Index, data: &[u8]) {
        self.machine.lock().restore(data).expect("all servers run the same machine");
        self.waiting.lock().retain(|waits_for, _| *waits_for > index);
    }
}
