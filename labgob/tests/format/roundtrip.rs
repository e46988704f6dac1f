//! A decoded value equals the encoded one: first for chosen values, and then for random ones.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;
use std::marker::PhantomData;
use std::net::{IpAddr, SocketAddr};
use std::num::NonZeroU32;
use std::path::PathBuf;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use labgob::{decode, encode};
use proptest::collection::{btree_map, vec};
use proptest::prelude::*;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::samples::{AppendEntries, Entry, Everything, Op};

/// Encodes a value, and decodes it again.
fn round_trip<T: Serialize + DeserializeOwned + 'static>(value: &T) -> T {
    decode(&encode(value).unwrap()).unwrap()
}

#[track_caller]
fn assert_survives<T: Serialize + DeserializeOwned + PartialEq + Debug + 'static>(value: T) {
    assert_eq!(round_trip(&value), value);
}

#[test]
fn types_of_the_standard_library_survive() {
    assert_survives(Duration::new(5, 17));
    assert_survives(NonZeroU32::new(7).unwrap());
    assert_survives("127.0.0.1:80".parse::<SocketAddr>().unwrap());
    assert_survives("::1".parse::<IpAddr>().unwrap());
    assert_survives(PathBuf::from("a/b"));
    assert_survives(Box::new("boxed".to_string()));
    assert_survives::<Box<[u8]>>(vec![1, 2, 3].into());
    assert_survives(Reverse(3));
    assert_survives(3..9u8);
    assert_survives(PhantomData::<u8>);
    assert_survives([[1u8; 4]; 3]);
}

#[test]
fn large_values_survive() {
    assert_survives("ä".repeat(1_000_000));
    assert_survives(serde_bytes::ByteBuf::from(vec![7; 5_000_000]));
    assert_survives((0..300_000u64).collect::<Vec<_>>());
    assert_survives((0..20_000u32).map(|key| (key, key.to_string())).collect::<BTreeMap<_, _>>());
    assert_survives(vec![(); 100_000]);
}

/// The receiver of a simulated RPC must not share memory with the sender, not even an atomic.
#[test]
fn values_are_copied() {
    let shared = AtomicU32::new(1);
    let copy = round_trip(&shared);
    shared.store(2, Ordering::Relaxed);
    assert_eq!(copy.load(Ordering::Relaxed), 1);
}

/// Operations of every kind, including batches inside batches.
fn any_op() -> impl Strategy<Value = Op> {
    let leaf = prop_oneof![
        any::<String>().prop_map(|key| Op::Get { key }),
        (any::<String>(), any::<String>(), any::<u64>())
            .prop_map(|(key, value, version)| Op::Put(key, value, version)),
        Just(Op::Nothing),
    ];

    let max_depth = 5;
    let desired_size = 40;
    let batch_size = 8;
    leaf.prop_recursive(max_depth, desired_size, batch_size, move |inner| {
        vec(inner, 0..batch_size as usize).prop_map(Op::Batch)
    })
}

/// Messages whose commands lie on both sides of 250 bytes, where a length becomes wider.
fn any_append_entries() -> impl Strategy<Value = AppendEntries> {
    let entry = (any::<u64>(), vec(any::<u8>(), 0..400))
        .prop_map(|(term, command)| Entry { term, command });
    let entries = vec(entry, 0..6);
    (any::<u64>(), any::<usize>(), entries, any::<Option<u64>>())
        .prop_map(|(term, leader, entries, commit)| AppendEntries { term, leader, entries, commit })
}

prop_compose! {
    /// A struct with every primitive type, but without a `next` one inside.
    fn any_flat_everything()(
        small in any::<(bool, u8, i8, char)>(),
        numbers in any::<(u16, u32, u64, u128, i16, i32, i64, i128)>(),
        // Without NaN, which does not equal itself.
        fractions in [-1e30f32..1e30, -1.0f32..1.0],
        exact in -1e300f64..1e300,
        map in btree_map(any::<String>(), vec(any::<Option<i32>>(), 0..30), 0..30),
        set in any::<BTreeSet<u16>>(),
    ) -> Everything {
        Everything { small, numbers, fractions, exact, map, set, next: None, nothing: () }
    }
}

/// A short chain of such structs.
fn any_everything() -> impl Strategy<Value = Everything> {
    let max_depth = 4;
    let children_per_struct = 1;
    any_flat_everything().prop_recursive(max_depth, max_depth + 1, children_per_struct, |inner| {
        (any_flat_everything(), inner)
            .prop_map(|(outer, inner)| Everything { next: Some(Box::new(inner)), ..outer })
    })
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 128,
        failure_persistence: None,
        ..ProptestConfig::default()
    })]

    #[test]
    fn nested_enums_survive(op in any_op()) {
        prop_assert_eq!(round_trip(&op), op);
    }

    #[test]
    fn messages_survive(args in any_append_entries()) {
        prop_assert_eq!(round_trip(&args), args);
    }

    #[test]
    fn structs_with_everything_survive(value in any_everything()) {
        prop_assert_eq!(round_trip(&value), value);
    }

    #[test]
    fn maps_and_options_survive(
        value in vec(any::<Option<BTreeMap<u8, Result<String, (i64, char)>>>>(), 0..20)
    ) {
        prop_assert_eq!(round_trip(&value), value);
    }
}
