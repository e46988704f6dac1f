//! The facts of a failure, for the first line of its report, and hints at its cause.
//!
//! The tests cannot look into a Raft, but they can search its disk for the bytes of a command. That
//! shows which servers have an entry. The search never decides whether a test passes, because each
//! Raft may choose its own disk format.

use std::time::Duration;

use labrt::Persister;
use tester::{Finding, Findings, ServerName};

use crate::harness::Fixture;
use crate::servers::{Cmd, snapshot_index};

/// The rule that no two servers apply different commands at an index (Figure 3).
pub const SAFETY: &str = "state machine safety";

/// Whether the Raft state on this disk contains the bytes of `command`. Always `false` for a disk
/// that is slow or faulty, or that is not in memory.
pub fn has_saved(disk: &Persister, command: &[u8]) -> bool {
    disk.is_instant() && disk.read_raft_state().windows(command.len()).any(|bytes| bytes == command)
}

/// A command that a service has received.
pub struct Applied {
    pub by: usize,
    pub at: Duration,
    pub command: raft::Command,
    /// The term of the entry.
    pub of_term: u64,
    /// The term of the server at that time.
    pub in_term: u64,
    /// The number of disks with the command at that time, if it is known.
    pub copies: Option<usize>,
}

/// Describes how two of `n` servers have applied different commands at `index`, with a hint on a
/// second line. A hint that lists several possible causes is omitted if an earlier finding
/// identifies the cause.
pub fn conflict(index: u64, first: &Applied, second: &Applied, n: usize) -> String {
    let (old, new) = (first.of_term, second.of_term);
    let is_majority = |copies: Option<usize>| copies.map(|copies| 2 * copies > n);
    let unless_explained = |hint| {
        Findings::of_run().hint_unless_explained(hint);
        ""
    };
    let hint = match is_majority(first.copies) {
        Some(false) => {
            "was the entry committed without a majority, or acknowledged before it was saved \
             (Figure 2)?"
        }
        _ if new < old && is_majority(second.copies) == Some(true) => {
            "was a server with an older log elected? RequestVote has the term of the candidate's \
             last entry, and that term counts before the length of the log (§5.4.1)"
        }
        _ if new < old => unless_explained(
            "was a server with an older log elected (§5.4.1)? Or has a follower kept an entry that \
             conflicts, or committed more than the request has checked (AppendEntries, 1 to 5)?",
        ),
        _ if new == old => "is an index shifted, or has the leader lost a part of its log (§5.3)?",
        _ if new < first.in_term => unless_explained(
            "has a leader committed an entry of an earlier term by counting copies (§5.4.2, Figure \
             8)?",
        ),
        _ => unless_explained(
            "was the later leader elected without the entry (§5.4.1), did the entry have no \
             majority, or was it not saved?",
        ),
    };
    let hint = if hint.is_empty() { String::new() } else { format!("\nhint: {hint}") };
    // A disk may have the same command at another index.
    let copies = first.copies.map(|it| format!(", when its command was on {it} of {n} disks"));
    format!(
        "S{} applies another command at {index}, an entry of T{new}; S{} has applied an entry of \
         T{old} there in T{}{}{hint}",
        second.by,
        first.by,
        first.in_term,
        copies.unwrap_or_default()
    )
}

/// Records when each of the two servers applied `index`, as the steps in the report of a
/// [`conflict`]. If a Raft does not implement `Raft::inside`, these steps are the only evidence.
pub fn record_conflict(index: u64, first: &Applied, second: &Applied, conflict: &str) {
    let step = |finding: Finding, Applied { by, at, of_term, in_term, .. }: &Applied| {
        let text = format!("S{by}, in T{in_term}, applies an entry of T{of_term} at index {index}");
        let node = [ServerName::new(0, *by)];
        finding.nodes(node).step(*at, node, text)
    };
    let finding = Finding::new(SAFETY, conflict.lines().next().unwrap_or_default());
    Findings::of_run().record_violation([first, second].into_iter().fold(finding, step));
}

impl Fixture {
    /// Explains why a command is not applied. `tried` has the index and the term of each time that
    /// a leader has accepted it.
    pub fn why_not_applied(&self, command: &Cmd, tried: &[(u64, u64)]) -> String {
        let situation = self.group().situation();
        let Some(leader) = self.leader_now() else { return situation };
        let (Some(&(first, first_term)), Some(&(last, last_term))) = (tried.first(), tried.last())
        else {
            return format!(
                "S{leader} leads now, but `propose` has rejected the command each time"
            );
        };
        let before = first.saturating_sub(1);
        let term = self.peers.state(leader).map_or(0, |(term, _)| term);
        let terms = term.saturating_sub(first_term);
        // Terms also jump when a partition heals, so a higher term alone does not prove that
        // heartbeats are missing.
        let has_kept_its_leader = term == last_term;
        if self.peers.committed(before).1.as_ref() == Some(command) {
            format!(
                "`propose` gave index {first} for the command that is applied at index {before}"
            )
        } else if terms > 5 && !has_kept_its_leader && self.cluster.is_reliable() {
            Findings::of_run().hint_unless_explained(
                "does the leader send heartbeats to all servers, and does each one restart their \
                 timers (§5.2)?",
            );
            format!("{situation}; {terms} terms have begun since the first proposal")
        } else {
            self.progress(last, Some(&command.encode()))
        }
    }

    /// Explains why connected servers have not applied `index`: who leads, how far each server is,
    /// and the step at which the entry is stuck. `command` is its content, if that is known.
    pub fn progress(&self, index: u64, command: Option<&[u8]>) -> String {
        let mut text = format!("{}; {}", self.group().situation(), self.peers.applied_up_to());
        let stuck = self.leader_now().and_then(|leader| self.stuck_at(leader, index, command));
        if let Some((fact, hint)) = stuck {
            text += &format!(", {fact}");
            if !hint.is_empty() {
                Findings::of_run().hint_unless_explained(hint);
            }
        }
        text
    }

    /// Describes the step at which an entry is stuck, and gives a hint. The hint is empty if
    /// nothing in the run points to a cause.
    fn stuck_at(
        &self,
        leader: usize,
        index: u64,
        command: Option<&[u8]>,
    ) -> Option<(String, &str)> {
        let n = self.n;
        let connected = || (0..n).filter(|&i| self.is_connected(i) && self.is_up(i));
        let has_it = |i: &usize| command.is_some_and(|command| has_saved(&self.disk(*i), command));
        let lacks_it = |i: &usize| self.peers.last_applied(*i) < index;
        let behind = connected().find(lacks_it)?;
        let copies = connected().filter(has_it).count();
        // A follower learns the commit index only from requests that it accepts. If it lacks later
        // entries, it may have rejected all of them.
        let latest = self.peers.committed(self.peers.last_applied(leader)).1;
        let has_latest = |i| latest.is_none_or(|it| has_saved(&self.disk(i), &it.encode()));
        let snapshot = self.disk(leader).read_snapshot();
        let term = |i| self.peers.state(i).map_or(0, |(term, _)| term);
        Some(if let Some(i) = connected().find(|&i| term(i) < term(leader)) {
            (
                format!("and S{i} is still in T{}", term(i)),
                "does the leader send it heartbeats, and does a later term count in any message \
                 (Figure 2, All Servers)?",
            )
        } else if connected().all(|i| lacks_it(&i)) {
            if connected().count() == n / 2 + 1 && (copies == 0 || 2 * copies > n) {
                (
                    format!("though a majority of {} of {n} servers is connected", n / 2 + 1),
                    "does the leader count itself (§5.3), and does it commit earlier entries with \
                     its own (§5.4.2)?",
                )
            } else if 2 * copies > n {
                (
                    format!("though {copies} of {n} servers have saved the command"),
                    "does the leader send its last entry too, advance matchIndex and commitIndex, \
                     and wake the task that applies (Figure 2, Leaders)?",
                )
            } else if copies > 0 {
                (format!("and only {copies} of the connected servers saved the command"), "")
            } else {
                ("and nobody applies more".to_owned(), "")
            }
        } else if lacks_it(&leader)
            && let Some(old) = self.peers.history.delivered_term(index)
            && old < term(leader)
        {
            (
                format!("and an election has ended T{old}, the term of the entry"),
                "a new leader commits it only with an entry of its own term (§5.4.2). If nothing \
                 has failed, does each AppendEntries restart the election timer?",
            )
        } else if lacks_it(&leader) {
            (
                format!("and the leader S{leader} does not apply what a follower has applied"),
                "does it wake the task that applies, and does that task deliver every entry up to \
                 the commit index (Figure 2, All Servers)?",
            )
        } else if has_it(&behind) && has_latest(behind) {
            (
                format!("and S{behind} does not catch up, though its disk has the command"),
                "does it take over the leader's commit index, and wake the task that applies \
                 (AppendEntries, 5)? Or does the leader send it a wrong prevLogIndex, or nothing?",
            )
        } else if !snapshot.is_empty() && self.disk(behind).read_snapshot() == snapshot {
            (
                format!(
                    "and S{behind} does not catch up, though it has the same snapshot as the \
                     leader"
                ),
                "has its service got that snapshot, and do both servers go on after its last \
                 index and term (Figure 13)?",
            )
        } else if snapshot_index(&snapshot) > self.peers.last_applied(behind) {
            (
                format!("and S{behind} does not catch up with the leader's snapshot"),
                "does the leader send its snapshot, and do both go on after its last index and \
                 term (§7, Figure 13)?",
            )
        } else {
            // There is no hint, because either the leader or the follower may be at fault. The
            // report shows the messages that the two keep exchanging.
            (format!("and S{behind} does not catch up, though it is connected"), "")
        })
    }
}
