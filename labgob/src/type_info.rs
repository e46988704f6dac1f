//! What the codec knows about each type, and the cache that holds this knowledge.
//!
//! Analysing a type ([`crate::trace`]) takes far longer than encoding a typical value, so the
//! result is kept for the life of the process. Every call of the codec needs it, so each thread has
//! a small lock-free cache in front of the global table.

use std::any::{TypeId, type_name};
use std::cell::Cell;
use std::collections::BTreeMap;
use std::hash::{Hash as _, Hasher};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{OnceLock, PoisonError};

use serde::de::DeserializeOwned;

use crate::Fingerprint;
use crate::bytes::SINGLE_BYTE_END;
use crate::depth::StackUse;
use crate::error::{Error, without_modules};
use crate::evolution::Search;
use crate::round_trip::{Coverage, Flaw};
use crate::trace::{ANY_KIND, Walk, trace, walk};

/// The cached facts about a type.
pub(crate) struct TypeInfo {
    pub(crate) fingerprint: Fingerprint,
    /// See [`Fingerprint::shallow_of`].
    pub(crate) shallow: Fingerprint,
    /// The fingerprint that the decoder's fast path accepts. It is `fingerprint`, unless each value
    /// carries a hash of its structure that must be checked. Then it is `u64::MAX`, which no
    /// fingerprint equals, so that the fast path needs only one comparison.
    fast_path_fingerprint: u64,
    /// The name of the type or of its kind, such as "Entry" or "sequence", for messages. It must
    /// contain no parenthesis, because RPC clients look for the one that follows it in the text of
    /// [`Error::WrongType`].
    pub(crate) name: String,
    /// Like `name`, but with the Rust type in place of a mere kind, such as `Vec<Entry>`.
    pub(crate) full_name: String,
    pub(crate) special_case: Option<SpecialCase>,
    pub(crate) stack: StackUse,
    /// The expected length of the next body, in bytes. It affects only how much memory is reserved.
    expected_length: AtomicUsize,
    /// Runs the type's `Deserialize`, so that code without a type parameter can analyse it again.
    pub(crate) walk: Walk,
    /// The older definitions of the type that were found so far.
    pub(crate) search: Search,
    /// The result of [`check_type`](crate::check_type), once it was called.
    pub(crate) verdict: OnceLock<Result<Coverage, Flaw>>,
}

/// The reason why values of a type are not encoded in the usual way.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum SpecialCase {
    /// The format does not support the type, for this reason.
    Unsupported(&'static str),
    /// The fingerprint does not cover all parts of the type, so each value is preceded by a hash of
    /// its own structure (a witness).
    HiddenParts,
}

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

    /// Whether a value with this fingerprint can be decoded directly: it was written with the
    /// current version of the type, and no hash of its structure precedes it.
    #[inline]
    pub(crate) fn is_directly_decodable(&self, fingerprint: Fingerprint) -> bool {
        u64::from(fingerprint.0) == self.fast_path_fingerprint
    }

    /// Whether the encoder writes a witness before each value ([`SpecialCase::HiddenParts`]).
    #[inline]
    pub(crate) fn has_witness(&self) -> bool {
        matches!(self.special_case, Some(SpecialCase::HiddenParts))
    }

    /// The error for a value at `offset` whose fingerprint `found` is not one of this type.
    pub(crate) fn wrong_type_error(&self, offset: usize, found: Fingerprint) -> Error {
        Error::WrongType { offset, expected: self.fingerprint, found, name: self.name.clone() }
    }

    #[inline]
    pub(crate) fn expected_length(&self) -> usize {
        self.expected_length.load(Ordering::Relaxed)
    }

    /// Updates the expected length after a body of `length` bytes. The estimate rises immediately.
    /// It falls immediately if the length now fits in one byte, and otherwise by an eighth for each
    /// body that is shorter than that eighth.
    #[inline]
    pub(crate) fn update_expected_length(&self, length: usize) {
        let expected_length = self.expected_length();
        let single_byte_end = usize::from(SINGLE_BYTE_END);
        let has_become_short = length < single_byte_end && expected_length >= single_byte_end;

        if length > expected_length || has_become_short {
            self.expected_length.store(length, Ordering::Relaxed);
        } else if length < expected_length / 8 {
            self.expected_length.store(expected_length - expected_length / 8, Ordering::Relaxed);
        }
    }
}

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

/// Computes the facts about the type that `walk` deserializes.
fn analyse(walk: Walk, rust_name: &str) -> TypeInfo {
    let traced = trace(walk);

    let full_name = if traced.is_named { traced.name.clone() } else { without_modules(rust_name) };
    let name = if traced.name == ANY_KIND {
        // serde reveals neither a name nor a kind. Type parameters could contain parentheses.
        full_name.chars().take_while(|&c| c != '<').collect()
    } else {
        traced.name
    };

    let special_case = match traced.unsupported {
        Some(reason) => Some(SpecialCase::Unsupported(reason)),
        None if traced.has_hidden_parts => Some(SpecialCase::HiddenParts),
        None => None,
    };
    let fast_path_fingerprint =
        if traced.has_hidden_parts { u64::MAX } else { traced.fingerprint.0.into() };

    TypeInfo {
        fingerprint: traced.fingerprint,
        shallow: traced.shallow,
        fast_path_fingerprint,
        name,
        full_name,
        special_case,
        stack: traced.stack,
        expected_length: AtomicUsize::new(0),
        walk,
        search: Search::default(),
        verdict: OnceLock::new(),
    }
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
