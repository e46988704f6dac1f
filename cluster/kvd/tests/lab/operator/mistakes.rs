//! The operator's mistakes, as [`Mistake`] lists them. Each one is undone after some time.
//!
//! A machine is named by its `index` in [`World::machines`]. Its `correct_since` is `None` while it
//! has a wrong data directory, and the cluster *may fork* while a second cluster could answer
//! clients. [`breach`] fails the run, and names the rule that was broken.

use std::time::Duration;

use daemon::advice::Advice;
use labrt::files::SimFolder;
use labrt::random_bool;
use labrt::sim::breach;

use super::clients::Request;
use super::machines::kill;
use super::plan::{Mistake, Step, Who};
use super::procedures::{MAX_MEMBERS, MIN_FAULT_TOLERANT, is_listed, is_voter};
use super::protocols::Client;
use super::world::{World, slow_down_disks};

/// An address that no machine has.
const NOWHERE: &str = "10.0.9.9:7001";

/// A copy of a running server's data directory is recognised as stale if it is this far out of
/// date.
const STALE_AGE: Duration = Duration::from_secs(11);

/// After this time, running servers have exchanged handshakes, and empty ones have decided whether
/// to bootstrap a cluster.
const HANDSHAKE_TIME: Duration = Duration::from_secs(4);

/// A server's data directory records a commit after this time, as the manual promises.
const COMMIT_SAVE_TIME: Duration = Duration::from_secs(2);

/// The free space that the log always leaves unused. A disk with no more than this is full.
const LOG_RESERVE_BYTES: u64 = 64 << 10;

/// With any program, this many writes make a simulated server take a snapshot.
const WRITES_PER_SNAPSHOT: u64 = 100;

/// The course of a mistake: making it, checking the cluster, and undoing it.
impl World {
    /// Makes a mistake, leaves it in place for `lasts`, and undoes it. If `obeys`, the operator
    /// first follows the servers' advice.
    pub fn make_mistake(&mut self, mistake: Mistake, step: &Step, lasts: Duration, obeys: bool) {
        let index = self.choose(step.who);
        if self.members().len() < mistake.min_members() {
            return;
        }

        match mistake {
            // These have checks and a repair of their own.
            Mistake::FullDisk { free, restarts } => self.fill_disk(index, free, restarts, lasts),
            Mistake::MistypedAdd => self.mistype_add(lasts),
            Mistake::MistypedMove => self.mistype_move(index, lasts),
            Mistake::Remove(removal) => self.remove_directory(index, removal, lasts),
            Mistake::Cleanup => self.clean_up(),
            Mistake::RestartOnSlowDisks => self.restart_on_slow_disks(index),
            Mistake::StaleMajority => self.form_stale_majority(index),
            Mistake::RemoveWhileDegraded { is_full } => {
                self.remove_while_degraded(index, is_full, lasts)
            }
            Mistake::LostChange => self.lose_a_change(),
            // All others start a server that should not run as it does.
            _ => {
                self.start_wrong_servers(mistake, index);
                self.check_and_undo(mistake, lasts, obeys);
            }
        }
    }

    /// Starts servers with a wrong data directory, or on machines that are not members.
    fn start_wrong_servers(&mut self, mistake: Mistake, index: usize) {
        match mistake {
            Mistake::RetiredBoot => self.boot_retired(),
            Mistake::LateVolumes { count, first } => {
                self.boot_with_late_volumes(index, count, first)
            }
            Mistake::PeersDirectory => {
                let copy = self.machines[self.others(index)[0]].dir.after_power_cut();
                self.start_with_wrong(index, copy);
            }
            Mistake::ForeignDirectory => {
                let dir = self.foreign_directory(self.machines[index].id);
                self.start_with_wrong(index, dir);
            }
            Mistake::StaleCopy => {
                let copy = self.machines[index].dir.after_power_cut();
                self.await_end_of_faults();
                self.must_accept_write("after a data directory was copied");
                self.pass_time(STALE_AGE);
                self.start_with_wrong(index, copy);
            }
            Mistake::RestoreOnOne { from_file } => self.restore_on_one(index, from_file),
            Mistake::CopiedId => self.copy_id(index),
            Mistake::Rehearsal => self.start_copies(),
            other => unreachable!("{other:?} starts no wrong server"),
        }
    }

    /// Leaves the wrong servers running for `lasts`, checks the cluster, and repairs it.
    fn check_and_undo(&mut self, mistake: Mistake, lasts: Duration, obeys: bool) {
        self.pass_time(lasts);
        self.await_end_of_faults();
        self.check_during(mistake, lasts);
        if obeys {
            self.follow_advice();
        }
        self.undo_mistake();
    }

    /// Checks the servers while a mistake lasts.
    fn check_during(&mut self, mistake: Mistake, lasted: Duration) {
        let members = self.members();
        let (correct, wrong): (Vec<usize>, Vec<usize>) =
            members.iter().partition(|index| self.machines[**index].correct_since.is_some());
        if self.may_have_forked() {
            // Answers to clients do not count now, but the servers with the right directories must
            // keep working.
            if correct.len() > members.len() / 2 && mistake.tolerates_faults() {
                for index in correct {
                    self.await_readiness(index);
                }
            }
            return;
        }

        for index in wrong {
            self.check_is_reported(index, lasted);
        }
        if correct.len() > members.len() / 2 {
            self.must_serve(&format!("during the mistake {mistake:?}"));
        }
    }

    /// A server with a wrong data directory must not be ready. Once it has had time to meet the
    /// others, it must also have exited, or be the subject of some advice.
    fn check_is_reported(&mut self, index: usize, lasted: Duration) {
        let is_ready = self.readiness(index).is_ok();
        let name = self.machines[index].name.clone();
        let machine = &self.machines[index];
        let concerns_machine = |(from, advice): &(usize, Advice)| match advice {
            Advice::Choose(one, other) => [one.server, other.server].contains(&machine.id),
            _ => *from == index,
        };
        // A server that keeps exiting is restarted every second, so it may happen to be up now.
        let keeps_exiting =
            machine.exited_at.is_some_and(|time| time.elapsed() < Duration::from_secs(2));
        let has_exited = machine.exit.is_some() || keeps_exiting;
        let is_reported = self.pending_advice.iter().any(concerns_machine) || has_exited;
        let is_silent = !is_reported && lasted > 2 * HANDSHAKE_TIME;

        if is_ready || is_silent {
            let what =
                if is_ready { "it reports that it is ready" } else { "no log says what to do" };
            breach(
                "problems are reported",
                &format!("{name} has a wrong data directory, but {what}"),
            );
        }
    }
}

/// Members with wrong data directories.
impl World {
    /// Gives the server the `wrong` directory, and keeps its own for later. The server is stopped
    /// afterwards.
    fn set_aside(&mut self, index: usize, wrong: SimFolder) {
        self.machines[index].aside = Some(self.swap_directory(index, wrong));
    }

    /// Restarts a server on `dir` instead of its own data directory.
    fn start_with_wrong(&mut self, index: usize, dir: SimFolder) {
        self.set_aside(index, dir);
        // The server from the other cluster may be that cluster's only member.
        let members = self.machines[index].identity("members");
        self.set_may_fork(members.as_array().is_some_and(|members| members.len() == 1));
        self.start(index);
    }

    /// The data directory of server `id` from before a restore, or from a trial cluster.
    fn foreign_directory(&mut self, id: u32) -> SimFolder {
        let former = self.former_dirs.iter().rfind(|(other, _)| *other == id);
        if let Some((_, dir)) = former
            && random_bool(0.7)
        {
            return dir.after_kill();
        }

        // Bootstrap a cluster with the same ids on other machines, and stop it again.
        let ids: Vec<u32> = self.addresses().into_keys().collect();
        let trial: Vec<usize> = ids.iter().map(|id| self.add_machine(*id)).collect();
        for &index in &trial {
            self.machines[index].correct_since = None;
        }
        self.start_as_cluster(&trial);
        for &index in &trial {
            self.await_readiness(index);
        }
        for &index in &trial {
            self.stop(index);
        }

        let position = ids.iter().position(|other| *other == id).expect("it is a member");
        self.machines[trial[position]].dir.after_kill()
    }

    /// Runs `restore` on one machine only, with whatever members its options list.
    fn restore_on_one(&mut self, index: usize, from_file: bool) {
        let backup = self.back_up(self.others(index)[0], from_file);
        self.settle();
        self.set_aside(index, SimFolder::new());

        let listed = self.addresses();
        let address = self.machines[index].address();
        let machine = &mut self.machines[index];
        if machine.joins {
            machine.set_cluster(listed);
        }
        machine.listed.insert(machine.id, address);
        let is_alone = machine.listed.len() == 1;
        self.set_may_fork(is_alone);

        self.run_restore(index, &backup);
        self.start(index);
    }

    /// Forms a majority from a stale server and one that was down. No server can prevent the loss
    /// of acknowledged writes here. But the third server must keep them, even if the new leader
    /// would send it a snapshot, so that its directory can be restored.
    fn form_stale_majority(&mut self, index: usize) {
        // The scenario needs exactly three members.
        let [mut absent, mut third] = self.others(index)[..] else { return };
        // If the leader crashes first, the lost writes and the stale majority get the same term.
        if self.is_rough && third == self.choose(Who::Leader) {
            std::mem::swap(&mut absent, &mut third);
        }

        // Commit a write that both the absent server and the copy lack.
        self.stop(absent);
        let copy = self.machines[index].dir.after_power_cut();
        self.must_accept_write("while one server is stopped");
        self.pass_time(STALE_AGE);
        self.end_clients();
        self.await_readiness(third);
        self.pass_time(COMMIT_SAVE_TIME);

        // Let the stale server and the absent one form a majority.
        for other in [third, index] {
            self.stop(other);
        }
        self.machines[index].dir = copy;
        for other in self.members() {
            self.machines[other].correct_since = None;
        }
        for other in [index, absent] {
            self.start(other);
        }
        self.pass_time(2 * HANDSHAKE_TIME);
        if self.is_rough || random_bool(0.5) {
            self.force_compaction(&[index, absent]);
        }

        // The third server meets them, and its directory must still be good for a restore.
        self.start(third);
        self.pass_time(HANDSHAKE_TIME);
        self.stop(third);
        self.start(third); // a restart must not erase its writes either
        self.pass_time(HANDSHAKE_TIME);
        self.restore_from_directory_of(third);
    }

    /// Writes to these servers until their leader has compacted its log. These writes are not part
    /// of any checked history.
    fn force_compaction(&mut self, servers: &[usize]) {
        let servers = self.addresses_of(servers);
        let program = self.program;
        let job = self.command(move || {
            let mut client = Client::connect(program, servers);
            let until = labrt::now() + STALE_AGE;
            for to in (1..=WRITES_PER_SNAPSHOT).take_while(|_| labrt::now() < until) {
                client.attempt(Request::Raise { key: 0, to });
            }
        });
        self.wait_for(&job.result, 2 * STALE_AGE);
    }

    /// After a power cut, `count` servers start with empty directories, because their volumes are
    /// mounted late. They start before the others if `late_start_first`.
    fn boot_with_late_volumes(&mut self, first_late: usize, count: usize, late_start_first: bool) {
        let members = self.members();
        let mut late = vec![first_late];
        late.extend(self.others(first_late).into_iter().take(count.saturating_sub(1)));
        let early: Vec<usize> =
            members.iter().copied().filter(|index| !late.contains(index)).collect();

        // The empty servers may bootstrap a second cluster unless one with data calls them first.
        let are_undisturbed =
            late_start_first || early.is_empty() || self.list_only_each_other(&late);
        let may_fork = self.may_bootstrap(&late) && are_undisturbed;
        // If a majority has its data, the others recover from it, and their volumes are then stale.
        let will_recover = early.len() > members.len() / 2;
        if may_fork && will_recover {
            return; // only the servers would know which of the late ones have joined which cluster
        }

        // Cut the power, and take the volumes away.
        for &index in &members {
            self.switch_off(index);
        }
        self.set_may_fork(may_fork);
        let volumes: Vec<_> = late.iter().map(|index| self.machines[*index].dir.clone()).collect();
        for index in &late {
            if will_recover {
                self.machines[*index].dir = SimFolder::new();
            } else {
                self.set_aside(*index, SimFolder::new());
            }
        }

        if late_start_first {
            self.start_in_two_waves(&late, &early);
        } else {
            self.start_in_two_waves(&early, &late);
        }
        if will_recover {
            self.mount_after_recovery(&late, volumes);
        }
    }

    /// Starts the `second` servers once the `first` have decided whether to bootstrap a cluster.
    fn start_in_two_waves(&mut self, first: &[usize], second: &[usize]) {
        for &index in first {
            self.start(index);
        }
        // Empty servers wait longer if one of the listed servers is missing.
        self.pass_time(2 * HANDSHAKE_TIME);
        for &index in second {
            self.start(index);
        }
    }

    /// Lets the `late` servers recover from the others, and then gives them their `volumes`, which
    /// are the wrong directories by then.
    fn mount_after_recovery(&mut self, late: &[usize], volumes: Vec<SimFolder>) {
        self.settle();
        self.pass_time(HANDSHAKE_TIME);
        for (&index, volume) in late.iter().zip(volumes) {
            self.start_with_wrong(index, volume);
        }
        self.set_may_fork(false); // these directories belong to this cluster
    }

    /// Whether one of these machines lists several servers, all of which are among them. Such
    /// servers bootstrap a cluster without waiting for calls from others.
    fn list_only_each_other(&self, machines: &[usize]) -> bool {
        let is_among_them =
            |id: &u32| self.member_with(*id).is_some_and(|index| machines.contains(&index));
        let mut lists = machines.iter().map(|index| &self.machines[*index].listed);
        lists.any(|listed| listed.len() > 1 && listed.keys().all(is_among_them))
    }
}

/// Servers on machines that are not members.
impl World {
    /// A new machine gets a copy of a member's options, and calls the others while that member is
    /// down.
    fn copy_id(&mut self, index: usize) {
        let listed = self.addresses_of(&self.others(index));
        let new = self.add_machine(self.machines[index].id);
        let machine = &mut self.machines[new];
        machine.set_join(listed);
        machine.listens = true;
        machine.correct_since = None;

        self.start(new);
        self.pass_time(HANDSHAKE_TIME / 2);
        self.stop(index);
        self.pass_time(2 * HANDSHAKE_TIME); // until connections to a dead machine have timed out
        self.start(index);
    }

    /// Starts copies of all members on other machines, as for the rehearsal of an upgrade.
    fn start_copies(&mut self) {
        self.pass_time(STALE_AGE); // until the epochs of an idle cluster have stopped changing
        let mut copies = Vec::new();
        for original in self.members() {
            let index = self.add_machine(self.machines[original].id);
            self.machines[index].dir = self.machines[original].dir.after_power_cut();
            self.machines[index].listens = random_bool(0.5);
            self.machines[index].correct_since = None;
            copies.push(index);
        }
        self.start_as_cluster(&copies);
        self.pass_time(2 * HANDSHAKE_TIME);
    }

    /// Starts all machines that are no longer members.
    fn boot_retired(&mut self) {
        for index in 0..self.machines.len() {
            if !self.machines[index].is_member {
                self.start(index);
            }
        }
    }
}

/// Full and slow disks.
impl World {
    /// Leaves only `free` bytes on one disk. Its server must not be ready, and the others serve.
    fn fill_disk(&mut self, index: usize, free: u64, restarts: bool, lasts: Duration) {
        self.machines[index].dir.set_free_bytes(free);
        if restarts {
            self.stop(index);
            self.start(index);
        }
        self.pass_time(lasts);
        self.await_end_of_faults();

        // A snapshot that was being written may have freed disk space.
        if self.readiness(index).is_ok()
            && self.machines[index].dir.free_bytes() <= LOG_RESERVE_BYTES
        {
            let name = self.machines[index].name.clone();
            breach(
                "problems are reported",
                &format!("{name} has a full disk, but reports that it is ready"),
            );
        }

        if self.members().len() >= MIN_FAULT_TOLERANT {
            self.must_accept_write("while one disk is full");
        }
        self.undo_mistake();
    }

    /// Restarts a server while all disks are slow. The cluster must still accept a write.
    fn restart_on_slow_disks(&mut self, index: usize) {
        self.await_end_of_faults();
        slow_down_disks();
        self.stop(index);
        self.start(index);
        self.must_accept_write("after a restart on slow disks");
        labrt::sim::set_stalls(None);
    }
}

/// Membership changes that go wrong.
impl World {
    /// Moves a member to an address that no machine has, and then back. The server restarts after
    /// each move.
    fn mistype_move(&mut self, index: usize, lasts: Duration) {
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
    fn mistype_add(&mut self, lasts: Duration) {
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
    fn remove_while_degraded(&mut self, broken: usize, is_full: bool, lasts: Duration) {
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
    fn lose_a_change(&mut self) {
        if self.members().len() + 2 > MAX_MEMBERS {
            return;
        }
        let leader = self.choose(Who::Leader);
        let others = self.others(leader);

        // The leader logs the first change before it notices that it has lost its majority.
        let (first, first_server) = self.new_machine(&[leader]);
        self.cut_off(&[leader, first]);
        let job = self.start_member_command(&[leader], &format!("add {first_server}"));
        self.pass_time(Duration::from_millis(200));
        kill(&self.net, &job.node);
        self.pass_time(HANDSHAKE_TIME);

        // The others elect a new leader, which commits the second change.
        let (second, second_server) = self.new_machine(&others);
        self.commands_may_fail = true; // the old leader is still cut off
        self.admit(second, &second_server, &others);

        // Repeat the lost change.
        self.net.heal_all();
        self.pass_time(HANDSHAKE_TIME);
        self.commands_may_fail = true; // the first command may have reached a new leader
        self.admit(first, &first_server, &others);
    }
}
