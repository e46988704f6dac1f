//! How the operator repairs the cluster by following [`Advice`], which is what a server's log tells
//! it to do.
//!
//! Advice names a server by its `id`, whereas the test names a machine by its `index` in
//! [`World::machines`]. While a machine has a wrong data directory, its `correct_since` is `None`,
//! and its own directory may be kept `aside`, so that the mistake can be undone.

use std::time::Duration;

use daemon::advice::Advice;
use labrt::sim::breach;

use super::machines::empty_volume;
use super::settle::POLL_INTERVAL;
use super::world::World;

impl World {
    /// Follows the advice that the servers have logged since the last call.
    pub fn follow_advice(&mut self) {
        for (adviser, advice) in std::mem::take(&mut self.pending_advice) {
            if !self.machines[adviser].is_member {
                continue; // nobody reads the log of a machine that should be off
            }
            let name = self.machines[adviser].name.clone();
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
            self.act_on(advice, adviser);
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
            Advice::MountVolumes if self.has_directory_aside() => self.undo_mistake(),
            Advice::MountVolumes | Advice::Wait | Advice::Retire => {}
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
        let is_bootstrapped = self.founders.is_some();
        let has_lost_majority = is_bootstrapped && survivors.len() <= members.len() / 2;
        if has_lost_majority { survivors.first().copied() } else { None }
    }

    /// Whether a mistake has put a wrong directory in the place of a member's own.
    fn has_directory_aside(&self) -> bool {
        self.members().iter().any(|index| self.machines[*index].aside.is_some())
    }

    /// Reacts to a lost majority: brings back the directories that were only set aside, or else
    /// restores the cluster from a survivor.
    fn undo_or_restore(&mut self, adviser: &str) {
        if self.has_directory_aside() {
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
