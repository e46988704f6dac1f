//! Keys that check their input, and several builds of an `Account` to store behind them.
//!
//! labgob discovers the structure of a type by deserializing made-up values. A key that rejects
//! them stops the `Deserialize` of a map or a tuple before it has revealed the account's type.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;

/// Declares a type that wraps `$inner`, and accepts only the values for which `$accepts` is true.
/// serde's attributes need the inner type a second time, as a string.
macro_rules! checked {
    ($name:ident($inner:ty = $inner_name:literal), $accepts:expr) => {
        #[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
        #[serde(try_from = $inner_name, into = $inner_name)]
        pub struct $name(pub $inner);

        impl TryFrom<$inner> for $name {
            type Error = &'static str;
            fn try_from(inner: $inner) -> Result<$name, &'static str> {
                let accepts: fn(&$inner) -> bool = $accepts;
                if accepts(&inner) { Ok($name(inner)) } else { Err("rejected") }
            }
        }

        impl From<$name> for $inner {
            fn from(checked: $name) -> $inner {
                checked.0
            }
        }
    };
}

// These two reject the first made-up value, but accept a later one.
checked!(Uuid(ByteBuf = "ByteBuf"), |bytes| bytes.len() == 16);
checked!(Url(String = "String"), |text| text.starts_with("https://"));

// These two accept no made-up value.
checked!(Name(String = "String"), |text| text == "anna");
checked!(Port(u16 = "u16"), |port| *port >= 1024);

/// Declares the module `$build`, in which `Account` has these fields.
macro_rules! account {
    ($build:ident { $($field:tt)* }) => {
        pub mod $build {
            #[derive(PartialEq, Debug, serde::Serialize, serde::Deserialize)]
            pub struct Account { $($field)* }
        }
    };
}

account!(first { pub balance: u64, pub debt: u64 });

// These builds have changed incompatibly, so they must refuse the accounts of the first one.
account!(moved { pub debt: u64, pub balance: u64 });
account!(signed { pub balance: i64, pub debt: u64 });
account!(shrunk { pub balance: u64 });

// These builds have only appended fields with defaults, so they must read them.
account!(grown { pub balance: u64, pub debt: u64, #[serde(default)] pub limit: u64 });
account!(grown_twice {
    pub balance: u64, pub debt: u64, #[serde(default)] pub limit: u64, #[serde(default)] pub fee: u8
});

/// An account of the first build. Each of its numbers is encoded as one byte.
pub const FIRST: first::Account = first::Account { balance: 101, debt: 7 };
/// [`FIRST`], as the grown build reads it.
pub const GROWN: grown::Account = grown::Account { balance: 101, debt: 7, limit: 0 };

/// Puts a key and a value in a tuple, where the value cannot be reached without a valid key.
#[derive(PartialEq, Debug, Serialize, Deserialize)]
pub enum Request<K, V> {
    Clear,
    Put(K, V),
}

/// A map with one entry.
pub fn map<K: Ord, V>(key: K, value: V) -> BTreeMap<K, V> {
    BTreeMap::from([(key, value)])
}

/// A valid [`Uuid`].
pub fn uuid() -> Uuid {
    Uuid(ByteBuf::from([7; 16]))
}

/// The only valid [`Name`].
pub fn anna() -> Name {
    Name("anna".into())
}
