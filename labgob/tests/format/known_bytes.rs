//! The exact bytes of the format, so that any change of the format shows here first.

use labgob::{Fingerprint, encode};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::frames::{FINGERPRINT_BYTES, HEADER_BYTES, SINGLE_BYTE_MAX};
use crate::samples::{AppendEntries, Entry, Everything, Op, everything};

/// The bytes after the fingerprint and the length.
fn body<T: Serialize + DeserializeOwned + 'static>(value: &T) -> Vec<u8> {
    let bytes = encode(value).unwrap();
    // The first byte of the length is the length itself, or announces two or four more bytes.
    let length_width = match bytes[FINGERPRINT_BYTES] {
        0..=250 => 1,
        251 => 3,
        252 => 5,
        other => panic!("length starts with {other}"),
    };
    bytes[FINGERPRINT_BYTES + length_width..].to_vec()
}

/// Checks that labgob's body for `value` is what bincode's own serde layer writes.
#[track_caller]
fn assert_same_as_bincode<T: Serialize + DeserializeOwned + 'static>(value: &T) {
    let expected = bincode::serde::encode_to_vec(value, bincode::config::standard()).unwrap();
    assert_eq!(body(value), expected);
}

#[test]
fn a_frame_is_fingerprint_length_body() {
    let fingerprint = [0x6a, 0xca, 0x63, 0xd7];
    let length = [3];
    let body = [251, 44, 1]; // Two bytes follow, and 44 + 256 is 300.
    assert_eq!(encode(&300u16).unwrap(), [&fingerprint[..], &length, &body].concat());

    assert_eq!(encode(&()).unwrap().len(), HEADER_BYTES);
}

#[test]
fn bodies_are_those_of_bincode() {
    assert_same_as_bincode(&everything());
    assert_same_as_bincode(&Op::Batch(vec![Op::Nothing, Op::Put("k".into(), "ä".repeat(200), 1)]));
    assert_same_as_bincode(&"x".repeat(100_000));
    assert_same_as_bincode(&Ok::<Vec<i64>, String>(vec![0, -1, 1, i64::MIN]));
}

/// labgob encodes some unsigned integers itself, so try those on both sides of each width's limit.
#[test]
fn integers_change_their_width_where_those_of_bincode_do() {
    let boundaries = [0, u64::from(u8::MAX), u64::from(u16::MAX), u64::from(u32::MAX), u64::MAX];
    let mut numbers = Vec::new();
    for boundary in boundaries {
        numbers.extend((-7..=8).map(|distance| boundary.wrapping_add_signed(distance)));
    }

    assert_same_as_bincode(&numbers);
    assert_same_as_bincode(&numbers.iter().map(|&number| number as u32).collect::<Vec<_>>());
    assert_same_as_bincode(&numbers.iter().map(|&number| number as u16).collect::<Vec<_>>());
}

/// These are examples of the table on the crate's front page.
#[test]
fn values_look_as_the_guide_says() {
    assert_eq!(body(&250u64), [250]);
    assert_eq!(body(&251u64), [251, 251, 0]);
    assert_eq!(body(&65_536u32), [252, 0, 0, 1, 0]);
    assert_eq!(body(&-2i32), [3]);
    assert_eq!(body(&1.0f32), [0, 0, 128, 63]);
    assert_eq!(body(&'ß'), [0xc3, 0x9f]);
    assert_eq!(body(&"ab".to_string()), [2, b'a', b'b']);
    assert_eq!(body(&(None::<u8>, Some(9u8))), [0, 1, 9]);
    assert_eq!(body(&vec![true, false]), [2, 1, 0]);
    assert_eq!(body(&Op::Nothing), [3]);
    assert_eq!(body(&Op::Get { key: "k".into() }), [0, 1, b'k']);
    assert_eq!(body(&Entry { term: 1, command: vec![9, 8] }), [1, 2, 9, 8]);
}

/// The size of the length field varies between values of one type. The encoder first guesses it,
/// and the result must not depend on the guess.
#[test]
fn the_length_takes_as_little_as_it_can() {
    // The order makes the guess too narrow and too wide, and crosses both limits below.
    for length in [0, 1000, 10, 70_000, 249, 250, 251, 252, 65_532, 65_533, 5] {
        let text = "y".repeat(length);
        let bytes = encode(&text).unwrap();

        let body_bytes = body(&text).len();
        let length_width = if body_bytes <= SINGLE_BYTE_MAX {
            1
        } else if body_bytes <= usize::from(u16::MAX) {
            3
        } else {
            5
        };
        assert_eq!(
            bytes.len(),
            FINGERPRINT_BYTES + length_width + body_bytes,
            "string of {length}"
        );
        assert_eq!(labgob::decode::<String>(&bytes).unwrap().len(), length);
    }
}

/// Other processes and other builds must compute the same fingerprints. The numbers have no
/// meaning.
#[test]
fn fingerprints_are_the_same_everywhere() {
    assert_eq!(Fingerprint::of::<u64>().to_string(), "a72273cb");
    assert_eq!(Fingerprint::of::<Vec<Option<String>>>().to_string(), "023a3858");
    assert_eq!(Fingerprint::of::<Entry>().to_string(), "cc0d710e");
    assert_eq!(Fingerprint::of::<AppendEntries>().to_string(), "026b72c3");
    assert_eq!(Fingerprint::of::<Op>().to_string(), "b7747e0c");
    assert_eq!(Fingerprint::of::<Everything>().to_string(), "0fb5a115");
}
