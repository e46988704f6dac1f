//! Types that check their input hide nothing that follows them.

#![allow(dead_code, reason = "some types are only described")]

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::num::NonZeroU32;
use std::time::{Duration, SystemTime};

use labgob::{Description, Error, Fingerprint, LIMIT, NewFields, decode, encode, encode_as};
use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;

/// A type that accepts only some values of another one.
macro_rules! checked {
    ($name:ident($inner:ty = $text:literal), $accepts:expr) => {
        #[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
        #[serde(try_from = $text, into = $text)]
        pub struct $name($inner);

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

checked!(Uuid(ByteBuf = "ByteBuf"), |bytes| bytes.len() == 16);
checked!(Url(String = "String"), |text| text.starts_with("https://"));
// These two accept no made-up value.
checked!(Name(String = "String"), |text| text == "anna");
checked!(Port(u16 = "u16"), |port| *port >= 1024);

macro_rules! account {
    ($build:ident { $($field:tt)* }) => {
        mod $build {
            #[derive(PartialEq, Debug, serde::Serialize, serde::Deserialize)]
            pub struct Account { $($field)* }
        }
    };
}

account!(first { pub balance: u64, pub debt: u64 });
account!(moved { pub debt: u64, pub balance: u64 });
account!(signed { pub balance: i64, pub debt: u64 });
account!(shrunk { pub balance: u64 });
account!(grown { pub balance: u64, pub debt: u64, #[serde(default)] pub limit: u64 });

const FIRST: first::Account = first::Account { balance: 101, debt: 7 };
const GROWN: grown::Account = grown::Account { balance: 101, debt: 7, limit: 0 };

#[derive(PartialEq, Debug, Serialize, Deserialize)]
enum Request<K, V> {
    Clear,
    Put(K, V),
}

/// `$shape<K, V>` is read with the same and with a grown `V`, and refused with any other.
macro_rules! check {
    ($shape:ident, $make:expr, $key:expr) => {{
        let bytes = encode(&$make($key, FIRST)).unwrap();
        assert_eq!(decode(&bytes), Ok($make($key, FIRST)));
        assert_eq!(decode(&bytes), Ok($make($key, GROWN)));
        fn refuses<K, V>(_: K, bytes: &[u8]) -> bool
        where
            K: Ord + serde::de::DeserializeOwned + 'static,
            V: serde::de::DeserializeOwned + 'static,
        {
            matches!(decode::<$shape<K, V>>(bytes), Err(Error::WrongType { .. }))
        }
        assert!(refuses::<_, moved::Account>($key, &bytes), "{:?}", $key);
        assert!(refuses::<_, signed::Account>($key, &bytes), "{:?}", $key);
        assert!(refuses::<_, shrunk::Account>($key, &bytes), "{:?}", $key);
    }};
}

fn map<K: Ord, V>(key: K, value: V) -> BTreeMap<K, V> {
    BTreeMap::from([(key, value)])
}

fn uuid() -> Uuid {
    Uuid(ByteBuf::from([7; 16]))
}

fn anna() -> Name {
    Name("anna".into())
}

#[test]
fn a_value_behind_a_checked_key_may_grow_and_not_change() {
    macro_rules! keys {
        ($($key:expr),*) => {$(
            check!(BTreeMap, map, $key);
            check!(Request, Request::Put, $key);
        )*};
    }
    keys!(uuid(), anna(), (Port(8080), Url("https://x".into())));
}

#[test]
fn common_types_need_no_witness() {
    type Common = (Uuid, Url, NonZeroU32, IpAddr, SocketAddr, Duration, SystemTime, char);
    let (then, now) = (
        Description::of::<(Common, first::Account)>(),
        Description::of::<(Common, signed::Account)>(),
    );
    let change = now.check(&then).unwrap_err();
    assert_eq!(change.to_string(), "`balance` of Account was u64 and is i64");
    assert_eq!(encode(&(uuid(), FIRST)).unwrap().len(), 5 + 17 + 2);
    assert_eq!(encode(&map(anna(), FIRST)).unwrap().len(), 5 + 1 + 5 + 2);
    assert_eq!(encode(&(anna(), FIRST)).unwrap().len(), 5 + (9 + 4) + 5 + 2);
}

#[test]
fn a_damaged_witness_is_an_error() {
    let bytes = encode(&(anna(), vec![FIRST])).unwrap();
    for at in 5..5 + 13 {
        let mut damaged = bytes.clone();
        damaged[at] ^= 0xff;
        // A lost struct is taken to have today's fields.
        let is_struct = (6..10).contains(&at);
        let read = decode::<(Name, Vec<first::Account>)>(&damaged);
        assert_eq!(read.ok(), is_struct.then(|| (anna(), vec![FIRST])), "byte {at}");
    }
}

/// The bytes are those that earlier releases wrote.
#[test]
fn values_with_shallow_fingerprints_are_read_and_written() {
    let in_map = [110, 164, 225, 243, 8, 1, 4, b'a', b'n', b'n', b'a', 101, 7];
    assert_eq!(decode(&in_map), Ok(map(anna(), FIRST)));
    assert_eq!(decode(&in_map), Ok(map(anna(), GROWN)));
    let in_tuple = [206, 71, 11, 26, 8, 1, 4, b'a', b'n', b'n', b'a', 101, 7];
    assert_eq!(decode(&in_tuple), Ok(Request::Put(anna(), FIRST)));

    let shallow = Fingerprint::of_value(&in_tuple).unwrap();
    assert!(shallow.is_shallow_for::<Request<Name, first::Account>>());
    assert!(!Fingerprint::of::<u8>().is_shallow_for::<u8>());
    let written = encode_as(&Request::Put(anna(), FIRST), shallow, NewFields::Refuse, LIMIT);
    assert_eq!(written.unwrap(), in_tuple);
}
