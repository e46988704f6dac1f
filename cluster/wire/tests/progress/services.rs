//! The interface of the services under test, and two of them: kvraft, and a machine with costs.

use std::collections::BTreeMap;
use std::time::Duration;

use kvapi::Version;
use kvraft::versioned::{self, KvServer};
use labrpc::{Method, Servers};
use labrt::Instant;
use rsm::{Options, Query, Reads, Rsm, StateMachine};
use serde::{Deserialize, Serialize};

use crate::group::Group;
use crate::workload::Request;

/// Makes a request until a deadline, and returns whether it was answered.
pub(crate) type Clerk = Box<dyn Fn(Request, Instant) -> bool + Send>;

/// A replicated state machine that the scenario can start and put under load.
pub(crate) trait Service: StateMachine + Sized {
    /// Starts one server. Returns its rsm, and the RPC services of the server and of its Raft.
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
        let error = if request.is_read {
            clerk.get_until(deadline, &key).err()
        } else {
            clerk.put_until(deadline, &key, &value(request), version(request)).err()
        };
        error != Some(kvapi::Error::TimedOut)
    })
}

/// Version 0 creates a key. Version 1 is rejected, because the busy key does not exist.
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
        let clerk = versioned::Clerk::new(group.new_client_ends()).unwrap();
        key_value_clerk(clerk.with_timeout(group.clerk_timeout()), "k".into())
    }
}

/// Sleeps for as long as each request says, which costs only virtual time.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Costly(BTreeMap<u32, String>);

/// A request to [`Costly`]: it takes `micros` to execute, and stores `value` if there is a `key`.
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
        if let Some(key) = self.key {
            let Costly(values) = machine;
            values.insert(key, self.value);
        }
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

/// The two RPC methods of [`Costly`]. A reply of `None` tells the clerk to try another server.
struct Call<const IS_READ: bool>;
type ReadCall = Call<true>;
type WriteCall = Call<false>;

impl<const IS_READ: bool> Method for Call<IS_READ> {
    const SERVICE: &'static str = "Costly";
    const METHOD: &'static str = if IS_READ { "Read" } else { "Write" };
    type Args = Work;
    type Reply = Option<()>;
}

impl Service for Costly {
    fn start(options: Options, reads: Reads) -> (Rsm<Self>, [labrpc::Service; 2]) {
        let rsm = Rsm::start(options, Costly::default()).unwrap();
        let service = rsm.serve::<WriteCall>(labrpc::Service::new("Costly"), Result::ok);
        let services = rsm.services(rsm.serve_read::<ReadCall>(reads, service, Result::ok));
        (rsm, services)
    }

    fn clerk(group: &Group<Self>) -> Clerk {
        let servers =
            Servers::new(group.new_client_ends()).unwrap().with_timeout(group.clerk_timeout());
        Box::new(move |request, deadline| {
            let work = Work::from(request);
            if request.is_read {
                servers.ask_until::<ReadCall, _>(deadline, &work, |reply| reply).is_ok()
            } else {
                servers.ask_until::<WriteCall, _>(deadline, &work, |reply| reply).is_ok()
            }
        })
    }
}
