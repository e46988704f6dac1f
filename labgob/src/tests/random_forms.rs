//! A property test over serde's attributes: either `check_type` rejects a type, or all its values
//! round-trip.
//!
//! [`Root`] stands for another random type in each round. Each of its parts is known to be sound,
//! flawed, or *opaque*: it rejects all values that `check_type` makes up, and so hides what
//! follows.
//!
//! `LABGOB_TYPES=10000 cargo test -p labgob --lib random_forms` tries more types than usual.

use rand::SeedableRng as _;
use rand::rngs::SmallRng;

use super::forms::{DrawnType, Kind, Level as _, Root};
use crate::{Coverage, NO_LIMIT, RoundTrip as _, check_type, decode, encode};

const VALUES_PER_TYPE: usize = 4;

#[test]
fn a_type_is_refused_or_all_its_values_round_trip() {
    let types = std::env::var("LABGOB_TYPES").map_or(500, |types| types.parse().unwrap());
    let mut accepted = 0;
    for seed in 0..types {
        if check_random_type(seed) {
            accepted += 1;
        }
    }

    // The test proves little unless both verdicts are common.
    assert!((types / 10..types * 9 / 10).contains(&accepted), "{accepted} of {types} are accepted");
}

/// Checks the verdict on one random type. Returns whether the type was accepted.
fn check_random_type(seed: u64) -> bool {
    let mut rng = SmallRng::seed_from_u64(seed);
    let drawn = DrawnType::install(&mut rng);
    let is_flawed = drawn.has(Kind::Flawed);

    let verdict = check_type::<Root>();
    let context = format!("seed {seed}: {:?}: {verdict:?}", drawn.names);
    match verdict {
        Err(_) => {
            assert!(is_flawed, "a sound type is refused: {context}");
            return false;
        }
        Ok(Coverage::Complete) => assert!(!is_flawed, "a flaw is missed: {context}"),
        Ok(Coverage::Partial) => assert!(drawn.has(Kind::Opaque), "the check gives up: {context}"),
    }

    // Behind an opaque part, a flaw shows only in real values, so `check_value` must find it.
    for _ in 0..VALUES_PER_TYPE {
        let value = Root::make(&mut rng);
        let survives = encode(&value).and_then(|bytes| decode(&bytes)).as_ref() == Ok(&value);
        let passes_check = value.check_value(NO_LIMIT).is_ok();
        if !is_flawed {
            assert!(survives && passes_check, "{value:?} is not stored: {context}");
        } else if !survives && !drawn.looks_like_normalisation() {
            assert!(!passes_check, "{value:?} is damaged unnoticed: {context}");
        }
    }
    true
}
