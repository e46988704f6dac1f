//! Generates a random [`Plan`] for the simulated operator: an opening that usually changes the
//! members, followed by three to six procedures and mistakes under random circumstances.
//!
//! All choices come from the simulator's random numbers, so a seed always gives the same plan.
//! Adding or reordering a draw changes the plans of all seeds.

use labrt::{random_bool, random_range};

use super::{Action, Fault, FaultKind, Load, Lost, Mistake, Outage, Plan, Removal, Step, Who};

/// A random element. Repeating an element makes it more likely.
fn one_of<T: Copy>(choices: &[T]) -> T {
    choices[random_range(0..choices.len())]
}

impl Plan {
    /// Generates a plan from the run's random numbers.
    pub fn generate(seed: u64) -> Plan {
        let servers = one_of(&[1, 1, 2, 3, 3, 3, 3, 5]);
        let opening = Plan::generate_opening(servers);
        let later_steps = random_range(3..=6);
        let load = one_of(&[Load::None, Load::Readers, Load::ReadersAndWriters]);
        let at_first = random_bool(0.3).then(Fault::generate);

        let mut steps: Vec<Step> = opening.into_iter().map(Step::generate).collect();
        for _ in 0..later_steps {
            steps.push(Step::generate(Action::generate()));
        }
        Plan { load, at_first, ..Plan::with_steps(seed, servers, steps) }
    }

    /// Chooses the first actions. They usually change the members, because most past bugs appeared
    /// only after such a change.
    fn generate_opening(servers: u32) -> Vec<Action> {
        let edits_options = random_bool(0.3);
        let is_dead = random_bool(0.5);
        if random_bool(0.3) {
            Vec::new()
        } else if servers >= 3 && random_bool(0.2) {
            // Replace every machine. The new servers have only `join` in their options, and the
            // membership has never changed, so neither their options nor their logs list the
            // members.
            vec![Action::ReplaceInPlace { count: servers as usize }]
        } else if servers == 1 {
            vec![Action::Add { edits_options }, Action::Add { edits_options }, Action::ReplaceDisk]
        } else {
            vec![Action::ReplaceMachine { is_dead }]
        }
    }
}

impl Step {
    /// Chooses random circumstances for an action.
    fn generate(action: Action) -> Step {
        Step {
            action,
            who: Who::generate(),
            meanwhile: match action {
                Action::Mistake { mistake, .. } if !mistake.tolerates_faults() => None,
                Action::Nothing => Some(Fault::generate()),
                _ => random_bool(0.5).then(Fault::generate),
            },
            is_rough: random_bool(0.5),
            outage: random_bool(0.25).then(|| match action {
                Action::ReplaceDisk | Action::Mistake { .. } => Outage::WhenReady,
                _ => one_of(&[Outage::Immediate, Outage::WhenReady]),
            }),
        }
    }
}

impl Who {
    fn generate() -> Who {
        // Every size of a cluster divides 60, so all members are equally likely.
        one_of(&[Who::Leader, Who::Nth(0), Who::Nth(random_range(0..60))])
    }
}

impl Action {
    /// Chooses a procedure or a mistake, with equal probability.
    fn generate() -> Action {
        let coin = random_bool(0.5);
        let obeys = random_bool(0.5);
        if random_bool(0.5) {
            return Action::generate_procedure(coin);
        }
        let mistake = Mistake::generate(coin);
        Action::Mistake { mistake, lasts_ms: one_of(&[500, 4_000, 12_000]), obeys }
    }

    /// Chooses any action but a mistake. The random `coin` fills its boolean field, if any.
    fn generate_procedure(coin: bool) -> Action {
        let lost = one_of(&[Lost::None, Lost::LeftOut, Lost::Replaced]);
        one_of(&[
            Action::Nothing,
            Action::RollOut,
            Action::PowerCut,
            Action::ReplaceDisk,
            Action::ReplaceDisk,
            Action::ReplaceMachine { is_dead: coin },
            Action::ReplaceInPlace { count: random_range(1..=3) },
            Action::Add { edits_options: coin },
            Action::Remove,
            Action::Move { to_other_host: coin },
            Action::MoveAll,
            Action::Restore { from_file: coin, lost },
            Action::Restore { from_file: coin, lost },
        ])
    }
}

impl Mistake {
    /// Chooses a mistake. The random `coin` fills any boolean field that is left to chance.
    fn generate(coin: bool) -> Mistake {
        one_of(&[
            Mistake::PeersDirectory,
            Mistake::ForeignDirectory,
            Mistake::StaleCopy,
            Mistake::StaleMajority,
            Mistake::LateVolumes { count: random_range(1..=3), first: coin },
            Mistake::LateVolumes { count: 2, first: true },
            Mistake::RestoreOnOne { from_file: coin },
            Mistake::RestoreOnOne { from_file: false },
            Mistake::RetiredBoot,
            Mistake::MistypedMove,
            Mistake::MistypedAdd,
            Mistake::FullDisk { free: one_of(&[0, 4_000, 40_000]), restarts: coin },
            Mistake::RemoveWhileDegraded { is_full: coin },
            Mistake::LostChange,
            Mistake::Remove(one_of(&[Removal::Unmounted, Removal::Deleted, Removal::Emptied])),
            Mistake::CopiedId,
            Mistake::Cleanup,
            Mistake::RestartOnSlowDisks,
        ])
    }
}

impl Fault {
    fn generate() -> Fault {
        use FaultKind::{
            CutOff, InNextStart, Kill, Pause, PowerCut, SlowDisks, SlowNetwork, SlowTasks,
        };
        // Each range gets one of two upper bounds, so that small values are frequent.
        let crash_in_start = InNextStart(random_range(1..one_of(&[40, 400])));
        Fault {
            kind: one_of(&[
                Kill,
                PowerCut,
                CutOff,
                Pause,
                crash_in_start,
                SlowNetwork,
                SlowTasks,
                SlowDisks,
            ]),
            who: Who::generate(),
            at_ms: random_range(0..one_of(&[200, 2_000])),
            lasts_ms: random_range(100..one_of(&[1_000, 8_000])),
        }
    }
}
