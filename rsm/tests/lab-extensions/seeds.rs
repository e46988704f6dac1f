//! Runs a test with several seeds.

use labrt::sim;

/// Runs `test` in a simulation for each of the first `count` seeds. `RSM_SEEDS=2000` asks for more.
pub fn for_seeds(count: u64, test: fn(u64)) {
    let count = std::env::var("RSM_SEEDS").map_or(count, |count| count.parse().unwrap());
    for seed in 1..=count {
        if let Err(failure) = sim::run(sim::Config::new(seed), move || test(seed)).result {
            panic!("seed {seed}: {failure}");
        }
    }
}
