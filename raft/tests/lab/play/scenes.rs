//! A scene is a prepared schedule of faults for `make play`, with a text that says what to watch
//! for. These tests check that a scene shows what its text says, also after the changes that the
//! text proposes.

use std::sync::Arc;

use labrt::events::raft::{Role, State, What};
use labrt::events::{self, Event, Record, Sink};
use tester::nemesis::{self, Limits};
use tester::verdicts::Backend;

use super::play_schedule;

/// A state that a server has reported.
struct StateChange {
    at_ms: u64,
    server: u32,
    state: State,
}

/// Collects the state changes of a run from its events.
#[derive(Default)]
struct Recorder {
    changes: parking_lot::Mutex<Vec<StateChange>>,
}

impl Sink for Recorder {
    fn record(&self, record: &Record) {
        if let Event::Raft(events::Raft { server, what: What::State { state, .. } }) = record.event
        {
            let at_ms = record.t / 1_000_000; // from nanoseconds
            self.changes.lock().push(StateChange { at_ms, server, state });
        }
    }
}

/// Runs a scene, given as JSON, and returns its state changes in order.
fn run_scene(scene: &str) -> Vec<StateChange> {
    let options = nemesis::replay(scene);
    let recorder = Arc::new(Recorder::default());
    let sink = Arc::clone(&recorder);
    let run = tester::verdicts::run(Backend::Sim, options.seed, &options, move || {
        let _listening = events::listen(Arc::clone(&sink) as _);
        play_schedule(&nemesis::schedule(&Limits::default()));
    });
    assert!(run.verdict.is_pass(), "{}", run.verdict.report());
    std::mem::take(&mut *recorder.changes.lock())
}

/// The states of the first five servers at this time.
fn states_at(changes: &[StateChange], at_ms: u64) -> Vec<State> {
    let state_of = |server| {
        let latest =
            changes.iter().rfind(|change| change.server == server && change.at_ms <= at_ms);
        latest.map(|change| change.state).unwrap_or_default()
    };
    (0..5).map(state_of).collect()
}

/// A scene of 5 s, in which servers 3 and 4 are cut off for 2 s.
const LOST_ELECTION: &str = include_str!("../scenes/1-lose-an-election.json");

// These values follow from the scene's file.
const FAULT_BEGINS_MS: u64 = 1500;
const JUST_BEFORE_END_MS: u64 = 4990;
const MINORITY: [u32; 2] = [3, 4];

/// The text of the scene: two servers of five start one election after another, and win none. When
/// they return, their term deposes the leader. A longer fault or a sixth server changes nothing.
#[test]
fn scene_lose_an_election() {
    let changed = |old, new| {
        assert!(LOST_ELECTION.contains(old), "{old}");
        LOST_ELECTION.replace(old, new)
    };
    let longer = changed(r#""lasts_ms": 2000"#, r#""lasts_ms": 2500"#);
    let larger = changed(r#""servers": 5"#, r#""servers": 6"#);

    check_minority_loses(LOST_ELECTION, 2000);
    check_minority_loses(&longer, 2500);
    check_minority_loses(&larger, 2000);
}

/// Runs a variant of [`LOST_ELECTION`] whose fault lasts for `fault_ms`.
fn check_minority_loses(scene: &str, fault_ms: u64) {
    let changes = run_scene(scene);

    // By the end of the fault, the minority is several terms ahead.
    let before = states_at(&changes, FAULT_BEGINS_MS + fault_ms - 1);
    let majority_term = before[0].term; // server 0 is in the majority
    let minority_terms = MINORITY.map(|server| before[server as usize].term);
    assert!(minority_terms.iter().all(|&term| term > majority_term + 1), "{before:?}");

    // It never leads, but its term forces a new election.
    let leaders: Vec<&StateChange> = changes
        .iter()
        .filter(|change| change.at_ms > FAULT_BEGINS_MS && change.state.role == Role::Leader)
        .collect();
    assert!(leaders.iter().all(|leader| !MINORITY.contains(&leader.server)), "{scene}");
    assert!(leaders.last().is_some_and(|leader| leader.state.term > minority_terms[0]), "{scene}");

    let after = states_at(&changes, JUST_BEFORE_END_MS);
    assert!(after.iter().all(|state| state.term == after[0].term), "{after:?}");
}

/// Without the field `rules`, pre-vote keeps the minority in its term.
#[test]
fn a_schedule_selects_the_rules() {
    let uses_pre_vote =
        |scene: &str| run_scene(scene).iter().any(|change| change.state.role == Role::PreCandidate);
    assert!(!uses_pre_vote(LOST_ELECTION));

    // This is false with LAB_RULES=paper.
    let is_on_by_default = tester::ClusterOptions::new(1).tuning.rules.pre_vote;
    assert_eq!(uses_pre_vote(&LOST_ELECTION.replace(r#""rules": "paper","#, "")), is_on_by_default);

    let misspelt = nemesis::Schedule::from_json(&LOST_ELECTION.replace("paper", "papers"));
    assert!(misspelt.unwrap_err().to_string().contains("expected `paper`"));
}
