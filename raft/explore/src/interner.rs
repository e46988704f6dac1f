//! Stores each distinct value once, so that the search can compare and hash ids instead of values.

#![expect(clippy::disallowed_types, reason = "hash maps are looked up here, never iterated")]

use std::collections::HashMap;
use std::hash::{BuildHasherDefault, Hash, Hasher};
use std::rc::Rc;

pub(crate) type FastMap<K, V> = HashMap<K, V, BuildHasherDefault<FastHasher>>;

/// Gives each distinct value an id, counting from 0 in the order of their first appearance.
pub(crate) struct Interner<T: ?Sized> {
    ids: FastMap<Rc<T>, u32>,
    values: Vec<Rc<T>>,
}

impl<T: ?Sized> Default for Interner<T> {
    fn default() -> Interner<T> {
        Interner { ids: FastMap::default(), values: Vec::new() }
    }
}

impl<T: ?Sized + Eq + Hash> Interner<T> {
    /// The id of `value`, which is stored if it is new.
    pub(crate) fn intern(&mut self, value: Rc<T>) -> u32 {
        if let Some(&id) = self.ids.get(&value) {
            return id;
        }

        let id = self.values.len() as u32;
        self.values.push(Rc::clone(&value));
        self.ids.insert(value, id);
        id
    }

    pub(crate) fn len(&self) -> usize {
        self.values.len()
    }

    pub(crate) fn get(&self, id: u32) -> &T {
        &self.values[id as usize]
    }

    /// Like [`get`](Interner::get), for a caller that keeps the value while it interns others.
    pub(crate) fn shared(&self, id: u32) -> &Rc<T> {
        &self.values[id as usize]
    }
}

/// A fast hash function for trusted keys. Most keys are a few integers, for which the standard
/// library's function is needlessly slow.
#[derive(Default)]
pub(crate) struct FastHasher(u64);

impl Hasher for FastHasher {
    fn finish(&self) -> u64 {
        self.0 ^ (self.0 >> 29)
    }

    fn write(&mut self, bytes: &[u8]) {
        for chunk in bytes.chunks(8) {
            let mut word = [0; 8];
            word[..chunk.len()].copy_from_slice(chunk);
            self.write_u64(u64::from_le_bytes(word));
        }
    }

    fn write_u8(&mut self, number: u8) {
        self.write_u64(number.into());
    }

    fn write_u32(&mut self, number: u32) {
        self.write_u64(number.into());
    }

    fn write_u64(&mut self, number: u64) {
        // Multiply by a large odd number, and fold the halves of the product, which spreads each
        // bit of the input over the result. The first constant keeps zero from hashing to zero.
        let mixed = u128::from(self.0 ^ number ^ 0x9E37_79B9_7F4A_7C15) * 0xD6E8_FEB8_6659_FD93;
        self.0 = (mixed as u64) ^ (mixed >> 64) as u64;
    }

    fn write_usize(&mut self, number: usize) {
        self.write_u64(number as u64);
    }
}
