//! The groups of a service in one test.

use std::collections::BTreeMap;
use std::fmt::{self, Debug};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use rsm::exactly_once::{self, Service};
use rsm::queries::Queries;
use rsm::timed::{self, Timed};
use tester::nemesis::{self, LIVENESS, Nemesis, Schedule};
use tester::{Cluster, GROUP_0, ServerName, ServerSetup, fatal, hosted};

use crate::background::{Background, CATCH_UP, CLIENT_FAILS_ONE_IN, OPERATOR_FAILS_ONE_IN};
use crate::clerk::TestClerk;
use crate::replicas::{self, Facts, Replica};
use crate::setup::Setup;

/// A cluster with one or more groups of servers of the type `S`. Clones are handles to the same
/// cluster.
///
/// The constructors correspond to those of `daemon::App`. Each takes a [`Setup`] and a function
/// `machine`, which returns the initial state of the group with the given number. The test fails if
/// a server cannot start. Whenever a server starts, its clock restarts from 0, as in a new process.
pub struct Harness<S: Replica> {
    cluster: Cluster,
    gids: Vec<u64>,
    machine: Arc<dyn Fn(u64) -> S::Machine + Send + Sync>,
    /// The servers that were started last. The lock is never held across a call to one of them.
    servers: Arc<Mutex<BTreeMap<ServerName, S>>>,
    /// See [`Facts::restarts`].
    restarts: Arc<Mutex<BTreeMap<ServerName, Duration>>>,
    background: Arc<Background>,
}

impl<M: Service> Harness<exactly_once::Server<M>> {
    /// Starts a service that only executes requests.
    #[track_caller]
    pub fn plain(
        setup: impl Into<Setup>,
        machine: impl Fn(u64) -> M + Send + Sync + 'static,
    ) -> Self {
        Harness::custom(setup, machine, exactly_once::Server::start, |it| it.services().into())
    }
}

impl<M: Queries> Harness<exactly_once::Server<M>> {
    /// Starts a service that also answers queries.
    #[track_caller]
    pub fn with_queries(
        setup: impl Into<Setup>,
        machine: impl Fn(u64) -> M + Send + Sync + 'static,
    ) -> Self {
        let start = exactly_once::Server::start;
        Harness::custom(setup, machine, start, |it| it.services_with_queries().into())
    }
}

impl<M: Timed> Harness<timed::Server<M>> {
    /// Starts a service with queries and deadlines.
    #[track_caller]
    pub fn timed(
        setup: impl Into<Setup>,
        machine: impl Fn(u64) -> M + Send + Sync + 'static,
    ) -> Self {
        Harness::custom(setup, machine, timed::Server::start, |it| it.services().into())
    }
}

impl<S: Replica> Harness<S> {
    /// Starts a service that has RPCs or tasks of its own. At each start of a server, `start` is
    /// called first, and can be [`Rsm::start`](rsm::Rsm::start), for example. Then `services`
    /// returns all RPC services of the server, including Raft's, and may spawn tasks.
    ///
    /// If the service has a clerk of its own, declare its waits with [`tester::Group::waiting`].
    #[track_caller]
    pub fn custom(
        setup: impl Into<Setup>,
        machine: impl Fn(u64) -> S::Machine + Send + Sync + 'static,
        start: impl Fn(rsm::Options, S::Machine) -> Result<S, rsm::Error> + Send + Sync + 'static,
        services: impl Fn(&S) -> Vec<labrpc::Service> + Send + Sync + 'static,
    ) -> Self {
        let Setup { options, groups, max_raft_state } = setup.into();
        let size = options.servers;
        if groups == 0 || size == 0 {
            fatal!("a harness needs at least one server, not {groups} groups of {size}");
        }
        let (machine, servers) = (Arc::new(machine), Arc::new(Mutex::new(BTreeMap::new())));
        let (new, started) = (Arc::clone(&machine), Arc::clone(&servers));
        let restarts = Arc::new(Mutex::new(BTreeMap::new()));
        let restarted = Arc::clone(&restarts);
        let starter = Arc::new(move |setup: ServerSetup| {
            labrt::Node::current().restart_clock();
            let ServerSetup { peers, group, me, persister, tuning, .. } = setup;
            if persister.snapshot_size() > 0 {
                let now = tester::run_time();
                restarted.lock().insert(ServerName::new(group, me), now);
            }
            let options = rsm::Options { peers, me, persister, max_raft_state, tuning };
            let server = start(options, new(group))
                .unwrap_or_else(|error| fatal!("S{me} of group {group} cannot start: {error}"));
            // Dropping a server may switch tasks, so the previous one outlives the lock.
            let _previous = started.lock().insert(ServerName::new(group, me), server.clone());
            vec![hosted(services(&server), move || server.rsm().kill())]
        });
        let starter = || {
            let starter = Arc::clone(&starter);
            move |setup| starter(setup)
        };
        let cluster = Cluster::new(options, starter());
        for gid in 1..groups {
            cluster.make_group_start(gid, size, starter());
        }
        let (gids, background) = ((0..groups).collect(), Arc::default());
        Harness { cluster, gids, machine, servers, restarts, background }
    }

    /// The cluster, for histories and for faults that the test injects itself.
    pub fn cluster(&self) -> &Cluster {
        &self.cluster
    }

    /// A new clerk of group 0.
    #[track_caller]
    pub fn clerk(&self) -> TestClerk<S::Machine>
    where
        S::Machine: Service,
    {
        TestClerk::new(&self.cluster, GROUP_0)
    }

    /// A new clerk for each group, in the order of their numbers.
    #[track_caller]
    pub fn clerks(&self) -> Vec<TestClerk<S::Machine>>
    where
        S::Machine: Service,
    {
        self.gids.iter().map(|&gid| TestClerk::new(&self.cluster, gid)).collect()
    }

    /// Like [`clerks`](Harness::clerks), for clerks that test how your code handles errors. During
    /// [`run`](Harness::run), or the schedule of a [`nemesis`](Harness::nemesis), one in 32 of
    /// their calls and queries fails with `TimedOut`. Such a request is either lost, or executed up
    /// to 3 s later. At other times, they behave like any other clerk.
    #[track_caller]
    pub fn flaky_clerks(&self) -> Vec<TestClerk<S::Machine>>
    where
        S::Machine: Service,
    {
        self.clerks_that_fail(CLIENT_FAILS_ONE_IN)
    }

    #[track_caller]
    fn clerks_that_fail(&self, one_in: u32) -> Vec<TestClerk<S::Machine>>
    where
        S::Machine: Service,
    {
        let flaky = |&gid| TestClerk::flaky(&self.cluster, gid, &self.background, one_in);
        self.gids.iter().map(flaky).collect()
    }

    /// Calls `operation` again and again in a task of its own, until [`end`](Harness::end). Use it
    /// for a job that must be safe to interrupt and to start over, such as moving a shard.
    ///
    /// It gets [flaky clerks](Harness::flaky_clerks) that fail one call in five. So it may be cut
    /// short at any request, which may then arrive after later runs have finished. The test fails
    /// if `operation` returns an error although there were no faults.
    #[track_caller]
    pub fn repeat<T, E: Debug>(
        &self,
        mut operation: impl FnMut(&[TestClerk<S::Machine>]) -> Result<T, E> + Send + 'static,
    ) where
        S::Machine: Service,
    {
        let clerks = self.clerks_that_fail(OPERATOR_FAILS_ONE_IN);
        clerks.iter().for_each(|clerk| clerk.client().set_role("operator"));
        let run = move || operation(&clerks).map(drop).map_err(|error| format!("{error:?}"));
        self.background.repeat(run);
    }

    /// The servers of group `gid` by index, including those that are down. The test fails if the
    /// harness has not started such a group.
    #[track_caller]
    pub fn servers(&self, gid: u64) -> Vec<S> {
        if !self.gids.contains(&gid) {
            fatal!("the harness has the groups {:?}, but no group {gid}", self.gids);
        }
        let names = ServerName::new(gid, 0)..=ServerName::new(gid, usize::MAX);
        self.servers.lock().range(names).map(|(_, server)| server.clone()).collect()
    }

    /// The leader of group `gid`, if a running server considers itself one. If several do, because
    /// of a partition, it is the one with the highest term.
    #[track_caller]
    pub fn leader(&self, gid: u64) -> Option<usize> {
        let (servers, group) = (self.servers(gid), self.cluster.group(gid));
        let states = servers.iter().map(|server| server.rsm().raft().state()).enumerate();
        let leaders = states.filter(|(i, state)| state.is_leader() && group.is_running(*i));
        leaders.max_by_key(|(_, state)| state.term).map(|(i, _)| i)
    }

    /// Starts a nemesis that [spreads](Nemesis::start_across) the faults of `schedule` over all
    /// groups.
    #[track_caller]
    pub fn nemesis(&self, schedule: &Schedule) -> Nemesis {
        self.background.end_faults_in(schedule.duration());
        let harness = self.clone();
        Nemesis::start_across(&self.cluster, &self.gids, schedule, move |gid| harness.leader(gid))
    }

    /// Runs the clients of `schedule` under its faults, and returns when both have ended.
    ///
    /// `new_client` is called once for each client, and returns a function that performs one
    /// operation. The client's task calls it `schedule.operations` times, with random pauses that
    /// get shorter if it falls behind. The test fails if a client has not finished [`LIVENESS`]
    /// after the last fault.
    #[track_caller]
    pub fn run<F>(&self, schedule: &Schedule, mut new_client: impl FnMut() -> F)
    where
        F: FnMut() + Send + 'static,
    {
        let nemesis = self.nemesis(schedule);
        self.background.end_faults_in(schedule.duration() + CATCH_UP);
        let spawn = |_| {
            let (mut operate, schedule) = (new_client(), schedule.clone());
            let background = Arc::clone(&self.background);
            tester::spawn(move || {
                for left in (1..=schedule.operations).rev() {
                    let share = background.faults_left() / left.try_into().unwrap_or(u32::MAX);
                    labrt::sleep(schedule.pause().min(share));
                    operate();
                }
            })
        };
        let clients: Vec<_> = (0..schedule.clients).map(spawn).collect();
        nemesis.finish();
        nemesis::within(LIVENESS, "a client is still waiting for a reply", || {
            clients.iter().all(|client| client.is_finished())
        });
        self.background.end_faults_in(Duration::ZERO);
    }

    /// Compares the replicas, and prints the `Passed` line. Call it when the clients have stopped.
    ///
    /// It first restarts any servers that are down, reconnects all, and stops what the harness
    /// [repeats](Harness::repeat). The test fails unless the servers of each group then apply the
    /// same log and reach equal states within [`LIVENESS`]. Only what a snapshot holds is compared,
    /// and the order within a `HashMap` does not matter. Groups that the test has removed are left
    /// out. Last, it checks any [`History`](tester::History) that the test has not checked.
    ///
    /// After an election, the servers catch up only when the new leader writes an entry. The
    /// harness sees to that, except for a plain `Rsm` without
    /// [`ANNOUNCES`](rsm::StateMachine::ANNOUNCES): there, end your test with a request.
    #[track_caller]
    pub fn end(&self)
    where
        S::Machine: PartialEq + Debug,
    {
        let groups = || self.gids.iter().filter_map(|&gid| self.cluster.find_group(gid));
        for group in groups() {
            (0..group.n()).filter(|&i| !group.is_running(i)).for_each(|i| group.start_server(i));
            group.connect_all();
        }
        self.background.stop();
        let restarts = self.restarts.lock().clone();
        let (restarts, has_several_groups) = (&restarts, self.gids.len() > 1);
        for group in groups() {
            let gid = group.gid();
            let facts = Facts { new: &|| (self.machine)(gid), restarts, has_several_groups };
            replicas::await_agreement(&group, &self.servers(gid), &facts);
        }
        self.cluster.end();
    }
}

impl<S: Replica> Clone for Harness<S> {
    fn clone(&self) -> Harness<S> {
        Harness {
            cluster: self.cluster.clone(),
            gids: self.gids.clone(),
            machine: Arc::clone(&self.machine),
            servers: Arc::clone(&self.servers),
            restarts: Arc::clone(&self.restarts),
            background: Arc::clone(&self.background),
        }
    }
}

impl<S: Replica> Debug for Harness<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Harness").field("groups", &self.gids).finish_non_exhaustive()
    }
}
