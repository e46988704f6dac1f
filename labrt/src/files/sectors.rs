//! The content of a simulated file, in the page cache and on the device.
//!
//! Reads and writes go to the cache. Instead of a second copy for the device, we keep only the
//! differences: when a sector first changes, its old bytes are set aside, and a sync discards them.
//!
//! ```text
//!   sector    0     1     2
//!   cache     aaaa  XXXX  YY      after a write to sectors 1 and 2
//!   dirty           bbbb  (none)  what the device still holds
//! ```
//!
//! A power cut decides for each dirty sector, and for the length, whether the change has reached
//! the device. So it may leave `aaaa bbbb YY`, in which a later write has survived an earlier one.

use std::collections::{BTreeMap, BTreeSet};

/// The size of a sector in bytes. A device writes a sector completely or not at all.
pub const SECTOR: usize = 512;

/// The bytes that the device holds for a sector. There are fewer than a full sector if the file
/// ended in or before it.
type DeviceBytes = Vec<u8>;

/// The content of one file.
#[derive(Clone, Default)]
pub(super) struct FileContent {
    /// What a read returns: the content of the page cache.
    bytes: Vec<u8>,
    /// The length of the file on the device.
    synced_length: usize,
    /// The changed sectors by number, with their bytes on the device. The next sync writes them.
    dirty: BTreeMap<usize, DeviceBytes>,
    /// Changed sectors that a failed sync has marked as clean without writing them. Later syncs
    /// skip them, unless they are changed again.
    lost_by_sync: BTreeMap<usize, DeviceBytes>,
    /// The offsets of synced bytes that are inverted on the device, but still intact in `bytes`.
    damaged_offsets: BTreeSet<usize>,
}

impl FileContent {
    /// A file whose bytes are all on the device.
    pub(super) fn durable(bytes: Vec<u8>) -> FileContent {
        FileContent { synced_length: bytes.len(), bytes, ..FileContent::default() }
    }

    pub(super) fn bytes(&self) -> &[u8] {
        &self.bytes
    }

    /// Inverts a byte on the device, but not in the cache. Returns false, and changes nothing, if
    /// there is no such byte or its sector is dirty.
    pub(super) fn damage(&mut self, offset: usize) -> bool {
        let is_synced = offset < self.bytes.len() && !self.dirty.contains_key(&(offset / SECTOR));
        if is_synced {
            self.damaged_offsets.insert(offset);
        }
        is_synced
    }

    /// Records the bytes that the device has in a sector before the sector changes.
    fn mark_dirty(&mut self, sector: usize) {
        if self.dirty.contains_key(&sector) {
            return;
        }

        // The device has the same bytes as the cache, unless a failed sync has skipped the sector.
        let start = sector * SECTOR;
        let mut device_bytes = self.lost_by_sync.remove(&sector).unwrap_or_else(|| {
            let end = self.bytes.len().min(start + SECTOR);
            self.bytes.get(start..end).unwrap_or_default().to_vec()
        });

        // The next sync overwrites this sector, and so repairs any damage in it. Until then, the
        // damage is part of the bytes to which a power cut may revert the sector.
        for offset in self.damaged_offsets.extract_if(start..start + SECTOR, |_| true) {
            invert_byte(&mut device_bytes, offset - start);
        }
        self.dirty.insert(sector, device_bytes);
    }

    /// Writes to the cache, and extends the file if necessary.
    pub(super) fn write(&mut self, offset: usize, bytes: &[u8]) {
        let end = offset + bytes.len();
        for sector in offset / SECTOR..end.div_ceil(SECTOR) {
            self.mark_dirty(sector);
        }
        if self.bytes.len() < end {
            self.bytes.resize(end, 0);
        }
        self.bytes[offset..end].copy_from_slice(bytes);
    }

    pub(super) fn truncate(&mut self, length: usize) {
        for sector in length / SECTOR..self.bytes.len().div_ceil(SECTOR) {
            self.mark_dirty(sector);
        }
        self.bytes.truncate(length);
    }

    /// Marks the dirty sectors as clean without writing them, as Linux does when a sync fails.
    pub(super) fn fail_sync(&mut self) {
        self.lost_by_sync.append(&mut self.dirty);
    }

    /// Makes the dirty sectors and the length durable.
    pub(super) fn sync(&mut self) {
        self.dirty.clear();
        self.synced_length = self.bytes.len();
    }

    /// Replaces the cached bytes of all clean sectors by those on the device.
    pub(super) fn evict(&mut self) {
        for (sector, device_bytes) in std::mem::take(&mut self.lost_by_sync) {
            revert(&mut self.bytes, sector, &device_bytes);
        }
        for offset in std::mem::take(&mut self.damaged_offsets) {
            invert_byte(&mut self.bytes, offset);
        }
    }

    /// Applies a power cut: changes that were not synced may be lost.
    pub(super) fn cut_power(&mut self) {
        let length = self.draw_surviving_length();
        self.bytes.resize(length, 0);

        let survivors = Survivors::draw();
        for (sector, device_bytes) in self.dirty.iter().chain(&self.lost_by_sync) {
            if sector * SECTOR < length && !survivors.draw_survival() {
                revert(&mut self.bytes, *sector, device_bytes);
            }
        }

        // The cache is gone, so reads now show what the device holds.
        self.dirty.clear();
        self.lost_by_sync.clear();
        self.evict();
        self.synced_length = length;
    }

    /// The length after a power cut: the synced one, the current one, or a sector boundary in
    /// between, each with the same probability.
    fn draw_surviving_length(&self) -> usize {
        let shorter = self.synced_length.min(self.bytes.len());
        let longer = self.synced_length.max(self.bytes.len());
        match crate::random_range(0..3) {
            _ if shorter == longer => longer,
            0 => self.synced_length,
            1 => self.bytes.len(),
            _ => crate::random_range(shorter..=longer).next_multiple_of(SECTOR).min(longer),
        }
    }
}

/// Inverts the byte at `offset`, if there is one.
fn invert_byte(bytes: &mut [u8], offset: usize) {
    if let Some(byte) = bytes.get_mut(offset) {
        *byte = !*byte;
    }
}

/// Gives a sector of a file its `device_bytes`, followed by zeros. The file keeps its length.
fn revert(file: &mut [u8], sector: usize, device_bytes: &[u8]) {
    let Some(bytes) = file.chunks_mut(SECTOR).nth(sector) else { return };
    let count = device_bytes.len().min(bytes.len());
    bytes.fill(0);
    bytes[..count].copy_from_slice(&device_bytes[..count]);
}

/// Which unsynced changes survive a power cut.
#[derive(Clone, Copy)]
pub(super) enum Survivors {
    Nothing,
    Everything,
    /// Each change survives with this probability.
    Fraction(f64),
}

impl Survivors {
    /// Chooses how severe a power cut is. If every change had an even chance, hardly any run would
    /// lose all changes, or just one.
    pub(super) fn draw() -> Survivors {
        match crate::random_range(0..6) {
            0 => Survivors::Nothing,
            1 => Survivors::Everything,
            2 => Survivors::Fraction(0.1),
            3 => Survivors::Fraction(0.9),
            _ => Survivors::Fraction(0.5),
        }
    }

    /// Decides whether one change survives.
    pub(super) fn draw_survival(self) -> bool {
        match self {
            Survivors::Nothing => false,
            Survivors::Everything => true,
            Survivors::Fraction(probability) => crate::random_bool(probability),
        }
    }
}
