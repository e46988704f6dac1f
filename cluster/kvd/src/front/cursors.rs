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

/// The positions of all iterations on this server, by their cursors.
pub(super) struct Cursors {
    state: Mutex<State>,
}

struct State {
    /// The cursor that was handed out last.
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
    /// The total length of the keys.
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

    fn remove(&mut self, cursor: u64) -> Option<Bytes> {
        let key = self.keys.remove(&cursor)?;
        self.bytes -= key.len();
        Some(key)
    }
}

impl Default for Cursors {
    fn default() -> Cursors {
        // With 52 random bits, cursors stay below 2^53, up to which JavaScript's numbers are exact.
        // The offset ensures that no small number is a valid cursor.
        let last = (1 << 32) + (labrt::random_u64() >> 12);
        let state = State { last, fresh: Positions::default(), used: Positions::default() };
        Cursors { state: Mutex::new(state) }
    }
}

impl Cursors {
    /// Keeps a position. Returns its cursor, which is not 0.
    pub(super) fn add(&self, next: Bytes) -> u64 {
        let state = &mut *self.state.lock();
        state.last += 1;
        state.fresh.insert(state.last, next);
        state.last
    }

    /// The key at which an iteration continues, unless it has been forgotten. Marks it as used.
    pub(super) fn get(&self, cursor: u64) -> Option<Bytes> {
        let state = &mut *self.state.lock();
        let Some(key) = state.fresh.remove(cursor) else {
            return state.used.keys.get(&cursor).cloned();
        };
        state.used.insert(cursor, key.clone());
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
            assert_eq!(cursors.get(cursor), Some("b".into()));
            assert_eq!(cursors.get(cursor), Some("b".into()), "a call can be retried");
        }

        assert_eq!(cursors.get(slow), Some("a".into()));
        assert_eq!(cursors.get(slow + 1), None, "the oldest used position is forgotten");
    }

    #[test]
    fn positions_are_limited() {
        // Short keys reach `MAX_POSITIONS` first, whereas 64 long ones fill `MAX_BYTES`.
        for (length, kept) in [(1, MAX_POSITIONS), (64 << 10, 64)] {
            let cursors = Cursors::default();
            let key = Bytes::from(vec![0; length]);
            let all: Vec<u64> = (0..=kept).map(|_| cursors.add(key.clone())).collect();
            assert!(cursors.get(all[0]).is_none());
            assert!(cursors.get(all[1]).is_some());
        }
    }
}
