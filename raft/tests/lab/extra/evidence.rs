//! Shorthands for writing a `Finding`, which becomes the report of a failed test.

use std::time::Duration;

use raft::Role;
use tester::ServerName;
use tester::safety::Finding;
use tester::timeline::run_time;

use crate::harness::Fixture;

/// Lets a finding refer to servers by their numbers.
pub trait ServerEvidence {
    /// Names the servers that the report is about.
    fn servers(self, servers: impl IntoIterator<Item = usize>) -> Self;

    /// Adds a step to the report: at this time, `server` did or experienced what `text` says.
    fn event(self, at: Duration, server: usize, text: impl Into<String>) -> Self;
}

impl ServerEvidence for Finding {
    fn servers(self, servers: impl IntoIterator<Item = usize>) -> Self {
        self.nodes(servers.into_iter().map(server_name))
    }

    fn event(self, at: Duration, server: usize, text: impl Into<String>) -> Self {
        self.step(at, [server_name(server)], text)
    }
}

/// The name of a server in a finding.
pub fn server_name(server: usize) -> ServerName {
    ServerName::new(0, server)
}

/// When a server took this role in this term, for a step of a finding. Where that is not recorded,
/// as on threads, it is the present time.
pub fn took_role_at(fixture: &Fixture, server: usize, term: u64, role: Role) -> Duration {
    fixture.group().took_role_at(server, term, role).unwrap_or_else(run_time)
}
