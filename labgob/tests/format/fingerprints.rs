//! Type fingerprints: the differences that they must show, and types that must not stop their
//! computation.
//!
//! labgob computes a fingerprint by running a type's `Deserialize` on made-up values. So the hard
//! cases are enums, of which each run sees one variant, recursive types, and types that reject the
//! made-up values.

#![expect(dead_code, reason = "most types here are only walked over")]

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fmt;

use labgob::Fingerprint;
use serde::de::{Deserializer, Error as _, SeqAccess, Visitor};
use serde::{Deserialize, Serialize};

use crate::samples::samples;

/// Takes the declaration of a type `Root` that contains a `T` somewhere, and checks that its
/// fingerprint covers this `T`: it differs between `u32` and `u64`, but not between two modules
/// with the same `T`.
macro_rules! assert_notices_change {
    ($($item:item)*) => {{
        mod original { use super::*; type T = u32; $(#[derive(Deserialize)] $item)* }
        mod copy { use super::*; type T = u32; $(#[derive(Deserialize)] $item)* }
        mod changed { use super::*; type T = u64; $(#[derive(Deserialize)] $item)* }
        assert_eq!(Fingerprint::of::<original::Root>(), Fingerprint::of::<copy::Root>());
        assert_ne!(Fingerprint::of::<original::Root>(), Fingerprint::of::<changed::Root>());
    }};
}

/// Rejects the made-up number, which is 1.
#[derive(Deserialize)]
#[serde(try_from = "u16")]
pub struct Even;

impl TryFrom<u16> for Even {
    type Error = String;
    fn try_from(number: u16) -> Result<Even, String> {
        if number.is_multiple_of(2) { Ok(Even) } else { Err(format!("{number} is odd")) }
    }
}

/// Has a handwritten `Deserialize` that rejects every string but one, and reads its fields only by
/// position.
pub struct ByPosition(String, u64);

impl<'de> Deserialize<'de> for ByPosition {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<ByPosition, D::Error> {
        deserializer.deserialize_struct("ByPosition", &["text", "number"], ByPositionVisitor)
    }
}

struct ByPositionVisitor;

impl<'de> Visitor<'de> for ByPositionVisitor {
    type Value = ByPosition;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("two fields")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut fields: A) -> Result<ByPosition, A::Error> {
        let missing = || A::Error::custom("missing");
        let text: String = fields.next_element()?.ok_or_else(missing)?;
        if text != "the password" {
            return Err(A::Error::custom("wrong password"));
        }
        Ok(ByPosition(text, fields.next_element()?.ok_or_else(missing)?))
    }
}

#[test]
fn every_pair_of_sample_types_differs() {
    let samples = samples();
    for written in &samples {
        for reader in &samples {
            let result = reader.recode(&written.bytes, 1 << 20);
            if reader.name == written.name {
                assert_eq!(result.as_ref(), Ok(&written.bytes), "{}", written.name);
            } else {
                let is_refused = matches!(result, Err(labgob::Error::WrongType { offset: 0, .. }));
                assert!(is_refused, "{} as {}: {result:?}", written.name, reader.name);
            }
        }
    }
}

/// Declares a type in a scope of its own, and returns its fingerprint.
macro_rules! fingerprint {
    ($keyword:ident $name:ident $($body:tt)*) => {{
        #[derive(Deserialize)]
        $keyword $name $($body)*
        Fingerprint::of::<$name>()
    }};
}

#[test]
fn a_different_name_makes_a_different_type() {
    assert_ne!(fingerprint! { struct Point { x: u8 } }, fingerprint! { struct Point { y: u8 } });
    assert_ne!(fingerprint! { enum Choice { A, B } }, fingerprint! { enum Choice { A, C } });
    assert_ne!(fingerprint! { struct Metres(u8); }, fingerprint! { struct Feet(u8); });
    assert_ne!(fingerprint! { struct Start; }, fingerprint! { struct Stop; });
}

#[test]
fn a_named_type_differs_from_its_content() {
    assert_ne!(fingerprint! { struct Metres(u8); }, Fingerprint::of::<u8>());
    assert_ne!(fingerprint! { struct Start; }, Fingerprint::of::<()>());
}

#[test]
fn primitives_and_containers_all_differ() {
    let different = [
        Fingerprint::of::<u8>(),
        Fingerprint::of::<i8>(),
        Fingerprint::of::<bool>(),
        Fingerprint::of::<u16>(),
        Fingerprint::of::<f32>(),
        Fingerprint::of::<f64>(),
        Fingerprint::of::<char>(),
        Fingerprint::of::<String>(),
        Fingerprint::of::<serde_bytes::ByteBuf>(),
        Fingerprint::of::<()>(),
        Fingerprint::of::<Option<u8>>(),
        Fingerprint::of::<Option<Option<u8>>>(),
        Fingerprint::of::<Vec<u8>>(),
        Fingerprint::of::<Vec<Vec<u8>>>(),
        Fingerprint::of::<(u8,)>(),
        Fingerprint::of::<(u8, u8)>(),
        Fingerprint::of::<(u8, u16)>(),
        Fingerprint::of::<(u16, u8)>(),
        Fingerprint::of::<BTreeMap<u8, u8>>(),
        Fingerprint::of::<BTreeMap<u8, u16>>(),
        Fingerprint::of::<BTreeMap<u16, u8>>(),
        Fingerprint::of::<Result<u8, u8>>(),
        Fingerprint::of::<Result<u8, u16>>(),
        Fingerprint::of::<Result<u16, u8>>(),
        Fingerprint::of::<Result<Result<u8, u8>, u8>>(),
        Fingerprint::of::<Result<Result<u8, u16>, u8>>(),
        Fingerprint::of::<Result<u8, Result<u8, u8>>>(),
    ];
    let distinct: BTreeSet<Fingerprint> = different.into();
    assert_eq!(distinct.len(), different.len());
}

#[test]
fn types_that_serde_does_not_distinguish_are_equal() {
    assert_eq!(Fingerprint::of::<Vec<u8>>(), Fingerprint::of::<VecDeque<u8>>());
    assert_eq!(Fingerprint::of::<String>(), Fingerprint::of::<Box<str>>());
    assert_eq!(Fingerprint::of::<u64>(), Fingerprint::of::<usize>());
    assert_eq!(Fingerprint::of::<[u8; 2]>(), Fingerprint::of::<(u8, u8)>());
}

#[test]
fn every_field_and_every_variant_is_seen() {
    assert_notices_change! {
        pub struct Root { a: u8, b: Vec<Option<T>> }
    }
    assert_notices_change! {
        pub struct Root(u8, (u8, T));
    }
    assert_notices_change! {
        pub enum Root { A, B(u8), C { x: u8, y: T } }
    }
    assert_notices_change! {
        pub enum Root { A(u8, String), B(T), C }
    }
    assert_notices_change! {
        pub enum Inner { X, Y(u8), Z(T) }
        pub enum Root { A, B(Inner) }
    }
    assert_notices_change! {
        pub enum Inner { X, Y(u8), Z(T) }
        pub struct Root { many: Vec<(Inner, Inner)>, b: Inner }
    }
}

#[test]
fn recursion_ends_and_hides_nothing() {
    assert_notices_change! {
        pub struct Root { next: Option<Box<Root>>, x: T }
    }
    assert_notices_change! {
        pub struct Root { children: Vec<Root>, more: Vec<Root>, x: T }
    }
    // The variant that ends the recursion is the last one.
    assert_notices_change! {
        pub enum Root { Add(Box<Root>, Box<Root>), Neg(Box<Root>), Leaf(T) }
    }
    // The difference is behind the recursive fields.
    assert_notices_change! {
        pub enum Root { Add(Box<Root>, Box<Root>, T), Leaf }
    }
    // Two types, each inside the other.
    assert_notices_change! {
        pub enum Statement { If(Expression, Vec<Statement>), Empty(T) }
        pub enum Expression { Block(Box<Root>), Not(Box<Expression>), True }
        pub struct Root(Statement, Expression);
    }
}

/// serde calls both types `Pair`. They must not be confused.
#[test]
fn a_generic_type_inside_itself_is_not_recursion() {
    #[derive(Deserialize)]
    struct Pair<T> {
        first: T,
        second: T,
    }

    assert_ne!(Fingerprint::of::<Pair<u8>>(), Fingerprint::of::<Pair<u16>>());
    assert_ne!(Fingerprint::of::<Pair<Pair<u8>>>(), Fingerprint::of::<Pair<Pair<u16>>>());
    assert_ne!(Fingerprint::of::<Pair<Pair<u8>>>(), Fingerprint::of::<Pair<u8>>());
}

#[test]
fn types_that_refuse_made_up_values_do_not_hide_the_rest() {
    // The fields of a struct can be visited in another order.
    assert_notices_change! {
        pub struct Root { port: Even, x: T }
    }
    assert_notices_change! {
        pub struct Root { a: (Even, u8), x: T, b: Even }
    }

    // An option or a collection can be left empty.
    assert_notices_change! {
        pub struct Root(Option<Even>, T);
    }
    assert_notices_change! {
        pub struct Root(Vec<Even>, T);
    }
    assert_notices_change! {
        pub struct Root(BTreeMap<u8, Even>, T);
    }

    // An enum has other variants.
    assert_notices_change! {
        pub enum Root { A(Even), B { p: Even, x: T } }
    }
    assert_notices_change! {
        pub enum Inner { X(Even), Y(T) }
        pub enum Root { A(Inner), B }
    }

    // A struct whose own fields cannot be reordered still does not hide its neighbour.
    assert_notices_change! {
        pub struct Root { p: ByPosition, x: T }
    }
}

/// Twelve structs, each with two fields of the next one, have 4096 positions. Behind each is an
/// enum with four more in each variant. Visiting every position would take forever.
#[test]
fn wide_and_deep_types_take_no_time() {
    #[derive(Deserialize)]
    enum Wide {
        A(Box<(Wide, Wide, Wide, Wide)>),
        B(Box<(Wide, Wide, Wide, Wide)>),
        C(Box<(Wide, Wide, Wide, Wide)>),
        D(Box<(Wide, Wide, Wide, Wide)>),
        E(Box<(Wide, Wide, Wide, Wide)>),
        F(Box<(Wide, Wide, Wide, Wide)>),
        G(Box<(Wide, Wide, Wide, Wide)>),
        End,
    }
    #[derive(Deserialize)]
    struct Two<T> {
        a: T,
        b: T,
    }
    type Deep4<T> = Two<Two<Two<Two<T>>>>;
    type Deep = Deep4<Deep4<Deep4<Wide>>>;
    assert_ne!(Fingerprint::of::<Deep>(), Fingerprint::of::<Wide>());
}

/// No value of these types can be constructed, but they must have a fingerprint.
#[test]
fn impossible_types_have_a_fingerprint() {
    #[derive(Deserialize)]
    struct Endless {
        next: Box<Endless>,
        x: u8,
    }
    #[derive(Deserialize)]
    enum Empty {}
    #[derive(Deserialize)]
    enum Only {
        A(Even, Box<Only>),
        B(Box<Only>),
    }

    let distinct = BTreeSet::from([
        Fingerprint::of::<Endless>(),
        Fingerprint::of::<Empty>(),
        Fingerprint::of::<Only>(),
    ]);
    assert_eq!(distinct.len(), 3);
}

/// A `Deserialize` implementation that itself decodes a value must not find the cache locked.
#[test]
fn a_type_may_use_labgob_inside() {
    #[derive(Debug, PartialEq)]
    struct Nested(u64);
    impl Serialize for Nested {
        fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
            serializer.serialize_bytes(&labgob::encode(&self.0).unwrap())
        }
    }
    impl<'de> Deserialize<'de> for Nested {
        fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Nested, D::Error> {
            let bytes = serde_bytes::ByteBuf::deserialize(deserializer)?;
            labgob::decode(&bytes).map(Nested).map_err(serde::de::Error::custom)
        }
    }

    let bytes = labgob::encode(&Nested(5)).unwrap();
    assert_eq!(labgob::decode(&bytes), Ok(Nested(5)));
}
