//! The lines of a frame, which is one picture in a step-through figure of the book.
//!
//! A server's line is its status, followed by notes that each begin with a semicolon, such as `;
//! timer 120` or `; store x=a`. In a message's line, `S0 -> S1` means that it will arrive, and `S0
//! -x S1` that it will be lost. The book draws its pictures from this text, so the wording matters.

use std::collections::BTreeMap;

use raft_core::consensus::{Event, Node};
use raft_core::messages::{AppendOutcome, Reply, Request};
use raft_core::timing::Time;
use raft_core::types::{Index, ServerId};

use crate::group::network::InFlight;
use crate::group::{Error, Group};
use crate::server::fixed_timeout;
use crate::show;

/// What a frame says will become of a message.
#[derive(Clone, Copy)]
pub(super) enum Fate {
    Arrives,
    Lost,
}

pub(super) fn describe_message(message: &InFlight, fate: Fate) -> String {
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
    pub(super) fn fate_of(&self, message: &InFlight) -> Fate {
        let receiver_is_down = self.node(message.to).is_err();
        if receiver_is_down || self.are_partitioned(message.from, message.to) {
            Fate::Lost
        } else {
            Fate::Arrives
        }
    }

    /// A server's status, with a note for each further thing that a figure can show. A server that
    /// is down is shown with the state on its disk.
    pub(super) fn describe_server(&self, id: ServerId) -> Result<String, Error> {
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
        Ok(line + &self.describe_writes(&node))
    }

    /// The notes on the writes in a server's snapshot, log and store. They appear only in figures
    /// whose commands have the form `key=value`.
    fn describe_writes(&self, node: &Node) -> String {
        let server = &self.servers[node.id().get()];
        let commands: Vec<_> =
            node.entries().map(|(_, entry)| show::command(&entry.command)).collect();
        let in_memory = if server.node.is_some() { server.applied } else { Index::ZERO };
        let notes = [
            ("snapshot", self.store_after(node.base().index)),
            ("commands", commands.join(" ")),
            ("store", self.store_after(in_memory)),
        ];
        notes
            .iter()
            .filter(|(_, writes)| writes.contains('='))
            .map(|(name, writes)| format!("; {name} {writes}"))
            .collect()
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
    pub(super) fn describe_progress(&self, leader: ServerId, follower: ServerId) -> Option<String> {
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
