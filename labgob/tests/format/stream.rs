//! Several values in one stream, and the state of the stream after an error.

use std::assert_matches;
use std::collections::BTreeMap;

use labgob::{Decoder, Error, LIMIT, encode_into};
use serde::ser::{Error as _, SerializeTuple as _};
use serde::{Deserialize, Serialize};

use crate::frames::HEADER_BYTES;

/// The size of an encoded `u8`, and so the position of whatever follows one.
const U8_FRAME_BYTES: usize = HEADER_BYTES + 1;

/// A flat struct.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
struct Scalars {
    id: i64,
    count: i64,
    name: String,
    note: String,
}

/// A struct that is sent inside an [`Any`].
#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Payload {
    number: i64,
}

/// The course's test has an `interface{}` here. In Rust, a known set of types is an enum.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
enum Any {
    Number(i64),
    Payload(Payload),
}

/// A struct that contains the others.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Nested {
    list: Vec<Scalars>,
    map: BTreeMap<i64, Box<Scalars>>,
    any: Any,
}

/// The course's `TestGOB`, which calls the three structs `T1`, `T2` and `T3`.
#[test]
fn values_of_different_types_come_back_in_order() {
    let flat = Scalars { count: 1, note: "6.5840".into(), ..Scalars::default() };
    let nested = Nested {
        list: vec![Scalars::default(), flat.clone()],
        map: [(99, Box::new(Scalars { id: 1, count: 2, name: "x".into(), note: "y".into() }))]
            .into(),
        any: Any::Payload(Payload { number: 999 }),
    };

    let mut bytes = Vec::new();
    encode_into(&0i64, LIMIT, &mut bytes).unwrap();
    encode_into(&1i64, LIMIT, &mut bytes).unwrap();
    encode_into(&flat, LIMIT, &mut bytes).unwrap();
    encode_into(&nested, LIMIT, &mut bytes).unwrap();

    let mut decoder = Decoder::new(&bytes);
    assert_eq!(decoder.decode::<i64>(), Ok(0));
    assert_eq!(decoder.decode::<i64>(), Ok(1));
    assert_eq!(decoder.decode::<Scalars>(), Ok(flat));
    assert_eq!(decoder.decode::<Nested>(), Ok(nested));
    assert!(decoder.is_empty());

    // Another value would need at least the four bytes of its fingerprint.
    assert_matches!(decoder.decode::<i64>(), Err(Error::Truncated { missing: 4, .. }));
}

#[test]
fn a_value_of_the_wrong_type_is_not_consumed() {
    let mut bytes = Vec::new();
    encode_into(&1u8, LIMIT, &mut bytes).unwrap();
    encode_into(&2u16, LIMIT, &mut bytes).unwrap();

    let mut decoder = Decoder::new(&bytes);
    decoder.decode::<u8>().unwrap();
    let error = decoder.decode::<u32>().unwrap_err();
    assert_matches!(&error, Error::WrongType { offset: U8_FRAME_BYTES, name, .. } if name == "u32");

    assert_eq!(decoder.position(), U8_FRAME_BYTES);
    assert_eq!(decoder.decode::<u16>(), Ok(2));
}

#[test]
fn bytes_after_the_one_value_are_an_error() {
    let mut bytes = labgob::encode(&1u8).unwrap();
    bytes.push(0);
    assert_eq!(
        labgob::decode::<u8>(&bytes),
        Err(Error::Trailing { offset: U8_FRAME_BYTES, left: 1 })
    );
}

/// A pair whose `Serialize` can fail after it has written the first half.
struct FalliblePair {
    fails: bool,
}

impl Serialize for FalliblePair {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut tuple = serializer.serialize_tuple(2)?;
        tuple.serialize_element("already written")?;
        if self.fails {
            return Err(S::Error::custom("not today"));
        }
        tuple.serialize_element(&1u8)?;
        tuple.end()
    }
}

impl<'de> Deserialize<'de> for FalliblePair {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<FalliblePair, D::Error> {
        <(String, u8)>::deserialize(deserializer).map(|_| FalliblePair { fails: false })
    }
}

#[test]
fn a_value_that_cannot_be_encoded_leaves_nothing_behind() {
    let mut bytes = Vec::new();
    encode_into(&5u8, LIMIT, &mut bytes).unwrap();
    let before = bytes.clone();

    assert_eq!(
        encode_into(&FalliblePair { fails: true }, LIMIT, &mut bytes),
        Err(Error::Refused { what: "not today".into() })
    );
    assert_eq!(bytes, before);

    // The stream is still usable.
    encode_into(&FalliblePair { fails: false }, LIMIT, &mut bytes).unwrap();
    let mut decoder = Decoder::new(&bytes);
    assert_eq!(decoder.decode::<u8>(), Ok(5));
    decoder.decode::<FalliblePair>().unwrap();
    assert!(decoder.is_empty());
}

#[test]
fn what_needs_a_self_describing_format_is_refused_before_it_is_sent() {
    #[derive(Serialize, Deserialize)]
    #[serde(untagged)]
    enum Untagged {
        Number(u8),
    }
    #[derive(Serialize, Deserialize)]
    struct Inner {
        n: u8,
    }
    #[derive(Serialize, Deserialize)]
    struct Flat {
        #[serde(flatten)]
        inner: Inner,
    }
    #[derive(Serialize, Deserialize)]
    struct Skips {
        #[serde(skip_serializing_if = "Option::is_none")]
        n: Option<u8>,
    }

    let error = labgob::encode(&vec![Untagged::Number(1)]).unwrap_err();
    assert_matches!(error, Error::Unsupported { .. });

    let error = labgob::encode(&Flat { inner: Inner { n: 1 } }).unwrap_err();
    assert_matches!(error, Error::Unsupported { .. });

    let error = labgob::encode(&Skips { n: None }).unwrap_err();
    assert_matches!(&error, Error::Unsupported { name, .. } if name == "Skips.n");
}
