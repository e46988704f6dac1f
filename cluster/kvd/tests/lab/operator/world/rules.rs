//! The rules that hold at every moment of a run: advice is harmless, and healthy servers keep
//! running. The world checks them at each tick, and [`breach`] fails the run.
//!
//! [`Advice`] is what a server's log tells the operator to do. Servers remember each other's
//! handshakes for a few seconds, so advice may concern a directory that has since been replaced. A
//! machine is *established* once it has had its correct data for longer than that.

use daemon::Exit;
use daemon::advice::Advice;
use labrt::sim::breach;

use super::World;
use crate::operator::machines::{EXIT_MISMATCH, EXIT_RESTART, Machine};

/// What the test, which knows the correct data directories, makes of a piece of advice.
enum Verdict {
    Harmless,
    /// The advice is about an earlier directory, so the operator ignores it.
    Outdated,
    /// Following it would lose data. The text completes the sentence "the server advises …".
    Harmful(String),
}

impl World {
    /// Records the advice that servers have logged since the last tick.
    pub(super) fn collect_advice(&mut self) {
        for (node, advice) in self.inspector.take_advice() {
            let adviser = self.machine_of_node.iter().rfind(|(other, _)| *other == node);
            if let Some(&(_, index)) = adviser
                && advice != Advice::Wait
            {
                self.record_advice(index, advice);
            }
        }
    }

    /// Keeps a piece of advice for the operator. Fails the run if following it would do harm.
    fn record_advice(&mut self, from: usize, advice: Advice) {
        let adviser = &self.machines[from];
        let verdict = match &advice {
            Advice::Refill(id) => self.judge_refill(*id),
            Advice::Restore => self.judge_restore(adviser),
            Advice::Choose(first, _) => self.judge_choice(adviser, first.server),
            _ => Verdict::Harmless,
        };

        let entry = (from, advice);
        match verdict {
            Verdict::Harmful(harm) => {
                breach("harmless advice", &format!("{} advises {harm}", adviser.name))
            }
            Verdict::Harmless if !self.pending_advice.contains(&entry) => {
                self.pending_advice.push(entry);
            }
            Verdict::Harmless | Verdict::Outdated => {}
        }
    }

    /// Judges the advice to empty the data directory of server `id`.
    fn judge_refill(&self, id: u32) -> Verdict {
        let Some(index) = self.member_with(id) else { return Verdict::Harmless };
        let member = &self.machines[index];
        if !member.has_its_data() {
            Verdict::Harmless
        } else if member.is_established() {
            Verdict::Harmful(format!("discarding the correct data directory of {}", member.name))
        } else {
            Verdict::Outdated
        }
    }

    /// Judges the advice to restore the cluster, which only the loss of a majority justifies.
    fn judge_restore(&self, adviser: &Machine) -> Verdict {
        let has_been_ready = self.founders.is_some();
        if adviser.is_member && has_been_ready && self.is_majority_established() {
            return Verdict::Harmful("a restore, although no data is lost".to_owned());
        }
        Verdict::Harmless
    }

    /// Judges the advice to choose between two histories. Its text first describes how to give up
    /// that of server `first_id`, so a healthy server must not put itself in that place.
    fn judge_choice(&self, adviser: &Machine, first_id: u32) -> Verdict {
        if adviser.is_established() && self.is_majority_established() && first_id == adviser.id {
            return Verdict::Harmful("discarding its own data as the first choice".to_owned());
        }
        Verdict::Harmless
    }

    /// Fails the run if a member with its correct data directory has exited without a good reason.
    pub(super) fn check_exit(&self, index: usize, exit: &Exit) {
        let machine = &self.machines[index];
        let has_good_reason = match exit.code {
            0 => true, // it was asked to stop
            EXIT_RESTART => {
                let wants_restart = exit.text.ends_with(&Advice::Restart(machine.id).to_string());
                let cannot_listen = exit.text.starts_with("cannot listen at");
                wants_restart || (cannot_listen && self.may_lack_address == Some(index))
            }
            // Most members may belong to a second cluster, to which this server gives way.
            EXIT_MISMATCH => self.may_have_forked() && !self.is_majority_established(),
            _ => false,
        };

        let is_healthy = machine.is_member && machine.correct_since.is_some();
        if is_healthy && !has_good_reason {
            let name = machine.name.clone();
            let Exit { code, text, .. } = exit;
            let detail = format!(
                "{name} has its correct data directory, but exited with code {code}: {text}"
            );
            breach("healthy servers keep running", &detail);
        }
    }
}
