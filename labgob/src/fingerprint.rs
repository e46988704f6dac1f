//! The fingerprint of a type, and a cache of facts about types.

use std::any::{TypeId, type_name};
use std::cell::Cell;
use std::collections::BTreeMap;
use std::fmt;
use std::hash::{Hash as _, Hasher};
use std::num::ParseIntError;
use std::str::FromStr;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{OnceLock, PoisonError};

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::bytes::SINGLE_BYTE_END;
use crate::depth::StackUse;
use crate::error::without_modules;
use crate::evolution::Search;
use crate::round_trip::{Coverage, Flaw};
use crate::trace::{ANY_KIND, Walk, trace, walk};

/// Four bytes that identify a type: a hash of its name, its fields and variants, and their types,
/// as serde describes them. Every process and build with the same definition of the type computes
/// the same fingerprint.
///
/// Two different types have the same fingerprint with a probability of 1 in 4 billion.
///
/// ```
/// use labgob::Fingerprint;
///
/// assert_ne!(Fingerprint::of::<u32>(), Fingerprint::of::<u64>());
/// assert_eq!(Fingerprint::of::<Vec<u32>>(), Fingerprint::of::<Box<[u32]>>());
/// ```
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Fingerprint(pub(crate) u32);

impl Fingerprint {
    /// The number of bytes of the fingerprint that precedes each value.
    pub(crate) const BYTES: usize = 4;

    /// The fingerprint of `T`.
    ///
    /// The first call in the process runs `T`'s `Deserialize` to find its structure, which takes
    /// microseconds. Later calls only look it up.
    pub fn of<T: DeserializeOwned + 'static>() -> Fingerprint {
        known::<T>().fingerprint
    }

    /// The fingerprint at the start of an encoded value. `None` if there are fewer than four bytes.
    pub fn of_value(encoded: &[u8]) -> Option<Fingerprint> {
        encoded.first_chunk().map(|bytes| Fingerprint::from_bytes(*bytes))
    }

    /// Whether values with this fingerprint can be decoded as `T`: they have this type, or an older
    /// definition of it.
    pub fn is_readable_as<T: DeserializeOwned + 'static>(self) -> bool {
        known::<T>().reads(self)
    }

    /// The *shallow* fingerprint that early releases gave `T`, or `None` if it equals the current
    /// one. The manual's page on upgrading lists those releases.
    ///
    /// They stopped at the first type that
    /// [checks its input](crate::stored_types#types-that-check-their-input), so their fingerprint
    /// of `BTreeMap<Uuid, V>` does not cover `V`. They read only shallow fingerprints, so pass this
    /// one to [`encode_as`](crate::encode_as) to write values for them. They cannot notice that `V`
    /// has changed, so leave `V` alone while they are running or their data is still on a disk.
    ///
    /// A value with a shallow fingerprint is read with the current definition if that fits, so data
    /// whose types have not changed is always read correctly. If `V` has grown regardless, old
    /// bytes can fit the new definition by chance and are then misread. If they do not fit, the
    /// decoder tries every number of fields that the structs in `V` may have had. It returns
    /// [`Error::Ambiguous`](crate::Error::Ambiguous) if two of these readings fit and differ, or if
    /// trying them would take more than 100 passes plus 1 MiB.
    pub fn shallow_of<T: DeserializeOwned + 'static>() -> Option<Fingerprint> {
        let known = known::<T>();
        (known.shallow != known.fingerprint).then_some(known.shallow)
    }

    pub(crate) fn to_bytes(self) -> [u8; Fingerprint::BYTES] {
        self.0.to_le_bytes()
    }

    pub(crate) fn from_bytes(bytes: [u8; Fingerprint::BYTES]) -> Fingerprint {
        Fingerprint(u32::from_le_bytes(bytes))
    }
}

/// Parses eight hexadecimal digits.
impl FromStr for Fingerprint {
    type Err = ParseIntError;

    fn from_str(text: &str) -> Result<Fingerprint, ParseIntError> {
        u32::from_str_radix(text, 16).map(Fingerprint)
    }
}

/// Prints eight hexadecimal digits.
impl fmt::Display for Fingerprint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:08x}", self.0)
    }
}

impl fmt::Debug for Fingerprint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Fingerprint({self})")
    }
}

/// The cached facts about a type.
pub(crate) struct TypeInfo {
    pub(crate) fingerprint: Fingerprint,
    /// See [`Fingerprint::shallow_of`].
    shallow: Fingerprint,
    /// The fingerprint that the decoder's fast path accepts. It is `fingerprint`, unless each value
    /// carries a hash of its structure that must be checked. Then it is `u64::MAX`, which no
    /// fingerprint equals, so that the fast path needs only one comparison.
    plain: u64,
    /// The name of the type or of its kind, such as "Entry" or "sequence", for messages. It must
    /// contain no parenthesis, because RPC clients look for the one that follows it in the text of
    /// [`Error::WrongType`](crate::Error::WrongType).
    pub(crate) name: String,
    /// Like `name`, but with the Rust type in place of a mere kind, such as `Vec<Entry>`.
    pub(crate) full_name: String,
    pub(crate) special_case: Option<SpecialCase>,
    pub(crate) stack: StackUse,
    /// The expected length of the next body, in bytes. It affects only how much memory is reserved.
    expected_length: AtomicUsize,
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
    /// Whether a value with this fingerprint can be decoded directly: it was written with the
    /// current version of the type, and no hash of its structure precedes it.
    #[inline]
    pub(crate) fn is_plain(&self, fingerprint: Fingerprint) -> bool {
        u64::from(fingerprint.0) == self.plain
    }

    #[inline]
    pub(crate) fn expected_length(&self) -> usize {
        self.expected_length.load(Ordering::Relaxed)
    }

    /// Updates the expected length after a body of `length` bytes. The estimate rises immediately.
    /// It falls immediately if the length now fits in one byte, and otherwise gradually, when
    /// bodies are much shorter.
    #[inline]
    pub(crate) fn update_expected_length(&self, length: usize) {
        let expected_length = self.expected_length();
        let short = usize::from(SINGLE_BYTE_END);
        if length > expected_length || length < short && expected_length >= short {
            self.expected_length.store(length, Ordering::Relaxed);
        } else if length < expected_length / 8 {
            self.expected_length.store(expected_length - expected_length / 8, Ordering::Relaxed);
        }
    }
}

/// The types that this process has used. Their facts are never freed: a program has few types.
static KNOWN: TypeTable = TypeTable::new(BTreeMap::new());

#[expect(clippy::disallowed_types, reason = "held for a lookup only, never across a switch point")]
type TypeTable = std::sync::Mutex<BTreeMap<TypeId, &'static TypeInfo>>;

thread_local! {
    /// A small cache of the types that this thread used last, indexed by hash. A lookup takes one
    /// comparison and no lock.
    static RECENT: [Cell<Option<(TypeId, &'static TypeInfo)>>; RECENT_TYPES] =
        const { [const { Cell::new(None) }; RECENT_TYPES] };
}

const RECENT_TYPES: usize = 64;

/// The position of a type in `RECENT`.
#[inline]
fn cache_slot(id: TypeId) -> usize {
    let mut hasher = TypeIdHasher::default();
    id.hash(&mut hasher);
    hasher.finish() as usize % RECENT_TYPES
}

/// The facts about `T`. The first call computes them.
#[inline]
pub(crate) fn known<T: DeserializeOwned + 'static>() -> &'static TypeInfo {
    let id = TypeId::of::<T>();
    match RECENT.with(|recent| recent[cache_slot(id)].get()) {
        Some((of, known)) if of == id => known,
        _ => look_up(id, walk::<T>, type_name::<T>()),
    }
}

/// Looks up the type `id` in the global table, and analyses it with `walk` if it is new.
#[cold]
fn look_up(id: TypeId, walk: Walk, rust_name: &str) -> &'static TypeInfo {
    let types = || KNOWN.lock().unwrap_or_else(PoisonError::into_inner);
    let remembered = types().get(&id).copied();
    // The table is not locked during the analysis, because a `Deserialize` may itself use labgob.
    let known = remembered.unwrap_or_else(|| {
        let known = analyse(walk, rust_name);
        types().entry(id).or_insert_with(|| Box::leak(Box::new(known)))
    });
    RECENT.with(|recent| recent[cache_slot(id)].set(Some((id, known))));
    known
}

/// Forgets `T`, for a test in which it changes its definition.
#[cfg(test)]
pub(crate) fn forget_type<T: 'static>() {
    KNOWN.lock().unwrap().remove(&TypeId::of::<T>());
    RECENT.with(|recent| recent.iter().for_each(|known| known.set(None)));
}

fn analyse(walk: Walk, rust_name: &str) -> TypeInfo {
    let traced = trace(walk);

    let full_name = if traced.is_named { traced.name.clone() } else { without_modules(rust_name) };
    let name = if traced.name == ANY_KIND {
        // serde reveals neither a name nor a kind. Type parameters could contain parentheses.
        full_name.chars().take_while(|&c| c != '<').collect()
    } else {
        traced.name
    };

    let hidden = traced.has_hidden_parts.then_some(SpecialCase::HiddenParts);
    let special_case = traced.unsupported.map(SpecialCase::Unsupported).or(hidden);
    TypeInfo {
        fingerprint: traced.fingerprint,
        shallow: traced.shallow,
        plain: if hidden.is_some() { u64::MAX } else { traced.fingerprint.0.into() },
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
        bytes.iter().for_each(|byte| self.write_u64((*byte).into()));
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
