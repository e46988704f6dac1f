//! The configuration of a server: its group, timing, optional rules and limits.
//!
//! Start from [`Config::new`] or [`Config::paper`], and override single fields. The *driver*, which
//! does the I/O for a [`Node`], passes the result to [`Node::restore`]. Only one setting is made
//! later, on the running node: [`Node::tolerate_slow_disks`].

use super::{Members, Node};
use crate::timing::Timing;
use crate::types::ServerId;

const MIB: usize = 1024 * 1024;

/// The configuration of a server, fixed at its start.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Config {
    pub id: ServerId,
    /// The number of servers in the group, including this one; at most 128. Their ids start at 0.
    pub servers: u32,
    /// The initial membership, if the membership can change (§6). With `None`, the group consists
    /// of the same `servers` forever.
    pub members: Option<Members>,
    pub timing: Timing,
    /// Which extensions to the paper's rules are enabled.
    pub rules: Rules,
    /// Whether the driver saves asynchronously, and reports each completed save with
    /// `Event::Saved`. If `false`, a save counts as durable as soon as its step ends.
    pub delayed_saves: bool,
    /// A leader rejects commands while it has this many uncommitted entries. Default: 100,000.
    pub max_uncommitted_entries: usize,
    /// A leader also rejects commands when its uncommitted ones reach this many bytes, although it
    /// accepts a single command of any size. Default: 64 MiB.
    pub max_uncommitted_bytes: usize,
    /// The maximum number of entries in one AppendEntries. Default: 1,024.
    pub batch_entries: usize,
    /// The maximum size of the commands in one AppendEntries, in bytes, unless a single command is
    /// larger. Default: 4 MiB.
    ///
    /// Together with `batch_entries`, this bounds the messages to a follower that is far behind. It
    /// also limits throughput. On a fast link, the leader waits for each reply, so a follower saves
    /// at most this much per disk sync. On a slow link, the leader sends ahead, but adds no large
    /// request once twice this much is unanswered.
    pub batch_bytes: usize,
    /// How many bytes of compacted entries a leader may keep in memory for responsive followers
    /// that have not acknowledged them yet. While a follower catches up from a snapshot, the limit
    /// is the size of the snapshot if that is larger. Once such a follower has needed a second
    /// snapshot, it is that size plus 16 MiB. With 0, nothing is retained and such followers
    /// are sent the snapshot. Default: 1 MiB.
    pub retained_bytes: usize,
}

impl Config {
    /// The default timing, limits and rules.
    pub fn new(id: ServerId, servers: u32) -> Config {
        Config {
            id,
            servers,
            members: None,
            timing: Timing::default(),
            rules: Rules::default(),
            delayed_saves: false,
            max_uncommitted_entries: 100_000,
            max_uncommitted_bytes: 64 * MIB,
            batch_entries: 1024,
            batch_bytes: 4 * MIB,
            retained_bytes: MIB,
        }
    }

    /// The default timing and limits, with the paper's rules alone. Entries are discarded as soon
    /// as a snapshot covers them.
    pub fn paper(id: ServerId, servers: u32) -> Config {
        Config { rules: Rules::PAPER, retained_bytes: 0, ..Config::new(id, servers) }
    }
}

/// Extensions to the paper's rules, all enabled by default. The first two come from Ongaro's
/// dissertation; without them, a group can become unavailable even though a majority is healthy and
/// connected.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Rules {
    /// A server starts a new term only if a majority would vote for it, so that a server which
    /// cannot win does not depose a working leader (dissertation §9.6).
    pub pre_vote: bool,
    /// A leader steps down if it has not heard from a majority for the maximum election timeout,
    /// and a server that hears from a leader rejects vote requests (dissertation §4.2.3, §6.2).
    pub check_quorum: bool,
    /// A server that starts with an empty disk does not vote until it has recovered the log from a
    /// leader, unless it was [declared new](Node::declare_new). Until a server has heard from a
    /// leader, it then uses pre-votes even without `pre_vote`.
    pub recovery: bool,
}

impl Rules {
    /// The rules of the paper's Figure 2 alone.
    pub const PAPER: Rules = Rules { pre_vote: false, check_quorum: false, recovery: false };
}

impl Default for Rules {
    fn default() -> Rules {
        Rules { pre_vote: true, check_quorum: true, recovery: true }
    }
}

impl Node {
    /// Lets the group elect and keep a leader although a save takes longer than an election
    /// timeout. A candidate then waits up to [`Timing::disk_patience`] for its votes, and a new
    /// leader as long for its first commit. After that, it sends heartbeats that a follower can
    /// answer while it is saving, and check-quorum waits twice as long while entries are
    /// uncommitted.
    #[doc(hidden)]
    pub fn tolerate_slow_disks(&mut self) {
        self.durable.may_be_slow = true;
    }
}
