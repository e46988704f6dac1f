//! A type may only grow at its end. After any other change, old values must be refused, with an
//! error that names the field or variant.
//!
//! Fingerprints ignore modules, so a module such as `old` stands for another build of a program.

use std::assert_matches;

use labgob::{Description, Error, decode, encode};
use serde::{Deserialize, Serialize};

use super::releases::{first, second};
use super::stored_description;

#[test]
fn an_older_definition_does_not_read_newer_values() {
    let bytes = encode(&second::Request::Read("x".into())).unwrap();
    assert_matches!(decode::<first::Request>(&bytes), Err(Error::WrongType { .. }));
}

#[test]
fn a_new_field_without_a_default_is_named() {
    mod old {
        use serde::{Deserialize, Serialize};

        #[derive(Serialize, Deserialize)]
        pub struct Item(pub Vec<Part>);
        #[derive(Serialize, Deserialize)]
        pub struct Part {
            pub size: u64,
        }
    }
    #[derive(Debug, Deserialize)]
    struct Item(Vec<Part>);
    #[derive(Debug, Deserialize)]
    struct Part {
        size: u64,
        colour: String,
    }

    let bytes = encode(&old::Item(vec![old::Part { size: 1 }])).unwrap();
    let error = decode::<Item>(&bytes).unwrap_err();
    assert_matches!(error, Error::NoDefault { name: "Part", field: "colour", .. });
}

/// Checks that the `new` definition of `T` refuses a `value` of the `old` one, and that their
/// descriptions name the `change`.
macro_rules! assert_refused {
    (old: $old:item new: $new:item value: $value:expr, change: $change:literal) => {{
        mod old { #[derive(serde::Serialize, serde::Deserialize)] $old }
        mod new { #[derive(Debug, serde::Serialize, serde::Deserialize)] $new }

        let bytes = { use old::T; encode(&$value).unwrap() };
        let error = decode::<new::T>(&bytes).unwrap_err();
        assert_matches!(error, Error::WrongType { .. });

        let stored = stored_description::<old::T>();
        let change = Description::of::<new::T>().check(&stored).unwrap_err();
        assert_eq!(change.to_string(), $change);
    }};
}

#[test]
fn a_removed_or_renamed_part_is_refused_and_named() {
    assert_refused! {
        old: pub enum T { A, B, C }
        new: pub enum T { A, B }
        value: T::A, change: "T has no `C`"
    }
    assert_refused! {
        old: pub enum T { A, B, C }
        new: pub enum T { B, C }
        value: T::B, change: "`A` is missing in T"
    }
    assert_refused! {
        old: pub struct T { pub a: u8, pub b: u8 }
        new: pub struct T { a: u8 }
        value: T { a: 1, b: 2 }, change: "T has no `b`"
    }
    assert_refused! {
        old: pub enum T { A, B }
        new: pub enum T { A, Other, C }
        value: T::A, change: "`B` is missing in T"
    }
}

#[test]
fn a_moved_part_is_refused_and_named() {
    assert_refused! {
        old: pub enum T { A, B }
        new: pub enum T { B, A }
        value: T::A, change: "`A` of T has moved"
    }
    assert_refused! {
        old: pub enum T { A, B }
        new: pub enum T { A, New, B }
        value: T::A, change: "`B` of T has moved"
    }
}

#[test]
fn a_part_of_another_type_is_refused_and_named() {
    assert_refused! {
        old: pub struct T { pub a: u8 }
        new: pub struct T { a: u16 }
        value: T { a: 1 }, change: "`a` of T was u8 and is u16"
    }
    assert_refused! {
        old: pub enum T { A, B(Vec<u8>) }
        new: pub enum T { A, B(Vec<char>) }
        value: T::A, change: "`B` of T was [u8] and is [char]"
    }
}

#[test]
fn a_type_with_another_name_is_refused() {
    #[derive(Serialize, Deserialize)]
    enum U {
        A,
        B,
    }
    #[derive(Debug, Deserialize)]
    enum T {
        A,
        B,
        C,
    }
    assert_matches!(decode::<T>(&encode(&U::A).unwrap()), Err(Error::WrongType { .. }));
}

#[test]
fn a_stored_description_that_is_asked_to_check_says_so() {
    let own = Description::of::<u64>();
    let stored = stored_description::<u64>();
    assert_eq!(own.check(&stored), Ok(()));
    let problem = stored.check(&own).unwrap_err().to_string();
    assert!(problem.contains("use `Description::of`"), "{problem}");
}
