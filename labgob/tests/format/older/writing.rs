//! `encode_as` writes a value for an older build. It leaves out the fields that were appended
//! since, and refuses the variants that were.
//!
//! Fingerprints ignore modules, so each module stands for one build of a program. `first` and
//! `third` are releases of one service, and some tests have an `old` build of their own.

use std::assert_matches;
use std::collections::BTreeMap;

use labgob::{Error, Fingerprint, NewFields, RequestType, convert, decode, encode, encode_as};
use serde::{Deserialize, Serialize};

use super::encode_like;
use super::releases::{first, third};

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
    let message = "`urgent` of Request::Add does not exist in the older definition";
    assert_eq!(refused.unwrap_err().to_string(), message);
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
        use serde::{Deserialize, Serialize};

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
    assert_matches!(write_old(Mode::Fast, Mode::Fast), Err(Error::New { .. }));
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

    // With 51 items, two maps are all but certain to have different orders.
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
        assert_matches!(write(Item { count: 50, zero, one }), Err(Error::New { .. }));
    }
}

/// The outer `State` occurs in no request, whereas its `Count`s do.
#[test]
fn a_conversion_protects_only_the_structs_of_requests() {
    let convert_state = |changes, resets| {
        let count = third::Count { amount: 5, changes, note: None };
        let state = third::State { counts: [("x".into(), count)].into(), taken: vec![], resets };
        let requests = [RequestType::of::<u64>(), RequestType::of::<Vec<third::Count>>()];
        let definition = Fingerprint::of::<first::State>();
        convert::<third::State>(&encode(&state).unwrap(), definition, &requests)
    };

    let old = first::State { counts: [("x".into(), first::Count { amount: 5 })].into() };
    assert_eq!(convert_state(0, 7), encode(&old));

    let message = "`changes` of Count does not exist in the older definition";
    assert_eq!(convert_state(1, 7).unwrap_err().to_string(), message);
}

#[test]
fn a_conversion_protects_the_fields_of_a_variant() {
    let urgent = third::Request::Add { name: "x".into(), amount: 5, urgent: true, by: None };
    let encoded = encode(&urgent).unwrap();
    let definition = Fingerprint::of::<first::Request>();

    assert_matches!(convert::<third::Request>(&encoded, definition, &[]), Ok(_));
    let requests = [RequestType::of::<third::Operation<third::Request>>()];
    let refused = convert::<third::Request>(&encoded, definition, &requests);
    assert_matches!(refused, Err(Error::New { .. }));
}
