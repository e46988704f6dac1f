//! Damaged input: every truncation, every flipped bit, and wrong lengths. (`tests/memory` tries
//! many more inputs and checks the memory.)

use std::assert_matches;
use std::collections::BTreeMap;
use std::fmt::Debug;
use std::marker::PhantomData;

use labgob::{Decoder, Error, Fingerprint, decode, decode_with_limit, encode};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::frames::{FINGERPRINT_BYTES, HEADER_BYTES, frame_like, wide_number};
use crate::samples::{Op, samples};

/// A low size limit, so that the decoder soon gives up on an endless list of empty elements.
const TEST_LIMIT: usize = 1 << 20;

/// Builds a frame with the fingerprint of `example`'s type, and a body of our choice.
fn frame<T: Serialize + DeserializeOwned + 'static>(example: &T, body: &[u8]) -> Vec<u8> {
    frame_like(&encode(example).unwrap(), body)
}

/// The content of an [`Error::Corrupt`].
struct Corruption {
    /// How many bytes of the body the decoder has consumed.
    bytes_read: usize,
    what: String,
}

/// Decodes `body` as the type of `example`, which must fail because the body is corrupt.
#[track_caller]
fn decode_corrupt<T>(example: T, body: &[u8]) -> Corruption
where
    T: Serialize + DeserializeOwned + Debug + 'static,
{
    match decode::<T>(&frame(&example, body)) {
        Err(Error::Corrupt { offset, what }) => {
            Corruption { bytes_read: offset - HEADER_BYTES, what }
        }
        other => panic!("expected a corrupt value, got {other:?}"),
    }
}

#[test]
fn every_prefix_of_a_value_is_reported_as_truncated() {
    for sample in samples() {
        for length in 0..sample.bytes.len() {
            let error = sample.recode(&sample.bytes[..length], TEST_LIMIT).unwrap_err();
            let is_truncated =
                matches!(error, Error::Truncated { offset, missing: 1.. } if offset == length);
            assert!(is_truncated, "{} cut to {length} bytes: {error}", sample.name);
        }
    }
}

#[test]
fn every_flipped_bit_is_an_error_or_a_value_of_the_type() {
    let samples = samples();
    for sample in &samples {
        for bit in 0..sample.bytes.len() * 8 {
            let mut bytes = sample.bytes.clone();
            bytes[bit / 8] ^= 1 << (bit % 8);

            // There is no checksum, so damage elsewhere may go unnoticed, but must not panic.
            let result = sample.recode(&bytes, TEST_LIMIT);
            if bit / 8 < FINGERPRINT_BYTES {
                assert_matches!(result, Err(Error::WrongType { .. }), "{}", sample.name);
            }

            for other in samples.iter().filter(|other| other.name != sample.name) {
                let as_other = other.recode(&bytes, TEST_LIMIT);
                assert!(as_other.is_err(), "{}, bit {bit} as {}", sample.name, other.name);
            }
        }
    }
}

#[test]
fn an_invalid_tag_is_reported_with_its_position() {
    let boolean = decode_corrupt(true, &[2]);
    assert_eq!(boolean.bytes_read, 1);
    assert_eq!(boolean.what, "2 is neither false (0) nor true (1)");

    let option = decode_corrupt(None::<u8>, &[7]);
    assert_eq!(option.bytes_read, 1);

    // `Op` has the variants 0 to 3.
    let variant = decode_corrupt(Op::Nothing, &[4]);
    assert_eq!(variant.bytes_read, 1);
    assert!(variant.what.contains("variant index"), "{}", variant.what);
}

#[test]
fn invalid_utf8_is_reported_with_its_position() {
    let character = decode_corrupt('x', &[0xff]);
    assert_eq!(character.bytes_read, 1);
    assert_eq!(character.what, "not a character in UTF-8");

    let string = decode_corrupt(String::new(), &[2, 0xc3, 0x28]);
    assert_eq!(string.bytes_read, 3);
    assert!(string.what.contains("UTF-8"), "{}", string.what);
}

#[test]
fn an_integer_must_fit_its_type() {
    let encoded_65_536 = [252, 0, 0, 1, 0];
    assert_eq!(decode_corrupt(1u16, &encoded_65_536).what, "an integer wider than its type");
}

#[test]
fn a_body_must_fill_its_frame() {
    let too_long = decode_corrupt(1u8, &[1, 2]);
    assert_eq!(too_long.bytes_read, 1);
    assert_eq!(too_long.what, "1 bytes of its frame left over");

    let too_short = decode_corrupt(1u8, &[]);
    assert_eq!(too_short.bytes_read, 0);
    assert_eq!(too_short.what, "runs past the end of its frame");
}

#[test]
fn a_body_cannot_take_bytes_from_the_next_value() {
    // The string claims three bytes, but its frame has only one.
    let mut bytes = frame(&String::new(), &[3, b'a']);
    bytes.extend(encode(&"next".to_string()).unwrap());

    let error = Decoder::new(&bytes).decode::<String>().unwrap_err();
    assert_matches!(error, Error::Corrupt { .. });
}

/// Checks that the innermost collection of `T` is refused if it claims billions of elements and has
/// only a few bytes. `outer_lengths` are the lengths of the collections around it.
fn assert_refuses_huge_lengths<T>(outer_lengths: &[u8])
where
    T: DeserializeOwned + Serialize + Default + Debug + 'static,
{
    for length in [u64::MAX, u64::MAX / 2, 1 << 40, 1 << 32, u64::from(u32::MAX)] {
        let body = [outer_lengths, &wide_number(length), &[1; 20]].concat();
        let error = decode_with_limit::<T>(&frame(&T::default(), &body), TEST_LIMIT).unwrap_err();
        assert_matches!(error, Error::Corrupt { .. } | Error::OverLimit { .. });
    }
}

#[test]
fn a_length_is_not_believed() {
    // These elements would exhaust the memory.
    assert_refuses_huge_lengths::<String>(&[]);
    assert_refuses_huge_lengths::<serde_bytes::ByteBuf>(&[]);
    assert_refuses_huge_lengths::<Vec<u8>>(&[]);
    assert_refuses_huge_lengths::<Vec<[u128; 32]>>(&[]);
    assert_refuses_huge_lengths::<Vec<Vec<Vec<String>>>>(&[9, 9]);
    assert_refuses_huge_lengths::<BTreeMap<u8, ()>>(&[]);

    // These take no bytes, so the end of the input would not stop the decoder.
    assert_refuses_huge_lengths::<Vec<()>>(&[]);
    assert_refuses_huge_lengths::<Vec<Vec<()>>>(&[1]);
    assert_refuses_huge_lengths::<BTreeMap<(), ()>>(&[]);
    assert_refuses_huge_lengths::<Vec<PhantomData<u8>>>(&[]);
}

/// The decoder counts the elements up to the default limit, which takes seconds.
#[test]
#[ignore = "endurance"]
fn the_default_limit_ends_elements_without_bytes() {
    let endless = frame(&Vec::<()>::new(), &wide_number(u64::MAX));
    assert_matches!(decode::<Vec<()>>(&endless), Err(Error::OverLimit { .. }));
}

#[test]
fn the_frames_length_is_not_believed_either() {
    let mut bytes = encode(&"x".to_string()).unwrap()[..FINGERPRINT_BYTES].to_vec();
    bytes.extend(wide_number(u64::MAX));
    let error = decode::<String>(&bytes).unwrap_err();
    assert_matches!(error, Error::OverLimit { offset, .. } if offset == bytes.len());

    // No number begins with this byte.
    bytes[FINGERPRINT_BYTES] = 255;
    let error = decode::<String>(&bytes).unwrap_err();
    assert_matches!(error, Error::Corrupt { offset: FINGERPRINT_BYTES, .. });
}

#[test]
fn the_limit_can_be_moved() {
    let bytes = encode(&"x".repeat(1000)).unwrap();

    let error = Decoder::with_limit(&bytes, 999).decode::<String>().unwrap_err();
    assert_matches!(error, Error::OverLimit { limit: 999, .. });
    assert_eq!(Decoder::with_limit(&bytes, 2000).decode::<String>().unwrap().len(), 1000);
    assert!(Decoder::with_limit(&bytes, 0).decode::<String>().is_err());
}

#[test]
fn errors_say_what_to_do() {
    let error = decode::<Op>(&encode(&1u8).unwrap()).unwrap_err().to_string();
    assert!(error.contains("expected Op"), "{error}");
    assert!(error.contains(&Fingerprint::of::<u8>().to_string()), "{error}");

    let error = decode::<u8>(&[]).unwrap_err().to_string();
    assert!(error.starts_with("byte 0: the input ends here"), "{error}");
}
