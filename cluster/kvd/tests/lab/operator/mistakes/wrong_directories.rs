//! Mistakes of the simulated operator that start members on foreign, stale or empty directories.
//!
//! A machine is named by its `index` in [`World::machines`], and its `correct_since` is `None`
//! while it has a wrong directory. `after_kill` and `after_power_cut` copy a directory as such an
//! event would leave it. Some mistakes *may fork* the cluster: a second one could then answer, so
//! the clients are told to ignore all answers. A *rough* operator crashes servers to stop them.

use std::time::Duration;

use labrt::files::SimFolder;
use labrt::net::SimNet;
use labrt::random_bool;

use super::{HANDSHAKE_TIME, STALE_AGE};
use crate::operator::clients::Request;
use crate::operator::plan::Who;
use crate::operator::protocols::Client;
use crate::operator::world::World;

/// A server's data directory records a commit after this time, as the manual promises.
const COMMIT_SAVE_TIME: Duration = Duration::from_secs(2);

/// With any program, this many writes make a simulated server take a snapshot.
const WRITES_PER_SNAPSHOT: u64 = 100;

/// A wrong directory on one machine.
impl World {
    /// Gives the server the `wrong` directory, and keeps its own for later. The server is stopped
    /// afterwards.
    fn set_aside(&mut self, index: usize, wrong: SimFolder) {
        self.machines[index].aside = Some(self.swap_directory(index, wrong));
    }

    /// Restarts a server on `dir` instead of its own data directory.
    pub(super) fn start_with_wrong(&mut self, index: usize, dir: SimFolder) {
        self.set_aside(index, dir);
        // The server from the other cluster may be that cluster's only member.
        let members = self.machines[index].identity("members");
        self.set_may_fork(members.as_array().is_some_and(|members| members.len() == 1));
        self.start(index);
    }

    /// Copies a server's directory, lets the cluster move on, and restarts the server on the copy.
    pub(super) fn start_with_stale_copy(&mut self, index: usize) {
        let copy = self.machines[index].dir.after_power_cut();
        self.await_end_of_faults();
        self.must_accept_write("after a data directory was copied");
        self.pass_time(STALE_AGE);
        self.start_with_wrong(index, copy);
    }

    /// The data directory of server `id` in another cluster. If a restore has left one behind, that
    /// one is usually chosen.
    pub(super) fn foreign_directory(&mut self, id: u32) -> SimFolder {
        let former = self.former_dirs.iter().rfind(|(other, _)| *other == id);
        if let Some((_, dir)) = former
            && random_bool(0.7)
        {
            return dir.after_kill();
        }
        self.directory_from_trial_cluster(id)
    }

    /// Bootstraps a cluster with the members' ids on other machines, stops it again, and returns
    /// the data directory of its server `id`.
    fn directory_from_trial_cluster(&mut self, id: u32) -> SimFolder {
        let ids: Vec<u32> = self.addresses().into_keys().collect();
        let trial: Vec<usize> = ids.iter().map(|id| self.add_machine(*id)).collect();
        for &index in &trial {
            self.machines[index].correct_since = None;
        }
        self.init_cluster(&trial);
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

    /// Runs `restore` on one machine only, with whatever members its options list. The machine is
    /// cut off meanwhile, or the command would find the others and refuse.
    pub(super) fn restore_on_one(&mut self, index: usize, from_file: bool) {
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

        self.run_restore(index, &backup, &SimNet::new());
        self.start(index);
    }
}

/// The parts that three machines play in [`World::form_stale_majority`].
#[derive(Clone, Copy)]
struct Roles {
    /// Helps to commit a write, and then restarts on a copy of its directory that lacks it.
    stale: usize,
    /// Is down during the write.
    absent: usize,
    /// Ends up with the only copy of the write.
    up_to_date: usize,
}

/// A majority that lacks acknowledged writes.
impl World {
    /// Forms a majority from a stale server and one that was down. No server can prevent the loss
    /// of acknowledged writes here. But the third server must keep them, even if the new leader
    /// would send it a snapshot, so that its directory can be restored.
    pub(super) fn form_stale_majority(&mut self, stale: usize) {
        let Some(roles) = self.assign_roles(stale) else { return };
        let stale_copy = self.copy_and_then_write(roles);
        self.start_stale_majority(roles, stale_copy);

        // The third server meets the other two, and its directory must still be good for a restore.
        self.start(roles.up_to_date);
        self.pass_time(HANDSHAKE_TIME);
        self.stop(roles.up_to_date);
        self.start(roles.up_to_date); // a restart must not erase its writes either
        self.pass_time(HANDSHAKE_TIME);
        self.restore_from_directory_of(roles.up_to_date);
    }

    /// Returns `None` unless the cluster has exactly three members.
    fn assign_roles(&self, stale: usize) -> Option<Roles> {
        let [first, second] = self.others(stale)[..] else { return None };
        // If the leader crashes first, the lost writes and the stale majority get the same term.
        if self.is_rough && second == self.choose(Who::Leader) {
            Some(Roles { stale, absent: second, up_to_date: first })
        } else {
            Some(Roles { stale, absent: first, up_to_date: second })
        }
    }

    /// Commits a write without the absent server, and returns the stale server's directory as it
    /// was before that write.
    fn copy_and_then_write(&mut self, roles: Roles) -> SimFolder {
        self.stop(roles.absent);
        let copy = self.machines[roles.stale].dir.after_power_cut();
        self.must_accept_write("while one server is stopped");
        self.pass_time(STALE_AGE);

        // Wait until the up-to-date server has recorded the last commit.
        self.end_clients();
        self.await_readiness(roles.up_to_date);
        self.pass_time(COMMIT_SAVE_TIME);
        copy
    }

    /// Runs only the two servers that lack the write, for long enough to elect a leader.
    fn start_stale_majority(&mut self, roles: Roles, stale_copy: SimFolder) {
        self.stop(roles.up_to_date);
        self.stop(roles.stale);
        self.machines[roles.stale].dir = stale_copy;
        for index in self.members() {
            self.machines[index].correct_since = None;
        }

        self.start(roles.stale);
        self.start(roles.absent);
        self.pass_time(2 * HANDSHAKE_TIME);
        if self.is_rough || random_bool(0.5) {
            self.force_compaction(&[roles.stale, roles.absent]);
        }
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
}

/// Volumes that are mounted only after their servers have started.
impl World {
    /// After a power cut, `count` servers start with empty directories, because their volumes are
    /// mounted late. They start before the others if `late_start_first`. If too few have their
    /// data, the operator may believe that they need `init`.
    pub(super) fn boot_with_late_volumes(
        &mut self,
        first_late: usize,
        count: usize,
        late_start_first: bool,
    ) {
        let members = self.members();
        let mut late = vec![first_late];
        late.extend(self.others(first_late).into_iter().take(count.saturating_sub(1)));
        let early: Vec<usize> =
            members.iter().copied().filter(|index| !late.contains(index)).collect();

        // If a majority has its data, the others recover from it, and their volumes are then stale.
        let will_recover = early.len() > members.len() / 2;
        let runs_init = !will_recover && random_bool(0.5);
        // Empty servers never bootstrap a second cluster, nor does `init` if it reaches the first.
        let reaches_data = !late_start_first && self.all_list_one_of(&late, &early);
        let may_fork = runs_init && !reaches_data;

        for &index in &members {
            self.switch_off(index);
        }
        self.set_may_fork(may_fork);

        let (first, second) = if late_start_first { (&late, &early) } else { (&early, &late) };
        if will_recover {
            let volumes = late.iter().map(|&index| self.take_volume(index)).collect();
            self.start_in_two_waves(first, second, &[]);
            self.mount_after_recovery(&late, volumes);
        } else {
            for &index in &late {
                self.set_aside(index, SimFolder::new());
            }
            self.start_in_two_waves(first, second, if runs_init { &late } else { &[] });
        }
    }

    /// Leaves a stopped machine with an empty directory, which counts as its correct one.
    fn take_volume(&mut self, index: usize) -> SimFolder {
        std::mem::replace(&mut self.machines[index].dir, SimFolder::new())
    }

    /// Starts the `second` servers once the `first` have decided whether to bootstrap a cluster.
    /// Those in `with_init` get the command `init` first, which may refuse them.
    fn start_in_two_waves(&mut self, first: &[usize], second: &[usize], with_init: &[usize]) {
        self.start_wave(first, with_init);
        self.pass_time(2 * HANDSHAKE_TIME);
        self.start_wave(second, with_init);
    }

    fn start_wave(&mut self, machines: &[usize], with_init: &[usize]) {
        for &index in machines {
            if with_init.contains(&index) {
                self.run_init(index);
            }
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

    /// Whether the options of each of the `machines` have the address of one of the `others`.
    fn all_list_one_of(&self, machines: &[usize], others: &[usize]) -> bool {
        let others = self.addresses_of(others);
        machines.iter().all(|index| {
            let listed = &self.machines[*index].listed;
            others.iter().any(|(id, address)| listed.get(id) == Some(address))
        })
    }
}
