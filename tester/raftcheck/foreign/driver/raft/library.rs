//! The interface through which the tests of lab 3 run a third-party Raft library.
//!
//! The *driver* supplies the clock, the network and the disk. For each library, an *adapter*
//! implements [`Library`], and has a function `start` that makes one from a [`Start`].
//!
//! Servers count from 0. Indexes are the library's own: they count from 1, and include its no-op
//! entries.

use std::any::Any;
use std::fmt::Debug;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};

pub use crate::status::Role;

/// The time between two calls of [`Library::tick`].
pub const TICK: Duration = Duration::from_millis(10);

/// The ticks between two heartbeats that the tests expect.
pub const HEARTBEAT_TICKS: u32 = 10;

/// The election timeouts that the tests expect. Draw them with [`labrt::random_range`]: any other
/// source of randomness or time makes runs unrepeatable.
pub const ELECTION_TICKS: Range<u32> = 30..60;

/// One server of a Raft library that does no I/O.
///
/// After the start and after each step, the driver calls [`flush`](Library::flush). It then saves
/// the whole state, checks it, delivers the committed entries, and only then sends the messages.
pub trait Library: Send {
    /// A step: one [`TICK`] has passed.
    fn tick(&mut self);

    /// A step: a message has arrived. It has the type that the sender gave to its [`Outbox`], and
    /// may arrive late or twice.
    fn receive(&mut self, message: &dyn Any);

    /// A step: appends an entry with this data, which is never empty. Called only on a leader.
    /// Returns whether the library has accepted it.
    fn propose(&mut self, data: Vec<u8>) -> bool;

    /// A step: replaces the log up to the committed entry `last` by a snapshot with this data.
    fn compact(&mut self, last: Position, data: Vec<u8>);

    /// Executes the effects of a step, and puts its messages into `out`.
    fn flush(&mut self, out: &mut Outbox);

    /// The state, in numbers.
    fn view(&self) -> View;

    /// The term of an entry between the snapshot and the end of the log.
    fn term_at(&self, index: u64) -> u64;

    /// The data of such an entry; empty if the library has added the entry itself. `None` if the
    /// library keeps no data: the driver then takes the data that was proposed for this position.
    fn data_at(&self, _index: u64) -> Option<Vec<u8>> {
        None
    }

    /// The data of the snapshot. Called only if there is one. `None` if the library keeps no data:
    /// the driver then takes the data that a service has made for this index.
    fn snapshot(&self) -> Option<Vec<u8>> {
        None
    }
}

/// The saved state from which a server starts. All numbers are 0 for a new one.
pub struct Start {
    pub me: usize,
    /// The number of servers in the group.
    pub servers: usize,
    pub term: u64,
    pub vote: Option<usize>,
    /// The last entry that the snapshot includes. It is committed.
    pub base: Position,
    pub snapshot: Vec<u8>,
    /// The position and the data of each entry after `base`.
    pub entries: Vec<(Position, Vec<u8>)>,
}

/// The state of a server, with the names of Figure 2.
#[derive(Clone, Copy)]
pub struct View {
    pub term: u64,
    pub vote: Option<usize>,
    /// A server that asks for pre-votes is a follower.
    pub role: Role,
    /// The last entry that the snapshot includes.
    pub base: Position,
    /// The index of the last entry; that of `base` if the log is empty.
    pub last: u64,
    pub commit: u64,
}

/// The place of an entry in the log.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default, Serialize, Deserialize)]
pub struct Position {
    pub index: u64,
    pub term: u64,
}

/// The messages of one step. The page of a run shows their `Debug` texts. The driver adds the size
/// of their data, for the tests that count bytes.
#[derive(Default)]
pub struct Outbox {
    pub(super) envelopes: Vec<Envelope>,
}

impl Outbox {
    /// Sends a message that carries the entries with these indexes; `0..0` for none.
    pub fn send(&mut self, to: usize, entries: Range<u64>, message: impl Message) {
        self.envelopes.push(Envelope {
            to,
            payload: Payload::Entries(entries),
            message: Arc::new(message),
        });
    }

    /// Sends a message that carries the snapshot.
    pub fn send_snapshot(&mut self, to: usize, message: impl Message) {
        self.envelopes.push(Envelope {
            to,
            payload: Payload::Snapshot,
            message: Arc::new(message),
        });
    }
}

/// A message, which is opaque to the driver, and what the adapter has said about it.
pub(super) struct Envelope {
    pub(super) to: usize,
    pub(super) payload: Payload,
    pub(super) message: Arc<dyn Message>,
}

/// The part of its sender's log that a message carries.
pub(super) enum Payload {
    Entries(Range<u64>),
    Snapshot,
}

/// Any value that can be sent.
pub trait Message: Any + Debug + Send + Sync {}

impl<T: Any + Debug + Send + Sync> Message for T {}
