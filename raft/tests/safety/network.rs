//! The network of a random run: one queue of messages, and the set of links that are blocked.
//!
//! Faults strike when a message is taken from the queue. It may be taken out of order, leave a copy
//! behind, or be lost. Links are directed, so a server may be able to send but not to receive.

use std::collections::{BTreeSet, VecDeque};

use raft_core::consensus::{Outgoing, Sent};
use raft_core::messages::{Reply, Request};
use raft_core::types::ServerId;

use crate::conditions::Conditions;
use crate::random::{PerMille, Random};

/// Beyond this many messages in flight, random ones are dropped.
const MAX_IN_FLIGHT: usize = 300;

/// From this many messages in flight on, none is duplicated, so that copies do not fill the queue.
const DUPLICATION_LIMIT: usize = 200;

/// How often a caller learns that its call has failed. Otherwise it never gets any answer.
const FAILURE_IS_REPORTED: PerMille = 700;

/// The share of the links that `Partition::RandomLinks` blocks.
const LINK_IS_BLOCKED: PerMille = 300;

/// One stage of a call that is in flight.
#[derive(Clone)]
pub struct Message {
    pub caller: ServerId,
    pub callee: ServerId,
    /// The caller's record of the request, which it gets back with the outcome.
    pub sent: Sent,
    pub content: Content,
}

#[derive(Clone)]
pub enum Content {
    Request(Request),
    Reply(Reply),
    /// The news for the caller that the request or its reply was lost.
    Failure,
}

/// The ways in which links can be blocked.
#[derive(Clone, Copy)]
enum Partition {
    None,
    OneServer,
    RandomLinks,
}

pub struct Network {
    servers: Vec<ServerId>,
    /// The oldest message is first.
    in_flight: VecDeque<Message>,
    /// The pairs of sender and receiver between which all messages are lost.
    blocked: BTreeSet<(ServerId, ServerId)>,
}

impl Network {
    /// A network in which all servers are connected.
    pub fn new(servers: Vec<ServerId>) -> Network {
        Network { servers, in_flight: VecDeque::new(), blocked: BTreeSet::new() }
    }

    pub fn send(&mut self, message: Message) {
        self.in_flight.push_back(message);
    }

    /// Sends the requests of a step, and then enforces [`MAX_IN_FLIGHT`].
    pub fn start_calls(&mut self, caller: ServerId, calls: Vec<Outgoing>, random: &mut Random) {
        for Outgoing { to, request, sent } in calls {
            self.send(Message { caller, callee: to, sent, content: Content::Request(request) });
        }
        while self.in_flight.len() > MAX_IN_FLIGHT {
            self.in_flight.remove(random.below(self.in_flight.len()));
        }
    }

    /// Takes the message that arrives next. Returns `None` if there is none, or if it is lost.
    pub fn take_next(&mut self, conditions: &Conditions, random: &mut Random) -> Option<Message> {
        if self.in_flight.is_empty() {
            return None;
        }

        let is_reordered = random.happens(conditions.reorder);
        let position = if is_reordered { random.below(self.in_flight.len()) } else { 0 };
        let message = self.in_flight.remove(position).expect("the position is in the queue");

        if random.happens(conditions.duplicate) && self.in_flight.len() < DUPLICATION_LIMIT {
            self.in_flight.insert(random.below(self.in_flight.len() + 1), message.clone());
        }

        let is_dropped = random.happens(conditions.loss);
        let link = match message.content {
            Content::Request(_) => (message.caller, message.callee),
            Content::Reply(_) => (message.callee, message.caller),
            // The caller notices a failure locally, so no link is involved.
            Content::Failure => return Some(message),
        };
        if !is_dropped && !self.blocked.contains(&link) {
            return Some(message);
        }

        if random.happens(FAILURE_IS_REPORTED) {
            self.send(Message { content: Content::Failure, ..message });
        }
        None
    }

    /// Unblocks all links.
    pub fn heal(&mut self) {
        self.blocked.clear();
    }

    /// Blocks all links from and to one server.
    pub fn isolate(&mut self, server: ServerId) {
        for &other in &self.servers {
            self.blocked.insert((server, other));
            self.blocked.insert((other, server));
        }
    }

    /// Replaces the current partition by a random one.
    pub fn repartition(&mut self, random: &mut Random) {
        let kind = random.choose(&[Partition::None, Partition::OneServer, Partition::RandomLinks]);
        let server = random.choose(&self.servers);

        self.heal();
        match kind {
            Partition::None => {}
            Partition::OneServer => self.isolate(server),
            Partition::RandomLinks => self.block_random_links(random),
        }
    }

    fn block_random_links(&mut self, random: &mut Random) {
        for &sender in &self.servers {
            for &receiver in &self.servers {
                if random.happens(LINK_IS_BLOCKED) {
                    self.blocked.insert((sender, receiver));
                }
            }
        }
    }
}
