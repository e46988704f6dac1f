//! Clusters of the service with Put, Append and Get.
//!
//! A test gets a harness, which creates clerks and checks their history, and the [`Running`]
//! servers, which it can inspect without the network.

use kvraft::Reads;
use kvraft::append::{Clerk, KvServer, Machine, Options, SESSION_WINDOW};
use tester::Cluster;
use tester::kv::append::AppendHarness;
use tester::parts::Lines;

use crate::harness::{Running, Servers};

// Two test programs include this file, and look for its modules in different folders.
#[path = "checked_clerk.rs"]
mod checked_clerk;
pub use checked_clerk::CheckedClerk;

impl Servers {
    /// Starts servers of the service with Put, Append and Get.
    pub fn set_up(self) -> (AppendHarness, Running<Machine>) {
        self.set_up_starting(|options| start_with(options, Reads::Logged, SESSION_WINDOW))
    }

    /// Like [`Servers::set_up`], with this way to answer Gets.
    pub fn set_up_reading(self, reads: Reads) -> (AppendHarness, Running<Machine>) {
        self.set_up_with(reads, SESSION_WINDOW)
    }

    /// Like [`Servers::set_up_reading`], with this value for [`Options::session_window`].
    pub fn set_up_with(
        self,
        reads: Reads,
        session_window: u64,
    ) -> (AppendHarness, Running<Machine>) {
        self.set_up_starting(move |options| start_with(options, reads, session_window))
    }

    /// Creates a cluster that calls `start` whenever a server starts or restarts.
    fn set_up_starting(
        self,
        start: impl Fn(rsm::Options) -> Result<KvServer, rsm::Error> + Send + Sync + 'static,
    ) -> (AppendHarness, Running<Machine>) {
        let replicas = Running::default();
        let cluster = Cluster::new(self.cluster_options().lines(Lines::Bare), {
            let replicas = replicas.clone();
            move |setup| {
                let me = setup.me;
                let checks = setup.checks.clone();
                let server = start(self.options(setup))
                    .unwrap_or_else(|error| panic!("server {me}: {error}"));

                checks.watch(server.rsm().raft());
                checks.limit_repeated_requests();
                replicas.host(me, &server, server.services())
            }
        });

        (AppendHarness::new(cluster, CheckedClerk::new), replicas)
    }
}

/// Starts a server with the options that go beyond the lab.
fn start_with(
    replica: rsm::Options,
    reads: Reads,
    session_window: u64,
) -> Result<KvServer, rsm::Error> {
    Ok(KvServer::start(Options { replica, session_window })?.with_reads(reads))
}
