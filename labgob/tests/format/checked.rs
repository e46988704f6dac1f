//! A key that checks its input must not hide changes to the value that follows it.
//!
//! labgob computes a fingerprint by deserializing made-up values. `Uuid` and `Url` accept one of
//! them, but `Name` and `Port` accept none. In a tuple, the fingerprint then cannot cover what
//! follows, so each encoded value begins with a *witness*: a hash of its own structure.
//!
//! The modules `first`, `grown` and so on are builds of one `Account`. `FIRST` and `GROWN` are the
//! same account before and after a field was appended.

use std::assert_matches;
use std::collections::BTreeMap;
use std::fmt::Debug;
use std::net::{IpAddr, SocketAddr};
use std::num::NonZeroU32;
use std::time::{Duration, SystemTime};

use labgob::{Description, Error, MAX_DEPTH, decode, decode_with_limit, encode, encode_with_limit};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::accounts::{
    FIRST, GROWN, Name, Port, Request, Url, Uuid, anna, first, map, moved, shrunk, signed, uuid,
};
use crate::frames::HEADER_BYTES;
use crate::nesting::{SMALL_STACK_BYTES, run_with_stack};

/// The encoded size of `uuid()`: a length and 16 bytes.
const UUID_BYTES: usize = 1 + 16;
/// The encoded size of `anna()`: a length and four letters.
const NAME_BYTES: usize = 1 + 4;
/// The encoded size of `FIRST`: two small numbers.
const ACCOUNT_BYTES: usize = 2;

/// The witness of a value with one struct: the count, the struct's hash, and the overall hash.
const WITNESS_BYTES: usize = 1 + STRUCT_HASH_BYTES + 8;
const STRUCT_HASH_BYTES: usize = 4;

#[track_caller]
fn assert_wrong_type<T: DeserializeOwned + Debug + 'static>(bytes: &[u8]) {
    let decoded = decode::<T>(bytes);
    assert_matches!(decoded, Err(Error::WrongType { .. }));
}

/// Checks that an account behind `key` is read by the same and by a grown build, and by no other.
fn check_account_behind<K>(key: K)
where
    K: Clone + Ord + Debug + Serialize + DeserializeOwned + 'static,
{
    let in_map = encode(&map(key.clone(), FIRST)).unwrap();
    assert_eq!(decode(&in_map), Ok(map(key.clone(), FIRST)));
    assert_eq!(decode(&in_map), Ok(map(key.clone(), GROWN)));
    assert_wrong_type::<BTreeMap<K, moved::Account>>(&in_map);
    assert_wrong_type::<BTreeMap<K, signed::Account>>(&in_map);
    assert_wrong_type::<BTreeMap<K, shrunk::Account>>(&in_map);

    let in_tuple = encode(&Request::Put(key.clone(), FIRST)).unwrap();
    assert_eq!(decode(&in_tuple), Ok(Request::Put(key.clone(), FIRST)));
    assert_eq!(decode(&in_tuple), Ok(Request::Put(key, GROWN)));
    assert_wrong_type::<Request<K, moved::Account>>(&in_tuple);
    assert_wrong_type::<Request<K, signed::Account>>(&in_tuple);
    assert_wrong_type::<Request<K, shrunk::Account>>(&in_tuple);
}

#[test]
fn a_value_behind_a_checked_key_may_grow_and_not_change() {
    check_account_behind(uuid());
    check_account_behind(anna());
    check_account_behind((Port(8080), Url("https://x".into())));
}

/// The fingerprints are equal here, so they would explain nothing.
#[test]
fn an_older_build_says_why_it_cannot_read_a_tuple_that_has_grown() {
    let newer = encode(&(anna(), GROWN)).unwrap();
    let message = decode::<(Name, first::Account)>(&newer).unwrap_err().to_string();
    let advice = "in a tuple has grown or changed. Run the build that wrote the value";
    assert!(message.contains(advice), "{message}");
}

#[test]
fn common_types_hide_nothing_from_a_description() {
    type Common = (Uuid, Url, NonZeroU32, IpAddr, SocketAddr, Duration, SystemTime, char);
    let stored = Description::of::<(Common, first::Account)>();
    let current = Description::of::<(Common, signed::Account)>();

    let change = current.check(&stored).unwrap_err();
    assert_eq!(change.to_string(), "`balance` of Account was u64 and is i64");
}

#[test]
fn only_a_tuple_whose_key_rejects_everything_needs_a_witness() {
    let after_uuid = encode(&(uuid(), FIRST)).unwrap();
    assert_eq!(after_uuid.len(), HEADER_BYTES + UUID_BYTES + ACCOUNT_BYTES);

    // The extra byte is the length of the map.
    let in_map = encode(&map(anna(), FIRST)).unwrap();
    assert_eq!(in_map.len(), HEADER_BYTES + 1 + NAME_BYTES + ACCOUNT_BYTES);

    let after_name = encode(&(anna(), FIRST)).unwrap();
    assert_eq!(after_name.len(), HEADER_BYTES + WITNESS_BYTES + NAME_BYTES + ACCOUNT_BYTES);
}

#[test]
fn a_damaged_witness_is_an_error() {
    let bytes = encode(&(anna(), vec![FIRST])).unwrap();
    for offset in 0..WITNESS_BYTES {
        let mut damaged = bytes.clone();
        damaged[HEADER_BYTES + offset] ^= 0xff;

        let decoded = decode::<(Name, Vec<first::Account>)>(&damaged);
        if (1..=STRUCT_HASH_BYTES).contains(&offset) {
            // A struct whose hash is lost is taken to have today's fields, which is right here.
            assert_eq!(decoded, Ok((anna(), vec![FIRST])), "byte {offset} of the witness");
        } else {
            assert!(decoded.is_err(), "byte {offset} of the witness");
        }
    }
}

/// How to build a value of a recursive type with any depth.
struct Nesting<T> {
    /// Makes the innermost value.
    leaf: fn() -> T,
    /// Puts a value inside another.
    wrap: fn(T) -> T,
    /// How many levels `wrap` adds: one for each struct, enum, collection and `Some`, but none for
    /// a newtype struct.
    levels_per_wrap: usize,
}

/// Wraps `leaf` until the value behind the key has `MAX_DEPTH` levels. It must pass the codec on
/// less stack than a simulated task has, in a map and in a tuple, and a deeper value must not.
fn check_deepest<T>(Nesting { leaf, wrap, levels_per_wrap }: Nesting<T>)
where
    T: PartialEq + Serialize + DeserializeOwned + 'static,
{
    // The map or tuple takes one level, and the leaf takes up to as many as a wrap.
    let max_wraps = (MAX_DEPTH - 1) / levels_per_wrap - 1;
    let nested = move |wraps| (0..wraps).fold(leaf(), |inner, _| wrap(inner));

    run_with_stack(SMALL_STACK_BYTES, move || {
        let deepest = map(anna(), nested(max_wraps));
        assert!(decode(&encode(&deepest).unwrap()) == Ok(deepest));
    });

    // In a tuple, labgob cannot see that the type is recursive, so it stays on the caller's stack.
    let stack_bytes_per_level = 5 << 10;
    run_with_stack(MAX_DEPTH * stack_bytes_per_level, move || {
        let deepest = (anna(), nested(max_wraps));
        assert!(decode(&encode(&deepest).unwrap()) == Ok(deepest));

        // One more wrap can still fit, if the leaf takes no level.
        let too_deep = (anna(), nested(max_wraps + 2));
        assert_eq!(encode(&too_deep), Err(Error::TooDeep { limit: MAX_DEPTH }));
    });
}

#[test]
fn values_behind_a_checked_key_nest_as_deep_as_others() {
    #[derive(PartialEq, Serialize, Deserialize)]
    struct Tree {
        children: Vec<Tree>,
    }
    check_deepest(Nesting {
        leaf: || Tree { children: Vec::new() },
        wrap: |tree| Tree { children: vec![tree] },
        levels_per_wrap: 2,
    });

    #[derive(PartialEq, Serialize, Deserialize)]
    enum Chain {
        End,
        Link { next: Box<Chain> },
    }
    check_deepest(Nesting {
        leaf: || Chain::End,
        wrap: |next| Chain::Link { next: Box::new(next) },
        levels_per_wrap: 1,
    });

    #[derive(PartialEq, Serialize, Deserialize)]
    struct Wrapped(Option<Box<Wrapped>>);
    check_deepest(Nesting {
        leaf: || Wrapped(None),
        wrap: |inner| Wrapped(Some(Box::new(inner))),
        levels_per_wrap: 1,
    });
}

#[test]
fn the_size_of_a_value_behind_a_checked_key_does_not_lower_its_depth() {
    #[derive(Default, Serialize, Deserialize)]
    struct Large {
        padding: [u64; 32],
        next: Option<Box<Large>>,
    }

    // Each struct takes two levels, so 60 of them come close to the limit.
    let wrap = |next, _| Large { next: Some(Box::new(next)), ..Large::default() };
    let bytes = encode(&map(uuid(), (0..60).fold(Large::default(), wrap))).unwrap();
    assert!(decode::<BTreeMap<Uuid, Large>>(&bytes).is_ok());
}

#[test]
fn a_witness_does_not_count_against_the_limit() {
    let value = (anna(), FIRST);
    let size = NAME_BYTES + ACCOUNT_BYTES;

    let bytes = encode_with_limit(&value, size).unwrap();
    assert_eq!(encode_with_limit(&value, size - 1), Err(Error::TooLarge { limit: size - 1 }));

    assert_eq!(decode_with_limit(&bytes, size), Ok(value));
    let refused = decode_with_limit::<(Name, first::Account)>(&bytes, size - 1);
    assert_matches!(refused, Err(Error::OverLimit { .. }));
}

/// Early releases did not see behind the key, and stored such a map as long as it had no `Any`. So
/// the encoder must still accept the type.
#[test]
fn a_hidden_part_that_cannot_be_read_is_an_error_of_the_decoder() {
    #[derive(PartialEq, Debug, Serialize, Deserialize)]
    #[serde(untagged)]
    enum Any {
        Number(u8),
    }

    let unused = map(uuid(), None::<Any>);
    assert_eq!(decode(&encode(&unused).unwrap()), Ok(unused));

    let used = encode(&map(uuid(), Some(Any::Number(1)))).unwrap();
    let read = decode::<BTreeMap<Uuid, Option<Any>>>(&used);
    assert_matches!(read, Err(Error::Unsupported { .. }));
}

#[test]
fn an_invalid_key_is_an_error_of_the_decoder() {
    let invalid = encode(&(Name("bob".into()), FIRST)).unwrap();
    let read = decode::<(Name, first::Account)>(&invalid);
    assert_matches!(read, Err(Error::Corrupt { .. }));
}
