//! The confidence interval of a pass rate.

/// The 95 % interval of Wilson (1927) for a rate, given `hits` in `trials`.
///
/// Unlike the textbook's `p ± 1.96 σ`, it is useful even if nothing has failed: after 1000 passes
/// in 1000 runs, the pass rate is at least 99.62 %. Without runs, the interval is 0 to 1.
pub fn wilson(hits: u64, trials: u64) -> (f64, f64) {
    if trials == 0 {
        return (0.0, 1.0);
    }

    // 95 % of a normal distribution lie within `z` standard deviations of its mean.
    let z = 1.959_963_984_540_054;
    let n = trials as f64;
    let rate = hits as f64 / n;
    let denominator = 1.0 + z * z / n;
    let centre = (rate + z * z / (2.0 * n)) / denominator;
    let half_width = z / denominator * (rate * (1.0 - rate) / n + z * z / (4.0 * n * n)).sqrt();

    // Keep the bounds 0 and 1 exact despite rounding errors.
    let low = if hits == 0 { 0.0 } else { (centre - half_width).max(0.0) };
    let high = if hits == trials { 1.0 } else { (centre + half_width).min(1.0) };
    (low, high)
}
