//! Counts the log entries on the links to a server, which reveals a leader that keeps resending.

use std::collections::BTreeSet;
use std::sync::Arc;

use labrpc::transport::{Answer, Transport};
use labrpc::{ClientEnd, Method};
use parking_lot::Mutex;
use raft::messages::AppendEntriesArgs;
use raft::rpc::AppendEntries;
use raft::{Index, Term};

/// The entries that one server was sent.
#[derive(Default)]
pub(crate) struct Received {
    entries: BTreeSet<(Index, Term)>,
    /// The size of their commands, with and without repeated entries.
    pub(crate) bytes: usize,
    pub(crate) distinct_bytes: usize,
}

/// A link that counts the entries in its requests.
pub(crate) struct CountingLink {
    pub(crate) end: ClientEnd,
    pub(crate) received: Arc<Mutex<Received>>,
}

impl Transport for CountingLink {
    fn send(&self, request: labrpc::transport::Request, answer: Answer) {
        if request.method == AppendEntries::METHOD {
            let args: AppendEntriesArgs = labgob::decode(&request.args).unwrap();
            let mut received = self.received.lock();
            for (offset, entry) in args.entries.iter().enumerate() {
                received.bytes += entry.command.len();
                if received.entries.insert((args.prev.index.next() + offset, entry.term)) {
                    received.distinct_bytes += entry.command.len();
                }
            }
        }
        self.end.forward(request, answer);
    }
}
