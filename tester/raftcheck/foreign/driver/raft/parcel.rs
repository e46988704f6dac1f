//! A library's messages on the simulated network.
//!
//! Messages stay in a table that lives as long as the run. Only a message's number is sent, padded
//! to the size of its content, so a library does not have to support serde.

use std::sync::Arc;

use labrpc::Method;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use super::library::Message;
use crate::types::Command;

/// The most characters that the log of a run shows of one parcel.
const MAX_TEXT_CHARS: usize = 300;

/// The only RPC. The messages that the receiver has for the caller travel in the reply, so the
/// tests count as many RPCs as for a Raft of the labs.
pub(super) enum Step {}

impl Method for Step {
    const SERVICE: &'static str = "Raft";
    const METHOD: &'static str = "Step";
    type Args = Parcel;
    type Reply = Parcel;
}

/// A message of a library, with its receiver and the size of its data.
pub(super) struct Outgoing {
    pub(super) to: usize,
    pub(super) bytes: usize,
    pub(super) message: Arc<dyn Message>,
}

/// Messages from one server to another one.
#[derive(Serialize, Deserialize)]
pub(super) struct Parcel {
    pub(super) from: usize,
    /// The positions of the messages in [`Messages`].
    numbers: Vec<usize>,
    /// As many zeros as the messages have bytes of data, for the tests that count bytes. Its type
    /// makes it take as much space on the network as a real command.
    padding: Command,
}

/// All messages of a run.
#[derive(Default)]
pub(super) struct Messages(Mutex<Vec<Arc<dyn Message>>>);

impl Messages {
    /// Stores the messages, and returns the parcel that stands for them on the network.
    pub(super) fn pack(&self, from: usize, messages: Vec<Outgoing>) -> Parcel {
        let padding = Command::from(vec![0; messages.iter().map(|outgoing| outgoing.bytes).sum()]);
        let mut all = self.0.lock();
        let first = all.len();
        all.extend(messages.into_iter().map(|outgoing| outgoing.message));
        Parcel { from, numbers: (first..all.len()).collect(), padding }
    }

    /// The messages of a parcel. They stay in the table, because a parcel may arrive twice.
    pub(super) fn unpack(&self, parcel: &Parcel) -> Vec<Arc<dyn Message>> {
        let all = self.0.lock();
        parcel.numbers.iter().map(|&number| Arc::clone(&all[number])).collect()
    }

    /// The beginning of the messages' `Debug` text, for the log and the page.
    pub(super) fn text(&self, parcel: &Parcel) -> String {
        let full_text = format!("{:?}", self.unpack(parcel));
        full_text.chars().take(MAX_TEXT_CHARS).collect()
    }
}
