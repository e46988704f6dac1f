//! The manual's two procedures for changing addresses, as the simulated operator follows them.
//!
//! One server moves with `member move` while the cluster runs. For all to move at once, they are
//! stopped, and the command `members` rewrites each one's *roster*, its saved list of members.
//!
//! A machine is named by its `index` in [`World::machines`]. It alternates between two host
//! numbers, which differ in the bit [`MOVED`]. [`breach`] fails the run.

use std::time::Duration;

use labrt::sim::breach;

use super::{COMMAND_LIMIT, MIN_FAULT_TOLERANT, is_voter};
use crate::operator::machines::{Job, MOVED, Machine, ip};
use crate::operator::plan::Step;
use crate::operator::world::World;

/// The time within which a new leader has written its first entries.
const FIRST_ENTRIES_TIME: Duration = Duration::from_secs(2);

impl World {
    /// "Change an address".
    pub fn change_address(&mut self, step: &Step, to_other_host: bool) {
        let index = self.choose(step.who);
        let members = self.members();
        let Machine { id, host, port, .. } = self.machines[index];
        // Change the host only with three or more servers: the others must commit the change on
        // their own, because this machine does not have the new address yet.
        let changes_host = to_other_host && members.len() >= MIN_FAULT_TOLERANT;
        let new_host = if changes_host { host ^ MOVED } else { host };
        let new_port = port + 1;
        let address = format!("{}:{new_port}", ip(new_host));
        self.announce_move(index, &address);

        // A server keeps listening at its old port until it is restarted.
        self.stop(index);
        let machine = &mut self.machines[index];
        if let Some(own) = machine.listed.get_mut(&id) {
            *own = address;
        }
        machine.host = new_host;
        machine.port = new_port;

        // After a crash, the server may fail to listen until a leader confirms its new address.
        let has_crashes = step.is_rough || step.meanwhile.is_some() || step.outage.is_some();
        self.may_lack_address = has_crashes.then_some(index);
        self.start(index);
    }

    /// Runs `member move` for a machine, and repeats it if a fault has made it fail.
    fn announce_move(&mut self, index: usize, address: &str) {
        let members = self.members();
        let server = format!("{}={address}", self.machines[index].id);
        let command = format!("move {server}");
        let job = self.start_member_command(&members, &command);
        if self.await_success(&job, "member move") {
            return;
        }

        // A single server that has saved its new address needs no second command.
        let is_alone = members.len() == 1;
        let is_saved = is_alone
            && self.machines[index].identity("roster")["peers"].to_string().contains(address);
        if !is_saved {
            let asked = if is_alone { members } else { self.others(index) };
            self.change_members(&asked, &command, &|list| is_voter(list, &server));
        }
    }

    /// "All addresses change at once". A rough operator changes them back while the leader is still
    /// writing them into the log.
    pub fn change_all_addresses(&mut self) {
        self.readdress_all();
        if self.is_rough {
            self.await_change_of_roster(self.members()[0]);
            self.readdress_all();
            self.settle();
            self.must_list_addresses();
        }
    }

    /// Waits until a server has saved another list of members, for at most [`FIRST_ENTRIES_TIME`].
    fn await_change_of_roster(&mut self, index: usize) {
        let before = self.machines[index].identity("roster");
        let deadline = labrt::now() + FIRST_ENTRIES_TIME;
        while self.machines[index].identity("roster") == before && labrt::now() < deadline {
            self.pass_time(Duration::from_millis(20));
        }
    }

    /// Checks that the log has every member's current address. A wrong one could otherwise go
    /// unnoticed until a restart, because running servers also learn addresses from handshakes.
    fn must_list_addresses(&mut self) {
        self.pass_time(FIRST_ENTRIES_TIME);
        let job = self.start_member_command(&self.members(), "list");
        let list = self.wait_for(&job.result, COMMAND_LIMIT).map(|exit| exit.text);
        let list = list.unwrap_or_default();
        for (id, address) in self.addresses() {
            if !is_voter(&list, &format!("{id}={address}")) {
                let detail = format!("server {id} is at {address}, but the members are: {list}");
                breach("procedures work", &detail);
            }
        }
    }

    /// Stops all members, moves them to other hosts, runs `members` on each, and starts them.
    fn readdress_all(&mut self) {
        let members = self.members();
        for &index in &members {
            self.stop(index);
        }
        for &index in &members {
            self.machines[index].host ^= MOVED;
        }

        let listed = self.addresses();
        for &index in &members {
            self.machines[index].set_cluster(listed.clone());
            self.rewrite_addresses_on(index);
        }
        self.start_as_cluster(&members);
    }

    /// Runs `members` on a stopped machine until it succeeds. A power cut follows each attempt, so
    /// only what the command has synced remains.
    fn rewrite_addresses_on(&mut self, index: usize) {
        let program = self.program;
        loop {
            let node = self.node_of(index);
            let options = self.machines[index].options();
            let host = self.machines[index].host;
            let job =
                Job::start(node, &self.net, host, move || program.rewrite_addresses(&options));
            let has_succeeded = self.await_success(&job, "members");
            self.machines[index].dir = self.machines[index].dir.after_power_cut();
            if has_succeeded {
                return;
            }
        }
    }
}
