//! The cache that holds the [`TypeInfo`] of each type.
//!
//! Analysing a type ([`super::trace`]) takes far longer than encoding a typical value, so the
//! result is kept for the life of the process. Every call of the codec needs it, so each thread has
//! a small lock-free cache in front of the global table.

use std::any::{TypeId, type_name};
use std::cell::Cell;
use std::collections::BTreeMap;
use std::hash::{Hash as _, Hasher};
use std::sync::PoisonError;

use serde::de::DeserializeOwned;

use crate::schema::trace::{Walk, walk};
use crate::schema::type_info::{TypeInfo, analyse};

/// The types that this process has used. Their facts are never freed: a program has few types.
static ALL_TYPES: TypeTable = TypeTable::new(BTreeMap::new());

#[expect(clippy::disallowed_types, reason = "held for a lookup only, never across a switch point")]
type TypeTable = std::sync::Mutex<BTreeMap<TypeId, &'static TypeInfo>>;

thread_local! {
    /// A small cache of the types that this thread used last, indexed by hash. A lookup takes one
    /// comparison and no lock.
    static RECENT_TYPES: [Cell<Option<(TypeId, &'static TypeInfo)>>; CACHE_SLOTS] =
        const { [const { Cell::new(None) }; CACHE_SLOTS] };
}

const CACHE_SLOTS: usize = 64;

impl TypeInfo {
    /// Returns the facts about `T`. The first call computes them.
    #[inline]
    pub(crate) fn of<T: DeserializeOwned + 'static>() -> &'static TypeInfo {
        let id = TypeId::of::<T>();
        match RECENT_TYPES.with(|recent| recent[cache_slot(id)].get()) {
            Some((cached_id, type_info)) if cached_id == id => type_info,
            _ => look_up(id, walk::<T>, type_name::<T>()),
        }
    }
}

/// The position of a type in `RECENT_TYPES`.
#[inline]
fn cache_slot(id: TypeId) -> usize {
    let mut hasher = TypeIdHasher::default();
    id.hash(&mut hasher);
    hasher.finish() as usize % CACHE_SLOTS
}

/// Looks up the type `id` in the global table, and analyses it with `walk` if it is new.
#[cold]
fn look_up(id: TypeId, walk: Walk, rust_name: &str) -> &'static TypeInfo {
    let lock_table = || ALL_TYPES.lock().unwrap_or_else(PoisonError::into_inner);

    // The table is not locked during the analysis, because a `Deserialize` may itself use labgob.
    let cached = lock_table().get(&id).copied();
    let type_info = cached.unwrap_or_else(|| {
        let analysed = analyse(walk, rust_name);
        lock_table().entry(id).or_insert_with(|| Box::leak(Box::new(analysed)))
    });

    RECENT_TYPES.with(|recent| recent[cache_slot(id)].set(Some((id, type_info))));
    type_info
}

/// Forgets `T`, for a test in which it changes its definition.
#[cfg(test)]
pub(crate) fn forget_type<T: 'static>() {
    let id = TypeId::of::<T>();
    ALL_TYPES.lock().unwrap().remove(&id);
    RECENT_TYPES.with(|recent| recent[cache_slot(id)].set(None));
}

/// A trivial hasher, because a `TypeId` is already a hash.
#[derive(Default)]
struct TypeIdHasher(u64);

impl Hasher for TypeIdHasher {
    #[inline]
    fn write(&mut self, bytes: &[u8]) {
        for &byte in bytes {
            self.write_u64(byte.into());
        }
    }

    #[inline]
    fn write_u64(&mut self, word: u64) {
        self.0 ^= word;
    }

    #[inline]
    fn finish(&self) -> u64 {
        self.0
    }
}
