//! Runs a test with several seeds.

use labrt::sim;

/// Runs `test` in a simulation for each of the first `count` seeds. `RSM_SEEDS=2000` asks for more,
/// and `RSM_FIRST=500` begins at another seed.
pub fn for_seeds(count: u64, test: fn(u64)) {
    let number = |name, usual| std::env::var(name).map_or(usual, |text| text.parse().unwrap());
    let first = number("RSM_FIRST", 1);
    for seed in first..first + number("RSM_SEEDS", count) {
        if let Err(failure) = sim::run(sim::Config::new(seed), move || test(seed)).result {
            panic!("seed {seed}: {failure}");
        }
    }
}
