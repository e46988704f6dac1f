//! Fixed plans, which together cover every procedure and every mistake, in orders that have exposed
//! bugs. The seed still decides the timing.
//!
//! `Plan::with_steps` takes the seed, the initial cluster size, and the steps. The tests have no
//! assertions of their own, because [`run`] checks the rules of the parent module at every step.

use tester::lab_test;

use super::plan::Action::{self, Add, Remove, ReplaceDisk, ReplaceMachine, Restore, RollOut};
use super::plan::{Fault, FaultKind, Load, Lost, Mistake, Outage, Plan, Removal, Step, Who};
use super::program::Program;
use super::{options, run};

/// The member with the lowest id.
const FIRST: Who = Who::Nth(0);

/// A step without any fault.
fn action_on(who: Who, action: Action) -> Step {
    Step { action, who, meanwhile: None, is_rough: false, outage: None }
}

/// A mistake that lasts 4 s, after which the operator follows the servers' advice.
fn mistake_on(who: Who, mistake: Mistake) -> Step {
    action_on(who, Action::Mistake { mistake, lasts_ms: 4_000, obeys: true })
}

/// The same step, by an operator who crashes servers instead of stopping them.
fn roughly(step: Step) -> Step {
    Step { is_rough: true, ..step }
}

#[test]
fn directories_change_under_running_servers() {
    fn plan(seed: u64) -> Plan {
        let mistakes = [
            Mistake::LateVolumes { count: 3, first: true },
            Mistake::LateVolumes { count: 1, first: false },
            Mistake::Remove(Removal::Unmounted),
            Mistake::Remove(Removal::Deleted),
            Mistake::Remove(Removal::Emptied),
        ];
        let steps = mistakes.map(|mistake| roughly(mistake_on(Who::Leader, mistake)));
        Plan::with_steps(seed, 3, steps.into())
    }
    lab_test!(options(), || run(Program::Kvd, plan));
}

#[test]
fn slow_disks_and_a_cleanup_job_lose_no_data() {
    fn plan(seed: u64) -> Plan {
        let slow = mistake_on(Who::Leader, Mistake::RestartOnSlowDisks);
        Plan::with_steps(seed, 3, vec![roughly(slow), slow, mistake_on(FIRST, Mistake::Cleanup)])
    }
    lab_test!(options(), || run(Program::Kvd, plan));
}

/// No server has `[cluster]` any more, and the members have never changed.
#[test]
fn machines_replaced_in_place_survive_a_power_cut_and_a_restore() {
    fn plan(seed: u64) -> Plan {
        let replace = action_on(FIRST, Action::ReplaceInPlace { count: 3 });
        let steps = vec![
            Step { outage: Some(Outage::WhenReady), ..replace },
            roughly(action_on(FIRST, Restore { from_file: false, lost: Lost::None })),
        ];
        Plan::with_steps(seed, 3, steps)
    }
    lab_test!(options(), || run(Program::Tally, plan));
}

#[test]
fn crashes_and_a_copied_id_lose_no_data() {
    fn plan(seed: u64) -> Plan {
        let mistakes = [Mistake::CopiedId, Mistake::StaleMajority];
        let steps = mistakes.map(|mistake| roughly(mistake_on(Who::Leader, mistake)));
        Plan::with_steps(seed, 3, steps.into())
    }
    lab_test!(options(), || run(Program::Jobs, plan));
}

#[test]
fn foreign_servers_make_no_healthy_server_exit() {
    fn plan(seed: u64) -> Plan {
        let steps = vec![
            action_on(FIRST, ReplaceMachine { is_dead: true }),
            mistake_on(FIRST, Mistake::RestoreOnOne { from_file: false }),
            action_on(Who::Nth(2), Restore { from_file: true, lost: Lost::Replaced }),
            mistake_on(Who::Leader, Mistake::ForeignDirectory),
            mistake_on(Who::Leader, Mistake::PeersDirectory),
            mistake_on(FIRST, Mistake::RetiredBoot),
        ];
        Plan::with_steps(seed, 3, steps)
    }
    lab_test!(options(), || run(Program::Kvd, plan));
}

/// The restored server's options list neither of the other two members, so its directory counts
/// them as removed. It exits once both have called, but the first one gets its handshake.
#[test]
fn a_restore_with_outdated_options_removes_no_member() {
    fn plan(seed: u64) -> Plan {
        let replace = action_on(FIRST, ReplaceMachine { is_dead: true });
        let restore = mistake_on(FIRST, Mistake::RestoreOnOne { from_file: false });
        Plan::with_steps(seed, 3, vec![replace, replace, restore])
    }
    lab_test!(options(), || run(Program::Kvd, plan));
}

/// The members have changed, so the copies call the originals, and no write has made them stale.
#[test]
fn copies_of_an_idle_cluster_make_no_original_exit() {
    fn plan(seed: u64) -> Plan {
        let steps = vec![
            action_on(FIRST, ReplaceMachine { is_dead: true }),
            mistake_on(FIRST, Mistake::Rehearsal),
            action_on(FIRST, RollOut),
        ];
        Plan { load: Load::None, ..Plan::with_steps(seed, 3, steps) }
    }
    lab_test!(options(), || run(Program::Kvd, plan));
}

#[test]
fn the_last_copy_of_a_write_is_kept() {
    fn plan(seed: u64) -> Plan {
        let late = Mistake::LateVolumes { count: 2, first: true };
        let mistakes = [late, Mistake::StaleCopy, Mistake::StaleMajority];
        Plan::with_steps(seed, 3, mistakes.map(|mistake| mistake_on(FIRST, mistake)).into())
    }
    lab_test!(options(), || run(Program::Kvd, plan));
}

/// The stale majority would send a snapshot. Its leader has a later term than the lost writes if
/// the stale server was the leader, and the same term otherwise.
#[test]
fn no_snapshot_replaces_the_last_copy_of_a_write() {
    fn plan(seed: u64) -> Plan {
        let step = |who| roughly(mistake_on(who, Mistake::StaleMajority));
        let steps = [Who::Leader, FIRST, Who::Nth(1)].map(step).into();
        Plan { load: Load::None, ..Plan::with_steps(seed, 3, steps) }
    }
    lab_test!(options(), || run(Program::Tally, plan));
}

/// The first server still lists only itself.
#[test]
fn a_service_grows_from_one_server_and_shrinks_again() {
    fn plan(seed: u64) -> Plan {
        let grow = Add { edits_options: false };
        let actions = [grow, grow, ReplaceDisk, ReplaceDisk, RollOut, Remove, ReplaceDisk, Remove];
        Plan {
            load: Load::Readers,
            ..Plan::with_steps(seed, 1, actions.map(|action| action_on(FIRST, action)).into())
        }
    }
    lab_test!(options(), || run(Program::Service, plan));
}

#[test]
fn mistaken_changes_of_an_idle_cluster_are_undone() {
    fn plan(seed: u64) -> Plan {
        let steps = vec![
            mistake_on(Who::Leader, Mistake::FullDisk { free: 0, restarts: false }),
            mistake_on(FIRST, Mistake::MistypedAdd),
            mistake_on(Who::Leader, Mistake::LostChange),
            // This server has only `join` in its options.
            mistake_on(Who::Nth(4), Mistake::MistypedMove),
            action_on(Who::Leader, Action::Move { to_other_host: true }),
            action_on(FIRST, Action::MoveAll),
            action_on(FIRST, Action::PowerCut),
            action_on(FIRST, Remove),
            action_on(FIRST, Remove),
            mistake_on(FIRST, Mistake::RemoveWhileDegraded { is_full: true }),
        ];
        Plan { load: Load::None, ..Plan::with_steps(seed, 3, steps) }
    }
    lab_test!(options(), || run(Program::Kvd, plan));
}

/// The second change comes before all entries of the first one are committed.
#[test]
fn all_addresses_change_twice_in_a_row() {
    fn plan(seed: u64) -> Plan {
        let change = roughly(action_on(FIRST, Action::MoveAll));
        let steps = vec![
            action_on(FIRST, ReplaceMachine { is_dead: true }),
            change,
            change,
            change,
            change,
        ];
        Plan { load: Load::None, ..Plan::with_steps(seed, 3, steps) }
    }
    lab_test!(options(), || run(Program::Kvd, plan));
}

/// Nothing is lost, so no server may advise a restore.
#[test]
fn two_servers_wait_for_disk_space() {
    fn plan(seed: u64) -> Plan {
        let mistake = Mistake::FullDisk { free: 0, restarts: true };
        let full =
            action_on(Who::Leader, Action::Mistake { mistake, lasts_ms: 20_000, obeys: false });
        Plan::with_steps(seed, 2, vec![full])
    }
    lab_test!(options(), || run(Program::Kvd, plan));
}

/// The only voter becomes the leader of a term that it cannot save, and forgets that term when it
/// crashes.
#[test]
fn a_single_server_crashes_with_a_full_disk() {
    fn plan(seed: u64) -> Plan {
        let kill = Fault { kind: FaultKind::Kill, who: FIRST, at_ms: 1_500, lasts_ms: 100 };
        let full = mistake_on(FIRST, Mistake::FullDisk { free: 0, restarts: true });
        Plan::with_steps(seed, 1, vec![Step { meanwhile: Some(kill), ..full }])
    }
    lab_test!(options(), || run(Program::Service, plan));
}

/// `restore` listens at the server's address for a moment, which must be free again afterwards.
#[test]
fn a_restore_is_repeated_after_a_power_cut() {
    fn plan(seed: u64) -> Plan {
        let restore = action_on(FIRST, Restore { from_file: true, lost: Lost::None });
        let steps = [100, 200, 300].map(|switch_point| {
            let kind = FaultKind::InNextStart(switch_point);
            Step { meanwhile: Some(Fault { kind, who: FIRST, at_ms: 0, lasts_ms: 0 }), ..restore }
        });
        Plan::with_steps(seed, 2, steps.into())
    }
    lab_test!(options(), || run(Program::Kvd, plan));
}
