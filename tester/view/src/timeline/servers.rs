//! What the Raft servers were doing at a given moment: their states, who led, and who was down.
//!
//! A trace has a state only when something changes, so the state at a moment is the last one before
//! it. Starts and crashes are separate [`Marker`]s:
//!
//! ```text
//! time       1          2        3        4
//! states     leader T1                    follower T1
//! markers               Crash    Start
//! is_down    no         yes      yes      no
//! ```
//!
//! All questions about a `time` include the events at exactly that time.

use events::raft::{Position, Role};

use super::{Lane, TaskId, TextId, Timeline};
use crate::time::Nanos;

/// The state of a Raft server, from `time` until its next one.
pub(crate) struct ServerState {
    pub(crate) lane: Lane,
    pub(crate) time: Nanos,
    pub(crate) term: u64,
    pub(crate) role: Role,
    /// The number of the server that has its vote. A learner's Raft does not show it.
    pub(crate) vote: Option<u32>,

    /// Whether the server shows the next three fields. If not, they are 0.
    pub(crate) has_indexes: bool,
    /// The last entry that its snapshot covers.
    pub(crate) base: Position,
    /// The last entry of its log.
    pub(crate) last: Position,
    pub(crate) commit: u64,

    /// The task that has made the change.
    pub(crate) task: TaskId,
    /// A description of the change; `None` if only indexes have changed.
    pub(crate) text: Option<TextId>,
    /// The position of the server's previous state in the timeline's `states`.
    pub(super) previous: Option<usize>,
}

impl ServerState {
    pub(crate) fn is_leader(&self) -> bool {
        self.role == Role::Leader
    }

    /// Whether this log is more up to date than the other (§5.4.1).
    pub(crate) fn has_newer_log_than(&self, other: &ServerState) -> bool {
        (self.last.term, self.last.index) > (other.last.term, other.last.index)
    }

    /// Whether two logs end with the same entry, and are committed equally far.
    pub(crate) fn has_same_progress(&self, other: &ServerState) -> bool {
        self.last == other.last && self.commit == other.commit
    }
}

/// An event in the life of a server, which the page marks with a symbol.
pub(crate) struct Marker {
    /// `None` for a partition, which concerns no single server.
    pub(crate) lane: Option<Lane>,
    pub(crate) time: Nanos,
    pub(crate) kind: MarkerKind,
    pub(crate) text: TextId,
}

/// What a [`Marker`] stands for. The page's script knows the variants by their numbers.
#[derive(Clone, Copy, PartialEq)]
#[repr(u8)]
pub(crate) enum MarkerKind {
    SaveState,
    SaveSnapshot,
    InstallSnapshot,
    Start,
    ShutDown,
    Crash,
    /// Raft was killed, but its node keeps running.
    Kill,
    Partition,
    ChangeMembers,
}

/// A number that a server has shown at some time, such as its applied index.
pub(crate) struct Sample {
    pub(crate) lane: Lane,
    pub(crate) time: Nanos,
    pub(crate) value: u64,
}

/// A rule of Raft that a checker has found violated on a server.
pub(crate) struct Violation {
    pub(crate) lane: Lane,
    pub(crate) time: Nanos,
    pub(crate) rule: Rule,
    /// What the checker calls the rule.
    pub(crate) rule_name: String,
    /// The log index, if the rule concerns an entry.
    pub(crate) index: Option<u64>,
}

/// The rules of Raft (Figure 3), as far as their violations have different stories.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Rule {
    ElectionSafety,
    ElectionRestriction,
    LeaderCompleteness,
    LogMatching,
    Commit,
    MonotonicState,
    Other,
}

impl Violation {
    /// A violation of the rule that a checker calls `rule_name`.
    pub(crate) fn new(lane: Lane, time: Nanos, rule_name: &str, index: Option<u64>) -> Violation {
        let rule = match rule_name {
            "election safety" => Rule::ElectionSafety,
            "leader completeness" => Rule::LeaderCompleteness,
            "log matching" => Rule::LogMatching,
            "commit rule" => Rule::Commit,
            "monotonic state" => Rule::MonotonicState,
            _ if rule_name.starts_with("election") => Rule::ElectionRestriction,
            _ => Rule::Other,
        };
        Violation { lane, time, rule, rule_name: rule_name.to_owned(), index }
    }
}

impl Timeline {
    /// The states of all servers up to `time`.
    pub(crate) fn states_until(&self, time: Nanos) -> &[ServerState] {
        &self.states[..self.states.partition_point(|state| state.time <= time)]
    }

    /// The last state that a server has shown by `time`, even if it has stopped since.
    pub(crate) fn state_at(&self, lane: Lane, time: Nanos) -> Option<&ServerState> {
        self.states_until(time).iter().rfind(|state| state.lane == lane)
    }

    /// A server's last marker of one of these kinds, up to `time`.
    pub(crate) fn last_marker(
        &self,
        lane: Lane,
        time: Nanos,
        kinds: &[MarkerKind],
    ) -> Option<&Marker> {
        self.markers.iter().rfind(|marker| {
            marker.lane == Some(lane) && marker.time <= time && kinds.contains(&marker.kind)
        })
    }

    /// When a server was last started, up to `time`, if the trace has that event.
    pub(crate) fn last_start(&self, lane: Lane, time: Nanos) -> Option<Nanos> {
        self.last_marker(lane, time, &[MarkerKind::Start]).map(|start| start.time)
    }

    /// The crash or the shutdown that precedes a server's last start up to `time`. Several events
    /// may have the same time, so this goes by their order: a test can start a server and shut it
    /// down in one instant.
    pub(crate) fn stop_before_last_start(&self, lane: Lane, time: Nanos) -> Option<&Marker> {
        use MarkerKind::{Crash, ShutDown, Start};

        let latest_first = self.markers.iter().rev();
        latest_first
            .filter(|marker| marker.lane == Some(lane) && marker.time <= time)
            .skip_while(|marker| marker.kind != Start)
            .find(|marker| matches!(marker.kind, Crash | ShutDown))
    }

    /// When and how a server has stopped, if it does not run at `time`. [`MarkerKind::Start`] means
    /// that it has been started again, but has yet to show a new state.
    pub(crate) fn outage(&self, lane: Lane, time: Nanos) -> Option<&Marker> {
        use MarkerKind::{Crash, Kill, ShutDown, Start};

        let marker = self.last_marker(lane, time, &[Start, ShutDown, Crash, Kill])?;
        let is_running = marker.kind == Start
            && self.state_at(lane, time).is_none_or(|state| state.time >= marker.time);
        if is_running { None } else { Some(marker) }
    }

    pub(crate) fn is_down(&self, lane: Lane, time: Nanos) -> bool {
        self.outage(lane, time).is_some()
    }

    /// The last index that a server has handed to its service since it last started.
    pub(crate) fn applied_at(&self, lane: Lane, time: Nanos) -> Option<u64> {
        let start = self.last_start(lane, time).unwrap_or(0);
        self.applied_indexes
            .iter()
            .rfind(|sample| sample.lane == lane && sample.time <= time)
            .filter(|sample| sample.time >= start)
            .map(|sample| sample.value)
    }

    /// The states of those `servers` that run at `time`.
    pub(crate) fn running_at(&self, servers: &[Lane], time: Nanos) -> Vec<&ServerState> {
        let running = servers.iter().filter(|&&lane| !self.is_down(lane, time));
        running.filter_map(|&lane| self.state_at(lane, time)).collect()
    }

    /// The running server that claims to lead the highest term at `time`.
    pub(crate) fn leader_at(&self, servers: &[Lane], time: Nanos) -> Option<&ServerState> {
        let leaders = self.running_at(servers, time).into_iter().filter(|state| state.is_leader());
        leaders.max_by_key(|leader| leader.term)
    }

    /// The first state of each leadership among these servers, up to `time`. A server that leads
    /// when a shortened trace begins has none.
    pub(crate) fn elections(&self, servers: &[Lane], time: Nanos) -> Vec<&ServerState> {
        let states = self.states_until(time).iter();
        states.filter(|state| servers.contains(&state.lane) && self.is_election(state)).collect()
    }

    /// Whether the trace proves that a server has become the leader with this state.
    fn is_election(&self, state: &ServerState) -> bool {
        let Ok(previous) = self.previous_state(state) else { return false };
        let led_already = previous.is_some_and(|old| old.is_leader() && old.term == state.term);
        state.is_leader() && !led_already
    }
}
