//! A Raft server written from Figure 2 alone, with mistakes that can be switched on. It shows that
//! the search works for any Raft, and that it finds the bugs that it is meant to find.

use std::fmt;

use raft_explore::{Action, Entry, Event, Server, View};

/// A common bug in implementations of Raft.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum Bug {
    None,
    /// Entries of earlier terms are committed by counting copies (Figure 8).
    CommitsEarlierTerms,
    /// The vote is not saved.
    ForgetsVote,
    /// Votes for an earlier term are counted.
    CountsStaleVotes,
    /// New entries replace those that conflict, and entries after them stay.
    KeepsConflictingSuffix,
    /// A leader removes a server before it has committed an entry of its own term.
    RemovesTooEarly,
}

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Paper {
    me: usize,
    servers: usize,
    bug: Bug,
    term: u32,
    vote: Option<usize>,
    /// The terms of the entries. Those that remove a server have its bit above [`TERM`].
    log: Vec<u32>,
    commit: usize,
    role: Role,
}

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
enum Role {
    Follower,
    Candidate { votes: Vec<bool> },
    Leader { next: Vec<usize>, matched: Vec<usize> },
}

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Message {
    from: usize,
    term: u32,
    body: Body,
}

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
enum Body {
    RequestVote { last: (u32, usize) },
    Vote { granted: bool },
    Append { prev: (usize, u32), entries: Vec<u32>, commit: usize },
    Appended { matched: Option<usize>, prev: usize },
}

impl fmt::Display for Message {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "S{} T{} {:?}", self.from, self.term, self.body)
    }
}

/// The bits of an entry that hold its term.
const TERM: u32 = 0xff;

type Send<'a> = &'a mut dyn FnMut(usize, Message);

impl Paper {
    pub fn group(servers: usize, bug: Bug) -> Vec<Paper> {
        let server = |me| Paper {
            me,
            servers,
            bug,
            term: 0,
            vote: None,
            log: Vec::new(),
            commit: 0,
            role: Role::Follower,
        };
        (0..servers).map(server).collect()
    }

    /// A group in which S0 leads the first term. In its own log only, S0 has removed the last
    /// server.
    pub fn led(servers: usize, bug: Bug) -> Vec<Paper> {
        let mut group = Paper::group(servers, bug);
        group.iter_mut().for_each(|server| (server.term, server.vote) = (1, Some(0)));
        group[0].role = Role::Leader { next: vec![1; servers], matched: vec![0; servers] };
        group[0].log.push(1 | 1 << (8 + servers - 1));
        group
    }

    fn last(&self) -> (u32, usize) {
        (self.log.last().map_or(0, |entry| entry & TERM), self.log.len())
    }

    fn term_at(&self, index: usize) -> Option<u32> {
        if index == 0 { Some(0) } else { self.log.get(index - 1).map(|entry| entry & TERM) }
    }

    /// Whether a majority of the members has `done`.
    fn is_majority(&self, done: impl Fn(usize) -> bool) -> bool {
        let members = self.members();
        2 * members.iter().filter(|member| done(**member)).count() > members.len()
    }

    fn members(&self) -> Vec<usize> {
        let removed = self.log.iter().fold(0, |removed, entry| removed | entry >> 8);
        (0..self.servers).filter(|server| removed >> server & 1 == 0).collect()
    }

    fn peers(&self) -> impl Iterator<Item = usize> + use<> {
        let me = self.me;
        (0..self.servers).filter(move |&peer| peer != me)
    }

    fn say(&self, to: usize, body: Body, send: Send<'_>) {
        send(to, Message { from: self.me, term: self.term, body });
    }

    fn append_to(&self, peer: usize, send: Send<'_>) {
        let Role::Leader { next, .. } = &self.role else { return };
        let prev = next[peer] - 1;
        let entries = self.log[prev..].to_vec();
        let prev = (prev, self.term_at(prev).expect("next is within the log"));
        self.say(peer, Body::Append { prev, entries, commit: self.commit }, send);
    }

    fn receive(&mut self, message: &Message, send: Send<'_>) {
        let Message { from, term, ref body } = *message;
        if term > self.term {
            (self.term, self.vote, self.role) = (term, None, Role::Follower);
        }
        let stale = term < self.term;
        match body {
            Body::RequestVote { last } => {
                let free = self.vote.is_none_or(|vote| vote == from);
                let granted = !stale && free && *last >= self.last();
                if granted {
                    self.vote = Some(from);
                }
                self.say(from, Body::Vote { granted }, send);
            }
            Body::Vote { granted } => {
                if stale && self.bug != Bug::CountsStaleVotes {
                    return;
                }
                let Role::Candidate { votes } = &mut self.role else { return };
                votes[from] |= granted;
                let votes = votes.clone();
                if self.is_majority(|server| votes[server]) {
                    let next = vec![self.log.len() + 1; self.servers];
                    self.role = Role::Leader { next, matched: vec![0; self.servers] };
                    self.peers().for_each(|peer| self.append_to(peer, send));
                }
            }
            Body::Append { prev, entries, commit } => {
                let matched = if stale || self.term_at(prev.0) != Some(prev.1) {
                    None
                } else {
                    self.role = Role::Follower;
                    self.take_entries(prev.0, entries);
                    let last = prev.0 + entries.len();
                    self.commit = self.commit.max((*commit).min(last));
                    Some(last)
                };
                self.say(from, Body::Appended { matched, prev: prev.0 }, send);
            }
            Body::Appended { matched: answer, prev } => {
                let Role::Leader { next, matched } = &mut self.role else { return };
                if stale {
                    return;
                }
                match answer {
                    Some(last) => {
                        matched[from] = matched[from].max(*last);
                        next[from] = next[from].max(last + 1);
                        self.advance_commit();
                    }
                    None if *prev >= next[from] - 1 && *prev > 0 => {
                        next[from] = *prev;
                        self.append_to(from, send);
                    }
                    None => {}
                }
            }
        }
    }

    fn take_entries(&mut self, prev: usize, entries: &[u32]) {
        for (index, &entry) in (prev..).zip(entries) {
            match self.log.get_mut(index) {
                None => self.log.push(entry),
                Some(known) if *known == entry => {}
                Some(known) if self.bug == Bug::KeepsConflictingSuffix => *known = entry,
                Some(_) => {
                    self.log.truncate(index);
                    self.log.push(entry);
                }
            }
        }
    }

    fn advance_commit(&mut self) {
        let Role::Leader { matched, .. } = &self.role else { return };
        for index in self.commit + 1..=self.log.len() {
            let has = |server| server == self.me || matched[server] >= index;
            let own =
                self.log[index - 1] & TERM == self.term || self.bug == Bug::CommitsEarlierTerms;
            if self.is_majority(has) && own {
                self.commit = index;
            }
        }
    }
}

impl Server for Paper {
    type Message = Message;

    fn step(&mut self, event: Event<&Message>, send: Send<'_>) -> Option<Paper> {
        match event {
            Event::Receive(message) => self.receive(message, send),
            Event::Own(Action::ElectionTimeout) => {
                self.term += 1;
                self.vote = Some(self.me);
                let votes = (0..self.servers).map(|server| server == self.me).collect();
                self.role = Role::Candidate { votes };
                let last = self.last();
                self.peers().for_each(|peer| self.say(peer, Body::RequestVote { last }, send));
            }
            Event::Own(Action::Heartbeat) => {
                self.peers().for_each(|peer| self.append_to(peer, send));
            }
            Event::Own(Action::Propose) => {
                self.log.push(self.term);
                self.peers().for_each(|peer| self.append_to(peer, send));
            }
            Event::Own(Action::Crash) => {
                (self.role, self.commit) = (Role::Follower, 0);
                if self.bug == Bug::ForgetsVote {
                    self.vote = None;
                }
            }
            Event::Own(Action::Remove(server)) => {
                self.log.push(self.term | 1 << (8 + server));
                self.peers().for_each(|peer| self.append_to(peer, send));
            }
            Event::Own(Action::Snapshot | Action::Promote(_)) => {}
        }
        None
    }

    fn can(&self, action: Action) -> bool {
        let leads = matches!(self.role, Role::Leader { .. });
        match action {
            Action::ElectionTimeout => !leads,
            Action::Heartbeat | Action::Propose => leads,
            Action::Snapshot | Action::Promote(_) => false,
            Action::Remove(server) => {
                let is_settled = self.term_at(self.commit) == Some(self.term);
                leads
                    && usize::from(server) != self.me
                    && (is_settled || self.bug == Bug::RemovesTooEarly)
            }
            Action::Crash => true,
        }
    }

    fn is_done_with(&self, message: &Message) -> bool {
        match &message.body {
            Body::Append { .. } => message.term < self.term,
            _ => message.term <= self.term,
        }
    }

    fn rest_of(&self, message: &Message) -> Option<Message> {
        let body = match message.body {
            Body::RequestVote { .. } | Body::Append { .. } => Body::RequestVote { last: (0, 0) },
            Body::Vote { .. } | Body::Appended { .. } => return None,
        };
        Some(Message { term: 0, body, ..*message })
    }

    fn is_symmetric(&self) -> bool {
        true
    }

    fn view(&self) -> View {
        let entry = |entry: &u32| Entry { term: entry & TERM, command: entry >> 8 };
        let log = self.log.iter().map(entry).collect();
        let leader = matches!(self.role, Role::Leader { .. });
        View { term: self.term, leader, log, commit: self.commit }
    }

    fn voters(&self) -> Option<Vec<usize>> {
        Some(self.members())
    }
}
