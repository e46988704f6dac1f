//! The group of servers that plays a scenario script. Nothing happens in it, not even the passing
//! of time, unless the script says so.
//!
//! The public methods of [`Group`] execute the script's commands, and describe what happens in
//! [`Group::output`]. This file has the commands for clocks, clients and crashes, and [`network`]
//! has those for messages. All of them reach a server's consensus core through [`driver`].

mod driver;
mod figures;
pub mod network;

use std::collections::{BTreeMap, VecDeque};

use raft_core::consensus::{
    Config, ConfirmedReads, Effects, Event, Member, MemberKind, Node, Saved,
};
use raft_core::types::{Command, Entry, Index, ServerId, Term};

use self::network::InFlight;
use crate::server::{SaveCrash, Server};
use crate::setup::Setup;
use crate::show;

/// A mistake in a script.
pub type Error = Box<dyn std::error::Error>;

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

    /// The consensus core of a server, or an error if the server is down.
    fn node(&self, id: ServerId) -> Result<&Node, Error> {
        self.servers[id.get()].node.as_ref().ok_or_else(|| format!("{id} is down").into())
    }

    fn node_mut(&mut self, id: ServerId) -> Result<&mut Node, Error> {
        self.server(id).node.as_mut().ok_or_else(|| format!("{id} is down").into())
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
                let reason = show::rejection(effects.rejected);
                self.print(&format!("{id} rejects {command}: {reason}"));
            }
        }
        Ok(())
    }

    /// Starts a read without a log entry (§8). Unless the leader is the only voter, the read is
    /// confirmed later, when answers arrive.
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

    /// Starts a crashed server from its disk.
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
