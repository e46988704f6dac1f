//! The network of a scenario: one queue of messages, which move only when the script says so.
//!
//! Each call gets a number, by which the script can deliver, lose or duplicate first its request
//! and then its answer. Partitions and crashes take effect on delivery, so a message that is sent
//! during a partition still arrives if the partition has healed by then.

use raft_core::consensus::{Event, Outgoing};
use raft_core::messages::Reply;
use raft_core::types::ServerId;

use super::{Error, Group};
use crate::show;

/// If one command causes more deliveries than this, the servers are in an endless exchange.
const MAX_DELIVERIES: usize = 1000;

/// A request or its answer, in flight.
#[derive(Clone)]
pub struct InFlight {
    /// The number of the call. A request and its answer have the same number.
    pub number: u64,
    pub from: ServerId,
    pub to: ServerId,
    /// How often the caller had started when it made the call. After another restart, it accepts no
    /// answer to it.
    caller_start: u32,
    pub(super) call: Outgoing,
    /// The answer, if this is one.
    pub(super) reply: Option<Reply>,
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

impl Group {
    /// Numbers a call, and puts its request at the end of the queue.
    pub(super) fn send(&mut self, from: ServerId, call: Outgoing) {
        self.last_call_number += 1;
        let number = self.last_call_number;
        self.print(&format!("{from} sends #{number} to {}: {}", call.to, show::request(&call)));

        let caller_start = self.server(from).starts;
        let request = InFlight { number, from, to: call.to, caller_start, call, reply: None };
        self.in_flight.push_back(request);
    }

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

        let Some(reply) = message.reply else { return self.answer(message) };
        let event = Event::Reply { from: message.from, sent: message.call.sent, reply };
        let effects = self.step(message.to, event)?;
        self.print_confirmed_reads(message.to, &effects);
        Ok(())
    }

    /// Lets the receiver handle a request, and queues its answer unless it crashes while saving.
    fn answer(&mut self, request: InFlight) -> Result<(), Error> {
        let InFlight { number, from: caller, to: callee, .. } = request;
        let effects = self.step(callee, Event::Request(request.call.request.clone()))?;
        if let Some(reply) = effects.reply {
            self.print(&format!("{callee} answers #{number}: {}", show::reply(&reply)));
            let answer = InFlight { from: callee, to: caller, reply: Some(reply), ..request };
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

    pub(super) fn are_partitioned(&self, from: ServerId, to: ServerId) -> bool {
        self.cut_off.contains(&from) != self.cut_off.contains(&to)
    }
}
