//! The replicated state machine: the values, and the table that detects duplicate writes.
//!
//! A clerk that gets no reply sends its write again, so the log may hold several copies of it. Only
//! the first may take effect. That is decided here and not in the RPC handler, because a handler
//! cannot know what the log will hold ahead of its entry. Every server executes the same log, so
//! every server builds the same table, and whichever leads next recognises the retry (§8).

use std::collections::BTreeMap;

use rsm::{RestoreError, Snapshot, StateMachine};
use serde::{Deserialize, Serialize};

use super::messages::{Change, GetArgs, PutAppendArgs};

/// The state that every server keeps.
#[derive(Debug, Default)]
pub struct Machine {
    values: BTreeMap<String, String>,
    /// For each clerk, the highest number among its executed writes. Never decreases. One number is
    /// enough, because a clerk begins a write only when it no longer waits for the one before.
    last_write: BTreeMap<u64, u64>,
}

/// A command in the log. Gets are logged too, because a deposed leader that answered from its own
/// copy could return a stale value.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Request {
    Get(GetArgs),
    Write(PutAppendArgs),
}

impl StateMachine for Machine {
    type Request = Request;
    /// The value that a Get has found. Empty for a write.
    type Reply = String;

    fn do_op(&mut self, request: Request) -> String {
        match request {
            Request::Get(GetArgs { key }) => self.values.get(&key).cloned().unwrap_or_default(),
            Request::Write(write) => {
                self.write_once(write);
                String::new()
            }
        }
    }
}

impl Machine {
    /// Executes a write unless it is a duplicate. A write cannot fail, so a duplicate gets the same
    /// reply as the first copy without the table having to store that reply.
    fn write_once(&mut self, write: PutAppendArgs) {
        let last = self.last_write.entry(write.clerk).or_default();
        // Not `==`: a delayed copy of an older write can arrive after a newer one.
        if write.number <= *last {
            return;
        }
        *last = write.number;

        let value = self.values.entry(write.key).or_default();
        match write.change {
            Change::Put(new) => *value = new,
            Change::Append(suffix) => value.push_str(&suffix),
        }
    }
}

impl Snapshot for Machine {
    fn snapshot(&self) -> Vec<u8> {
        // The table must be included, because the entries from which it was built are discarded.
        let state = (self.values.clone(), self.last_write.clone());
        labgob::encode(&state).expect("the state of a lab is small enough to encode")
    }

    fn restore(&mut self, snapshot: &[u8]) -> Result<(), RestoreError> {
        (self.values, self.last_write) = labgob::decode(snapshot)?;
        Ok(())
    }
}
