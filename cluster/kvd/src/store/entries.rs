//! The entries of the store, in the order of their keys.
//!
//! ```text
//!   first keys   ""         "k2000"    "k4100"
//!   chunks       [ … ]      [ … ]      [ … ]       at most 255 entries each
//! ```
//! A copy shares the chunks, so it takes no time and hardly any memory. A chunk is copied when it
//! is changed while a copy of the store exists.

use std::collections::BTreeMap;
use std::fmt;
use std::ops::Bound::{self, Excluded, Included, Unbounded};
use std::sync::Arc;

use serde::de::{MapAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::{Bytes, Entry};

/// The maximum number of entries in a chunk. With the one extra entry that triggers a split, a
/// chunk fills its allocation exactly.
const MAX_CHUNK_ENTRIES: usize = 255;

/// A chunk that shrinks below this size is merged into its predecessor, if it fits.
const SMALL_CHUNK_ENTRIES: usize = MAX_CHUNK_ENTRIES / 4;

/// Merging fills a chunk only halfway, so that it is not split again soon.
const MAX_MERGED_ENTRIES: usize = MAX_CHUNK_ENTRIES / 2;

/// A full chunk's allocation doubles, but grows by at least this many entries.
const MIN_CHUNK_GROWTH: usize = 4;

/// Consecutive entries, sorted by key.
type Chunk = Vec<(Bytes, Entry)>;

/// An ordered map from keys to entries, with copy-on-write chunks.
#[derive(Clone, Default)]
pub(super) struct Entries {
    /// Each chunk is stored under a lower bound of its keys, and the next chunk's bound is above
    /// all of them. The first bound is empty.
    chunks: BTreeMap<Bytes, Arc<Chunk>>,
    len: usize,
}

/// The position of a key, or the position at which it belongs.
fn find(chunk: &Chunk, key: &[u8]) -> Result<usize, usize> {
    chunk.binary_search_by(|(other, _)| other.as_slice().cmp(key))
}

/// Makes room for another entry, without ever allocating more than a chunk can use.
fn reserve_one(chunk: &mut Chunk) {
    if chunk.len() == chunk.capacity() {
        let growth = chunk.len().max(MIN_CHUNK_GROWTH);
        chunk.reserve_exact(growth.min(MAX_CHUNK_ENTRIES + 1 - chunk.len()));
    }
}

/// Where to split a chunk that an insertion has made too long. If keys are inserted in order,
/// splitting at the end keeps the chunks full.
fn split_position(inserted_at: usize) -> usize {
    if inserted_at == MAX_CHUNK_ENTRIES { MAX_CHUNK_ENTRIES } else { MAX_CHUNK_ENTRIES / 2 }
}

impl Entries {
    pub(super) fn len(&self) -> usize {
        self.len
    }

    /// The chunk to which a key belongs, if there is any chunk.
    fn chunk(&self, key: &[u8]) -> Option<(&Bytes, &Arc<Chunk>)> {
        self.chunks.range::<[u8], _>((Unbounded, Included(key))).next_back()
    }

    pub(super) fn get(&self, key: &[u8]) -> Option<&Entry> {
        let (_, chunk) = self.chunk(key)?;
        let (_, entry) = &chunk[find(chunk, key).ok()?];
        Some(entry)
    }

    /// Adds or replaces an entry. Returns the previous one.
    pub(super) fn insert(&mut self, key: Bytes, entry: Entry) -> Option<Entry> {
        if self.chunks.is_empty() {
            self.chunks.insert(Bytes::default(), Arc::default());
        }

        // This always finds a chunk, because no key is below the first chunk's empty bound.
        let up_to_key = (Unbounded, Included(key.as_slice()));
        let (_, chunk) = self.chunks.range_mut::<[u8], _>(up_to_key).next_back()?;
        let chunk = Arc::make_mut(chunk);
        let position = match find(chunk, key.as_slice()) {
            Ok(position) => return Some(std::mem::replace(&mut chunk[position].1, entry)),
            Err(position) => position,
        };

        reserve_one(chunk);
        chunk.insert(position, (key, entry));
        self.len += 1;

        if chunk.len() > MAX_CHUNK_ENTRIES {
            let rest = chunk.split_off(split_position(position));
            let (first_key, _) = &rest[0];
            self.chunks.insert(first_key.clone(), Arc::new(rest));
        }
        None
    }

    pub(super) fn remove(&mut self, key: &[u8]) -> Option<Entry> {
        let up_to_key = (Unbounded, Included(key));
        let (bound, chunk) = self.chunks.range_mut::<[u8], _>(up_to_key).next_back()?;
        let position = find(chunk, key).ok()?;
        let chunk = Arc::make_mut(chunk);
        let (_, entry) = chunk.remove(position);
        self.len -= 1;

        // The first chunk, whose bound is empty, has no predecessor to merge with.
        if chunk.len() < SMALL_CHUNK_ENTRIES && !bound.is_empty() {
            let bound = bound.clone();
            self.merge(bound);
        }
        Some(entry)
    }

    /// Moves the entries of a small chunk into the one before it, if they fit.
    fn merge(&mut self, bound: Bytes) {
        let Some(small) = self.chunks.remove(&bound) else { return };
        if let Some((_, previous)) = self.chunks.range_mut::<Bytes, _>(..&bound).next_back()
            && (small.is_empty() || previous.len() + small.len() <= MAX_MERGED_ENTRIES)
        {
            Arc::make_mut(previous).extend(Arc::unwrap_or_clone(small));
        } else {
            self.chunks.insert(bound, small);
        }
    }

    /// The entries between two keys, in order.
    pub(super) fn range<'a>(
        &'a self,
        bounds: (Bound<&'a [u8]>, Bound<&'a [u8]>),
    ) -> impl Iterator<Item = (&'a Bytes, &'a Entry)> {
        self.slices(bounds).flatten().map(|(key, entry)| (key, entry))
    }

    /// The number of entries between two keys. It takes one step for each chunk.
    pub(super) fn count(&self, bounds: (Bound<&[u8]>, Bound<&[u8]>)) -> usize {
        self.slices(bounds).map(<[_]>::len).sum()
    }

    /// The part of each chunk that is between two keys.
    fn slices<'a>(
        &'a self,
        (from, to): (Bound<&'a [u8]>, Bound<&'a [u8]>),
    ) -> impl Iterator<Item = &'a [(Bytes, Entry)]> {
        let first = match from {
            Included(key) | Excluded(key) => {
                self.chunk(key).map_or(Unbounded, |(bound, _)| Included(bound.as_slice()))
            }
            Unbounded => Unbounded,
        };
        self.chunks
            .range::<[u8], _>((first, Unbounded))
            .take_while(move |(bound, _)| is_before_end(bound, to))
            .map(move |(bound, chunk)| {
                // Only the first chunk can have entries before the range.
                let start = if is_before_start(bound, from) {
                    chunk.partition_point(|(key, _)| is_before_start(key, from))
                } else {
                    0
                };
                cut_at_end(&chunk[start..], to)
            })
    }

    fn iter(&self) -> impl Iterator<Item = (&Bytes, &Entry)> {
        self.range((Unbounded, Unbounded))
    }
}

fn is_before_start(key: &Bytes, start: Bound<&[u8]>) -> bool {
    match start {
        Included(start) => key.as_slice() < start,
        Excluded(start) => key.as_slice() <= start,
        Unbounded => false,
    }
}

fn is_before_end(key: &Bytes, end: Bound<&[u8]>) -> bool {
    match end {
        Included(end) => key.as_slice() <= end,
        Excluded(end) => key.as_slice() < end,
        Unbounded => true,
    }
}

/// Leaves out the entries after the end of a range. Only the range's last chunk has any, so the
/// others cost a single comparison.
fn cut_at_end<'a>(entries: &'a [(Bytes, Entry)], end: Bound<&[u8]>) -> &'a [(Bytes, Entry)] {
    if entries.last().is_none_or(|(last, _)| is_before_end(last, end)) {
        return entries;
    }
    let count = entries.iter().take_while(|(key, _)| is_before_end(key, end)).count();
    &entries[..count]
}

impl PartialEq for Entries {
    fn eq(&self, other: &Entries) -> bool {
        self.len == other.len && self.iter().eq(other.iter())
    }
}

impl Eq for Entries {}

impl fmt::Debug for Entries {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.iter()).finish()
    }
}

/// Written as a map, like a `BTreeMap`.
impl Serialize for Entries {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        use serde::ser::SerializeMap as _;
        let mut map = serializer.serialize_map(Some(self.len))?;
        for (key, entry) in self.iter() {
            map.serialize_entry(key, entry)?;
        }
        map.end()
    }
}

impl<'de> Deserialize<'de> for Entries {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Entries, D::Error> {
        struct EntriesVisitor;

        impl<'de> Visitor<'de> for EntriesVisitor {
            type Value = Entries;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("a map")
            }

            fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Entries, A::Error> {
                let mut entries = Entries::default();
                while let Some((key, entry)) = map.next_entry()? {
                    entries.insert(key, entry);
                }
                Ok(entries)
            }
        }

        deserializer.deserialize_map(EntriesVisitor)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(number: u64) -> Entry {
        let value = Bytes::default();
        Entry { value, create_revision: number, mod_revision: number, version: 1, lease: 0 }
    }

    /// Compares random changes with a `BTreeMap`, and checks the copies made earlier, too.
    #[test]
    fn entries_behave_like_a_map() {
        let mut entries = Entries::default();
        let mut model = BTreeMap::new();
        let mut copies = Vec::new();
        for step in 0..60_000_u64 {
            // The number of keys grows and shrinks again.
            let adds = (step / 15_000).is_multiple_of(2);
            let key = Bytes::from(format!("{:05}", labrt::random_range(0..9000)).as_str());
            let (found, expected) = if labrt::random_bool(if adds { 0.8 } else { 0.1 }) {
                (entries.insert(key.clone(), entry(step)), model.insert(key, entry(step)))
            } else {
                (entries.remove(key.as_slice()), model.remove(&key))
            };
            assert_eq!(found, expected);

            if step % 6000 == 0 {
                copies.push((entries.clone(), model.clone()));
            }
            if step % 100 == 0 {
                let from = labrt::random_range(0..900);
                let to = format!("{:04}", labrt::random_range(from..=900));
                let from = format!("{from:04}");
                let range = (Excluded(from.as_bytes()), Included(to.as_bytes()));
                assert!(entries.range(range).eq(model.range::<[u8], _>(range)), "{range:?}");
                assert_eq!(entries.count(range), model.range::<[u8], _>(range).count());
            }
        }

        copies.push((entries, model));
        for (entries, model) in copies {
            assert_eq!(entries.len(), model.len());
            assert!(entries.iter().eq(&model));
            assert!(model.iter().all(|(key, entry)| entries.get(key.as_slice()) == Some(entry)));
            assert!(
                entries.chunks.len() <= 1 + 16 * model.len() / MAX_CHUNK_ENTRIES,
                "the chunks are too small"
            );
        }
    }
}
