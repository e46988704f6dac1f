//! A property test over serde's attributes: either `check_type` rejects a type, or all its values
//! round-trip.
//!
//! Each generated type nests three of the [`Layer`]s around one of the [`Leaf`]s. All of them use
//! serde's real derives; only the choice among them is made at run time.
//! `LABGOB_TYPES=10000 cargo test -p labgob --lib random_forms` tries more types than usual.

#![expect(clippy::disallowed_types, reason = "the check must not depend on a `HashMap`'s order")]

use std::cell::Cell;
use std::collections::{BTreeMap, HashMap};
use std::fmt::Debug;
use std::net::IpAddr;
use std::num::NonZeroU32;
use std::time::Duration;

use labgob_json::Json;
use rand::rngs::SmallRng;
use rand::{RngExt as _, SeedableRng as _};
use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_bytes::ByteBuf;
use serde_json::{Value, json};

use crate::type_info::forget_type;
use crate::{Coverage, NO_LIMIT, RoundTrip as _, check_type, decode, encode};

macro_rules! derived {
    ($($item:item)*) => { $(#[derive(PartialEq, Debug, Serialize, Deserialize)] $item)* };
}

derived! {
    // Like a `Uuid`, it accepts one of the made-up values. `Sku` accepts none.
    #[derive(Eq, PartialOrd, Ord)]
    struct Id(#[serde(deserialize_with = "sixteen_bytes")] ByteBuf);
    #[derive(Eq, PartialOrd, Ord)]
    struct Sku(#[serde(deserialize_with = "sku")] String);

    struct Newtype<T>(T);
    #[serde(transparent)]
    struct Transparent<T> { inner: T }
    #[serde(rename_all(serialize = "UPPERCASE"), deny_unknown_fields)]
    struct Renamed<T> { #[serde(alias = "n")] number: u8, inner: T, #[serde(default)] last: bool }
    struct Cached<T> { #[serde(skip)] cache: u8, inner: T }
    enum Choice<T> { #[serde(alias = "Nil")] None, One(T), Keyed(Id, T), Named { inner: T } }
    enum Tree<T> { Fork(Box<Tree<T>>, Box<Tree<T>>), Leaf(T) }
    struct Unwritten<T> { #[serde(default, skip_serializing)] secret: u8, inner: T }
    struct Unread<T> { inner: T, #[serde(skip_deserializing)] total: u8 }
    struct Sparse<T> {
        inner: T,
        #[serde(skip_serializing_if = "Option::is_none")] note: Option<u8>,
    }
    enum Shifted<T> { #[serde(skip)] #[expect(dead_code)] Draft, Paid(T), Refunded(T) }

    enum Open { Known, #[serde(other)] Unknown }
    enum SkippedLast { Done, #[serde(skip)] #[expect(dead_code)] Draft }
    enum ShiftedToOther { #[serde(skip)] #[expect(dead_code)] Draft, Paid, #[serde(other)] Unknown }
    struct Swapped { #[serde(skip_serializing)] secret: u8, #[serde(skip_deserializing)] total: u8 }
    struct AsText(#[serde(serialize_with = "as_text")] u8);
    struct AsSigned(#[serde(serialize_with = "as_signed")] u32);
    struct AsWider(#[serde(serialize_with = "as_wider")] u32);
    struct Nonzero { #[serde(default, skip_serializing_if = "is_zero")] count: u32 }
    #[serde(untagged)]
    enum Untagged { Number(u8) }
    #[serde(tag = "kind")]
    enum Tagged { Item { number: u8 } }
    #[serde(tag = "kind", content = "content")]
    enum Adjacent { Number(u8) }
    struct Flat { #[serde(flatten)] rest: BTreeMap<String, u8> }
    struct Document { #[serde(with = "labgob_json")] body: Value }
}

fn sixteen_bytes<'de, D: Deserializer<'de>>(from: D) -> Result<ByteBuf, D::Error> {
    Some(ByteBuf::deserialize(from)?).filter(|it| it.len() == 16).ok_or(D::Error::custom("no id"))
}

fn sku<'de, D: Deserializer<'de>>(from: D) -> Result<String, D::Error> {
    Some(String::deserialize(from)?).filter(|it| it == "SKU").ok_or(D::Error::custom("no SKU"))
}

fn as_text<S: Serializer>(number: &u8, to: S) -> Result<S::Ok, S::Error> {
    to.collect_str(number)
}

fn as_signed<S: Serializer>(number: &u32, to: S) -> Result<S::Ok, S::Error> {
    to.serialize_i64((*number).into())
}

fn as_wider<S: Serializer>(number: &u32, to: S) -> Result<S::Ok, S::Error> {
    to.serialize_u64((*number).into())
}

fn is_zero(number: &u32) -> bool {
    *number == 0
}

thread_local! {
    /// The form of each level of the current type, outermost first.
    static SHAPE: Cell<[usize; 4]> = const { Cell::new([0; 4]) };
}

#[derive(Clone, Copy, PartialEq)]
enum Kind {
    Sound,
    /// The form is sound, but it rejects all made-up values, which hides whatever follows it.
    Opaque,
    Flawed,
}

trait Form: Sized {
    /// The name and the kind of each form of this level, by number.
    const KINDS: &[(&str, Kind)];

    /// Builds a random value without using `Deserialize`.
    fn make(rng: &mut SmallRng) -> Self;
}

/// Defines a type that behaves as one of its variants, according to [`SHAPE`]. `$n` is a random
/// number below 4.
macro_rules! forms {
    ($name:ident$(<$level:ident, $inner:ident>)? at $at:expr, |$rng:ident, $n:ident| {
        $($kind:ident $form:ident($type:ty) = $make:expr;)*
    }) => {
        #[derive(PartialEq, Debug, Serialize)]
        #[serde(untagged)]
        enum $name$(<const $level: usize, $inner>)? { $($form($type)),* }

        impl$(<const $level: usize, $inner: Form>)? Form for $name$(<$level, $inner>)? {
            const KINDS: &[(&str, Kind)] = &[$((stringify!($form), Kind::$kind)),*];

            fn make($rng: &mut SmallRng) -> Self {
                let $n: u8 = $rng.random_range(0..4);
                match Self::KINDS[SHAPE.get()[$at]].0 {
                    $(stringify!($form) => Self::$form($make),)*
                    _ => unreachable!(),
                }
            }
        }

        impl<'de $(, const $level: usize, $inner: Form + Deserialize<'de>)?> Deserialize<'de>
            for $name$(<$level, $inner>)?
        {
            fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
                match Self::KINDS[SHAPE.get()[$at]].0 {
                    $(stringify!($form) => Deserialize::deserialize(from).map(Self::$form),)*
                    _ => unreachable!(),
                }
            }
        }
    };
}

fn id(number: u8) -> Id {
    Id(ByteBuf::from([number; 16]))
}

forms!(Layer<LEVEL, T> at LEVEL, |rng, n| {
    Sound Optional(Option<T>) = (n > 0).then(|| T::make(rng));
    Sound List(Vec<T>) = (0..n).map(|_| T::make(rng)).collect();
    Sound Hashed(HashMap<u8, T>) = (0..n).map(|key| (key, T::make(rng))).collect();
    Sound ById(BTreeMap<Id, T>) = (0..n).map(|key| (id(key), T::make(rng))).collect();
    Sound AfterId((Id, T)) = (id(n), T::make(rng));
    Sound Newtype(Newtype<T>) = Newtype(T::make(rng));
    Sound Transparent(Transparent<T>) = Transparent { inner: T::make(rng) };
    Sound Renamed(Renamed<T>) = Renamed { number: n, inner: T::make(rng), last: n > 1 };
    Sound Cached(Cached<T>) = Cached { cache: 0, inner: T::make(rng) };
    Sound Choice(Choice<T>) = match n {
        0 => Choice::None,
        1 => Choice::One(T::make(rng)),
        2 => Choice::Keyed(id(n), T::make(rng)),
        _ => Choice::Named { inner: T::make(rng) },
    };
    Sound Tree(Tree<T>) = {
        let mut leaf = || Tree::Leaf(T::make(rng));
        if n > 0 { leaf() } else { Tree::Fork(Box::new(leaf()), Box::new(leaf())) }
    };
    Opaque BySku(BTreeMap<Sku, T>) = BTreeMap::from([(Sku("SKU".into()), T::make(rng))]);
    Opaque AfterSku((Sku, T)) = (Sku("SKU".into()), T::make(rng));
    Flawed Unwritten(Unwritten<T>) = Unwritten { secret: n, inner: T::make(rng) };
    Flawed Unread(Unread<T>) = Unread { inner: T::make(rng), total: n };
    Flawed Sparse(Sparse<T>) = Sparse { inner: T::make(rng), note: n.checked_sub(1) };
    Flawed Shifted(Shifted<T>) = [Shifted::Paid, Shifted::Refunded][n as usize % 2](T::make(rng));
});

forms!(Leaf at 3, |rng, n| {
    Sound Unit(()) = ();
    Sound Number(i64) = rng.random();
    Sound Text(String) = "x".repeat(n.into());
    Sound Positive(NonZeroU32) = NonZeroU32::MAX;
    Sound Time(Duration) = Duration::from_nanos(rng.random());
    Sound Address(IpAddr) = [n; 4].into();
    Sound Open(Open) = if n > 1 { Open::Known } else { Open::Unknown };
    Sound SkippedLast(SkippedLast) = SkippedLast::Done;
    Sound AsWider(AsWider) = AsWider(rng.random());
    Sound Document(Document) = Document { body: json!({"price": rng.random::<f64>()}) };
    Opaque InJson(Json<Tagged>) = Json(Tagged::Item { number: n });
    Flawed Value(Value) = json!([n]);
    Flawed Untagged(Untagged) = Untagged::Number(n);
    Flawed Tagged(Tagged) = Tagged::Item { number: n };
    Flawed Adjacent(Adjacent) = Adjacent::Number(n);
    Flawed Flat(Flat) = Flat { rest: BTreeMap::from([("n".into(), n)]) };
    Flawed ShiftedToOther(ShiftedToOther) = ShiftedToOther::Paid;
    Flawed Swapped(Swapped) = Swapped { secret: n, total: 7 };
    Flawed AsText(AsText) = AsText(n);
    Flawed AsSigned(AsSigned) = AsSigned(n.into());
    Flawed Nonzero(Nonzero) = Nonzero { count: n.into() };
});

type Root = Layer<0, Layer<1, Layer<2, Leaf>>>;

/// Tests one type. Returns whether it was accepted.
fn try_type(seed: u64) -> bool {
    let mut rng = SmallRng::seed_from_u64(seed);
    let levels = [Root::KINDS, Root::KINDS, Root::KINDS, Leaf::KINDS];
    let shape = levels.map(|forms| rng.random_range(0..forms.len()));
    SHAPE.set(shape);
    forget_type::<Root>();
    let (names, kinds): (Vec<&str>, Vec<Kind>) = (0..4).map(|at| levels[at][shape[at]]).unzip();
    let verdict = check_type::<Root>();
    let context = format!("seed {seed}: {names:?}: {verdict:?}");

    let (is_flawed, is_opaque) = (kinds.contains(&Kind::Flawed), kinds.contains(&Kind::Opaque));
    match verdict {
        Err(_) => assert!(is_flawed, "a sound type is refused: {context}"),
        Ok(Coverage::Complete) => assert!(!is_flawed, "a flaw is missed: {context}"),
        Ok(Coverage::Partial) => assert!(is_opaque, "the check gives up: {context}"),
    }
    for _ in 0..if verdict.is_ok() { 4 } else { 0 } {
        let value = Root::make(&mut rng);
        let is_exact = encode(&value).and_then(|bytes| decode(&bytes)).as_ref() == Ok(&value);
        let passes = value.check_value(NO_LIMIT).is_ok();
        assert!(is_flawed || is_exact && passes, "{value:?} is not stored: {context}");
        // Behind an opaque part, a flaw shows only in real values. A flaw whose value stabilises
        // after one round trip is indistinguishable from a type that normalises its input.
        let settles = ["Swapped", "ShiftedToOther"].contains(&names[3])
            || names.contains(&"Unwritten") && names.contains(&"Unread");
        assert!(is_exact || !passes || settles, "{value:?} is damaged unnoticed: {context}");
    }
    verdict.is_ok()
}

#[test]
fn a_type_is_refused_or_all_its_values_round_trip() {
    let types = std::env::var("LABGOB_TYPES").map_or(500, |types| types.parse().unwrap());
    let accepted = (0..types).filter(|seed| try_type(*seed)).count() as u64;
    assert!((types / 10..types * 9 / 10).contains(&accepted), "{accepted} of {types} are accepted");
}
