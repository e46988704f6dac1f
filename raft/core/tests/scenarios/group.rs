//! A group of servers with disks, clocks and a network. Messages move only when the script says so.

mod figures;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fmt::Write as _;

use raft_core::consensus::{
    Config, ConfirmedReads, Effects, Event, Member, MemberKind, Node, Outgoing, Past,
    ProposeRejected, Recovery, Saved,
};
use raft_core::messages::Reply;
use raft_core::timing::{Rng, Time};
use raft_core::types::{Command, Entry, Index, ServerId, Snapshot, Term};

use crate::show;

/// A mistake in a script.
pub type Error = Box<dyn std::error::Error>;

/// Stands in for chance: every election timeout that a server draws has this length.
fn always(timeout: u64) -> impl Rng {
    move |_low, _high| timeout
}

/// One server. Its disk survives a crash, and its node does not.
struct Server {
    config: Config,
    /// `None` while the server is down.
    node: Option<Node>,
    disk: Saved,
    /// The server's own clock; it moves only on command.
    now: Time,
    /// The election timeout that it will draw next, in ms. At first it is the shortest one.
    timeout: u64,
    /// The number of times that the server has started.
    starts: u32,
    slow_disk: bool,
    /// Whether the server will crash in its next save.
    crash_in_save: bool,
    /// The number of entries that this crash leaves in the log, with the new term and vote. With
    /// `None`, it comes before the last write.
    torn_after: Option<usize>,
    /// Highest index that the service has received since the server started.
    applied: Index,
}

impl Server {
    /// The node that starts from this server's disk.
    fn restore(&self) -> Result<Node, Error> {
        let mut rng = always(self.timeout);
        let mut node = Node::restore(self.config, self.disk.clone(), self.now, &mut rng)?;
        if self.slow_disk {
            node.tolerate_slow_disks();
        }
        Ok(node)
    }
}

/// A request or its answer, in flight.
#[derive(Clone)]
pub struct InFlight {
    /// The number of the call. A request and its answer have the same number.
    pub number: u64,
    pub from: ServerId,
    pub to: ServerId,
    /// `Server::starts` of the caller. A restarted server accepts no answers to earlier calls.
    caller_start: u32,
    call: Outgoing,
    /// The answer, if this is one.
    reply: Option<Reply>,
}

/// All servers and the messages between them.
#[derive(Default)]
pub struct Group {
    servers: Vec<Server>,
    pub in_flight: VecDeque<InFlight>,
    next_number: u64,
    /// The servers on one side of a partition; all others are on the other side. `None` if all are
    /// connected.
    side: Option<BTreeSet<ServerId>>,
    /// The entry that services have received at each index. All services must receive the same one.
    applied: BTreeMap<Index, Entry>,
    /// The leader of each term.
    leaders: BTreeMap<Term, ServerId>,
    /// The events since the last command, one in each line.
    pub output: String,
}

impl Group {
    /// Starts one server for each log. A log is a list of terms, as in the paper, and the command
    /// of entry 3 is `c3`. All have this `config`, apart from their ids, and the first `declared`
    /// of them are declared new.
    pub fn start(
        logs: &[Vec<u64>],
        config: Config,
        declared: u32,
        slow_disk: bool,
    ) -> Result<Group, Error> {
        let mut group = Group { next_number: 1, ..Group::default() };
        for (id, terms) in (0..).zip(logs) {
            let entries = (1..).zip(terms).map(|(index, &term)| Entry {
                term: Term::new(term),
                command: Command::from(format!("c{index}").as_str()),
            });
            let is_declared = id < declared && config.rules.recovery;
            let new = if is_declared { Past::Voted } else { Past::Empty };
            let disk = Saved {
                term: Term::new(terms.last().copied().unwrap_or(0)),
                entries: entries.collect(),
                past: if terms.is_empty() { new } else { Past::Member },
                ..Saved::default()
            };
            let mut server = Server {
                config: Config { id: ServerId::new(id), ..config },
                node: None,
                disk,
                now: Time::ZERO,
                timeout: config.timing.election_min,
                starts: 1,
                slow_disk,
                crash_in_save: false,
                torn_after: None,
                applied: Index::ZERO,
            };
            server.node = Some(server.restore()?);
            group.servers.push(server);
        }
        Ok(group)
    }

    pub fn ids(&self) -> impl Iterator<Item = ServerId> + use<> {
        (0..self.servers.len() as u32).map(ServerId::new)
    }

    /// The server called `S0`, `S1`, …
    pub fn id(&self, name: &str) -> Result<ServerId, Error> {
        let found = self.ids().find(|id| id.to_string() == name);
        found.ok_or_else(|| format!("there is no server {name}").into())
    }

    fn say(&mut self, line: std::fmt::Arguments<'_>) {
        writeln!(self.output, "{line}").expect("a string");
    }

    fn server(&mut self, id: ServerId) -> &mut Server {
        &mut self.servers[id.get()]
    }

    fn node(&self, id: ServerId) -> Result<&Node, Error> {
        self.servers[id.get()].node.as_ref().ok_or_else(|| format!("{id} is down").into())
    }

    /// Sends one event to a server and executes the effects in their order.
    fn step(&mut self, id: ServerId, event: Event) -> Result<Effects, Error> {
        let mut rng = always(self.server(id).timeout);
        self.step_with(id, |node, now| node.step(now, event, &mut rng))
    }

    fn step_with(
        &mut self,
        id: ServerId,
        step: impl FnOnce(&mut Node, Time) -> Effects,
    ) -> Result<Effects, Error> {
        let server = &mut self.servers[id.get()];
        let node = server.node.as_mut().ok_or_else(|| format!("{id} is down"))?;
        let effects = step(node, server.now);
        node.check_whole_log();
        let node = node.clone();
        match effects.recovery {
            None => {}
            Some(Recovery::Begun) => {
                self.say(format_args!("{id} may have lost its disk: no votes"))
            }
            Some(Recovery::Ended { last }) => {
                self.say(format_args!("{id} is refilled up to {last}, and votes again"));
            }
        }
        if let Some(role) = effects.new_role {
            self.say(format_args!("{id} is {} in {}", show::role(role), node.term()));
        }
        if !self.save(id, &node, &effects) {
            self.crash(id);
            return Ok(Effects::default());
        }
        for call in &effects.messages {
            self.send(id, call.clone());
        }
        if let Some(snapshot) = &effects.install {
            self.install(id, snapshot);
        }
        for index in effects.committed.into_iter().flatten() {
            self.apply(id, &node, index);
        }
        self.check_leader(&node);
        Ok(effects)
    }

    /// Executes the writes in the effects: first the snapshot, then term, vote and log in one
    /// write. Returns `false` if the server crashes before that is complete.
    fn save(&mut self, id: ServerId, node: &Node, effects: &Effects) -> bool {
        let save = effects.save;
        if save.is_empty() {
            return true;
        }
        let mut writes = Vec::new();
        if save.snapshot {
            let snapshot = node.snapshot().cloned().expect("a new snapshot");
            writes.push(format!("the snapshot up to {}", snapshot.last));
            self.server(id).disk.snapshot = Some(snapshot);
        }
        let crash = std::mem::take(&mut self.server(id).crash_in_save);
        let torn_after = self.server(id).torn_after.take();
        if !crash || torn_after.is_some() {
            let disk = &mut self.server(id).disk;
            let past = show::past(disk.past, node.past());
            disk.term = node.term();
            disk.voted_for = node.voted_for();
            disk.past = node.past();
            disk.base = node.base();
            disk.entries = node.entries().map(|(_, entry)| entry.clone()).collect();
            disk.entries.truncate(torn_after.unwrap_or(usize::MAX));
            if save.header {
                writes.push(format!("{}, {}{past}", node.term(), show::vote(node.voted_for())));
            }
            if let Some(entries) = torn_after {
                writes.push(format!("only {entries} entries of log {}", show::log(node)));
            } else if save.log.is_some() {
                writes.push(format!("log {}", show::log(node)));
            }
        }
        if !writes.is_empty() {
            self.say(format_args!("{id} saves {}", writes.join("; ")));
        }
        !crash
    }

    fn send(&mut self, from: ServerId, call: Outgoing) {
        let number = self.next_number;
        self.next_number += 1;
        self.say(format_args!("{from} sends #{number} to {}: {}", call.to, show::request(&call)));
        let caller_start = self.server(from).starts;
        let request = InFlight { number, from, to: call.to, caller_start, call, reply: None };
        self.in_flight.push_back(request);
    }

    fn install(&mut self, id: ServerId, snapshot: &Snapshot) {
        let state = String::from_utf8_lossy(&snapshot.data).into_owned();
        self.say(format_args!(
            "{id} gives the service the snapshot up to {}: {state}",
            snapshot.last
        ));
        self.server(id).applied = snapshot.last.index;
    }

    fn apply(&mut self, id: ServerId, node: &Node, index: Index) {
        let entry = node.entry(index).expect("a committed entry is not in the log").clone();
        let command = show::command(&entry.command);
        self.say(format_args!("{id} applies {index}@{}: {command}", entry.term));
        let server = self.server(id);
        assert_eq!(server.applied.next(), index, "{id} applies in index order");
        server.applied = index;
        // State Machine Safety (Figure 3).
        let first = self.applied.entry(index).or_insert_with(|| entry.clone());
        assert_eq!(*first, entry, "{id} applies another entry at {index} than others did");
    }

    /// Election Safety (Figure 3).
    fn check_leader(&mut self, node: &Node) {
        if node.is_leader() {
            let leader = *self.leaders.entry(node.term()).or_insert(node.id());
            assert_eq!(leader, node.id(), "two leaders in {}", node.term());
        }
    }

    /// Advances a server's clock and fires the timers that are due.
    pub fn tick(&mut self, id: ServerId, ticks: u64) -> Result<(), Error> {
        self.node(id)?;
        let server = self.server(id);
        server.now = server.now + ticks;
        self.step(id, Event::Tick).map(drop)
    }

    /// Advances the clock of one server or of all, without firing any timers.
    pub fn wait(&mut self, ticks: u64, id: Option<ServerId>) {
        for server in self.servers.iter_mut().filter(|it| id.is_none_or(|id| it.config.id == id)) {
            server.now = server.now + ticks;
        }
    }

    /// Fires the election timer of a follower or candidate.
    pub fn time_out(&mut self, id: ServerId) -> Result<(), Error> {
        if self.node(id)?.is_leader() {
            return Err(format!("{id} is a leader and has no election timer").into());
        }
        let timeout = self.server(id).config.timing.election_min;
        self.tick(id, timeout)
    }

    /// Fires the heartbeat timer of a leader.
    pub fn heartbeat(&mut self, id: ServerId) -> Result<(), Error> {
        if !self.node(id)?.is_leader() {
            return Err(format!("{id} does not lead").into());
        }
        let interval = self.server(id).config.timing.heartbeat;
        self.tick(id, interval)
    }

    pub fn propose(&mut self, id: ServerId, command: &str) -> Result<(), Error> {
        let effects = self.step(id, Event::Propose(Command::from(command)))?;
        match effects.proposed {
            Some(at) => self.say(format_args!("{id} accepts {command} as entry {at}")),
            None => {
                let why = match effects.rejected {
                    None => "it does not lead",
                    Some(ProposeRejected::Overloaded) => "too much is not committed",
                    Some(ProposeRejected::Transferring) => "it is transferring its leadership",
                    Some(ProposeRejected::Reserved) => "it begins like a change of the members",
                };
                self.say(format_args!("{id} rejects {command}: {why}"));
            }
        }
        Ok(())
    }

    pub fn read(&mut self, id: ServerId) -> Result<(), Error> {
        let effects = self.step(id, Event::Read)?;
        match effects.read {
            Some(Ok(read)) => self.say(format_args!("{id} accepts read {read}")),
            Some(Err(error)) => self.say(format_args!("{id} rejects the read: {error}")),
            None => return Err("the server went down".into()),
        }
        self.confirmed(id, &effects);
        Ok(())
    }

    /// Asks a leader to transfer its leadership.
    pub fn transfer(&mut self, id: ServerId, to: Option<ServerId>) -> Result<(), Error> {
        match self.step(id, Event::TransferLeadership { to })?.transfer {
            Some(Ok(to)) => self.say(format_args!("{id} transfers its leadership to {to}")),
            Some(Err(error)) => self.say(format_args!("{id} rejects: {error}")),
            None => return Err("the server went down".into()),
        }
        Ok(())
    }

    /// Asks a leader to change the members, or to propose the current ones again.
    pub fn change(
        &mut self,
        leader: ServerId,
        change: Option<(ServerId, MemberKind)>,
    ) -> Result<(), Error> {
        let now = self.node(leader)?.members();
        let kind = |id| match change {
            Some((changed, kind)) if id == changed => kind,
            _ if now.voters.contains(id) => MemberKind::Voter,
            _ if now.learners.contains(id) => MemberKind::Learner,
            _ => MemberKind::Removed,
        };
        let member = |id| Member { id, kind: kind(id), address: String::new() };
        let to: Vec<Member> = self.ids().map(member).collect();
        let mut outcome = None;
        let _ = self.step_with(leader, |node, now| {
            let (effects, changed) = node.change_members(now, &to);
            outcome = Some(changed);
            effects
        })?;
        match outcome {
            Some(Ok(at)) => self.say(format_args!("{leader} accepts the change as entry {at}")),
            Some(Err(error)) => self.say(format_args!("{leader} rejects: {error}")),
            None => return Err("the server went down".into()),
        }
        Ok(())
    }

    fn confirmed(&mut self, id: ServerId, effects: &Effects) {
        if let Some(ConfirmedReads { up_to, index }) = effects.confirmed {
            let line = "may answer reads up to";
            self.say(format_args!("{id} {line} {up_to} from a state that includes entry {index}"));
        }
    }

    /// Makes a server's service take a snapshot of its state after the entry at `index`.
    pub fn snapshot(&mut self, id: ServerId, index: u64) -> Result<(), Error> {
        let data = format!("state after {index}").into_bytes().into();
        self.step(id, Event::SnapshotTaken { index: Index::new(index), data, checksum: 0 })
            .map(drop)
    }

    /// Delivers the message at this position of the queue.
    pub fn deliver(&mut self, position: usize) -> Result<(), Error> {
        let message = self.in_flight.remove(position).expect("a position in the queue");
        let InFlight { number, from, to, caller_start, call, reply } = message;
        let answer = if reply.is_some() { "the answer to " } else { "" };
        let receiver = &self.servers[to.get()];
        let lost = if self.are_partitioned(from, to) {
            Some("they are partitioned")
        } else if receiver.node.is_none() {
            Some("the receiver is down")
        } else if reply.is_some() && receiver.starts != caller_start {
            Some("the caller has restarted")
        } else {
            None
        };
        if let Some(why) = lost {
            self.say(format_args!("{answer}#{number} from {from} to {to} is lost: {why}"));
            return Ok(());
        }
        self.say(format_args!("{answer}#{number} from {from} reaches {to}"));
        if let Some(reply) = reply {
            let effects = self.step(to, Event::Reply { from, sent: call.sent, reply })?;
            self.confirmed(to, &effects);
        } else if let Some(reply) = self.step(to, Event::Request(call.request.clone()))?.reply {
            self.say(format_args!("{to} answers #{number}: {}", show::reply(&reply)));
            let reply = Some(reply);
            let answer = InFlight { number, from: to, to: from, caller_start, call, reply };
            self.in_flight.push_back(answer);
        }
        Ok(())
    }

    /// Drops the message at this position of the queue. No server learns of it.
    pub fn lose(&mut self, position: usize) {
        let message = self.in_flight.remove(position).expect("a position in the queue");
        let answer = if message.reply.is_some() { "the answer to " } else { "" };
        let InFlight { number, from, to, .. } = message;
        self.say(format_args!("{answer}#{number} from {from} to {to} is lost"));
    }

    /// Adds a copy of the message at this position to the end of the queue.
    pub fn duplicate(&mut self, position: usize) {
        let copy = self.in_flight[position].clone();
        self.in_flight.push_back(copy);
    }

    pub fn partition(&mut self, side: BTreeSet<ServerId>) {
        self.side = Some(side);
    }

    fn are_partitioned(&self, from: ServerId, to: ServerId) -> bool {
        self.side.as_ref().is_some_and(|side| side.contains(&from) != side.contains(&to))
    }

    pub fn heal(&mut self) {
        self.side = None;
    }

    /// Crashes a server, which loses everything except its disk.
    pub fn crash(&mut self, id: ServerId) {
        self.say(format_args!("{id} crashes"));
        self.server(id).node = None;
    }

    /// Makes the server crash in its next save; see [`Server::torn_after`].
    pub fn crash_in_save(&mut self, id: ServerId, torn_after: Option<usize>) {
        self.server(id).torn_after = torn_after;
        self.server(id).crash_in_save = true;
    }

    /// Replaces the disk of a stopped server by an empty one.
    pub fn wipe(&mut self, id: ServerId) -> Result<(), Error> {
        if self.servers[id.get()].node.is_some() {
            return Err(format!("{id} is not down").into());
        }
        self.server(id).disk = Saved::default();
        Ok(())
    }

    pub fn restart(&mut self, id: ServerId) -> Result<(), Error> {
        if self.servers[id.get()].node.is_some() {
            return Err(format!("{id} is not down").into());
        }
        let server = self.server(id);
        let node = server.restore()?;
        server.starts += 1;
        server.applied = node.base().index;
        let line = show::status(&node);
        server.node = Some(node);
        self.say(format_args!("{id} restarts: {line}"));
        Ok(())
    }

    pub fn status(&mut self, id: ServerId) {
        let line = self.servers[id.get()].node.as_ref().map_or("down".to_owned(), show::status);
        self.say(format_args!("{id} {line}"));
    }
}
