//! Explains the two most common failures of a Raft test, with the facts for the first line of the
//! report and a hint at the cause:
//!
//! * Two servers apply different commands at one index: [`describe_conflict`].
//! * A command is not applied in time: [`Fixture::why_not_applied`]. If that happens again and
//!   again, the test may only exceed its time limit: [`LateDeliveries`].
//!
//! The texts write S1 for server 1 and T2 for term 2, and cite the extended Raft paper. Uncertain
//! hints are not part of the returned text. They go to the run's [`Findings`], which show them only
//! if no other check has found the cause.
//!
//! The tests cannot look into a Raft, but they can search its disk for the bytes of a command. That
//! shows which servers have an entry. The search never decides whether a test passes, because each
//! Raft may choose its own disk format.

use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use labrt::Persister;
use tester::ServerName;
use tester::safety::{Finding, Findings};
use tester::timeline::run_time;
use tester::verdicts::TIME_LIMIT;

use crate::harness::{Fixture, Proposal};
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
    pub server: usize,
    pub at: Duration,
    pub command: raft::Command,
    /// The term of the entry.
    pub entry_term: u64,
    /// The term of the server at that time.
    pub server_term: u64,
    /// The number of disks with the command at that time, if it is known.
    pub copies: Option<usize>,
}

/// Describes how two of `n` servers have applied different commands at `index`, with a hint on a
/// second line. A hint that lists several possible causes is omitted if an earlier finding
/// identifies the cause.
pub fn describe_conflict(index: u64, first: &Applied, second: &Applied, n: usize) -> String {
    let first_term = first.entry_term;
    let second_term = second.entry_term;
    let hint = match likely_cause(first, second, n) {
        Cause::Specific(hint) => format!("\nhint: {hint}"),
        Cause::OneOfSeveral(hint) => {
            Findings::of_run().hint_unless_explained(hint);
            String::new()
        }
    };

    // A disk may have the same command at another index.
    let copies =
        first.copies.map(|count| format!(", when its command was on {count} of {n} disks"));
    format!(
        "S{} applies another command at {index}, an entry of T{second_term}; S{} has applied an \
         entry of T{first_term} there in T{}{}{hint}",
        second.server,
        first.server,
        first.server_term,
        copies.unwrap_or_default()
    )
}

/// A hint at the mistake behind a conflict.
enum Cause {
    /// The facts point to this mistake, so the report always shows the hint.
    Specific(&'static str),
    /// The facts fit several mistakes, so the hint gives way to a better explanation.
    OneOfSeveral(&'static str),
}

/// Infers the cause of a conflict from the terms of the two entries, and from the number of copies
/// that each had in the cluster of `n` servers.
fn likely_cause(first: &Applied, second: &Applied, n: usize) -> Cause {
    let first_lacked_majority = first.copies.is_some_and(|copies| 2 * copies <= n);
    let second_had_majority = second.copies.is_some_and(|copies| 2 * copies > n);
    let second_is_older = second.entry_term < first.entry_term;

    if first_lacked_majority {
        Cause::Specific(
            "was the entry committed without a majority, or acknowledged before it was saved \
             (Figure 2)?",
        )
    } else if second_is_older && second_had_majority {
        Cause::Specific(
            "was a server with an older log elected? RequestVote has the term of the candidate's \
             last entry, and that term counts before the length of the log (§5.4.1)",
        )
    } else if second_is_older {
        Cause::OneOfSeveral(
            "was a server with an older log elected (§5.4.1)? Or has a follower kept an entry that \
             conflicts, or committed more than the request has checked (AppendEntries, 1 to 5)?",
        )
    } else if second.entry_term == first.entry_term {
        Cause::Specific("is an index shifted, or has the leader lost a part of its log (§5.3)?")
    } else if second.entry_term < first.server_term {
        Cause::OneOfSeveral(
            "has a leader committed an entry of an earlier term by counting copies (§5.4.2, Figure \
             8)?",
        )
    } else {
        Cause::OneOfSeveral(
            "was the later leader elected without the entry (§5.4.1), did the entry have no \
             majority, or was it not saved?",
        )
    }
}

/// Records when each of the two servers applied `index`, as the steps in the report of a
/// conflict. If a Raft does not implement `Raft::inside`, these steps are the only evidence.
pub fn record_conflict(index: u64, first: &Applied, second: &Applied, conflict: &str) {
    let mut finding = Finding::new(SAFETY, conflict.lines().next().unwrap_or_default());
    for Applied { server, at, entry_term, server_term, .. } in [first, second] {
        let text = format!(
            "S{server}, in T{server_term}, applies an entry of T{entry_term} at index {index}"
        );
        let node = [ServerName::new(0, *server)];
        finding = finding.nodes(node).step(*at, node, text);
    }
    Findings::of_run().record_violation(finding);
}

/// The number of times in a simulated run that a command was not delivered in time, and had to be
/// proposed again. That is no failure, but each time costs seconds.
#[derive(Default)]
pub struct LateDeliveries(AtomicU32);

impl LateDeliveries {
    /// Fewer than these cannot explain why a test exceeds its time limit.
    const SUSPICIOUS: u32 = 10;

    pub fn count() {
        if let Some(late) = labrt::sim::local::<LateDeliveries>() {
            late.0.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// Gives a hint if the test has exceeded its time limit after many late deliveries.
    pub fn maybe_explain_time_limit() {
        if run_time() > TIME_LIMIT
            && let Some(late) = labrt::sim::local::<LateDeliveries>()
            && let count @ LateDeliveries::SUSPICIOUS.. = late.0.swap(0, Ordering::Relaxed)
        {
            Findings::of_run().hint_unless_explained(format!(
                "{count} times, a command had to be proposed again after 2 s. Does the leader wait \
                 for the end of a lost call, which can block for 7 s, before it sends entries or a \
                 snapshot again?"
            ));
        }
    }
}

/// The step at which an entry is stuck on its way to the services.
struct Diagnosis {
    /// What the test has observed, as the last clause of a sentence.
    fact: String,
    /// A question about the likely mistake, if anything in the run points to one.
    hint: Option<&'static str>,
}

impl Diagnosis {
    fn new(fact: String, hint: &'static str) -> Diagnosis {
        Diagnosis { fact, hint: Some(hint) }
    }

    fn without_hint(fact: String) -> Diagnosis {
        Diagnosis { fact, hint: None }
    }
}

/// More elections than this during one agreement suggest that heartbeats are missing.
const MAX_USUAL_ELECTIONS: u64 = 5;

impl Fixture {
    /// Explains why a command is not applied, although leaders have accepted these `proposals`.
    pub fn why_not_applied(&self, command: &Cmd, proposals: &[Proposal]) -> String {
        let situation = self.group().situation();
        let Some(leader) = self.leader_now() else { return situation };
        let (Some(first), Some(last)) = (proposals.first(), proposals.last()) else {
            return format!(
                "S{leader} leads now, but `propose` has rejected the command each time"
            );
        };
        let term = self.term_of(leader);

        // The command may be applied after all, if `propose` is off by one.
        let previous_index = first.index.saturating_sub(1);
        if self.applied_command(previous_index).as_ref() == Some(command) {
            // In another term, that entry could come from an earlier proposal of an equal command.
            if self.peers.history.delivered_term(previous_index) == Some(first.term) {
                Findings::of_run().breaks_safety();
            }
            return format!(
                "`propose` gave index {} for the command that is applied at index {previous_index}",
                first.index
            );
        }

        // Terms also jump when a partition heals, so a higher term alone does not prove that
        // heartbeats are missing. The leader must also have changed since the last proposal.
        let terms_begun = term.saturating_sub(first.term);
        let keeps_electing = terms_begun > MAX_USUAL_ELECTIONS && term != last.term;
        if keeps_electing && self.cluster.is_reliable() {
            Findings::of_run().hint_unless_explained(
                "does the leader send heartbeats to all servers, and does each one restart their \
                 timers (§5.2)?",
            );
            return format!("{situation}; {terms_begun} terms have begun since the first proposal");
        }

        self.describe_progress(last.index, Some(&command.encode()))
    }

    /// Explains why connected servers have not applied `index`: who leads, how far each server is,
    /// and the step at which the entry is stuck. `command` is its content, if that is known.
    pub fn describe_progress(&self, index: u64, command: Option<&[u8]>) -> String {
        let mut text = format!("{}; {}", self.group().situation(), self.peers.applied_up_to());
        let stuck = self.leader_now().and_then(|leader| self.stuck_at(leader, index, command));
        if let Some(Diagnosis { fact, hint }) = stuck {
            text += &format!(", {fact}");
            if let Some(hint) = hint {
                Findings::of_run().hint_unless_explained(hint);
            }
        }
        text
    }

    /// Follows an entry from the leader to the services, and finds the first step that it has not
    /// taken. Returns `None` if all connected servers have applied it.
    fn stuck_at(&self, leader: usize, index: u64, command: Option<&[u8]>) -> Option<Diagnosis> {
        let is_behind = |server| self.peers.last_applied(server) < index;
        let behind = self.reachable_servers().find(|&server| is_behind(server))?;
        let copies =
            self.reachable_servers().filter(|&server| self.is_on_disk(server, command)).count();
        let leader_state = LeaderState {
            latest_command: self.applied_command(self.peers.last_applied(leader)),
            snapshot: self.disk(leader).read_snapshot(),
        };

        let diagnosis = if let Some(diagnosis) = self.diagnose_earlier_term(leader) {
            diagnosis
        } else if self.reachable_servers().all(is_behind) {
            diagnose_uncommitted(self.n, self.reachable_servers().count(), copies)
        } else if is_behind(leader) {
            self.diagnose_leader(leader, index)
        } else {
            self.diagnose_follower(behind, command, leader_state)
        };
        Some(diagnosis)
    }

    /// Looks for a server that has not even learned the leader's term.
    fn diagnose_earlier_term(&self, leader: usize) -> Option<Diagnosis> {
        let server =
            self.reachable_servers().find(|&server| self.term_of(server) < self.term_of(leader))?;
        Some(Diagnosis::new(
            format!("and S{server} is still in T{}", self.term_of(server)),
            "does the leader send it heartbeats, and does a later term count in any message \
             (Figure 2, All Servers)?",
        ))
    }

    /// Explains why the leader has not applied `index`, although a follower has.
    fn diagnose_leader(&self, leader: usize, index: u64) -> Diagnosis {
        match self.peers.history.delivered_term(index) {
            Some(entry_term) if entry_term < self.term_of(leader) => Diagnosis::new(
                format!("and an election has ended T{entry_term}, the term of the entry"),
                "a new leader commits it only with an entry of its own term (§5.4.2). If nothing \
                 has failed, do heartbeats come well within the election timeout, and does each \
                 AppendEntries restart the election timer?",
            ),
            _ => Diagnosis::new(
                format!("and the leader S{leader} does not apply what a follower has applied"),
                "does it wake the task that applies, and does that task deliver every entry up to \
                 the commit index (Figure 2, All Servers)?",
            ),
        }
    }

    /// Explains why the follower `behind` has not applied a command, although the leader has.
    fn diagnose_follower(
        &self,
        behind: usize,
        command: Option<&[u8]>,
        leader: LeaderState,
    ) -> Diagnosis {
        let LeaderState { latest_command, snapshot } = leader;

        // A follower learns the commit index only from requests that it accepts. If it lacks later
        // entries, it may have rejected all of them.
        let has_all_entries = self.is_on_disk(behind, command)
            && latest_command.is_none_or(|latest| has_saved(&self.disk(behind), &latest.encode()));

        let follower_snapshot = self.disk(behind).read_snapshot();
        if has_all_entries {
            Diagnosis::new(
                format!("and S{behind} does not catch up, though its disk has the command"),
                "does it take over the leader's commit index, and wake the task that applies \
                 (AppendEntries, 5)? Or does the leader send it a wrong prevLogIndex, or nothing?",
            )
        } else if !snapshot.is_empty() && follower_snapshot == snapshot {
            Diagnosis::new(
                format!(
                    "and S{behind} does not catch up, though it has the same snapshot as the \
                     leader"
                ),
                "has its service got that snapshot, and do both servers go on after its last index \
                 and term (Figure 13)?",
            )
        } else if snapshot_index(&snapshot) > self.peers.last_applied(behind) {
            Diagnosis::new(
                format!("and S{behind} does not catch up with the leader's snapshot"),
                "does the leader send its snapshot, and do both go on after its last index and \
                 term (§7, Figure 13)?",
            )
        } else if snapshot_index(&follower_snapshot) > snapshot_index(&snapshot) {
            // The leader may still be sending entries that the follower has discarded.
            Diagnosis::new(
                format!(
                    "and S{behind} does not catch up, and has a newer snapshot than the leader"
                ),
                "does it accept a request whose prevLogIndex lies inside its snapshot, and append \
                 the entries after the snapshot (3D, requirement 8)?",
            )
        } else {
            // There is no hint, because either the leader or the follower may be at fault. The
            // report shows the messages that the two keep exchanging.
            Diagnosis::without_hint(format!(
                "and S{behind} does not catch up, though it is connected"
            ))
        }
    }

    /// The servers that are connected and running.
    pub fn reachable_servers(&self) -> impl Iterator<Item = usize> {
        (0..self.n).filter(|&server| self.is_connected(server) && self.is_up(server))
    }

    /// Whether `command` is known, and is found on the disk of `server`.
    fn is_on_disk(&self, server: usize, command: Option<&[u8]>) -> bool {
        command.is_some_and(|command| has_saved(&self.disk(server), command))
    }
}

/// What a follower has to catch up with.
struct LeaderState {
    /// The last command that the leader has applied.
    latest_command: Option<Cmd>,
    /// The leader's saved snapshot, which is empty if it has none.
    snapshot: Vec<u8>,
}

/// Explains an entry that none of the `connected` servers has applied, in a cluster of `n`. It was
/// found on the disks of `copies` of them.
fn diagnose_uncommitted(n: usize, connected: usize, copies: usize) -> Diagnosis {
    let majority = n / 2 + 1;
    if connected == majority && (copies == 0 || copies >= majority) {
        Diagnosis::new(
            format!("though a majority of {majority} of {n} servers is connected"),
            "does the leader count itself (§5.3), and does it commit earlier entries with its own \
             (§5.4.2)?",
        )
    } else if copies >= majority {
        Diagnosis::new(
            format!("though {copies} of {n} servers have saved the command"),
            "does the leader send its last entry too, advance matchIndex and commitIndex even if \
             a reply is slow, and wake the task that applies (Figure 2, Leaders)?",
        )
    } else if copies > 0 {
        Diagnosis::without_hint(format!(
            "and only {copies} of the connected servers saved the command"
        ))
    } else {
        Diagnosis::without_hint("and nobody applies more".to_owned())
    }
}
