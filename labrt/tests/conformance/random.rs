//! Random numbers. [`on_both`] runs each test on threads and in the simulator.

use std::collections::BTreeSet;

use crate::on_both;

#[test]
fn random_numbers_differ() {
    on_both(|| {
        let distinct: BTreeSet<u64> = (0..64).map(|_| labrt::random_u64()).collect();
        assert_eq!(distinct.len(), 64);
    });
}

#[test]
fn random_numbers_stay_in_their_range() {
    on_both(|| assert!((0..1000).all(|_| (10..20).contains(&labrt::random_range(10..20)))));
}

#[test]
fn random_booleans_follow_their_probability() {
    on_both(|| {
        assert!((0..100).all(|_| labrt::random_bool(1.0) && !labrt::random_bool(0.0)));

        // The bounds are nine standard deviations from the mean, so chance never exceeds them.
        let heads = (0..1000).filter(|_| labrt::random_bool(0.5)).count();
        assert!((350..650).contains(&heads), "{heads} of 1000");
    });
}
