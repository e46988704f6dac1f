//! The runs behind the book's step-through figures. Their scripts are in `docs/figures`, and
//! `maintenance/figures.md` describes the commands that this file adds to those of the scenarios.
//!
//! A scenario prints every event, whereas a figure prints only *frames*, from which the book draws
//! its pictures. A frame has a line for each server, each message in flight, and each client. In a
//! message's line, `S0 -> S1` means that it will arrive, and `S0 -x S1` that it will be lost.

use std::collections::BTreeMap;
use std::path::Path;

use goldenscript::{Command, Context, Runner};
use raft_core::consensus::{Event, Node};
use raft_core::messages::{AppendOutcome, Reply, Request};
use raft_core::timing::Time;
use raft_core::types::{Index, ServerId};

use super::{Error, Group, InFlight};
use crate::commands::{Args, Script, take_number, take_server};
use crate::server::fixed_timeout;
use crate::show;

#[test]
fn the_figures_of_the_book_are_current() -> std::io::Result<()> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/figures/raft");
    let mut played = 0;
    for file in std::fs::read_dir(folder)? {
        goldenscript::run(&mut Figure::default(), file?.path())?;
        played += 1;
    }
    assert!(played > 0, "there are no scripts");
    Ok(())
}

/// Plays a script, and prints only its frames.
#[derive(Default)]
struct Figure {
    script: Script,
    /// The calls of all clients so far.
    puts: Vec<Put>,
    /// The messages that `drop` has removed since the last frame.
    dropped: Vec<InFlight>,
    /// The leader whose `nextIndex` and `matchIndex` the frames show.
    tracked: Option<ServerId>,
}

/// A client's call. Its handler replies with the result of whatever is applied at its index, which
/// is the mistake that chapter 4 begins with.
struct Put {
    client: String,
    server: ServerId,
    command: String,
    stage: PutStage,
}

#[derive(Clone, Copy, PartialEq)]
enum PutStage {
    /// The request is on its way to the server.
    Sent,
    /// The server has appended the command at this index.
    Appended(Index),
    Answered,
}

/// What a frame says will become of a message.
#[derive(Clone, Copy)]
enum Fate {
    Arrives,
    Lost,
}

impl Runner for Figure {
    type Command = Command;

    fn run(&mut self, command: &Command, context: &Context) -> Result<String, Error> {
        match command.name.as_str() {
            "frame" => return self.end_frame(),
            "drop" => self.drop_messages(command, context)?,
            _ => self.execute(command, context)?,
        }
        Ok(String::new())
    }
}

impl Figure {
    /// Executes a command of the figures, or else passes it to the scenario and discards the
    /// output.
    fn execute(&mut self, command: &Command, context: &Context) -> Result<(), Error> {
        let group = &mut self.script.group;
        let args = &mut command.consume_args();
        match command.name.as_str() {
            "put" => self.puts.push(Put::parse(group, args)?),
            "track" => self.tracked = Some(take_server(group, args)?),
            "snapshot" => group.snapshot_store(take_server(group, args)?, take_number(args)?)?,
            "run" => group.run_clocks(take_number(args)?)?,
            "draw" => group.set_election_timeouts(args)?,
            _ => return self.script.run(command, context).map(drop),
        }
        args.reject_next()?;
        Ok(())
    }

    /// Like the scenarios' `lose`, but remembers the messages for the next frame.
    fn drop_messages(&mut self, command: &Command, context: &Context) -> Result<(), Error> {
        let before = self.script.group.in_flight.clone();
        let mut lose = command.clone();
        "lose".clone_into(&mut lose.name);
        self.script.run(&lose, context)?;

        let remaining = &self.script.group.in_flight;
        let is_gone =
            |message: &InFlight| remaining.iter().all(|kept| kept.number != message.number);
        self.dropped.extend(before.into_iter().filter(is_gone));
        Ok(())
    }

    /// Returns the text of the current frame. The clients' requests and the replies to them arrive
    /// when the frame is over.
    fn end_frame(&mut self) -> Result<String, Error> {
        let group = &mut self.script.group;
        let mut lines = Vec::new();

        for id in group.ids() {
            let state = group.describe_server(id)?;
            let progress = self.tracked.and_then(|leader| group.describe_progress(leader, id));
            lines.push(format!("{id} {state}{}", progress.unwrap_or_default()));
        }

        for message in &group.in_flight {
            lines.push(describe_message(message, group.fate_of(message)));
        }
        for message in self.dropped.drain(..) {
            lines.push(describe_message(&message, Fate::Lost));
        }

        for put in &mut self.puts {
            let state = if put.stage == PutStage::Answered { "has OK" } else { "waits" };
            lines.push(format!("{} {state}", put.client));
            if let Some(message) = put.advance(group)? {
                lines.push(message);
            }
        }
        Ok(lines.join("\n") + "\n")
    }
}

impl Put {
    /// Parses arguments such as `Alice S0 "x=a"`.
    fn parse(group: &Group, args: &mut Args<'_>) -> Result<Put, Error> {
        const USAGE: &str = "`put` needs a client, a server and a write";
        Ok(Put {
            client: args.next_pos().ok_or(USAGE)?.to_owned(),
            server: group.id(args.next_pos().ok_or(USAGE)?)?,
            command: args.next_pos().ok_or(USAGE)?.to_owned(),
            stage: PutStage::Sent,
        })
    }

    /// Delivers the request, or the reply if it is ready. Returns the line for that message.
    fn advance(&mut self, group: &mut Group) -> Result<Option<String>, Error> {
        let Put { ref client, server, ref command, stage } = *self;
        match stage {
            PutStage::Sent => {
                group.propose(server, command)?;
                self.stage = PutStage::Appended(group.node(server)?.last().index);
                Ok(Some(format!("{client} -> {server}: Put {command}")))
            }
            PutStage::Appended(index) if group.server(server).applied >= index => {
                self.stage = PutStage::Answered;
                let applied = show::command(&group.applied[&index].command);
                Ok(Some(format!("{server} -> {client}: the result of {applied}")))
            }
            PutStage::Appended(_) | PutStage::Answered => Ok(None),
        }
    }
}

fn describe_message(message: &InFlight, fate: Fate) -> String {
    let InFlight { from, to, call, reply, .. } = message;
    let mut text = reply.as_ref().map_or_else(|| show::request(call), show::reply);

    // The reader no longer sees the request, so say what an acknowledgement covers.
    if let (Request::Append(args), Some(Reply::Append(reply))) = (&call.request, reply)
        && reply.outcome == AppendOutcome::Matched
    {
        text += &format!(" up to {}", args.prev.index + args.entries.len());
    }

    match fate {
        Fate::Arrives => format!("{from} -> {to}: {text}"),
        Fate::Lost => format!("{from} -x {to}: {text}"),
    }
}

impl Group {
    /// Takes a snapshot, which must be of the store that the figure shows for this server.
    fn snapshot_store(&mut self, id: ServerId, index: u64) -> Result<(), Error> {
        if self.server(id).applied != Index::new(index) {
            return Err(format!("the store of {id} is not the one after {index}").into());
        }
        self.snapshot(id, index)
    }

    /// Sets the timeouts that servers draw from now on, given arguments such as `S0=320`.
    fn set_election_timeouts(&mut self, args: &mut Args<'_>) -> Result<(), Error> {
        for id in self.ids() {
            let Some(timeout) = args.take_key(&id.to_string()) else { continue };
            let server = self.server(id);
            server.election_timeout = timeout.parse()?;
            // A server draws its first timeout as it starts.
            if server.now == Time::ZERO {
                server.node = Some(server.node_from_disk()?);
            }
        }
        Ok(())
    }

    /// Advances all clocks together, and fires each timer when it is due.
    fn run_clocks(&mut self, ticks: u64) -> Result<(), Error> {
        for _ in 0..ticks {
            self.wait(1, None);
            for id in self.ids() {
                let server = self.server(id);
                if server.node.as_ref().is_some_and(|node| node.wake_at() <= server.now) {
                    self.tick(id, 0)?;
                }
            }
        }
        Ok(())
    }

    fn fate_of(&self, message: &InFlight) -> Fate {
        let receiver_is_down = self.node(message.to).is_err();
        if receiver_is_down || self.are_partitioned(message.from, message.to) {
            Fate::Lost
        } else {
            Fate::Arrives
        }
    }

    /// A server's status, with a note for each further thing that a figure can show. A server that
    /// is down is shown with the state on its disk.
    fn describe_server(&self, id: ServerId) -> Result<String, Error> {
        let server = &self.servers[id.get()];
        let node = match &server.node {
            Some(node) => node.clone(),
            None => server.node_from_disk()?,
        };

        let mut line = show::status(&node);
        if server.node.is_none() {
            line += "; down";
        } else if !node.is_leader() {
            line += &format!("; timer {}", timeout_at(&node)?.since(server.now));
        }
        if self.cut_off.contains(&id) {
            line += "; cut off";
        }

        // These notes appear only in figures whose commands are writes of the form `key=value`.
        let commands: Vec<_> =
            node.entries().map(|(_, entry)| show::command(&entry.command)).collect();
        let in_memory = if server.node.is_some() { server.applied } else { Index::ZERO };
        let notes = [
            ("snapshot", self.store_after(node.base().index)),
            ("commands", commands.join(" ")),
            ("store", self.store_after(in_memory)),
        ];
        for (name, writes) in notes.iter().filter(|(_, writes)| writes.contains('=')) {
            line += &format!("; {name} {writes}");
        }
        Ok(line)
    }

    /// The store that results from the commands up to this index that have the form `key=value`.
    fn store_after(&self, index: Index) -> String {
        let mut last_write_by_key = BTreeMap::new();
        for (_, entry) in self.applied.range(..=index) {
            let command = show::command(&entry.command);
            if let Some((key, _value)) = command.split_once('=') {
                last_write_by_key.insert(key.to_owned(), command);
            }
        }
        Vec::from_iter(last_write_by_key.into_values()).join(" ")
    }

    /// The leader's `nextIndex` and `matchIndex` for a follower. The core raises the former when it
    /// sends entries, and Figure 2 only when they are acknowledged. The book follows Figure 2.
    fn describe_progress(&self, leader: ServerId, follower: ServerId) -> Option<String> {
        let progress = self.node(leader).ok()?.progress(follower)?;
        let first_in_flight =
            self.in_flight.iter().find_map(|message| match &message.call.request {
                Request::Append(args) if message.call.to == follower => {
                    Some(args.prev.index.next())
                }
                _ => None,
            });
        let next = first_in_flight.unwrap_or(progress.next);
        Some(format!("; next {next}; match {}", progress.matched))
    }
}

/// When a follower or candidate will start an election if it hears nothing. A candidate also wakes
/// up to repeat its requests, so we let a copy of it run until its term changes.
fn timeout_at(node: &Node) -> Result<Time, Error> {
    let mut copy = node.clone();
    let election_max = node.config().timing.election_max;

    // Each deadline is at least one tick after the last, which bounds the number of steps.
    for _ in 0..election_max {
        let due = copy.wake_at();
        let _ = copy.step(due, Event::Tick, &mut fixed_timeout(election_max));
        if copy.term() > node.term() {
            return Ok(due);
        }
    }
    Err(format!("{} starts no election", node.id()).into())
}
