//! The run behind `make play`: Raft servers that keep a list of numbers, and a client that adds 1,
//! 2, 3, …, each at its own time. The user may place further numbers. The test expects nothing of
//! the cluster, so every fault is welcome. The invariants are checked as in every run.
//!
//! A later change of the schedule must not change the past. So the number of tasks and clients at the
//! start does not depend on the schedule, and neither do the times of the numbers.

use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::Arc;
use std::time::Duration;

use labrpc::{Method, Service};
use labrt::events::raft::{Role, State, What};
use labrt::events::{self, Operation};
use labrt::events::{Event, Record, Sink};
use labrt::{Condvar, Mutex};
use raft::{ApplyMsg, Options, Raft};
use tester::Backend;
use tester::nemesis::{self, Limits, Nemesis, Placed, Schedule};
use tester::{
    Client, Cluster, ClusterOptions, GROUP_0, Hosted, ServerName, ServerSetup, hosted, lab_test,
};

use crate::harness::ms;

/// Adds a number to the list, and waits until it is committed.
enum Add {}

impl Method for Add {
    const SERVICE: &'static str = "List";
    const METHOD: &'static str = "Add";
    type Args = u64;
    /// The position in the list, or the reason why the number may not be there.
    type Reply = Result<u64, String>;
}

/// The time that a client waits for one server. The server gives up a little earlier, and says why.
const CALL_TIMEOUT: Duration = ms(400);

/// The beginning of the message of a `todo!`.
const UNWRITTEN: &str = "not yet implemented";

#[test]
fn play() {
    lab_test!(|| follow(&nemesis::schedule(&Limits::default())));
}

/// Runs the cluster and its clients under this schedule.
fn follow(schedule: &Schedule) {
    tester::describe_commands::<u64>();
    let n = schedule.servers;
    let rafts: Arc<Mutex<Vec<Option<Raft>>>> = Arc::new(Mutex::new(vec![None; n]));
    let started = Arc::clone(&rafts);
    let options = ClusterOptions::new(n).tuning(schedule.tuning());
    let cluster = Cluster::new(options, move |setup| {
        let (me, raft, parts) = start(setup);
        started.lock()[me] = Some(raft);
        parts
    });
    cluster.begin("play");
    let group = cluster.group(0);
    // A Raft may hold its lock while its disk hangs.
    let leads = move |&i: &usize| {
        let raft = rafts.lock()[i].clone().filter(|_| group.is_responsive(i));
        raft.is_some_and(|raft| raft.state().is_leader())
    };
    let leader = move || (0..n).find(&leads);
    let nemesis = Nemesis::start_within(&cluster, GROUP_0, schedule, None, leader);
    let clients = [write, add_placed].map(|run| {
        let (client, schedule) = (cluster.make_client(), schedule.clone());
        tester::spawn(move || run(&client, &schedule))
    });
    nemesis.finish();
    clients.into_iter().for_each(|client| client.join().expect("it ends with the schedule"));
    cluster.end();
}

/// Starts a server: its Raft, and the list of what Raft has committed.
fn start(setup: ServerSetup) -> (usize, Raft, Vec<Box<dyn Hosted>>) {
    let ServerSetup { peers, me, persister, tuning, checks, .. } = setup;
    let (raft, committed) = Raft::start(Options { peers, me, persister, tuning })
        .unwrap_or_else(|error| panic!("server {me}: {error}"));
    checks.watch(&raft);
    let list: Arc<(Mutex<Vec<u64>>, Condvar)> = Arc::default();
    let (adding, asked) = (Arc::clone(&list), raft.clone());
    labrt::spawn_named("list", move || {
        for message in &committed {
            if let ApplyMsg::Command { index, command, .. } = message {
                checks.applied(index.get(), &command);
                list.0.lock().push(labgob::decode(&command).expect("only numbers are added"));
                list.1.notify_all();
            }
        }
    });
    let service = Service::new(Add::SERVICE).method::<Add>(move |number| {
        let index = propose(&asked, number)?;
        let (mut list, deadline) = (adding.0.lock(), labrt::now() + CALL_TIMEOUT - ms(50));
        while (list.len() as u64) < index {
            if adding.1.wait_until(&mut list, deadline) {
                return Err(format!("entry {index} is not committed"));
            }
        }
        match list[index as usize - 1] {
            found if found == number => Ok(index),
            other => Err(format!("entry {index} is {other} now")),
        }
    });
    let killed = raft.clone();
    let parts = vec![hosted([service, raft.service()], move || killed.kill())];
    (me, raft, parts)
}

/// The index of the new entry. In a Raft that is not complete, this may be a `todo!`, which must not
/// end the run: elections can be watched before there is a log.
fn propose(raft: &Raft, number: u64) -> Result<u64, String> {
    let command = labgob::encode(&number).expect("a number can be encoded");
    match catch_unwind(AssertUnwindSafe(|| raft.propose(command))) {
        Ok(Ok(proposed)) => Ok(proposed.index.get()),
        Ok(Err(error)) => Err(error.to_string()),
        Err(panic) => {
            let text = panic.downcast_ref::<&str>().map(|text| (*text).to_owned());
            match text.or_else(|| panic.downcast_ref::<String>().cloned()) {
                Some(text) if text.starts_with(UNWRITTEN) => Err(text),
                _ => resume_unwind(panic),
            }
        }
    }
}

/// Adds 1, 2, 3, … until the schedule ends. If a number is late, those whose time has passed are left
/// out.
fn write(client: &Client, schedule: &Schedule) {
    let start = labrt::now();
    let end = start + schedule.duration();
    let mut server = 0;
    for number in 1..=schedule.operations {
        let at = start + schedule.duration().mul_f64(number as f64 / schedule.operations as f64);
        if at < labrt::now() {
            continue;
        }
        labrt::sleep_until(at);
        record(client, 0, number, || {
            loop {
                match ask(client, server, number) {
                    Err(why) if labrt::now() < end && !why.starts_with(UNWRITTEN) => {
                        server = (server + 1) % schedule.servers;
                        labrt::sleep(ms(20));
                    }
                    answer => return answer,
                }
            }
        });
    }
}

/// Adds the numbers that the user has placed, each at one server.
fn add_placed(client: &Client, schedule: &Schedule) {
    let (start, mut placed) = (labrt::now(), schedule.placed.clone());
    placed.sort_by_key(|it| it.at_ms);
    let add = |(it, clerk): (Placed, i64)| {
        labrt::sleep_until(start + ms(it.at_ms));
        let (client, number) = (client.clone(), it.value.unwrap_or_default());
        tester::spawn(move || record(&client, clerk, number, || ask(&client, it.server, number)))
    };
    let asked: Vec<_> = placed.into_iter().zip(1..).map(add).collect();
    asked.into_iter().for_each(|it| it.join().expect("a server answers, or patience ends"));
}

/// Asks one server to add the number.
fn ask(client: &Client, server: usize, number: u64) -> Result<u64, String> {
    let answer =
        client.end_to(ServerName::new(0, server)).call_within::<Add>(CALL_TIMEOUT, &number);
    answer.unwrap_or_else(|error| Err(error.to_string()))
}

/// Shows an operation on the page. `clerk` is the number of its client in the history.
fn record(client: &Client, clerk: i64, number: u64, add: impl FnOnce() -> Result<u64, String>) {
    events::emit(|| Operation::Clerk { clerk, node: format!("client-{}", client.number()) });
    events::emit(|| Operation::Called { clerk, request: format!("add {number}") });
    let answer = add().map_or_else(|why| why, |index| format!("entry {index}"));
    events::emit(|| Operation::Returned { clerk, answer });
}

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
    let states = states_of(include_str!("scenes/1-lose-an-election.json"));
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
    let states = states_of(include_str!("scenes/2-figure-8.json"));
    let (then, later) = (at(&states, 2900), at(&states, 4900));
    assert_eq!((then[0].role, then[0].term), (Role::Leader, 3));
    let copies = then.iter().filter(|it| (it.last.index, it.last.term) == (2, 1));
    assert_eq!((copies.count(), then.iter().map(|it| it.commit).max()), (4, Some(1)));
    assert_eq!(later[4].role, Role::Leader);
    assert!(later.iter().all(|it| (it.last.index, it.last.term) == (2, 2)), "{later:?}");
}
