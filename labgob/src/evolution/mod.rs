//! Older definitions of a type, whose values can still be read and written.
//!
//! A type *grows* when variants are appended to an enum or fields to a struct. Values encoded
//! before that carry the fingerprint of the older definition, and a hash cannot be inverted, so the
//! decoder guesses. It fingerprints the type as if some structs or enums had only their first few
//! fields or variants ([`Older`]), and compares the result with the value's fingerprint. The
//! guesses come from a [`Description`] stored with the data, or from a [`search`].
//!
//! The labs need nothing in this module.

mod description;
mod search;
mod shallow;

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::bytes::{Source, length_prefix};
use crate::decoder::Decoder;
use crate::deserialize::Reader;
use crate::error::{Cause, Stop};
use crate::fingerprint::{self, Fingerprint, SpecialCase, TypeInfo};
use crate::round_trip::{Recode, recode};
use crate::trace::witness;
use crate::{Error, NO_LIMIT, encode_with_limit};
pub use description::{Change, Description};
pub(crate) use search::Search;
#[cfg(test)]
pub(crate) use search::forget_descriptions;
pub(crate) use shallow::ReadingLog;
use shallow::Shallow;
pub use shallow::is_ambiguous;

/// A struct, an enum, or a variant with named fields, as serde describes it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct Definition {
    /// The name of the struct or enum.
    pub(crate) name: &'static str,
    /// Set if this describes the fields of one variant of the enum.
    pub(crate) variant: Option<&'static str>,
    /// The names of the fields, or of the variants of an enum.
    pub(crate) parts: &'static [&'static str],
    pub(crate) is_enum: bool,
}

/// An earlier version of a type. It lists the structs and enums that had fewer fields or variants
/// than they have now, and how many each had. The default is the current version.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Older {
    grown: Vec<(Definition, usize)>,
    /// The number of aliases in each definition that has any. serde lists them among the parts.
    aliases: Vec<(Definition, usize)>,
    /// Whether a field that was added since this version has no default. Values of this version
    /// then cannot be read, but recognising them lets the error name the field.
    lacks_default: bool,
    /// Whether each value begins with a hash of its own structure (a [`witness`]), because the
    /// fingerprint does not cover the whole type.
    pub(crate) has_witness: bool,
    /// Set if the values carry the less complete fingerprint that releases up to 0.1.4 computed for
    /// this version. The module [`shallow`] reads such values.
    shallow: Option<Arc<Shallow>>,
}

impl Older {
    /// Returns a copy in which `definition` has only its first `parts` parts.
    pub(crate) fn with(mut self, definition: Definition, parts: usize) -> Older {
        self.grown.retain(|(of, _)| *of != definition);
        if parts < definition.parts.len() {
            self.grown.push((definition, parts));
        }
        self
    }

    /// Converts a number of names to a number of fields or variants. The two differ because serde
    /// lists aliases among the names. All aliases belong to the older definition, since a type
    /// cannot gain any as it grows.
    pub(crate) fn without_aliases(&self, definition: Definition, names: usize) -> usize {
        match self.aliases.iter().find(|(of, _)| *of == definition) {
            Some((_, aliases)) if names < definition.parts.len() => names.saturating_sub(*aliases),
            _ => names,
        }
    }

    /// Returns how many fields or variants `definition` had in this version, including aliases.
    pub(crate) fn kept(&self, definition: Definition) -> usize {
        let grown = self.grown.iter().find(|(of, _)| *of == definition);
        grown.map_or(definition.parts.len(), |(_, parts)| *parts)
    }

    /// Reads a body that was encoded with the older definition. Also returns the position at which
    /// the value ends, or at which the error was found.
    pub(crate) fn read(
        &self,
        known: &TypeInfo,
        mut body: Source<'_>,
        limit: usize,
        read: &mut Read<'_>,
    ) -> (Result<(), Stop>, usize) {
        if let Some(shallow) = &self.shallow {
            return self.read_shallow(shallow, &body, limit, read);
        }
        let older = if self.has_witness {
            witness::check(known.walk, self, &mut body, limit)
        } else {
            Ok(self.clone())
        };
        match older {
            Ok(older) => OlderState::new(older).read(body, limit, read),
            Err(stop) => (Err(stop), body.position()),
        }
    }

    /// Converts `body`, which is encoded with the current version of the type, to this version by
    /// removing the fields that were added since. Returns the shorter body and the removed fields.
    fn shorten(
        &self,
        known: &TypeInfo,
        read: &mut Read<'_>,
        body: &[u8],
    ) -> Result<(Vec<u8>, Removed), Stop> {
        let mut source = Source::new(body, 0);
        if known.special_case == Some(SpecialCase::HiddenParts) {
            witness::take(&mut source)?;
        }
        let body = &body[source.position()..];
        let mut past = OlderState { cuts: Some(Vec::new()), ..OlderState::new(self.clone()) };
        let mut reader = Reader::new(Source::new(body, 0), NO_LIMIT);
        reader.past = Some(&mut past);
        read(&mut reader)?;
        if let Some((_, new)) = past.new_variants.into_iter().next() {
            return Err(new.into());
        }
        let (mut shorter, mut from) = (Vec::with_capacity(body.len()), 0);
        let mut removed = Removed::new();
        for (field, cut) in past.cuts.into_iter().flatten() {
            shorter.extend_from_slice(&body[from..cut.start]);
            from = cut.end;
            removed.insert((field, body[cut].to_vec()));
        }
        shorter.extend_from_slice(&body[from..]);
        if self.has_witness {
            let witness = witness::of(known.walk, self, &shorter);
            shorter.splice(0..0, witness);
        }
        Ok((shorter, removed))
    }
}

/// Identifies a field by its struct and by the number of fields after it.
type Field = (Definition, usize);

/// The fields that were removed to convert a value to an older definition, each with the distinct
/// encoded values that it had.
type Removed = BTreeSet<(Field, Vec<u8>)>;

/// Reads a value of one type. This module takes such a function instead of a type parameter, so
/// that it is compiled once, and not for every type of every program.
pub(crate) type Read<'a> = dyn FnMut(&mut Reader<'_>) -> Result<(), Stop> + 'a;

/// A [`Read`] that drops the value.
fn discard<T: DeserializeOwned>(reader: &mut Reader<'_>) -> Result<(), Stop> {
    T::deserialize(reader).map(drop)
}

/// The decoder's extra state while it reads a value with an older definition.
pub(crate) struct OlderState {
    older: Older,
    /// Set while a value is being converted from the current version of its type to the older one.
    /// Lists the byte ranges of the fields to remove, in order.
    cuts: Option<Vec<(Field, Range<usize>)>>,
    /// The structs that are being read, outermost first.
    pub(crate) open: Vec<Definition>,
    /// During a conversion to the older version, the variants in the value that this version lacks,
    /// each with the position after its index. Variants inside a removed field are not listed.
    new_variants: Vec<(usize, Cause)>,
    /// Fingerprints from release 0.1.4 or earlier leave out some structs. During a trial decoding
    /// of such a value, this log records what is learned about those structs.
    pub(crate) reading_log: Option<ReadingLog>,
}

impl OlderState {
    fn new(older: Older) -> OlderState {
        OlderState {
            older,
            cuts: None,
            open: Vec::new(),
            new_variants: Vec::new(),
            reading_log: None,
        }
    }

    /// Reads a value. Also returns the position at which it ends, or at which the error was found.
    fn read(
        &mut self,
        value: Source<'_>,
        limit: usize,
        read: &mut Read<'_>,
    ) -> (Result<(), Stop>, usize) {
        let mut reader = Reader::new(value, limit);
        reader.past = Some(self);
        (read(&mut reader), reader.position())
    }

    /// Returns how many fields or variants the older definition has, and how many newer ones follow
    /// them in the input. The second number is 0 unless a value is being converted.
    pub(crate) fn parts(&self, definition: Definition) -> (usize, usize) {
        let kept = self.older.kept(definition);
        let new = if self.cuts.is_some() { definition.parts.len() - kept } else { 0 };
        (self.older.without_aliases(definition, kept), new)
    }

    /// Checks that the older definition of the enum `of` has variant `number`. `at` is the position
    /// in the input just after the variant's index.
    pub(crate) fn check_variant(
        &mut self,
        of: Definition,
        number: usize,
        at: usize,
    ) -> Result<(), Stop> {
        let Some(variant) = of.parts.get(number).filter(|_| number >= self.parts(of).0) else {
            return Ok(());
        };
        let new = Cause::New { of: of.name, variant };
        if self.cuts.is_none() {
            return Err(new.into());
        }
        // Not an error yet, because the variant may be inside a field that will be removed.
        self.new_variants.push((at, new));
        Ok(())
    }

    /// Records the position of a field that the older definition of the current struct lacks.
    /// `following` fields come after it.
    pub(crate) fn cut(&mut self, following: usize, part: Range<usize>) {
        if let (Some(cuts), Some(of)) = (&mut self.cuts, self.open.last()) {
            while cuts.pop_if(|(_, inner)| inner.start >= part.start).is_some() {}
            while self.new_variants.pop_if(|(at, _)| *at > part.start).is_some() {}
            cuts.push(((*of, following), part));
        }
    }
}

/// What [`encode_as`] does with a new field whose value is not its default.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum NewFields {
    /// Omits the field, so its value is lost.
    Drop,
    /// Returns [`Error::New`].
    Refuse,
}

/// Like [`encode_with_limit`], but writes an older definition of the type, for readers that run an
/// older build. `definition` is the fingerprint of that definition, or of the current one.
///
/// ```
/// use labgob::NewFields;
/// use serde::{Deserialize, Serialize};
///
/// #[derive(Serialize, Deserialize)]
/// enum Request { Get, Put(u64) }
///
/// # let first = { #[derive(Serialize, Deserialize)] enum Request { Get } labgob::encode(&Request::Get)? };
/// // `first` was encoded when a request was always `Get`.
/// let definition = labgob::Fingerprint::of_value(&first).unwrap();
/// let encode = |request| {
///     labgob::encode_as(&request, definition, NewFields::Refuse, labgob::LIMIT)
/// };
/// assert_eq!(encode(Request::Get)?, first);
/// assert!(matches!(encode(Request::Put(1)), Err(labgob::Error::New { .. })));
/// # Ok::<(), labgob::Error>(())
/// ```
///
/// # Errors
/// [`Error::New`] if the value uses a variant that the older definition lacks, or a new field that
/// `NewFields::Refuse` protects. [`Error::WrongType`] if `definition` does not belong to this type.
/// [`Error::Refused`] if the type's own `Deserialize` rejects the value. Otherwise the same as for
/// [`encode_with_limit`].
pub fn encode_as<T: Serialize + DeserializeOwned + 'static>(
    value: &T,
    definition: Fingerprint,
    new_fields: NewFields,
    limit: usize,
) -> Result<Vec<u8>, Error> {
    let recode = (new_fields == NewFields::Refuse).then_some(recode::<T> as Recode);
    let encoded = encode_with_limit(value, limit);
    fingerprint::known::<T>().convert(encoded, definition, limit, &mut discard::<T>, recode)
}

impl TypeInfo {
    /// The rest of [`encode_as`]. If `recode` is given, the new fields must have their defaults.
    fn convert(
        &self,
        encoded: Result<Vec<u8>, Error>,
        definition: Fingerprint,
        limit: usize,
        read: &mut Read<'_>,
        recode: Option<Recode>,
    ) -> Result<Vec<u8>, Error> {
        let bytes = encoded?;
        if definition == self.fingerprint {
            return Ok(bytes);
        }
        let (older, removed) = self.shorten(read, &bytes, definition)?;
        if let Some(recode) = recode.filter(|_| !removed.is_empty()) {
            // Decode it with the full fingerprint, because one from release 0.1.4 or earlier may
            // leave out some structs, and so allow several readings.
            let (in_full, _) = self.shorten(read, &bytes, self.in_full(definition))?;
            let with_defaults = recode(in_full, limit)?;
            // Only the removed fields are compared: a `HashMap` elsewhere may have changed its
            // order.
            if self.shorten(read, &with_defaults, definition)?.1 != removed {
                let name = self.name.clone();
                return Err(Error::New { name, part: "the value of a field".to_owned() });
            }
        }
        Ok(older)
    }

    /// See [`Description::in_full`].
    fn in_full(&self, definition: Fingerprint) -> Fingerprint {
        let full = self.older(definition).and_then(|older| Some(older.shallow.as_ref()?.full));
        full.unwrap_or(definition)
    }

    /// Converts an encoded value from the current version of its type to the older one with the
    /// fingerprint `to`. Also returns the parts that were left out.
    fn shorten(
        &self,
        read: &mut Read<'_>,
        value: &[u8],
        to: Fingerprint,
    ) -> Result<(Vec<u8>, Removed), Error> {
        let Some(older) = self.older(to) else {
            let (expected, name) = (self.fingerprint, self.name.clone());
            return Err(Error::WrongType { offset: 0, expected, found: to, name });
        };
        let body = Decoder::with_limit(value, NO_LIMIT).frame(Fingerprint::BYTES)?.0;
        let error = |stop: Stop| match stop.into_cause() {
            Cause::New { of, variant } => {
                Error::New { name: of.to_owned(), part: format!("`{variant}`") }
            }
            cause => {
                let what = format!("its Deserialize rejects it: {}", Stop::from(cause));
                Error::Refused { what }
            }
        };
        let shortened = self.stack.run(|| older.shorten(self, read, &value[body..]));
        let (body, removed) = shortened.map_err(error)?;
        let mut shorter = to.to_bytes().to_vec();
        let (length, width) = length_prefix(body.len());
        shorter.extend_from_slice(&length[..width]);
        shorter.extend_from_slice(&body);
        Ok((shorter, removed))
    }
}
