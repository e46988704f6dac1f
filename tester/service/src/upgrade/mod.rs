//! [`Upgrade`], which gives the servers a new build one after the other, while clients continue.
//!
//! A server can change its build only when it restarts. While the *nemesis* injects crashes and
//! other faults, the group therefore runs a changing mix of both [builds].

mod builds;
mod rollout;

use std::fmt::{self, Debug};
use std::sync::Arc;

use labrt::random_range;
use porcupine::Model;
use rsm::exactly_once::CallError;
use rsm::timed::Timed;
use tester::nemesis::{self, LIVENESS, Limits, Nemesis, Schedule};
use tester::{Cluster, GROUP_0, History, fatal};

use crate::TestClerk;
pub use builds::Upgradable;
use builds::{after, before};
use rollout::{Build, Rollout, StartServer, start_plain, start_timed};

/// Returns a request for a client to send.
type DrawRequest<Q> = Arc<dyn Fn() -> Q + Send + Sync>;

/// A test of a rolling upgrade of the service `M`, under faults. Run it inside
/// [`lab_test!`](tester::lab_test).
///
/// Both builds wrap your current machine. The new one adds a request, a variant and a field to the
/// reply, fields to the state, and a version. So the test shows that your types can take part in an
/// upgrade, but it cannot compare your code with its previous release.
///
/// Clients of both builds run throughout. The test fails if one of their calls fails, if the model
/// `O` could not have given their replies, or if the states of two upgraded servers differ. The
/// model's input and output are your request and reply, or types that implement `From` for them.
pub struct Upgrade<M: Upgradable, O> {
    start: StartServer,
    model: O,
    random_request: DrawRequest<M::Request>,
}

impl<M: Upgradable, O> Upgrade<M, O>
where
    O: Model + Send + Sync + 'static,
    O::Input: From<M::Request> + Clone + Debug + Send,
    O::Output: From<M::Reply> + Clone + Debug + Send,
{
    /// The test of a service without time. `machine` returns its initial state, and clients call
    /// `random_request` for each of their requests.
    pub fn plain(
        machine: impl Fn() -> M + Send + Sync + 'static,
        model: O,
        random_request: impl Fn() -> M::Request + Send + Sync + 'static,
    ) -> Self {
        let start = Box::new(move |build, options| match build {
            Build::Old => start_plain(options, before::Machine::new(machine())),
            Build::New => start_plain(options, after::Machine::new(machine())),
        });
        Upgrade { start, model, random_request: Arc::new(random_request) }
    }

    /// Like [`plain`](Upgrade::plain), for a service with deadlines.
    pub fn timed(
        machine: impl Fn() -> M + Send + Sync + 'static,
        model: O,
        random_request: impl Fn() -> M::Request + Send + Sync + 'static,
    ) -> Self
    where
        M: Timed,
    {
        let start = Box::new(move |build, options| match build {
            Build::Old => start_timed(options, before::Machine::new(machine())),
            Build::New => start_timed(options, after::Machine::new(machine())),
        });
        Upgrade { start, model, random_request: Arc::new(random_request) }
    }

    /// Runs the test until all servers have the new build, and have activated it.
    pub fn complete(self) {
        self.run(Build::New);
    }

    /// Runs the new build on some servers, and then the old one again, which must work as long as
    /// one server has never had the new build.
    pub fn undo(self) {
        self.run(Build::Old);
    }

    /// `final_build` is the one that all servers get after the faults.
    fn run(self, final_build: Build) {
        let schedule = nemesis::schedule(&Limits::harsh().client_duplicates(true));
        let rollout = Rollout::new(schedule.servers);
        let cluster = rollout.start_cluster(self.start);
        cluster.begin("Test: upgrade under faults");
        let history = History::new(&cluster, self.model);
        let new_client =
            |build| Client::<M, O>::new(build, &cluster, &history, &self.random_request);

        // The group has data before the upgrade begins.
        let old_client = new_client(Build::Old);
        old_client.call();

        // During the faults, each server gets the new build when it restarts after a random time.
        rollout.spread_over(schedule.duration_ms);
        if final_build == Build::Old {
            rollout.install(0, Build::Old); // a complete rollout cannot be undone
        }
        let nemesis = Nemesis::start(&cluster, &schedule, {
            let rollout = rollout.clone();
            move || rollout.leader()
        });
        let tasks: Vec<_> = [Build::Old, Build::New]
            .into_iter()
            .cycle()
            .take(schedule.clients)
            .map(|build| new_client(build).spawn(&cluster, schedule.clone(), final_build))
            .collect();
        nemesis.finish();
        nemesis::within(LIVENESS, "a client is still waiting for a reply", || {
            tasks.iter().all(|task| task.is_finished())
        });

        // A rolling restart gives all servers the final build, without an outage.
        let clients = [old_client, new_client(Build::New)];
        let group = cluster.group(GROUP_0);
        for server in 0..schedule.servers {
            rollout.install(server, final_build);
            group.shutdown_server(server);
            group.start_server(server);
            group.connect_one(server);
            for client in &clients {
                client.call();
            }
        }

        // The final build serves every request that it knows, for clients of both builds.
        if final_build == Build::New {
            let clerk = TestClerk::<after::Machine<M>>::new(&cluster, GROUP_0);
            if let Err(error) = clerk.call(after::Input::New) {
                fatal!("a new request fails, although all servers know it: {error}");
            }
        }
        for client in clients.iter().cycle().take(FINAL_CALLS) {
            client.call();
        }
        history.check();
        cluster.end();
    }
}

/// The number of calls after the rollout, which is enough for the servers to take snapshots.
const FINAL_CALLS: usize = 20;

/// While an upgrade is to stay, a client tries the new request after one call in so many.
const NEW_REQUEST_ONE_IN: u32 = 10;

impl<M: Upgradable, O> Debug for Upgrade<M, O> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Upgrade").finish_non_exhaustive()
    }
}

/// A client of either build, which sends requests that both know, and records them.
struct Client<M: Upgradable, O: Model> {
    clerk: BuildClerk<M>,
    history: History<O>,
    id: i64,
    random_request: DrawRequest<M::Request>,
}

enum BuildClerk<M> {
    Old(TestClerk<before::Machine<M>>),
    New(TestClerk<after::Machine<M>>),
}

impl<M: Upgradable, O> Client<M, O>
where
    O: Model + Send + Sync + 'static,
    O::Input: From<M::Request> + Clone + Debug + Send,
    O::Output: From<M::Reply> + Clone + Debug + Send,
{
    fn new(
        build: Build,
        cluster: &Cluster,
        history: &History<O>,
        random_request: &DrawRequest<M::Request>,
    ) -> Client<M, O> {
        let clerk = match build {
            Build::Old => BuildClerk::Old(TestClerk::new(cluster, GROUP_0)),
            Build::New => BuildClerk::New(TestClerk::new(cluster, GROUP_0)),
        };
        let id = history.new_client();
        Client { clerk, history: history.clone(), id, random_request: Arc::clone(random_request) }
    }

    /// Sends a random request. The call has no deadline, so no fault excuses an error.
    fn call(&self) {
        let request = (self.random_request)();
        let input = request.clone().into();
        let outcome = self.history.record(self.id, input, |_| self.send(request).map(Into::into));
        if let Err(error) = outcome {
            let build = if matches!(self.clerk, BuildClerk::Old(_)) { "old" } else { "new" };
            fatal!("a call of a client with the {build} build has failed: {error}");
        }
    }

    fn send(&self, request: M::Request) -> Result<M::Reply, CallError> {
        match &self.clerk {
            BuildClerk::Old(clerk) => {
                let before::Output::Own { reply } = clerk.call(before::Input::Own(request))?;
                Ok(reply)
            }
            BuildClerk::New(clerk) => match clerk.call(after::Input::Own(request))? {
                after::Output::Own { reply, .. } => Ok(reply),
                after::Output::New => fatal!("an old request has got the reply to the new one"),
            },
        }
    }

    /// Starts a task that makes the schedule's number of calls.
    fn spawn(
        self,
        cluster: &Cluster,
        schedule: Schedule,
        final_build: Build,
    ) -> labrt::JoinHandle<()> {
        let early_adopter = TestClerk::<after::Machine<M>>::new(cluster, GROUP_0);
        tester::spawn(move || {
            for _ in 0..schedule.operations {
                labrt::sleep(schedule.pause());
                self.call();
                if final_build == Build::New && random_range(0..NEW_REQUEST_ONE_IN) == 0 {
                    let _ = early_adopter.call(after::Input::New); // rejected until the upgrade
                }
            }
        })
    }
}
