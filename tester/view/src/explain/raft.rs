//! The story of a violated rule of Raft (Figure 3): what happened to the entry, or in the term.

use std::collections::{BTreeMap, BTreeSet};

use events::raft::Role;

use super::Weight::{Background, Cause, Essential, Helpful, Suspect};
use super::context::RIGHT_BEFORE;
use super::{Draft, Topic};
use crate::timeline::{Holding, NotRecorded, State};

impl<'a> Draft<'a> {
    /// The server of `lane` has violated `rule`, at `index` if the rule concerns an entry.
    pub(super) fn violation(&mut self, lane: usize, rule: &str, index: Option<u64>) {
        let timeline = self.timeline;
        let group = timeline.group_of(lane);
        let servers = group.map(|group| timeline.servers_of(group)).unwrap_or_default();
        let is_election = rule.starts_with("election");
        // A violation at the moment of a restart comes from the disk, and not from a message.
        self.restart(Essential, lane, self.end);
        match rule {
            "leader completeness" => self.deciding_vote(&servers, lane),
            // Look only at votes, because the very last message may be a reply to a heartbeat.
            _ if is_election => self.last_message(Essential, lane, self.end, "Vote"),
            _ => self.trigger(lane, self.end),
        }
        match index {
            Some(index) => self.entry(&servers, lane, index),
            None if is_election => self.term(&servers, lane),
            None => self.elections(&servers, &[Background]),
        }
        if rule == "monotonic state" {
            let mut applied = timeline.applied.iter().filter(|it| it.0 == lane && it.1 <= self.end);
            let beyond = applied.rfind(|it| index.is_some_and(|index| it.2 > index));
            if let Some(&(_, t, last)) = beyond.filter(|it| it.1 >= self.last_start(lane)) {
                self.add(Essential, t, lane, &format!("has applied up to {last}"));
            }
        }
        if rule == "log matching" {
            self.overwritten(lane, self.start());
        }
        self.recovery(Helpful, lane, if index.is_some() || is_election { self.start() } else { 0 });
        (self.group, self.index) = (group.filter(|_| rule != "election safety"), index);
        let (name, term) =
            (timeline.short(lane), timeline.state_at(lane, self.end).map(|it| it.state.term));
        let text = match (index, term) {
            // The entry may have been committed long ago, so its history may not include this
            // commit.
            (Some(index), Some(term)) if rule == "commit rule" => format!(
                "{name} commits index {index} as leader in T{term}, which violates the commit rule"
            ),
            // The server may only have stored what another has sent it, so it is not accused.
            (Some(index), _) => format!("the rule \"{rule}\" breaks on {name}, at index {index}"),
            (None, _) => format!("the rule \"{rule}\" breaks on {name}"),
        };
        self.last = Some(self.step(self.end, &[lane], text));
    }

    /// Adds the last message that a server has received by time `t`. It matters only if it arrived
    /// right before, and even then it may be correct.
    fn trigger(&mut self, lane: usize, t: u64) {
        let heard = self.timeline.last_received(lane, t, "");
        if heard.is_some_and(|it| it.t + RIGHT_BEFORE >= t) {
            self.last_message(Essential, lane, t, "");
        }
    }

    /// Adds the leaders of the culprit's term, the votes of any server that has voted twice in that
    /// term, and the restarts that may explain them.
    fn term(&mut self, servers: &[usize], culprit: usize) {
        let timeline = self.timeline;
        let Some(term) = timeline.state_at(culprit, self.end).map(|it| it.state.term) else {
            return;
        };
        let mut leaders = timeline.elections(servers, self.end);
        leaders.retain(|leader| leader.state.term == term);
        leaders.iter().for_each(|leader| self.election(Essential, leader));
        let states = timeline.states_until(self.end).iter();
        let mut votes: BTreeMap<usize, Vec<(u64, u32)>> = BTreeMap::new();
        for it in states.filter(|it| servers.contains(&it.lane) && it.state.term == term) {
            let Ok(before) = timeline.before(it) else { continue };
            let before = before.map(|it| it.state).filter(|it| it.term == term);
            if it.state.role == Role::Candidate
                && before.is_none_or(|it| it.role != Role::Candidate)
            {
                self.add(Helpful, it.t, it.lane, &format!("becomes a candidate in T{term}"));
            }
            let cast = votes.entry(it.lane).or_default();
            let is_new = |vote: &u32| {
                before.is_none_or(|it| it.vote != Some(*vote))
                    && cast.iter().all(|it| it.1 != *vote)
            };
            let vote = it.state.vote.filter(is_new);
            cast.extend(vote.map(|vote| (it.t, vote)));
        }
        for (&voter, cast) in votes.iter().filter(|(_, cast)| cast.len() > 1) {
            for (nth, &(t, vote)) in cast.iter().enumerate() {
                // A correct server may record the leader as its vote. And a crash may erase a vote
                // that it has not sent yet, but such a vote elects nobody.
                let is_early = leaders
                    .iter()
                    .all(|it| it.t > t || Some(&it.lane) != servers.get(vote as usize));
                let has_counted = leaders.len() > 1 || self.last_start(voter) < cast[0].0;
                let is_cause = nth > 0 && is_early && has_counted && timeline.covers(0).is_ok();
                let text = format!("votes for S{vote} in T{term}");
                self.add(if is_cause { Cause } else { Essential }, t, voter, &text);
            }
        }
        if let ([first, second], false) = (&leaders[..], votes.values().any(|it| it.len() > 1)) {
            self.shared_voter(servers, first, second);
        }
        let since = self.start();
        // The deciding vote matters most.
        let voter = timeline.last_received(culprit, self.end, "Vote").map(|message| message.from);
        for &lane in servers {
            self.restart(if voter == Some(lane as i64) { Essential } else { Helpful }, lane, since);
        }
    }

    /// The history of one index: who created, committed, replaced and lost entries there.
    fn entry(&mut self, servers: &[usize], culprit: usize, index: u64) {
        let timeline = self.timeline;
        let (slot, end) = (timeline.slot(servers, index), self.end);
        let held = |lane, t| slot.held(lane, t);
        let term_of = |entry: usize| timeline.logs.entries[entry].term;

        // The first commit of each distinct entry. Normally there is only one.
        let (mut committed, mut commits) = (Vec::new(), Vec::new());
        let states = timeline.states_until(self.end).iter();
        for it in states.filter(|it| servers.contains(&it.lane) && it.state.commit >= index) {
            let entry = held(it.lane, it.t).filter(|_| it.state.base.index < index);
            let Some(entry) = entry.filter(|entry| !committed.contains(entry)) else { continue };
            committed.push(entry);
            commits.push(it);
        }
        let first_applied =
            timeline.applied.iter().find(|it| servers.contains(&it.0) && it.2 >= index);
        if let (Some(&(lane, t, _)), true, Ok(())) =
            (first_applied, committed.is_empty(), timeline.covers(0))
        {
            self.add(Essential, t, lane, &format!("is the first server to apply index {index}"));
        }

        let leader = timeline.leader_at(servers, self.end).map(|leader| leader.lane);
        let disputed = [Some(culprit), leader].map(|lane| held(lane?, self.end));
        let matters = |entry| committed.contains(&entry) || disputed.contains(&Some(entry));
        let (mut created, mut now) = (BTreeSet::new(), BTreeMap::new());
        for &Holding { t, lane, entry } in slot.history.iter().filter(|it| it.t <= end) {
            let before = now.insert(lane, entry).flatten();
            // The trace may have missed an entry that a server has appended just before a crash.
            let is_from_disk = t > 0 && t == self.last_start(lane);
            if let Some(entry) = entry.filter(|entry| created.insert(*entry) && !is_from_disk)
                && slot.creation(entry).is_ok()
            {
                let command = &timeline.logs.entries[entry].command;
                let weight = if matters(entry) { Essential } else { Background };
                let term = term_of(entry);
                let text = if created.iter().any(|it| *it != entry && term_of(*it) == term) {
                    format!("appends a different entry {index} of T{term}: {command}")
                } else {
                    format!("appends entry {index} of T{term}: {command}")
                };
                self.add(weight, t, lane, &text);
            }
            let Some(before) = before.filter(|before| Some(*before) != entry) else { continue };
            let is_restart = timeline.is_read_from_disk(lane, t);
            let old = term_of(before);
            let text = match entry.map(term_of) {
                _ if is_restart => {
                    self.shown_restarts.push((lane, t));
                    format!("restarts without entry {index} of T{old}, which it had before")
                }
                Some(new) => format!("replaces entry {index} of T{old} with an entry of T{new}"),
                None => format!("removes entry {index} of T{old} from its log"),
            };
            // Even a correct server may lose an entry that it has not acknowledged yet.
            let weight = if committed.contains(&before) {
                if is_restart { Suspect } else { Essential }
            } else if lane == culprit {
                Helpful
            } else {
                Background
            };
            self.add(weight, t, lane, &text);
        }
        // Commits are added last, because a follower may append and commit at the same moment.
        for commit in commits {
            // The entry may have been on a majority, but committed together with a later entry that
            // was not.
            if !self.commit_without_majority(servers, commit)
                && let Some((text, _)) = self.commit_of(servers, commit, index)
            {
                self.add(Essential, commit.t, commit.lane, &text);
            }
        }
        let elected = timeline.elections(servers, self.end).last().map(|leader| leader.t);
        // A follower's mistake has more to do with the leader's request than with its election.
        let recent = if leader == Some(culprit) { Essential } else { Helpful };
        let weight = if elected >= Some(self.start()) { recent } else { Background };
        self.elections(servers, &[weight, Background]);
    }

    /// Adds a leader's last commit, if only a minority had the entry. Returns whether it has.
    pub(super) fn commit_without_majority(&mut self, servers: &[usize], leader: &'a State) -> bool {
        let (timeline, index) = (self.timeline, leader.state.commit);
        let Ok(commit) = timeline.onset(leader, |it| it.commit) else { return false };
        let Some((text, Some(copies))) = self.commit_of(servers, commit, index) else {
            return false;
        };
        // A server may have acknowledged the entry, and lost its disk afterwards.
        let slot = timeline.slot(servers, index);
        let entry = slot.held(commit.lane, commit.t);
        let had_it = slot.history.iter().filter(|it| it.t <= commit.t && it.entry == entry);
        let ever: BTreeSet<usize> = had_it.map(|it| it.lane).chain(copies).collect();
        if commit.state.role != Role::Leader || 2 * ever.len() > servers.len() {
            return false;
        }
        let weight = match timeline.are_all_voters(servers, commit.t) {
            Ok(true) => Cause,
            Err(NotRecorded) if self.is_about_raft() => Suspect,
            _ => return false,
        };
        // Either this message claims too much, or the leader counts it wrongly.
        self.trigger(leader.lane, commit.t);
        self.add(weight, commit.t, leader.lane, &text);
        (self.group, self.index) = (timeline.group_of(leader.lane), Some(index));
        true
    }

    /// The text of the step for a server that has committed `index` in `state`, and the servers
    /// that had the entry then, if the trace shows them. `None` if it has not followed the entry.
    fn commit_of(
        &self,
        servers: &[usize],
        state: &State,
        index: u64,
    ) -> Option<(String, Option<Vec<usize>>)> {
        let (timeline, slot) = (self.timeline, self.timeline.slot(servers, index));
        let entry = slot.held(state.lane, state.t).filter(|it| slot.creation(*it).is_ok())?;
        let (role, term) = (state.state.role.word(), state.state.term);
        let of = timeline.logs.entries[entry].term;
        let mut text = format!("commits entry {index} of T{of} as {role} in T{term}");
        let copies = slot.copies(entry, state.t).ok();
        if let Some(copies) = &copies {
            let names: Vec<String> = copies.iter().map(|&it| timeline.short(it)).collect();
            let (count, all, names) = (names.len(), servers.len(), names.join(", "));
            text += &format!(", when {count} of {all} servers have it ({names})");
        }
        Some((text, copies))
    }

    /// The last time since `since` that a server has overwritten entries of its log.
    pub(super) fn overwritten(&mut self, lane: usize, since: u64) {
        let timeline = self.timeline;
        let changes = timeline.logs.list.iter().filter(|it| it.lane == lane && it.t <= self.end);
        let (mut log, mut last) = (BTreeMap::new(), None);
        for change in changes {
            let old = log.split_off(&change.first);
            log.extend((change.first..).zip(change.entries.iter().copied()));
            let differs = |(index, old): (u64, usize)| {
                log.get(&index).filter(|new| **new != old).map(|new| (change.t, index, old, *new))
            };
            // A shortened trace may lack the first of the entries that were replaced.
            let is_known = old.contains_key(&change.first) || timeline.covers(0).is_ok();
            last = old.into_iter().find_map(differs).map_or(last, |it| is_known.then_some(it));
        }
        let Some((t, index, old, new)) = last.filter(|(t, ..)| *t >= since) else { return };
        let [old, new] = [old, new].map(|entry| timeline.logs.entries[entry].term);
        let text = format!("replaces entry {index} of T{old} with an entry of T{new}");
        self.add(Helpful, t, lane, &text);
        self.group = self.group.or(timeline.group_of(lane));
    }

    /// Adds the last time that a running server has removed entries from the end of its log. If
    /// only its saved log has lost entries, adds the last time that its log in memory has grown.
    pub(super) fn truncated(&mut self, lane: usize) {
        let (timeline, start) = (self.timeline, self.last_start(lane));
        let states = timeline.states_until(self.end).iter();
        let own: Vec<_> = states.filter(|it| it.lane == lane && it.t > start).collect();
        let last = |it: &State| it.state.last.index;
        let is_about_disk = self.evidence.topics.contains(&Topic::SavedLog);
        let cut = own.windows(2).rfind(|it| last(it[1]) < last(it[0]));
        // The check of the saved log compares sizes only within one term, so for that check a
        // truncation in an earlier term does not count.
        let term = own.last().map(|it| it.state.term);
        let cut = cut.filter(|it| !is_about_disk || Some(it[1].state.term) == term);
        if let Some([before, now]) = cut {
            let text =
                format!("had a log up to {}, and cuts it back to {}", last(before), last(now));
            let weight = if is_about_disk { Essential } else { Helpful };
            self.add(weight, now.t, lane, &text);
        } else if let Some(now) = own.last().filter(|it| is_about_disk && it.has_indexes) {
            // The log may have been cut in a part of this term that the trace lacks.
            let Ok(_) = timeline.onset(now, |it| it.term) else { return };
            let Ok(grown) = timeline.onset(now, |it| it.last.index) else { return };
            let text = format!("has a log up to {} in memory, from here on", last(now));
            self.add(Essential, grown.t, lane, &text);
        }
    }
}
