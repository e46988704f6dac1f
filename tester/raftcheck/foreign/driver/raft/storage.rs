//! Saves a library's persistent state to the simulated disk, and loads it after a restart.
//!
//! The disk holds the snapshot exactly as the service has made it. The [number](Numbered) that
//! precedes it in the library's copy is therefore saved with the rest of the state.

use labrt::{Persister, WriteError};
use serde::{Deserialize, Serialize};

use super::library::{Position, Start, View};
use super::numbering::Numbered;
use crate::options::Error;
use crate::types::Command;

/// The content of the disk, besides the service's snapshot.
#[derive(Default, Serialize, Deserialize)]
struct Saved {
    term: u64,
    vote: Option<usize>,
    /// The last entry that the snapshot includes.
    base: Position,
    /// The number of commands that the snapshot includes.
    number: u64,
    /// The term and the data of each entry after `base`.
    entries: Vec<(u64, Command)>,
}

/// Replaces the content of the disk.
pub(super) fn save(
    disk: &Persister,
    view: View,
    snapshot: Option<Command>,
    entries: Vec<(u64, Command)>,
) -> Result<(), WriteError> {
    let View { term, vote, base, .. } = view;
    let snapshot = snapshot.as_deref().and_then(Numbered::decode);
    let number = snapshot.map_or(0, |snapshot| snapshot.number);

    let saved = Saved { term, vote, base, number, entries };
    let bytes = labgob::encode_with_limit(&saved, labgob::NO_LIMIT).expect("plain values");
    disk.save(bytes, snapshot.map(|snapshot| snapshot.bytes.to_vec()))
}

/// Reads the state from which server `me` starts, in a group of this many `servers`.
pub(super) fn load(disk: &Persister, me: usize, servers: usize) -> Result<Start, Error> {
    let bytes = disk.read_raft_state();
    let Saved { term, vote, base, number, entries } = if bytes.is_empty() {
        Saved::default()
    } else {
        labgob::decode_with_limit(&bytes, labgob::NO_LIMIT)
            .map_err(|error| Error::Corrupt(error.to_string()))?
    };

    let snapshot = Numbered { number, bytes: &disk.read_snapshot() }.encode();
    let entries = (base.index + 1..)
        .zip(entries)
        .map(|(index, (term, data))| (Position { index, term }, data.to_vec()))
        .collect();
    Ok(Start { me, servers, term, vote, base, snapshot, entries })
}
