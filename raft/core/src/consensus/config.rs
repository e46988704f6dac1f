//! What a server is told at its start: its group, intervals, rules and limits.

use super::Members;
use crate::timing::Timing;
use crate::types::ServerId;

/// The configuration of a server, fixed at its start.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Config {
    pub id: ServerId,
    /// The number of servers in the group, including this one. Their ids start at 0.
    pub servers: u32,
    /// The members at the beginning of the log, if they can change (§6). `None`: the `servers`
    /// are the members for good.
    pub members: Option<Members>,
    pub timing: Timing,
    /// The rules beyond the paper that are in force.
    pub rules: Rules,
    /// Whether saves become durable later than the step that requests them. The driver then reports
    /// them with `Event::Saved`. Otherwise every save counts as durable when its step ends.
    pub delayed_saves: bool,
    /// A leader rejects commands when this many of its entries are not committed …
    pub max_uncommitted_entries: usize,
    /// … or when their commands have this many bytes. A single command is accepted whatever its
    /// size.
    pub max_uncommitted_bytes: usize,
    /// The largest number of entries in one message …
    pub batch_entries: usize,
    /// … and the largest number of bytes of their commands, unless a single command is larger.
    /// These limits keep messages small while a follower catches up after a long absence.
    pub batch_bytes: usize,
    /// The largest number of bytes of entries that a leader retains although its snapshot includes
    /// them. They are for followers that answer and have not acknowledged them. For a follower that
    /// catches up from a snapshot, the limit is the size of the snapshot if that is larger. With 0,
    /// nothing is retained, and these followers need the snapshot.
    pub retained_bytes: usize,
}

/// Rules of Ongaro's dissertation that go beyond the paper. They are on by default. Without them, a
/// group can stop serving although a majority is healthy and connected.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Rules {
    /// A server enters a new term only if a majority would vote for it (§9.6). So a server that
    /// cannot win does not depose a working leader.
    pub pre_vote: bool,
    /// A leader that has not heard from a majority for the longest election timeout steps down. A
    /// server that hears from a leader rejects vote requests of others (§4.2.3, §6.2).
    pub check_quorum: bool,
    /// A server with an empty disk in a group with a history does not vote until a leader has
    /// refilled it.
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

impl Config {
    /// The usual intervals and limits, with the rules of the paper alone. Entries are removed as
    /// soon as a snapshot includes them.
    pub fn paper(id: ServerId, servers: u32) -> Config {
        Config { rules: Rules::PAPER, retained_bytes: 0, ..Config::new(id, servers) }
    }

    /// The usual intervals, limits and rules.
    pub fn new(id: ServerId, servers: u32) -> Config {
        Config {
            id,
            servers,
            members: None,
            timing: Timing::default(),
            rules: Rules::default(),
            delayed_saves: false,
            max_uncommitted_entries: 100_000,
            max_uncommitted_bytes: 64 * 1024 * 1024,
            batch_entries: 1024,
            batch_bytes: 64 * 1024,
            retained_bytes: 1024 * 1024,
        }
    }
}
