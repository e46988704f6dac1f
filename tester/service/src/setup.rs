//! The size and the settings of a test's groups.

use tester::ClusterOptions;
use tester::nemesis::Schedule;

/// Small enough that even a short test takes snapshots and sends them to other servers.
const MAX_RAFT_STATE: usize = 2000;

/// What a [`Harness`](crate::Harness) starts. You can make one from a number of servers, from a
/// [`Schedule`] or from [`ClusterOptions`], and it then describes a single group.
#[derive(Clone, Debug)]
pub struct Setup {
    pub(crate) options: ClusterOptions,
    pub(crate) groups: u64,
    pub(crate) max_raft_state: Option<usize>,
}

impl Setup {
    /// Sets the number of groups, which must be at least 1. They are numbered from 0, and all have
    /// the same size.
    #[must_use]
    pub fn groups(self, groups: u64) -> Setup {
        Setup { groups, ..self }
    }

    /// Sets [`rsm::Options::max_raft_state`]. The default is 2,000 bytes. The oracle's limit on the
    /// size of the log assumes such a small value.
    #[must_use]
    pub fn max_raft_state(self, max_raft_state: Option<usize>) -> Setup {
        Setup { max_raft_state, ..self }
    }
}

impl From<ClusterOptions> for Setup {
    fn from(options: ClusterOptions) -> Setup {
        Setup { options, groups: 1, max_raft_state: Some(MAX_RAFT_STATE) }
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
