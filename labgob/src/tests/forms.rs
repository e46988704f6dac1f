//! Random types with all kinds of serde attributes, with which `random_forms.rs` tests
//! `check_type`.
//!
//! Each generated type has four levels: three [`Layer`]s around a [`Leaf`]. Each level takes one of
//! about twenty *forms*, such as `Option<T>` or a struct with a skipped field. All forms use
//! serde's real derives; only the choice among them is made at run time.
//!
//! [`DrawnType::install`] makes that choice. If it draws the forms `List`, `Optional`, `Newtype`
//! and `Number`, then [`Root`] looks to serde exactly like `Vec<Option<Newtype<i64>>>`.

#![expect(clippy::disallowed_types, reason = "the check must not depend on a `HashMap`'s order")]

use std::cell::Cell;
use std::collections::{BTreeMap, HashMap};
use std::fmt::Debug;
use std::iter::zip;
use std::net::IpAddr;
use std::num::NonZeroU32;
use std::time::Duration;

use labgob_json::Json;
use rand::RngExt as _;
use rand::rngs::SmallRng;
use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_bytes::ByteBuf;
use serde_json::{Value, json};

use crate::schema::type_cache::forget_type;

/// The levels are numbered from the outside, starting at 0.
const LEAF_LEVEL: usize = 3;

/// Declares each of these types with the usual derives.
macro_rules! with_serde_derives {
    ($($item:item)*) => { $(#[derive(PartialEq, Debug, Serialize, Deserialize)] $item)* };
}

with_serde_derives! {
    // Keys that check their input. Like a `Uuid`, `Id` accepts one of the values that `check_type`
    // makes up. `Sku` accepts none.
    #[derive(Eq, PartialOrd, Ord)]
    pub struct Id(#[serde(deserialize_with = "sixteen_bytes")] ByteBuf);
    #[derive(Eq, PartialOrd, Ord)]
    pub struct Sku(#[serde(deserialize_with = "sku")] String);

    // Sound layers.
    pub struct Newtype<T>(T);
    #[serde(transparent)]
    pub struct Transparent<T> { inner: T }
    #[serde(rename_all(serialize = "UPPERCASE"), deny_unknown_fields)]
    pub struct Renamed<T> {
        #[serde(alias = "n")] number: u8,
        inner: T,
        #[serde(default)] last: bool,
    }
    pub struct Cached<T> { #[serde(skip)] cache: u8, inner: T }
    pub enum Choice<T> { #[serde(alias = "Nil")] None, One(T), Keyed(Id, T), Named { inner: T } }
    pub enum Tree<T> { Fork(Box<Tree<T>>, Box<Tree<T>>), Leaf(T) }

    // Flawed layers, whose `Serialize` and `Deserialize` disagree.
    pub struct Unwritten<T> { #[serde(default, skip_serializing)] secret: u8, inner: T }
    pub struct Unread<T> { inner: T, #[serde(skip_deserializing)] total: u8 }
    pub struct Sparse<T> {
        inner: T,
        #[serde(skip_serializing_if = "Option::is_none")] note: Option<u8>,
    }
    pub enum Shifted<T> { #[serde(skip)] #[expect(dead_code)] Draft, Paid(T), Refunded(T) }

    // Leaves that look suspicious, but are sound.
    pub enum Open { Known, #[serde(other)] Unknown }
    pub enum SkippedLast { Done, #[serde(skip)] #[expect(dead_code)] Draft }
    pub struct AsWider(#[serde(serialize_with = "as_wider")] u32);
    pub struct Document { #[serde(with = "labgob_json")] body: Value }

    // Leaves whose `Serialize` and `Deserialize` disagree.
    pub enum ShiftedToOther {
        #[serde(skip)] #[expect(dead_code)] Draft,
        Paid,
        #[serde(other)] Unknown,
    }
    pub struct Swapped {
        #[serde(skip_serializing)] secret: u8,
        #[serde(skip_deserializing)] total: u8,
    }
    pub struct AsText(#[serde(serialize_with = "as_text")] u8);
    pub struct AsSigned(#[serde(serialize_with = "as_signed")] u32);
    pub struct Nonzero { #[serde(default, skip_serializing_if = "is_zero")] count: u32 }

    // Leaves that need a self-describing format.
    #[serde(untagged)]
    pub enum Untagged { Number(u8) }
    #[serde(tag = "kind")]
    pub enum Tagged { Item { number: u8 } }
    #[serde(tag = "kind", content = "content")]
    pub enum Adjacent { Number(u8) }
    pub struct Flat { #[serde(flatten)] rest: BTreeMap<String, u8> }
}

fn sixteen_bytes<'de, D: Deserializer<'de>>(deserializer: D) -> Result<ByteBuf, D::Error> {
    let bytes = ByteBuf::deserialize(deserializer)?;
    if bytes.len() == 16 { Ok(bytes) } else { Err(D::Error::custom("no id")) }
}

fn sku<'de, D: Deserializer<'de>>(deserializer: D) -> Result<String, D::Error> {
    let text = String::deserialize(deserializer)?;
    if text == "SKU" { Ok(text) } else { Err(D::Error::custom("no SKU")) }
}

fn as_text<S: Serializer>(number: &u8, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_str(number)
}

fn as_signed<S: Serializer>(number: &u32, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_i64((*number).into())
}

fn as_wider<S: Serializer>(number: &u32, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_u64((*number).into())
}

fn is_zero(number: &u32) -> bool {
    *number == 0
}

thread_local! {
    /// The index of the form at each level of the current type. `Deserialize` takes no arguments,
    /// so it finds its form here.
    static SHAPE: Cell<[usize; LEAF_LEVEL + 1]> = const { Cell::new([0; LEAF_LEVEL + 1]) };
}

/// What `check_type` should find out about a form.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Kind {
    /// All its values survive a round trip.
    Sound,
    /// The form is sound, but it rejects all made-up values, which hides whatever follows it.
    Opaque,
    /// Some of its values do not survive a round trip.
    Flawed,
}

/// One level of the generated type.
pub(super) trait Level: Sized {
    /// The name and the kind of each form of this level, by number.
    const FORMS: &[(&str, Kind)];

    /// The name of the form that the current type has at this `level`.
    fn current_form(level: usize) -> &'static str {
        let (name, _) = Self::FORMS[SHAPE.get()[level]];
        name
    }

    /// Builds a random value without using `Deserialize`.
    fn make(rng: &mut SmallRng) -> Self;
}

/// Defines a [`Level`]: an enum with a variant for each form. serde sees only the content of the
/// variant that [`SHAPE`] selects.
///
/// The head names the enum and, after `at`, its level. A layer is generic over that level and over
/// the type inside it, whereas the leaf has no parameters.
///
/// Each line has the pattern `Kind Name(Type) = a random value;`. The expression may use the
/// generator `$rng`, and `$n`, which is a random number below 4.
macro_rules! forms {
    ($name:ident$(<$level:ident, $inner:ident>)? at $at:expr, |$rng:ident, $n:ident| {
        $($kind:ident $form:ident($type:ty) = $make:expr;)*
    }) => {
        // `untagged` makes the enum write only its content.
        #[derive(PartialEq, Debug, Serialize)]
        #[serde(untagged)]
        pub(super) enum $name$(<const $level: usize, $inner>)? { $($form($type)),* }

        impl$(<const $level: usize, $inner: Level>)? Level for $name$(<$level, $inner>)? {
            const FORMS: &[(&str, Kind)] = &[$((stringify!($form), Kind::$kind)),*];

            fn make($rng: &mut SmallRng) -> Self {
                let $n: u8 = $rng.random_range(0..4);
                match Self::current_form($at) {
                    $(stringify!($form) => Self::$form($make),)*
                    _ => unreachable!(),
                }
            }
        }

        // Reading goes straight to the current form's type, so the enum is invisible here too.
        impl<'de $(, const $level: usize, $inner: Level + Deserialize<'de>)?> Deserialize<'de>
            for $name$(<$level, $inner>)?
        {
            fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
                match Self::current_form($at) {
                    $(stringify!($form) => <$type>::deserialize(deserializer).map(Self::$form),)*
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
    Flawed Shifted(Shifted<T>) = match n % 2 {
        0 => Shifted::Paid(T::make(rng)),
        _ => Shifted::Refunded(T::make(rng)),
    };
});

forms!(Leaf at LEAF_LEVEL, |rng, n| {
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

/// The generated type.
pub(super) type Root = Layer<0, Layer<1, Layer<2, Leaf>>>;

/// The forms of the type that [`Root`] currently stands for, outermost first.
pub(super) struct DrawnType {
    pub(super) names: Vec<&'static str>,
    kinds: Vec<Kind>,
}

impl DrawnType {
    /// Draws a form for each level, and makes the result the definition of [`Root`].
    pub(super) fn install(rng: &mut SmallRng) -> DrawnType {
        // `Root` is the outermost layer, and all layers have the same forms.
        let layer_forms = Root::FORMS;
        let levels = [layer_forms, layer_forms, layer_forms, Leaf::FORMS];
        let shape = levels.map(|forms| rng.random_range(0..forms.len()));
        SHAPE.set(shape);
        forget_type::<Root>();

        let (names, kinds) = zip(levels, shape).map(|(forms, index)| forms[index]).unzip();
        DrawnType { names, kinds }
    }

    pub(super) fn has(&self, kind: Kind) -> bool {
        self.kinds.contains(&kind)
    }

    /// Whether its flaw changes a value only on the first round trip. That is indistinguishable
    /// from a type that normalises its input.
    pub(super) fn looks_like_normalisation(&self) -> bool {
        let uses = |name| self.names.contains(&name);
        let flaws_cancel_out = uses("Unwritten") && uses("Unread");
        uses("Swapped") || uses("ShiftedToOther") || flaws_cancel_out
    }
}
