//! The operator's mistakes. Each one is undone after some time.

use std::time::Duration;

use daemon::advice::Advice;
use labrt::files::SimFolder;
use labrt::random_bool;
use labrt::sim::breach;

use super::clients::Request;
use super::machines::kill;
use super::plan::{Mistake, Step, Who};
use super::procedures::{MAX_MEMBERS, is_listed, is_voter};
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
const COMMIT_SAVED: Duration = Duration::from_secs(2);

/// The free space that the log always leaves unused. A disk with no more than this is full.
const RESERVE: u64 = 64 << 10;

/// With any program, this many writes make a simulated server take a snapshot.
const WRITES_PER_SNAPSHOT: u64 = 100;

impl World {
    /// Makes a mistake, leaves it in place for `lasts`, and undoes it. If `obeys`, the operator
    /// first follows the servers' advice.
    pub fn make(&mut self, mistake: Mistake, step: &Step, lasts: Duration, obeys: bool) {
        let (at, count) = (self.choose(step.who), self.members().len());
        match mistake {
            Mistake::RetiredBoot => self.boot_retired(),
            Mistake::LateVolumes { count, first } => self.late_volumes(at, count, first),
            Mistake::FullDisk { free, restarts } => return self.fill(at, free, restarts, lasts),
            Mistake::MistypedAdd => return self.mistype_add(lasts),
            Mistake::Remove(removal) => return self.remove_directory(at, removal, lasts),
            Mistake::Cleanup => return self.clean_up(),
            Mistake::RestartOnSlowDisks => return self.restart_on_slow_disks(at),
            // A single server cannot know that its data directory is the wrong one.
            _ if count == 1 => return,
            Mistake::PeersDirectory => {
                let copy = self.machines[self.others(at)[0]].dir.after_power_cut();
                self.start_with_wrong(at, copy);
            }
            Mistake::ForeignDirectory => {
                let dir = self.foreign_directory(self.machines[at].id);
                self.start_with_wrong(at, dir);
            }
            Mistake::StaleCopy => {
                let copy = self.machines[at].dir.after_power_cut();
                self.await_end_of_faults();
                self.must_accept_write("after a data directory was copied");
                self.pass(STALE_AGE);
                self.start_with_wrong(at, copy);
            }
            Mistake::RestoreOnOne { from_file } => self.restore_on_one(at, from_file),
            Mistake::CopiedId => self.copy_id(at),
            Mistake::Rehearsal => self.start_copies(),
            _ if count == 2 => return,
            Mistake::StaleMajority => return self.stale_majority(at),
            Mistake::MistypedMove => return self.mistype_move(at, lasts),
            Mistake::RemoveWhileDegraded { is_full } => {
                return self.remove_while_degraded(at, is_full, lasts);
            }
            Mistake::LostChange => return self.lose_a_change(),
        }
        self.pass(lasts);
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
        let (right, wrong): (Vec<usize>, Vec<usize>) =
            members.iter().partition(|at| self.machines[**at].correct_since.is_some());
        if self.may_have_forked() {
            // Answers to clients do not count now, but the servers with the right directories must
            // keep working.
            if right.len() > members.len() / 2 && mistake.tolerates_faults() {
                right.into_iter().for_each(|at| self.await_readiness(at));
            }
            return;
        }
        for at in wrong {
            let is_ready = self.readiness(at).is_ok();
            let (name, machine) = (self.machines[at].name.clone(), &self.machines[at]);
            let is_about_it = |(from, advice): &(usize, Advice)| match advice {
                Advice::Choose(one, other) => [one.server, other.server].contains(&machine.id),
                _ => *from == at,
            };
            // A server that keeps exiting is restarted every second, so it may happen to be up now.
            let keeps_exiting =
                machine.exited_at.is_some_and(|time| time.elapsed() < Duration::from_secs(2));
            let has_exited = machine.exit.is_some() || keeps_exiting;
            let is_reported = self.pending_advice.iter().any(is_about_it) || has_exited;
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
        if right.len() > members.len() / 2 {
            self.must_serve(&format!("during the mistake {mistake:?}"));
        }
    }

    /// Gives the server the `wrong` directory, and keeps its own for later. The server is stopped
    /// afterwards.
    fn set_aside(&mut self, at: usize, wrong: SimFolder) {
        self.machines[at].aside = Some(self.exchange(at, wrong));
    }

    fn start_with_wrong(&mut self, at: usize, dir: SimFolder) {
        self.set_aside(at, dir);
        // The server from the other cluster may be that cluster's only member.
        self.set_may_fork(
            self.machines[at].identity("members").as_array().is_some_and(|it| it.len() == 1),
        );
        self.start(at);
    }

    /// The data directory of server `id` from before a restore, or from a trial cluster.
    fn foreign_directory(&mut self, id: u32) -> SimFolder {
        let former = self.former_dirs.iter().rfind(|(other, _)| *other == id);
        if let Some((_, dir)) = former.filter(|_| random_bool(0.7)) {
            return dir.after_kill();
        }
        let ids: Vec<u32> = self.addresses().into_keys().collect();
        let trial: Vec<usize> = ids.iter().map(|id| self.add_machine(*id)).collect();
        trial.iter().for_each(|at| self.machines[*at].correct_since = None);
        self.start_as_cluster(&trial);
        trial.iter().for_each(|at| self.await_readiness(*at));
        trial.iter().for_each(|at| self.stop(*at));
        let position = ids.iter().position(|other| *other == id).expect("it is a member");
        self.machines[trial[position]].dir.after_kill()
    }

    /// Runs `restore` on one machine only, with whatever members its options list.
    fn restore_on_one(&mut self, at: usize, from_file: bool) {
        let backup = self.back_up(self.others(at)[0], from_file);
        self.settle();
        self.set_aside(at, SimFolder::new());
        let (listed, address) = (self.addresses(), self.machines[at].address());
        let machine = &mut self.machines[at];
        if machine.joins {
            (machine.listed, machine.joins) = (listed, false);
        }
        machine.listed.insert(machine.id, address);
        let is_alone = machine.listed.len() == 1;
        self.set_may_fork(is_alone);
        self.run_restore(at, &backup);
        self.start(at);
    }

    /// Forms a majority from a stale server and one that was down. No server can prevent the loss
    /// of acknowledged writes here. But the third server must keep them, even if the new leader
    /// would send it a snapshot, so that its directory can be restored.
    fn stale_majority(&mut self, at: usize) {
        let [mut absent, mut third] = self.others(at)[..] else { return };
        // If the leader crashes first, the lost writes and the stale majority get the same term.
        if self.is_rough && third == self.choose(Who::Leader) {
            (absent, third) = (third, absent);
        }
        self.stop(absent);
        let copy = self.machines[at].dir.after_power_cut();
        self.must_accept_write("while one server is stopped");
        self.pass(STALE_AGE);
        self.end_clients();
        self.await_readiness(third);
        self.pass(COMMIT_SAVED);
        for other in [third, at] {
            self.stop(other);
        }
        self.machines[at].dir = copy;
        self.members().into_iter().for_each(|other| self.machines[other].correct_since = None);
        for other in [at, absent] {
            self.start(other);
        }
        self.pass(2 * HANDSHAKE_TIME);
        if self.is_rough || random_bool(0.5) {
            self.compact(&[at, absent]);
        }
        self.start(third);
        self.pass(HANDSHAKE_TIME);
        self.stop(third);
        self.start(third); // a restart must not erase them either
        self.pass(HANDSHAKE_TIME);
        self.restore_from_directory_of(third);
    }

    /// Writes to these servers until their leader has compacted its log. These writes are not part
    /// of any checked history.
    fn compact(&mut self, servers: &[usize]) {
        let (servers, program) = (self.addresses_of(servers), self.program);
        let job = self.command(move || {
            let (mut client, until) = (program.connect(servers), labrt::now() + STALE_AGE);
            for to in (1..=WRITES_PER_SNAPSHOT).take_while(|_| labrt::now() < until) {
                client.attempt(Request::Raise { key: 0, to });
            }
        });
        self.wait_for(&job.result, 2 * STALE_AGE);
    }

    /// A new machine gets a copy of a member's options, and calls the others while that member is
    /// down.
    fn copy_id(&mut self, at: usize) {
        let listed = self.addresses_of(&self.others(at));
        let new = self.add_machine(self.machines[at].id);
        let machine = &mut self.machines[new];
        (machine.listed, machine.joins, machine.listens) = (listed, true, true);
        machine.correct_since = None;
        self.start(new);
        self.pass(HANDSHAKE_TIME / 2);
        self.stop(at);
        self.pass(2 * HANDSHAKE_TIME); // until connections to a dead machine have timed out
        self.start(at);
    }

    fn start_copies(&mut self) {
        self.pass(STALE_AGE); // until the epochs of an idle cluster have stopped changing
        let mut copies = Vec::new();
        for original in self.members() {
            let at = self.add_machine(self.machines[original].id);
            self.machines[at].dir = self.machines[original].dir.after_power_cut();
            (self.machines[at].listens, self.machines[at].correct_since) = (random_bool(0.5), None);
            copies.push(at);
        }
        self.start_as_cluster(&copies);
        self.pass(2 * HANDSHAKE_TIME);
    }

    fn boot_retired(&mut self) {
        for at in 0..self.machines.len() {
            if !self.machines[at].is_member {
                self.start(at);
            }
        }
    }

    fn late_volumes(&mut self, first_late: usize, count: usize, are_first: bool) {
        let members = self.members();
        let mut late = vec![first_late];
        late.extend(self.others(first_late).into_iter().take(count.saturating_sub(1)));
        let early: Vec<usize> = members.iter().copied().filter(|at| !late.contains(at)).collect();
        // Several servers that list only each other bootstrap a cluster without waiting for calls.
        let is_late = |id: &u32| self.member_with(*id).is_some_and(|at| late.contains(&at));
        let mut lists = late.iter().map(|at| &self.machines[*at].listed);
        let is_quick = lists.any(|listed| listed.len() > 1 && listed.keys().all(is_late));
        let may_fork = self.may_bootstrap(&late) && (are_first || early.is_empty() || is_quick);
        // If a majority has its data, the others recover from it, and their volumes are then stale.
        let will_recover = early.len() > members.len() / 2;
        if may_fork && will_recover {
            return; // only the servers would know which of the late ones have joined which cluster
        }
        members.iter().for_each(|at| self.switch_off(*at));
        self.set_may_fork(may_fork);
        let volumes: Vec<_> = late.iter().map(|at| self.machines[*at].dir.clone()).collect();
        for at in &late {
            if will_recover {
                self.machines[*at].dir = SimFolder::new();
            } else {
                self.set_aside(*at, SimFolder::new());
            }
        }
        let (first, second) = if are_first { (&late, &early) } else { (&early, &late) };
        first.iter().for_each(|at| self.start(*at));
        // Empty servers wait longer if one of the listed servers is missing.
        self.pass(2 * HANDSHAKE_TIME);
        second.iter().for_each(|at| self.start(*at));
        if will_recover {
            self.settle();
            self.pass(HANDSHAKE_TIME);
            for (at, volume) in late.into_iter().zip(volumes) {
                self.start_with_wrong(at, volume);
            }
            self.set_may_fork(false); // these directories belong to this cluster
        }
    }

    fn fill(&mut self, at: usize, free: u64, restarts: bool, lasts: Duration) {
        self.machines[at].dir.set_free_bytes(free);
        if restarts {
            self.stop(at);
            self.start(at);
        }
        self.pass(lasts);
        self.await_end_of_faults();
        // A snapshot that was being written may have freed disk space.
        if self.readiness(at).is_ok() && self.machines[at].dir.free_bytes() <= RESERVE {
            let name = self.machines[at].name.clone();
            breach(
                "problems are reported",
                &format!("{name} has a full disk, but reports that it is ready"),
            );
        }
        if self.members().len() > 2 {
            self.must_accept_write("while one disk is full");
        }
        self.undo_mistake();
    }

    fn restart_on_slow_disks(&mut self, at: usize) {
        self.await_end_of_faults();
        slow_down_disks();
        self.stop(at);
        self.start(at);
        self.must_accept_write("after a restart on slow disks");
        labrt::sim::set_stalls(None);
    }

    fn mistype_move(&mut self, at: usize, lasts: Duration) {
        let (id, asked) = (self.machines[at].id, self.members());
        for (address, lasts) in
            [(NOWHERE.to_owned(), lasts), (self.machines[at].address(), Duration::ZERO)]
        {
            let server = format!("{id}={address}");
            self.member(&asked, &format!("move {server}"), &|list| is_voter(list, &server));
            self.pass(lasts / 2);
            self.stop(at);
            self.start(at);
            self.pass(lasts / 2);
            self.must_serve("while one server has a wrong address");
        }
    }

    fn mistype_add(&mut self, lasts: Duration) {
        let (id, asked) = (self.new_id(), self.members());
        self.add_machine(id); // it uses up the id, and never learns of the cluster
        let last = self.machines.len() - 1;
        (self.machines[last].listed, self.machines[last].joins) = (self.addresses(), true);
        self.member(&asked, &format!("add {id}={NOWHERE}"), &|list| is_listed(list, id));
        self.pass(lasts);
        self.must_serve("while a new server has a wrong address");
        self.member(&asked, &format!("remove {id}"), &|list| !is_listed(list, id));
    }

    /// Removes a healthy server while another one is broken. In a cluster of three, the command
    /// must wait until the broken one is repaired.
    fn remove_while_degraded(&mut self, broken: usize, is_full: bool, lasts: Duration) {
        let (asked, old) = (self.members(), self.others(broken)[0]);
        if is_full {
            self.machines[broken].dir.set_free_bytes(0);
        } else {
            self.switch_off(broken);
        }
        self.machines[old].is_member = false;
        let job = self.start_member(&asked, &format!("remove {}", self.machines[old].id));
        self.pass(lasts);
        self.must_accept_write("after `member remove` while another server is broken");
        self.machines[broken].dir.set_free_bytes(u64::MAX);
        self.start(broken);
        self.has_fault = true;
        if !self.has_succeeded(&job, "member remove") {
            let id = self.machines[old].id;
            self.has_fault = true; // the first command may have done it
            self.member(&asked, &format!("remove {id}"), &|list| !is_listed(list, id));
        }
        self.await_removal(old);
    }

    fn lose_a_change(&mut self) {
        if self.members().len() + 2 > MAX_MEMBERS {
            return;
        }
        let leader = self.choose(Who::Leader);
        let others = self.others(leader);
        let (first, first_server) = self.new_machine(&[leader]);
        self.cut_off(&[leader, first]);
        let job = self.start_member(&[leader], &format!("add {first_server}"));
        self.pass(Duration::from_millis(200));
        kill(&self.net, &job.node);
        self.pass(HANDSHAKE_TIME);
        let (second, second_server) = self.new_machine(&others);
        self.has_fault = true;
        self.admit(second, &second_server, &others);
        self.net.heal_all();
        self.pass(HANDSHAKE_TIME);
        self.has_fault = true; // the first command may have reached a new leader
        self.admit(first, &first_server, &others);
    }
}
