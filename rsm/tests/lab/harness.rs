//! Three servers with a counter each, and the course's helper functions.
//!
//! A test creates a [`Fixture`], submits requests through it, and ends with [`Fixture::finish`].
//! The fixture reports each increment to the [`Witness`], which checks the order of execution and
//! the replies, and itself checks that no `submit` fails without a reason. A broken rule becomes a
//! [`Finding`], from which the test's report is built.
#![allow(dead_code, reason = "each test program uses a part of this file")]

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use raft::{Role, Status};
use rsm::{Options, Rsm, SubmitError};
use tester::{
    Cluster, ClusterOptions, Finding, Findings, Group, Hosted, OnNode, ServerSetup, fatal, hosted,
    run_time,
};

use crate::counter::witness::{Life, ONCE, OWN_REPLY, SNAPSHOT, Witness};
use crate::counter::{Counter, Reply, Request};

/// How many servers the tests run.
pub const SERVERS: usize = 3;
pub const ALL_SERVERS: [usize; SERVERS] = [0, 1, 2];

/// How long a test waits for a snapshot that is due, because rsm may take it on a separate task.
pub const SNAPSHOT_TIME: Duration = Duration::from_secs(1);

/// How often [`Fixture::check_counter`] reads the counters. Its pauses double from 10 ms to 1.28 s,
/// so that takes about 30 s in all.
const COUNTER_CHECKS: usize = 30;

/// How long a helper looks for a leader.
pub const SEARCH_TIME: Duration = Duration::from_secs(10);

/// Less than the shortest timeout that `submit` may have. If a leader executes a request within
/// this time, a timeout cannot explain an error.
const PROMPT_EXECUTION: Duration = Duration::from_millis(300);

// Rules about progress. Unlike those of the witness, they are not safety rules for the grader.
const EXECUTES: &str = "every server executes every committed request";
pub const COUNTS: &str = "every counter reaches the number of increments";
pub const LEADER_REPLIES: &str = "a server that stays leader returns the reply";
pub const REFUSES: &str = "a server that does not lead returns `WrongLeader` without waiting";
pub const TIMEOUT_ERROR: &str = "a running server's error is `TimedOut` or `WrongLeader`";

/// The conditions of a test.
#[derive(Clone, Copy, Default)]
pub struct Conditions {
    /// The size of the Raft state, in bytes, at which servers take snapshots.
    pub max_raft_state: Option<usize>,
    /// Whether the test fails as soon as the witness sees a broken rule.
    pub strict: bool,
    /// How long the machine takes for each request.
    pub takes_millis: u64,
    /// For how long a task may be paused after it has used the machine.
    pub stall: Duration,
    /// For how long a task is paused after it has restored a snapshot.
    pub restore_stall: Duration,
    /// Whether tasks stall for so long that any `submit` may time out.
    pub has_long_stalls: bool,
    /// Whether Raft follows the paper's rules alone, so that a leader in a minority keeps its role.
    pub is_plain_raft: bool,
}

/// The latest rsm of each server. `None` until the server's first start.
type Servers = Arc<labrt::Mutex<Vec<Option<OnNode<Rsm<Counter>>>>>>;

/// The cluster of one test.
#[derive(Clone)]
pub struct Fixture {
    pub cluster: Cluster,
    pub witness: Witness,
    conditions: Conditions,
    servers: Servers,
    /// The server that answered last.
    leader: Arc<AtomicUsize>,
}

/// Starts a server. A shutdown kills only its Raft, so rsm must notice by itself that the apply
/// channel has closed.
fn start_server(
    servers: &Servers,
    setup: ServerSetup,
    conditions: Conditions,
    witness: &Witness,
) -> Vec<Box<dyn Hosted>> {
    let ServerSetup { peers, me, persister, tuning, checks, .. } = setup;
    let Conditions { max_raft_state, takes_millis, stall, restore_stall, .. } = conditions;
    let watched = Some((witness.clone(), Life::new(me, persister.snapshot_size() > 0)));
    let takes_millis = takes_millis.into();
    let counter = Counter { value: 0, takes_millis, stall, restore_stall, watched };

    let options = Options { peers, me, persister, max_raft_state, tuning };
    let rsm = Rsm::start(options, counter).unwrap_or_else(|error| panic!("server {me}: {error}"));
    // `Counter::restore` may have planned a stall for the calling task. Cancel it, because that
    // task is the test's own.
    labrt::sim::stall_task(0, Duration::ZERO);

    let raft = rsm.raft().clone();
    checks.watch(&raft);
    checks.limit_repeated_requests();
    servers.lock()[me] = Some(OnNode::new(rsm));
    vec![hosted([raft.service()], move || raft.kill())]
}

/// The rule that forbids this error at a server whose state is the same before and after the call.
/// The callers of a deposed server have a test of their own.
fn rule_against(error: &SubmitError, state: Status) -> Option<&'static str> {
    match (state.role, error) {
        (_, SubmitError::WrongLeader) => None,
        (Role::Follower, _) => Some(REFUSES),
        (Role::Leader, SubmitError::ShutDown) => Some(TIMEOUT_ERROR),
        // A candidate may have led in between, and may be asking for pre-votes by now.
        _ => None,
    }
}

impl Fixture {
    // ---- The start and end of a test ----

    /// Starts the servers under the default conditions. `title` is printed as the test begins.
    pub fn new(title: &str, max_raft_state: Option<usize>) -> Fixture {
        Fixture::with(title, Conditions { max_raft_state, ..Conditions::default() })
    }

    /// Like [`new`](Fixture::new), under these conditions.
    pub fn with(title: &str, conditions: Conditions) -> Fixture {
        let servers: Servers = Arc::new(labrt::Mutex::new((0..SERVERS).map(|_| None).collect()));
        let witness = Witness::new(conditions.strict);

        let mut options = ClusterOptions::new(SERVERS);
        if conditions.is_plain_raft {
            options.tuning = raft::Tuning::paper();
        }
        let cluster = Cluster::new(options, {
            let servers = Arc::clone(&servers);
            let witness = witness.clone();
            move |setup| start_server(&servers, setup, conditions, &witness)
        });

        cluster.begin(title);
        Fixture { cluster, witness, conditions, servers, leader: Arc::default() }
    }

    /// Runs the final checks, and stops the servers.
    pub fn finish(&self) {
        if let Some(finding) = self.unwanted_snapshot() {
            self.record_finding(finding);
        }
        self.cluster.end();
        self.cluster.cleanup();
    }

    /// Records a broken rule that is checked in every run, but has a test of its own. A strict run
    /// then fails at its end, and any other prints a warning. The grader ignores both, so the
    /// mistake costs only the points of that test.
    fn record_finding(&self, finding: Finding) {
        if self.conditions.strict {
            Findings::of_run().record_violation(finding);
        } else {
            Findings::of_run().record(finding);
        }
    }

    /// Describes a snapshot that a server has saved although the test has set no limit.
    pub fn unwanted_snapshot(&self) -> Option<Finding> {
        if self.conditions.max_raft_state.is_some() {
            return None;
        }
        let size = |server: usize| self.group().persister(server).snapshot_size();
        let server = (0..SERVERS).find(|&server| size(server) > 0)?;

        let nodes = [self.group().server_name(server)];
        let observed = format!("S{server} has saved a snapshot of {} bytes", size(server));
        let finding = Finding::new("without a limit, no snapshot is taken", observed)
            .not_safety()
            .nodes(nodes)
            .step(Duration::ZERO, nodes, "all servers start with `max_raft_state: None`")
            .step(run_time(), nodes, format!("the test finds a snapshot on the disk of S{server}"));
        Some(finding)
    }

    // ---- The servers ----

    /// The handle with which a test disconnects, stops and restarts servers.
    pub fn group(&self) -> Group {
        self.cluster.group(0)
    }

    /// The rsm of a server. Calls run on that server's node.
    pub fn rsm(&self, server: usize) -> OnNode<Rsm<Counter>> {
        self.servers.lock()[server].clone().expect("every server was started")
    }

    /// The term and the role of a server.
    pub fn state(&self, server: usize) -> Status {
        self.rsm(server).call(|rsm| rsm.raft().state())
    }

    /// Reads the state machine of a server.
    pub fn read<R>(&self, server: usize, read: impl FnOnce(&Counter) -> R) -> R {
        self.rsm(server).call(|rsm| rsm.with_machine(|counter| read(counter)))
    }

    /// The counter of each server.
    pub fn counters(&self) -> [u64; SERVERS] {
        ALL_SERVERS.map(|server| self.read(server, |counter| counter.value))
    }

    /// The first server that claims to lead, or 0 if none does.
    pub fn raft_leader(&self) -> usize {
        (0..SERVERS).find(|&server| self.state(server).is_leader()).unwrap_or(0)
    }

    /// Cuts off the server that answered last.
    pub fn disconnect_leader(&self) -> usize {
        let leader = self.leader.load(Ordering::SeqCst);
        self.group().disconnect_all(leader);
        leader
    }

    // ---- Requests to any server ----

    /// Submits to the servers in `among`, one after the other, until one of them executes the
    /// request or 10 s have passed.
    pub fn one(&self, request: Request, among: &[usize]) -> Option<Reply> {
        let started = labrt::now();
        while started.elapsed() < SEARCH_TIME {
            let first = self.leader.load(Ordering::SeqCst);
            for server in (0..SERVERS).map(|offset| (first + offset) % SERVERS) {
                if among.contains(&server)
                    && self.group().is_connected(server)
                    && let Ok(reply) = self.submit(server, request)
                {
                    self.leader.store(server, Ordering::SeqCst);
                    return Some(reply);
                }
            }
            labrt::sleep(Duration::from_millis(50));
        }
        None
    }

    /// Increments the counter on any server. Returns its new value.
    pub fn inc(&self) -> u64 {
        match self.one(Request::Inc, &ALL_SERVERS) {
            Some(Reply::Inc(value)) => value,
            _ => fatal!("no `submit` has succeeded in 10 s: {}", self.group().situation()),
        }
    }

    /// Increments the counter, and checks that its value is right for the `nth` successful
    /// increment. Returns that value.
    #[track_caller]
    pub fn nth_inc(&self, nth: u64) -> u64 {
        let value = self.inc();
        let expected = self.expected(nth);
        assert!(value == expected, "expected {expected} instead of {value}");
        value
    }

    /// The counter after `successes` increments. A request whose caller got an error may have taken
    /// effect, too, and [`one`](Fixture::one) has then submitted another one.
    pub fn expected(&self, successes: u64) -> u64 {
        successes + self.witness.executed_in_spite_of_errors()
    }

    /// Submits `Null` on any server that answers in time.
    pub fn null(&self) {
        let _ = self.one(Request::Null, &ALL_SERVERS);
    }

    /// Starts `count` tasks that each run `body`.
    pub fn spawn(
        &self,
        count: usize,
        body: impl Fn(&Fixture) + Clone + Send + 'static,
    ) -> Vec<labrt::JoinHandle<()>> {
        let mut tasks = Vec::new();
        for _ in 0..count {
            let fixture = self.clone();
            let body = body.clone();
            tasks.push(labrt::spawn_named("submitter", move || body(&fixture)));
        }
        tasks
    }

    // ---- Requests to one server, and the checks of their outcomes ----

    /// Submits a request to one server. The witness checks increments.
    pub fn submit(&self, server: usize, request: Request) -> Result<Reply, SubmitError> {
        match request {
            Request::Inc => self.submit_numbered(
                server,
                self.witness.record_submission(server),
                0,
                Duration::ZERO,
            ),
            _ => self.rsm(server).call(|rsm| rsm.submit(request)).inspect(|_| self.cluster.op()),
        }
    }

    /// Submits the increment with this number. The caller stalls at the `nth` point of `submit` at
    /// which it holds no lock; 0 means no stall.
    pub fn submit_numbered(
        &self,
        server: usize,
        number: usize,
        nth: u32,
        stall: Duration,
    ) -> Result<Reply, SubmitError> {
        let handle = self.rsm(server);
        let current_state = || handle.call(|rsm| rsm.raft().state());
        let before = current_state();

        if nth > 0 && tester::simulator_can("stall a task") {
            labrt::sim::stall_task(nth, stall);
        }
        let outcome = handle.call(|rsm| rsm.submit(Request::Numbered(number)));
        labrt::sim::stall_task(0, Duration::ZERO);

        match &outcome {
            Ok(Reply::Inc(value)) => {
                self.cluster.op();
                self.witness.record_reply(number, *value);
            }
            Ok(other) => fatal!(
                "`submit` at S{server} returns {other:?} for an increment; this breaks the rule \
                 \"{OWN_REPLY}\""
            ),
            Err(error) => self.check_error(server, number, error, before, current_state),
        }
        outcome
    }

    /// Checks that a server had a reason to fail the increment `number` with `error`. `before` is
    /// its state before the call. Any error is allowed if that state has changed since.
    fn check_error(
        &self,
        server: usize,
        number: usize,
        error: &SubmitError,
        before: Status,
        current_state: impl Fn() -> Status,
    ) {
        let is_timing_reliable = labrt::is_simulated() && !self.conditions.has_long_stalls;
        if let Some(took) = self.witness.record_error(number)
            && is_timing_reliable
            && took < PROMPT_EXECUTION
            && before.is_leader()
            && current_state() == before
        {
            self.fail_needless_error(server, number, error, took);
        }

        if let Some(rule) = rule_against(error, before)
            && self.group().is_running(server)
            && current_state() == before
        {
            let observed = format!(
                "`submit` at S{server} returns {error:?}, although S{server} is running and has \
                 been a {:?} all the time",
                before.role
            );
            let finding =
                Finding::new(rule, observed).not_safety().nodes([self.group().server_name(server)]);
            self.record_finding(self.witness.with_request(finding, number));
        }
    }

    /// Fails the test, because `submit` has returned an error without a reason: its server was the
    /// leader throughout, and executed the request. `took` is the time from submission to
    /// execution.
    fn fail_needless_error(
        &self,
        server: usize,
        number: usize,
        error: &SubmitError,
        took: Duration,
    ) -> ! {
        let observed = format!(
            "`submit` at S{server} returns {error:?} for #{number}, but S{server} has led all the \
             time, and has executed the request after {:.1} ms",
            took.as_secs_f64() * 1e3
        );
        let hint = "can the reply come before the caller is registered? Can another entry, or the \
                    change to this term, end a caller of this term?";
        let finding = Finding::new(LEADER_REPLIES, observed)
            .not_safety()
            .hint(hint)
            .nodes([self.group().server_name(server)]);
        Findings::of_run().fail(self.witness.with_request(finding, number))
    }

    // ---- Waiting for the counters ----

    /// Waits until the counters of at least `servers` servers have this value.
    pub fn check_counter(&self, value: u64, servers: usize) {
        let mut pause = Duration::from_millis(10);
        for _ in 0..COUNTER_CHECKS {
            if self.counters().iter().filter(|&&counter| counter == value).count() >= servers {
                return;
            }
            labrt::sleep(pause);
            if pause < Duration::from_secs(1) {
                pause *= 2;
            }
        }
        self.fail_to_reach(value, servers);
    }

    /// Fails the test, because fewer than `servers` servers have executed `value` increments.
    /// That is only a lack of progress, unless the witness has already seen a safety violation.
    pub fn fail_to_reach(&self, value: u64, servers: usize) -> ! {
        let counters = self.counters();

        // Blame a server that lags although it has received a snapshot, or else the slowest one.
        let lags_after_snapshot = (0..SERVERS).find(|&server| {
            counters[server] < value && self.group().node(server).has_received_snapshot()
        });
        let has_snapshot = lags_after_snapshot.is_some();
        let slowest = (0..SERVERS).min_by_key(|&server| counters[server]).unwrap_or_default();
        let server = lags_after_snapshot.unwrap_or(slowest);

        let others: Vec<String> = (0..SERVERS)
            .filter(|&other| other != server)
            .map(|other| format!("S{other} has {}", counters[other]))
            .collect();
        let observed = format!(
            "S{server} has {}executed {} of {value} increments, while {}; the test waited for \
             {servers} servers to reach {value}",
            if has_snapshot { "received a snapshot, but has " } else { "" },
            counters[server],
            others.join(" and ")
        );

        let lags =
            counters[server] < value && counters.iter().any(|&counter| counter > counters[server]);
        let finding = if self.witness.has_seen_violation() {
            Finding::new(if has_snapshot { SNAPSHOT } else { ONCE }, observed)
        } else {
            Finding::new(if lags { EXECUTES } else { COUNTS }, observed).not_safety()
        };
        let mut finding = finding.nodes([self.group().server_name(server)]).with_tasks();

        let only_leaders_execute = || {
            (0..SERVERS).all(|server| (counters[server] >= value) == self.state(server).is_leader())
        };
        if has_snapshot && self.read(server, Counter::restored_at).is_none() {
            finding = finding.hint("is the machine restored from each `ApplyMsg::Snapshot`?");
        } else if only_leaders_execute() && counters[server] == 0 {
            finding = finding.hint("does a server execute commands whether it leads or not?");
        }
        Findings::of_run().fail(finding)
    }
}

/// Waits for all tasks. The returned channel receives a message when they have finished.
pub fn when_done(tasks: Vec<labrt::JoinHandle<()>>) -> labrt::oneshot::Receiver<()> {
    let (sender, receiver) = labrt::oneshot::channel();
    labrt::spawn_named("joiner", move || {
        for task in tasks {
            task.join().unwrap();
        }
        let _ = sender.send(());
    });
    receiver
}
