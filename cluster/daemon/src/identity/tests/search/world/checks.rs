//! The properties that the exhaustive search checks. A violation panics with the steps so far.
//!
//! Safety is checked at every decision of a server: whom it admits, and what advice it gives.
//! Liveness is checked in every state, by playing an operator who repairs the cluster from there.
//!
//! The model reduces a log to a number, its *history*. Two directories with different histories
//! belong to different clusters, and are *foreign* to each other.

use super::{Step, World};
use crate::advice::Advice;
use crate::identity::rules::{Decision, majority};
use crate::identity::tests::search::machine::{
    BACKUP_HISTORY, FIRST_RECOVERY_DIR_ID, Machine, OWN_HISTORY, exit_advice, new_dir,
};

/// How often all servers may call each other before the cluster must serve again.
const RECOVERY_ROUNDS: u64 = 6;

impl World {
    #[track_caller]
    pub(super) fn check(&self, holds: bool, what: &str) {
        assert!(holds, "{what}, after {:?}", self.steps);
    }

    /// Checks that `machine` refuses server `from` if their histories conflict or their numbers in
    /// Raft are equal, and that a foreign cluster does it no harm.
    pub(super) fn check_admission(&self, machine: &Machine, from: u32, decision: &Decision) {
        let stored = &machine.dir.stored;
        let other = &self.machine(from).dir;
        let is_refused = decision.ruling.is_err();
        if machine.dir.conflicts_with(other) {
            self.check(is_refused, "a server with a different history was admitted");
            self.check(decision.stored == *stored, "a foreign cluster has changed a directory");

            let voters = stored.voters();
            let foreign = machine.pending.keys().filter(|id| voters.contains(id)).count();
            // A cluster that `init` or `restore` has begun also gives way to most of the members.
            let members = machine.pending.keys().filter(|id| self.members.contains(id)).count();
            let is_claimed = stored.restored.is_some() && members >= majority(self.members.len());
            let keeps_running = exit_advice(decision).is_none() && !decision.starts_over;
            self.check(
                keeps_running || foreign >= majority(voters.len()) || is_claimed,
                "a foreign minority made a server exit",
            );
        }

        let has_same_number =
            decision.stored.raft_number(stored.id) == other.stored.raft_number(from);
        self.check(is_refused || !has_same_number, "two servers have the same number in Raft");
    }

    /// Checks that the advice to server `id` neither discards a last copy nor retires a member.
    pub(super) fn check_advice(&self, id: u32, decision: &Decision) {
        let history = self.machine(id).dir.history;
        let has_copy = |other: &u32| *other != id && self.machine(*other).dir.history == history;
        match exit_advice(decision) {
            Some(Advice::Refill(_))
                if decision.stored.is_new && decision.stored.began_with_init() => {}
            Some(Advice::Refill(_)) => {
                self.check(
                    self.ids().iter().any(has_copy),
                    "the advice would discard the last copy",
                );
            }
            Some(Advice::Retire) => {
                self.check(!self.members.contains(&id), "a member is told that it was removed")
            }
            _ => {}
        }
    }

    /// Lets all servers meet, and checks that a second cluster which `init` or `restore` has begun
    /// does not serve beside the operator's.
    pub(super) fn check_one_cluster(&self) {
        let is_in_second_cluster = |id: &u32| {
            let dir = &self.machine(*id).dir;
            dir.stored.restored.is_some() && dir.history > Some(BACKUP_HISTORY)
        };
        let is_in_own_cluster = |id: &u32| self.machine(*id).dir.history == Some(OWN_HISTORY);
        if !self.ids().iter().any(is_in_second_cluster) {
            return;
        }

        let mut later = self.clone();
        later.take_regular_steps();
        let serving: Vec<u32> = later.ids().into_iter().filter(|id| later.can_serve(*id)).collect();
        let is_split =
            serving.iter().any(is_in_second_cluster) && serving.iter().any(is_in_own_cluster);
        later.check(!is_split, "two clusters serve");
    }

    /// Whether server `id` runs, and is connected to a majority of its voters that has its history.
    fn can_serve(&self, id: u32) -> bool {
        let Machine { dir, has_exited, .. } = self.machine(id);
        let has_history = |other: &u32| self.machine(*other).dir.history == dir.history;
        let supporters = self.connected(id).into_iter().filter(has_history).count();
        !has_exited && supporters >= majority(dir.stored.voters().len())
    }

    /// Lets each server call the others and commit, once.
    fn take_regular_steps(&mut self) {
        for step in self.regular_steps() {
            match step {
                // An earlier step may have made one of the two exit.
                Step::Connect(from, to) if !self.can_call(from, to) => {}
                step => self.take_step(step),
            }
        }
    }

    /// Undoes all mistakes, follows all advice, and checks that all members serve again.
    pub(super) fn check_recovery(mut self) {
        for id in self.members.clone() {
            let Machine { dir, original_dir, .. } = self.machine(id);
            let dir_to_put_back =
                if dir.history == Some(OWN_HISTORY) { None } else { original_dir.clone() };
            self.restart(id, dir_to_put_back);
        }

        for round in 0..RECOVERY_ROUNDS {
            self.take_regular_steps();
            if self.all_members_serve() {
                return;
            }
            self.empty_directories_as_advised(FIRST_RECOVERY_DIR_ID + round);
        }
        self.check(false, "the members do not all serve again");
    }

    /// Whether all members are connected to the first one, and share its history.
    fn all_members_serve(&self) -> bool {
        let first = self.members[0];
        let history = self.machine(first).dir.history;
        history.is_some()
            && self.connected(first) == self.members
            && self.members.iter().all(|id| self.machine(*id).dir.history == history)
    }

    /// Gives an empty directory to each member that has exited with that advice.
    fn empty_directories_as_advised(&mut self, dir_id: u64) {
        for id in self.members.clone() {
            let Machine { configured_ids, must_recover, .. } = self.machine(id);
            if *must_recover {
                let empty = new_dir(id, configured_ids, dir_id, None);
                self.restart(id, Some(empty));
            }
        }
    }
}
