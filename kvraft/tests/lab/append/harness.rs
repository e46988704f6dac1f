//! Clusters of the service with Put, Append and Get.

use kvraft::Reads;
use kvraft::append::{Clerk, KvServer, Machine, Options, SESSION_WINDOW};
use tester::kv::append::AppendHarness;
use tester::{Cluster, Lines};

use crate::harness::{Running, Servers};

impl Servers {
    /// Starts servers of the service with Put, Append and Get.
    pub fn set_up(self) -> (AppendHarness, Running<Machine>) {
        self.set_up_reading(Reads::Logged)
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
        let running = Running::default();
        let started = running.clone();
        let options = self.cluster_options().lines(Lines::Bare);
        let cluster = Cluster::new(options, move |setup| {
            let me = setup.me;
            let options = Options { session_window, ..Options::new(self.options(setup)) };
            let server = KvServer::start(options);
            let server = server.unwrap_or_else(|error| panic!("server {me}: {error}"));
            let server = server.with_reads(reads);
            started.host(me, &server, server.services())
        });
        let clerk = |_: &_, servers| Clerk::new(servers).expect("there are servers");
        (AppendHarness::new(cluster, clerk), running)
    }
}
