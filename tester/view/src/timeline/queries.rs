//! Questions about one moment of a run: who led, what a server had, what it received last.

use std::collections::BTreeSet;

use events::raft::Role;

use super::{Call, End, Mark, State, Timeline};
use crate::members::Kind;

/// A request or a reply that has arrived.
pub(crate) struct Received<'a> {
    pub(crate) t: u64,
    /// The lane of the sender, or -1.
    pub(crate) from: i64,
    pub(crate) is_reply: bool,
    pub(crate) call: &'a Call,
}

impl Timeline {
    /// The lane of a node that occurs in the trace.
    pub(crate) fn find_lane(&self, node: &str) -> Option<usize> {
        self.lanes.numbers.get(node).copied()
    }

    /// The short name of a lane; `?` for no lane.
    pub(crate) fn name(&self, lane: i64) -> String {
        usize::try_from(lane).map_or_else(|_| "?".to_owned(), |lane| self.short(lane))
    }

    /// The name by which reports call a lane: `S1`, `clerk 0`, `controller`.
    pub(crate) fn short(&self, lane: usize) -> String {
        self.members.short(&self.lanes.texts[lane])
    }

    /// The group of a server's lane.
    pub(crate) fn group_of(&self, lane: usize) -> Option<u64> {
        match self.members.kind(&self.lanes.texts[lane]) {
            Kind::Server(group, _) => Some(group),
            Kind::Client(_) | Kind::Other => None,
        }
    }

    pub(crate) fn groups_of(&self, lanes: impl Iterator<Item = usize>) -> BTreeSet<u64> {
        lanes.collect::<BTreeSet<_>>().into_iter().filter_map(|it| self.group_of(it)).collect()
    }

    /// The lanes of a group, in the order of the servers' numbers.
    pub(crate) fn servers_of(&self, group: u64) -> Vec<usize> {
        let all = 0..self.lanes.texts.len();
        let mut lanes: Vec<usize> = all.filter(|&it| self.group_of(it) == Some(group)).collect();
        lanes.sort_by_key(|&lane| self.members.kind(&self.lanes.texts[lane]));
        lanes
    }

    /// The requests that the trace has, up to and including time `t`.
    pub(crate) fn calls_until(&self, t: u64) -> &[Call] {
        &self.calls[..self.calls.partition_point(|call| call.sent <= t)]
    }

    /// The states of all servers up to and including time `t`.
    pub(crate) fn states_until(&self, t: u64) -> &[State] {
        &self.states[..self.states.partition_point(|state| state.t <= t)]
    }

    pub(crate) fn state_at(&self, lane: usize, t: u64) -> Option<&State> {
        self.states_until(t).iter().rfind(|state| state.lane == lane)
    }

    /// The time, kind and text of a server's last mark of one of these kinds, up to time `t`.
    pub(crate) fn last_mark(
        &self,
        lane: usize,
        t: u64,
        kinds: &[Mark],
    ) -> Option<(u64, Mark, &str)> {
        let mut marks = self.marks.iter();
        let mark = marks.rfind(|it| it.0 == lane as i64 && it.1 <= t && kinds.contains(&it.2))?;
        Some((mark.1, mark.2, &self.texts.texts[mark.3]))
    }

    /// When and how a server has stopped, if it does not run at time `t`. [`Mark::Start`] means
    /// that it has been started again, but has yet to show a new state.
    pub(crate) fn outage(&self, lane: usize, t: u64) -> Option<(u64, Mark)> {
        let kinds = [Mark::Start, Mark::ShutDown, Mark::Crash, Mark::Killed];
        let (since, mark, _) = self.last_mark(lane, t, &kinds)?;
        let is_stale = || self.state_at(lane, t).is_some_and(|state| state.t < since);
        (mark != Mark::Start || is_stale()).then_some((since, mark))
    }

    pub(crate) fn is_down(&self, lane: usize, t: u64) -> bool {
        self.outage(lane, t).is_some()
    }

    /// The last index that a server has handed to its service since it last started.
    pub(crate) fn applied_at(&self, lane: usize, t: u64) -> Option<u64> {
        let start = self.last_mark(lane, t, &[Mark::Start]).map_or(0, |(start, ..)| start);
        let sample = self.applied.iter().rfind(|it| it.0 == lane && it.1 <= t);
        sample.filter(|it| it.1 >= start).map(|it| it.2)
    }

    /// The running server that claims to lead the highest term at time `t`.
    pub(crate) fn leader_at(&self, servers: &[usize], t: u64) -> Option<&State> {
        let running = servers.iter().filter(|&&lane| !self.is_down(lane, t));
        let states = running.filter_map(|&lane| self.state_at(lane, t));
        states.filter(|it| it.state.role == Role::Leader).max_by_key(|it| it.state.term)
    }

    /// The first state of each leadership among these servers, up to time `t`. A server that leads
    /// when a shortened trace begins has none.
    pub(crate) fn elections(&self, servers: &[usize], t: u64) -> Vec<&State> {
        let leads = |it: &State| (it.state.role == Role::Leader).then_some(it.state.term);
        let is_new = |it: &State| self.before(it).is_ok_and(|old| old.and_then(leads) != leads(it));
        let states = self.states_until(t).iter().filter(|it| servers.contains(&it.lane));
        states.filter(|it| leads(it).is_some() && is_new(it)).collect()
    }

    /// The messages to a node that the trace has, in the order in which their calls began.
    pub(super) fn received(&self, lane: usize) -> impl Iterator<Item = Received<'_>> {
        self.calls.iter().filter_map(move |call| match lane as i64 {
            lane if lane == call.to => {
                Some(Received { t: call.arrived?, from: call.from, is_reply: false, call })
            }
            lane if lane == call.from && call.end == End::Answered => {
                Some(Received { t: call.ended?, from: call.to, is_reply: true, call })
            }
            _ => None,
        })
    }

    /// The last message in the trace that a node has received up to time `t`, of a method whose
    /// name contains `method`.
    pub(crate) fn last_received(&self, lane: usize, t: u64, method: &str) -> Option<Received<'_>> {
        let is_meant = |it: &Received| self.methods.texts[it.call.method].contains(method);
        self.received(lane).filter(|it| it.t <= t).filter(is_meant).max_by_key(|it| it.t)
    }

    /// Whether a request may change something. Stories leave out the others, because controllers
    /// send many Gets and idle MapReduce workers send many GetTasks, which explain nothing.
    pub(crate) fn is_change(&self, call: &Call) -> bool {
        let method = &self.methods.texts[call.method];
        !method.ends_with("Get") && !method.ends_with("GetTask")
    }

    pub(crate) fn request_of(&self, call: &Call) -> String {
        let text = usize::try_from(call.request_text).map(|text| &self.texts.texts[text]);
        text.unwrap_or(&self.methods.texts[call.method]).clone()
    }

    pub(crate) fn reply_of(&self, call: &Call) -> String {
        match usize::try_from(call.reply_text) {
            Ok(text) => self.texts.texts[text].clone(),
            Err(_) => format!("the reply to {}", self.methods.texts[call.method]),
        }
    }
}
