//! The interface through which the scenario drives any service, and its implementation for kvraft.

use kvapi::Version;
use kvraft::versioned::{self, KvServer};
use labrt::Instant;
use rsm::{Options, Reads, Rsm, StateMachine};

use crate::group::Group;
use crate::workload::Request;

/// A service's client, which retries a request until a deadline. Returns whether it was answered.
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

/// Adapts the client of a key/value service. Any reply counts as an answer, even an error.
///
/// A write that has a key creates that key, with version 0. All other requests go to `busy_key`,
/// which does not exist. Their Puts ask for version 1, so they go through the log but are then
/// rejected, and the state does not grow with the load.
pub(crate) fn key_value_clerk(
    clerk: impl kvapi::Clerk + Send + 'static,
    busy_key: String,
) -> Clerk {
    Box::new(move |request, deadline| {
        let (key, version) = match request.key {
            Some(key) => (key.to_string(), Version::ZERO),
            None => (busy_key.clone(), Version::new(1)),
        };
        let error = if request.is_read {
            clerk.get_until(deadline, &key).err()
        } else {
            clerk.put_until(deadline, &key, &request.value(), version).err()
        };
        error != Some(kvapi::Error::TimedOut)
    })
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
