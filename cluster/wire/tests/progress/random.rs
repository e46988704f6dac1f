//! Distributions on top of labrt's seeded generator, so that a seed decides the whole run.

use std::ops::Range;

/// A number from 0 up to 1, made of as many random bits as an `f64` can hold.
fn uniform() -> f64 {
    const BITS: u32 = f64::MANTISSA_DIGITS;
    (labrt::random_u64() >> (u64::BITS - BITS)) as f64 / (1_u64 << BITS) as f64
}

/// Returns `true` with this probability.
pub(crate) fn chance(probability: f64) -> bool {
    uniform() < probability
}

/// A number in a positive `range`, in which each order of magnitude is equally likely.
pub(crate) fn log_uniform(range: Range<f64>) -> f64 {
    range.start * (range.end / range.start).powf(uniform())
}

/// One of the `choices`, which are equally likely.
pub(crate) fn one_of(choices: &[f64]) -> f64 {
    choices[labrt::random_range(0..choices.len() as i32) as usize]
}
