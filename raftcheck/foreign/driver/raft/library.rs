//! The interface between the driver and a Raft library: an adapter implements [`Library`].
//!
//! Servers count from 0. Indexes are the library's own, from 1, with its no-op entries.

use std::any::Any;
use std::fmt::Debug;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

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
/// After each call that takes `&mut self`, the driver saves the whole state, checks it, delivers
/// the committed entries, and only then sends the messages in `out`.
pub trait Library: Send {
    /// One [`TICK`] has passed.
    fn tick(&mut self, out: &mut Outbox);

    /// A message has arrived. It has the type that the sender gave to [`Outbox::send`], and may
    /// arrive late or twice.
    fn receive(&mut self, message: &dyn Any, out: &mut Outbox);

    /// Appends an entry with this data, which is never empty. Called only on a leader. Returns
    /// whether the library has accepted it.
    fn propose(&mut self, data: Vec<u8>, out: &mut Outbox) -> bool;

    /// Replaces the log up to the committed entry `index` by a snapshot with this data.
    fn compact(&mut self, index: u64, data: Vec<u8>);

    /// The state, in numbers.
    fn view(&self) -> View;

    /// The term and the data of an entry between the snapshot and the end of the log. The data of
    /// an entry that the library has added itself is empty.
    fn entry(&self, index: u64) -> (u64, &[u8]);

    /// The data of the snapshot. Called only if there is one.
    fn snapshot(&self) -> &[u8];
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
    /// The term and the data of each entry after `base`.
    pub entries: Vec<(u64, Vec<u8>)>,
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
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, serde::Serialize, serde::Deserialize)]
pub struct Position {
    pub index: u64,
    pub term: u64,
}

/// The messages of one step.
#[derive(Default)]
pub struct Outbox(pub(super) Vec<Outgoing>);

impl Outbox {
    /// Sends a message. `bytes` is the size of its entries or its snapshot, for the tests that
    /// count bytes. The page of a run shows its `Debug` text.
    pub fn send(&mut self, to: usize, bytes: usize, message: impl Any + Debug + Send + Sync) {
        self.0.push(Outgoing { to, bytes, message: Arc::new(message) });
    }
}

pub(super) struct Outgoing {
    pub(super) to: usize,
    pub(super) bytes: usize,
    pub(super) message: Arc<dyn Message>,
}

/// Any value that can be sent.
pub(super) trait Message: Any + Debug + Send + Sync {}

impl<T: Any + Debug + Send + Sync> Message for T {}
