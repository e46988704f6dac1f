//! Clusters of the service with Put, Append and Get.

use kvraft::Reads;
use kvraft::append::{Clerk, KvServer, Machine, Options, SESSION_WINDOW};
use tester::kv::append::AppendHarness;
use tester::{Cluster, Lines};

use crate::harness::{Running, Servers};

impl Servers {
    /// Starts servers of the service with Put, Append and Get.
    pub fn set_up(self) -> (AppendHarness, Running<Machine>) {
        self.set_up_starting(|options| start_with(options, Reads::Logged, SESSION_WINDOW))
    }

    /// The same, with this way to answer Gets.
    pub fn set_up_reading(self, reads: Reads) -> (AppendHarness, Running<Machine>) {
        self.set_up_with(reads, SESSION_WINDOW)
    }

    /// The same, with this value for [`Options::session_window`].
    pub fn set_up_with(
        self,
        reads: Reads,
        session_window: u64,
    ) -> (AppendHarness, Running<Machine>) {
        self.set_up_starting(move |options| start_with(options, reads, session_window))
    }

    fn set_up_starting(
        self,
        start: impl Fn(rsm::Options) -> Result<KvServer, rsm::Error> + Send + Sync + 'static,
    ) -> (AppendHarness, Running<Machine>) {
        let running = Running::default();
        let started = running.clone();
        let options = self.cluster_options().lines(Lines::Bare);
        let cluster = Cluster::new(options, move |setup| {
            let (me, checks) = (setup.me, setup.checks.clone());
            let server = start(self.options(setup));
            let server = server.unwrap_or_else(|error| panic!("server {me}: {error}"));
            checks.watch(server.rsm().raft());
            checks.limit_repeated_requests();
            started.host(me, &server, server.services())
        });
        let clerk = |_: &_, servers| Clerk::new(servers).expect("there are servers");
        (AppendHarness::new(cluster, clerk), running)
    }
}

fn start_with(
    replica: rsm::Options,
    reads: Reads,
    session_window: u64,
) -> Result<KvServer, rsm::Error> {
    Ok(KvServer::start(Options { replica, session_window })?.with_reads(reads))
}
