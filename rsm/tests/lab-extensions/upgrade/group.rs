//! A group of three servers, each of which can be restarted with any [`Build`].
//!
//! The builds have different types, so [`Server`] and [`Call`] stand for a server and a request of
//! any of them. The cluster starts servers through a callback, with which the test shares one
//! [`Slot`] for each server.

use std::sync::Arc;
use std::time::Duration;

use labrt::Mutex;
use rsm::{Options, Rsm, StateMachine, SubmitError};
use tester::parts::Hosted;
use tester::{Cluster, ClusterOptions, ServerSetup, hosted};

use crate::machines::sums::{
    GrownRequest, Request, announcing, first, second, with_lower_version, with_other_field,
    without_field, without_request,
};
use crate::support::{GROUP_SIZE, empty_service, server_options};

/// So small that the servers take a snapshot every few requests.
const MAX_RAFT_STATE: usize = 600;

/// Selects one of the builds in [`sums`](crate::machines::sums).
#[derive(Clone, Copy, Debug)]
pub enum Build {
    First,
    Announcing,
    Second,
    WithoutRequest,
    WithoutField,
    WithOtherField,
    WithLowerVersion,
}

/// A request to a server of any build.
#[derive(Clone, Copy)]
pub enum Call {
    Add(u64),
    /// Only the second build knows this one.
    Read,
}

/// The outcome of starting a server.
#[derive(Clone)]
enum Server {
    First(Rsm<first::Sum>),
    Announcing(Rsm<announcing::Sum>),
    Second(Rsm<second::Sum>),
    /// It did not start, for this reason.
    Refused(String),
}

struct Slot {
    /// The build with which the server starts next.
    build: Build,
    /// The outcome of its latest start.
    server: Option<Server>,
}

type Slots = Arc<Mutex<Vec<Slot>>>;

pub struct Group {
    pub cluster: Cluster,
    slots: Slots,
}

impl Group {
    /// Starts three servers of the same build.
    pub fn start(title: &str, build: Build) -> Group {
        let slots = Slots::default();
        slots.lock().resize_with(GROUP_SIZE, || Slot { build, server: None });
        let cluster = Cluster::new(ClusterOptions::new(GROUP_SIZE), {
            let slots = Arc::clone(&slots);
            move |setup| start_server(setup, &slots)
        });
        cluster.begin(title);
        Group { cluster, slots }
    }

    pub fn restart(&self, server: usize, build: Build) {
        let group = self.cluster.group(0);
        group.shutdown_server(server);
        self.slots.lock()[server].build = build;
        group.start_server(server);
        group.connect_one(server);
    }

    /// Restarts a server with a build that must refuse its data, and returns the error message.
    pub fn restart_expecting_refusal(&self, server: usize, build: Build) -> String {
        self.restart(server, build);
        let Some(Server::Refused(error)) = self.slots.lock()[server].server.take() else {
            panic!("{build:?}: the server has started")
        };
        error
    }

    /// Submits the call to one server, in the types of its build. A leader of the first build
    /// cannot even be given a `Read`, which counts as `NotYet`.
    fn submit_at(&self, index: usize, call: Call) -> Result<u64, SubmitError> {
        let server = self.slots.lock()[index].server.clone().expect("all servers run");
        match (server, call) {
            (Server::First(rsm), Call::Add(amount)) => rsm.submit(Request::Add(amount)),
            (Server::First(rsm), Call::Read) if rsm.raft().state().is_leader() => {
                Err(SubmitError::NotYet { server: index + 1, why: "it leads".to_owned() })
            }
            (Server::First(_), Call::Read) => Err(SubmitError::WrongLeader),
            (Server::Announcing(rsm), Call::Add(amount)) => rsm.submit(Request::Add(amount)),
            (Server::Second(rsm), Call::Add(amount)) => rsm.submit(GrownRequest::Add(amount)),
            (Server::Second(rsm), Call::Read) => rsm.submit(GrownRequest::Read),
            _ => panic!("all servers run"),
        }
    }

    /// Submits to one server after the other until the leader answers.
    pub fn submit(&self, call: Call) -> Result<u64, SubmitError> {
        const PAUSE: Duration = Duration::from_millis(20);
        const MAX_ROUNDS: usize = 500; // 10 s of pauses

        for _ in 0..MAX_ROUNDS {
            for index in 0..GROUP_SIZE {
                match self.submit_at(index, call) {
                    Err(SubmitError::WrongLeader) => {}
                    outcome => return outcome,
                }
            }
            labrt::sleep(PAUSE);
        }
        panic!("no server leads for 10 s");
    }

    /// The number of additions that each server has counted, once all have executed everything.
    pub fn additions(&self) -> Vec<u64> {
        labrt::sleep(Duration::from_secs(1));
        let additions = |slot: &Slot| match &slot.server {
            Some(Server::Second(rsm)) => rsm.with_machine(|machine| machine.additions),
            _ => panic!("all servers have the second build"),
        };
        self.slots.lock().iter().map(additions).collect()
    }
}

/// Tries to start the machine `M`, and passes the running server to `wrap`.
fn start_machine<M: StateMachine + Default>(
    options: Options,
    wrap: fn(Rsm<M>) -> Server,
) -> (Server, Vec<Box<dyn Hosted>>) {
    match Rsm::start(options, M::default()) {
        Ok(rsm) => {
            let services = rsm.services(empty_service());
            (wrap(rsm.clone()), vec![hosted(services, move || rsm.kill())])
        }
        Err(error) => (Server::Refused(error.to_string()), Vec::new()),
    }
}

fn must_not_start<M: StateMachine>(_: Rsm<M>) -> Server {
    panic!("a build that must refuse the saved data has started with it")
}

/// Starts the build in the server's slot, and records the outcome there.
fn start_server(setup: ServerSetup, slots: &Slots) -> Vec<Box<dyn Hosted>> {
    let me = setup.me;
    let options = server_options(setup, Some(MAX_RAFT_STATE));
    let build = slots.lock()[me].build;
    let (server, hosted) = match build {
        Build::First => start_machine::<first::Sum>(options, Server::First),
        Build::Announcing => start_machine::<announcing::Sum>(options, Server::Announcing),
        Build::Second => start_machine::<second::Sum>(options, Server::Second),
        Build::WithoutRequest => start_machine::<without_request::Sum>(options, must_not_start),
        Build::WithoutField => start_machine::<without_field::Sum>(options, must_not_start),
        Build::WithOtherField => start_machine::<with_other_field::Sum>(options, must_not_start),
        Build::WithLowerVersion => {
            start_machine::<with_lower_version::Sum>(options, must_not_start)
        }
    };
    slots.lock()[me].server = Some(server);
    hosted
}
