//! The run behind `cargo lab play --lab 4`: servers of the versioned service, and a client that
//! writes and reads the key `x`. The user may place further operations, each at one server. The
//! test expects only that the answers do not contradict each other.

use std::sync::Arc;
use std::time::Duration;

use kvapi::Version;
use labrt::events::{self, Event, Operation, Record, Sink};
use tester::Backend;
use tester::kv::{KvHarness, TestClerk};
use tester::nemesis::{self, Limits, Nemesis, Placed, Schedule};
use tester::{GROUP_0, lab_test};

use crate::harness::Servers;
use crate::nemesis::leader_of;

const KEY: &str = "x";

#[test]
fn play() {
    lab_test!(follow);
}

/// Runs the cluster and its clients under the schedule of the test.
fn follow() {
    let schedule = nemesis::schedule(&Limits::default());
    let servers = Servers { tuning: Some(schedule.tuning()), ..Servers::new(schedule.servers) };
    let (h, running) = servers.set_up_versioned("play", false);
    let leader = leader_of(h.cluster(), &running);
    let nemesis = Nemesis::start_within(h.cluster(), GROUP_0, &schedule, None, leader);
    // As many tasks at the start under each schedule: a later change leaves the past as it is.
    let clients = [write, operate_placed].map(|run| {
        let (h, schedule) = (h.clone(), schedule.clone());
        tester::spawn(move || run(&h, &schedule))
    });
    nemesis.finish();
    clients.into_iter().for_each(KvHarness::join);
    h.cleanup();
}

/// Writes 1, 2, 3, …, each at its own time, and reads after every other write.
fn write(h: &KvHarness, schedule: &Schedule) {
    let (clerk, start) = (h.make_clerk(), labrt::now());
    for number in 1..=schedule.operations {
        let at = start + schedule.duration().mul_f64(number as f64 / schedule.operations as f64);
        if at >= labrt::now() {
            labrt::sleep_until(at);
            put(h, &clerk, number);
        }
    }
}

/// Reads the version of the key, and writes the number.
fn put(h: &KvHarness, clerk: &TestClerk, number: u64) {
    let version = h.get(clerk, KEY).map_or(Version::ZERO, |(_, version)| version);
    let _ = h.put(clerk, KEY, &number.to_string(), version);
}

/// Starts the operations that the user has placed. Each has a client that reaches one server, so it
/// may never return.
fn operate_placed(h: &KvHarness, schedule: &Schedule) {
    let (start, mut placed) = (labrt::now(), schedule.placed.clone());
    placed.sort_by_key(|it| it.at_ms);
    for Placed { at_ms, server, value } in placed {
        labrt::sleep_until(start + Duration::from_millis(at_ms));
        let h = h.clone();
        tester::spawn(move || {
            let clerk = h.make_clerk_to(&[server]);
            match value {
                Some(number) => put(&h, &clerk, number),
                None => drop(h.get(&clerk, KEY)),
            }
        });
    }
}

/// The answers of clerks: the time in ms, the clerk, its answer.
#[derive(Default)]
struct Answers(parking_lot::Mutex<Vec<(u64, i64, String)>>);

impl Sink for Answers {
    fn record(&self, record: &Record) {
        if let Event::Operation(Operation::Returned { clerk, answer }) = &record.event {
            self.0.lock().push((record.t / 1_000_000, *clerk, answer.clone()));
        }
    }
}

/// The text of the scene: S0 keeps the client waiting, while others write at a new leader.
#[test]
fn scene_a_stale_read() {
    let options = nemesis::replay(include_str!("scenes/1-a-stale-read.json"));
    let answers = Arc::new(Answers::default());
    let sink = Arc::clone(&answers);
    let run = tester::run(Backend::Sim, options.seed, &options, move || {
        let _listening = events::listen(Arc::clone(&sink) as _);
        follow();
    });
    assert!(run.verdict.is_pass(), "{}", run.verdict.report());
    let answers = answers.0.lock();
    assert!(answers.iter().all(|(t, clerk, _)| *clerk == 0 || *t >= 3500), "{answers:?}");
    let cut_off = |t: &u64| (2000..3500).contains(t);
    assert!(answers.iter().any(|(t, clerk, answer)| cut_off(t) && *clerk == 0 && answer == "ok"));
}
