//! A group of servers with disks, clocks and a network. Messages move only when the script says so.
//!
//! The public methods of [`Group`] execute the scripts' commands. The group acts as the driver of
//! all consensus cores, and prints a line for every effect that it carries out. It also checks that
//! no term has two leaders and that all services apply the same entries.

mod figures;

use std::collections::{BTreeMap, VecDeque};

use raft_core::consensus::{
    Config, ConfirmedReads, Effects, Event, Member, MemberKind, Node, Outgoing, Past,
    ProposeRejected, Recovery, Saved,
};
use raft_core::messages::Reply;
use raft_core::types::{Command, Entry, Index, ServerId, Snapshot, Term};

use crate::server::{SaveCrash, Server, fixed_timeout};
use crate::show;

/// A mistake in a script.
pub type Error = Box<dyn std::error::Error>;

/// If one command causes more deliveries than this, the servers are in an endless exchange.
const MAX_DELIVERIES: usize = 1000;

/// The state in which a group starts.
pub struct Setup {
    /// The log of each server as a list of terms, as in the paper. The command of entry 3 is `c3`.
    pub logs: Vec<Vec<u64>>,
    /// The configuration of all servers, apart from their ids.
    pub config: Config,
    /// This many of the first servers are declared new, so they know that they have lost no disk.
    pub declared_new: u32,
    /// Whether the servers follow the rules for slow disks.
    pub slow_disks: bool,
}

impl Setup {
    /// The disk of a server, which is in the term of its last entry.
    fn disk_of(&self, id: ServerId) -> Saved {
        let terms = &self.logs[id.get()];
        let entries = (1..).zip(terms).map(|(index, &term)| Entry {
            term: Term::new(term),
            command: Command::from(format!("c{index}").as_str()),
        });
        let past = if !terms.is_empty() {
            Past::Member
        } else if id.get() < self.declared_new as usize && self.config.rules.recovery {
            Past::Voted
        } else {
            Past::Empty
        };
        let term = Term::new(terms.last().copied().unwrap_or(0));
        Saved { term, past, entries: entries.collect(), ..Saved::default() }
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

/// Identifies a message, but not its copies. The receiver tells a request from its answer.
#[derive(Clone, Copy, PartialEq)]
pub struct MessageId {
    pub number: u64,
    to: ServerId,
}

impl InFlight {
    pub fn id(&self) -> MessageId {
        MessageId { number: self.number, to: self.to }
    }

    /// How the output refers to this message, such as "the answer to #7 from S1".
    fn label(&self) -> String {
        let prefix = if self.reply.is_some() { "the answer to " } else { "" };
        format!("{prefix}#{} from {}", self.number, self.from)
    }
}

/// All servers and the messages between them.
#[derive(Default)]
pub struct Group {
    servers: Vec<Server>,
    /// The oldest message is first.
    pub in_flight: VecDeque<InFlight>,
    /// The number of the latest call. They count from 1.
    last_call_number: u64,
    /// The servers that a partition separates from the others. Empty if all are connected.
    cut_off: Vec<ServerId>,
    /// The entry that services have received at each index. All services must receive the same one.
    applied: BTreeMap<Index, Entry>,
    /// The leader of each term.
    leaders: BTreeMap<Term, ServerId>,
    /// The events since the last command, one in each line.
    pub output: String,
}

impl Group {
    pub fn start(setup: &Setup) -> Result<Group, Error> {
        let mut group = Group::default();
        for id in (0..setup.config.servers).map(ServerId::new) {
            let config = Config { id, ..setup.config };
            let mut server = Server::new(config, setup.disk_of(id), setup.slow_disks);
            server.start()?;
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

    pub fn print_status(&mut self, id: ServerId) {
        let status = self.node(id).map_or("down".to_owned(), show::status);
        self.print(&format!("{id} {status}"));
    }

    fn print(&mut self, line: &str) {
        self.output.push_str(line);
        self.output.push('\n');
    }

    fn server(&mut self, id: ServerId) -> &mut Server {
        &mut self.servers[id.get()]
    }

    fn node(&self, id: ServerId) -> Result<&Node, Error> {
        self.servers[id.get()].node.as_ref().ok_or_else(|| format!("{id} is down").into())
    }

    fn node_mut(&mut self, id: ServerId) -> Result<&mut Node, Error> {
        self.server(id).node.as_mut().ok_or_else(|| format!("{id} is down").into())
    }
}

/// The driver of the cores.
impl Group {
    /// Sends one event to a server, and [carries out](Group::carry_out) the effects.
    fn step(&mut self, id: ServerId, event: Event) -> Result<Effects, Error> {
        let Server { now, election_timeout, .. } = *self.server(id);
        let effects = self.node_mut(id)?.step(now, event, &mut fixed_timeout(election_timeout));
        self.carry_out(id, effects)
    }

    /// Saves, sends and applies, in that order. Returns the effects, or empty ones if the server
    /// has crashed while saving.
    fn carry_out(&mut self, id: ServerId, effects: Effects) -> Result<Effects, Error> {
        let node = self.node(id)?.clone();
        node.check_whole_log();
        self.print_transitions(&node, &effects);

        if !effects.save.is_empty() {
            let crash = self.server(id).planned_crash.take();
            let saved = self.server(id).save(&node, effects.save, crash);
            if !saved.is_empty() {
                self.print(&format!("{id} saves {}", saved.join("; ")));
            }
            if crash.is_some() {
                self.crash(id);
                return Ok(Effects::default());
            }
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
        self.check_single_leader(&node);
        Ok(effects)
    }

    /// Prints the start or the end of a recovery, and a new role.
    fn print_transitions(&mut self, node: &Node, effects: &Effects) {
        let id = node.id();
        match effects.recovery {
            None => {}
            Some(Recovery::Begun) => self.print(&format!("{id} may have lost its disk: no votes")),
            Some(Recovery::Ended { last }) => {
                self.print(&format!("{id} is refilled up to {last}, and votes again"));
            }
        }
        if let Some(role) = effects.new_role {
            self.print(&format!("{id} is {} in {}", show::role(role), node.term()));
        }
    }

    fn send(&mut self, from: ServerId, call: Outgoing) {
        self.last_call_number += 1;
        let number = self.last_call_number;
        self.print(&format!("{from} sends #{number} to {}: {}", call.to, show::request(&call)));

        let caller_start = self.server(from).starts;
        let request = InFlight { number, from, to: call.to, caller_start, call, reply: None };
        self.in_flight.push_back(request);
    }

    fn install(&mut self, id: ServerId, snapshot: &Snapshot) {
        let state = String::from_utf8_lossy(&snapshot.data).into_owned();
        self.print(&format!(
            "{id} gives the service the snapshot up to {}: {state}",
            snapshot.last
        ));
        self.server(id).applied = snapshot.last.index;
    }

    fn apply(&mut self, id: ServerId, node: &Node, index: Index) {
        let entry = node.entry(index).expect("a committed entry is not in the log").clone();
        let command = show::command(&entry.command);
        self.print(&format!("{id} applies {index}@{}: {command}", entry.term));

        let server = self.server(id);
        assert_eq!(server.applied.next(), index, "{id} applies in index order");
        server.applied = index;

        // State Machine Safety (Figure 3).
        let first = self.applied.entry(index).or_insert_with(|| entry.clone());
        assert_eq!(*first, entry, "{id} applies another entry at {index} than others did");
    }

    /// Election Safety (Figure 3).
    fn check_single_leader(&mut self, node: &Node) {
        if node.is_leader() {
            let leader = *self.leaders.entry(node.term()).or_insert(node.id());
            assert_eq!(leader, node.id(), "two leaders in {}", node.term());
        }
    }
}

/// Clocks and timers.
impl Group {
    /// Advances a server's clock and fires the timers that are due.
    pub fn tick(&mut self, id: ServerId, ticks: u64) -> Result<(), Error> {
        self.node(id)?; // the clock must not move if the command fails
        self.wait(ticks, Some(id));
        self.step(id, Event::Tick).map(drop)
    }

    /// Advances the clock of one server or of all, without firing any timers.
    pub fn wait(&mut self, ticks: u64, id: Option<ServerId>) {
        for server in &mut self.servers {
            if id.is_none_or(|id| server.config.id == id) {
                server.now = server.now + ticks;
            }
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
}

/// Requests from clients, services and operators. A server's refusal is output, and not an error.
impl Group {
    pub fn propose(&mut self, id: ServerId, command: &str) -> Result<(), Error> {
        let effects = self.step(id, Event::Propose(Command::from(command)))?;
        match effects.proposed {
            Some(position) => self.print(&format!("{id} accepts {command} as entry {position}")),
            None => {
                let reason = match effects.rejected {
                    None => "it does not lead",
                    Some(ProposeRejected::Overloaded) => "too much is not committed",
                    Some(ProposeRejected::Transferring) => "it is transferring its leadership",
                    Some(ProposeRejected::Reserved) => "it begins like a change of the members",
                };
                self.print(&format!("{id} rejects {command}: {reason}"));
            }
        }
        Ok(())
    }

    pub fn read(&mut self, id: ServerId) -> Result<(), Error> {
        let effects = self.step(id, Event::Read)?;
        match effects.read {
            Some(Ok(read)) => self.print(&format!("{id} accepts read {read}")),
            Some(Err(error)) => self.print(&format!("{id} rejects the read: {error}")),
            None => return Err("the server went down".into()),
        }
        self.print_confirmed_reads(id, &effects);
        Ok(())
    }

    /// Asks a leader to transfer its leadership.
    pub fn transfer(&mut self, id: ServerId, to: Option<ServerId>) -> Result<(), Error> {
        match self.step(id, Event::TransferLeadership { to })?.transfer {
            Some(Ok(to)) => self.print(&format!("{id} transfers its leadership to {to}")),
            Some(Err(error)) => self.print(&format!("{id} rejects: {error}")),
            None => return Err("the server went down".into()),
        }
        Ok(())
    }

    /// All servers in the order of their ids, each with the membership that `leader` knows for it.
    pub fn member_list(&self, leader: ServerId) -> Result<Vec<Member>, Error> {
        let members = self.node(leader)?.members();
        let kind_of = |id| {
            if members.voters.contains(id) {
                MemberKind::Voter
            } else if members.learners.contains(id) {
                MemberKind::Learner
            } else {
                MemberKind::Removed
            }
        };
        Ok(self.ids().map(|id| Member { id, kind: kind_of(id), address: String::new() }).collect())
    }

    /// Asks a leader to append a membership entry.
    pub fn propose_members(&mut self, leader: ServerId, list: &[Member]) -> Result<(), Error> {
        let now = self.server(leader).now;
        let (effects, outcome) = self.node_mut(leader)?.change_members(now, list);
        let _ = self.carry_out(leader, effects)?;
        match outcome {
            Ok(position) => self.print(&format!("{leader} accepts the change as entry {position}")),
            Err(error) => self.print(&format!("{leader} rejects: {error}")),
        }
        Ok(())
    }

    fn print_confirmed_reads(&mut self, id: ServerId, effects: &Effects) {
        if let Some(ConfirmedReads { up_to, index }) = effects.confirmed {
            self.print(&format!(
                "{id} may answer reads up to {up_to} from a state that includes entry {index}"
            ));
        }
    }

    /// Makes a server's service take a snapshot of its state after the entry at `index`.
    pub fn snapshot(&mut self, id: ServerId, index: u64) -> Result<(), Error> {
        let data = format!("state after {index}").into_bytes().into();
        self.step(id, Event::SnapshotTaken { index: Index::new(index), data, checksum: 0 })
            .map(drop)
    }
}

/// The network.
impl Group {
    /// Delivers messages in the order in which they were sent, until none is left.
    pub fn deliver_all(&mut self) -> Result<(), Error> {
        for _ in 0..MAX_DELIVERIES {
            let Some(oldest) = self.in_flight.front() else { return Ok(()) };
            self.deliver(oldest.id())?;
        }
        Err(format!("{MAX_DELIVERIES} messages did not end the conversation").into())
    }

    /// Delivers one message, unless a fault prevents that. The answer to a request joins the queue.
    pub fn deliver(&mut self, id: MessageId) -> Result<(), Error> {
        let message = self.take_message(id)?;
        if let Some(reason) = self.reason_for_loss(&message) {
            self.print(&format!("{} to {} is lost: {reason}", message.label(), message.to));
            return Ok(());
        }
        self.print(&format!("{} reaches {}", message.label(), message.to));

        let InFlight { number, from, to, caller_start, call, reply } = message;
        if let Some(reply) = reply {
            let effects = self.step(to, Event::Reply { from, sent: call.sent, reply })?;
            self.print_confirmed_reads(to, &effects);
        } else if let Some(reply) = self.step(to, Event::Request(call.request.clone()))?.reply {
            self.print(&format!("{to} answers #{number}: {}", show::reply(&reply)));
            let reply = Some(reply);
            let answer = InFlight { number, from: to, to: from, caller_start, call, reply };
            self.in_flight.push_back(answer);
        }
        Ok(())
    }

    /// Why the message cannot arrive now, or `None` if it can.
    fn reason_for_loss(&self, message: &InFlight) -> Option<&'static str> {
        let receiver = &self.servers[message.to.get()];
        if self.are_partitioned(message.from, message.to) {
            Some("they are partitioned")
        } else if receiver.node.is_none() {
            Some("the receiver is down")
        } else if message.reply.is_some() && receiver.starts != message.caller_start {
            Some("the caller has restarted")
        } else {
            None
        }
    }

    /// Drops a message. No server learns of it.
    pub fn lose(&mut self, id: MessageId) -> Result<(), Error> {
        let message = self.take_message(id)?;
        self.print(&format!("{} to {} is lost", message.label(), message.to));
        Ok(())
    }

    /// Adds a copy of a message to the end of the queue.
    pub fn duplicate(&mut self, id: MessageId) -> Result<(), Error> {
        let copy = self.in_flight[self.position_of(id)?].clone();
        self.in_flight.push_back(copy);
        Ok(())
    }

    fn take_message(&mut self, id: MessageId) -> Result<InFlight, Error> {
        let position = self.position_of(id)?;
        Ok(self.in_flight.remove(position).expect("the position is in the queue"))
    }

    /// Where the first copy of a message is in the queue.
    fn position_of(&self, id: MessageId) -> Result<usize, Error> {
        let position = self.in_flight.iter().position(|message| message.id() == id);
        position
            .ok_or_else(|| format!("no message {} is on its way to {}", id.number, id.to).into())
    }

    /// Separates these servers from all others, in place of any earlier partition.
    pub fn partition(&mut self, cut_off: Vec<ServerId>) {
        self.cut_off = cut_off;
    }

    pub fn heal(&mut self) {
        self.cut_off.clear();
    }

    fn are_partitioned(&self, from: ServerId, to: ServerId) -> bool {
        self.cut_off.contains(&from) != self.cut_off.contains(&to)
    }
}

/// Crashes and disks.
impl Group {
    /// Crashes a server, which loses everything except its disk.
    pub fn crash(&mut self, id: ServerId) {
        self.print(&format!("{id} crashes"));
        self.server(id).node = None;
    }

    /// Makes the server crash in its next save.
    pub fn crash_in_save(&mut self, id: ServerId, crash: SaveCrash) {
        self.server(id).planned_crash = Some(crash);
    }

    /// Replaces the disk of a crashed server by an empty one.
    pub fn wipe(&mut self, id: ServerId) -> Result<(), Error> {
        self.crashed_server(id)?.disk = Saved::default();
        Ok(())
    }

    pub fn restart(&mut self, id: ServerId) -> Result<(), Error> {
        let status = show::status(self.crashed_server(id)?.start()?);
        self.print(&format!("{id} restarts: {status}"));
        Ok(())
    }

    fn crashed_server(&mut self, id: ServerId) -> Result<&mut Server, Error> {
        let server = self.server(id);
        if server.node.is_some() {
            return Err(format!("{id} is not down").into());
        }
        Ok(server)
    }
}
