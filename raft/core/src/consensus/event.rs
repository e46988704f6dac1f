//! The events that a server can receive.
//!
//! The core does no I/O, so everything that happens to a server reaches it as an [`Event`]. A reply
//! does not say what it answers, so each outgoing request comes with a [`Sent`], which the driver
//! keeps during the call and returns with its outcome.

use std::sync::Arc;

use crate::messages::{Reply, Request};
use crate::types::{Command, Index, LogPosition, ServerId, Term};

/// A server numbers its requests from 0 after each start, in the order in which it sends them.
/// Replies can be reordered, so this number shows how old the information in a reply is.
pub(super) type RequestNumber = u64;

/// A server numbers its saves from 1 after each start. They become durable in that order.
pub(super) type SaveNumber = u64;

/// An input to [`Node::step`](super::Node::step). An event may arrive late, twice or never, and the
/// core ignores those that no longer matter.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Event {
    /// Time has passed. Due at [`Node::wake_at`](super::Node::wake_at), and harmless at any other
    /// time.
    Tick,
    /// A client submits a command (§5.3). `Effects::proposed` contains its log position.
    Propose(Command),
    /// A client wants to read without a log entry (§8). `Effects::read` accepts or rejects the
    /// read. `Effects::confirmed` confirms it, in this step or a later one.
    Read,
    /// Asks this leader to transfer its leadership (dissertation §3.10). `Effects::transfer`
    /// contains the result.
    TransferLeadership {
        /// The new leader. `None`: the server with the most complete log.
        to: Option<ServerId>,
    },
    /// A request from another server. `Effects::reply` contains the answer.
    Request(Request),
    /// Another server answered.
    Reply {
        from: ServerId,
        /// The value of `Outgoing::sent` for this request.
        sent: Sent,
        reply: Reply,
    },
    /// A call has failed. The other server may or may not have received the request.
    Failed {
        from: ServerId,
        /// The value of `Outgoing::sent` for this request.
        sent: Sent,
    },
    /// The save with this number (`Effects::save_number`) and all earlier ones are on the disk.
    /// Used only with [`Config::delayed_saves`](super::Config::delayed_saves).
    Saved { number: u64 },
    /// The service has taken a snapshot of its state after the entry at `index` (§7). Ignored if
    /// the service has not received that entry, or if a snapshot already includes it.
    SnapshotTaken {
        /// The last entry the snapshot includes.
        index: Index,
        /// The service's bytes.
        data: Arc<Vec<u8>>,
        /// See [`Snapshot::checksum`](crate::types::Snapshot::checksum).
        checksum: u32,
    },
}

/// What the core needs to know about a request in order to interpret its reply, however late that
/// arrives.
///
/// Only the core creates these values. The driver returns them unchanged.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Sent {
    /// The term in which the request was sent. In a later term, only the term in the answer
    /// matters.
    pub(super) term: Term,
    pub(super) number: RequestNumber,
    pub(super) what: SentWhat,
}

/// The kind of a request, and the part of the log that a positive reply confirms.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum SentWhat {
    PreVote,
    Vote,
    Append {
        /// The index before the request's entries. A rejection says that the logs differ there.
        prev: Index,
        /// The last index of the request: `prev` plus the number of entries. If the answer is
        /// positive, the logs are equal up to it.
        last: Index,
    },
    Snapshot {
        /// The last entry that the snapshot includes.
        last: LogPosition,
    },
    TimeoutNow,
}

impl Sent {
    /// The term in which the request was sent.
    pub fn term(&self) -> Term {
        self.term
    }
}
