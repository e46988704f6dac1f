//! serde does not know modules, so it calls both `get::Args` and `put::Args` just `Args`. When
//! `Description::check` explains an incompatible change, it must not confuse the two.

#![expect(dead_code, reason = "the types are only described")]

use labgob::{Change, Description};

/// Describes one build of a program that has a `get::Args` and a `put::Args` with these fields.
macro_rules! describe {
    (get $get_fields:tt, put $put_fields:tt) => {{
        mod get {
            #[derive(serde::Deserialize)]
            pub struct Args $get_fields
        }
        mod put {
            #[derive(serde::Deserialize)]
            pub struct Args $put_fields
        }
        Description::of::<(get::Args, put::Args)>()
    }};
}

/// The result of a check that finds a field of `Args` which only a newer build has.
fn unknown_field(field: &str) -> Result<(), Change> {
    Err(Change::Unknown { name: "Args".to_owned(), part: field.to_owned() })
}

#[test]
fn an_older_build_names_the_new_field() {
    let older = describe!(get { id: u8 }, put { key: u8, value: u8 });
    let newer = describe!(get { id: u8 }, put { key: u8, value: u8, ttl: u8 });
    assert_eq!(older.check(&newer), unknown_field("ttl"));
}

#[test]
fn an_older_build_names_a_new_field_if_both_structs_have_grown() {
    let older = describe!(get { key: u8 }, put { key: u8, value: u8 });
    let newer = describe!(get { key: u8, wait: bool }, put { key: u8, value: u8, ttl: u8 });
    assert_eq!(older.check(&newer), unknown_field("ttl"));
}

/// `get::Args` has the longer common prefix with the stored `put::Args`, but fewer of its fields.
#[test]
fn a_first_field_of_another_type_is_named() {
    let stored = describe!(get { key: u8 }, put { key: u8, value: u8 });
    let current = describe!(get { key: u8 }, put { key: u16, value: u8 });

    let change = current.check(&stored).unwrap_err();
    assert_eq!(change.to_string(), "`key` of Args was u8 and is u16");
}

/// Both structs share one field with the stored `put::Args`, but `get::Args` has not changed.
#[test]
fn a_renamed_field_is_not_mistaken_for_one_of_a_newer_build() {
    let stored = describe!(get { key: u8 }, put { key: u8, value: u8 });
    let current = describe!(get { key: u8 }, put { key: u8, content: u8 });

    let change = current.check(&stored).unwrap_err();
    assert_eq!(change.to_string(), "`value` is missing in Args");
}
