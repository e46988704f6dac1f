//! Types of all kinds with one value each, for tests that damage encoded values or decode the bytes
//! of one type as another.
//!
//! `known_bytes.rs` has the fingerprints of these types, so their names and fields must not change.

use std::collections::{BTreeMap, BTreeSet};

use labgob::{Decoder, Error};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

/// A small struct with a byte string, like an entry of Raft's log.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct Entry {
    pub(crate) term: u64,
    #[serde(with = "serde_bytes")]
    pub(crate) command: Vec<u8>,
}

/// A typical RPC, with other structs inside.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct AppendEntries {
    pub(crate) term: u64,
    pub(crate) leader: usize,
    pub(crate) entries: Vec<Entry>,
    pub(crate) commit: Option<u64>,
}

/// Has the same fields and bytes as [`Entry`], so that only the name tells them apart.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct Record {
    pub(crate) term: u64,
    #[serde(with = "serde_bytes")]
    pub(crate) command: Vec<u8>,
}

/// A recursive enum with each kind of variant.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) enum Op {
    Get { key: String },
    Put(String, String, u64),
    Batch(Vec<Op>),
    Nothing,
}

/// A recursive struct with every primitive type and each kind of collection.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct Everything {
    pub(crate) small: (bool, u8, i8, char),
    pub(crate) numbers: (u16, u32, u64, u128, i16, i32, i64, i128),
    pub(crate) fractions: [f32; 2],
    pub(crate) exact: f64,
    pub(crate) map: BTreeMap<String, Vec<Option<i32>>>,
    pub(crate) set: BTreeSet<u16>,
    pub(crate) next: Option<Box<Everything>>,
    pub(crate) nothing: (),
}

/// A value whose numbers cover all widths of the encoding, and the extremes of several types.
pub(crate) fn everything() -> Everything {
    Everything {
        small: (true, 255, -128, 'ß'),
        numbers: (300, 70_000, u64::MAX, u128::MAX, -300, i32::MIN, i64::MAX, i128::MIN),
        fractions: [0.5, f32::MAX],
        exact: -0.1,
        map: [("a".to_string(), vec![None, Some(-1)]), (String::new(), vec![])].into(),
        set: [1, 2, 65_535].into(),
        next: None,
        nothing: (),
    }
}

/// An encoded value. Its type is erased, so that samples of different types fit in one list.
pub(crate) struct Sample {
    /// The name of the type, which is unique among the samples.
    pub(crate) name: &'static str,
    pub(crate) bytes: Vec<u8>,
    recode: fn(&[u8], usize) -> Result<Vec<u8>, Error>,
}

impl Sample {
    pub(crate) fn new<T: Serialize + DeserializeOwned + 'static>(
        name: &'static str,
        value: T,
    ) -> Sample {
        Sample {
            name,
            bytes: labgob::encode(&value).unwrap(),
            recode: |bytes, limit| {
                let value = Decoder::with_limit(bytes, limit).decode::<T>()?;
                Ok(labgob::encode(&value).expect("what was decoded can be encoded"))
            },
        }
    }

    /// Decodes any `bytes` as this sample's type, and returns the encoding of the result.
    pub(crate) fn recode(&self, bytes: &[u8], limit: usize) -> Result<Vec<u8>, Error> {
        (self.recode)(bytes, limit)
    }
}

/// One sample of each type. Several have the same body, such as the `u32` and the `u64`.
pub(crate) fn samples() -> Vec<Sample> {
    let entry = Entry { term: 3, command: b"x = 1".to_vec() };
    let record = Record { term: 3, command: b"x = 1".to_vec() };
    let put = Op::Put("key".into(), "value".into(), 300);
    let outer = Everything { next: Some(Box::new(everything())), ..everything() };

    vec![
        Sample::new("u32", 7u32),
        Sample::new("u64", 7u64),
        Sample::new("i64", 7i64),
        Sample::new("String", "seven".to_string()),
        Sample::new("Vec<u8>", vec![1u8, 2, 3]),
        Sample::new("ByteBuf", serde_bytes::ByteBuf::from(vec![1, 2, 3])),
        Sample::new("Option<u8>", Some(1u8)),
        Sample::new("(u8, u8)", (1u8, 1u8)),
        Sample::new("Vec<()>", vec![(); 40]),
        Sample::new("Vec<Vec<String>>", vec![vec!["a".to_string(), "b".into()], vec![]]),
        Sample::new("BTreeMap<String, u64>", BTreeMap::from([("a".to_string(), 1u64)])),
        Sample::new("Result", Err::<u64, String>("no".into())),
        Sample::new("Entry", entry.clone()),
        Sample::new("Record", record),
        Sample::new(
            "AppendEntries",
            AppendEntries {
                term: 4,
                leader: 1,
                entries: vec![entry.clone(), entry],
                commit: Some(9),
            },
        ),
        Sample::new("Op", Op::Batch(vec![put, Op::Get { key: "k".into() }, Op::Nothing])),
        Sample::new("Everything", outer),
    ]
}
