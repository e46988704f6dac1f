//! A type that panics at a made-up value is treated exactly like one that returns an error.

use std::collections::BTreeMap;

use labgob::{Fingerprint, decode, encode};
use serde::{Deserialize, Deserializer, Serialize};

/// A range that must not be empty. The made-up one is, because all made-up numbers are 1.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize)]
#[serde(transparent)]
struct Hours<const PANICS: bool>((u32, u32));

impl<'de, const PANICS: bool> Deserialize<'de> for Hours<PANICS> {
    fn deserialize<D: Deserializer<'de>>(input: D) -> Result<Self, D::Error> {
        let (start, end) = Deserialize::deserialize(input)?;
        if start < end {
            return Ok(Hours((start, end)));
        }
        assert!(!PANICS, "an empty range");
        Err(serde::de::Error::custom("an empty range"))
    }
}

#[derive(PartialEq, Debug, Serialize, Deserialize)]
struct Room<H: Ord> {
    open: H,
    bookings: BTreeMap<H, String>,
    cleaning: Option<H>,
    requests: Vec<Request<H>>,
    seats: u16,
}

#[derive(PartialEq, Debug, Serialize, Deserialize)]
enum Request<H> {
    Book { hours: H, team: String },
    Cancel(H),
    Rename(String),
}

/// Compares the bytes, which begin with the fingerprint and any witness.
macro_rules! assert_same_encoding {
    (|$hours:ident| $value:expr) => {{
        let $hours = Hours::<true>((9, 10));
        let panicking = $value;
        let $hours = Hours::<false>((9, 10));
        let bytes = encode(&$value).unwrap();
        assert_eq!(encode(&panicking).as_ref(), Ok(&bytes));
        assert_eq!(decode(&bytes), Ok(panicking));
    }};
}

#[test]
fn a_panic_gives_the_same_encoding_as_an_error() {
    assert_same_encoding!(|hours| hours);
    assert_same_encoding!(|hours| (hours, "hidden".to_owned()));
    assert_same_encoding!(|hours| Request::Cancel(hours));
    assert_same_encoding!(|hours| Room {
        open: hours,
        bookings: BTreeMap::from([(hours, "sales".to_owned())]),
        cleaning: Some(hours),
        requests: vec![Request::Book { hours, team: "legal".to_owned() }],
        seats: 12,
    });
}

#[test]
fn what_follows_the_panic_is_part_of_the_fingerprint() {
    assert_ne!(
        Fingerprint::of::<(Option<Hours<true>>, u8)>(),
        Fingerprint::of::<(Option<Hours<true>>, u16)>()
    );
}

#[test]
fn the_check_accepts_such_a_type() {
    assert!(labgob::check_type::<Room<Hours<true>>>().is_ok());
}

#[test]
fn a_panic_hook_can_tell_made_up_values_from_real_ones() {
    /// Accepts only made-up values.
    #[derive(PartialEq, Debug, Serialize)]
    struct Probe;

    impl<'de> Deserialize<'de> for Probe {
        fn deserialize<D: Deserializer<'de>>(input: D) -> Result<Probe, D::Error> {
            <()>::deserialize(input)?;
            if labgob::is_trying_made_up_values() {
                return Ok(Probe);
            }
            Err(serde::de::Error::custom("a real value"))
        }
    }

    // What follows is described in full, and so needs no witness, only if the probe is accepted.
    let bytes = encode(&(Probe, 7_u8)).unwrap();
    assert_eq!(bytes, encode(&((), 7_u8)).unwrap());
    assert!(decode::<(Probe, u8)>(&bytes).is_err());
}
