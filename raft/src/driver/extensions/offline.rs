//! Offline changes to a stopped server's disk, for operators who change a group's membership.
//!
//! A saved vote identifies a server by its position in the group, and what counts as a majority
//! depends on the group's size, so no vote or election of the old group may count in the new one.
//! Each membership therefore gets its own range of terms, called an *era*, which starts at the next
//! multiple of [`TERMS_PER_ERA`]:
//!
//! ```text
//!   terms    1 … 7        1,048,576 …      2,097,152 …
//!   members  S1 S2 S3     S1 S2 S3 S4      S1 S2 S4
//! ```
//! A log with an entry from the current era contains everything that the group had committed
//! before, because that entry came from a leader elected by a majority of the new group.
//!
//! | to | call |
//! |---|---|
//! | restart a server with other peers | [`begin_era`] |
//! | find out whether its log has an entry from after that change | [`is_settled`] |
//! | start a new group from copies of one disk, or from a snapshot | [`begin_group`] |
//! | give that group other members than its log records | [`replace_members`] |
//!
//! A [`Persister`] that is backed by files hands out its log only once. After a function that
//! *consumes* the log records, open the files again before you start a server from them.

use std::sync::Arc;

use labrt::{Persister, Write};

use crate::consensus::{Member, Past};
use crate::driver::Error;
use crate::driver::persistence::{Loaded, SavedHeader, checksum, load, snapshot_write};
use crate::types::{Entry, Index, LogPosition, Snapshot, Term};

/// The number of terms in an era, which is far more than a group has elections.
const TERMS_PER_ERA: u64 = 1 << 20;

/// Whether the log has an entry from the current era, that is, from after the last [`begin_era`].
/// If not, the server may lack entries that were committed before the membership changed. This
/// consumes the log records that `persister` has loaded.
///
/// # Errors
/// [`Error`] if the state is damaged.
pub fn is_settled(persister: &Persister) -> Result<bool, Error> {
    let saved = load(persister)?.saved;
    let base_term = saved.snapshot.map_or(saved.base.term, |snapshot| snapshot.last.term);
    let last_term = saved.entries.last().map_or(base_term, |entry| entry.term);
    Ok(era_of(last_term) >= era_of(saved.term))
}

/// Advances the saved term to the start of the next era (a multiple of 2²⁰), in which the server
/// has not voted. Call this before you start the server with a different membership: the disk then
/// accepts any `me` and any number of peers.
///
/// # Errors
/// [`Error`] if the state is damaged or the disk cannot be written.
pub fn begin_era(persister: &Persister) -> Result<(), Error> {
    change_header(persister, |header| {
        header.term = Term::new((era_of(header.term) + 1) * TERMS_PER_ERA);
        header.voted_for = None;
        header.owner = None;
    })
}

/// What all servers of a new group start from.
#[derive(Clone, Debug)]
pub enum Basis {
    /// The log and the snapshot on the disk, of which every server has a copy.
    Disk,
    /// This snapshot of the service. The disk must be empty.
    Snapshot(Vec<u8>),
}

/// Prepares the disk for bootstrapping a new group.
///
/// # Errors
/// As [`begin_era`].
pub fn begin_group(persister: &Persister, basis: Basis) -> Result<(), Error> {
    match basis {
        Basis::Disk => {
            begin_era(persister)?;
            // The copy may come from a server that was still recovering.
            change_header(persister, |header| header.past = Past::Member)
        }
        Basis::Snapshot(state) => write_first_snapshot(persister, state),
    }
}

/// Replaces the membership that the log records, for a new group. All its servers must be given the
/// same list. This consumes the log records that `persister` has loaded.
///
/// # Errors
/// As [`begin_era`].
pub fn replace_members(persister: &Persister, list: &[Member]) -> Result<(), Error> {
    let Loaded { saved, mut record_chain, .. } = load(persister)?;

    // The last membership entry in a log applies, so it is enough to append one.
    let index = saved.base.index.next() + saved.entries.len();
    let term = saved.entries.last().map_or(saved.base.term, |entry| entry.term);
    let record = record_chain.encode_next(index, &Entry { term, command: Member::encode(list) });

    // Keeping only the records that were loaded removes a torn one at the end.
    let keep_records = Some(saved.entries.len());
    persister.write(Write { keep_records, append: vec![record], ..Write::default() })?;
    Ok(())
}

fn write_first_snapshot(persister: &Persister, state: Vec<u8>) -> Result<(), Error> {
    // Index 0 stands for the empty log, so the snapshot pretends to cover one entry.
    let last = LogPosition { index: Index::new(1), term: Term::new(1) };
    let checksum = checksum(&state);
    persister.write(snapshot_write(&Snapshot::new(last, Arc::new(state), checksum)))?;

    change_header(persister, |header| {
        header.term = last.term;
        header.base = last;
        header.past = Past::Member;
    })
}

fn era_of(term: Term) -> u64 {
    term.get() / TERMS_PER_ERA
}

/// Reads the header from the disk, applies `change` to it, and writes it back atomically.
fn change_header(
    persister: &Persister,
    change: impl FnOnce(&mut SavedHeader),
) -> Result<(), Error> {
    let mut header = SavedHeader::read(&persister.header())?;
    change(&mut header);
    persister.write(Write { header: Some(header.to_bytes()), ..Write::default() })?;
    Ok(())
}
