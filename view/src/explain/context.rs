//! Steps that many stories need, such as elections, restarts and snapshots, and the story of a
//! failure whose check has no evidence.

use std::collections::BTreeMap;

use super::Weight::{Background, Essential, Helpful};
use super::{Draft, Weight};
use crate::timeline::{End, Mark, State};

/// In nanoseconds.
const SECOND: u64 = 1_000_000_000;

impl Draft<'_> {
    /// The latest events that concern these lanes. `has_waited`: a clerk got no answer.
    pub(super) fn latest_events(&mut self, lanes: &[usize], has_waited: bool) {
        let timeline = self.timeline;
        let mut lanes = lanes.to_vec();
        let waiting = timeline.ops.iter().find(|op| has_waited && op.returned.is_none());
        // A check that fails at the moment at which an operation returns is about this operation.
        let returned = timeline
            .ops
            .iter()
            .rfind(|op| op.returned.is_some_and(|t| t.abs_diff(self.end) < 1000));
        if let Some(op) = waiting.or(returned) {
            self.end = self.end.max(op.returned.unwrap_or(0));
            self.lost_reply(op);
            self.propose(Essential, self.operation(op));
            lanes.extend(self.calls_of(op).next_back().and_then(|it| usize::try_from(it.to).ok()));
        }
        if lanes.is_empty() {
            lanes = self.last_replies();
        }
        for &lane in &lanes {
            self.recovery(Helpful, lane, 0);
        }
        let failed = self.run.failure.as_ref().and_then(|it| timeline.find_lane(&it.node));
        if let Some(lane) = failed {
            self.last_message(Essential, lane, "");
        }
        let mut groups = timeline.groups_of(lanes.iter().copied());
        if let (true, [only]) = (groups.is_empty(), &timeline.raft_groups()[..]) {
            groups.insert(*only);
        }
        for group in groups {
            let servers = timeline.servers_of(group);
            self.elections(&servers, &[Helpful, Background]);
            self.progress(group, &servers);
        }
        self.last_fault(&lanes);
    }

    /// The last reply to each client with a role, such as a controller, that has had one in the
    /// last second. Returns the servers that have sent them.
    fn last_replies(&mut self) -> Vec<usize> {
        let (timeline, recent) = (self.timeline, self.end.saturating_sub(SECOND)..=self.end);
        let mut servers = BTreeMap::new();
        for call in timeline.calls.iter().filter(|call| call.end == End::Answered) {
            let (Ok(from), Ok(to)) = (usize::try_from(call.from), usize::try_from(call.to)) else {
                continue;
            };
            if timeline.members.has_role(&timeline.lanes.texts[from])
                && call.ended.is_some_and(|t| recent.contains(&t))
            {
                servers.insert(from, to);
            }
        }
        servers.keys().for_each(|&client| self.last_message(Essential, client, ""));
        servers.into_values().collect()
    }

    /// The latest elections among these servers, the last one with the first of the weights.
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

    /// The last message that a server has received, of a method whose name contains `method`.
    pub(super) fn last_message(&mut self, weight: Weight, lane: usize, method: &str) {
        let Some(message) = self.timeline.last_received(lane, self.end, method) else { return };
        let method = &self.timeline.methods.texts[message.call.method];
        let (sender, content) = (self.timeline.name(message.from), message.text.as_str());
        let text = match message.call.from == lane as i64 {
            true => {
                let content = content.strip_prefix(&format!("{method}: ")).unwrap_or(content);
                format!("receives a reply to {method} from {sender}: {content}")
            }
            false => format!("receives a request from {sender}: {content}"),
        };
        self.add_call(weight, message.t, lane, message.call, &text);
    }

    /// The last restart of a server and the last snapshot that it was sent, if they are not earlier
    /// than `since`. Both replace its state.
    pub(super) fn recovery(&mut self, weight: Weight, lane: usize, since: u64) {
        let timeline = self.timeline;
        self.restart(weight, lane, since);
        let mut calls = timeline.calls.iter().filter(|call| call.to == lane as i64);
        let installed = timeline.last_mark(lane, self.end, &[Mark::Install]);
        let until = installed.map_or(self.end, |(t, ..)| t);
        let call = calls.rfind(|call| {
            timeline.methods.texts[call.method].contains("Snapshot")
                && call.arrived.is_some_and(|arrived| (since..=until).contains(&arrived))
        });
        let Some(call) = call else { return };
        let sender = timeline.name(call.from);
        let (t, text) = match installed {
            Some((t, _, text)) => (t, format!("{text}, sent by {sender}")),
            // Without a view into the Raft, only the message is certain.
            None => (call.arrived.unwrap_or(until), format!("receives a snapshot from {sender}")),
        };
        self.add_call(weight, t, lane, call, &text);
        self.group = self.group.or(timeline.group_of(lane));
    }

    /// For each method, the last request with `argument` that a client with a role has sent since
    /// the story began. A request without a reply counts only if none has got one.
    pub(super) fn calls_with(&mut self, argument: &str) {
        let (timeline, span) = (self.timeline, self.start()..=self.end);
        let mut last = BTreeMap::new();
        let (answered, unanswered): (Vec<_>, Vec<_>) =
            timeline.calls.iter().partition(|it| it.end == End::Answered);
        for call in unanswered.into_iter().chain(answered) {
            let Ok(from) = usize::try_from(call.from) else { continue };
            if span.contains(&call.sent)
                && timeline.members.has_role(&timeline.lanes.texts[from])
                && timeline.request_of(call).split(['{', ',', '}']).any(|it| it.trim() == argument)
            {
                last.insert(call.method, (from, call));
            }
        }
        let mut last: Vec<_> = last.into_values().collect();
        last.sort_by_key(|(_, call)| call.sent);
        let mover = last.first().map(|(from, _)| *from);
        for (nth, (from, call)) in last.into_iter().enumerate() {
            let state =
                usize::try_from(call.to).ok().and_then(|to| timeline.state_at(to, call.sent));
            let role = state.map_or(String::new(), |it| format!(" ({})", it.state.role.word()));
            let (to, request) = (timeline.name(call.to), shortened(&timeline.request_of(call)));
            let reply = timeline.reply_of(call);
            let reply = shortened(reply.split_once(": ").map_or(&reply, |(_method, text)| text));
            let text = match call.end {
                End::Answered => format!("sends {to}{role} {request}; the reply is {reply}"),
                _ => format!("last sends {request}, to {to}; no attempt gets a reply"),
            };
            // The first calls of a move carry its data, and the later ones only clean up. A call of
            // another sender is a duplicate or belongs to a rival, so it may well be the cause.
            let weight = if nth < 2 || Some(from) != mover { Helpful } else { Background };
            self.add_call(weight, call.sent, from, call, &text);
        }
    }

    /// The last restart of a server, if it is not earlier than `since`.
    pub(super) fn restart(&mut self, weight: Weight, lane: usize, since: u64) {
        let timeline = self.timeline;
        let start = timeline.last_mark(lane, self.end, &[Mark::Start]);
        let Some((t, ..)) = start.filter(|(t, ..)| *t >= since) else { return };
        let node = &timeline.lanes.texts[lane];
        if self.steps.iter().any(|(_, step)| step.t == t && step.nodes.first() == Some(node)) {
            return; // the story already says what the server has started with
        }
        let Some((_, how, _)) = timeline.last_mark(lane, t, &[Mark::Crash, Mark::ShutDown]) else {
            return;
        };
        let mut text =
            format!("restarts after a {}", if how == Mark::Crash { "crash" } else { "shutdown" });
        // The old instance may have emitted states at the same instant, so take the last one.
        let first = timeline.states.iter().find(|it| it.lane == lane && it.t >= t);
        if let Some(first) = first.and_then(|it| timeline.state_at(lane, it.t)) {
            let (state, base) = (first.state, first.state.base.index);
            text += &format!(", in T{}", state.term);
            if first.has_indexes {
                text += &format!(" with a log up to {}", state.last.index);
            }
            if base > 0 {
                text += &format!(" and a snapshot up to {base}");
                self.group = self.group.or(timeline.group_of(lane));
            }
        }
        self.add(weight, t, lane, &text);
    }

    /// The last commit of the group, and a server that has not followed its leader for a second.
    fn progress(&mut self, group: u64, servers: &[usize]) {
        let timeline = self.timeline;
        let states = timeline.states_until(self.end);
        let of_group = || states.iter().filter(|it| it.has_indexes && servers.contains(&it.lane));
        let highest = of_group().map(|it| it.state.commit).max().unwrap_or(0);
        if let Some(first) = of_group().find(|it| highest > 0 && it.state.commit == highest) {
            let text = format!("commits up to {highest}, the highest commit index of the run");
            self.add(Background, first.t, first.lane, &text);
        }
        let Some(leader) = timeline.leader_at(servers, self.end).filter(|it| it.has_indexes) else {
            return;
        };
        let numbers = |it: &State| (it.state.last, it.state.commit);
        let end = self.end;
        let running = servers.iter().filter(|&&lane| !timeline.is_down(lane, end));
        for now in running.filter_map(|&lane| timeline.state_at(lane, end)) {
            let applied = timeline.applied_at(now.lane, self.end);
            if now.state.commit == leader.state.last.index
                && applied.is_none_or(|it| it >= now.state.commit)
            {
                continue;
            }
            self.group = Some(group);
            let unchanged = of_group().rev().filter(|it| it.lane == now.lane);
            let since =
                unchanged.take_while(|it| numbers(it) == numbers(now)).last().unwrap_or(now);
            let is_behind = numbers(now) != numbers(leader);
            if is_behind && self.end.saturating_sub(since.t) >= SECOND {
                self.stuck(since, leader.lane);
            }
        }
    }

    /// A follower whose log has not changed since the state `since`, and its leader's last attempt.
    fn stuck(&mut self, since: &State, leader: usize) {
        let (timeline, lane) = (self.timeline, since.lane);
        let calls =
            timeline.calls.iter().filter(|it| it.from == leader as i64 && it.to == lane as i64);
        let Some(call) = calls.rev().find(|it| it.sent <= self.end && it.end != End::Open) else {
            return;
        };
        // A server that the test has cut off is behind for an obvious reason.
        let weight = if call.end == End::Answered { Essential } else { Background };
        let (last, commit) = (since.state.last, since.state.commit);
        let text =
            format!("has a log up to {last} with commit index {commit}, and gets no further");
        self.add(weight, since.t, lane, &text);
        let reply = match call.end {
            End::Answered => format!("the reply is {}", timeline.reply_of(call)),
            _ => "no reply arrives".to_owned(),
        };
        let text =
            format!("last sends {} {}; {reply}", timeline.short(lane), timeline.request_of(call));
        self.add_call(weight, call.sent, leader, call, &text);
    }

    /// The last time that the test began or ended a fault.
    fn last_fault(&mut self, lanes: &[usize]) {
        let faults = self.timeline.all_faults(self.run, |lane| lanes.contains(&lane));
        let ends = faults.iter().filter_map(|fault| Some((fault.end?, "ends", fault)));
        let changes = ends.chain(faults.iter().map(|fault| (fault.start, "begins", fault)));
        if let Some((t, verb, fault)) = changes.filter(|it| it.0 <= self.end).max_by_key(|it| it.0)
        {
            self.propose(Helpful, self.step(t, &[], format!("a fault {verb}: {}", fault.text)));
        }
    }
}

/// The beginning of a message, so that a request and its reply fit into one step.
fn shortened(message: &str) -> String {
    const LENGTH: usize = 70;
    match message.char_indices().nth(LENGTH) {
        Some((at, _)) => format!("{}…", &message[..at]),
        None => message.to_owned(),
    }
}
