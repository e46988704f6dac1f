//! The settings with which a server starts.

use std::time::Duration;

use labrpc::ClientEnd;
use labrt::Persister;

use crate::consensus::{Config, Rules};
use crate::timing::Timing;
use crate::types::ServerId;

/// Replaces a latency that does not fit into 64 bits. It is small enough that the timeouts, which
/// are multiples of it, still fit and so remain consistent.
const OVERFLOW_LATENCY_MILLIS: u64 = u64::MAX / 64;

/// What a Raft server needs in order to start.
#[derive(Debug)]
pub struct Options {
    /// Client ends to all servers of the group, including this one, in the same order on every
    /// server.
    pub peers: Vec<ClientEnd>,
    /// This server's index in `peers`.
    pub me: usize,
    /// This server's disk. Before the first start, [declare it new](Persister::declare_new), or
    /// the server takes no part in electing the group's first leader.
    pub persister: Persister,
    /// Timing, optional rules and limits. All servers of the group need the same values.
    pub tuning: Tuning,
}

/// The settings that may differ between groups: timing, optional rules and limits.
///
/// By default, an election starts after 300 to 600 ms without a message from the leader, and the
/// optional rules keep the group available while some of its servers are partitioned or slow. The
/// defaults suit a one-way latency of up to 250 ms. On slower links the group never gets a leader,
/// so use [`for_links_of`](Tuning::for_links_of) there.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Tuning {
    /// The timeouts and intervals. [`Raft::start`](crate::Raft::start) rejects inconsistent
    /// values.
    pub timing: Timing,
    /// Which extensions to the paper's rules are enabled.
    pub rules: Rules,
    /// A leader rejects proposals while it has this many uncommitted entries. The default is
    /// 100,000.
    pub max_uncommitted_entries: usize,
    /// A leader also rejects proposals when its uncommitted commands reach this many bytes,
    /// although it accepts a single command of any size. The default is 64 MiB.
    pub max_uncommitted_bytes: usize,
}

impl Tuning {
    /// The rules of the paper's Figure 2 alone.
    pub fn paper() -> Tuning {
        Tuning { rules: Rules::PAPER, ..Tuning::default() }
    }

    /// Timing for a network whose one-way latency is at most `one_way`. It allows that long for a
    /// heartbeat and again for the reply, and one lost heartbeat does not start an election. For
    /// example, 500 ms gives a heartbeat every 500 ms and an election timeout of 3.3 to 6.6 s.
    ///
    /// `one_way` must be less than a second, because the services' clerks wait 2 s for a server and
    /// a write takes two messages.
    pub fn for_links_of(one_way: Duration) -> Tuning {
        let one_way_millis = u64::try_from(one_way.as_millis()).unwrap_or(OVERFLOW_LATENCY_MILLIS);
        let round_trip = one_way_millis.saturating_mul(2);

        // The defaults assume a fast network, so add three round trips to the election timeout,
        // and two to the time after which a request is resent.
        let election_margin = round_trip.saturating_mul(3);
        let resend_margin = round_trip.saturating_mul(2);

        let standard = Timing::default();
        let election_min = standard.election_min.saturating_add(election_margin);
        let timing = Timing {
            heartbeat: standard.heartbeat.max(one_way_millis),
            election_min,
            election_max: election_min.saturating_mul(2),
            resend: standard.resend.saturating_add(resend_margin),
            resend_snapshot: standard.resend_snapshot.saturating_add(resend_margin),
            ..standard
        };
        Tuning { timing, ..Tuning::default() }
    }

    /// The configuration of the consensus core for server `id` in a group of `servers`.
    pub(super) fn core_config(self, id: ServerId, servers: u32) -> Config {
        let Tuning { timing, rules, max_uncommitted_entries, max_uncommitted_bytes } = self;
        Config {
            timing,
            rules,
            max_uncommitted_entries,
            max_uncommitted_bytes,
            delayed_saves: true,
            ..Config::new(id, servers)
        }
    }
}

impl Default for Tuning {
    fn default() -> Tuning {
        // The core defines the defaults, which depend on neither the id nor the group's size.
        let Config { timing, rules, max_uncommitted_entries, max_uncommitted_bytes, .. } =
            Config::new(ServerId::new(0), 1);
        Tuning { timing, rules, max_uncommitted_entries, max_uncommitted_bytes }
    }
}
