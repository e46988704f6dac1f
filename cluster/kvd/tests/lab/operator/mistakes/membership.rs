//! The simulated operator's membership changes that go wrong, and how each one is put right.
//!
//! A machine is named by its index in [`World::machines`], and `asked` are the machines that a
//! command contacts. [`World::change_members`] runs `member …`, and takes a test of the list of
//! members that tells whether a failed command has taken effect anyway. A failed command also fails
//! the run, unless `commands_may_fail` is set.

use std::time::Duration;

use super::HANDSHAKE_TIME;
use crate::operator::machines::kill;
use crate::operator::plan::Who;
use crate::operator::procedures::{MAX_MEMBERS, is_listed, is_voter};
use crate::operator::world::World;

/// An address that no machine has.
const NOWHERE: &str = "10.0.9.9:7001";

impl World {
    /// Moves a member to an address that no machine has, and then back. The server restarts after
    /// each move.
    pub(super) fn mistype_move(&mut self, index: usize, lasts: Duration) {
        let id = self.machines[index].id;
        let asked = self.members();
        let real_address = self.machines[index].address();
        for (address, lasts) in [(NOWHERE, lasts), (real_address.as_str(), Duration::ZERO)] {
            let server = format!("{id}={address}");
            self.change_members(&asked, &format!("move {server}"), &|list| is_voter(list, &server));
            self.pass_time(lasts / 2);
            self.stop(index);
            self.start(index);
            self.pass_time(lasts / 2);
            self.must_serve("while one server has a wrong address");
        }
    }

    /// Adds a server with an address that no machine has, and removes it again.
    pub(super) fn mistype_add(&mut self, lasts: Duration) {
        let id = self.new_id();
        let asked = self.members();
        // This machine uses up the id, and never learns of the cluster.
        let unused = self.add_machine(id);
        let listed = self.addresses();
        self.machines[unused].set_join(listed);

        self.change_members(&asked, &format!("add {id}={NOWHERE}"), &|list| is_listed(list, id));
        self.pass_time(lasts);
        self.must_serve("while a new server has a wrong address");
        self.change_members(&asked, &format!("remove {id}"), &|list| !is_listed(list, id));
    }

    /// Removes a healthy server while another one is broken. In a cluster of three, the command
    /// must wait until the broken one is repaired.
    pub(super) fn remove_while_degraded(&mut self, broken: usize, is_full: bool, lasts: Duration) {
        let asked = self.members();
        let old = self.others(broken)[0];
        if is_full {
            self.machines[broken].dir.set_free_bytes(0);
        } else {
            self.switch_off(broken);
        }

        self.machines[old].is_member = false;
        let job = self.start_member_command(&asked, &format!("remove {}", self.machines[old].id));
        self.pass_time(lasts);
        self.must_accept_write("after `member remove` while another server is broken");

        self.machines[broken].dir.set_free_bytes(u64::MAX);
        self.start(broken);
        self.commands_may_fail = true; // the command may have given up before the repair
        if !self.await_success(&job, "member remove") {
            let id = self.machines[old].id;
            self.commands_may_fail = true; // the first command may have done it
            self.change_members(&asked, &format!("remove {id}"), &|list| !is_listed(list, id));
        }
        self.await_removal(old);
    }

    /// Adds a server through a leader that is cut off, so that the change is never committed. The
    /// others add a different server in its place. In the end, both must be able to join.
    pub(super) fn lose_a_change(&mut self) {
        if self.members().len() + 2 > MAX_MEMBERS {
            return;
        }
        let leader = self.choose(Who::Leader);
        let others = self.others(leader);

        // The leader logs the first change before it notices that it has lost its majority.
        let first = self.start_joining_machine(&[leader]);
        let first_entry = self.machines[first].member_entry();
        self.cut_off(&[leader, first]);
        let job = self.start_member_command(&[leader], &format!("add {first_entry}"));
        self.pass_time(Duration::from_millis(200));
        kill(&self.net, &job.node);
        self.pass_time(HANDSHAKE_TIME);

        // The others elect a new leader, which commits the second change.
        let second = self.start_joining_machine(&others);
        self.commands_may_fail = true; // the old leader is still cut off
        self.admit(second, &others);

        // Repeat the lost change.
        self.net.heal_all();
        self.pass_time(HANDSHAKE_TIME);
        self.commands_may_fail = true; // the first command may have reached a new leader
        self.admit(first, &others);
    }
}
