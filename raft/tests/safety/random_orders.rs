//! The random runs, for groups of several sizes, with and without the rules beyond the paper.
//!
//! Each seed gives one run of a [`World`], which checks the five safety properties of Figure 3
//! after every step. Phases of faults alternate with healthy ones, in which the group must commit
//! again.

use std::ops::Range;

use raft_core::consensus::{Config, Members, Rules};
use raft_core::types::ServerId;

use crate::conditions::FAULTY;
use crate::random::PerMille;
use crate::server::CRASH_POINTS;
use crate::world::World;

/// Eight runs under each of the faulty conditions.
const DEFAULT_SEEDS: u64 = 8 * FAULTY.len() as u64;

const FAULTY_PHASES: usize = 3;
const STEPS_PER_FAULTY_PHASE: usize = 3_000;

/// The share of the steps that ask for a membership change, in a group that allows those.
const CHANGE_MEMBERS: PerMille = 10;

/// Three servers: any two are a majority, so a mistake of one server shows at once.
#[test]
fn three_servers_keep_the_five_properties() {
    run_all_seeds(group_of(3, Rules::default()));
}

/// Three servers with only the paper's rules.
#[test]
fn three_servers_keep_the_five_properties_by_the_papers_rules() {
    run_all_seeds(group_of(3, Rules::PAPER));
}

/// Five servers: two majorities may have only one server in common.
#[test]
fn five_servers_keep_the_five_properties() {
    run_all_seeds(group_of(5, Rules::default()));
}

/// Five servers with only the paper's rules.
#[test]
fn five_servers_keep_the_five_properties_by_the_papers_rules() {
    run_all_seeds(group_of(5, Rules::PAPER));
}

/// Servers join and leave, so that the group has one to six voters.
#[test]
fn changing_members_keep_the_five_properties() {
    let members = Some(Members::first(3));
    run_all_seeds(Config { members, ..group_of(6, Rules::default()) });
}

/// The same with only the paper's rules, starting from a group of one.
#[test]
fn changing_members_keep_the_five_properties_by_the_papers_rules() {
    let members = Some(Members::first(1));
    run_all_seeds(Config { members, ..group_of(5, Rules::PAPER) });
}

/// A group with fixed members. Its batches are small, so that catching up takes several messages.
fn group_of(servers: u32, rules: Rules) -> Config {
    Config { batch_entries: 4, batch_bytes: 64, rules, ..Config::new(ServerId::new(0), servers) }
}

fn run_all_seeds(config: Config) {
    let seeds = selected_seeds();
    let is_full_run = seeds.end - seeds.start >= DEFAULT_SEEDS;

    let mut coverage = Coverage::default();
    for seed in seeds {
        coverage.add(&run_seed(seed, config));
    }

    println!("{coverage:?}");
    if is_full_run {
        coverage.assert_is_sufficient(&config);
    }
}

/// Plays one run, and returns the world at its end.
fn run_seed(seed: u64, config: Config) -> World {
    let mut conditions = FAULTY[seed as usize % FAULTY.len()];
    if config.members.is_some() {
        conditions.change_members = CHANGE_MEMBERS;
    }

    let mut world = World::new(seed, config);
    for _ in 0..FAULTY_PHASES {
        world.run(conditions, STEPS_PER_FAULTY_PHASE);
        world.assert_recovers();
    }
    world
}

/// The single seed in `LAB_SEED`, or else as many as `LAB_SEEDS` says.
fn selected_seeds() -> Range<u64> {
    let number_in = |variable: &str| std::env::var(variable).ok()?.parse::<u64>().ok();
    match number_in("LAB_SEED") {
        Some(seed) => seed..seed + 1,
        None => 0..number_in("LAB_SEEDS").unwrap_or(DEFAULT_SEEDS),
    }
}

/// How often the interesting events have occurred in all runs together.
#[derive(Debug, Default)]
struct Coverage {
    committed_entries: usize,
    elections: usize,
    installed_snapshots: usize,
    truncated_logs: usize,
    crashes: [usize; CRASH_POINTS.len()],
    lost_disks: usize,
    voter_changes: usize,
}

impl Coverage {
    fn add(&mut self, world: &World) {
        self.committed_entries += world.properties.committed();
        self.elections += world.properties.elections();
        self.installed_snapshots += world.properties.installed_snapshots;
        self.truncated_logs += world.properties.truncated_logs;
        for (total, crashes) in self.crashes.iter_mut().zip(world.crashes) {
            *total += crashes;
        }
        self.lost_disks += world.lost_disks;
        self.voter_changes += world.voter_changes;
    }

    /// Runs in which nothing happens are safe, but prove nothing. These bounds are below the
    /// usual counts, and only detect that a kind of event has almost stopped occurring.
    fn assert_is_sufficient(&self, config: &Config) {
        assert!(self.committed_entries > 1_000, "too few entries were committed");
        assert!(self.elections > 100, "there were too few elections");
        assert!(self.installed_snapshots > 20, "too few snapshots were installed");
        assert!(self.truncated_logs > 20, "too few logs were truncated");
        assert!(!self.crashes.contains(&0), "one kind of crash never happened");
        if config.rules.recovery {
            assert!(self.lost_disks > 20, "too few disks were lost");
        }
        if config.members.is_some() {
            assert!(self.voter_changes > 300, "too few voters were added or removed");
        }
    }
}
