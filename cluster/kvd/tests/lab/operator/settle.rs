//! The end of each step: the operator follows the servers' advice until all members are ready, and
//! then checks them.
//!
//! A machine is named by its `index` in [`World::machines`], and [`breach`] fails the run with the
//! name of the broken rule. A cluster is identified by its *founders*, the servers that
//! bootstrapped it. [`repairs`](super::repairs) has the reaction to each kind of advice.

use std::collections::BTreeSet;
use std::time::Duration;

use labrt::sim::breach;

use super::machines::Machine;
use super::world::World;

/// The timeout for a server to become ready while the operator follows all advice.
const READY_LIMIT: Duration = Duration::from_secs(40);

/// The limit for a server's tasks, which detects leaks. It needs four for each peer, two for each
/// client, and a dozen of its own.
const MAX_TASKS: usize = 70;

/// The interval at which the operator polls.
pub const POLL_INTERVAL: Duration = Duration::from_millis(300);

impl World {
    /// Waits until all members are ready, and checks that they are one cluster.
    pub fn settle(&mut self) {
        self.await_end_of_faults();
        self.board.lock().announce(self.addresses());
        while let Some(index) = self.find_unready_member() {
            self.await_readiness(index);
        }
        self.pending_advice.clear();
        self.check_one_cluster();
    }

    fn find_unready_member(&mut self) -> Option<usize> {
        self.members().into_iter().find(|&index| self.readiness(index).is_err())
    }

    /// Polls `/readyz` until the server is ready, and follows the advice in the logs meanwhile.
    pub fn await_readiness(&mut self, index: usize) {
        let deadline = labrt::now() + READY_LIMIT;
        while let Err(reason) = self.readiness(index) {
            if labrt::now() > deadline {
                let name = self.machines[index].name.clone();
                let limit = READY_LIMIT.as_secs();
                breach("liveness", &format!("{name} is not ready after {limit} s: {reason}"));
            }
            self.pass_time(POLL_INTERVAL);
            self.follow_advice();
        }
    }

    /// Checks that all members have the same founders, different numbers in Raft, and no leak.
    fn check_one_cluster(&mut self) {
        let mut numbers = BTreeSet::new();
        for index in self.members() {
            self.check_founders(index);
            let machine = &self.machines[index];
            check_for_leaked_tasks(machine);

            let number = machine.running_node().and_then(|node| self.inspector.number_of(node));
            let Some(number) = number else { continue };
            if !numbers.insert(number) {
                let name = &machine.name;
                let detail =
                    format!("{name} and another member both have the number {number} in Raft");
                breach("one cluster", &detail);
            }
        }
    }

    /// Compares a member's founders with those of the first member that was checked in its cluster.
    fn check_founders(&mut self, index: usize) {
        let name = &self.machines[index].name;
        let founders = self.machines[index].identity("founders");
        let expected = self.founders.get_or_insert_with(|| founders.clone());
        if founders != *expected {
            breach("one cluster", &format!("{name} has the founders {founders}, not {expected}"));
        }
    }
}

fn check_for_leaked_tasks(machine: &Machine) {
    let tasks = machine.running_node().map_or(0, |node| node.live_tasks());
    if tasks > MAX_TASKS {
        let detail = format!("{} leaks tasks: it has {tasks}", machine.name);
        breach("healthy servers keep running", &detail);
    }
}
