//! Chooses the calls that explain a failure, without knowing anything about the service.
//!
//! It starts from a *question*: a call that a task keeps repeating when the run ends, or the one
//! whose answer is not linearizable. Putting that question to each group's earlier states finds the
//! requests that have changed the answer. The report lists those, and their callers' other calls
//! around them, since a mistake is often a call that has failed or was never made.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::ops::RangeInclusive;

use rsm::exactly_once::witness::Value;

use super::{Call, Caller, Pages};

/// A task is in a loop if, in this many last seconds, it has asked at most `FEW` questions, and has
/// had the same answer to one of them all that time. The report shows up to `LOOPS` such tasks.
const WINDOW: f64 = 5.0;
const FEW: usize = 8;
const LOOPS: usize = 4;

/// How many changes of an answer are shown: for the first loop, and otherwise.
const CHANGES_OF_LOOP: usize = 3;
const CHANGES: usize = 8;

/// Each of the last `AROUND` changes by movers gets this many of its task's calls on either side.
const AROUND: usize = 3;

/// The most characters that the report shows of one value.
const CHARACTERS: usize = 160;

/// A history shifts the times of operations by a few nanoseconds, to make them distinct.
const INSTANT: f64 = 1e-6;

/// The calls to show, by their index, each with the answers that it has changed.
type Shown = BTreeMap<usize, BTreeSet<String>>;

/// The lines for the report. The calls must be sorted by time. See [`runner::Sequel::lines`].
pub(super) fn lines(mut pages: Pages, focus: Option<f64>, end: f64) -> Vec<String> {
    let (mut lines, calls) = (Vec::new(), &pages.calls);
    let questions = match focus {
        Some(_) if pages.machines.len() < 2 => Vec::new(), // the story says enough
        Some(focus) => {
            let is_wrong = |it: &Call| it.caller.is_client() && (it.ended - focus).abs() < INSTANT;
            Vec::from_iter(calls.iter().rposition(is_wrong).map(|i| (i, CHANGES)))
        }
        None => loops(&pages, end, &mut lines),
    };
    // In a simulation, because the service's code may panic or block on such a question.
    let explained = labrt::sim::run(labrt::sim::Config::new(1), move || {
        let mut lines = Vec::new();
        for (i, notes) in pages.explain(&questions) {
            lines.push(format!("  {}", pages.calls[i]));
            lines.extend(notes.iter().map(|note| format!("           * {note}")));
        }
        lines
    });
    if let Some(found) = explained.result.ok().filter(|found| !found.is_empty()) {
        lines.push("the last requests that changed an answer (*), and calls around them:".into());
        lines.extend(found);
    }
    lines
}

/// Describes the tasks that are in loops at the `end`. Of the clients, it takes only the one with
/// the oldest operation, as the first line of the report does. Returns the last call of each
/// question that they repeat, with the number of changes to show.
fn loops(pages: &Pages, end: f64, lines: &mut Vec<String>) -> Vec<(usize, usize)> {
    let calls = &pages.calls;
    // For each task and question, the calls that have ended.
    let mut tasks: BTreeMap<u64, BTreeMap<(u64, &Value), Vec<usize>>> = BTreeMap::new();
    for (i, call) in calls.iter().enumerate().filter(|(_, call)| call.outcome.is_some()) {
        let task = tasks.entry(call.task).or_default();
        task.entry((call.gid, &call.question.value)).or_default().push(i);
    }
    let is_recent = |i: &usize| calls[*i].at + WINDOW >= end;
    let is_steady = |same: &&Vec<usize>| !is_recent(&same[0]) && same.iter().any(is_recent);
    let mut loops = Vec::new();
    for task in tasks.into_values() {
        let recent = task.into_values().filter(|repeats| repeats.iter().any(is_recent));
        let mut task = Vec::from_iter(recent.map(|repeats| with_present_answer(calls, &repeats)));
        task.sort();
        loops.extend((task.len() <= FEW && task.iter().any(|it| is_steady(&it))).then_some(task));
    }
    let is_client = |task: &[Vec<usize>]| calls[task[0][0]].caller.is_client();
    loops.sort_by_key(|task| {
        let operation = pages.clerks.get(&calls[task[0][0]].task);
        (!is_client(task), operation.is_none(), operation, task[0][0])
    });
    let (mut questions, mut seen) = (Vec::new(), BTreeSet::new());
    let shown = loops.iter().enumerate().filter(|(rank, task)| *rank == 0 || !is_client(task));
    for (rank, task) in shown.take(LOOPS) {
        lines.push(format!(
            "in the last {WINDOW} s, {} has called only these, each shown when it first got its \
             present answer:",
            calls[task[0][0]].caller
        ));
        for same in task {
            let (first, last) = (&calls[same[0]], same[same.len() - 1]);
            let times = is_steady(&same).then(|| format!(", {} times from then on", same.len()));
            lines.push(format!("  {first}{}", times.as_deref().unwrap_or_default()));
            if times.is_some() && seen.insert((first.gid, &first.question.value)) {
                questions.push((last, if rank == 0 { CHANGES_OF_LOOP } else { 1 }));
            }
        }
    }
    questions
}

/// Those `repeats` of one question that have had its present answer, since it last had another one.
/// A failed call in between is no other answer, and an injected timeout says nothing about the
/// service, so it counts only if there is no other outcome.
fn with_present_answer(calls: &[Call], repeats: &[usize]) -> Vec<usize> {
    let Some(&latest) = repeats.iter().rfind(|&&index| !calls[index].is_injected) else {
        return repeats.to_vec();
    };
    let mut streak = Vec::new();
    for &index in repeats.iter().filter(|&&index| !calls[index].is_injected) {
        if calls[index].outcome == calls[latest].outcome {
            streak.push(index);
        } else if matches!(calls[index].outcome, Some(Ok(_))) {
            streak.clear();
        }
    }
    streak
}

impl Pages {
    /// The calls that explain the answers to these calls.
    fn explain(&mut self, questions: &[(usize, usize)]) -> Shown {
        let (mut shown, mut periods) = (Shown::new(), Vec::new());
        for &(i, count) in questions {
            periods.push(self.add_changes(&mut shown, i, 0.0..=self.calls[i].ended, count));
        }
        add_context(&self.calls, &mut shown);
        // The client may have chosen its group by a query to a controller just before.
        for (&(i, _), period) in questions.iter().zip(periods) {
            let (calls, asked) = (&self.calls, &self.calls[i]);
            let kind = |call: &Call| self.machines.get(&call.gid).map(|it| (**it).type_id());
            let mut own = (0..i).rev().filter(|&j| calls[j].task == asked.task).take(AROUND);
            let route = own.find(|&j| calls[j].id.is_none() && kind(&calls[j]) != kind(asked));
            if let Some((route, period)) = route.filter(|_| asked.caller.is_client()).zip(period) {
                self.add_changes(&mut shown, route, period, CHANGES);
            }
        }
        shown
    }

    /// Adds the last `count` requests of `period` that have changed the answer to call `i` in any
    /// group, and the last one in the group that was asked. Returns the time that they span. Adds
    /// nothing unless that group's snapshots give the answer that the caller got.
    fn add_changes(
        &mut self,
        shown: &mut Shown,
        i: usize,
        period: RangeInclusive<f64>,
        count: usize,
    ) -> Option<RangeInclusive<f64>> {
        let (calls, asked) = (&self.calls, &self.calls[i]);
        let mut answers = |call: &Call| {
            let (machine, question) = (self.machines.get_mut(&call.gid)?, &asked.question);
            let ask =
                |state: &Vec<u8>| (question.ask)(&mut **machine, state, &question.value.bytes);
            let [before, after] = call.states.as_ref()?.each_ref().map(ask);
            before.zip(after)
        };
        let own = calls.iter().filter(|it| it.gid == asked.gid && it.states.is_some());
        let before = own.clone().rfind(|it| it.at < asked.at);
        let during = own.filter(|it| (asked.at..=asked.ended).contains(&it.at));
        let answer = asked.outcome.as_ref()?.as_ref().ok()?;
        let mut possible = before.into_iter().chain(during).filter_map(&mut answers);
        if before.is_some() && !possible.any(|(one, other)| one == *answer || other == *answer) {
            return None;
        }
        let (mut found, mut has_own) = (Vec::new(), false);
        for (j, call) in calls.iter().enumerate().rev().filter(|(_, it)| period.contains(&it.at)) {
            if (found.len() < count || (call.gid == asked.gid && !has_own))
                && let Some((_, after)) = answers(call).filter(|(before, after)| before != after)
            {
                let (gid, question, after) = (call.gid, cut(&asked.question.value), cut(&after));
                let note = format!("G{gid} would now answer {question} with {after}");
                shown.entry(j).or_default().insert(note);
                has_own |= gid == asked.gid;
                found.push(call.at);
            }
        }
        Some(*found.last()?..=*found.first()?)
    }
}

/// Adds the calls that the movers have made around their latest changes. Then adds calls with the
/// same first argument as the last of those changes, which probably names a shard: the timeouts and
/// delayed copies on both sides of it, and the requests that have had an effect after it.
fn add_context(calls: &[Call], shown: &mut Shown) {
    let is_of_mover = |i: &usize| !calls[*i].caller.is_client();
    let changes = Vec::from_iter(shown.keys().copied().filter(is_of_mover));
    let (Some(&first), Some(&last)) = (changes.first(), changes.last()) else { return };
    let mut added = Vec::new();
    for &i in changes.iter().rev().take(AROUND) {
        let is_own = |j: &usize| calls[*j].task == calls[i].task;
        added.extend((0..i).rev().filter(is_own).take(AROUND));
        added.extend((i + 1..calls.len()).filter(is_own).take(AROUND));
    }
    let subject = |i: usize| calls[i].question.value.text.split([':', ',', '}']).nth(1);
    let is_related = |i: &usize| is_of_mover(i) && subject(*i) == subject(last);
    let is_odd = |i: &usize| calls[*i].is_injected || matches!(calls[*i].caller, Caller::Copy);
    added.extend((first..last).rev().filter(is_related).filter(is_odd).take(CHANGES));
    let later = (last + 1..calls.len()).filter(is_related);
    added.extend(later.clone().filter(is_odd).take(AROUND));
    added.extend(later.filter(|&i| calls[i].states.is_some()).take(AROUND));
    added.into_iter().for_each(|i| _ = shown.entry(i).or_default());
}

/// The text of a value. An abridged one gets its size, which may be all that shows a difference.
fn cut(Value { bytes, text }: &Value) -> String {
    let mut short = format!("{text:.CHARACTERS$}");
    if short.len() < text.len() {
        short.push('…');
    }
    if short.contains('…') { format!("{short} ({} bytes)", bytes.len()) } else { short }
}

impl Caller {
    fn is_client(&self) -> bool {
        matches!(self, Caller::Clerk(_) | Caller::Test)
    }
}

impl fmt::Display for Call {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (at, request) = (self.at, cut(&self.question.value));
        write!(f, "{at:.4} s  {} to G{}: {request} → ", self.caller, self.gid)?;
        match &self.outcome {
            Some(Ok(reply)) => f.write_str(&cut(reply))?,
            Some(Err(error)) if self.is_injected => write!(f, "{error:?}, from a flaky clerk")?,
            Some(Err(error)) => write!(f, "{error:?}")?,
            None => f.write_str("no outcome seen")?,
        }
        match (self.is_executed, &self.states) {
            (true, None) => f.write_str(" [changes nothing]"),
            (true, Some(_)) if !matches!(self.outcome, Some(Ok(_))) => f.write_str(" [executed]"),
            _ => Ok(()),
        }
    }
}

impl fmt::Display for Caller {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Caller::Clerk(number) => write!(f, "clerk {number}"),
            Caller::Test => f.write_str("the test"),
            Caller::Operator(name) => f.write_str(name),
            Caller::Server(name) => write!(f, "G{}.S{}", name.group, name.index),
            Caller::Copy => f.write_str(crate::background::COPY),
            Caller::Unknown => f.write_str("another caller"),
        }
    }
}

#[cfg(test)]
mod tests {
    use rsm::exactly_once::CallError;
    use rsm::exactly_once::witness::Question;

    use super::*;

    /// The line about a task that polls once a second, from second 0 on, with these outcomes.
    fn line_of_loop(outcomes: &str) -> String {
        let value = |text: &str| Value { bytes: Vec::new(), text: text.to_owned() };
        let mut pages = Pages::default();
        for (second, outcome) in outcomes.split(' ').enumerate() {
            pages.calls.push(Call {
                at: second as f64,
                ended: second as f64,
                task: 0,
                caller: Caller::Test,
                gid: 0,
                question: Question { value: value("poll"), ask: |_, _, _| None },
                id: None,
                outcome: Some(match outcome {
                    "injected" | "timeout" => Err(CallError::TimedOut),
                    answer => Ok(value(answer)),
                }),
                is_injected: outcome == "injected",
                is_executed: false,
                states: None,
            });
        }
        let mut lines = Vec::new();
        loops(&pages, pages.calls.len() as f64, &mut lines);
        lines.pop().unwrap_or_default()
    }

    #[test]
    fn a_timeout_between_equal_answers_does_not_restart_their_count() {
        let expected = "  1.0000 s  the test to G0: poll → b, 7 times from then on";
        assert_eq!(line_of_loop("a b injected b b b b b b"), expected);
        assert_eq!(line_of_loop("a b timeout b b b b b b"), expected);
        assert_eq!(line_of_loop("a b b b b b b b injected"), expected);
    }

    #[test]
    fn real_timeouts_that_last_are_a_loop_of_their_own() {
        let line = line_of_loop(&format!("timeout a{}", " timeout".repeat(6)));
        assert_eq!(line, "  2.0000 s  the test to G0: poll → TimedOut, 6 times from then on");
    }
}
