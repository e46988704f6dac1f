//! Values that were encoded with an older definition of their type.
//!
//! A type may *grow*: variants, or fields with defaults, may be appended to it. A later build must
//! then read the old values, and write them with `encode_as`. Any other change must be refused.
//!
//! Fingerprints ignore modules, so each module here stands for one build of a program. `first`,
//! `second` and `third` are releases of one service, and some tests have an `old` build of their
//! own.

#![allow(dead_code, reason = "some types are only described")]

use std::collections::BTreeMap;

use labgob::{Description, Error, Fingerprint, NewFields, decode, encode, encode_as};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::frames::FINGERPRINT_BYTES;

/// A service in its first release.
mod first {
    use super::*;

    #[derive(PartialEq, Debug, Serialize, Deserialize)]
    pub enum Request {
        Add { name: String, amount: u64 },
        Read(String),
    }

    #[derive(PartialEq, Debug, Serialize, Deserialize)]
    pub struct Operation<R> {
        pub id: u64,
        pub request: R,
    }

    #[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
    pub struct Count {
        pub amount: u64,
    }

    #[derive(PartialEq, Debug, Serialize, Deserialize)]
    pub struct State {
        pub counts: BTreeMap<String, Count>,
    }

    pub fn state() -> State {
        let counts = (0..3).map(|n| (n.to_string(), Count { amount: n })).collect();
        State { counts }
    }
}

/// The second release adds a variant, a field of a variant, and fields at the top and in a map.
mod second {
    use super::*;
    pub use first::Operation;

    #[derive(PartialEq, Debug, Serialize, Deserialize)]
    pub enum Request {
        Add {
            name: String,
            amount: u64,
            #[serde(default)]
            urgent: bool,
        },
        Read(String),
        Take(String, u64),
    }

    #[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
    pub struct Count {
        pub amount: u64,
        #[serde(default = "one")]
        pub changes: u64,
    }

    fn one() -> u64 {
        1
    }

    #[derive(PartialEq, Debug, Serialize, Deserialize)]
    pub struct State {
        pub counts: BTreeMap<String, Count>,
        #[serde(default)]
        pub taken: Vec<Request>,
    }
}

/// The third release adds one more variant, and one more field everywhere.
mod third {
    use super::*;
    pub use first::Operation;

    #[derive(PartialEq, Debug, Serialize, Deserialize)]
    pub enum Request {
        Add {
            name: String,
            amount: u64,
            #[serde(default)]
            urgent: bool,
            #[serde(default)]
            by: Option<String>,
        },
        Read(String),
        Take(String, u64),
        Reset,
    }

    #[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
    pub struct Count {
        pub amount: u64,
        #[serde(default)]
        pub changes: u64,
        #[serde(default)]
        pub note: Option<Box<Count>>,
    }

    #[derive(PartialEq, Debug, Serialize, Deserialize)]
    pub struct State {
        pub counts: BTreeMap<String, Count>,
        #[serde(default)]
        pub taken: Vec<Request>,
        #[serde(default)]
        pub resets: u64,
    }
}

/// Encodes `value` for the build that has written `old_bytes`.
fn encode_like<T: Serialize + DeserializeOwned + 'static>(
    value: &T,
    old_bytes: &[u8],
    new_fields: NewFields,
) -> Result<Vec<u8>, Error> {
    encode_as(value, Fingerprint::of_value(old_bytes).unwrap(), new_fields, labgob::LIMIT)
}

/// The description of `T`, as a later build reads it from disk.
fn stored_description<T: DeserializeOwned + 'static>() -> Description {
    decode(&encode(&Description::of::<T>()).unwrap()).unwrap()
}

#[test]
fn a_request_with_new_variants_reads_old_entries() {
    let old = first::Operation { id: 7, request: first::Request::Read("x".into()) };
    let bytes = encode(&old).unwrap();
    let read: second::Operation<second::Request> = decode(&bytes).unwrap();
    assert_eq!(read, second::Operation { id: 7, request: second::Request::Read("x".into()) });
    let read: third::Operation<third::Request> = decode(&bytes).unwrap();
    assert_eq!(read, third::Operation { id: 7, request: third::Request::Read("x".into()) });
}

#[test]
fn a_variant_with_new_fields_reads_old_entries() {
    let old = first::Request::Add { name: "x".into(), amount: 5 };
    let read: third::Request = decode(&encode(&old).unwrap()).unwrap();
    let new = third::Request::Add { name: "x".into(), amount: 5, urgent: false, by: None };
    assert_eq!(read, new);

    let old = second::Request::Add { name: "x".into(), amount: 5, urgent: true };
    let read: third::Request = decode(&encode(&old).unwrap()).unwrap();
    let new = third::Request::Add { name: "x".into(), amount: 5, urgent: true, by: None };
    assert_eq!(read, new);
}

#[test]
fn a_state_with_new_fields_at_the_top_and_in_a_map_reads_old_snapshots() {
    let bytes = encode(&first::state()).unwrap();
    let read: second::State = decode(&bytes).unwrap();
    let counts: Vec<_> = read.counts.into_values().collect();
    let expected: Vec<_> = (0..3).map(|amount| second::Count { amount, changes: 1 }).collect();
    assert_eq!(counts, expected);
    assert!(read.taken.is_empty());

    let read: third::State = decode(&bytes).unwrap();
    assert_eq!(read.counts.len(), 3);
    assert!(read.taken.is_empty());
    assert_eq!(read.resets, 0);
}

#[test]
fn fields_that_the_previous_release_added_keep_their_values() {
    let counts = BTreeMap::from([("x".into(), second::Count { amount: 4, changes: 2 })]);
    let taken = vec![second::Request::Take("x".into(), 1)];
    let read: third::State = decode(&encode(&second::State { counts, taken }).unwrap()).unwrap();
    assert_eq!(read.counts["x"], third::Count { amount: 4, changes: 2, note: None });
    assert_eq!(read.taken, [third::Request::Take("x".into(), 1)]);
}

#[test]
fn an_older_definition_does_not_read_newer_values() {
    let bytes = encode(&second::Request::Read("x".into())).unwrap();
    assert!(matches!(decode::<first::Request>(&bytes), Err(Error::WrongType { .. })));
}

#[test]
fn a_new_field_without_a_default_is_named() {
    mod old {
        use super::*;
        #[derive(Serialize, Deserialize)]
        pub struct Item(pub Vec<Part>);
        #[derive(Serialize, Deserialize)]
        pub struct Part {
            pub size: u64,
        }
    }
    #[derive(Debug, Deserialize)]
    struct Item(Vec<Part>);
    #[derive(Debug, Deserialize)]
    struct Part {
        size: u64,
        colour: String,
    }

    let bytes = encode(&old::Item(vec![old::Part { size: 1 }])).unwrap();
    let error = decode::<Item>(&bytes).unwrap_err();
    assert!(matches!(error, Error::NoDefault { name: "Part", field: "colour", .. }), "{error}");
}

/// Checks that the `new` definition of `T` refuses a `value` of the `old` one, and that their
/// descriptions name the `change`.
macro_rules! assert_refused {
    (old: $old:item new: $new:item value: $value:expr, change: $change:literal) => {{
        mod old { use super::*; #[derive(Serialize, Deserialize)] $old }
        mod new { use super::*; #[derive(Debug, Serialize, Deserialize)] $new }

        let bytes = { use old::T; encode(&$value).unwrap() };
        let error = decode::<new::T>(&bytes).unwrap_err();
        assert!(matches!(error, Error::WrongType { .. }), "{error}");

        let stored = stored_description::<old::T>();
        let change = Description::of::<new::T>().check(&stored).unwrap_err();
        assert_eq!(change.to_string(), $change);
    }};
}

#[test]
fn a_removed_or_renamed_part_is_refused_and_named() {
    assert_refused! {
        old: pub enum T { A, B, C }
        new: pub enum T { A, B }
        value: T::A, change: "T has no `C`"
    }
    assert_refused! {
        old: pub enum T { A, B, C }
        new: pub enum T { B, C }
        value: T::B, change: "`A` is missing in T"
    }
    assert_refused! {
        old: pub struct T { pub a: u8, pub b: u8 }
        new: pub struct T { a: u8 }
        value: T { a: 1, b: 2 }, change: "T has no `b`"
    }
    assert_refused! {
        old: pub enum T { A, B }
        new: pub enum T { A, Other, C }
        value: T::A, change: "`B` is missing in T"
    }
}

#[test]
fn a_moved_part_is_refused_and_named() {
    assert_refused! {
        old: pub enum T { A, B }
        new: pub enum T { B, A }
        value: T::A, change: "`A` of T has moved"
    }
    assert_refused! {
        old: pub enum T { A, B }
        new: pub enum T { A, New, B }
        value: T::A, change: "`B` of T has moved"
    }
}

#[test]
fn a_part_of_another_type_is_refused_and_named() {
    assert_refused! {
        old: pub struct T { pub a: u8 }
        new: pub struct T { a: u16 }
        value: T { a: 1 }, change: "`a` of T was u8 and is u16"
    }
    assert_refused! {
        old: pub enum T { A, B(Vec<u8>) }
        new: pub enum T { A, B(Vec<char>) }
        value: T::A, change: "`B` of T was [u8] and is [char]"
    }
}

#[test]
fn a_type_with_another_name_is_refused() {
    #[derive(Serialize, Deserialize)]
    enum U {
        A,
        B,
    }
    #[derive(Debug, Deserialize)]
    enum T {
        A,
        B,
        C,
    }
    assert!(matches!(decode::<T>(&encode(&U::A).unwrap()), Err(Error::WrongType { .. })));
}

#[test]
fn values_are_encoded_for_older_builds() {
    let old = first::Request::Add { name: "x".into(), amount: 5 };
    let old_bytes = encode(&old).unwrap();

    // New fields that have their defaults can always be left out.
    let new = third::Request::Add { name: "x".into(), amount: 5, urgent: false, by: None };
    assert_eq!(encode_like(&new, &old_bytes, NewFields::Refuse).unwrap(), old_bytes);

    // Any other value of a new field is dropped only on request.
    let urgent = third::Request::Add { name: "x".into(), amount: 5, urgent: true, by: None };
    let refused = encode_like(&urgent, &old_bytes, NewFields::Refuse);
    assert!(matches!(refused, Err(Error::New { .. })), "{refused:?}");
    assert_eq!(encode_like(&urgent, &old_bytes, NewFields::Drop).unwrap(), old_bytes);

    // A new variant cannot be written at all.
    let take = third::Request::Take("x".into(), 1);
    let refused = encode_like(&take, &old_bytes, NewFields::Drop).unwrap_err();
    assert_eq!(refused.to_string(), "`Take` of Request does not exist in the older definition");
}

/// Each `note` is a new field in the middle of the value, and has more new fields inside.
#[test]
fn nested_new_fields_are_dropped_for_older_builds() {
    let old_bytes = encode(&first::state()).unwrap();
    let note = Some(Box::new(third::Count { amount: 1, changes: 1, note: None }));
    let count = |amount| third::Count { amount, changes: 300, note: note.clone() };
    let counts = (0..3).map(|n| (n.to_string(), count(n))).collect();
    let taken = vec![third::Request::Take("x".into(), 1)];
    let state = third::State { counts, taken, resets: 1 };

    assert_eq!(encode_like(&state, &old_bytes, NewFields::Drop).unwrap(), old_bytes);
}

/// A long body has a wider length field, and a recursive struct has grown at each of its levels.
#[test]
fn long_and_nested_values_of_older_definitions() {
    #[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
    struct List {
        text: String,
        next: Option<Box<List>>,
        #[serde(default)]
        new: u8,
    }
    mod old {
        use super::*;
        #[derive(Serialize, Deserialize)]
        pub struct List {
            pub text: String,
            pub next: Option<Box<List>>,
        }
    }

    let mut list = old::List { text: "x".repeat(1000), next: None };
    for _ in 0..10 {
        list = old::List { text: "y".repeat(1000), next: Some(Box::new(list)) };
    }

    let bytes = encode(&list).unwrap();

    // The new build reads the value, and can write the same bytes again.
    let read: List = decode(&bytes).unwrap();
    assert_eq!(read.text.len(), 1000);
    assert_eq!(read.new, 0);
    assert_eq!(encode_like(&read, &bytes, NewFields::Refuse).unwrap(), bytes);

    // Every truncation is an error.
    for length in 0..bytes.len() {
        assert!(decode::<List>(&bytes[..length]).is_err(), "{length} bytes");
    }

    // A damaged byte yields an error or another value, but no panic. A sample of bytes is enough.
    for position in (FINGERPRINT_BYTES..bytes.len()).step_by(97) {
        let mut damaged = bytes.clone();
        damaged[position] ^= 0xff;
        let _ = decode::<List>(&damaged);
    }
}

#[test]
fn all_instances_of_a_generic_type_grow_together() {
    mod old {
        use super::*;
        #[derive(Serialize, Deserialize)]
        pub struct Pair<T> {
            pub a: T,
        }
    }
    #[derive(PartialEq, Debug, Deserialize)]
    struct Pair<T> {
        a: T,
        #[serde(default)]
        b: u8,
    }

    let bytes = encode(&(old::Pair { a: 1_u8 }, old::Pair { a: "x".to_owned() })).unwrap();
    let read: (Pair<u8>, Pair<String>) = decode(&bytes).unwrap();
    assert_eq!(read, (Pair { a: 1, b: 0 }, Pair { a: "x".to_owned(), b: 0 }));
}

/// Declares enums as `Name [old variants] [appended variants]`. `old::All` is a tuple of all of
/// them before they have grown, and `All` is the same tuple afterwards.
macro_rules! enums_in_two_builds {
    ($($name:ident [$($old:ident)*] [$($new:ident)*])*) => {
        mod old {
            use super::*;
            $(#[derive(Default, Serialize, Deserialize)] pub enum $name { #[default] $($old),* })*
            pub type All = ($($name,)*);
        }
        $(#[derive(Default, PartialEq, Debug, Serialize, Deserialize)]
        enum $name { #[default] $($old,)* $($new),* })*
        type All = ($($name,)*);
    };
}

/// Without a stored description, the decoder has to search for the old numbers of variants.
#[test]
fn four_enums_grow_at_once() {
    enums_in_two_builds! {
        Kind [A B C D E F G H I J K] [L]
        Colour [A B C D E F] [G H]
        Size [A B C D] [E]
        Day [A B C D E F] [G]
    }

    let bytes = encode(&old::All::default()).unwrap();
    assert_eq!(decode::<All>(&bytes), Ok(All::default()));
}

/// A search would give up here: there are 6^8 combinations, and the right one is the last.
#[test]
fn a_description_opens_any_growth() {
    enums_in_two_builds! {
        E1 [A] [B C D E F] E2 [A] [B C D E F] E3 [A] [B C D E F] E4 [A] [B C D E F]
        E5 [A] [B C D E F] E6 [A] [B C D E F] E7 [A] [B C D E F] E8 [A] [B C D E F]
    }
    assert_eq!(Description::of::<All>().check(&stored_description::<old::All>()), Ok(()));

    let bytes = encode(&old::All::default()).unwrap();
    assert_eq!(decode::<All>(&bytes), Ok(All::default()));
    assert_eq!(encode_like(&All::default(), &bytes, NewFields::Refuse), Ok(bytes));

    // A message around the type needs no description of its own.
    let message = encode(&Some(old::All::default())).unwrap();
    assert_eq!(decode::<Option<All>>(&message), Ok(Some(All::default())));
}

#[test]
fn a_new_variant_in_a_new_field_is_dropped_with_it() {
    let taken = vec![third::Request::Reset];
    let state = third::State { counts: BTreeMap::new(), taken, resets: 0 };
    let old_bytes = encode(&first::State { counts: BTreeMap::new() }).unwrap();
    assert_eq!(encode_like(&state, &old_bytes, NewFields::Drop), Ok(old_bytes));
}

#[test]
fn dropping_a_new_field_does_not_excuse_a_new_variant_before_it() {
    mod old {
        use super::*;
        #[derive(Serialize, Deserialize)]
        pub enum Mode {
            Slow,
        }
        #[derive(Serialize, Deserialize)]
        pub struct Engine {
            pub first: Mode,
        }
    }
    #[derive(Default, Serialize, Deserialize)]
    enum Mode {
        #[default]
        Slow,
        Fast,
    }
    #[derive(Serialize, Deserialize)]
    struct Engine {
        first: Mode,
        #[serde(default)]
        second: Mode,
    }

    let old_bytes = encode(&old::Engine { first: old::Mode::Slow }).unwrap();
    let write_old =
        |first, second| encode_like(&Engine { first, second }, &old_bytes, NewFields::Drop);
    assert_eq!(write_old(Mode::Slow, Mode::Fast).as_ref(), Ok(&old_bytes));
    assert!(matches!(write_old(Mode::Fast, Mode::Fast), Err(Error::New { .. })));
}

/// serde lists aliases among the names of fields and variants, which must not confuse the count.
#[test]
fn types_with_aliases_grow() {
    mod old {
        use super::*;
        #[derive(Serialize, Deserialize)]
        pub enum Shape {
            #[serde(alias = "Round")]
            Circle,
            Square,
        }
        #[derive(Serialize, Deserialize)]
        pub struct Tile {
            #[serde(alias = "form")]
            pub shape: Shape,
            pub size: u8,
        }
    }
    #[derive(PartialEq, Debug, Serialize, Deserialize)]
    enum Shape {
        #[serde(alias = "Round")]
        Circle,
        Square,
        Star,
    }
    #[derive(PartialEq, Debug, Serialize, Deserialize)]
    struct Tile {
        #[serde(alias = "form")]
        shape: Shape,
        size: u8,
        #[serde(default)]
        colour: u8,
    }

    let bytes = encode(&old::Tile { shape: old::Shape::Square, size: 3 }).unwrap();
    assert_eq!(decode(&bytes), Ok(Tile { shape: Shape::Square, size: 3, colour: 0 }));
    let write_old =
        |shape| encode_like(&Tile { shape, size: 3, colour: 9 }, &bytes, NewFields::Drop);
    assert_eq!(write_old(Shape::Square).as_ref(), Ok(&bytes));
    assert!(matches!(write_old(Shape::Star), Err(Error::New { .. })));
}

/// `NewFields::Refuse` compares the value with a copy whose new fields have their defaults. That
/// copy's `HashMap` has another order, which must not count as a difference.
#[test]
#[expect(clippy::disallowed_types, reason = "the order must not matter")]
fn only_the_new_fields_decide_whether_a_value_fits_an_older_definition() {
    use std::collections::HashMap;
    mod old {
        #[derive(PartialEq, Debug, serde::Deserialize)]
        pub struct Item {
            pub count: u8,
        }
    }
    #[derive(Serialize, Deserialize)]
    struct Item {
        count: u8,
        #[serde(default)]
        zero: u8,
        #[serde(default = "one")]
        one: u8,
    }
    fn one() -> u8 {
        1
    }

    let write = |last: Item| {
        let items = (0..50).map(|count| Item { count, zero: 0, one: 1 }).chain([last]);
        let items: HashMap<u8, Item> = items.map(|item| (item.count, item)).collect();
        encode_as(&items, Fingerprint::of::<HashMap<u8, old::Item>>(), NewFields::Refuse, 1000)
    };
    let written = write(Item { count: 50, zero: 0, one: 1 }).unwrap();
    let old: HashMap<u8, old::Item> = (0..=50).map(|count| (count, old::Item { count })).collect();
    assert_eq!(decode(&written), Ok(old));

    // One item without the defaults is enough, even if it merely swaps their values.
    for (zero, one) in [(1, 1), (0, 0), (1, 0)] {
        assert!(matches!(write(Item { count: 50, zero, one }), Err(Error::New { .. })));
    }
}

#[test]
fn a_stored_description_that_is_asked_to_check_says_so() {
    let own = Description::of::<u64>();
    let stored = stored_description::<u64>();
    assert_eq!(own.check(&stored), Ok(()));
    let problem = stored.check(&own).unwrap_err().to_string();
    assert!(problem.contains("use `Description::of`"), "{problem}");
}
