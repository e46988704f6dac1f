//! The run behind `make play`: Raft servers that keep a list of numbers, and a client that adds 1,
//! 2, 3, …, each at its own time. The user may schedule further numbers. The test does not require
//! any progress, so any fault is allowed. The invariants are checked as in every run.
//!
//! The *schedule* lists the faults and the user's numbers with their times, and the *nemesis* is
//! the task that injects those faults. The user edits the schedule on a page that shows the run.
//!
//! Editing the schedule at some point in time must not change the run before that point. So the
//! number of tasks and clients at the start does not depend on the schedule, and neither do the
//! times of the numbers.

mod scenes;

use std::any::Any;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::Arc;
use std::time::Duration;

use labrpc::{Method, Service};
use labrt::events::{self, Operation};
use labrt::{Condvar, Mutex};
use raft::{ApplyMsg, Options, Raft};
use tester::nemesis::{self, Limits, Nemesis, Schedule};
use tester::parts::Hosted;
use tester::{
    Client, Cluster, ClusterOptions, GROUP_0, Group, ServerName, ServerSetup, hosted, lab_test,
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
const TODO_MESSAGE: &str = "not yet implemented";

/// The page's number for the client that adds 1, 2, 3, …. The user's operations get the next ones.
const COUNTING_CLERK: i64 = 0;

/// The latest Raft of each server, or `None` before its first start.
type Rafts = Mutex<Vec<Option<Raft>>>;

/// The numbers that a server has applied, in the order of the log.
#[derive(Default)]
struct List {
    numbers: Mutex<Vec<u64>>,
    /// Notified whenever a number is appended.
    grown: Condvar,
}

impl List {
    fn append(&self, number: u64) {
        self.numbers.lock().push(number);
        self.grown.notify_all();
    }

    fn snapshot(&self) -> Vec<u8> {
        labgob::encode(&*self.numbers.lock()).expect("numbers can be encoded")
    }

    fn restore(&self, snapshot: &[u8]) {
        *self.numbers.lock() = labgob::decode(snapshot).expect("a snapshot is a list of numbers");
        self.grown.notify_all();
    }

    /// Waits until `index` is applied, and returns it if that entry is `number`.
    fn wait_for(&self, index: u64, number: u64) -> Result<u64, String> {
        let mut numbers = self.numbers.lock();
        let deadline = labrt::now() + CALL_TIMEOUT - ms(50);
        while (numbers.len() as u64) < index {
            let timed_out = self.grown.wait_until(&mut numbers, deadline);
            if timed_out {
                return Err(format!("entry {index} is not committed"));
            }
        }

        match numbers[index as usize - 1] {
            found if found == number => Ok(index),
            other => Err(format!("entry {index} is {other} now")),
        }
    }
}

/// `make play` runs this test with the schedule that the user has edited.
#[test]
fn play() {
    lab_test!(|| play_schedule(&nemesis::schedule(&Limits::default())));
}

/// Runs the cluster and its clients under this schedule.
fn play_schedule(schedule: &Schedule) {
    tester::timeline::describe_commands::<u64>();
    let servers = schedule.servers;
    let rafts: Arc<Rafts> = Arc::new(Mutex::new(vec![None; servers]));
    let started = Arc::clone(&rafts);
    let options = ClusterOptions::new(servers).tuning(schedule.tuning());
    let max_raft_state = schedule.max_raft_state;
    let cluster = Cluster::new(options, move |setup| {
        let me = setup.me;
        let (raft, parts) = start_server(setup, max_raft_state);
        started.lock()[me] = Some(raft);
        parts
    });
    cluster.begin("play");

    let group = cluster.group(0);
    let find_leader = move || (0..servers).find(|&server| is_leader(&rafts, &group, server));
    let no_budgets = None; // clients may have to wait for any length of time
    let nemesis = Nemesis::start_within(&cluster, GROUP_0, schedule, no_budgets, find_leader);

    let clients = [add_counting, add_scheduled].map(|run| {
        let client = cluster.make_client();
        let schedule = schedule.clone();
        tester::spawn(move || run(&client, &schedule))
    });
    nemesis.finish();
    for client in clients {
        client.join().expect("it ends with the schedule");
    }
    cluster.end();
}

/// Whether a server claims to lead. Only responsive servers are asked, because a Raft may hold its
/// lock while its disk hangs.
fn is_leader(rafts: &Rafts, group: &Group, server: usize) -> bool {
    let raft = rafts.lock()[server].clone().filter(|_| group.is_responsive(server));
    raft.is_some_and(|raft| raft.state().is_leader())
}

/// Starts a server: its Raft, and the list of what Raft has committed. It takes a snapshot whenever
/// its Raft state has reached `max_raft_state` bytes.
fn start_server(setup: ServerSetup, max_raft_state: Option<usize>) -> (Raft, Vec<Box<dyn Hosted>>) {
    let ServerSetup { peers, me, persister, tuning, checks, .. } = setup;
    let disk = persister.clone();
    let (raft, committed) = Raft::start(Options { peers, me, persister, tuning })
        .unwrap_or_else(|error| panic!("server {me}: {error}"));
    checks.watch(&raft);

    let list = Arc::new(List::default());
    let applier_list = Arc::clone(&list);
    let applier_raft = raft.clone();
    labrt::spawn_named("list", move || {
        for message in &committed {
            match message {
                ApplyMsg::Command { index, command, .. } => {
                    checks.applied(index.get(), &command);
                    applier_list.append(labgob::decode(&command).expect("only numbers are added"));
                    if max_raft_state.is_some_and(|limit| disk.raft_state_size() >= limit) {
                        applier_raft.snapshot(index, applier_list.snapshot());
                    }
                }
                ApplyMsg::Snapshot { index, data, .. } => {
                    checks.applied_snapshot(index.get());
                    applier_list.restore(&data);
                }
            }
        }
    });

    let service = Service::new(Add::SERVICE).method::<Add>({
        let raft = raft.clone();
        move |number| list.wait_for(propose(&raft, number)?, number)
    });
    let server = hosted([service, raft.service()], {
        let raft = raft.clone();
        move || raft.kill()
    });
    (raft, vec![server])
}

/// Proposes a command, and returns its index. If `propose` is still a `todo!`, that becomes an
/// error instead of ending the run, so that a student can watch elections before writing 3B.
fn propose(raft: &Raft, number: u64) -> Result<u64, String> {
    let command = labgob::encode(&number).expect("a number can be encoded");
    match catch_unwind(AssertUnwindSafe(|| raft.propose(command))) {
        Ok(Ok(proposed)) => Ok(proposed.index.get()),
        Ok(Err(error)) => Err(error.to_string()),
        Err(panic) => match panic_message(panic.as_ref()) {
            Some(message) if message.starts_with(TODO_MESSAGE) => Err(message.to_owned()),
            _ => resume_unwind(panic),
        },
    }
}

/// The message of a panic, whose payload is a `&str` for a literal and otherwise a `String`.
fn panic_message(payload: &(dyn Any + Send)) -> Option<&str> {
    let literal = payload.downcast_ref::<&str>().copied();
    literal.or_else(|| payload.downcast_ref::<String>().map(String::as_str))
}

/// Adds 1, 2, 3, … until the schedule ends. If adding one number takes long, the numbers whose time
/// has passed meanwhile are skipped.
fn add_counting(client: &Client, schedule: &Schedule) {
    let start = labrt::now();
    let end = start + schedule.duration();
    let mut server = 0;
    for number in 1..=schedule.operations {
        let due = start + schedule.duration().mul_f64(number as f64 / schedule.operations as f64);
        if due < labrt::now() {
            continue;
        }
        labrt::sleep_until(due);

        // Try one server after the other, until one commits the number.
        record_operation(client, COUNTING_CLERK, number, || {
            loop {
                match add_at_server(client, server, number) {
                    Err(reason) if labrt::now() < end && !reason.starts_with(TODO_MESSAGE) => {
                        server = (server + 1) % schedule.servers;
                        labrt::sleep(ms(20));
                    }
                    answer => return answer,
                }
            }
        });
    }
}

/// Adds the numbers that the user has scheduled, each at its chosen time and server.
fn add_scheduled(client: &Client, schedule: &Schedule) {
    let start = labrt::now();
    let mut placed = schedule.placed.clone();
    placed.sort_by_key(|operation| operation.at_ms);

    // Each number gets a task of its own, so that a slow one does not delay the next.
    let mut tasks = Vec::new();
    for (operation, clerk) in placed.into_iter().zip(COUNTING_CLERK + 1..) {
        labrt::sleep_until(start + ms(operation.at_ms));
        let client = client.clone();
        let number = operation.value.unwrap_or_default();
        tasks.push(tester::spawn(move || {
            record_operation(&client, clerk, number, || {
                add_at_server(&client, operation.server, number)
            })
        }));
    }
    for task in tasks {
        task.join().expect("a server answers, or patience ends");
    }
}

/// Asks one server to add the number.
fn add_at_server(client: &Client, server: usize, number: u64) -> Result<u64, String> {
    let answer =
        client.end_to(ServerName::new(0, server)).call_within::<Add>(CALL_TIMEOUT, &number);
    answer.unwrap_or_else(|error| Err(error.to_string()))
}

/// Shows an operation on the page. `clerk` is the number of its client in the history.
fn record_operation(
    client: &Client,
    clerk: i64,
    number: u64,
    add: impl FnOnce() -> Result<u64, String>,
) {
    events::emit(|| Operation::Clerk { clerk, node: format!("client-{}", client.number()) });
    events::emit(|| Operation::Called { clerk, request: format!("add {number}") });
    let answer = add().map_or_else(|reason| reason, |index| format!("entry {index}"));
    events::emit(|| Operation::Returned { clerk, answer });
}
