//! The size and the settings of a test's groups.

use tester::nemesis::Schedule;
use tester::{ClusterOptions, fatal};

/// The size of Raft's state, in bytes, at which a server takes a snapshot. It is small enough that
/// even a short test takes snapshots and sends them to other servers.
pub(crate) const DEFAULT_MAX_RAFT_STATE: usize = 2000;

/// The largest `max_raft_state` that leaves a correct server room below the oracle's limit on the
/// size of the log, which is at least 16 KiB.
const LARGEST_CHECKED_RAFT_STATE: usize = 8 * 1024;

/// What a [`Harness`](crate::Harness) starts. You can make one from a number of servers, from a
/// [`Schedule`] or from [`ClusterOptions`], and it then describes a single group.
#[derive(Clone, Debug)]
pub struct Setup {
    pub(crate) options: ClusterOptions,
    pub(crate) groups: u64,
    pub(crate) max_raft_state: Option<usize>,
}

impl Setup {
    /// Sets the number of groups, which must be at least 1. They are numbered from 0, or after
    /// the existing groups, and all have the same size.
    #[must_use]
    pub fn groups(self, groups: u64) -> Setup {
        Setup { groups, ..self }
    }

    /// Sets [`rsm::Options::max_raft_state`]. The default is 2,000 bytes. The oracle checks the
    /// size of the log only for values of up to 8 KiB.
    #[must_use]
    pub fn max_raft_state(self, max_raft_state: Option<usize>) -> Setup {
        Setup { max_raft_state, ..self }
    }

    /// Whether a correct server's log may exceed the oracle's limit, which must then be lifted.
    pub(crate) fn has_long_logs(&self) -> bool {
        self.max_raft_state.is_none_or(|bytes| bytes > LARGEST_CHECKED_RAFT_STATE)
    }

    /// Returns the setup, or fails the test if it has no servers.
    #[track_caller]
    pub(crate) fn checked(self) -> Setup {
        let groups = self.groups;
        let size = self.options.servers;
        if groups == 0 || size == 0 {
            fatal!("a harness needs at least one server, not {groups} groups of {size}");
        }
        self
    }
}

impl From<ClusterOptions> for Setup {
    fn from(options: ClusterOptions) -> Setup {
        Setup { options, groups: 1, max_raft_state: Some(DEFAULT_MAX_RAFT_STATE) }
    }
}

impl From<usize> for Setup {
    fn from(servers: usize) -> Setup {
        ClusterOptions::new(servers).into()
    }
}

/// The schedule's number of servers, with timeouts that suit its latency.
impl From<&Schedule> for Setup {
    fn from(schedule: &Schedule) -> Setup {
        ClusterOptions::new(schedule.servers).tuning(schedule.tuning()).into()
    }
}
