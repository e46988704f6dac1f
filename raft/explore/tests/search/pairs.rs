//! Searches every pair of features together, because each can be correct alone and lose an entry
//! with another. To have a new feature combined with all the others, add it to [`features`].
//!
//! With `--nocapture`, the tests print a table of the searches.

use raft_core::consensus::Rules;
use raft_explore::{Limitation, Limits, Outcome, Plan, Progress, Start, switches};

/// A name, and the change that adds the feature to a search.
type Feature = (String, Box<dyn Fn(&mut Plan)>);

/// The features. If two of them set the start, the later one decides.
fn features() -> Vec<Feature> {
    let feature = |name: &str, add: fn(&mut Plan)| -> Feature { (name.to_owned(), Box::new(add)) };
    let mut features = vec![
        feature("a lost disk", |plan| plan.lost_disks = 1),
        feature("a crash", |plan| plan.limits.crashes = 1),
        feature("a transfer", |plan| plan.transfers = 1),
        feature("a removal", |plan| plan.limits.changes += 1),
        feature("a promotion", |plan| {
            (plan.servers, plan.learners) = (4, 1);
            plan.limits.changes += 1;
        }),
        feature("a snapshot", |plan| plan.limits.snapshots = 1),
        feature("slow disks", |plan| plan.slow_disks = true),
        feature("a late heartbeat", |plan| {
            (plan.late_heartbeats, plan.limits.heartbeats) = (true, 1);
        }),
        feature("empty logs", |plan| plan.start = Start::Elected),
        feature("a partly declared group", |plan| (plan.declared, plan.start) = (1, Start::New)),
        feature("a recovery in progress", |plan| {
            (plan.start, plan.limits.heartbeats) = (Start::Recovering, 1);
        }),
    ];
    for (at, (name, is_on)) in switches(&mut Rules::default()).into_iter().enumerate() {
        let flip = move |plan: &mut Plan| *switches(&mut plan.rules)[at].1 ^= true;
        features.push((format!("{name} {}", if *is_on { "off" } else { "on" }), Box::new(flip)));
    }
    features
}

/// The election timeouts and further commands of a pair's successive searches. Each search has 10
/// to 30 times as many states as the one before it.
const DEPTHS: [(u8, u8); 4] = [(1, 0), (1, 1), (2, 1), (3, 1)];

/// A search for each pair of these features, with its name. Each adds its pair to three servers
/// with the default rules and one entry.
fn pairs(features: &[Feature]) -> Vec<(String, Plan)> {
    let mut pairs = Vec::new();
    for (at, (first, add_first)) in features.iter().enumerate() {
        for (second, add_second) in &features[at + 1..] {
            let mut plan = Plan::new(Limits::SMALL);
            plan.start = Start::FirstEntry;
            add_first(&mut plan);
            add_second(&mut plan);
            pairs.push((format!("{first} + {second}"), plan));
        }
    }
    pairs
}

/// Searches every pair, and goes on to the next depth after a search of fewer than `small` states.
/// A search stops at `most` states. Returns the pairs that have no complete search.
fn search(pairs: Vec<(String, Plan)>, small: usize, most: usize) -> Vec<String> {
    let mut unfinished = Vec::new();
    println!("| pair | complete: elections, commands | states | incomplete |\n|---|---|---|---|");
    for (name, mut plan) in pairs {
        if plan.loses_disks() && !plan.rules.recovery {
            println!("| {name} | excluded: without recovery, every disk is trusted | | |");
            continue;
        }
        let (mut complete, mut incomplete) = (None, String::new());
        for (elections, commands) in DEPTHS {
            plan.limits = Limits { elections, commands, states: most, ..plan.limits };
            match plan.explore(&mut |_| {}).unwrap_or_else(|error| panic!("{name}: {error}")) {
                Outcome::Violation { problem, trace, .. } => {
                    panic!("{problem}\n{name}: {plan}\n{trace}")
                }
                Outcome::Incomplete { .. } => {
                    incomplete = format!("{elections}, {commands}: stopped at {most} states");
                    break;
                }
                Outcome::Complete { progress: Progress { states, .. } } => {
                    complete = Some(format!("{elections}, {commands} | {states}"));
                    if states >= small {
                        break;
                    }
                }
            }
        }
        println!("| {name} | {} | {incomplete} |", complete.as_deref().unwrap_or("none | "));
        unfinished.extend(complete.is_none().then_some(name));
    }
    unfinished
}

/// An incomplete search still visits all the shortest runs. The next test completes it.
#[test]
fn no_pair_of_features_is_unsafe_in_a_short_run() {
    let unfinished = search(pairs(&features()), 1_000, 30_000);
    println!("INCOMPLETE, and left to the endurance test: {unfinished:?}");
}

#[test]
#[ignore = "endurance"]
fn every_pair_of_features_is_safe() {
    let unfinished = search(pairs(&features()), 32_000, 2_000_000);
    assert!(unfinished.is_empty(), "not even the first search is complete for {unfinished:?}");
}

/// Recovery has had the most faults, so a lost disk also meets every pair of the other features.
#[test]
#[ignore = "endurance"]
fn a_lost_disk_is_safe_with_every_pair_of_features() {
    let features = features();
    let ((name, lose_disk), others) = features.split_first().expect("a lost disk comes first");
    let mut triples = pairs(others);
    for (pair, plan) in &mut triples {
        *pair = format!("{name} + {pair}");
        lose_disk(plan);
    }
    println!("INCOMPLETE: {:?}", search(triples, 10_000, 200_000));
}

/// The exclusions leave out real faults. If this fails, recovery has one limitation less.
#[test]
fn a_search_that_includes_a_limitation_finds_it() {
    let cases = [
        (Limitation::BlankMajority, Start::New, "recovery"),
        (Limitation::OutdatedEvidence, Start::Elected, "leader completeness"),
    ];
    for (limitation, start, property) in cases {
        let mut plan = Plan::new(Limits { heartbeats: 1, ..Limits::SMALL });
        (plan.start, plan.lost_disks, plan.includes) = (start, 1, Some(limitation));
        let Ok(Outcome::Violation { problem, .. }) = plan.explore(&mut |_| {}) else {
            panic!("{limitation} does no harm");
        };
        assert!(problem.starts_with(property), "{limitation}: {problem}");
    }
}
