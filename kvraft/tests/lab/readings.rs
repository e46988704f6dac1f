//! Reads keys from one chosen server, and formats the results for a failure report.
//!
//! Only a leader answers Gets, so a follower's state can be wrong without any client noticing. To
//! see that state, [`read_at`] drops the requests of all other servers. They can then still vote,
//! but cannot be elected, so the chosen server has to take over.

use std::time::Duration;

use kvapi::{Clerk as _, Error};
use labrpc::LinkFaults;
use tester::kv::KvHarness;
use tester::{Group, fatal};

use crate::harness::Found;

/// The longest wait for the election of a particular server, and for its answers.
const ELECTION_TIME: Duration = Duration::from_secs(30);

/// The result of a Get, and the time of the run at which it returned.
pub struct Reading {
    pub found: Found,
    pub returned_at: Duration,
}

/// Makes `server` the leader, and reads `keys` from it. It must have the whole log to be elected.
pub fn read_at(harness: &KvHarness, server: usize, keys: &[String]) -> Vec<Reading> {
    let group = harness.cluster().group(0);
    let muted = LinkFaults { cut_requests: true, ..LinkFaults::default() };
    set_links_of_others(&group, server, &muted);

    let clerk = harness.make_clerk_to(&[server]);
    let deadline = labrt::now() + ELECTION_TIME;
    let mut readings = Vec::new();
    for key in keys {
        let found = clerk.get_until(deadline, key);
        if found == Err(Error::TimedOut) {
            fatal!(
                "liveness: only S{server} can ask for votes, and after {} s Get({key}) has no \
                 answer there: {}",
                ELECTION_TIME.as_secs(),
                group.situation()
            );
        }
        readings.push(Reading { found, returned_at: tester::timeline::run_time() });
    }

    set_links_of_others(&group, server, &LinkFaults::default());
    harness.delete_clerk(&clerk);
    readings
}

/// Sets the faults of the calls that all servers except `server` make.
fn set_links_of_others(group: &Group, server: usize, faults: &LinkFaults) {
    for from in (0..group.n()).filter(|&from| from != server) {
        for to in 0..group.n() {
            group.set_link(from, to, faults.clone());
        }
    }
}

/// A result of a Get as text for a report.
pub fn describe_found(found: &Found) -> String {
    match found {
        Ok((value, version)) => format!("{} at version {version}", excerpt(value)),
        Err(error) => error.to_string(),
    }
}

/// The beginning of a key or a value for a report, in quotes if it would be hard to see otherwise.
pub fn excerpt(text: &str) -> String {
    let beginning = format!("{text:.20}");
    let is_plain = !text.is_empty() && beginning.bytes().all(|byte| byte.is_ascii_graphic());
    if is_plain { beginning } else { format!("{beginning:?}") }
}
