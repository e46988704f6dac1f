//! Part 4A: a caller whose server cannot answer it gets its error soon.
//!
//! A follower must refuse a request without waiting, and a leader that is deposed or killed must
//! release its callers within 500 ms. Only a server that was killed may report `ShutDown`.
//!
//! "Catches" lists the mistakes in an rsm that a test is meant to expose. The *reader* is the task
//! of an rsm that executes committed entries.

use std::time::Duration;

use labrt::JoinHandle;
use raft::{Role, Term};
use rsm::SubmitError;
use tester::safety::{Finding, Findings};
use tester::timeline::run_time;
use tester::{Group, TestOptions, fatal, lab_test};

use super::{
    Load, PROGRESS_TIME, catch_up, drop_replies_to, drop_requests_from, heal_links_from, strict,
    wait_for_callers, wait_until,
};
use crate::counter::Request;
use crate::harness::{Conditions, ERROR_KIND_RULE, Fixture, REFUSAL_RULE, SERVERS};
use crate::snapshot_4c::MAX_RAFT_STATE;

/// How long a server that does not lead may take to refuse a request.
const REFUSAL_TIME: Duration = Duration::from_millis(40);

/// How long a leader may take to release its callers. The guide allows 500 ms, and the margin is
/// for a caller that polls exactly that often.
const RELEASE_TIME: Duration = Duration::from_millis(550);

/// As many as the guide allows. The next leader has fewer entries within [`RELEASE_TIME`], so the
/// reader cannot wake all callers just by executing the entries at their indexes.
const CALLERS: usize = 100;

/// The pause between two requests at a busy server.
const BUSY_PAUSE: Duration = Duration::from_millis(10);

/// Returns `limit` in the simulation, and a generous one on threads, which a loaded machine can
/// delay.
fn relaxed_on_threads(limit: Duration) -> Duration {
    if labrt::is_simulated() { limit } else { PROGRESS_TIME }
}

// ---- Refusals ----

/// Callers reach the followers of a leader, and then servers that are cut off and campaign in vain.
/// Catches: a `submit` that waits for its server to become leader, one that waits only at a
/// candidate, for the outcome of its election, and one that returns another error.
#[test]
fn a_follower_refuses_immediately_4a() {
    lab_test!(TestOptions::default().without_pauses(), || {
        let fixture = Fixture::with("Test requests at followers", strict(None));
        catch_up(&fixture);
        for server in 0..SERVERS {
            check_prompt_refusal(&fixture, server);
        }

        // Cut off from each other, the followers campaign but cannot win.
        for server in 0..SERVERS {
            fixture.group().disconnect_all(server);
        }
        labrt::sleep(Duration::from_millis(1200)); // longer than any election timeout
        for server in 0..SERVERS {
            check_prompt_refusal(&fixture, server);
        }
        fixture.finish();
    });
}

/// Checks that a server promptly answers a request with `WrongLeader`, unless it leads or its state
/// changes during the call.
fn check_prompt_refusal(fixture: &Fixture, server: usize) {
    let before = fixture.state(server);
    let called_at = run_time();
    if before.is_leader() {
        return;
    }

    let result = fixture.submit(server, Request::Inc);
    let took = run_time() - called_at;
    let is_prompt_refusal =
        result == Err(SubmitError::WrongLeader) && took <= relaxed_on_threads(REFUSAL_TIME);
    if is_prompt_refusal || fixture.state(server) != before {
        return;
    }

    let nodes = [fixture.group().server_name(server)];
    let millis = took.as_secs_f64() * 1e3;
    let observed = format!("`submit` at S{server} returns {result:?} after {millis:.1} ms");
    let finding = Finding::new(REFUSAL_RULE, observed)
        .not_safety()
        .nodes(nodes)
        .step(called_at, nodes, format!("S{server} is a {:?}", before.role))
        .step(called_at, nodes, "`submit` is called")
        .step(run_time(), nodes, format!("`submit` returns {result:?}"));
    Findings::of_run().fail(finding);
}

// ---- How soon waiting callers are released ----

/// Tasks that wait in `submit` at a leader that cannot commit.
struct WaitingCallers {
    leader: usize,
    called_at: Duration,
    tasks: Vec<JoinHandle<()>>,
}

impl WaitingCallers {
    fn start(fixture: &Fixture, leader: usize) -> WaitingCallers {
        let called_at = run_time();
        let tasks =
            fixture.spawn(CALLERS, move |fixture| drop(fixture.submit(leader, Request::Inc)));
        labrt::sleep(Duration::from_millis(20)); // lets them enter `submit`
        WaitingCallers { leader, called_at, tasks }
    }

    /// Checks that all callers return within [`RELEASE_TIME`]. For the report, `event` says what
    /// should have released them, and `event_at` when the test saw that happen, if it did.
    fn must_return(self, fixture: &Fixture, event: &str, event_at: Option<Duration>) {
        let WaitingCallers { leader, called_at, tasks } = self;
        let count_waiting = || tasks.iter().filter(|task| !task.is_finished()).count();
        if wait_until(relaxed_on_threads(RELEASE_TIME), || count_waiting() == 0) {
            return;
        }

        let nodes = [fixture.group().server_name(leader)];
        let waiting = count_waiting();
        let Some(event_at) = event_at else {
            fatal!(
                "{waiting} callers still wait at S{leader}, but the test has not seen that \
                 {event}: {}",
                fixture.group().situation()
            );
        };
        let observed = format!(
            "{waiting} of {CALLERS} callers still wait at S{leader} more than 500 ms after {event}"
        );
        let finding =
            Finding::new("callers that cannot be answered return within 500 ms", observed)
                .not_safety()
                .nodes(nodes)
                .caused_at(event_at)
                .step(
                    called_at,
                    nodes,
                    format!("S{leader} cannot commit, and gets {CALLERS} callers"),
                )
                .step(event_at, nodes, event)
                .step(run_time(), nodes, format!("{waiting} callers are still in `submit`"))
                .hint("does this event wake all waiting callers, even if Raft delivers nothing?")
                .with_tasks();
        Findings::of_run().fail(finding);
    }
}

/// What the next leader does about the entries of a deposed leader's callers.
#[derive(Clone, Copy, PartialEq)]
enum Successor {
    /// It commits an entry of its own at the first of their indexes.
    Replaces,
    /// It gets no request. Catches: callers that are woken only by an entry of a later term.
    Idles,
    /// It has these entries, and commits them with a later request. Catches: a reader that expects
    /// a caller to be waiting still when its entry is executed.
    Inherits,
    /// It commits one request after another, and the old leader keeps refusing new ones. Catches:
    /// an rsm that looks at the term only when nothing else has happened for a while.
    Works,
}

/// Catches: callers that poll the term too rarely, or rely on a long timeout instead.
#[test]
fn callers_of_a_deposed_leader_return_soon_4a() {
    lab_test!(TestOptions::default().without_pauses(), || {
        depose_in_each_way("Test how soon callers notice a new term", None);
    });
}

/// The same holds if the callers' entries exceed the limit, and snapshots replace them.
#[test]
fn callers_of_a_deposed_leader_return_soon_4c() {
    lab_test!(TestOptions::default().without_pauses(), || {
        depose_in_each_way(
            "Test how soon callers notice a new term, snapshots",
            Some(MAX_RAFT_STATE),
        );
    });
}

fn depose_in_each_way(title: &str, max_raft_state: Option<usize>) {
    let fixture = Fixture::with(title, strict(max_raft_state));
    catch_up(&fixture);
    for successor in [Successor::Replaces, Successor::Idles, Successor::Inherits, Successor::Works]
    {
        depose(&fixture, successor);
        catch_up(&fixture);
    }
    fixture.finish();
}

/// Replaces the leader while callers wait at it, and checks that they return soon.
fn depose(fixture: &Fixture, successor: Successor) {
    let group = fixture.group();
    let leader = fixture.raft_leader();
    let old_term = fixture.state(leader).term;

    // Keep the leader from committing.
    match successor {
        Successor::Replaces | Successor::Works => {
            group.disconnect_all(leader);
            fixture.inc();
        }
        Successor::Idles => group.disconnect_all(leader),
        Successor::Inherits => drop_replies_to(fixture, leader),
    }

    let callers = WaitingCallers::start(fixture, leader);
    if successor == Successor::Inherits {
        // Cut the leader off only once its followers have the entries, which may take a heartbeat.
        labrt::sleep(Duration::from_millis(150));
        group.disconnect_all(leader);
        heal_links_from(fixture, leader);
    }

    // Reconnect the old leader once it has a successor, so that it sees the new term.
    let is_successor = |server| server != leader && fixture.state(server).is_leader();
    wait_until(PROGRESS_TIME, || (0..SERVERS).any(is_successor));
    if successor == Successor::Works {
        return reconnect_under_load(fixture, callers, old_term);
    }
    group.connect_one(leader);
    let deposed_at = wait_for_step_down(fixture, &group, leader, old_term);
    callers.must_return(fixture, "its Raft has seen a higher term", deposed_at);
}

/// Reconnects the deposed leader of the `callers`, and leaves it no idle moment from then on.
fn reconnect_under_load(fixture: &Fixture, callers: WaitingCallers, old_term: Term) {
    let group = fixture.group();
    let leader = callers.leader;

    // It cannot send, so it learns of the new term together with the first entries.
    let load = Load::start(fixture, 1, BUSY_PAUSE);
    drop_requests_from(fixture, leader);
    group.connect_one(leader);
    let deposed_at = wait_for_step_down(fixture, &group, leader, old_term);

    let busy_until = run_time() + RELEASE_TIME;
    let refused = fixture.spawn(1, move |fixture| {
        while run_time() < busy_until {
            check_prompt_refusal(fixture, leader);
            labrt::sleep(BUSY_PAUSE);
        }
    });
    let event = "its Raft has seen a higher term, in which entries keep arriving";
    callers.must_return(fixture, event, deposed_at);

    wait_for_callers(&refused);
    heal_links_from(fixture, leader);
    load.end();
}

/// Waits until `leader` has left `old_term`. Returns the moment at which it stepped down, or `None`
/// if it has not done so in time.
fn wait_for_step_down(
    fixture: &Fixture,
    group: &Group,
    leader: usize,
    old_term: Term,
) -> Option<Duration> {
    if !wait_until(PROGRESS_TIME, || fixture.state(leader).term > old_term) {
        return None;
    }
    let mut later_terms = old_term.get() + 1..=fixture.state(leader).term.get();
    let deposed_at = later_terms.find_map(|term| group.took_role_at(leader, term, Role::Follower));
    Some(deposed_at.unwrap_or_else(run_time))
}

/// Catches: callers that are not woken when the apply channel closes, and rely on a long timeout.
#[test]
fn callers_of_a_killed_leader_return_soon_4a() {
    lab_test!(TestOptions::default().without_pauses(), || {
        let fixture = Fixture::with("Test how soon callers notice a kill", strict(None));
        catch_up(&fixture);

        let leader = fixture.disconnect_leader();
        let callers = WaitingCallers::start(&fixture, leader);
        fixture.group().shutdown_server(leader);
        callers.must_return(&fixture, "its Raft has been killed", Some(run_time()));

        // Callers that arrive after the kill must not wait either.
        let called_at = run_time();
        let event = "they have called a server that was already killed";
        WaitingCallers::start(&fixture, leader).must_return(&fixture, event, Some(called_at));
        fixture.finish();
    });
}

// ---- Which error a caller gets ----

/// A call of `submit` that has returned an error.
struct FailedCall {
    server: usize,
    error: SubmitError,
    returned_at: Duration,
}

impl FailedCall {
    /// Fails the test, because a running server must not return this error. The report begins with
    /// the steps in `setup`, which the test took at `setup_at`.
    fn fail_test(&self, fixture: &Fixture, setup_at: Duration, setup: &[&str]) -> ! {
        let FailedCall { server, error, returned_at } = self;
        let nodes = [fixture.group().server_name(*server)];
        let observed = format!("S{server} is running, but its `submit` has returned {error:?}");
        let mut finding = Finding::new(ERROR_KIND_RULE, observed).not_safety().nodes(nodes);
        for &step in setup {
            finding = finding.step(setup_at, nodes, step);
        }
        let last_step = format!("`submit` returns {error:?}");
        Findings::of_run().fail(finding.step(*returned_at, nodes, last_step))
    }
}

/// A task that submits one increment, and keeps the error, if any.
struct Caller(JoinHandle<Option<FailedCall>>);

impl Caller {
    fn start(fixture: &Fixture, server: usize) -> Caller {
        let fixture = fixture.clone();
        Caller(labrt::spawn_named("submitter", move || {
            let outcome = fixture.submit(server, Request::Inc);
            let returned_at = run_time();
            outcome.err().map(|error| FailedCall { server, error, returned_at })
        }))
    }

    /// Waits for the call. Returns `None` if it succeeds, or is still waiting after `timeout`.
    fn failure_within(self, timeout: Duration) -> Option<FailedCall> {
        if !wait_until(timeout, || self.0.is_finished()) {
            return None;
        }
        self.0.join().ok()?
    }
}

/// Catches: `ShutDown` from a server that has merely lost its leadership.
#[test]
fn a_deposed_leader_reports_no_shutdown_4a() {
    lab_test!(|| {
        let fixture = Fixture::with("Test the error of a deposed leader", strict(None));
        catch_up(&fixture);

        let leader = fixture.disconnect_leader();
        let cut_at = run_time();
        let caller = Caller::start(&fixture, leader);
        fixture.inc(); // waits until the others have elected a successor
        fixture.group().connect_one(leader);

        let failure = caller.failure_within(PROGRESS_TIME);
        if let Some(call) = failure
            && call.error == SubmitError::ShutDown
        {
            let setup = format!("S{leader} is cut off, and `submit` is called");
            call.fail_test(&fixture, cut_at, &[&setup]);
        }
        catch_up(&fixture);
        fixture.finish();
    });
}

/// A caller waits at a leader that hears no follower for a while, and then commits its entry after
/// all. Catches: a timeout that is reported as a shutdown, a request that is proposed again, and a
/// reader that expects the caller to be waiting still.
#[test]
fn a_timeout_is_no_shutdown_4a() {
    lab_test!(|| {
        let conditions = Conditions { is_plain_raft: true, ..strict(None) };
        let fixture = Fixture::with("Test the error after a timeout", conditions);
        catch_up(&fixture);

        let leader = fixture.raft_leader();
        let cut_at = run_time();
        drop_replies_to(&fixture, leader);
        let caller = Caller::start(&fixture, leader);

        // A timeout in `submit` is optional, so a caller that is still waiting passes too.
        let failure = caller.failure_within(Duration::from_secs(3));
        if let Some(call) = failure
            && !matches!(call.error, SubmitError::TimedOut | SubmitError::WrongLeader)
        {
            let fault = format!("the leader S{leader} gets no replies");
            let setup = [&fault, "`submit` is called, and cannot be answered"];
            call.fail_test(&fixture, cut_at, &setup);
        }

        // The entry is committed now, and must be executed only once.
        heal_links_from(&fixture, leader);
        catch_up(&fixture);
        fixture.finish();
    });
}
