//! Stores groups of records in sectors.
//!
//! ```text
//!   group    sector 0        sector 1        …    sector n-1
//!   sector   payload (507 bytes) │ 0xA5 │ checksum (4 bytes)
//! ```
//! A group contains everything that one write adds to the log. It starts at a sector and fills
//! whole sectors, so a write never changes a sector of an earlier group.
//!
//! The checksum of a sector covers the number of the group, the position of the sector in it, the
//! payload, and the checksums of all earlier groups. So a sector cannot be mistaken for a sector of
//! another group, and a lost or swapped group is detected in all later groups. Groups are numbered
//! from 0 across files. The checksum is a CRC-32 over the group's number (u64), the position (u32)
//! and the payload, seeded with the CRC-32 of the earlier groups' checksums; 0 becomes `u32::MAX`.
//!
//! A device writes a sector completely or not at all. A sector that was never written is empty: it
//! consists of zeros, or lies beyond the end of the file. A written sector never consists of zeros,
//! not even with one damaged byte, because of the mark and the checksum. This distinguishes an
//! unfinished write (some sectors are empty) from damage (some sectors are wrong).

use crc32fast::Hasher;
use labrt::files::SECTOR;

/// Bytes of a sector that carry records.
pub(crate) const PAYLOAD: usize = SECTOR - size_of_val(&MARK) - size_of::<u32>();

/// Where the checksum begins in a sector.
const CHECKSUM_OFFSET: usize = PAYLOAD + size_of_val(&MARK);

/// The size of a sector's *trailer*, which is the mark and the checksum.
const TRAILER_BYTES: usize = SECTOR - PAYLOAD;

/// Between two writes, a [`GroupBuilder`] keeps a buffer of at most this many bytes.
const MAX_KEPT_BUFFER: usize = 1 << 20;

/// Follows the payload, so that no written sector consists of zeros.
const MARK: u8 = 0xA5;

/// The position of a group in the log.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Position {
    /// The number of groups before it.
    pub(crate) group: u64,
    /// The running checksum over those groups.
    pub(crate) chain: u32,
}

impl Position {
    pub(crate) const START: Position = Position { group: 0, chain: 0 };

    /// The position after a group.
    pub(crate) fn after(self, sectors: &[u8]) -> Position {
        let mut hasher = Hasher::new_with_initial(self.chain);
        for sector in sectors.as_chunks::<SECTOR>().0 {
            hasher.update(&sector[CHECKSUM_OFFSET..]);
        }
        Position { group: self.group + 1, chain: hasher.finalize() }
    }

    /// The checksum of sector number `index` in the group at this position.
    fn checksum(self, index: usize, payload: &[u8]) -> u32 {
        let mut hasher = Hasher::new_with_initial(self.chain);
        hasher.update(&self.group.to_le_bytes());
        hasher.update(&(index as u32).to_le_bytes());
        hasher.update(payload);

        // Avoid the checksum 0, which is reserved for sectors that were never written.
        match hasher.finalize() {
            0 => u32::MAX,
            checksum => checksum,
        }
    }

    /// The bytes that follow `payload` in sector number `index` of the group at this position.
    fn trailer(self, index: usize, payload: &[u8]) -> [u8; TRAILER_BYTES] {
        let sum = self.checksum(index, payload).to_le_bytes();
        [MARK, sum[0], sum[1], sum[2], sum[3]]
    }

    /// Classifies `sector`, which should be number `index` in the group at this position.
    pub(crate) fn classify(self, index: usize, sector: &[u8]) -> Sector {
        if sector.iter().all(|&byte| byte == 0) {
            return Sector::Empty;
        }
        let Some((payload, trailer)) = sector.split_at_checked(PAYLOAD) else {
            return Sector::Wrong;
        };
        if trailer == self.trailer(index, payload) { Sector::Valid } else { Sector::Wrong }
    }
}

/// What a sector turns out to be when it is read.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Sector {
    Valid,
    /// It was never written, or a power cut has lost it.
    Empty,
    /// It is neither valid nor empty.
    Wrong,
}

/// Lays bytes out as the payload of sectors.
#[derive(Default)]
pub(crate) struct GroupBuilder {
    sectors: Vec<u8>,
}

impl GroupBuilder {
    /// Appends payload, leaving a gap at the end of each sector for the mark and the checksum.
    pub(crate) fn push(&mut self, mut bytes: &[u8]) {
        while !bytes.is_empty() {
            let is_sector_full = self.sectors.len() % SECTOR == PAYLOAD;
            if is_sector_full {
                self.sectors.extend_from_slice(&[0; TRAILER_BYTES]);
            }

            let room = PAYLOAD - self.sectors.len() % SECTOR;
            let (fitting, rest) = bytes.split_at(room.min(bytes.len()));
            self.sectors.extend_from_slice(fitting);
            bytes = rest;
        }
    }

    /// Pads the last sector and fills in the checksums. Returns the complete group, and the
    /// position after it.
    pub(crate) fn finish(&mut self, position: Position) -> (&[u8], Position) {
        self.sectors.resize(self.sectors.len().next_multiple_of(SECTOR), 0);
        let (sectors, _) = self.sectors.as_chunks_mut::<SECTOR>();
        for (index, sector) in sectors.iter_mut().enumerate() {
            let (payload, trailer) = sector.split_at_mut(PAYLOAD);
            trailer.copy_from_slice(&position.trailer(index, payload));
        }
        (&self.sectors, position.after(&self.sectors))
    }

    /// Empties the buffer for the next group. Releases a very large buffer.
    pub(crate) fn clear(&mut self) {
        self.sectors.clear();
        self.sectors.shrink_to(MAX_KEPT_BUFFER);
    }
}

/// Appends the payload of valid sectors to `payload`.
pub(crate) fn extract_payload(sectors: &[u8], payload: &mut Vec<u8>) {
    for sector in sectors.as_chunks::<SECTOR>().0 {
        payload.extend_from_slice(&sector[..PAYLOAD]);
    }
}
