//! Searches every pair of features together, because each can be correct alone and lose an entry
//! with another. To have a new feature combined with all the others, add it to [`features`].
//!
//! With `--nocapture`, the tests print a table of the searches.

use std::assert_matches;

use raft_core::consensus::Rules;
use raft_explore::{Limitation, Limits, Outcome, Plan, Progress, Start, switches};

/// The election timeouts and further commands that a search allows.
struct Depth {
    elections: u8,
    commands: u8,
}

/// A pair's successive searches. Each has 10 to 30 times as many states as the one before it.
const DEPTHS: [Depth; 4] = [
    Depth { elections: 1, commands: 0 },
    Depth { elections: 1, commands: 1 },
    Depth { elections: 2, commands: 1 },
    Depth { elections: 3, commands: 1 },
];

/// A rule, a fault or a start that a search can include.
struct Feature {
    name: String,
    add_to: Box<dyn Fn(&mut Plan)>,
}

/// How far the searches of one pair go, in numbers of states.
#[derive(Clone, Copy)]
struct Budget {
    /// A search of fewer states than this is followed by one at the next depth.
    deepen_below: usize,
    max_states: usize,
}

/// The features. If two of them set the start, the later one decides.
fn features() -> Vec<Feature> {
    let feature =
        |name: &str, add: fn(&mut Plan)| Feature { name: name.to_owned(), add_to: Box::new(add) };
    let mut features = vec![
        feature("a lost disk", |plan| plan.lost_disks = 1),
        feature("a crash", |plan| plan.limits.crashes = 1),
        feature("a transfer", |plan| plan.transfers = 1),
        feature("a removal", |plan| plan.limits.changes += 1),
        feature("a promotion", |plan| {
            plan.servers = 4;
            plan.learners = 1;
            plan.limits.changes += 1;
        }),
        feature("a snapshot", |plan| plan.limits.snapshots = 1),
        feature("slow disks", |plan| plan.slow_disks = true),
        feature("a late heartbeat", |plan| {
            plan.late_heartbeats = true;
            plan.limits.heartbeats = 1;
        }),
        feature("empty logs", |plan| plan.start = Start::Elected),
        feature("a partly declared group", |plan| {
            plan.declared = Some(plan.servers - 1);
            plan.start = Start::New;
        }),
        feature("a recovery in progress", |plan| {
            plan.start = Start::Recovering;
            plan.limits.heartbeats = 1;
        }),
    ];

    // Each switch of the rules is a feature too, in the position that is not its default.
    for (index, (name, is_on)) in switches(&mut Rules::default()).into_iter().enumerate() {
        let name = format!("{name} {}", if *is_on { "off" } else { "on" });
        let flip = move |plan: &mut Plan| {
            let (_, switch) = switches(&mut plan.rules).remove(index);
            *switch = !*switch;
        };
        features.push(Feature { name, add_to: Box::new(flip) });
    }
    features
}

/// A search for each pair of these features, with its name. Each adds its pair to three servers
/// with the default rules and one entry.
fn pairs(features: &[Feature]) -> Vec<(String, Plan)> {
    let mut pairs = Vec::new();
    for (index, first) in features.iter().enumerate() {
        for second in &features[index + 1..] {
            let mut plan = Plan::new(Limits::SMALL);
            plan.start = Start::FirstEntry;
            (first.add_to)(&mut plan);
            (second.add_to)(&mut plan);
            pairs.push((format!("{} + {}", first.name, second.name), plan));
        }
    }
    pairs
}

/// Searches every pair, and prints a table. Returns the pairs that have no complete search.
fn search(pairs: Vec<(String, Plan)>, budget: Budget) -> Vec<String> {
    let mut unfinished = Vec::new();
    println!("| pair | complete: elections, commands | states | incomplete |\n|---|---|---|---|");
    for (name, plan) in pairs {
        if plan.loses_disks() && !plan.rules.recovery {
            println!("| {name} | excluded: without recovery, every disk is trusted | | |");
            continue;
        }

        let Row { complete, incomplete } = search_ever_deeper(&name, plan, budget);
        println!("| {name} | {} | {incomplete} |", complete.as_deref().unwrap_or("none | "));
        if complete.is_none() {
            unfinished.push(name);
        }
    }
    unfinished
}

/// The cells of the table for one pair.
struct Row {
    /// The deepest search that was completed, if any.
    complete: Option<String>,
    /// The search that ran out of states. Empty if none did.
    incomplete: String,
}

/// Searches `plan` at each of the [`DEPTHS`] that the budget allows. Panics at a violation.
fn search_ever_deeper(name: &str, mut plan: Plan, budget: Budget) -> Row {
    let Budget { deepen_below, max_states } = budget;
    let mut complete = None;
    let mut incomplete = String::new();
    for Depth { elections, commands } in DEPTHS {
        plan.limits = Limits { elections, commands, states: max_states, ..plan.limits };
        match plan.explore(&mut |_| {}).unwrap_or_else(|error| panic!("{name}: {error}")) {
            Outcome::Violation { problem, trace, .. } => {
                panic!("{problem}\n{name}: {plan}\n{trace}")
            }
            Outcome::Incomplete { .. } => {
                incomplete = format!("{elections}, {commands}: stopped at {max_states} states");
                break;
            }
            Outcome::Complete { progress: Progress { states, .. } } => {
                complete = Some(format!("{elections}, {commands} | {states}"));
                if states >= deepen_below {
                    break;
                }
            }
        }
    }
    Row { complete, incomplete }
}

/// An incomplete search still visits all the shortest runs. The next test completes it.
#[test]
fn no_pair_of_features_is_unsafe_in_a_short_run() {
    let unfinished = search(pairs(&features()), Budget { deepen_below: 1_000, max_states: 30_000 });
    println!("INCOMPLETE, and left to the endurance test: {unfinished:?}");
}

#[test]
#[ignore = "endurance"]
fn every_pair_of_features_is_safe() {
    let unfinished =
        search(pairs(&features()), Budget { deepen_below: 32_000, max_states: 2_000_000 });
    assert!(unfinished.is_empty(), "not even the first search is complete for {unfinished:?}");
}

/// Recovery has had the most faults, so a lost disk also meets every pair of the other features.
#[test]
#[ignore = "endurance"]
fn a_lost_disk_is_safe_with_every_pair_of_features() {
    let features = features();
    let (Feature { name, add_to: lose_disk }, others) =
        features.split_first().expect("a lost disk comes first");
    let mut triples = pairs(others);
    for (pair, plan) in &mut triples {
        *pair = format!("{name} + {pair}");
        lose_disk(plan);
    }

    let unfinished = search(triples, Budget { deepen_below: 10_000, max_states: 200_000 });
    println!("INCOMPLETE: {unfinished:?}");
}

/// The exclusions leave out real faults. If this fails, recovery has one limitation less.
#[test]
fn a_search_that_includes_a_limitation_finds_it() {
    let mut plan = Plan::new(Limits { heartbeats: 1, ..Limits::SMALL });
    plan.start = Start::Elected;
    plan.lost_disks = 1;
    plan.includes = Some(Limitation::OutdatedEvidence);

    let Ok(Outcome::Violation { problem, .. }) = plan.explore(&mut |_| {}) else {
        panic!("outdated evidence does no harm");
    };
    assert!(problem.starts_with("leader completeness"), "{problem}");
}

/// Two of the three disks may be empty at once, before or after the first election.
#[test]
fn a_majority_of_lost_disks_begins_no_second_history() {
    for start in [Start::New, Start::FirstEntry] {
        let mut plan = Plan::new(Limits { elections: 1, crashes: 0, ..Limits::SMALL });
        plan.start = start;
        plan.lost_disks = 2;
        let outcome = plan.explore(&mut |_| {});
        assert_matches!(outcome, Ok(Outcome::Complete { .. }), "{plan}");
    }
}
