//! `check_type` names the part that does not round-trip, and accepts unusual types that do.
//!
//! It tests values that it makes up itself. Of the imported keys, `Uuid` accepts one of those and
//! `Name` accepts none, so a flaw behind them is harder to reach.

#![allow(dead_code, reason = "the check makes up its own values")]

use std::assert_matches;
use std::collections::BTreeMap;
use std::marker::PhantomData;

use labgob::{Coverage, Error, NO_LIMIT, RoundTrip as _, check_type};
use labgob_json::Json;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::accounts::{Name, Uuid};

/// Declares each of these types with the usual derives.
macro_rules! with_serde_derives {
    ($($item:item)*) => { $(#[derive(Clone, Serialize, Deserialize)] $item)* };
}

/// Checks that `T` is refused with a message that blames `place` and mentions `remedy`.
#[track_caller]
fn assert_flaw<T: Serialize + DeserializeOwned + 'static>(place: &str, remedy: &str) {
    let flaw = check_type::<T>().expect_err("the type is accepted").to_string();
    assert!(flaw.starts_with(&format!("`{place}` ")) && flaw.contains(remedy), "{flaw}");
}

#[test]
fn a_field_that_needs_a_self_describing_format_is_named() {
    with_serde_derives! {
        struct Document { id: u8, body: Option<Value> }
        struct Flat { #[serde(flatten)] rest: BTreeMap<String, u8> }
        struct Outer { flat: Flat }
    }
    assert_flaw::<Document>("Document.body", "labgob_json");
    assert_flaw::<BTreeMap<Uuid, Document>>("Document.body", "labgob_json");
    assert_flaw::<BTreeMap<Name, Document>>("Document.body", "labgob_json");
    assert_flaw::<Outer>("Outer.flat", "`flatten`");
}

#[test]
fn a_field_that_only_one_side_skips_is_named() {
    with_serde_derives! {
        struct Cached { count: u8, #[serde(default, skip_serializing)] cache: Vec<u8>, last: u8 }
        struct Derived { #[serde(skip_deserializing)] total: u8, count: u8 }
        enum Request { Get, Put { #[serde(skip_serializing_if = "Vec::is_empty")] tags: Vec<u8> } }
    }
    assert_flaw::<Vec<Cached>>("Cached.cache", "`skip_serializing` with `skip`");
    assert_flaw::<Derived>("Derived.total", "`skip_deserializing` with `skip`");
    assert_flaw::<Request>("Request::Put.tags", "remove its `skip_serializing_if`");
}

/// These types write one byte and read one byte, so decoding succeeds, but into the wrong field.
#[test]
fn two_skipped_fields_that_cancel_out_are_noticed() {
    with_serde_derives! {
        struct Both { #[serde(skip_serializing)] pin: u8, #[serde(skip_deserializing)] total: u8 }
        struct Nested { #[serde(skip_serializing)] pin: u8, total: Total }
        struct Total { #[serde(skip_deserializing)] sum: u8 }
    }
    assert_flaw::<Both>("Both.total", "`skip_deserializing` with `skip`");
    assert_flaw::<Nested>("Total.sum", "`skip_deserializing` with `skip`");
}

/// `Serialize` counts the skipped variant and `Deserialize` does not, so `Paid` becomes `Refunded`.
#[test]
fn the_variant_after_a_skipped_one_is_named() {
    with_serde_derives! { enum Status { New, #[serde(skip)] Draft, Paid, Refunded } }
    assert_flaw::<(Uuid, Status)>("Status::Paid", "to the end of the enum");
}

#[test]
fn a_field_that_is_written_as_another_type_is_named() {
    with_serde_derives! { struct Price { #[serde(serialize_with = "as_text")] cents: u8 } }
    fn as_text<S: serde::Serializer>(number: &u8, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(number)
    }
    assert_flaw::<Price>("Price.cents", "written as a string but read as u8");
}

/// The message must not name serde's kind of the type, or a type of the standard library.
#[test]
fn a_flaw_outside_any_field_names_the_checked_type() {
    with_serde_derives! {
        #[serde(tag = "type")]
        enum Event { Noted { text: String } }
        struct Flat { #[serde(flatten)] rest: BTreeMap<String, u8> }
        struct Job { outcome: Result<Event, String> }
    }
    assert_flaw::<Event>("Event", "wrapping it in `labgob_json::Json`");
    assert_flaw::<Flat>("Flat", "wrapping it in `labgob_json::Json`");
    assert_flaw::<Result<Event, String>>("Result<Event, String>", "wrapping it");
    assert_flaw::<BTreeMap<Name, Event>>("BTreeMap<Name, Event>", "wrapping it");
    assert_flaw::<Job>("Job.outcome", "by marking the field");
}

/// Normalises its input to lower case.
#[derive(Clone, Serialize, Deserialize)]
#[serde(from = "String")]
struct Lower(String);

impl From<String> for Lower {
    fn from(text: String) -> Lower {
        Lower(text.to_lowercase())
    }
}

/// Keeps the first letter of its input, and panics if there is none.
#[derive(Clone, Serialize, Deserialize)]
#[serde(from = "String")]
struct Initial(String);

impl From<String> for Initial {
    fn from(text: String) -> Initial {
        Initial(text[..1].to_owned()) // panics at the first made-up value
    }
}

/// Validates two numbers together.
#[derive(Clone, Serialize, Deserialize)]
#[serde(try_from = "(u8, u8)")]
struct Span(u8, u8);

impl TryFrom<(u8, u8)> for Span {
    type Error = &'static str;
    fn try_from((start, end): (u8, u8)) -> Result<Span, &'static str> {
        if start < end { Ok(Span(start, end)) } else { Err("empty") }
    }
}

#[test]
fn unusual_types_that_round_trip_are_accepted() {
    with_serde_derives! {
        /// Uses other names for writing than for reading, and never reads a field without bytes.
        #[serde(rename_all(serialize = "UPPERCASE"))]
        struct Marked { #[serde(skip_deserializing)] mark: PhantomData<u8>, id: Lower, at: Span }
    }
    assert_eq!(check_type::<(Marked, Initial, Json<Value>)>(), Ok(Coverage::Complete));
}

#[test]
fn a_variant_that_cannot_be_written_is_left_untested() {
    with_serde_derives! { enum Retired { Now(u8), #[serde(skip_serializing)] Then(u8) } }
    assert_eq!(check_type::<Retired>(), Ok(Coverage::Partial));
}

/// `Name` leaves the type partly untested, so `check_value` compares the value with its copy.
#[test]
fn a_value_may_be_normalised_on_its_first_round_trip() {
    assert_eq!((None::<Name>, Lower("ANNA".into())).check_value(NO_LIMIT), Ok(()));
}

/// `check_type` obtains its values from `Deserialize`, so it never meets `Draft`.
#[test]
fn a_value_shows_what_its_type_does_not() {
    with_serde_derives! { enum Status { Paid, #[serde(skip_deserializing)] Draft } }
    assert_eq!(check_type::<Status>(), Ok(Coverage::Complete));
    assert_eq!(Status::Paid.check_value(NO_LIMIT), Ok(()));
    assert_matches!(Status::Draft.check_value(NO_LIMIT), Err(Error::Corrupt { .. }));

    // A value over the limit is not checked.
    assert_eq!(vec![Status::Draft; 9].check_value(8), Err(Error::TooLarge { limit: 8 }));
}

#[test]
fn json_is_text_only_in_a_binary_format() {
    let value = Json(json!({"colour": "red"}));
    assert_eq!(labgob::encode(&value), labgob::encode(&r#"{"colour":"red"}"#.to_owned()));
    assert_eq!(serde_json::to_value(&value).unwrap(), *value);
    assert_eq!(serde_json::from_str::<Json<Value>>(r#"{"colour":"red"}"#).unwrap(), value);
}

/// serde does not reveal the name of a tagged enum, or of a struct with a flattened field.
#[test]
fn the_codec_names_an_unsupported_type_as_the_program_does() {
    with_serde_derives! {
        #[serde(tag = "type")]
        enum Event<T> { Noted { note: T } }
        struct Flat { #[serde(flatten)] rest: BTreeMap<String, u8> }
    }
    fn name_in_error<T: Serialize + DeserializeOwned + 'static>(value: T) -> String {
        match labgob::encode(&value) {
            Err(Error::Unsupported { name, .. }) => name,
            other => panic!("expected an unsupported type, got {other:?}"),
        }
    }

    assert_eq!(name_in_error(Event::Noted { note: 1_u8 }), "Event<u8>");
    assert_eq!(name_in_error(vec![Event::Noted { note: 1_u8 }]), "Vec<Event<u8>>");
    assert_eq!(name_in_error(Flat { rest: BTreeMap::new() }), "Flat");

    // RPC clients expect a fingerprint after the first parenthesis, so the tuple must not appear.
    let number = labgob::encode(&1_u8).unwrap();
    let error = labgob::decode::<Event<(u8, u8)>>(&number).map(drop).unwrap_err().to_string();
    assert!(error.contains(", expected Event ("), "{error}");
}
