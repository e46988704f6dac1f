//! What the messages of a failed run say about its cause.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::Path;

use super::SECOND;
use super::messages::is_same_request;
use crate::Failure;
use crate::text::shortened;
use crate::timeline::{Call, End, OpRow, Timeline};
use crate::trace::TRACE_FILE;

/// After this many calls, a caller should have asked another server.
const MANY_CALLS: usize = 20;

/// No call takes this many nanoseconds, so a caller that has sent nothing for so long has stopped.
const IDLE: u64 = 10 * SECOND;

/// The number of different answers that are listed for a waiting clerk.
const ANSWERS: usize = 3;

/// The number of operations that are summarised for a clerk that is busy, and not waiting.
const OPERATIONS: usize = 100;

/// The most frequent of these answers with their counts: `4 × ok, 1 × no reply`.
fn most_frequent<'a>(answers: impl Iterator<Item = &'a str>) -> String {
    let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
    answers.for_each(|answer| *counts.entry(answer).or_default() += 1);
    let mut counts = Vec::from_iter(counts);
    counts.sort_by_key(|(_, count)| std::cmp::Reverse(*count));
    let words =
        counts.iter().take(ANSWERS).map(|(answer, count)| format!("{count} × {answer:.80}"));
    words.collect::<Vec<String>>().join(", ")
}

fn read(folder: &Path) -> io::Result<Timeline> {
    Timeline::open(&folder.join(TRACE_FILE))
}

/// Describes in one line the last message that the failing node received before the failure. Only
/// methods whose name contains `method` count.
///
/// # Errors
/// If there is no trace in `folder`.
pub fn last_message(folder: &Path, failure: &Failure, method: &str) -> io::Result<Option<String>> {
    Ok(read(folder)?.last_message(failure, method))
}

/// The node that keeps calling one server until the end of the run, although that server never
/// answers or another one is the leader.
///
/// # Errors
/// If there is no trace in `folder`.
pub fn in_vain(folder: &Path) -> io::Result<Option<String>> {
    Ok(read(folder)?.in_vain())
}

/// The servers that the clerk with the oldest unanswered operation has asked in the second half of
/// its wait, and their most frequent answers.
///
/// # Errors
/// If there is no trace in `folder`.
pub fn longest_wait(folder: &Path) -> io::Result<Option<String>> {
    Ok(read(folder)?.longest_wait())
}

impl Timeline {
    pub(super) fn longest_wait(&self) -> Option<String> {
        let op = self.ops.iter().find(|op| op.ended.is_none())?;
        if self.end.saturating_sub(op.call) < SECOND {
            return self.latest_answers(op.lane);
        }
        // The calls of a clerk cannot be told from others unless its client is known.
        if self.unnamed_clerks.contains_key(&op.lane) {
            return None;
        }
        let since =
            op.call.midpoint(self.end).max(self.horizon()).checked_next_multiple_of(SECOND / 10)?;
        let sent = self.sent_during(since..=self.end).ok().filter(|_| since < self.end)?;
        let calls = || sent.iter().filter(|call| self.is_from_clerk(call, op));
        let (who, seconds) = (self.short(op.lane), since as f64 / 1e9);
        let called: BTreeSet<String> = calls().map(|call| self.name(call.to)).collect();
        if called.is_empty() {
            return Some(format!("{who} has called nobody since {seconds:.1} s"));
        }
        let (called, answers) = (Vec::from_iter(called).join(", "), self.replies_to(calls()));
        Some(format!("since {seconds:.1} s {who} has called {called}, and got {answers}"))
    }

    fn replies_to<'a>(&self, calls: impl Iterator<Item = &'a Call>) -> String {
        most_frequent(calls.map(|call| match usize::try_from(call.reply_text) {
            Ok(text) if call.end == End::Answered => &self.texts.texts[text],
            _ if call.end == End::Answered => "a reply",
            _ => "no reply",
        }))
    }

    /// The answers to the latest operations of a clerk. A test that repeats an operation until it
    /// gets the answer that it expects reaches its time limit without any long wait.
    fn latest_answers(&self, clerk: usize) -> Option<String> {
        let ended = self.ops.iter().rev().filter(|op| op.lane == clerk && op.returned.is_some());
        let ended: Vec<&OpRow> = ended.take(OPERATIONS).collect();
        let since = ended.last()?.call as f64 / 1e9;
        let (who, count) = (self.short(clerk), ended.len());
        let answers = most_frequent(ended.iter().map(|op| &*self.texts.texts[op.answer]));
        Some(format!("the last {count} operations of {who}, since {since:.1} s, gave {answers}"))
    }

    /// What keeps the clients busy at the end of a run in which no operation is waiting.
    pub(super) fn busy_client(&self) -> Option<String> {
        let is_recent = |t: u64| t + SECOND >= self.end;
        if let Some(op) = self.ops.last().filter(|op| op.returned.is_some_and(is_recent)) {
            return self.latest_answers(op.lane);
        }
        // A test that calls a clerk directly records no operations.
        let is_client = |lane| usize::try_from(lane).is_ok_and(|it| self.group_of(it).is_none());
        let last =
            self.calls.iter().rfind(|it| is_client(it.from)).filter(|it| is_recent(it.sent))?;
        let own = self.calls.iter().rev().filter(|call| call.from == last.from);
        let same: Vec<&Call> = own.take_while(|call| is_same_request(call, last)).collect();
        let (who, count, since) = (self.name(last.from), same.len(), same.last()?.sent);
        (count >= MANY_CALLS).then(|| {
            let (sent, got) =
                (shortened(&self.request_of(last)), self.replies_to(same.into_iter()));
            let since = since as f64 / 1e9;
            format!("since {since:.1} s {who} has sent {sent} {count} times, and got {got}")
        })
    }

    pub(super) fn last_message(&self, failure: &Failure, method: &str) -> Option<String> {
        let message = self.last_received(self.find_lane(&failure.node)?, failure.t, method)?;
        let (from, to) = (self.name(message.from), self.members.short(&failure.node));
        let text = if message.is_reply { Self::reply_of } else { Self::request_of };
        let (text, at) = (text(self, message.call), message.t as f64 / 1e9);
        Some(format!("after this message: {from} → {to} {text}, at {at:.6} s"))
    }

    pub(super) fn in_vain(&self) -> Option<String> {
        // For each caller, its last calls, as long as they all go to one server.
        let mut series: BTreeMap<i64, Vec<&Call>> = BTreeMap::new();
        for call in self.calls.iter().filter(|call| call.from >= 0 && call.to >= 0) {
            let calls = series.entry(call.from).or_default();
            if calls.last().is_some_and(|last| last.to != call.to) {
                calls.clear();
            }
            calls.push(call);
        }
        let in_vain = series.into_iter().filter_map(|(from, calls)| {
            let (first, last, count) = (calls[0], calls[calls.len() - 1], calls.len());
            let latest = &calls[count.checked_sub(MANY_CALLS)?..];
            let servers = self.servers_of(self.group_of(last.to as usize)?);
            let other = |t| self.leader_at(&servers, t).filter(|it| it.lane as i64 != last.to);
            let leader = match other(latest[0].sent).and(other(self.end)) {
                Some(leader) => format!("; {} leads", self.short(leader.lane)),
                None if latest.iter().all(|it| it.end != End::Answered) => String::new(),
                None => return None,
            };
            // Another client of the same clerk may call other servers.
            let name = self.name(from);
            let is_named = |it: &Call| it.from != from && self.name(it.from) == name;
            let mut others =
                self.sent_during(first.sent.max(self.horizon())..=self.end).ok()?.iter();
            if last.sent + IDLE < self.end || others.any(is_named) {
                return None;
            }
            let (to, since) = (self.name(last.to), first.sent as f64 / 1e9);
            let got = self.replies_to(calls.into_iter());
            Some((
                count,
                format!("{name} has called only {to} since {since:.3} s, and got {got}{leader}"),
            ))
        });
        in_vain.max().map(|(_, text)| text)
    }
}
