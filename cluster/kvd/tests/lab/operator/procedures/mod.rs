//! The procedures of docs/servers, as the operator follows them.
//!
//! A doc comment in quotes names the section of the manual. A procedure does nothing if the cluster
//! is too small or too large for it. A machine is named by its `index` in [`World::machines`], and
//! [`breach`] fails the run. `asked` are the machines that a command lists as its servers, and a
//! *rough* operator crashes servers instead of stopping them.

mod addresses;

use std::time::Duration;

use daemon::Exit;
use labrt::random_range;
use labrt::sim::breach;

use super::clients::Clients;
use super::machines::{EXIT_REMOVED, Job};
use super::plan::{Fault, Step};
use super::world::World;

/// The largest cluster of a run.
pub const MAX_MEMBERS: usize = 5;

/// The timeout for a command, allowing for the fault in its step.
const COMMAND_LIMIT: Duration = Duration::from_mins(1);

/// The longest time until a removed server has exited.
const REMOVAL_LIMIT: Duration = Duration::from_secs(20);

/// The time within which a new server has joined and caught up.
const CATCH_UP_TIME: Duration = Duration::from_secs(3);

/// The time within which the connections that a fault has broken have timed out.
const RECONNECT_TIME: Duration = Duration::from_secs(6);

/// The size of the smallest cluster that still has a majority when one server is down.
pub const MIN_FAULT_TOLERANT: usize = 3;

/// Starting and restarting the cluster.
impl World {
    /// "Set up three servers", with any number of servers. They start within a few seconds of each
    /// other.
    pub fn bootstrap(&mut self, servers: u32, fault: Option<Fault>) {
        self.note("bootstraps the cluster");
        self.inspector.begin_cluster();
        let machines: Vec<usize> = (1..=servers).map(|id| self.add_machine(id)).collect();
        for &index in &machines {
            self.machines[index].is_member = true;
        }

        self.init_cluster(&machines);
        self.plan_fault(fault);
        self.start_as_cluster(&machines);
        self.settle();
        self.start_clients();
        self.must_accept_write("after the bootstrap");
    }

    /// Lists these machines in `[cluster]` of each, and runs `init` on each.
    pub fn init_cluster(&mut self, machines: &[usize]) {
        let listed = self.addresses_of(machines);
        for &index in machines {
            self.machines[index].set_cluster(listed.clone());
            let Exit { code, text, .. } = self.run_init(index);
            if code != 0 {
                breach("procedures work", &format!("`init` failed: {text}"));
            }
        }
    }

    /// Runs `init` on a machine whose server is stopped. Only what it has synced is kept.
    pub fn run_init(&mut self, index: usize) -> Exit {
        let program = self.program;
        let machine = &self.machines[index];
        let options = machine.options();
        let job =
            Job::start(machine.node(), &self.net, machine.host, move || program.init(&options));
        let Some(exit) = self.wait_for(&job.result, COMMAND_LIMIT) else {
            breach("procedures work", "`init` hangs")
        };

        let machine = &mut self.machines[index];
        machine.dir = machine.dir.after_power_cut();
        exit
    }

    /// Lists these machines in `[cluster]` of each, and starts them in any order.
    pub fn start_as_cluster(&mut self, machines: &[usize]) {
        let listed = self.addresses_of(machines);
        // The servers start either almost together, or seconds apart.
        let max_delay_ms = [100, 5_000][random_range(0..2)];
        for index in machines {
            let machine = &mut self.machines[*index];
            let delay = random_range(0..max_delay_ms);
            machine.set_cluster(listed.clone());
            machine.starts_at = Some(labrt::now() + Duration::from_millis(delay));
            machine.exit = None;
        }
    }

    pub fn start_clients(&mut self) {
        let World { cluster, net, program, load, board, .. } = self;
        self.clients = Some(Clients::start(cluster, net, *program, *load, board));
    }

    /// Stops the clients, if there are any, and checks their history.
    pub fn end_clients(&mut self) {
        if let Some(clients) = self.clients.take() {
            clients.end(&self.net);
        }
    }

    /// "Roll out a build".
    pub fn roll_out(&mut self) {
        for index in self.members() {
            self.stop(index);
            if self.members().len() >= MIN_FAULT_TOLERANT && !self.commands_may_fail {
                self.must_serve("while one server is stopped, and the others were ready");
            }
            self.start(index);
            self.await_readiness(index);
        }
    }

    /// All members lose their power, and boot again within 3 s.
    pub fn power_cut(&mut self) {
        for index in self.members() {
            self.switch_off(index);
            let delay = Duration::from_millis(random_range(0..3_000));
            self.machines[index].starts_at = Some(labrt::now() + delay);
        }
    }

    /// A power cut after which one machine stays off until the others serve again.
    pub fn power_cut_with_straggler(&mut self, step: &Step) {
        let straggler = self.choose(step.who);
        self.note("all machines lose power");
        self.power_cut();
        if self.members().len() >= MIN_FAULT_TOLERANT {
            self.machines[straggler].starts_at = None;
            self.must_serve("after a power cut, while one machine is still off");
            self.start(straggler);
        }
    }
}

/// Replacing, adding and removing servers.
impl World {
    /// "Replace a server", where the new one takes over the address and the id of the dead one.
    pub fn replace_in_place(&mut self, step: &Step, count: usize) {
        let first = self.choose(step.who);
        if self.members().len() < MIN_FAULT_TOLERANT {
            return;
        }

        for index in [first].into_iter().chain(self.others(first)).take(count) {
            self.switch_off(index);
            let listed = self.addresses_of(&self.others(index));
            self.machines[index].set_join(listed);
            self.empty_the_disk(index);
            self.settle();
        }
    }

    /// "Replace a disk". In a cluster of two, the servers then advise a restore.
    pub fn replace_disk(&mut self, step: &Step) {
        let index = self.choose(step.who);
        if self.members().len() > 1 {
            self.empty_the_disk(index);
        }
    }

    /// An id that no machine has had.
    pub fn new_id(&self) -> u32 {
        self.machines.iter().map(|machine| machine.id).max().unwrap_or(0) + 1
    }

    /// Starts a machine with a new id, whose `--join` lists `through`. Returns its index.
    pub fn start_joining_machine(&mut self, through: &[usize]) -> usize {
        let id = self.new_id();
        let index = self.add_machine(id);
        let listed = self.addresses_of(through);
        self.machines[index].set_join(listed);
        self.start(index);
        index
    }

    /// "Replace a server".
    pub fn replace_machine(&mut self, step: &Step, is_dead: bool) {
        let old = self.choose(step.who);
        let count = self.members().len();
        if count == 1 {
            return;
        }
        let is_dead = is_dead && count >= MIN_FAULT_TOLERANT;
        if is_dead {
            self.switch_off(old);
        }

        let new = self.start_joining_machine(&self.others(old));
        let server = self.machines[new].member_entry();
        let id = self.machines[old].id;
        let asked = self.members();
        self.machines[old].is_member = false;
        self.machines[new].is_member = true;
        let is_done = |list: &str| is_voter(list, &server) && !is_listed(list, id);
        self.change_members(&asked, &format!("replace {id} {server}"), &is_done);
        if !is_dead {
            self.await_removal(old);
        }
    }

    /// "Add servers". If `edits_options`, a first server that lists only itself then gets `--join`.
    pub fn add(&mut self, edits_options: bool) {
        let members = self.members();
        if members.len() >= MAX_MEMBERS {
            return;
        }
        let new = self.start_joining_machine(&members);
        self.admit(new, &members);

        let listed = self.addresses();
        let first = &mut self.machines[members[0]];
        if edits_options && first.listed.len() == 1 {
            first.set_join(listed);
        }
    }

    /// `member add` and `member promote`, through the servers `asked`.
    pub fn admit(&mut self, new: usize, asked: &[usize]) {
        let server = self.machines[new].member_entry();
        let id = self.machines[new].id;
        self.machines[new].is_member = true;
        self.change_members(asked, &format!("add {server}"), &|list| is_listed(list, id));

        // A learner must not be ready, whether or not it has had time to catch up.
        if labrt::random_bool(0.5) {
            self.pass_time(CATCH_UP_TIME);
        }
        if self.readiness(new).is_ok() {
            let name = &self.machines[new].name;
            breach("ready means voting", &format!("{name} is ready before its promotion"));
        }

        self.change_members(asked, &format!("promote {id}"), &|list| is_voter(list, &server));
    }

    /// "Remove a server".
    pub fn remove(&mut self, step: &Step) {
        let old = self.choose(step.who);
        let asked = self.members();
        if asked.len() > 1 {
            let id = self.machines[old].id;
            self.machines[old].is_member = false;
            self.change_members(&asked, &format!("remove {id}"), &|list| !is_listed(list, id));
            self.await_removal(old);
        }
    }

    /// Waits until a removed server has noticed its removal and exited.
    pub fn await_removal(&mut self, old: usize) {
        self.await_end_of_faults();
        let deadline = labrt::now() + REMOVAL_LIMIT;
        while self.machines[old].exit_code() != Some(EXIT_REMOVED) {
            if labrt::now() > deadline {
                let name = self.machines[old].name.clone();
                let detail = format!("{name} was removed, but did not exit with code 3");
                breach("procedures work", &detail);
            }
            self.pass_time(Duration::from_millis(100));
        }
    }
}

/// Running commands.
impl World {
    /// Starts the command `member` with these servers in its options.
    pub fn start_member_command(&self, asked: &[usize], command: &str) -> Job<Exit> {
        log::info!(target: "operator", "member {command}");
        let servers = self.addresses_of(asked);
        let command = command.to_owned();
        let program = self.program;
        self.command(move || program.run_member_command(servers, &command))
    }

    /// Runs the command `member`. After a fault, the operator checks the list of members, and
    /// repeats the command unless it `is_done`.
    pub fn change_members(
        &mut self,
        asked: &[usize],
        command: &str,
        is_done: &dyn Fn(&str) -> bool,
    ) {
        let job = self.start_member_command(asked, command);
        if self.await_success(&job, &format!("member {command}")) {
            return;
        }

        let known: Vec<usize> = asked.iter().copied().chain(self.members()).collect();
        let job = self.start_member_command(&known, "list");
        let list = self.wait_for(&job.result, COMMAND_LIMIT);
        if !list.is_some_and(|list| is_done(&list.text)) {
            // The fault is over by now, so this attempt either succeeds or fails the run.
            self.change_members(&known, command, is_done);
        }
    }

    /// Waits for a command, and returns whether it has succeeded. It may fail only in a step with a
    /// fault, and this function then waits until that fault is over.
    pub fn await_success(&mut self, job: &Job<Exit>, command: &str) -> bool {
        let text = match self.wait_for(&job.result, COMMAND_LIMIT) {
            Some(Exit { code: 0, .. }) => return true,
            Some(exit) => exit.text,
            None if job.node.is_crashed() => {
                job.lose_power();
                "its machine has crashed".to_owned()
            }
            None => breach("procedures work", &format!("`{command}` hangs")),
        };
        if !self.commands_may_fail {
            breach("procedures work", &format!("`{command}` failed: {text}"));
        }

        log::info!(target: "operator", "`{command}` has failed: {text}");
        self.await_end_of_faults();
        self.pass_time(RECONNECT_TIME);
        self.commands_may_fail = false;
        false
    }
}

/// Whether the output of `member list` has this id.
pub fn is_listed(list: &str, id: u32) -> bool {
    list.lines().any(|line| line.starts_with(&format!("{id}=")))
}

/// Whether the output of `member list` has `server`, written as `ID=ADDRESS`, as a voter.
pub fn is_voter(list: &str, server: &str) -> bool {
    // Two spaces precede the release. A learner has a remark before them.
    list.lines().any(|line| line.starts_with(&format!("{server}  ")))
}
