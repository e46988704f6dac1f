//! The scenario of every progress test. It has three phases:
//!
//! 1. **Warm-up.** The servers start, some of them late, and clients fill the state.
//! 2. **Full load.** One event, the *upset*, disturbs the group: a failover, for example. Once the
//!    group has had time to recover, its throughput is measured.
//! 3. **Calm.** The load falls. Now every call must be answered, and every server must catch up.
//!
//! Throughout, the test framework's *nemesis* injects the crashes, and its *oracle* fails the run
//! if the log stalls too long. A load is given as a multiple of the *capacity*, the most calls
//! per second that the environment's hardware allows.

use std::sync::Arc;
use std::time::Duration;

use labrt::{Instant, now, sleep, sleep_until};
use tester::nemesis::{Nemesis, Schedule};

use crate::TIME_LIMIT;
use crate::draw::MAX_START_DELAY;
use crate::environment::{Environment, SECOND, Upset};
use crate::filling::{Filling, fill_state};
use crate::group::{Group, LOADED_GROUP};
use crate::load::{Clients, Load};
use crate::services::Service;
use crate::time_bounds::{backlog_time, budgets, catch_up_time, move_time, recovery_time};
use crate::workload::Request;

/// The load in the calm phase, as a share of the capacity.
const CALM_LOAD: f64 = 0.2;

/// Up to this load, a service must reach [`MIN_SHARE_AT_LIGHT_LOAD`].
const LIGHT_LOAD: f64 = 0.5;
const MIN_SHARE_AT_LIGHT_LOAD: f64 = 0.9;

/// On average, a follower must be sent each entry less often than this.
const MAX_COPIES_PER_ENTRY: f64 = 1.5;

const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The times up to the upset. They are fixed at the start, because the nemesis must know them.
struct Timetable {
    began: Instant,
    /// The time for all servers to start, and for an election, which takes a few commits.
    startup_time: Duration,
    filled_at: Instant,
    upset_at: Instant,
}

impl Timetable {
    fn starting_now(environment: &Environment) -> Timetable {
        let began = now();
        let startup_time = MAX_START_DELAY + 3 * environment.commit_time();
        let filled_at = began + startup_time + Filling::plan(environment).duration;

        // The full load gets some time to fill the queues before the upset.
        let upset_at = filled_at + 2 * environment.timeout;
        Timetable { began, startup_time, filled_at, upset_at }
    }
}

/// How a service has done under the full load.
struct Performance {
    /// The share of its time bound that a return or a move has taken. `None` for other upsets.
    bound_used: Option<f64>,
    /// The throughput, as a share of the capacity in an overload, or else of the offered load.
    served_share: f64,
}

/// Takes the service `S` through all phases.
pub(crate) fn run<S: Service>(environment: Environment) {
    if !tester::verdicts::simulator_can("measure the capacity of a service") {
        return;
    }
    let environment = &environment;
    let load = Load::new(Group::<S>::start(environment.clone(), TIME_LIMIT));
    load.group.cluster.begin(&format!("Test: {environment}"));
    S::prepare(&load.group);

    let Timetable { began, startup_time, filled_at, upset_at } =
        Timetable::starting_now(environment);
    let nemesis = start_nemesis(&load, &environment.schedule(upset_at - began));
    let steady_writer = start_steady_writer(&load);

    sleep(startup_time);
    fill_state(&load, filled_at);
    let performance = run_full_load(&load, upset_at);
    let calm_at = run_calm(&load, nemesis, steady_writer);

    report_and_check(&load, performance, calm_at);
    load.group.end();
}

/// Raises the load, goes through the upset, and measures the throughput after it.
fn run_full_load<S: Service>(load: &Arc<Load<S>>, upset_at: Instant) -> Performance {
    let environment = &load.group.environment;
    let full_rate = environment.load * environment.capacity();
    let clients = load.start_clients(environment.clients, full_rate, Environment::draw_request);
    sleep_until(upset_at);

    let bound_used = go_through_upset(load);
    let served_share = measure_and_stop(load, clients);
    Performance { bound_used, served_share }
}

/// Runs a light load until all servers have caught up, and then stops all clients. Returns the time
/// by which the backlog should have drained, so that every later call must have been answered.
fn run_calm<S: Service>(load: &Arc<Load<S>>, nemesis: Nemesis, steady_writer: Clients) -> Instant {
    let environment = &load.group.environment;
    let calm_at = now() + environment.timeout + environment.highest_cost();
    let calm_clients = start_calm_clients(load);
    sleep_until(calm_at + 2 * environment.timeout);

    nemesis.finish();
    let bound = catch_up_time(environment, CALM_LOAD);
    wait_within(bound, "a server is still behind", environment, || load.group.probe_all_keep_up());

    for clients in [steady_writer, calm_clients] {
        clients.stop_at(now());
        clients.join();
    }
    calm_at
}

/// Starts injecting the faults of `schedule`, with the oracle watching.
fn start_nemesis<S: Service>(load: &Arc<Load<S>>, schedule: &Schedule) -> Nemesis {
    let find_leader = {
        let load = Arc::clone(load);
        move || load.group.leader().map(|(server, _)| server)
    };
    let budgets = Some(budgets(&load.group.environment, schedule));
    Nemesis::start_within(&load.group.cluster, LOADED_GROUP, schedule, budgets, find_leader)
}

/// Starts one client that always writes, so that the oracle has something to wait for.
fn start_steady_writer<S: Service>(load: &Arc<Load<S>>) -> Clients {
    const WRITES_PER_SECOND: f64 = 2.0;
    const VALUE_BYTES: usize = 8;

    load.expect_next_answer();
    load.start_clients(1, WRITES_PER_SECOND, |_| Request::write(VALUE_BYTES))
}

/// Causes the upset, unless it is a crash by the nemesis, and waits until the group should have
/// recovered. Returns [`Performance::bound_used`].
fn go_through_upset<S: Service>(load: &Arc<Load<S>>) -> Option<f64> {
    let environment = &load.group.environment;
    match environment.upset {
        Upset::Burst(callers) => {
            start_burst(load, callers);
            sleep(recovery_time(environment));
            None
        }
        Upset::Failover(_) => {
            sleep(recovery_time(environment));
            if environment.awaits_backlog {
                wait_for_backlog(load);
            }
            None
        }
        Upset::Return(downtime) => {
            sleep(downtime);
            let bound = catch_up_time(environment, environment.load);
            let has_caught_up = || load.group.probe_all_keep_up();
            Some(wait_within(bound, "the server is still behind", environment, has_caught_up))
        }
        Upset::Join | Upset::Leave => Some(move_shards(load)),
    }
}

/// Waits until a new request has passed through the log, and so through all that was ahead of it. A
/// leader that has just restarted, for example, must first execute its whole log again.
fn wait_for_backlog<S: Service>(load: &Load<S>) {
    let environment = &load.group.environment;
    let began = now();
    wait_within(backlog_time(environment), "the new leader is still behind", environment, || {
        sleep(POLL_INTERVAL);
        load.has_progressed_since(began)
    });
}

/// Lets each of the `callers` begin one call within a hundredth of a second.
fn start_burst<S: Service>(load: &Arc<Load<S>>, callers: usize) {
    let calls_per_second = 100.0 * callers.max(1) as f64;
    let clients = load.start_clients(callers, calls_per_second, Environment::draw_request);
    clients.stop_at(now() + SECOND / 100);
}

/// Carries out a join or a leave. Returns the share of its time bound that this took.
fn move_shards<S: Service>(load: &Arc<Load<S>>) -> f64 {
    let environment = &load.group.environment;
    let change = tester::spawn({
        let load = Arc::clone(load);
        move || S::move_shards(&load.group)
    });
    wait_within(move_time(environment), "the move has not ended", environment, || {
        sleep(POLL_INTERVAL);
        change.is_finished()
    })
}

/// Lets `clients` run for one measurement, and returns [`Performance::served_share`].
fn measure_and_stop<S: Service>(load: &Load<S>, clients: Clients) -> f64 {
    let environment = &load.group.environment;
    // A measurement must span several commits, and many of the heaviest requests.
    let heavy_requests_time = environment.measured_requests * environment.heaviest_demand();
    let measured = now()..now() + (5 * environment.timeout).max(heavy_requests_time);
    clients.stop_at(measured.end);
    clients.join();

    if environment.is_overloaded() {
        load.utilisation(&measured)
    } else {
        load.answered_share(&measured)
    }
}

/// Starts a load so light that none of its calls may fail.
fn start_calm_clients<S: Service>(load: &Arc<Load<S>>) -> Clients {
    const CLIENTS: usize = 2;
    const MAX_CALLS_PER_SECOND: f64 = 5.0;

    let environment = &load.group.environment;
    let rate = environment.capacity() * environment.load.min(CALM_LOAD);
    load.start_clients(CLIENTS, rate.min(MAX_CALLS_PER_SECOND), Environment::draw_request)
}

/// Prints the figures of a run, and checks its throughput, its calm phase and its resent entries.
fn report_and_check<S: Service>(load: &Load<S>, performance: Performance, calm_at: Instant) {
    let Performance { bound_used, served_share } = performance;
    let environment = &load.group.environment;
    let pause = load.longest_pause();
    let lost = load.lost_since(calm_at);
    let copies = load.group.copies_per_entry();
    let min_share =
        if environment.load > LIGHT_LOAD { environment.min_share } else { MIN_SHARE_AT_LIGHT_LOAD };

    let seed = runner::current().seed().unwrap_or_default();
    println!(
        "seed {seed}: share {served_share:.2}, needs {min_share}, took {:.2} of its bound, \
         pause {:.1} of {:.1} s, lost {lost}, copies {copies:.2}; {environment}",
        bound_used.unwrap_or_default(),
        pause.as_secs_f64(),
        recovery_time(environment).as_secs_f64(),
    );

    assert!(
        served_share >= min_share,
        "the service does {served_share:.2} of what it could do, but must do {min_share}"
    );
    assert!(lost == 0, "{lost} calls got no answer after the load had fallen");
    assert!(copies < MAX_COPIES_PER_ENTRY, "the followers were sent each entry {copies:.1} times");
}

/// Repeats `probe`, which must take some time itself, until it succeeds. Returns the share of
/// `bound` that this took, or fails the test with `complaint`.
fn wait_within(
    bound: Duration,
    complaint: &str,
    environment: &Environment,
    probe: impl Fn() -> bool,
) -> f64 {
    let began = now();
    while !probe() {
        assert!(began.elapsed() < bound, "{complaint} after {bound:.1?}; {environment}");
    }
    began.elapsed().div_duration_f64(bound)
}
