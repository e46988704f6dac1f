//! Coverage points (*marks*) in Raft's rules: steps that a good set of tests should reach.
//!
//! A step lists the points that it reached in its [`Effects`](crate::consensus::Effects). The
//! driver counts them, so that a sweep over many seeds can report those that no run reached.

/// Defines [`Mark`] from lines of the form `Variant = "description",`. The description serves both
/// as the variant's documentation and as its name in reports.
macro_rules! marks {
    ($($mark:ident = $text:literal,)+) => {
        /// A step that a good set of tests should reach.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub enum Mark {
            $(#[doc = $text] $mark,)+
        }

        impl Mark {
            /// All marks, indexed by their discriminants.
            pub const ALL: &'static [Mark] = &[$(Mark::$mark,)+];

            /// The description that reports show.
            pub const fn text(self) -> &'static str {
                match self {
                    $(Mark::$mark => concat!("raft: ", $text),)+
                }
            }
        }
    };
}

marks! {
    // Elections (§5.2).
    VoteRefusedOldLog = "vote refused: the candidate's log is behind (§5.4.1)",
    VoteRefusedGiven = "vote refused: another candidate has it",
    VoteRepeated = "vote confirmed to the candidate that has it",
    ElectionStartsOver = "election without a winner starts over",
    CandidateHearsLeader = "candidate hears the leader of its term",

    // Messages from other terms (§5.1).
    LeaderDeposedByReply = "leader steps down on a reply of a later term",
    LeaderDeposedByRequest = "leader steps down on a request of a later term",
    StaleRequest = "request of an earlier term refused",
    StaleReply = "reply to a request of an earlier term dropped",

    // Log replication (§5.3). A leader "backs up" when it lowers `nextIndex` after a rejection.
    BackingUpTooShort = "backing up: the follower's log is too short",
    BackingUpUnknownTerm = "backing up: the leader has nothing of the conflicting term",
    BackingUpKnownTerm = "backing up: to the leader's last entry of the conflicting term",
    StaleRefusal = "refusal of an earlier request not heeded",
    DuplicateAppend = "entries arrive that were there already",
    AppendBelowSnapshot = "entries arrive that the snapshot covers",
    SuffixCut = "conflicting entries cut off",

    // Snapshots (§7).
    SnapshotOverConflict = "snapshot installed over a conflicting log",
    SnapshotKeepsSuffix = "snapshot installed, the entries after it kept",
    SnapshotBeyondLog = "snapshot installed beyond the end of the log",
    StaleSnapshot = "snapshot that brings nothing new ignored",
    SnapshotSent = "snapshot sent in place of entries",
    OwnSnapshotTooLate = "the service's own snapshot ignored, a newer one is there",

    // Committing entries of earlier terms (§5.4.2).
    CommitWaits = "commit waits for an entry of the leader's own term (Figure 8)",
    CommitsEarlierTerms = "entries of earlier terms committed with one of the own term",

    // Reads without a log entry (§8).
    ReadOfNewLeader = "read refused, nothing is committed in this term",
    ReadAsksAll = "read asks all, the majority asked first did not answer soon",
    ReadWaitsForRound = "read waits for the next round",

    // Protecting a live leader, and pre-votes (dissertation §4.2.3, §9.6).
    PreVoteRefusedLiveLeader = "pre-vote refused: a leader is alive",
    VoteRefusedLiveLeader = "vote refused without entering its term: a leader is alive",
    PreVoteGivesWay = "server that would be elected gives way to another one",
    PreVoteStartsOver = "pre-vote without a majority starts over",

    // Faulty disks and overload.
    FollowerLostEntries = "follower has lost entries that it had acknowledged",
    LeaderDiskStuck = "leader steps down: its disk is stuck",
    LeaderOverloaded = "command rejected: too much is not committed",

    // Leadership transfer (dissertation §3.10).
    TransferTaken = "server starts an election because the leader transfers its leadership",
    TransferAborted = "leader goes on: nobody took over in time",

    // Recovery from a lost disk. A server's "past" is what it knows of its history in the group.
    RecoveryBegins = "server with an empty disk finds a group with a history",
    RecoveryEnds = "server that had lost its disk is refilled",
    VoteRefusedPast = "vote refused: this server or the candidate may have lost its disk",

    // Check-quorum (dissertation §6.2).
    LeaderLostQuorum = "leader steps down: no majority has answered for an election timeout",
}

/// Records that the current step of a node has reached coverage points, each optionally under a
/// condition: `cover!(self, SuffixCut)` or `cover!(self, StaleRequest if stale)`. A condition must
/// have no side effects, so that a reader of the rules can skip the line.
macro_rules! cover {
    ($node:ident, $($mark:ident $(if $reached:expr)?),+) => {{
        $(
            $(if $reached)? {
                $node.marks.insert($crate::marks::Mark::$mark);
            }
        )+
    }};
}
pub(crate) use cover;

/// A set of marks, stored as one bit for each discriminant.
#[derive(Clone, Copy, Default, PartialEq, Eq, Hash)]
pub struct Marks(u64);

const _: () = assert!(Mark::ALL.len() <= u64::BITS as usize, "each mark needs a bit in `Marks`");

impl Marks {
    /// Records that the mark was reached.
    pub fn insert(&mut self, mark: Mark) {
        self.0 |= 1 << mark as u32;
    }

    /// The marks in the set, in order.
    pub fn iter(self) -> impl Iterator<Item = Mark> {
        let mut remaining = self.0;
        std::iter::from_fn(move || {
            if remaining == 0 {
                return None;
            }
            let mark = Mark::ALL[remaining.trailing_zeros() as usize];
            remaining &= remaining - 1; // clears the lowest set bit
            Some(mark)
        })
    }
}

impl std::fmt::Debug for Marks {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_set().entries(self.iter()).finish()
    }
}
