//! Checks that each scene of the page shows what its text says.

use std::sync::Arc;

use labrt::events::raft::{Role, State, What};
use labrt::events::{self, Event, Record, Sink};
use tester::Backend;
use tester::nemesis::{self, Limits};

use super::follow;

/// The states that the servers show: the time in ms, the server, its state.
#[derive(Default)]
struct States(parking_lot::Mutex<Vec<(u64, u32, State)>>);

impl Sink for States {
    fn record(&self, record: &Record) {
        if let Event::Raft(events::Raft { server, what: What::State { state, .. } }) = record.event
        {
            self.0.lock().push((record.t / 1_000_000, server, state));
        }
    }
}

/// Runs a scene.
fn states_of(scene: &'static str) -> Vec<(u64, u32, State)> {
    let (options, states) = (nemesis::replay(scene), Arc::new(States::default()));
    let sink = Arc::clone(&states);
    let run = tester::run(Backend::Sim, options.seed, &options, move || {
        let _listening = events::listen(Arc::clone(&sink) as _);
        follow(&nemesis::schedule(&Limits::default()));
    });
    assert!(run.verdict.is_pass(), "{}", run.verdict.report());
    std::mem::take(&mut *states.0.lock())
}

/// The state of each server at this time.
fn at(states: &[(u64, u32, State)], ms: u64) -> Vec<State> {
    let before = |server| states.iter().rfind(|(t, it, _)| *it == server && *t <= ms);
    (0..5).map(|server| before(server).map(|it| it.2).unwrap_or_default()).collect()
}

/// The text of the scene: two servers of five run for leader again and again, and do not win.
#[test]
fn scene_lose_an_election() {
    let states = states_of(include_str!("../scenes/1-lose-an-election.json"));
    for server in [3, 4] {
        let runs = |(t, it, state): &(u64, u32, State)| {
            *t <= 3000 && *it == server && state.role != Role::Follower
        };
        assert!(states.iter().any(runs), "S{server} never runs for leader");
    }
    let leaders = states.iter().filter(|(_, _, state)| state.role == Role::Leader);
    assert!(leaders.clone().all(|(_, server, _)| *server < 3) && leaders.count() > 0);
}

/// The text of the scene: entry 2 of T1 is on four servers and not committed, and is replaced later.
#[test]
fn scene_figure_8() {
    let states = states_of(include_str!("../scenes/2-figure-8.json"));
    let (then, later) = (at(&states, 2900), at(&states, 4900));
    assert_eq!((then[0].role, then[0].term), (Role::Leader, 3));
    let copies = then.iter().filter(|it| (it.last.index, it.last.term) == (2, 1));
    assert_eq!((copies.count(), then.iter().map(|it| it.commit).max()), (4, Some(1)));
    assert_eq!(later[4].role, Role::Leader);
    assert!(later.iter().all(|it| (it.last.index, it.last.term) == (2, 2)), "{later:?}");
}
