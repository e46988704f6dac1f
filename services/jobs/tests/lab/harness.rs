//! The set-up that the queue's simulated tests share.

use jobs::machine::{Jobs, Query, Request};
use jobs::{Clerk, Server};

pub type Harness = service_tester::Harness<Server>;

/// The number of the queue's only group of servers.
pub const GROUP: u64 = 0;

/// A time for which to hide a job that must not return during the test.
pub const LONG_HIDE_MS: u64 = 60_000;

/// Starts three servers whose tasks are never held up, for tests that measure times.
pub fn start_without_pauses(description: &str) -> Harness {
    labrt::sim::set_pauses(Some(labrt::sim::Pauses::NONE));
    let harness = Harness::timed(3, |_group| Jobs::default());
    harness.cluster().begin(description);
    harness
}

/// Waits until a new cluster answers, so that the first election is part of no measurement.
#[track_caller]
pub fn await_leader(clerk: &Clerk) {
    tester::assert_eq!(clerk.query(Query::Count), Ok(Some(0)));
}

/// Adds a job whose body does not matter.
pub fn put_job(clerk: &Clerk) {
    clerk.call(Request::Put { body: "job".into() }).unwrap();
}

/// The length of the longest log, with the entries in its snapshot.
pub fn log_length(harness: &Harness) -> u64 {
    let last = |server: &Server| server.rsm().raft().inspect(|node| node.last().index.get());
    harness.servers(GROUP).iter().map(last).max().unwrap_or(0)
}
