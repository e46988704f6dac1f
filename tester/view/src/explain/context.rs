//! Steps that many stories need, such as elections, restarts and snapshots, and the story of a
//! failure whose check has no evidence.

use std::collections::BTreeSet;

use super::Weight::{Essential, Helpful};
use super::{Draft, SECOND, Weight};
use crate::timeline::{Call, Mark, State};

/// An event counts as right before another if it is at most this many nanoseconds earlier.
pub(super) const RIGHT_BEFORE: u64 = SECOND / 1000;

impl Draft<'_> {
    /// The latest events that concern these lanes. `has_waited` says whether a clerk got no answer.
    pub(super) fn latest_events(&mut self, named: &[usize], has_waited: bool) {
        let timeline = self.timeline;
        let mut lanes = named.to_vec();
        match self.last_operation(has_waited) {
            Some(servers) => lanes.extend(servers),
            None if has_waited => lanes.extend(self.last_answered_requests()),
            None => lanes.extend(self.requests_before_the_check()),
        }
        if named.is_empty() {
            self.requests_of_client(&[], 0);
        }
        lanes.extend(self.changes_by_roles(Essential, self.end.saturating_sub(SECOND), named));
        let failed = self.run.failure.as_ref().and_then(|it| timeline.find_lane(&it.node));
        if let Some(lane) = failed {
            // A line that comes right before a panic says more about it than a message.
            if !self.last_line(lane, self.end, "") {
                self.last_message(Essential, lane, self.end, "");
            }
        }
        for &lane in &lanes {
            self.recovery(Helpful, lane, 0);
        }
        for &lane in named {
            self.overwritten(lane, 0);
            self.truncated(lane);
        }
        let mut groups = timeline.groups_of(lanes.iter().copied());
        if let (true, [only]) = (groups.is_empty(), &timeline.raft_groups()[..]) {
            groups.insert(*only);
        }
        groups.into_iter().for_each(|group| self.group(group, named));
        self.last_fault(&lanes);
    }

    /// The story of a check that compares the servers of a service. Unless their logs differ, only
    /// the service can be at fault, so the story tells how each has got its state. Returns whether
    /// it has done so.
    pub(super) fn replicas(&mut self, named: &[usize]) -> bool {
        let timeline = self.timeline;
        let is_comparison = named.iter().any(|it| *it != named[0]) && !self.is_about_raft();
        let states = named.iter().filter_map(|&lane| timeline.state_at(lane, self.end));
        let states: Vec<&State> = states.filter(|it| it.has_indexes).collect();
        let log = |it: &State| (it.state.last, it.state.commit);
        if !is_comparison || states.iter().any(|it| log(it) != log(states[0])) {
            return false;
        }
        named.iter().for_each(|&lane| self.recovery(Essential, lane, 0));
        if let Some(state) = states.first().filter(|_| states.len() == named.len()) {
            let names: BTreeSet<String> = named.iter().map(|&it| timeline.short(it)).collect();
            let (names, (last, commit)) = (Vec::from_iter(names).join(" and "), log(state));
            let text =
                format!("the logs of {names} end with {last}, and are committed up to {commit}");
            self.propose(Essential, self.step(self.end, named, text));
        }
        self.group = None;
        true
    }

    /// Proposes the latest elections among these servers. The most recent election gets
    /// `weights[0]`, the one before it `weights[1]`, and so on.
    pub(super) fn elections(&mut self, servers: &[usize], weights: &[Weight]) {
        let elections = self.timeline.elections(servers, self.end);
        for (leader, &weight) in elections.into_iter().rev().zip(weights) {
            self.election(weight, leader);
        }
    }

    pub(super) fn election(&mut self, weight: Weight, leader: &State) {
        let (term, last) = (leader.state.term, leader.state.last);
        let log = match last.index {
            _ if !leader.has_indexes => String::new(),
            0 => " with an empty log".to_owned(),
            index => format!("; its log ends with entry {index} of T{}", last.term),
        };
        self.add(weight, leader.t, leader.lane, &format!("becomes leader of T{term}{log}"));
    }

    /// The last restart of a server and the last snapshot that it was sent, if they are not earlier
    /// than `since`. Both replace its state.
    pub(crate) fn recovery(&mut self, weight: Weight, lane: usize, since: u64) {
        let timeline = self.timeline;
        self.restart(weight, lane, since);
        if let Some(t) = self.erasure(lane) {
            self.add(
                Essential,
                t,
                lane,
                "saves its state, and has no snapshot on its disk any more",
            );
            self.restart(Essential, lane, t);
        }
        let is_snapshot = |it: &&Call| {
            it.to == lane as i64
                && timeline.methods.texts[it.method].contains("Snapshot")
                && it.arrived.is_some_and(|t| (since..=self.end).contains(&t))
        };
        let Some(call) = self.calls().iter().rfind(is_snapshot) else { return };
        self.group = self.group.or(timeline.group_of(lane));
        match timeline.last_mark(lane, self.end, &[Mark::Install]).filter(|it| it.0 >= since) {
            Some((t, _, text)) => self.add(weight, t, lane, text),
            None if self.is_shown(call) => {}
            // If the Raft does not expose its state, the trace only proves that the message
            // arrived.
            None => self.arrival(call, false).into_iter().for_each(|it| self.propose(weight, it)),
        }
    }

    /// The time at which a server's disk has lost its snapshot, unless it has saved another one
    /// since.
    pub(super) fn erasure(&self, lane: usize) -> Option<u64> {
        let last = self.timeline.snapshots.iter().rfind(|it| it.0 == lane && it.1 <= self.end);
        last.filter(|(_, _, bytes)| *bytes == 0).map(|(_, t, _)| *t)
    }

    /// The last log line with `word` that a server has written right before time `t`. Returns
    /// whether there is one.
    pub(super) fn last_line(&mut self, lane: usize, t: u64, word: &str) -> bool {
        let (timeline, span) = (self.timeline, t.saturating_sub(RIGHT_BEFORE)..=t);
        let own = timeline.lines.iter().filter(|it| it.0 == lane as i64 && span.contains(&it.1));
        let mut texts = own.map(|&(_, t, _, text)| (t, &timeline.texts.texts[text]));
        let line = texts.rfind(|(_, text)| text.contains(word));
        line.inspect(|(t, text)| self.add(Essential, *t, lane, &format!("logs: {text}"))).is_some()
    }

    /// The time at which a server was last started; 0 if that was before the trace begins.
    pub(super) fn last_start(&self, lane: usize) -> u64 {
        self.timeline.last_mark(lane, self.end, &[Mark::Start]).map_or(0, |(t, ..)| t)
    }

    /// The crash, the shutdown or the kill of a server that is down at the end.
    pub(super) fn outage(&mut self, lane: usize) {
        let Some((t, how)) = self.timeline.outage(lane, self.end) else { return };
        let text = match how {
            Mark::Crash => "crashes, and stays down",
            Mark::Killed => "is killed",
            Mark::ShutDown => "is shut down, and stays down",
            _ => return,
        };
        self.add(Essential, t, lane, text);
    }

    /// The last restart of a server, if it is not earlier than `since`.
    pub(super) fn restart(&mut self, weight: Weight, lane: usize, since: u64) {
        let timeline = self.timeline;
        let start = timeline.last_mark(lane, self.end, &[Mark::Start]);
        let Some((t, ..)) = start.filter(|(t, ..)| *t >= since) else { return };
        if self.shown_restarts.contains(&(lane, t)) {
            return; // the story already says what the server has started with
        }
        let Some((_, how, _)) = timeline.last_mark(lane, t, &[Mark::Crash, Mark::ShutDown]) else {
            return;
        };
        let stop = if how == Mark::Crash { "crash" } else { "shutdown" };
        let mut text = format!("restarts after a {stop}");
        // The old instance may have emitted states at the same instant, so take the last one.
        let first = timeline.states.iter().find(|it| it.lane == lane && it.t >= t);
        let first = first.filter(|it| it.t <= self.end.min(t + SECOND / 100));
        if let Some(first) = first.and_then(|it| timeline.state_at(lane, it.t)) {
            let (state, base) = (first.state, first.state.base.index);
            text = match how {
                Mark::Crash => format!("restarts after a crash, in T{}", state.term),
                _ => format!("restarts after a shutdown, in T{}", state.term),
            };
            if first.has_indexes {
                text += &format!(" with a log up to {}", state.last.index);
            }
            if base > 0 {
                text += &format!(" and a snapshot up to {base}");
                self.group = self.group.or(timeline.group_of(lane));
            }
            let before = t.checked_sub(1).and_then(|t| timeline.state_at(lane, t));
            if let Some(before) = before.filter(|before| before.state.term > state.term) {
                text += &format!("; it was in T{} before", before.state.term);
            }
            if state.commit > base {
                text += &format!("; it starts with the commit index {}", state.commit);
            }
        }
        self.add(weight, t, lane, &text);
    }

    /// The last time that the test began or ended a fault.
    fn last_fault(&mut self, lanes: &[usize]) {
        // In a shortened trace, a fault that the test merely repeats would seem to begin.
        let Ok(()) = self.timeline.covers(0) else { return };
        let faults = self.timeline.all_faults(self.run, |lane| lanes.contains(&lane));
        let faults = || faults.iter().filter(|fault| fault.end != Some(fault.start));
        let ends = faults().filter_map(|fault| Some((fault.end?, "ends", fault)));
        let changes = ends.chain(faults().map(|fault| (fault.start, "begins", fault)));
        let Some((t, verb, fault)) =
            changes.filter(|it| (1..=self.end).contains(&it.0)).max_by_key(|it| it.0)
        else {
            return;
        };
        let is_replaced =
            verb == "begins" && faults().any(|it| it.end == Some(t) && it.tag == fault.tag);
        let text = if is_replaced {
            format!("the test changes the fault to: {}", fault.text)
        } else {
            format!("a fault {verb}: {}", fault.text)
        };
        self.propose(Helpful, self.step(t, &[], text));
    }
}
