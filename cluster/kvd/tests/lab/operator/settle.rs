//! The end of each step: the operator follows the servers' advice until all members are ready, and
//! then checks them.
//!
//! [`Advice`] is what a server's log tells the operator to do. A machine is named by its `index` in
//! [`World::machines`], and [`breach`] fails the run with the name of the broken rule. A
//! cluster is identified by its *founders*, the servers that bootstrapped it. While a machine has a
//! wrong data directory, its `correct_since` is `None`, and its own directory may be kept `aside`.

use std::collections::BTreeSet;
use std::time::Duration;

use daemon::advice::Advice;
use daemon::config::Members;
use labrt::sim::breach;

use super::clients::{List, OPERATORS_KEY, Request};
use super::machines::{Machine, empty_volume, kill};
use super::plan::Load;
use super::world::World;

/// The timeout for a server to become ready while the operator follows all advice.
const READY_LIMIT: Duration = Duration::from_secs(40);

/// The longest time in which a healthy majority must answer. A connection to a silent machine is
/// closed after 5 s, and a client may try each server.
pub const SERVE_LIMIT: Duration = Duration::from_secs(20);

/// The limit for a server's tasks, which detects leaks. It needs four for each peer, two for each
/// client, and a dozen of its own.
const MAX_TASKS: usize = 70;

/// The interval at which the operator polls.
const POLL_INTERVAL: Duration = Duration::from_millis(300);

/// Waiting until the members are ready.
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

/// Following advice, and repairing the cluster.
impl World {
    /// Follows the advice that the servers have logged since the last call.
    pub fn follow_advice(&mut self) {
        for (from, advice) in std::mem::take(&mut self.pending_advice) {
            if !self.machines[from].is_member {
                continue; // nobody reads the log of a machine that should be off
            }
            let name = self.machines[from].name.clone();
            log::info!(target: "operator", "follows the advice of {name}: {advice}");

            let concerns_lost_majority = match advice {
                Advice::Restore => true,
                // Starting servers cannot help if most of them have lost their data.
                Advice::Start(_) => self.survivor_of_lost_majority().is_some(),
                _ => false,
            };
            if concerns_lost_majority {
                // This repairs the whole cluster, which makes the remaining advice obsolete.
                return self.undo_or_restore(&name);
            }
            self.act_on(advice, from);
        }
    }

    /// Follows one piece of advice from the machine `adviser`, other than that to restore.
    fn act_on(&mut self, advice: Advice, adviser: usize) {
        match advice {
            // The adviser waits for a former member, so its options are out of date.
            Advice::Start(ids) if ids.iter().any(|id| self.member_with(*id).is_none()) => {
                self.start_members(&ids);
                self.machines[adviser].joins = true;
                self.update_options(adviser);
            }
            Advice::Start(ids) => self.start_members(&ids),
            Advice::Restart(id) => self.start_members(&[id]),
            Advice::EditOptions => {
                for index in self.members() {
                    self.update_options(index);
                }
            }
            Advice::Join(_) => self.update_options(adviser),
            Advice::Refill(id) => self.discard_wrong_directory(id),
            Advice::MakeRoom(ids) => self.free_disk_space(&ids),
            Advice::Choose(..) => self.undo_mistake(),
            Advice::Wait | Advice::Retire => {}
            other => panic!("the operator does not know the advice {other:?}"),
        }
    }

    /// Empties a member's disk only if it is still wrong, because several servers may advise this.
    fn discard_wrong_directory(&mut self, id: u32) {
        if let Some(index) = self.member_with(id)
            && self.machines[index].correct_since.is_none()
        {
            self.empty_the_disk(index);
        }
    }

    fn free_disk_space(&self, ids: &[u32]) {
        for index in ids.iter().filter_map(|&id| self.member_with(id)) {
            self.machines[index].dir.set_free_bytes(u64::MAX);
        }
    }

    fn start_members(&mut self, ids: &[u32]) {
        for id in ids {
            // A machine that a fault has switched off comes back by itself.
            let is_stopped = |index: &usize| self.machines[*index].starts_at.is_none();
            if let Some(index) = self.member_with(*id).filter(is_stopped) {
                self.start(index);
            }
        }
    }

    /// Writes the current members into the options of a server. Restarts it if it is not ready.
    fn update_options(&mut self, index: usize) {
        let listed = self.addresses();
        let has_changed = self.machines[index].listed != listed;
        self.machines[index].listed = listed;
        if has_changed && self.readiness(index).is_err() {
            self.stop(index);
            self.start(index);
        }
    }

    /// Stops the server, moves its data directory aside permanently, and starts it with an empty
    /// one.
    pub fn empty_the_disk(&mut self, index: usize) {
        self.stop(index);
        // Vary the downtime, because after a few seconds the others try to connect only once a
        // second.
        self.pass_time(Duration::from_millis(labrt::random_range(0..4_000)));
        let machine = &mut self.machines[index];
        machine.dir = empty_volume(machine.id);
        machine.aside = None;
        machine.correct_since = Some(labrt::now());
        self.start(index);
    }

    /// A member that still has its data, if too few do to form a majority.
    fn survivor_of_lost_majority(&self) -> Option<usize> {
        let members = self.members();
        let has_data = |&index: &usize| {
            let machine = &self.machines[index];
            machine.has_its_data() || machine.aside.is_some()
        };
        let survivors: Vec<usize> = members.iter().copied().filter(has_data).collect();
        let has_lost_majority = self.founders.is_some() && survivors.len() <= members.len() / 2;
        if has_lost_majority { survivors.first().copied() } else { None }
    }

    /// Reacts to a lost majority: brings back the directories that were only set aside, or else
    /// restores the cluster from a survivor.
    fn undo_or_restore(&mut self, adviser: &str) {
        if self.members().iter().any(|index| self.machines[*index].aside.is_some()) {
            return self.undo_mistake();
        }
        match self.survivor_of_lost_majority() {
            Some(index) => self.restore_from_directory_of(index),
            None => breach(
                "harmless advice",
                &format!("{adviser} advises a restore, although no data is lost"),
            ),
        }
    }

    /// Gives all members their correct data directories and free disk space, starts them, and
    /// switches other machines off.
    pub fn undo_mistake(&mut self) {
        self.note("undoes the mistake");
        for index in 0..self.machines.len() {
            self.machines[index].dir.set_free_bytes(u64::MAX);
            if !self.machines[index].is_member {
                self.stop(index);
            }
        }
        for index in self.members() {
            if let Some(own) = self.machines[index].aside.take() {
                self.swap_directory(index, own);
                self.machines[index].correct_since = Some(labrt::now());
            }
        }

        // Wait a moment, because a server may be about to exit over a handshake that it has already
        // received.
        self.pass_time(POLL_INTERVAL);
        self.set_may_fork(false);
        self.pending_advice.clear();
        for index in self.members() {
            self.start(index);
        }
    }
}

/// Checking that the cluster answers clients.
impl World {
    /// The cluster must answer a request of the operator. `rule` and `when` are for the report.
    pub fn must_answer(&mut self, request: Request, rule: &'static str, when: &str) {
        self.must_answer_with(List::Current, request, rule, when);
    }

    /// All members are ready, so a client that knows only one of them must be served, too.
    pub fn must_serve_outdated_client(&mut self) {
        let outdated = self.board.lock().outdated.clone();
        if outdated != self.addresses() {
            let request = self.probe_request();
            let when = format!("for a client that lists {}", Members(outdated));
            self.must_answer_with(List::Outdated, request, "outdated lists work", &when);
        }
    }

    fn must_answer_with(&mut self, list: List, request: Request, rule: &'static str, when: &str) {
        self.await_end_of_faults();
        let clients = self.clients.clone().expect("the clients have started");
        let job = self.command(move || clients.call(list, request));
        if self.wait_for(&job.result, SERVE_LIMIT).is_none() {
            kill(&self.net, &job.node);
            let limit = SERVE_LIMIT.as_secs();
            breach(rule, &format!("{request:?} has no answer after {limit} s, {when}"));
        }
    }

    /// The request that increments the operator's counter.
    fn next_write(&self) -> Request {
        self.clients.as_ref().expect("the clients have started").next_write(OPERATORS_KEY)
    }

    /// Checks that the cluster accepts a write.
    pub fn must_accept_write(&mut self, when: &str) {
        self.must_answer(self.next_write(), "a majority serves", when);
    }

    /// The request that shows whether the cluster serves: a write, unless the run has only readers.
    fn probe_request(&self) -> Request {
        match self.load {
            Load::Readers => Request::Read { key: OPERATORS_KEY },
            Load::None | Load::ReadersAndWriters => self.next_write(),
        }
    }

    /// Checks that the cluster answers a [`probe_request`](World::probe_request).
    pub fn must_serve(&mut self, when: &str) {
        self.must_answer(self.probe_request(), "a majority serves", when);
    }

    /// Reads all keys, writes once more, and checks the history.
    pub fn end(&mut self) {
        self.note("makes the final check");
        for key in 0..self.program.keys() {
            self.must_answer(Request::Read { key }, "liveness", "at the end");
        }
        self.must_accept_write("at the end");
        self.end_clients();
        for index in 0..self.machines.len() {
            self.switch_off(index);
        }
    }
}
