//! Types that labgob cannot store and read back, each because of a different serde attribute.
//!
//! A starting server checks its types with sample values. That finds the flaws of [`Status`] and
//! [`Any`], whereas those of [`Late`] and [`Order`] show only when a snapshot is taken. Wrapping a
//! type in [`Json`] is a way to store it all the same.

use labgob_json::Json;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::FULL_LOG;
use crate::early_builds::Name;

/// The number of the first [`Late`] item that cannot be read back. A good snapshot precedes it.
pub const FIRST_LATE: u64 = FULL_LOG;

/// A value that the tests' machine stores, one for each request.
pub trait Item: Clone + PartialEq + Serialize + DeserializeOwned + Send + 'static {
    /// The item of the request with this number.
    fn new(number: u64) -> Self;
}

/// A type that is misread. serde counts the skipped variant when it encodes but not when it
/// decodes, so `Paid` would come back as `Refunded`.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub enum Status {
    #[serde(skip)]
    #[expect(dead_code)]
    Draft,
    Paid,
    Refunded,
}

impl Item for Status {
    fn new(_: u64) -> Status {
        Status::Paid
    }
}

/// A type that labgob cannot even encode, because an untagged enum needs a self-describing format.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
#[serde(untagged)]
pub enum Any {
    Number(u64),
}

impl Item for Any {
    fn new(number: u64) -> Any {
        Any::Number(number)
    }
}

impl Item for Json<Any> {
    fn new(number: u64) -> Json<Any> {
        Json(Any::Number(number))
    }
}

/// A type whose flaw shows late. Its second variant cannot be decoded, so no check of the type can
/// see it, and it appears only from [`FIRST_LATE`] on.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub enum Late {
    Early,
    #[serde(skip_deserializing)]
    Late,
}

/// For tests that need a type without a flaw, and stop before [`FIRST_LATE`].
pub type Sound = Late;

impl Item for Late {
    fn new(number: u64) -> Late {
        if number < FIRST_LATE { Late::Early } else { Late::Late }
    }
}

/// A type whose flaw, the omitted `memo`, is hidden from the check at the start. That check stops
/// at `customer`, because a [`Name`] accepts none of its sample values.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub struct Order {
    customer: Name,
    #[serde(skip_serializing_if = "Option::is_none")]
    memo: Option<String>,
}

impl Item for Order {
    fn new(_: u64) -> Order {
        Order { customer: "anna".to_owned().try_into().unwrap(), memo: None }
    }
}
