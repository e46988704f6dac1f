//! The manual's procedures "Back up" and "Restore", as the operator follows them.
//!
//! A restore begins a new cluster, with new clients and a new history. Each of its counters must be
//! at least what was acknowledged before the backup, and at most what clients have attempted. A
//! machine is named by its `index` in [`World::machines`], and [`breach`] fails the run.
//! [`SimFolder::after_kill`] serves to copy a directory with all its contents.

use std::path::Path;
use std::time::Duration;

use daemon::Exit;
use labrt::files::SimFolder;
use labrt::net::SimNet;
use labrt::random_range;
use labrt::sim::breach;

use super::clients::{Caller, Counts, KEYS, List, Request};
use super::machines::{Job, empty_volume};
use super::plan::{Lost, Step, Who};
use super::probes::SERVE_LIMIT;
use super::procedures::MIN_FAULT_TOLERANT;
use super::program::{BACKUP, BACKUP_FILE, EXIT_FAILURE, Program};
use super::world::World;

/// A backup of either kind, and what a cluster that is restored from it must contain.
pub struct Backup {
    /// A copy of a data directory, or a directory with a backup file.
    dir: SimFolder,
    is_file: bool,
    /// The counts that were acknowledged before the backup.
    min_counts: Counts,
}

impl World {
    /// "Back up". For a service, the only backup is a copy of a data directory. `index` is the
    /// server whose directory is copied.
    pub fn back_up(&mut self, index: usize, from_file: bool) -> Backup {
        let min_counts = self.board.lock().acknowledged;
        let is_file = from_file && self.program == Program::Kvd;
        let dir = if is_file { self.fetch_backup_file() } else { self.copy_data_directory(index) };
        Backup { dir, is_file, min_counts }
    }

    /// Copies a server's data directory, for which the server is stopped briefly.
    fn copy_data_directory(&mut self, index: usize) -> SimFolder {
        self.await_readiness(index); // a ready server has all acknowledged writes
        self.stop_cleanly(index);
        let copy = self.machines[index].dir.after_kill();
        self.start(index);
        copy
    }

    /// Runs `kvd backup`, again if the step's fault makes it fail. Returns the file's directory.
    fn fetch_backup_file(&mut self) -> SimFolder {
        loop {
            let servers = self.addresses();
            let program = self.program;
            let dir = SimFolder::new();
            let target = dir.clone();
            let job = self.command(move || {
                let saved = program.back_up(servers).map(|bytes| target.put(BACKUP_FILE, bytes));
                Exit::of(saved.map(|()| String::new()), EXIT_FAILURE)
            });
            if self.await_success(&job, "kvd backup") {
                return dir;
            }
        }
    }

    /// Runs the command `restore` on a stopped machine, into an empty data directory. The machine
    /// is attached to `net` meanwhile.
    pub fn run_restore(&mut self, index: usize, backup: &Backup, net: &SimNet) {
        self.machines[index].dir = empty_volume(self.machines[index].id);
        loop {
            let job = self.start_restore_command(index, backup, net);
            let has_succeeded = self.await_success(&job, "restore");

            // Keep only what the command has synced.
            let machine = &mut self.machines[index];
            machine.dir = machine.dir.after_power_cut();
            // The command may have been interrupted after its last write, when the restore was
            // complete.
            let is_complete = machine.dir.read("restoring").is_none()
                && machine.identity("id") != serde_json::Value::Null;
            if has_succeeded || is_complete {
                return;
            }
        }
    }

    /// Mounts a copy of the backup on a machine, and starts `restore` there.
    fn start_restore_command(&mut self, index: usize, backup: &Backup, net: &SimNet) -> Job<Exit> {
        let node = self.node_of(index);
        backup.dir.after_kill().mount(&node, BACKUP);
        let path = if backup.is_file { Path::new(BACKUP).join(BACKUP_FILE) } else { BACKUP.into() };

        let program = self.program;
        let machine = &self.machines[index];
        let options = machine.options();
        Job::start(node, net, machine.host, move || program.restore(&path, &options))
    }

    /// "Back up", and "Restore" a little later. A lost machine boots afterwards.
    pub fn restore(&mut self, step: &Step, from_file: bool, lost: Lost) {
        let index = self.choose(step.who);
        let backup = self.back_up(self.choose(Who::Nth(1)), from_file);
        self.pass_time(Duration::from_millis(random_range(0..2_000)));

        if lost == Lost::None || self.members().len() < MIN_FAULT_TOLERANT {
            return self.restore_all(&backup);
        }
        self.lose_machine(index, lost);
        self.restore_all(&backup);
        self.boot_lost_machine(index);
    }

    /// Takes a machine out of the cluster before a restore, and replaces it if `lost` says so.
    fn lose_machine(&mut self, index: usize, lost: Lost) {
        self.switch_off(index);
        self.machines[index].is_member = false;
        self.machines[index].correct_since = None;
        if lost == Lost::Replaced {
            let new = self.add_machine(self.machines[index].id);
            self.machines[new].is_member = true;
        }
    }

    /// Runs a server of the old cluster for a while, which must not disturb the restored one.
    fn boot_lost_machine(&mut self, index: usize) {
        self.note("the lost machine boots");
        self.start(index);
        self.pass_time(Duration::from_secs(4)); // until it has met the others
        self.must_serve("while a machine from before the restore is running");
        self.stop(index);
    }

    /// Restores all servers from the data directory of machine `index`, which is the remedy if most
    /// disks are lost.
    pub fn restore_from_directory_of(&mut self, index: usize) {
        for index in self.members() {
            self.stop(index);
        }
        let dir = self.machines[index].dir.after_kill();
        let min_counts = self.board.lock().acknowledged;
        self.restore_all(&Backup { dir, is_file: false, min_counts });
    }

    /// Replaces the cluster by one that is restored from `backup`, and checks its counters.
    fn restore_all(&mut self, backup: &Backup) {
        self.note("restores all servers");
        self.end_clients();
        let members = self.members();
        self.retire_cluster(&members);
        self.set_may_fork(false); // a second cluster from a mistake has been stopped too
        self.start_restored_cluster(&members, backup);

        let counts = self.read_counts();
        self.check_restored_counts(backup, counts);
        self.board.lock().restart_at(counts);
        self.start_clients();
    }

    /// Runs `restore` on the stopped `members`, starts them, and waits until they are ready.
    fn start_restored_cluster(&mut self, members: &[usize], backup: &Backup) {
        let listed = self.addresses();
        // A rough operator gives `--cluster` to `restore` only, and leaves `join` in the files.
        let keeps_join = |index: &usize| self.is_rough && self.machines[*index].joins;
        let joining: Vec<usize> = members.iter().copied().filter(keeps_join).collect();
        for &index in members {
            self.machines[index].set_cluster(listed.clone());
            self.run_restore(index, backup, &self.net.clone());
        }

        // Forget what was known about the old cluster.
        self.inspector.begin_cluster();
        self.founders = None;
        self.pending_advice.clear();

        self.start_as_cluster(members);
        for index in joining {
            self.machines[index].joins = true;
        }
        self.board.lock().outdated.clear(); // former members might answer for the old cluster
        self.settle();
    }

    /// Stops the members, and keeps copies of their directories for use in later mistakes. From now
    /// on, the directories of all other machines count as wrong.
    fn retire_cluster(&mut self, members: &[usize]) {
        for &index in members {
            self.stop(index);
        }
        for machine in &mut self.machines {
            if machine.is_member && machine.has_its_data() {
                self.former_dirs.push((machine.id, machine.dir.after_kill()));
            }
            machine.correct_since = machine.is_member.then(labrt::now);
        }
    }

    fn check_restored_counts(&self, backup: &Backup, counts: Counts) {
        let max_counts = self.board.lock().attempted;
        let min_counts = backup.min_counts;
        let is_possible = |key: usize| (min_counts[key]..=max_counts[key]).contains(&counts[key]);
        if !(0..KEYS).all(is_possible) {
            let detail = format!(
                "the restored counters are {counts:?}, but the backup had at least \
                 {min_counts:?}, and the recorded writes allow at most {max_counts:?}"
            );
            breach("procedures work", &detail);
        }
    }

    /// Reads the counters of a cluster that has no clients yet.
    fn read_counts(&mut self) -> Counts {
        let mut caller = Caller::new(self.program, &self.board, List::Current);
        let keys = self.program.keys();
        let read = move |key| if key < keys { caller.call(Request::Read { key }) } else { 0 };
        let job = self.command(move || std::array::from_fn(read));
        let counts = self.wait_for(&job.result, SERVE_LIMIT);
        counts.unwrap_or_else(|| {
            breach("liveness", "the restored servers are ready, but answer no read")
        })
    }
}
