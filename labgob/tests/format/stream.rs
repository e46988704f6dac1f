//! Several values in one stream, and the state of the stream after an error.

use std::collections::BTreeMap;

use labgob::{Decoder, Error, LIMIT, encode_into};
use serde::ser::{Error as _, SerializeTuple as _};
use serde::{Deserialize, Serialize};

use crate::frames::HEADER_BYTES;

/// The size of an encoded `u8`, and so the position of whatever follows one.
const U8_FRAME_BYTES: usize = HEADER_BYTES + 1;

// `T1`, `T2` and `T3` are named after the types in the course's `TestGOB`.

/// A flat struct.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
struct T1 {
    a: i64,
    b: i64,
    s: String,
    t: String,
}

/// A struct that is sent inside an [`Any`].
#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct T3 {
    n: i64,
}

/// The course's test has an `interface{}` here. In Rust, a known set of types is an enum.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
enum Any {
    Number(i64),
    T3(T3),
}

/// A struct that contains the others.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct T2 {
    list: Vec<T1>,
    map: BTreeMap<i64, Box<T1>>,
    any: Any,
}

/// The course's `TestGOB`: values of different types come back in the order of writing.
#[test]
fn gob() {
    let flat = T1 { b: 1, t: "6.5840".into(), ..T1::default() };
    let nested = T2 {
        list: vec![T1::default(), flat.clone()],
        map: [(99, Box::new(T1 { a: 1, b: 2, s: "x".into(), t: "y".into() }))].into(),
        any: Any::T3(T3 { n: 999 }),
    };

    let mut bytes = Vec::new();
    encode_into(&0i64, LIMIT, &mut bytes).unwrap();
    encode_into(&1i64, LIMIT, &mut bytes).unwrap();
    encode_into(&flat, LIMIT, &mut bytes).unwrap();
    encode_into(&nested, LIMIT, &mut bytes).unwrap();

    let mut decoder = Decoder::new(&bytes);
    assert_eq!(decoder.decode::<i64>(), Ok(0));
    assert_eq!(decoder.decode::<i64>(), Ok(1));
    assert_eq!(decoder.decode::<T1>(), Ok(flat));
    assert_eq!(decoder.decode::<T2>(), Ok(nested));
    assert!(decoder.is_empty());

    // Another value would need at least the four bytes of its fingerprint.
    assert!(matches!(decoder.decode::<i64>(), Err(Error::Truncated { missing: 4, .. })));
}

#[test]
fn a_value_of_the_wrong_type_is_not_consumed() {
    let mut bytes = Vec::new();
    encode_into(&1u8, LIMIT, &mut bytes).unwrap();
    encode_into(&2u16, LIMIT, &mut bytes).unwrap();

    let mut decoder = Decoder::new(&bytes);
    decoder.decode::<u8>().unwrap();
    let error = decoder.decode::<u32>().unwrap_err();
    assert!(
        matches!(&error, Error::WrongType { offset: U8_FRAME_BYTES, name, .. } if name == "u32"),
        "{error}"
    );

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

#[test]
fn a_value_that_cannot_be_encoded_leaves_nothing_behind() {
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
        fn deserialize<D: serde::Deserializer<'de>>(
            deserializer: D,
        ) -> Result<FalliblePair, D::Error> {
            <(String, u8)>::deserialize(deserializer).map(|_| FalliblePair { fails: false })
        }
    }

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
    assert!(matches!(error, Error::Unsupported { .. }), "{error}");

    let error = labgob::encode(&Flat { inner: Inner { n: 1 } }).unwrap_err();
    assert!(matches!(error, Error::Unsupported { .. }), "{error}");

    let error = labgob::encode(&Skips { n: None }).unwrap_err();
    assert!(matches!(&error, Error::Unsupported { name, .. } if name == "Skips.n"), "{error}");
}
