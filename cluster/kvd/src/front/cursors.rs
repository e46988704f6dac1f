//! The cursors of SCAN. A position in the store is a key, but Redis clients expect a number.
//!
//! Each process numbers its cursors from a random start. So it recognises a cursor that comes from
//! another server or from before its restart, and does not mistake it for another client's.

use std::collections::BTreeMap;

use parking_lot::Mutex;

use crate::store::Bytes;

/// The maximum number of positions in each of the two tables, and the maximum size of their keys in
/// bytes.
const MAX_POSITIONS: usize = 10_000;
const MAX_BYTES: usize = 4 << 20;

pub(super) struct Cursors(Mutex<Known>);

struct Known {
    last: u64,
    /// One position for each iteration that is in progress or was abandoned.
    fresh: Positions,
    /// Positions that have been used, which a client needs only to retry a call. They are kept
    /// separately, so that one long iteration does not evict the positions of the others.
    used: Positions,
}

/// Keys by their cursors. The oldest ones are forgotten.
#[derive(Default)]
struct Positions {
    keys: BTreeMap<u64, Bytes>,
    bytes: usize,
}

impl Positions {
    fn insert(&mut self, cursor: u64, key: Bytes) {
        self.bytes += key.len();
        self.keys.insert(cursor, key);
        while (self.keys.len() > MAX_POSITIONS || self.bytes > MAX_BYTES)
            && let Some((_, oldest)) = self.keys.pop_first()
        {
            self.bytes -= oldest.len();
        }
    }
}

impl Default for Cursors {
    fn default() -> Cursors {
        // Keep cursors below 2^53, the limit up to which JavaScript's numbers are exact.
        let last = (1 << 32) + (labrt::random_u64() >> 12);
        Cursors(Mutex::new(Known { last, fresh: Positions::default(), used: Positions::default() }))
    }
}

impl Cursors {
    /// Keeps a position. Returns its cursor, which is not 0.
    pub(super) fn add(&self, next: Bytes) -> u64 {
        let known = &mut *self.0.lock();
        known.last += 1;
        known.fresh.insert(known.last, next);
        known.last
    }

    pub(super) fn get(&self, cursor: u64) -> Option<Bytes> {
        let known = &mut *self.0.lock();
        let Some(key) = known.fresh.keys.remove(&cursor) else {
            return known.used.keys.get(&cursor).cloned();
        };
        known.fresh.bytes -= key.len();
        known.used.insert(cursor, key.clone());
        Some(key)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_iteration_does_not_displace_a_slow_one() {
        let cursors = Cursors::default();
        let slow = cursors.add("a".into());
        for _ in 0..2 * MAX_POSITIONS {
            let cursor = cursors.add("b".into());
            assert_eq!(
                [cursors.get(cursor), cursors.get(cursor)],
                [(); 2].map(|()| Some("b".into()))
            );
        }
        assert_eq!((cursors.get(slow), cursors.get(slow + 1)), (Some("a".into()), None));
    }

    #[test]
    fn positions_are_limited() {
        for (length, kept) in [(1, MAX_POSITIONS), (64 << 10, 64)] {
            let (cursors, key) = (Cursors::default(), Bytes::from(vec![0; length]));
            let all: Vec<u64> = (0..=kept).map(|_| cursors.add(key.clone())).collect();
            assert!(cursors.get(all[0]).is_none() && cursors.get(all[1]).is_some());
        }
    }
}
