//! Types that check their input hide nothing that follows them.

#![allow(dead_code, reason = "some types are only described")]

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::num::NonZeroU32;
use std::time::{Duration, SystemTime};

use labgob::{Description, Error, Fingerprint, LIMIT, MAX_DEPTH, NewFields};
use labgob::{decode, decode_with_limit, encode, encode_as, encode_with_limit};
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
account!(grown_twice {
    pub balance: u64, pub debt: u64, #[serde(default)] pub limit: u64, #[serde(default)] pub fee: u8
});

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
    assert_eq!(Fingerprint::shallow_of::<Request<Name, first::Account>>(), Some(shallow));
    assert_eq!(Fingerprint::shallow_of::<u8>(), None);
    let today = Description::of::<Request<Name, first::Account>>();
    assert_eq!(today.in_full(shallow), today.fingerprint);
    let written = encode_as(&Request::Put(anna(), FIRST), shallow, NewFields::Refuse, LIMIT);
    assert_eq!(written.unwrap(), in_tuple);
}

/// The fingerprints that early releases gave `BTreeMap<Name, T>` and `Request<Name, T>`, for any
/// `T`.
const SHALLOW_MAP: [u8; 4] = [110, 164, 225, 243];
const SHALLOW_REQUEST: [u8; 4] = [206, 71, 11, 26];

/// What an early release wrote for a map with one entry, and for a `Put`, whose `T` has these
/// bytes.
fn early(value: &[u8]) -> [Vec<u8>; 2] {
    let head = [6 + value.len() as u8, 1, 4, b'a', b'n', b'n', b'a'];
    [SHALLOW_MAP, SHALLOW_REQUEST].map(|fingerprint| [&fingerprint[..], &head, value].concat())
}

/// Reads both values of [`early`].
fn read_early<T: serde::de::DeserializeOwned + 'static>(value: &[u8]) -> [Result<T, Error>; 2] {
    let [in_map, in_tuple] = early(value);
    let put = |request| match request {
        Request::<Name, T>::Put(_, value) => value,
        Request::Clear => panic!("another variant"),
    };
    let entry = |mut map: BTreeMap<Name, T>| map.remove(&anna()).unwrap();
    [decode(&in_map).map(entry), decode(&in_tuple).map(put)]
}

#[test]
fn a_shallow_value_is_read_with_todays_definition_if_that_fits() {
    type Ledger<A> = (Vec<A>, Vec<u8>);
    // One account, and the list [0]. With a third field, it is an account and an empty list.
    let bytes = [1, 101, 7, 1, 0];
    for read in read_early::<Ledger<grown::Account>>(&bytes) {
        assert_eq!(read, Ok((vec![grown::Account { limit: 1, ..GROWN }], vec![])));
    }
    let is_ambiguous = labgob::is_ambiguous::<BTreeMap<Name, Ledger<grown::Account>>>;
    assert!(is_ambiguous(&early(&bytes)[0]) && !is_ambiguous(&early(&[1, 101, 7, 1, 9])[0]));
    // Today's definition does not fit, and two older ones do.
    for read in read_early::<Ledger<grown_twice::Account>>(&bytes) {
        let error = read.expect_err("the value is misread").to_string();
        assert!(error.contains("Account") && error.contains("serde(default)"), "{error}");
    }
    for read in read_early::<Ledger<first::Account>>(&bytes) {
        assert_eq!(read, Ok((vec![FIRST], vec![0])));
    }
    for read in read_early::<Ledger<grown::Account>>(&[1, 101, 7, 1, 9]) {
        assert_eq!(read, Ok((vec![GROWN], vec![9])), "only one definition fits");
    }
}

#[test]
fn definitions_that_read_a_shallow_value_alike_are_no_conflict() {
    #[derive(PartialEq, Debug, Deserialize)]
    struct Marked {
        #[serde(alias = "count")]
        number: u8,
        #[serde(default)]
        mark: (),
    }
    for read in read_early(&[3]) {
        assert_eq!(read, Ok(Marked { number: 3, mark: () }));
    }
}

#[test]
fn many_structs_behind_a_shallow_fingerprint_grow_at_once() {
    macro_rules! structs {
        ($($name:ident)*) => {$(
            #[derive(PartialEq, Debug, Default, Deserialize)]
            struct $name {
                old: u8,
                #[serde(default)]
                new: u8,
            }
        )*};
    }
    structs!(A B C D E F G H I J K L M N O);
    for read in read_early::<(A, B, C, D, E, F, G, H)>(&[0; 8]) {
        assert_eq!(read, Ok(Default::default()));
    }
    type Many = (A, B, C, D, E, F, G, H, I, J, K, L, M, N, O);
    assert!(read_early::<Many>(&[0; 30]).iter().all(Result::is_ok), "no struct has grown");
    for read in read_early::<Many>(&[0; 31]) {
        let error = read.map(drop).expect_err("32,768 definitions are too many").to_string();
        assert!(error.contains("serde(default)"), "{error}");
    }
}

#[test]
fn a_wrong_reading_makes_up_no_endless_list() {
    #[derive(PartialEq, Debug, Default, Deserialize)]
    #[serde(default)]
    struct Optional {
        number: u8,
    }
    // If the struct had no fields, the first nine bytes would be the length of the list.
    let read = decode_with_limit::<BTreeMap<Name, (Optional, Vec<Optional>, [u8; 8])>>;
    let value = [&[253, 0][..], &[0x7f; 8]].concat();
    assert!(read(&early(&value)[0], labgob::NO_LIMIT).is_ok());
}

/// As a `HashMap` does, this list has another order each time that it is read.
#[test]
fn a_value_without_a_fixed_order_can_be_written_for_early_releases() {
    #[derive(Serialize, Deserialize)]
    #[serde(from = "Vec<u8>")]
    struct Unordered(Vec<u8>);

    impl From<Vec<u8>> for Unordered {
        fn from(list: Vec<u8>) -> Unordered {
            Unordered(list.into_iter().rev().collect())
        }
    }
    let (value, shallow) =
        (map(anna(), Unordered(vec![1, 2])), Fingerprint::of_value(&SHALLOW_MAP));
    let written = encode_as(&value, shallow.unwrap(), NewFields::Refuse, LIMIT);
    assert_eq!(written.as_ref(), Ok(&early(&[2, 1, 2])[0]));
}

/// Wraps `leaf` until the value behind the key has `MAX_DEPTH` levels. It must pass the codec on
/// less stack than a simulated task has, in a map and in a tuple, and one more level must not.
fn check_deepest<T>(levels: usize, leaf: fn() -> T, wrap: fn(T) -> T)
where
    T: PartialEq + Serialize + serde::de::DeserializeOwned + 'static,
{
    let of = move |wraps| (0..wraps).fold(leaf(), |inner, _| wrap(inner));
    let wraps = (MAX_DEPTH - 1) / levels - 1;
    let in_map = move || {
        assert!(decode(&encode(&map(anna(), of(wraps))).unwrap()) == Ok(map(anna(), of(wraps))));
    };
    let in_tuple = move || {
        assert!(decode(&encode(&(anna(), of(wraps))).unwrap()) == Ok((anna(), of(wraps))));
        assert_eq!(encode(&(anna(), of(wraps + 2))), Err(Error::TooDeep { limit: MAX_DEPTH }));
    };
    let with_stack = |bytes| std::thread::Builder::new().stack_size(bytes);
    with_stack(256 << 10).spawn(in_map).unwrap().join().unwrap();
    with_stack(MAX_DEPTH * (5 << 10)).spawn(in_tuple).unwrap().join().unwrap();
}

#[test]
fn values_behind_a_checked_key_nest_as_deep_as_others() {
    #[derive(PartialEq, Serialize, Deserialize)]
    struct Tree {
        children: Vec<Tree>,
    }
    check_deepest(2, || Tree { children: Vec::new() }, |tree| Tree { children: vec![tree] });

    #[derive(PartialEq, Serialize, Deserialize)]
    enum Chain {
        End,
        Link { next: Box<Chain> },
    }
    check_deepest(1, || Chain::End, |next| Chain::Link { next: Box::new(next) });

    #[derive(PartialEq, Serialize, Deserialize)]
    struct Wrapped(Option<Box<Wrapped>>);
    check_deepest(1, || Wrapped(None), |inner| Wrapped(Some(Box::new(inner))));
}

#[test]
fn the_size_of_a_value_behind_a_checked_key_does_not_lower_its_depth() {
    #[derive(Default, Serialize, Deserialize)]
    struct Large {
        padding: [u64; 32],
        next: Option<Box<Large>>,
    }
    let wrap = |next, _| Large { next: Some(Box::new(next)), ..Large::default() };
    let bytes = encode(&map(uuid(), (0..60).fold(Large::default(), wrap))).unwrap();
    assert!(decode::<BTreeMap<Uuid, Large>>(&bytes).is_ok());
}

#[test]
fn a_witness_does_not_count_against_the_limit() {
    let (value, size) = ((anna(), FIRST), 5 + 2);
    let bytes = encode_with_limit(&value, size).unwrap();
    assert_eq!(encode_with_limit(&value, size - 1), Err(Error::TooLarge { limit: size - 1 }));
    assert_eq!(decode_with_limit(&bytes, size), Ok(value));
    let refused = decode_with_limit::<(Name, first::Account)>(&bytes, size - 1);
    assert!(matches!(refused, Err(Error::OverLimit { .. })), "{refused:?}");
}

#[test]
fn a_hidden_part_that_cannot_be_read_is_an_error_of_the_decoder() {
    #[derive(PartialEq, Debug, Serialize, Deserialize)]
    #[serde(untagged)]
    enum Any {
        Number(u8),
    }
    let unused = map(uuid(), None::<Any>);
    assert_eq!(decode(&encode(&unused).unwrap()), Ok(unused));
    let used = encode(&map(uuid(), Some(Any::Number(1)))).unwrap();
    let read = decode::<BTreeMap<Uuid, Option<Any>>>(&used);
    assert!(matches!(read, Err(Error::Unsupported { .. })), "{read:?}");

    let invalid = encode(&(Name("bob".into()), FIRST)).unwrap();
    let read = decode::<(Name, first::Account)>(&invalid);
    assert!(matches!(read, Err(Error::Corrupt { .. })), "{read:?}");
}
