//! A hand-written `Deserialize` may rely on `size_hint`, which is exact unless it is absent.

use std::collections::BTreeMap;
use std::fmt;

use serde::de::{Deserialize, Deserializer, MapAccess, SeqAccess, Visitor};

/// The hint before each element of a sequence or a map of bytes, and the one after the last.
struct Hints<const IS_MAP: bool>(Vec<Option<usize>>);

impl<'de, const IS_MAP: bool> Deserialize<'de> for Hints<IS_MAP> {
    fn deserialize<D: Deserializer<'de>>(input: D) -> Result<Self, D::Error> {
        let hints = if IS_MAP {
            input.deserialize_map(Collector)
        } else {
            input.deserialize_seq(Collector)
        };
        hints.map(Hints)
    }
}

struct Collector;

impl<'de> Visitor<'de> for Collector {
    type Value = Vec<Option<usize>>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a collection of bytes")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<Self::Value, A::Error> {
        let mut hints = vec![list.size_hint()];
        while list.next_element::<u8>()?.is_some() {
            hints.push(list.size_hint());
        }
        Ok(hints)
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Self::Value, A::Error> {
        let mut hints = vec![map.size_hint()];
        while map.next_entry::<u8, u8>()?.is_some() {
            hints.push(map.size_hint());
        }
        Ok(hints)
    }
}

#[test]
fn a_hint_is_the_number_of_remaining_elements() {
    for length in [0, 1, 8, 9, 200] {
        let list: Vec<u8> = (0..length).collect();
        let map: BTreeMap<u8, u8> = list.iter().map(|&key| (key, 0)).collect();
        let of_list: Hints<false> = labgob::decode(&labgob::encode(&list).unwrap()).unwrap();
        let of_map: Hints<true> = labgob::decode(&labgob::encode(&map).unwrap()).unwrap();

        for hints in [of_list.0, of_map.0] {
            assert_eq!(hints.len(), list.len() + 1);
            for (remaining, hint) in hints.into_iter().rev().enumerate() {
                assert!(hint.is_none_or(|hint| hint == remaining), "{hint:?} for {remaining}");
            }
        }
    }
}
