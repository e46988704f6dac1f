//! The RPCs with which a backup is fetched from the leader.
//!
//! A client polls [`IsBusy`] until the leader is free, and then calls [`Part`] with
//! [`Wanted::NEW`]. The reply has the first part, and a number with which to ask for the others.

use labrpc::Method;
use serde::{Deserialize, Serialize};

use crate::store::Bytes;

/// The error while it is another client's turn. Clients compare this text, so it must not change.
pub(super) const BUSY: &str = "another backup is still being fetched";

/// The RPC `Backup.Part`, which fetches one part of a backup.
#[derive(Debug)]
pub(super) struct Part;

/// The request for a part. The names of this type and of [`Found`] belong to the protocol.
#[derive(Serialize, Deserialize)]
pub(super) struct Wanted {
    /// The number of the backup. `None` requests a new one.
    pub(super) backup: Option<u64>,
    /// The offset of the part in the file.
    pub(super) from: u64,
}

impl Wanted {
    pub(super) const NEW: Wanted = Wanted { backup: None, from: 0 };
}

/// The reply with a part.
#[derive(Serialize, Deserialize)]
pub(super) struct Found {
    pub(super) backup: u64,
    /// The size of the whole file.
    pub(super) length: u64,
    pub(super) part: Bytes,
}

impl Method for Part {
    const SERVICE: &'static str = "Backup";
    const METHOD: &'static str = "Part";
    type Args = Wanted;
    type Reply = Result<Found, String>;
}

/// Asks whether a request for a new backup would have to wait.
#[derive(Debug)]
pub(super) struct IsBusy;

impl Method for IsBusy {
    const SERVICE: &'static str = Part::SERVICE;
    const METHOD: &'static str = "IsBusy";
    type Args = ();
    type Reply = bool;
}
