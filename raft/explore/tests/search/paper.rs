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

/// One server. Its term, vote and log survive a crash.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Paper {
    me: usize,
    servers: usize,
    bug: Bug,
    term: u32,
    vote: Option<usize>,
    /// An entry's `command` is [`CLIENT_COMMAND`], or the [`removal_of`] a server.
    log: Vec<Entry>,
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
    RequestVote {
        last: Position,
    },
    Vote {
        granted: bool,
    },
    Append {
        prev: Position,
        entries: Vec<Entry>,
        commit: usize,
    },
    /// `matched` is the last index of an accepted request, and `prev` repeats the request's.
    Appended {
        matched: Option<usize>,
        prev: usize,
    },
}

/// The place of an entry. Of two logs, the one with the greater last position is more up to date.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
struct Position {
    term: u32,
    index: usize,
}

impl fmt::Display for Message {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "S{} T{} {:?}", self.from, self.term, self.body)
    }
}

/// The command of every client. It has no bit set, so it removes no server.
const CLIENT_COMMAND: u32 = 0;

/// The command that removes `server` from the group. Each server has its own bit.
fn removal_of(server: usize) -> u32 {
    1 << server
}

/// Sends a message to the server with the given number.
type Outbox<'a> = &'a mut dyn FnMut(usize, Message);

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
    pub fn with_pending_removal(servers: usize, bug: Bug) -> Vec<Paper> {
        let mut group = Paper::group(servers, bug);
        for server in &mut group {
            server.term = 1;
            server.vote = Some(0);
        }
        group[0].role = Role::Leader { next: vec![1; servers], matched: vec![0; servers] };
        group[0].log.push(Entry { term: 1, command: removal_of(servers - 1) });
        group
    }

    fn last(&self) -> Position {
        Position { term: self.log.last().map_or(0, |entry| entry.term), index: self.log.len() }
    }

    fn term_at(&self, index: usize) -> Option<u32> {
        if index == 0 { Some(0) } else { self.log.get(index - 1).map(|entry| entry.term) }
    }

    /// Whether a majority of the members has `done`.
    fn is_majority(&self, done: impl Fn(usize) -> bool) -> bool {
        let members = self.members();
        2 * members.iter().filter(|member| done(**member)).count() > members.len()
    }

    /// The servers that no entry of the log has removed, whether or not it is committed.
    fn members(&self) -> Vec<usize> {
        let removed = self.log.iter().fold(0, |removed, entry| removed | entry.command);
        (0..self.servers).filter(|&server| removed & removal_of(server) == 0).collect()
    }

    fn peers(&self) -> impl Iterator<Item = usize> + use<> {
        let me = self.me;
        (0..self.servers).filter(move |&peer| peer != me)
    }

    fn send_to(&self, to: usize, body: Body, send: Outbox<'_>) {
        send(to, Message { from: self.me, term: self.term, body });
    }

    fn append_to(&self, peer: usize, send: Outbox<'_>) {
        let Role::Leader { next, .. } = &self.role else { return };
        let index = next[peer] - 1;
        let entries = self.log[index..].to_vec();
        let prev = Position { term: self.term_at(index).expect("next is within the log"), index };
        self.send_to(peer, Body::Append { prev, entries, commit: self.commit }, send);
    }

    fn append_to_all(&self, send: Outbox<'_>) {
        for peer in self.peers() {
            self.append_to(peer, send);
        }
    }
}

/// The rules of Figure 2.
impl Paper {
    fn start_election(&mut self, send: Outbox<'_>) {
        self.term += 1;
        self.vote = Some(self.me);
        let votes = (0..self.servers).map(|server| server == self.me).collect();
        self.role = Role::Candidate { votes };
        let last = self.last();
        for peer in self.peers() {
            self.send_to(peer, Body::RequestVote { last }, send);
        }
    }

    fn receive(&mut self, message: &Message, send: Outbox<'_>) {
        let Message { from, term, ref body } = *message;
        if term > self.term {
            self.term = term;
            self.vote = None;
            self.role = Role::Follower;
        }

        let is_stale = term < self.term;
        match body {
            Body::RequestVote { last } => {
                let can_vote = self.vote.is_none_or(|vote| vote == from);
                let granted = !is_stale && can_vote && *last >= self.last();
                if granted {
                    self.vote = Some(from);
                }
                self.send_to(from, Body::Vote { granted }, send);
            }
            Body::Vote { granted } => {
                if !is_stale || self.bug == Bug::CountsStaleVotes {
                    self.on_vote(from, *granted, send);
                }
            }
            Body::Append { prev, entries, commit } => {
                let matched = if is_stale { None } else { self.on_append(*prev, entries, *commit) };
                self.send_to(from, Body::Appended { matched, prev: prev.index }, send);
            }
            Body::Appended { .. } if is_stale => {}
            Body::Appended { matched, prev } => self.on_appended(from, *matched, *prev, send),
        }
    }

    /// Counts a vote, and becomes the leader with a majority.
    fn on_vote(&mut self, from: usize, granted: bool, send: Outbox<'_>) {
        let Role::Candidate { votes } = &mut self.role else { return };
        votes[from] |= granted;

        let votes = votes.clone();
        if self.is_majority(|server| votes[server]) {
            let next = vec![self.log.len() + 1; self.servers];
            self.role = Role::Leader { next, matched: vec![0; self.servers] };
            self.append_to_all(send);
        }
    }

    /// Returns the index of the request's last entry, or `None` if the log lacks `prev`.
    fn on_append(&mut self, prev: Position, entries: &[Entry], commit: usize) -> Option<usize> {
        if self.term_at(prev.index) != Some(prev.term) {
            return None;
        }

        self.role = Role::Follower;
        self.merge_entries(prev.index, entries);
        let last = prev.index + entries.len();
        self.commit = self.commit.max(commit.min(last));
        Some(last)
    }

    /// Records a follower's progress, or retries one entry earlier if it has rejected the request.
    fn on_appended(&mut self, from: usize, accepted: Option<usize>, prev: usize, send: Outbox<'_>) {
        let Role::Leader { next, matched } = &mut self.role else { return };
        match accepted {
            Some(last) => {
                matched[from] = matched[from].max(last);
                next[from] = next[from].max(last + 1);
                self.advance_commit();
            }
            // A rejection of an index below the one that is being tried is outdated.
            None if prev >= next[from] - 1 && prev > 0 => {
                next[from] = prev;
                self.append_to(from, send);
            }
            None => {}
        }
    }

    /// Stores the entries after index `prev`. A conflict removes the rest of the log.
    fn merge_entries(&mut self, prev: usize, entries: &[Entry]) {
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

    /// Commits up to the last entry of the current term that a majority has (§5.4.2).
    fn advance_commit(&mut self) {
        let Role::Leader { matched, .. } = &self.role else { return };
        for index in self.commit + 1..=self.log.len() {
            let has_entry = |server| server == self.me || matched[server] >= index;
            let may_commit =
                self.log[index - 1].term == self.term || self.bug == Bug::CommitsEarlierTerms;
            if self.is_majority(has_entry) && may_commit {
                self.commit = index;
            }
        }
    }
}

impl Server for Paper {
    type Message = Message;

    fn step(&mut self, event: Event<&Message>, send: Outbox<'_>) -> Option<Paper> {
        match event {
            Event::Receive(message) => self.receive(message, send),
            Event::Own(Action::ElectionTimeout) => self.start_election(send),
            Event::Own(Action::Heartbeat) => {
                self.append_to_all(send);
            }
            Event::Own(Action::Propose) => {
                self.log.push(Entry { term: self.term, command: CLIENT_COMMAND });
                self.append_to_all(send);
            }
            Event::Own(Action::Crash) => {
                self.role = Role::Follower;
                self.commit = 0;
                if self.bug == Bug::ForgetsVote {
                    self.vote = None;
                }
            }
            Event::Own(Action::Remove(server)) => {
                self.log.push(Entry { term: self.term, command: removal_of(server.into()) });
                self.append_to_all(send);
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
                let has_committed_in_term = self.term_at(self.commit) == Some(self.term);
                leads
                    && usize::from(server) != self.me
                    && (has_committed_in_term || self.bug == Bug::RemovesTooEarly)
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

    /// A request that is done with can only reveal the receiver's term, as any stale request would.
    fn rest_of(&self, message: &Message) -> Option<Message> {
        let body = match message.body {
            Body::RequestVote { .. } | Body::Append { .. } => {
                Body::RequestVote { last: Position::default() }
            }
            Body::Vote { .. } | Body::Appended { .. } => return None,
        };
        Some(Message { term: 0, body, ..*message })
    }

    fn is_symmetric(&self) -> bool {
        true
    }

    fn view(&self) -> View {
        let log = self.log.clone();
        let leader = matches!(self.role, Role::Leader { .. });
        View { term: self.term, leader, log, commit: self.commit }
    }

    fn voters(&self) -> Option<Vec<usize>> {
        Some(self.members())
    }
}
