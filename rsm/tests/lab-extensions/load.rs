//! A load that rises to ten times the capacity of a service, and falls again. The tests of kvraft,
//! shardkv and kvd use this file too. It checks each kind of clerk in one environment, whereas
//! `cluster/wire/tests/progress` checks rsm in many.
//!
//! [`rise_and_fall`] first measures the capacity in a *closed loop*, where each client waits for a
//! reply before its next call. That cannot overload a service, so it then switches to an *open
//! loop*, where calls start at a fixed rate whether or not earlier ones have been answered.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use labrt::{Instant, Mutex};
use tester::{Group, TestOptions};

/// The limit of the log that the servers must be started with, in bytes.
pub const MAX_RAFT_STATE: usize = 4000;

/// The load of each step, as a multiple of the capacity.
const LOADS: [f64; 5] = [0.5, 1.0, 2.0, 10.0, 0.5];

/// The index of the highest load in [`LOADS`]. The service must recover during the next step.
const PEAK_STEP: usize = 3;

/// How long each load lasts.
const STEP: Duration = Duration::from_secs(10);

/// The time after a change of the load in which answers are not counted.
const SETTLING: Duration = Duration::from_secs(5);

/// The number of clients that keep the service busy while its capacity is measured.
const MEASURING_CLIENTS: usize = 8;

/// The share of the load, or of its capacity if that is less, that a service must answer.
const MIN_ANSWERED: f64 = 0.8;

/// Makes a request that no other call makes, until a deadline. Returns whether it was answered.
pub type Client = Box<dyn FnMut(Instant) -> bool + Send>;

/// The options of such a test. The simulator's pauses are off, because they would cost virtual
/// time, and so change the capacity.
pub fn options() -> TestOptions {
    TestOptions::default().without_pauses().time_limit(Duration::from_mins(5))
}

/// Measures the capacity of the service of `group`, overloads it, and checks what it answers.
/// Callers give up after `timeout`. `new_client` gets a different number each time.
pub fn rise_and_fall(
    name: &str,
    group: &Group,
    timeout: Duration,
    new_client: impl Fn(usize) -> Client,
) {
    if !tester::verdicts::simulator_can("measure the capacity of a service") {
        return;
    }

    let mut clients = (0..).map(new_client);
    let end = labrt::now() + STEP;
    let calls = closed_loop(clients.by_ref().take(MEASURING_CLIENTS), end);
    let capacity = answer_rate(&calls, end - SETTLING, end);

    let summary = open_loop(&mut clients, group, capacity, timeout).summarize(capacity, timeout);
    summary.print(name);
    summary.check();
}

/// A call that has returned, with an answer or at its deadline.
#[derive(Clone, Copy)]
struct Call {
    began: Instant,
    ended: Instant,
    is_answered: bool,
}

fn make_call(client: &mut Client, deadline: Instant) -> Call {
    let began = labrt::now();
    let is_answered = client(deadline);
    Call { began, ended: labrt::now(), is_answered }
}

/// Answers per second between these times.
fn answer_rate(calls: &[Call], from: Instant, to: Instant) -> f64 {
    let answers = calls.iter().filter(|call| call.is_answered && (from..to).contains(&call.ended));
    answers.count() as f64 / (to - from).as_secs_f64()
}

/// Each client makes one call after the other, without a deadline, until `end`.
fn closed_loop(clients: impl Iterator<Item = Client>, end: Instant) -> Vec<Call> {
    let mut tasks = Vec::new();
    for mut client in clients {
        tasks.push(tester::spawn(move || {
            let mut calls = Vec::new();
            while labrt::now() < end {
                calls.push(make_call(&mut client, labrpc::NEVER));
            }
            calls
        }));
    }
    tasks.into_iter().flat_map(|task| task.join().unwrap()).collect()
}

/// The measurements of one pass through [`LOADS`].
struct Measurements {
    calls: Vec<Call>,
    began: Instant,
    /// The end of each step.
    step_ends: Vec<Instant>,
    max_log_bytes: usize,
}

impl Measurements {
    fn summarize(&self, capacity: f64, timeout: Duration) -> Summary {
        let share_of_capacity =
            |&end: &Instant| answer_rate(&self.calls, end - (STEP - SETTLING), end) / capacity;
        let first_step = self.began..self.step_ends[0];
        let after_recovery = self.step_ends[PEAK_STEP] + SETTLING..self.step_ends[PEAK_STEP + 1];
        Summary {
            capacity,
            shares: self.step_ends.iter().map(share_of_capacity).collect(),
            slowest_before: self.slowest_call(first_step, timeout),
            slowest_after: self.slowest_call(after_recovery, timeout),
            log_bytes: self.max_log_bytes,
        }
    }

    /// The duration of the slowest call that began in `period`. An unanswered one took `timeout`.
    fn slowest_call(&self, period: Range<Instant>, timeout: Duration) -> Duration {
        self.calls
            .iter()
            .filter(|call| period.contains(&call.began))
            .map(|call| if call.is_answered { call.ended - call.began } else { timeout })
            .max()
            .expect("every step has calls")
    }
}

/// Starts calls at the fixed rate of each step, whether or not earlier ones have been answered.
/// It takes a new one of the `clients` only if all earlier ones are busy.
fn open_loop(
    clients: &mut impl Iterator<Item = Client>,
    group: &Group,
    capacity: f64,
    timeout: Duration,
) -> Measurements {
    let idle_clients = Arc::new(Mutex::new(Vec::new()));
    let began = labrt::now();
    let mut tasks = Vec::new();
    let mut step_ends = Vec::new();
    let mut max_log_bytes = 0;

    for load in LOADS {
        let end = labrt::now() + STEP;
        while labrt::now() < end {
            let idle_client = idle_clients.lock().pop();
            let mut client =
                idle_client.or_else(|| clients.next()).expect("there is no last client");
            let idle_clients = Arc::clone(&idle_clients);
            tasks.push(tester::spawn(move || {
                let call = make_call(&mut client, labrt::now() + timeout);
                idle_clients.lock().push(client);
                call
            }));

            max_log_bytes = max_log_bytes.max(group.log_size());
            labrt::sleep(Duration::from_secs_f64(1.0 / (load * capacity)));
        }
        step_ends.push(end);
    }

    let calls = tasks.into_iter().map(|task| task.join().unwrap()).collect();
    Measurements { calls, began, step_ends, max_log_bytes }
}

/// How a service has coped with the load.
struct Summary {
    /// The answers per second in the closed loop.
    capacity: f64,
    /// The rate of answers in each step, as a share of the capacity.
    shares: Vec<f64>,
    /// The slowest call of the first step.
    slowest_before: Duration,
    /// The slowest call once the service has had time to recover from the peak.
    slowest_after: Duration,
    /// The largest size of any server's log.
    log_bytes: usize,
}

impl Summary {
    fn print(&self, name: &str) {
        let Summary { capacity, shares, slowest_before, slowest_after, log_bytes } = self;
        println!(
            "overload of {name}: capacity {capacity:.0}/s; at {LOADS:?} times that it answers \
             {shares:.2?}; slowest call {slowest_before:.0?} before, {slowest_after:.0?} from 5 s \
             after; log {log_bytes} bytes"
        );
    }

    /// The service must keep answering, recover soon, and keep its log short.
    fn check(self) {
        let Summary { shares, slowest_after, log_bytes, .. } = self;
        for (load, share) in LOADS.into_iter().zip(shares) {
            assert!(
                share >= MIN_ANSWERED * load.min(1.0),
                "at {load} times its capacity it answers {share:.2}"
            );
        }
        assert!(
            slowest_after < Duration::from_secs(1),
            "5 s after the overload, a call takes {slowest_after:?}"
        );
        assert!(log_bytes <= 2 * MAX_RAFT_STATE, "the log has reached {log_bytes} bytes");
    }
}
