//! The operator's mistakes, as [`Mistake`] lists them. Each one is undone after some time.
//!
//! Most mistakes start a server that should not run as it does. They share one course: start the
//! wrong servers, check that the problem is reported and that a healthy majority still serves, and
//! repair the cluster. The other mistakes bring their own checks and their own repair.
//!
//! A machine is named by its `index` in [`World::machines`]. Its `correct_since` is `None` while it
//! has a wrong data directory, and the cluster *may fork* while a second cluster could answer
//! clients. [`breach`] fails the run, and names the rule that was broken.

mod membership;
mod wrong_directories;

use std::time::Duration;

use daemon::advice::Advice;
use labrt::random_bool;
use labrt::sim::breach;

use super::plan::{Mistake, Step};
use super::procedures::MIN_FAULT_TOLERANT;
use super::world::{World, slow_down_disks};

/// A copy of a running server's data directory is recognised as stale if it is this far out of
/// date.
const STALE_AGE: Duration = Duration::from_secs(11);

/// After this time, running servers have exchanged handshakes, and new ones have decided whether
/// to bootstrap a cluster.
const HANDSHAKE_TIME: Duration = Duration::from_secs(4);

/// A server that keeps exiting is restarted every second, so it may happen to be up when it is
/// checked. It counts as having exited for this long after each exit.
const RECENT_EXIT: Duration = Duration::from_secs(2);

/// The free space that the log always leaves unused. A disk with no more than this is full.
const LOG_RESERVE_BYTES: u64 = 64 << 10;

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
            Mistake::StaleCopy => self.start_with_stale_copy(index),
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
        let is_majority_correct = correct.len() > members.len() / 2;

        if self.may_have_forked() {
            // Answers to clients do not count now, but the servers with the right directories must
            // keep working.
            if is_majority_correct && mistake.tolerates_faults() {
                for index in correct {
                    self.await_readiness(index);
                }
            }
            return;
        }

        for index in wrong {
            self.check_is_reported(index, lasted);
        }
        if is_majority_correct {
            self.must_serve(&format!("during the mistake {mistake:?}"));
        }
    }

    /// A server with a wrong data directory must not be ready. Once it has had time to meet the
    /// others, it must also have exited, or be the subject of some advice.
    fn check_is_reported(&mut self, index: usize, lasted: Duration) {
        let problem = if self.readiness(index).is_ok() {
            "it reports that it is ready"
        } else if !self.is_reported(index) && lasted > 2 * HANDSHAKE_TIME {
            "no log says what to do"
        } else {
            return;
        };
        let name = &self.machines[index].name;
        let detail = format!("{name} has a wrong data directory, but {problem}");
        breach("problems are reported", &detail);
    }

    /// Whether the operator can see that a machine has a problem, from advice or from an exit.
    fn is_reported(&self, index: usize) -> bool {
        let machine = &self.machines[index];
        let concerns_machine = |(from, advice): &(usize, Advice)| match advice {
            Advice::Choose(one, other) => [one.server, other.server].contains(&machine.id),
            _ => *from == index,
        };
        let keeps_exiting = machine.exited_at.is_some_and(|time| time.elapsed() < RECENT_EXIT);
        keeps_exiting || machine.exit.is_some() || self.pending_advice.iter().any(concerns_machine)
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
            let detail = format!("{name} has a full disk, but reports that it is ready");
            breach("problems are reported", &detail);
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
