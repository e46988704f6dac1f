//! What the codec knows about each type.
//!
//! [`TypeInfo::of`] analyses a type on first use, and caches the result ([`super::type_cache`]).
//! The most important fact is the *fingerprint*, a hash of the type's definition that precedes
//! every encoded value.

use std::collections::BTreeSet;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicUsize, Ordering};

use crate::Fingerprint;
use crate::bytes::SINGLE_BYTE_END;
use crate::depth::StackUse;
use crate::error::Error;
use crate::schema::evolution::{Definition, Search};
use crate::schema::names::without_modules;
use crate::schema::round_trip::{Coverage, Flaw};
use crate::schema::trace::{ANY_KIND, TypeName, Walk, trace};

/// Equals no fingerprint, because those have only 32 bits. Unlike an `Option`, it lets the
/// decoder's fast path decide with a single comparison.
const NO_FAST_PATH: u64 = u64::MAX;

/// The cached facts about a type.
pub(crate) struct TypeInfo {
    pub(crate) fingerprint: Fingerprint,
    /// The less complete fingerprint that early releases computed ([`Fingerprint::shallow_of`]).
    pub(crate) shallow: Fingerprint,
    /// The fingerprint that the decoder's fast path accepts. It is `fingerprint`, unless each value
    /// carries a hash of its structure that must be checked. Then it is [`NO_FAST_PATH`].
    fast_path_fingerprint: u64,
    /// The name of the type or of its kind, such as "Entry" or "sequence", for messages. It must
    /// contain no parenthesis, because RPC clients look for the one that follows it in the text of
    /// [`Error::WrongType`].
    pub(crate) name: String,
    /// Like `name`, but with the Rust type in place of a mere kind, such as `Vec<Entry>`.
    pub(crate) full_name: String,
    /// The structs, enums and variants with named fields that the analysis has found in the type.
    pub(crate) definitions: BTreeSet<Definition>,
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

    /// Updates the expected length after a body of `length` bytes.
    ///
    /// The estimate rises immediately, so that the next buffer need not grow. It falls slowly, by
    /// an eighth for each body that is shorter than that eighth, because sizes may alternate. But
    /// it falls immediately if the length now fits in one byte, because the encoder would otherwise
    /// leave too wide a gap for the length, and have to move each short body.
    #[inline]
    pub(crate) fn update_expected_length(&self, length: usize) {
        let expected_length = self.expected_length();
        let one_eighth = expected_length / 8;
        let single_byte_end = usize::from(SINGLE_BYTE_END);
        let has_become_short = length < single_byte_end && expected_length >= single_byte_end;

        if length > expected_length || has_become_short {
            self.expected_length.store(length, Ordering::Relaxed);
        } else if length < one_eighth {
            self.expected_length.store(expected_length - one_eighth, Ordering::Relaxed);
        }
    }
}

/// Computes the facts about the type that `walk` deserializes.
pub(crate) fn analyse(walk: Walk, rust_name: &str) -> TypeInfo {
    let traced = trace(walk);

    let full_name = match traced.name {
        TypeName::Declared(name) => name.to_owned(),
        TypeName::Kind(_) => without_modules(rust_name),
    };
    let name = match traced.name {
        // serde reveals neither a name nor a kind. Type parameters could contain parentheses.
        TypeName::Kind(ANY_KIND) => full_name.chars().take_while(|&c| c != '<').collect(),
        TypeName::Declared(name) | TypeName::Kind(name) => name.to_owned(),
    };

    let special_case = match traced.unsupported_reason {
        Some(reason) => Some(SpecialCase::Unsupported(reason)),
        None if traced.has_hidden_parts => Some(SpecialCase::HiddenParts),
        None => None,
    };
    let fast_path_fingerprint =
        if traced.has_hidden_parts { NO_FAST_PATH } else { traced.fingerprint.0.into() };

    TypeInfo {
        fingerprint: traced.fingerprint,
        shallow: traced.shallow_fingerprint,
        fast_path_fingerprint,
        name,
        full_name,
        definitions: traced.definitions.into_keys().collect(),
        special_case,
        stack: traced.stack,
        expected_length: AtomicUsize::new(0),
        walk,
        search: Search::default(),
        verdict: OnceLock::new(),
    }
}
