//! Finds the structure of a type by running its `Deserialize`.
//!
//! A derived `Deserialize` requests the parts of a value from its deserializer: "a struct `Entry`
//! with fields `term` and `command`", then the parts of each field. [`Walker`] is a deserializer
//! without input. It records each request and answers it with a made-up value, so that the next
//! request follows.
//!
//! ```text
//!   Entry::deserialize ──► deserialize_struct("Entry", ["term", "command"])    fact at (root)
//!                          ├─ field 0: deserialize_u64                         fact at Entry·0
//!                          └─ field 1: deserialize_seq                         fact at Entry·1
//!                                      └─ element: deserialize_u8              fact at Entry·1·element
//! ```
//!
//! One such run is a *walk*, and each recorded request is a *fact*. A walk visits only one variant
//! of each enum, so the type is walked repeatedly until no new facts appear. The fingerprint is the
//! hash of all facts, sorted by path. It depends on nothing that differs between processes or
//! builds.
//!
//! # Repeated and recursive types
//!
//! Paths start at the nearest named *container* (a struct or an enum) rather than at the root, so a
//! container that occurs twice, or inside itself, is described only once. Other places refer to it
//! by a number, assigned in the order of first occurrence. When a walk meets a container that it
//! has already entered, it stops *exploring* (recording facts) and only *fills* the container with
//! the shortest finite value: `None`, empty collections, and an enum variant that is known not to
//! recurse.
//!
//! # Types that reject made-up values
//!
//! Some types reject made-up values, such as a port number that may not be 1. This ends a walk
//! early. The next walk avoids the rejected path: it leaves an option empty, gives a sequence no
//! element, takes another enum variant, or fills the other fields of the struct first. A type that
//! panics instead of returning an error gets the same walks, and so the same fingerprint.
//!
//! A rejection can still hide parts of the type, such as the values of a map whose keys are
//! `Uuid`s, or the rest of a tuple. In that case a second, *thorough* round of walks follows, which
//! asks for a map's value without its key, and offers other strings and bytes ([`fillers`]). If
//! some parts remain hidden even then, the fingerprint cannot protect them, so each value of the
//! type carries a [`witness`]: a hash of its own structure.
//!
//! # Older versions
//!
//! The same walks can describe an earlier version of a type, by pretending that some of its structs
//! and enums lack their last fields or variants ([`Version`]). That is how the decoder recognises
//! the fingerprints of old data.

mod collection;
mod containers;
mod deserializer;
mod fields;
pub(crate) mod fillers;
mod hash;
mod path;
mod replay;
mod state;
mod structure;
mod variants;
mod walker;
pub(crate) mod witness;

use std::collections::{BTreeMap, BTreeSet};

use serde::de::DeserializeOwned;

use crate::Fingerprint;
use crate::depth::StackUse;
use crate::error::Result;
use crate::schema::evolution::{AliasCounts, Definition, Version};
use crate::schema::made_up::try_made_up;
use crate::schema::names::Name;
pub(crate) use hash::Hash;
use state::TraceState;
use walker::Walker;

/// The reason why a type that calls `deserialize_any` is not supported.
pub(crate) const NOT_SELF_DESCRIBING: &str = "its Deserialize needs a self-describing format \
     (deserialize_any), as `untagged`, `tag` and `flatten` do; use a plain enum or struct";

/// The kind that is recorded for a part that needs a self-describing format. Like all kinds, it
/// enters fingerprints and descriptions.
pub(crate) const ANY_KIND: &str = "anything";

/// The maximum depth of a walk. Without it, a hand-written `Deserialize` that recurses without
/// naming a container would never finish.
const DEPTH_MAX: usize = 64;

/// The walks over one type end after this many requests, even if the description is incomplete.
const REQUESTS_MAX: u64 = 200_000;

/// What serde calls a type.
pub(crate) enum TypeName {
    /// The name of a struct or an enum.
    Declared(Name),
    /// Any other type has only a kind, such as "sequence".
    Kind(Name),
}

/// Everything that the walks have found out about one type.
pub(crate) struct Traced {
    pub(crate) fingerprint: Fingerprint,
    /// The fingerprint after the first round of walks, which is the one that early releases wrote.
    /// It differs from `fingerprint` only if the type rejected a made-up value and thereby hid some
    /// of its parts from that round.
    pub(crate) shallow_fingerprint: Fingerprint,
    /// The structs and enums that the first round reached. A change to any other struct or enum
    /// leaves `shallow_fingerprint` the same.
    pub(crate) shallow_definitions: BTreeSet<Definition>,
    /// Whether some parts of the type were never reached. The fingerprint cannot detect a change to
    /// them, so each value must carry a hash of its own structure (a [`witness`]).
    pub(crate) has_hidden_parts: bool,
    pub(crate) name: TypeName,
    /// The reason why the type cannot be encoded, if the first round of walks found that it needs a
    /// self-describing format.
    pub(crate) unsupported_reason: Option<&'static str>,
    /// Whether any part of the type needs a self-describing format. Unlike `unsupported_reason`,
    /// this includes the parts that only the second round reached.
    pub(crate) needs_self_description: bool,
    pub(crate) stack: StackUse,
    /// The structs, enums and variants with named fields that occur in the type. Each maps to the
    /// names of the types of its fields or variants.
    pub(crate) definitions: BTreeMap<Definition, Vec<String>>,
    /// The structs and enums that use `#[serde(alias)]`, each with the number of its aliases.
    pub(crate) aliases: AliasCounts,
    /// Whether the older version that was described lacks a field for which the current type has no
    /// default. Values of that version then cannot be decoded.
    pub(crate) lacks_default: bool,
}

/// Performs one walk over a type. Passing it as a function pointer keeps the rest of this module
/// non-generic, so that it is compiled only once.
pub(crate) type Walk = fn(Walker<'_, '_>) -> Result<()>;

/// Runs `T`'s `Deserialize` once. The requests stay recorded even if it fails partway.
pub(crate) fn walk<T: DeserializeOwned>(root: Walker<'_, '_>) -> Result<()> {
    T::deserialize(root).map(drop)
}

/// Describes the current version of a type, by repeating `walk` until it reveals nothing new.
pub(crate) fn trace(walk: Walk) -> Traced {
    trace_version(walk, Version::default())
}

/// Describes any version of a type, in which some structs and enums may have had fewer parts.
pub(crate) fn trace_version(walk: Walk, version: Version) -> Traced {
    let mut state = TraceState::new(version);

    // Early releases had only this first round, and the types that they could encode must stay
    // supported. So it alone decides whether a type is unsupported.
    let shallow_hash = run_round(walk, &mut state);
    let shallow_definitions = state.structure.definitions();
    let unsupported_reason = state.properties.unsupported_reason;

    let facts_hash = if state.has_hidden_parts() {
        state.start_thorough_round();
        run_round(walk, &mut state)
    } else {
        shallow_hash
    };

    // An unsupported type needs no witness, because none of its values is ever encoded.
    let has_hidden_parts = state.has_hidden_parts() && unsupported_reason.is_none();
    // A witness changes the layout of the body, so the fingerprint must announce it.
    let full_hash = if has_hidden_parts { facts_hash.text("with a witness") } else { facts_hash };

    let definitions = state.structure.part_types();
    // A hidden part would be mistaken for an alias, because neither is ever reached.
    let aliases =
        if has_hidden_parts { AliasCounts::new() } else { state.structure.count_aliases() };
    Traced {
        stack: StackUse::new(state.properties.largest_size, state.properties.is_recursive),
        fingerprint: Fingerprint(full_hash.short()),
        shallow_fingerprint: Fingerprint(shallow_hash.short()),
        shallow_definitions,
        has_hidden_parts,
        name: state.properties.name.unwrap_or(TypeName::Kind("unknown")),
        unsupported_reason,
        needs_self_description: state.properties.unsupported_reason.is_some(),
        definitions,
        aliases,
        lacks_default: state.properties.lacks_default,
    }
}

/// Performs one round: repeats `walk` until it changes nothing in `state`, or the limit on requests
/// is reached. Returns the hash of all requests recorded so far.
fn run_round(walk: Walk, state: &mut TraceState<'_>) -> Hash {
    loop {
        let before_walk = state.checkpoint();
        state.start_walk();
        match try_made_up(|| walk(Walker::root(state))) {
            Some(Ok(())) => {}
            Some(Err(_)) => state.change_rejected_filler(),
            None => {
                state.reject_open_parts();
                state.change_rejected_filler();
            }
        }
        if !state.has_changed_since(before_walk) || state.is_out_of_requests() {
            return state.structure.hash_facts();
        }
    }
}
