//! One run, from the call of [`run`] to its report.
//!
//! Two OS threads are involved. A new one executes the simulation ([`simulate`]), while the calling
//! thread waits for the result and acts as the [`Watchdog`]. That way, a run ends with a report
//! even if one of its tasks never yields.

use std::io;
use std::panic::{self, AssertUnwindSafe, Location};
use std::sync::Arc;
use std::time::Duration;

use crossbeam_channel::{Receiver, RecvTimeoutError};
use parking_lot::Mutex;

use super::config::Config;
use super::context::{self, Context, NO_RUN, context};
use super::executor::{drive, drive_with_inspection, kill_tasks, run_callback, spawn_task};
use super::failure::{Failure, FailureKind};
use super::foreign::LiveRun;
use super::inspection::takes_looks;
use super::panics::{install_hook, take_panic};
use super::progress::{Culprit, Progress};
use super::stack_budget::PROCESS_BUDGET;
use super::trace::{Divergence, Event};
use super::watchdog::{Verdict, Watchdog};
use super::world::{self, World, with_world};
use super::{coroutine, stacks};
use crate::fine;
use crate::line::Line;
use crate::threads::start_os_thread;

/// The outcome of a run.
#[derive(Debug)]
#[must_use = "a failed run is a value, not a panic"]
pub struct Run<T> {
    pub result: Result<T, Failure>,
    pub report: Report,
}

/// Statistics of a run.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Report {
    pub seed: u64,
    /// Hash of every switch, clock step, random number, and message with its bytes.
    pub trace_hash: u64,
    pub virtual_time: Duration,
    /// The number of times that a task was scheduled.
    pub switches: u64,
    /// How many messages were announced with [`message`](super::message).
    pub messages: u64,
    /// The names of tasks that could not be killed. Their stacks were leaked.
    pub leaked: Vec<String>,
    /// Every event, if [`Config::record`] was set.
    pub events: Vec<Event>,
    /// Whether the run may have called an [inspection callback](super::look_between_steps).
    pub has_looked: bool,
}

/// Runs `body` as the root task of a simulation. Returns when `body` returns or the run fails.
///
/// Tasks that remain when the root task returns are killed. The calling thread only waits, because
/// the simulation has its own OS thread. If a task never yields ([`FailureKind::Runaway`]), that
/// thread cannot be stopped, and is left running.
///
/// Any number of threads may call this at the same time. If their runs together need more stacks
/// than the system allows a process, the later ones wait for the earlier ones, which does not
/// change their course.
///
/// ```
/// use std::time::Duration;
/// use labrt::sim;
///
/// let run = sim::run(sim::Config::new(1), || {
///     labrt::sleep(Duration::from_secs(60));
///     labrt::now().as_nanos()
/// });
/// assert_eq!(run.result.unwrap(), 60_000_000_000);
/// ```
#[track_caller]
pub fn run<T: Send + 'static>(config: Config, body: impl FnOnce() -> T + Send + 'static) -> Run<T> {
    // The value takes a way of its own, so that the simulator need not know its type.
    let returned: Arc<Mutex<Option<T>>> = Arc::default();
    let root = {
        let returned = Arc::clone(&returned);
        move || {
            let value = body();
            *returned.lock() = Some(value);
        }
    };
    let Run { result, report } = run_boxed(&config, Location::caller(), Box::new(root));

    let value = returned.lock().take();
    let result = match (result, value) {
        (Err(failure), _) => Err(failure),
        (Ok(()), Some(value)) => Ok(value),
        (Ok(()), None) => Err(setup_failure(&config, "the root task was lost")),
    };
    Run { result, report }
}

/// Runs `body` twice under `config` and compares the two runs event by event.
///
/// # Errors
/// The first event in which the runs differ. A failed run is not an error here, if it fails in the
/// same way twice.
pub fn check_determinism<T: Send + 'static>(
    config: &Config,
    body: impl Fn() -> T + Clone + Send + 'static,
) -> Result<Report, Divergence> {
    let config = config.clone().record(true);
    let first = run(config.clone(), body.clone()).report;
    let second = run(config.clone(), body).report;
    match Divergence::between(config.seed, &first.events, &second.events) {
        None => Ok(first),
        Some(divergence) => Err(divergence),
    }
}

// ---- on the calling thread ----------------------------------------------------------------------

/// The non-generic part of [`run`], which is compiled only once for all tests.
fn run_boxed(config: &Config, caller: Line, body: Box<dyn FnOnce() + Send>) -> Run<()> {
    if context() != Context::Threads {
        return failed_setup(config, "a simulation cannot be run inside another one");
    }
    install_hook();
    coroutine::report_stack_overflows(world::describe_overflow);

    let progress = Arc::new(Progress::new());
    let _registration = PROCESS_BUDGET.register(&progress.stack_share);
    match start_simulation(config, &progress, caller, body) {
        Ok(outcome) => await_outcome(config, &progress, &outcome),
        Err(error) => {
            failed_setup(config, &format!("cannot start a thread for the simulation: {error}"))
        }
    }
}

/// Starts the simulation on a new OS thread, and returns the channel that will carry its outcome.
fn start_simulation(
    config: &Config,
    progress: &Arc<Progress>,
    caller: Line,
    body: Box<dyn FnOnce() + Send>,
) -> io::Result<Receiver<Run<()>>> {
    let (outcome_sender, outcome) = crossbeam_channel::bounded(1);
    let simulation = {
        let config = config.clone();
        let progress = Arc::clone(progress);
        move || {
            let attempt = AssertUnwindSafe(|| simulate(config.clone(), progress, caller, body));
            let run = panic::catch_unwind(attempt).unwrap_or_else(|payload| {
                let panic = take_panic(&*payload);
                failed_setup(&config, &format!("the simulator itself panicked: {panic}"))
            });
            // Nobody receives the outcome of a run that has been abandoned.
            let _ = outcome_sender.send(run);
        }
    };
    start_os_thread(format!("sim-{}", config.seed), simulation)?;
    Ok(outcome)
}

/// Waits for the outcome of a simulation, and meanwhile checks that it is making progress.
fn await_outcome(config: &Config, progress: &Progress, outcome: &Receiver<Run<()>>) -> Run<()> {
    let mut watchdog = Watchdog::new(config, progress);
    loop {
        match outcome.recv_timeout(watchdog.interval()) {
            Ok(mut run) => {
                if let Err(failure) = &mut run.result
                    && let Some(panic) = progress.library_panic.lock().take()
                {
                    panic.blame_caller(failure);
                }
                return run;
            }
            Err(RecvTimeoutError::Disconnected) => {
                return failed_setup(config, "the simulation's thread ended without a result");
            }
            Err(RecvTimeoutError::Timeout) => match watchdog.check() {
                Verdict::KeepWaiting => {}
                Verdict::Warn(warning) => (config.on_suspected_hang)(&warning),
                Verdict::Abandon(culprit) => return abandoned_run(config, progress, culprit),
            },
        }
    }
}

/// A failure that happened outside the simulation, and so has neither a time nor a task.
fn setup_failure(config: &Config, message: &str) -> Failure {
    Failure {
        kind: FailureKind::Setup,
        seed: config.seed,
        at: Duration::ZERO,
        task: None,
        node: None,
        message: message.to_owned(),
        observation: Box::new(message.to_owned().into()),
        cause: None,
        tasks: Vec::new(),
    }
}

/// The outcome of a run that the simulator could not carry out.
fn failed_setup(config: &Config, message: &str) -> Run<()> {
    let report = Report { seed: config.seed, ..Report::default() };
    Run { result: Err(setup_failure(config, message)), report }
}

/// The outcome of a run that ignored the request to stop. It counts as a runaway, because its OS
/// thread is still running.
fn abandoned_run(config: &Config, progress: &Progress, culprit: Culprit) -> Run<()> {
    let (_, message) = progress.stop_reason().expect("a run is asked to stop for a reason");
    let message = format!(
        "{message}: an endless loop, or a lock that is not labrt's held by another task; its OS \
         thread is left behind"
    );

    let failure = Failure {
        kind: FailureKind::Runaway,
        task: Some(culprit.description),
        node: culprit.node,
        at: Duration::from_nanos(progress.virtual_nanos()),
        ..setup_failure(config, &message)
    };
    let report = Report {
        seed: config.seed,
        virtual_time: failure.at,
        has_looked: config.looks,
        ..Report::default()
    };
    Run { result: Err(failure), report }
}

// ---- on the simulation's thread -----------------------------------------------------------------

/// Executes a simulation on the calling OS thread. `caller` is the source line that started it.
fn simulate(
    config: Config,
    progress: Arc<Progress>,
    caller: Line,
    body: Box<dyn FnOnce() + Send>,
) -> Run<()> {
    // All runs share the lock of this list, so the watchdog must not measure the waits for it.
    let live = LiveRun::new(Arc::clone(&progress));
    progress.attach_to_this_thread();

    // From here on, every call of labrt on this thread is simulated.
    context::set_run(live.id);
    fine::set_on(!config.fine.is_empty());
    world::install(Some(Box::new(World::new(config, Arc::clone(&progress)))));
    context::set_context(Context::Scheduler);

    run_root_task(caller, body);
    shut_down();

    // Turn this thread back into an ordinary one, and collect what the run has left.
    progress.detach_from_thread();
    drop(live);
    fine::set_on(false);
    context::set_run(NO_RUN);
    context::set_context(Context::Threads);
    let mut world = world::install(None).expect("the world is there until here");
    stacks::return_stacks();
    take_outcome(&mut world)
}

/// Spawns `body` as the first task, and runs all tasks until it has returned or the run has failed.
fn run_root_task(caller: Line, body: Box<dyn FnOnce() + Send>) {
    let node = with_world(|world| world.add_node("test".into()));
    let root = move || {
        body();
        with_world(|world| world.root_has_returned = true);
    };
    spawn_task(node, "root", caller, Box::new(root));

    if takes_looks() {
        drive_with_inspection();
    } else {
        drive();
    }
}

/// Kills the remaining tasks, and drops all other values of the user while their destructors can
/// still use the simulation. Each drop is run as a callback, so that a panic in it is reported.
fn shut_down() {
    with_world(|world| world.is_ending = true);
    kill_tasks(None);

    // If a destructor hangs from here on, the last task is not to blame.
    with_world(|world| world.progress.record_callback());
    let inspectors = with_world(|world| std::mem::take(&mut world.inspections.inspectors));
    run_callback(Box::new(move || drop(inspectors)));

    // Callbacks and run-local values may create further ones when they are dropped, hence the loop.
    // The callbacks are dropped without being called.
    loop {
        let (callbacks, locals) = with_world(World::take_leftovers);
        if callbacks.is_empty() && locals.is_empty() {
            break;
        }
        run_callback(Box::new(move || drop((callbacks, locals))));
    }
}

/// Takes the result and the statistics out of a world whose run has ended.
fn take_outcome(world: &mut World) -> Run<()> {
    let report = Report {
        seed: world.config.seed,
        trace_hash: world.trace.hash,
        virtual_time: world.now().since_start(),
        switches: world.switches,
        messages: world.trace.messages,
        leaked: std::mem::take(&mut world.leaked),
        events: world.trace.events.take().unwrap_or_default(),
        has_looked: world.inspections.was_any_registered,
    };
    let result = match world.failure.take() {
        Some(failure) => Err(failure),
        None => Ok(()),
    };
    Run { result, report }
}
