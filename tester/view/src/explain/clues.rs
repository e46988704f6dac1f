//! Sums up in one line, a *clue*, what the callers were doing when a run got stuck. The report
//! appends it to its first line.
//!
//! | what the trace shows | clue |
//! |---|---|
//! | a caller never tries another server | `C0 has called only S2 since 0.001 s, and got …` |
//! | an operation waits | `since 5.1 s clerk 0 has called S1, S2, and got 4 × WrongLeader` |
//! | a clerk repeats operations | `the last 100 operations of clerk 0, since 5.0 s, gave …` |
//! | a client repeats a request | `since 5.0 s C0 has sent Get {k} 40 times, and got …` |

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use super::{Evidence, Topic};
use crate::text::shortened;
use crate::time::{Nanos, SECOND, as_seconds};
use crate::timeline::{Call, Lane, Operation, Timeline};

/// After this many calls, a caller should have asked another server.
const MANY_CALLS: usize = 20;
/// No call takes this long, so a caller that has sent nothing for this time has stopped.
const IDLE_TIME: Nanos = 10 * SECOND;
/// A client that has begun or finished something this shortly before the end is busy, not waiting.
const RECENT: Nanos = SECOND;
/// The number of different answers that a clue lists.
const MAX_ANSWERS: usize = 3;
/// A longer answer is cut off, to keep the clue readable.
const MAX_ANSWER_CHARS: usize = 80;
/// The number of operations that are summed up for a busy clerk.
const MAX_OPERATIONS: usize = 100;

impl Timeline {
    /// The most specific clue, if the failure is a timeout.
    pub(super) fn clue(&self, evidence: &Evidence) -> Option<String> {
        if evidence.is_over_time {
            self.describe_futile_caller()
                .or_else(|| self.describe_longest_wait())
                .or_else(|| self.describe_busy_client())
        } else if evidence.topics.contains(&Topic::LongestWait) {
            self.describe_longest_wait()
        } else {
            None
        }
    }

    /// Describes a caller that is stuck on the wrong server. Of several such callers, this takes
    /// the one with the most calls.
    pub(super) fn describe_futile_caller(&self) -> Option<String> {
        let (_call_count, clue) = self
            .final_streaks()
            .values()
            .filter_map(|streak| Some((streak.len(), self.describe_futile_streak(streak)?)))
            .max()?;
        Some(clue)
    }

    /// The *streak* of each caller: its calls since it last switched to another server.
    fn final_streaks(&self) -> BTreeMap<Lane, Vec<&Call>> {
        let mut streaks: BTreeMap<Lane, Vec<&Call>> = BTreeMap::new();
        for call in self.calls.iter().filter(|call| call.to.is_some()) {
            let Some(caller) = call.from else { continue };
            let streak = streaks.entry(caller).or_default();
            if streak.last().is_some_and(|last| last.to != call.to) {
                streak.clear();
            }
            streak.push(call);
        }
        streaks
    }

    /// Describes a caller's final calls to one server, if it should have turned to another by now.
    fn describe_futile_streak(&self, streak: &[&Call]) -> Option<String> {
        let [first, .., last] = streak else { return None };
        let latest = streak.last_chunk::<MANY_CALLS>()?;
        let has_stopped = last.sent + IDLE_TIME < self.end;
        if has_stopped || self.may_have_used_another_client(first) {
            return None;
        }

        // A caller is right to stay with a server that answers, unless another server leads.
        let servers = self.servers_of(self.group_of(last.to)?);
        let other_leader = self.other_leader_since(latest[0], &servers);
        if other_leader.is_none() && latest.iter().any(|call| call.is_answered()) {
            return None;
        }

        let caller = self.name(last.from);
        let who_leads = match other_leader {
            Some(leader) => format!("; {} leads", self.name(leader)),
            None => String::new(),
        };
        Some(format!(
            "{caller} has called only {} since {:.3} s, and got {}{who_leads}",
            self.name(last.to),
            as_seconds(first.sent),
            self.count_replies(streak)
        ))
    }

    /// The leader of `servers` at the end of the run, provided that a server other than the
    /// receiver of `call` led both then and when the call was sent.
    fn other_leader_since(&self, call: &Call, servers: &[Lane]) -> Option<Lane> {
        let receiver = call.to?;
        let earlier_leader = self.leader_at(servers, call.sent)?.lane;
        let final_leader = self.leader_at(servers, self.end)?.lane;
        (earlier_leader != receiver && final_leader != receiver).then_some(final_leader)
    }

    /// Whether the sender of `first` may since have called through another node of the network. A
    /// clerk can have several such clients, which all bear its name in reports.
    fn may_have_used_another_client(&self, first: &Call) -> bool {
        let since = first.sent.max(self.complete_from());
        let Ok(calls) = self.sent_during(since..=self.end) else { return true };

        let caller = self.name(first.from);
        calls.iter().any(|call| call.from != first.from && self.name(call.from) == caller)
    }

    /// Sums up the calls of the oldest unanswered operation in the second half of its wait. If that
    /// operation has only just begun, sums up the previous answers to its clerk instead.
    pub(super) fn describe_longest_wait(&self) -> Option<String> {
        let waiting = self.operations.iter().find(|operation| operation.ended.is_none())?;
        if self.end.saturating_sub(waiting.called) < RECENT {
            return self.describe_latest_answers(waiting.lane);
        }
        // The calls of a clerk cannot be told from others unless its client is known.
        if self.clerk_without_client(waiting.lane).is_some() {
            return None;
        }

        // The start is rounded up to the precision with which it is printed, to keep the clue true.
        let halfway = waiting.called.midpoint(self.end).max(self.complete_from());
        let since =
            halfway.checked_next_multiple_of(SECOND / 10).filter(|&since| since < self.end)?;
        let sent = self.sent_during(since..=self.end).ok()?.iter();
        let calls: Vec<&Call> = sent.filter(|call| self.is_from_clerk(call, waiting)).collect();

        let clerk = self.name(waiting.lane);
        let since = as_seconds(since);
        if calls.is_empty() {
            return Some(format!("{clerk} has called nobody since {since:.1} s"));
        }
        let servers: BTreeSet<String> = calls.iter().map(|call| self.name(call.to)).collect();
        let servers = Vec::from_iter(servers).join(", ");
        let replies = self.count_replies(&calls);
        Some(format!("since {since:.1} s {clerk} has called {servers}, and got {replies}"))
    }

    /// Describes what keeps a client busy at the end of a run in which no operation is waiting.
    fn describe_busy_client(&self) -> Option<String> {
        let is_recent = |time: Nanos| time + RECENT >= self.end;
        if let Some(operation) = self.operations.last()
            && operation.returned.is_some_and(is_recent)
        {
            return self.describe_latest_answers(operation.lane);
        }

        // A test that calls a clerk directly records no operations, so look for a repeated RPC.
        let last =
            self.calls.iter().rfind(|call| call.from.is_some() && !self.is_server(call.from))?;
        let own = self.calls.iter().rev().filter(|call| call.from == last.from);
        let repeats: Vec<&Call> = own.take_while(|call| call.has_same_request(last)).collect();
        if !is_recent(last.sent) || repeats.len() < MANY_CALLS {
            return None;
        }

        let earliest = repeats.last()?;
        Some(format!(
            "since {:.1} s {} has sent {} {} times, and got {}",
            as_seconds(earliest.sent),
            self.name(last.from),
            shortened(self.request_text(last)),
            repeats.len(),
            self.count_replies(&repeats)
        ))
    }

    /// Counts the answers to the latest operations of a clerk. A test that repeats an operation
    /// until it gets the answer that it expects reaches its time limit without any long wait.
    fn describe_latest_answers(&self, clerk: Lane) -> Option<String> {
        let latest_first = self.operations.iter().rev();
        let operations: Vec<&Operation> = latest_first
            .filter(|operation| operation.lane == clerk && operation.returned.is_some())
            .take(MAX_OPERATIONS)
            .collect();

        let earliest = operations.last()?;
        Some(format!(
            "the last {} operations of {}, since {:.1} s, gave {}",
            operations.len(),
            self.name(clerk),
            as_seconds(earliest.called),
            most_frequent(operations.iter().map(|operation| &self.texts[operation.answer]))
        ))
    }

    /// The most frequent replies to these calls, with their counts.
    fn count_replies(&self, calls: &[&Call]) -> String {
        most_frequent(calls.iter().map(|call| match call.reply {
            _ if !call.is_answered() => "no reply",
            Some(reply) => &self.texts[reply],
            None => "a reply",
        }))
    }
}

/// The most frequent of these answers with their counts: `4 × ok, 1 × no reply`.
fn most_frequent<'a>(answers: impl Iterator<Item = &'a str>) -> String {
    let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
    for answer in answers {
        *counts.entry(answer).or_default() += 1;
    }

    let mut counts = Vec::from_iter(counts);
    counts.sort_by_key(|&(_, count)| Reverse(count));
    let parts: Vec<String> = counts
        .iter()
        .take(MAX_ANSWERS)
        .map(|(answer, count)| format!("{count} × {answer:.MAX_ANSWER_CHARS$}"))
        .collect();
    parts.join(", ")
}
