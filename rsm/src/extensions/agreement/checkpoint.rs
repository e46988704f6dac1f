//! Notices an edit of `do_op` that no reply shows.
//!
//! A server that stops cleanly leaves a *checkpoint*: the index of its last entry, and the
//! [outline](super::outline) of its machine. If another build starts on that disk, it first replays
//! the log up to that entry, and compares its own state. The same build does not, so a restart
//! never raises this alarm, and neither does going back after it.
//!
//! The next build may have added fields to the state. So a checkpoint lists the fields that its
//! outline covers, and that build skips all others.
//!
//! Checkpoints are stored data, so neither their serialized form nor their hashes may change. A
//! release that needs others must store them under another name.

use std::borrow::Cow;
use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;

use labgob::Coverage;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::build::BuildId;
use super::outline::{Name, Outline, View, hash_bytes, may_be_json, mix, signs_of_zeros};
use crate::StateMachine;
use crate::service::panics::serialize_reply;

/// Identifies a named field together with its [place](StateView::place).
type FieldId = u32;

/// What a machine was like when its server stopped.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub struct Checkpoint {
    index: u64,
    build: BuildId,
    hash: u64,
    /// The fields that `hash` covers. The types of the state limit their number.
    fields: BTreeSet<FieldId>,
    /// The hash without the [signs of zeros](signs_of_zeros), if the state has any. Release 0.3.0
    /// neither writes nor reads it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    unsigned_hash: Option<u64>,
}

impl Checkpoint {
    /// The checkpoint of a machine that has executed the entry at `index`, if it has a hash.
    pub(super) fn of<M: StateMachine>(machine: &M, index: u64) -> Option<Checkpoint> {
        let hasher = StateHasher::default();
        let hash = machine.hash_state(&hasher)?;
        let mut unsigned_hash = None;
        if hasher.has_signed_zero.get() {
            let unsigned = StateHasher { drops_signs_of_zeros: true, ..StateHasher::default() };
            unsigned_hash = machine.hash_state(&unsigned);
        }

        let fields = hasher.seen.take();
        Some(Checkpoint { index, build: BuildId::of::<M>(), hash, fields, unsigned_hash })
    }

    /// The last entry that the machine had executed.
    pub fn index(&self) -> u64 {
        self.index
    }

    /// Whether the running build of the machine `M` has left this checkpoint.
    pub(super) fn is_of_build<M>(&self) -> bool {
        self.build == BuildId::of::<M>()
    }

    /// Whether a machine that has just executed the same entry is of another build, and differs.
    #[cold]
    pub(super) fn is_contradicted_by<M: StateMachine>(&self, machine: &M) -> bool {
        let differs = |expected: u64, hasher: StateHasher| {
            let hasher = StateHasher { covered: Some(self.fields.clone()), ..hasher };
            machine.hash_state(&hasher).is_some_and(|hash| hash != expected)
        };
        let unsigned = StateHasher { drops_signs_of_zeros: true, ..StateHasher::default() };
        !self.is_of_build::<M>()
            && differs(self.hash, StateHasher::default())
            && differs(self.unsigned_hash.unwrap_or(self.hash), unsigned)
    }
}

/// Hashes one state, by default with all its fields.
#[derive(Default, Debug)]
pub struct StateHasher {
    /// The only fields that count, if the state is compared with a checkpoint.
    covered: Option<BTreeSet<FieldId>>,
    /// The fields that have counted.
    seen: RefCell<BTreeSet<FieldId>>,
    drops_signs_of_zeros: bool,
    /// Whether a text has had such a sign.
    has_signed_zero: Cell<bool>,
}

impl StateHasher {
    /// `None` if the state cannot be serialized, or if another hash would prove nothing.
    pub(crate) fn hash<S: Serialize + DeserializeOwned + 'static>(&self, state: &S) -> Option<u64> {
        // The repair of a flawed type changes what it writes.
        let coverage = labgob::check_type::<S>().ok()?;
        let view = StateView { hasher: self, place: 0 };
        let outline = serialize_reply(|| Outline::of(state, view))??;

        // A type that its fingerprint does not cover can grow without an activation. So the
        // checkpoint may come from a later build, with fields that this one does not have.
        let lacks_fields = self.covered.as_ref().is_some_and(|all| *all != *self.seen.borrow());
        (coverage == Coverage::Complete || !lacks_fields).then_some(outline.contents)
    }

    /// What counts of a text in the state.
    fn counted_text<'t>(&self, text: &'t str) -> Cow<'t, str> {
        let mut signs = signs_of_zeros(text).peekable();
        if signs.peek().is_none() {
            return Cow::Borrowed(text);
        }
        self.has_signed_zero.set(true);
        if !self.drops_signs_of_zeros {
            return Cow::Borrowed(text);
        }

        let mut unsigned = String::new();
        let mut start = 0;
        for sign in signs {
            unsigned.push_str(&text[start..sign]);
            start = sign + 1;
        }
        Cow::Owned(unsigned + &text[start..])
    }
}

/// The view of a state. Two builds run on the same processor here, so it can show floats and JSON.
#[derive(Clone, Copy)]
struct StateView<'a> {
    hasher: &'a StateHasher,
    /// Identifies the innermost field or variant around the value. It tells a new field from an old
    /// one of the same name in another variant, or in a type of the same name from another module.
    place: u64,
}

impl StateView<'_> {
    fn enter(self, owner: Name, member: Name) -> Self {
        let place = mix(mix(0, hash_bytes(owner.as_bytes())), hash_bytes(member.as_bytes()));
        StateView { place, ..self }
    }
}

impl View for StateView<'_> {
    /// The bytes of JSON count in any order, and without the optional `+` of an exponent.
    fn text(self, text: &str) -> Outline {
        let text = self.hasher.counted_text(text);
        let contents = if may_be_json(&text) {
            let bytes = text.bytes().filter(|byte| *byte != b'+');
            bytes.map(|byte| mix(0, byte.into())).fold(0, u64::wrapping_add)
        } else {
            hash_bytes(text.as_bytes())
        };
        Outline { contents, ..Outline::default() }
    }

    /// Libraries differ in the last digits of a result, and in the sign of a zero or a NaN. So a
    /// float counts in single precision, and without those signs.
    fn float(self, value: f64) -> u64 {
        match value as f32 {
            0.0 => 0,
            rounded if rounded.is_nan() => 1,
            rounded => mix(0, rounded.to_bits().into()),
        }
    }

    fn variant(self, owner: Name, variant: Name) -> Self {
        self.enter(owner, variant)
    }

    fn field(self, owner: Name, field: Name) -> Option<Self> {
        let inside = self.enter(owner, field);
        let id = mix(mix(0, self.place), inside.place) as FieldId;
        if self.hasher.covered.as_ref().is_some_and(|covered| !covered.contains(&id)) {
            return None;
        }
        self.hasher.seen.borrow_mut().insert(id);
        Some(inside)
    }
}
