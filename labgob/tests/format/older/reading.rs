//! A type that has *grown*, by appending variants or fields with defaults, reads its old values.
//!
//! Fingerprints ignore modules, so each module stands for one build of a program. `first`, `second`
//! and `third` are releases of one service, and some tests have an `old` build of their own.

use std::collections::BTreeMap;

use labgob::{Description, NewFields, decode, encode};
use serde::{Deserialize, Serialize};

use super::releases::{first, second, third};
use super::{encode_like, stored_description};
use crate::frames::FINGERPRINT_BYTES;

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

/// A recursive struct, which has grown at each of its levels.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
struct List {
    text: String,
    next: Option<Box<List>>,
    #[serde(default)]
    new: u8,
}

/// Encodes a [`List`] from before it grew. It is long enough to need a wider length field.
fn long_old_list() -> Vec<u8> {
    #[derive(Serialize, Deserialize)]
    struct List {
        text: String,
        next: Option<Box<List>>,
    }

    let mut list = List { text: "x".repeat(1000), next: None };
    for _ in 0..10 {
        list = List { text: "y".repeat(1000), next: Some(Box::new(list)) };
    }
    encode(&list).unwrap()
}

#[test]
fn a_long_and_nested_old_value_is_read_and_written_back() {
    let bytes = long_old_list();
    let read: List = decode(&bytes).unwrap();
    assert_eq!(read.text.len(), 1000);
    assert_eq!(read.new, 0);
    assert_eq!(encode_like(&read, &bytes, NewFields::Refuse).unwrap(), bytes);
}

#[test]
fn a_truncated_old_value_is_an_error() {
    let bytes = long_old_list();
    for length in 0..bytes.len() {
        assert!(decode::<List>(&bytes[..length]).is_err(), "{length} bytes");
    }
}

/// A damaged byte yields an error or another value. A sample of the bytes is enough.
#[test]
fn a_damaged_old_value_causes_no_panic() {
    let bytes = long_old_list();
    for position in (FINGERPRINT_BYTES..bytes.len()).step_by(97) {
        let mut damaged = bytes.clone();
        damaged[position] ^= 0xff;
        let _ = decode::<List>(&damaged);
    }
}

#[test]
fn all_instances_of_a_generic_type_grow_together() {
    mod old {
        use serde::{Deserialize, Serialize};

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
            use serde::{Deserialize, Serialize};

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

/// serde lists aliases among the names of fields and variants, which must not confuse the count.
#[test]
fn types_with_aliases_grow() {
    mod old {
        use serde::{Deserialize, Serialize};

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
    let message = "`Star` of Shape does not exist in the older definition";
    assert_eq!(write_old(Shape::Star).unwrap_err().to_string(), message);
}
