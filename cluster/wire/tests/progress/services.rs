//! The interface of the services under test, and two of them: kvraft, and a machine with costs.

use std::collections::BTreeMap;
use std::time::Duration;

use kvapi::Version;
use kvraft::versioned::{self, KvServer};
use labrpc::{Method, Servers};
use labrt::Instant;
use rsm::{Options, Query, Reads, Rsm, StateMachine};
use serde::{Deserialize, Serialize};

use crate::environment::Request;
use crate::group::Group;

/// Makes a request until a deadline, and returns whether it was answered.
pub(crate) type Clerk = Box<dyn Fn(Request, Instant) -> bool + Send>;

pub(crate) trait Service: StateMachine + Sized {
    fn start(options: Options, reads: Reads) -> (Rsm<Self>, [labrpc::Service; 2]);

    /// A clerk. Its links have the servers' latency, and unlimited bandwidth.
    fn clerk(group: &Group<Self>) -> Clerk;

    /// Adds whatever the service needs besides the loaded group.
    fn prepare(_: &Group<Self>) {}

    /// Carries out a join or a leave.
    fn move_shards(_: &Group<Self>) {
        unreachable!("this service has no shards");
    }
}

/// A clerk that puts the load on `busy_key`. Those Puts have a wrong version, so the state does
/// not grow with the load. They go through the log all the same.
pub(crate) fn key_value_clerk(
    clerk: impl kvapi::Clerk + Send + 'static,
    busy_key: String,
) -> Clerk {
    Box::new(move |request, deadline| {
        let key = request.key.map_or(busy_key.clone(), |key| key.to_string());
        let error = match request.is_read {
            true => clerk.get_until(deadline, &key).err(),
            false => clerk.put_until(deadline, &key, &value(request), version(request)).err(),
        };
        error != Some(kvapi::Error::TimedOut)
    })
}

fn version(request: Request) -> Version {
    if request.key.is_some() { Version::ZERO } else { Version::new(1) }
}

fn value(request: Request) -> String {
    "v".repeat(request.bytes)
}

impl Service for versioned::Machine {
    fn start(options: Options, reads: Reads) -> (Rsm<Self>, [labrpc::Service; 2]) {
        let server = KvServer::start(options).unwrap().with_reads(reads);
        (server.rsm().clone(), server.services())
    }

    fn clerk(group: &Group<Self>) -> Clerk {
        let clerk = versioned::Clerk::new(group.ends()).unwrap();
        key_value_clerk(clerk.with_timeout(group.clerk_timeout()), "k".into())
    }
}

/// Sleeps for as long as each request says, which costs only virtual time.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Costly(BTreeMap<u32, String>);

#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub(crate) struct Work {
    micros: u64,
    key: Option<u32>,
    value: String,
}

impl From<Request> for Work {
    fn from(request: Request) -> Work {
        Work { micros: request.cost.as_micros() as u64, key: request.key, value: value(request) }
    }
}

impl rsm::Request<Costly> for Work {
    type Reply = ();

    fn execute(self, machine: &mut Costly) {
        self.look(machine);
        machine.0.extend(self.key.map(|key| (key, self.value)));
    }
}

impl Query<Costly> for Work {
    fn look(&self, _: &Costly) {
        labrt::sleep(Duration::from_micros(self.micros));
    }
}

rsm::requests! {
    pub enum Entry for Costly => Reply { Work(Work) }
}

struct Call<const IS_READ: bool>;

impl<const IS_READ: bool> Method for Call<IS_READ> {
    const SERVICE: &'static str = "Costly";
    const METHOD: &'static str = if IS_READ { "Read" } else { "Write" };
    type Args = Work;
    type Reply = Option<()>;
}

impl Service for Costly {
    fn start(options: Options, reads: Reads) -> (Rsm<Self>, [labrpc::Service; 2]) {
        let rsm = Rsm::start(options, Costly::default()).unwrap();
        let service = rsm.serve::<Call<false>>(labrpc::Service::new("Costly"), Result::ok);
        let services = rsm.services(rsm.serve_read::<Call<true>>(reads, service, Result::ok));
        (rsm, services)
    }

    fn clerk(group: &Group<Self>) -> Clerk {
        let servers = Servers::new(group.ends()).unwrap().with_timeout(group.clerk_timeout());
        Box::new(move |request, deadline| match request.is_read {
            true => servers.ask_until::<Call<true>, _>(deadline, &request.into(), |it| it).is_ok(),
            false => {
                servers.ask_until::<Call<false>, _>(deadline, &request.into(), |it| it).is_ok()
            }
        })
    }
}
