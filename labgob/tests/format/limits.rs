//! Every accepted value can be decoded again, because both sides have the same limit for the
//! encoded size.

use std::assert_matches;
use std::collections::BTreeMap;
use std::iter::repeat_n;

use labgob::{
    Decoder, Error, LIMIT, NO_LIMIT, decode, decode_with_limit, encode, encode_into,
    encode_with_limit,
};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;

/// Both sides accept the value at exactly this limit, and both reject it at a limit that is one
/// byte lower.
fn assert_fits_exactly<T: Serialize + DeserializeOwned + PartialEq + 'static>(
    value: &T,
    bytes: usize,
) {
    let encoded = encode_with_limit(value, bytes).unwrap_or_else(|error| panic!("{error}"));
    assert!(decode_with_limit::<T>(&encoded, bytes).unwrap() == *value);

    assert_eq!(encode_with_limit(value, bytes - 1), Err(Error::TooLarge { limit: bytes - 1 }));
    let refusal = decode_with_limit::<T>(&encoded, bytes - 1).err();
    assert_matches!(refusal, Some(Error::OverLimit { .. }));
}

/// A length or a number takes one byte up to 250, three up to 65,535, and nine at most.
#[test]
fn encoder_and_decoder_have_one_limit() {
    assert_fits_exactly(&"x".repeat(1000), 3 + 1000);
    assert_fits_exactly(&ByteBuf::from(vec![1; 200]), 1 + 200);
    assert_fits_exactly(&vec![7_u64; 100], 1 + 100);
    assert_fits_exactly(&vec![u64::MAX; 100], 1 + 100 * 9);
    assert_fits_exactly(&vec![String::new(); 300], 3 + 300);
    assert_fits_exactly(&BTreeMap::from([("a".to_owned(), 1_u8), ("b".to_owned(), 2)]), 7);
    assert_fits_exactly(&(1_u8, Some("abc".to_owned())), 6);
    assert_fits_exactly(&u64::MAX, 9);
}

/// Elements without bytes could take endless time, so the limit applies to their number too.
#[test]
#[ignore = "endurance"]
fn elements_without_bytes_count() {
    let units = |count| vec![(); count];
    let encoded = encode_with_limit(&units(1000), 1000).unwrap();
    assert_eq!(decode_with_limit::<Vec<()>>(&encoded, 1000).unwrap().len(), 1000);

    assert_eq!(encode_with_limit(&units(1001), 1000), Err(Error::TooLarge { limit: 1000 }));
    assert_matches!(
        decode_with_limit::<Vec<()>>(&encoded, 999),
        Err(Error::OverLimit { limit: 999, .. })
    );
    assert_eq!(encode(&units(LIMIT + 1)), Err(Error::TooLarge { limit: LIMIT }));
}

/// A store with many short keys needs far more memory than its encoded size. Only the encoded size
/// counts.
#[test]
#[ignore = "endurance"]
fn a_large_store_of_small_values_can_be_read_back() {
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Stored {
        value: String,
        version: u64,
    }
    let store: BTreeMap<String, Stored> = (0..350_000)
        .map(|key| (format!("k{key}"), Stored { value: "v".into(), version: 1 }))
        .collect();

    let bytes = encode(&store).unwrap();
    assert!(bytes.len() < 4 << 20);
    assert!(decode::<BTreeMap<String, Stored>>(&bytes).unwrap() == store);
}

/// This is the worst case: each element takes one byte in the message and 4 KiB in memory, so the
/// decoded value is larger than the limit.
#[test]
#[ignore = "endurance"]
fn the_size_in_memory_does_not_count() {
    type Element = Option<[[u64; 16]; 32]>;
    let elements: Vec<Element> = vec![None; 20_000];

    let bytes = encode(&elements).unwrap();
    assert!(decode::<Vec<Element>>(&bytes).unwrap() == elements);
}

#[test]
fn a_value_over_the_default_limit_needs_a_higher_one_on_both_sides() {
    let large = ByteBuf::from(vec![1; LIMIT + 1]);

    // The encoder refuses the value, and names the limit.
    let error = encode(&large).unwrap_err();
    assert_eq!(error, Error::TooLarge { limit: LIMIT });
    assert!(error.to_string().contains("67108864 bytes, the limit for encoded values"), "{error}");
    let mut out = vec![9];
    assert!(encode_into(&large, LIMIT, &mut out).is_err());
    assert_eq!(out, [9], "nothing is left behind");

    // Raising only the encoder's limit is not enough.
    let bytes = encode_with_limit(&large, NO_LIMIT).unwrap();
    assert_matches!(decode::<ByteBuf>(&bytes), Err(Error::OverLimit { limit: LIMIT, .. }));
    assert!(Decoder::new(&bytes).decode::<ByteBuf>().is_err());
    assert!(decode_with_limit::<ByteBuf>(&bytes, NO_LIMIT).unwrap() == large);
}

/// A value that is too large is rejected early, before it is copied completely.
#[test]
fn the_limit_is_checked_while_encoding() {
    struct Endless;
    impl Serialize for Endless {
        fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
            serializer.collect_seq(repeat_n(1_u8, usize::MAX))
        }
    }
    impl<'de> Deserialize<'de> for Endless {
        fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Endless, D::Error> {
            Vec::<u8>::deserialize(deserializer).map(|_| Endless)
        }
    }

    let error = encode_with_limit(&Endless, 1 << 20).unwrap_err();
    assert_eq!(error, Error::TooLarge { limit: 1 << 20 });
}
