//! A service whose requests take time to execute, so that its state machine can be the bottleneck.
//!
//! The key/value services execute in no virtual time, so only their links can be overloaded. Here,
//! each request says how long the state machine must sleep for it.

use std::collections::BTreeMap;
use std::time::Duration;

use labrpc::{Method, Servers};
use rsm::typed::Query;
use rsm::{Options, Reads, Rsm};
use serde::{Deserialize, Serialize};

use crate::group::Group;
use crate::services::{Clerk, Service};
use crate::workload::Request;

/// The state machine. It keeps values by key only so that its snapshots have a realistic size.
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
        Work { micros: request.cost.as_micros() as u64, key: request.key, value: request.value() }
    }
}

impl rsm::typed::Request<Costly> for Work {
    type Reply = ();

    fn execute(self, machine: &mut Costly) {
        self.look(machine); // A write takes as long as a read.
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

/// The RPC for a write. A reply of `None` tells the clerk to try another server.
struct WriteCall;

impl Method for WriteCall {
    const SERVICE: &'static str = "Costly";
    const METHOD: &'static str = "Write";
    type Args = Work;
    type Reply = Option<()>;
}

/// The same for a read, which the server may execute without logging it.
struct ReadCall;

impl Method for ReadCall {
    const SERVICE: &'static str = "Costly";
    const METHOD: &'static str = "Read";
    type Args = Work;
    type Reply = Option<()>;
}

impl Service for Costly {
    fn start(options: Options, reads: Reads) -> (Rsm<Self>, [labrpc::Service; 2]) {
        let rsm = Rsm::start(options, Costly::default()).unwrap();
        let service = labrpc::Service::new("Costly");
        let service = rsm.serve::<WriteCall>(service, Result::ok);
        let service = rsm.serve_read::<ReadCall>(reads, service, Result::ok);
        let services = rsm.services(service);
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
