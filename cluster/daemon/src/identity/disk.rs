//! What the rules about data directories need to know of Raft's saved state.
//!
//! Raft saves a header, with its term, its vote and the index of its snapshot, and one record for
//! each later log entry. The header also says how far the server has taken part so far ([`Past`]).

use labrt::Persister;
use raft::Term;
use raft::consensus::Past;
use raft::offline::SavedHeader;

/// How much Raft has saved on a disk.
#[derive(Clone, Copy, Debug)]
pub(super) struct DiskSummary {
    /// See [`has_data`].
    pub(super) has_data: bool,
    /// Raft has saved neither a vote nor an entry.
    pub(super) is_blank: bool,
    pub(super) term: u64,
    /// The index of the last log entry.
    pub(super) last: u64,
}

impl DiskSummary {
    pub(super) fn of(persister: &Persister) -> DiskSummary {
        let has_data = has_data(persister);
        let last = last_entry(persister);
        let header = persister.with_header(|header, _| SavedHeader::read(header).ok());
        DiskSummary {
            has_data,
            is_blank: last == 0 && header.is_some_and(has_never_voted),
            term: header.map_or(0, |header| header.term.get()),
            last,
        }
    }
}

fn has_never_voted(header: SavedHeader) -> bool {
    match header.past {
        Past::Empty => true,
        // Nobody votes in term 0, so there `Voted` is only the declaration that the server is new.
        Past::Voted => header.term == Term::ZERO,
        Past::Member | Past::Recovering => false,
    }
}

/// A value that changes whenever the disk gets a vote, a term or an entry.
#[derive(PartialEq)]
pub(super) struct DiskVersion {
    header: Vec<u8>,
    records: usize,
}

impl DiskVersion {
    pub(super) fn of(persister: &Persister) -> DiskVersion {
        persister.with_header(|header, records| DiskVersion { header: header.to_vec(), records })
    }
}

/// Whether the disk holds anything that other servers may rely on. It does not while its server is
/// still recovering from the leader.
pub fn has_data(persister: &Persister) -> bool {
    persister.with_header(|header, records| match SavedHeader::read(header) {
        Ok(header) => match header.past {
            Past::Member => true,
            Past::Recovering => false,
            Past::Empty | Past::Voted => records > 0 || header.base.index > raft::Index::ZERO,
        },
        // A damaged disk must not be mistaken for an empty one.
        Err(_) => true,
    })
}

/// The index of the last entry in the log or the snapshot, or 0 if there is none.
pub(super) fn last_entry(persister: &Persister) -> u64 {
    persister.with_header(|header, records| {
        SavedHeader::read(header).unwrap_or_default().base.index.get() + records as u64
    })
}
