//! The end of each step: the operator follows the servers' advice until all members are ready, and
//! then checks them.

use std::collections::BTreeSet;
use std::time::Duration;

use daemon::advice::Advice;
use daemon::config::Members;
use labrt::sim::breach;

use super::clients::{List, OPERATORS_KEY, Request};
use super::machines::{empty_volume, kill};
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

impl World {
    /// Waits until all members are ready, and checks that they are one cluster.
    pub fn settle(&mut self) {
        self.await_end_of_faults();
        self.board.lock().announce(self.addresses());
        while let Some(at) = self.members().into_iter().find(|at| self.readiness(*at).is_err()) {
            self.await_readiness(at);
        }
        self.pending_advice.clear();
        self.check_one_cluster();
    }

    /// Polls `/readyz` until the server is ready, and follows the advice in the logs meanwhile.
    pub fn await_readiness(&mut self, at: usize) {
        let deadline = labrt::now() + READY_LIMIT;
        while let Err(reason) = self.readiness(at) {
            if labrt::now() > deadline {
                let (name, limit) = (self.machines[at].name.clone(), READY_LIMIT.as_secs());
                breach("liveness", &format!("{name} is not ready after {limit} s: {reason}"));
            }
            self.pass(POLL_INTERVAL);
            self.follow_advice();
        }
    }

    fn check_one_cluster(&mut self) {
        let mut numbers = BTreeSet::new();
        for machine in self.members().into_iter().map(|at| &self.machines[at]) {
            let (name, founders) = (machine.name.clone(), machine.identity("founders"));
            let first = self.founders.get_or_insert_with(|| founders.clone());
            if founders != *first {
                breach("one cluster", &format!("{name} has the founders {founders}, not {first}"));
            }
            let running = machine.running.as_ref();
            let tasks = running.map_or(0, |running| running.job.node.live_tasks());
            if tasks > MAX_TASKS {
                breach(
                    "healthy servers keep running",
                    &format!("{name} leaks tasks: it has {tasks}"),
                );
            }
            let number = running.and_then(|running| self.inspector.number_of(&running.job.node));
            if let Some(number) = number.filter(|number| !numbers.insert(*number)) {
                breach(
                    "one cluster",
                    &format!("{name} and another member both have the number {number} in Raft"),
                );
            }
        }
    }

    /// Follows the advice that the servers have logged since the last call.
    pub fn follow_advice(&mut self) {
        for (from, advice) in std::mem::take(&mut self.pending_advice) {
            if !self.machines[from].is_member {
                continue; // nobody reads the log of a machine that should be off
            }
            let name = self.machines[from].name.clone();
            log::info!(target: "operator", "follows the advice of {name}: {advice}");
            match advice {
                Advice::Start(_) if self.remaining().is_some() => {
                    return self.undo_or_restore(&name);
                }
                Advice::Start(ids) if ids.iter().any(|id| self.member_with(*id).is_none()) => {
                    self.start_members(&ids);
                    self.machines[from].joins = true;
                    self.edit(from);
                }
                Advice::Start(ids) => self.start_members(&ids),
                Advice::Restart(id) => self.start_members(&[id]),
                Advice::EditOptions => self.members().into_iter().for_each(|at| self.edit(at)),
                Advice::Join(_) => self.edit(from),
                Advice::Refill(id) => {
                    // Several servers may give the same advice, so empty the disk only if it is
                    // still wrong.
                    let is_wrong = |at: &usize| self.machines[*at].correct_since.is_none();
                    if let Some(at) = self.member_with(id).filter(is_wrong) {
                        self.empty_the_disk(at);
                    }
                }
                Advice::Restore => return self.undo_or_restore(&name),
                Advice::MakeRoom(ids) => {
                    for at in ids.into_iter().filter_map(|id| self.member_with(id)) {
                        self.machines[at].dir.set_free_bytes(u64::MAX);
                    }
                }
                Advice::Choose(..) => self.undo_mistake(),
                Advice::Wait | Advice::Retire => {}
                other => panic!("the operator does not know the advice {other:?}"),
            }
        }
    }

    fn start_members(&mut self, ids: &[u32]) {
        for id in ids {
            // A machine that a fault has switched off comes back by itself.
            let is_stopped = |at: &usize| self.machines[*at].starts_at.is_none();
            if let Some(at) = self.member_with(*id).filter(is_stopped) {
                self.start(at);
            }
        }
    }

    /// Writes the current members into the options of a server. Restarts it if it is not ready.
    fn edit(&mut self, at: usize) {
        let listed = self.addresses();
        if std::mem::replace(&mut self.machines[at].listed, listed) != self.machines[at].listed
            && self.readiness(at).is_err()
        {
            self.stop(at);
            self.start(at);
        }
    }

    /// Stops the server, moves its data directory aside permanently, and starts it with an empty
    /// one.
    pub fn empty_the_disk(&mut self, at: usize) {
        self.stop(at);
        // Vary the downtime, because after a few seconds the others try to connect only once a
        // second.
        self.pass(Duration::from_millis(labrt::random_range(0..4_000)));
        let machine = &mut self.machines[at];
        (machine.dir, machine.aside) = (empty_volume(machine.id), None);
        machine.correct_since = Some(labrt::now());
        self.start(at);
    }

    /// A member that still has its data, if too few do to form a majority.
    fn remaining(&self) -> Option<usize> {
        let mut members = self.members();
        let count = members.len();
        members
            .retain(|at| self.machines[*at].has_its_data() || self.machines[*at].aside.is_some());
        members.first().copied().filter(|_| self.founders.is_some() && members.len() <= count / 2)
    }

    fn undo_or_restore(&mut self, adviser: &str) {
        if self.members().iter().any(|at| self.machines[*at].aside.is_some()) {
            return self.undo_mistake();
        }
        match self.remaining() {
            Some(at) => self.restore_from_directory_of(at),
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
        for at in 0..self.machines.len() {
            self.machines[at].dir.set_free_bytes(u64::MAX);
            if !self.machines[at].is_member {
                self.stop(at);
            }
        }
        for at in self.members() {
            if let Some(own) = self.machines[at].aside.take() {
                self.exchange(at, own);
                self.machines[at].correct_since = Some(labrt::now());
            }
        }
        // Wait a moment, because a server may be about to exit over a handshake that it has already
        // received.
        self.pass(POLL_INTERVAL);
        self.set_may_fork(false);
        self.pending_advice.clear();
        self.members().into_iter().for_each(|at| self.start(at));
    }

    /// The cluster must answer a request of the operator. `rule` and `when` are for the report.
    pub fn must_answer(&mut self, request: Request, rule: &'static str, when: &str) {
        self.must_answer_with(List::Current, request, rule, when);
    }

    /// All members are ready, so a client that knows only one of them must be served, too.
    pub fn must_serve_outdated_client(&mut self) {
        let outdated = self.board.lock().outdated.clone();
        if outdated != self.addresses() {
            let request = match self.load {
                Load::Readers => Request::Read { key: OPERATORS_KEY },
                _ => self
                    .clients
                    .as_ref()
                    .expect("the clients have started")
                    .next_write(OPERATORS_KEY),
            };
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

    /// Checks that the cluster accepts a write.
    pub fn must_accept_write(&mut self, when: &str) {
        let write =
            self.clients.as_ref().expect("the clients have started").next_write(OPERATORS_KEY);
        self.must_answer(write, "a majority serves", when);
    }

    /// [`must_accept_write`](World::must_accept_write), or a read if the run has only readers.
    pub fn must_serve(&mut self, when: &str) {
        match self.load {
            Load::Readers => {
                self.must_answer(Request::Read { key: OPERATORS_KEY }, "a majority serves", when);
            }
            Load::None | Load::ReadersAndWriters => self.must_accept_write(when),
        }
    }

    /// Reads all keys, writes once more, and checks the history.
    pub fn end(&mut self) {
        self.note("makes the final check");
        for key in 0..self.program.keys() {
            self.must_answer(Request::Read { key }, "liveness", "at the end");
        }
        self.must_accept_write("at the end");
        self.end_clients();
        (0..self.machines.len()).for_each(|at| self.switch_off(at));
    }
}
