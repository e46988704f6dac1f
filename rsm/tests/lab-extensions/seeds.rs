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

/// Whether the run has a seed from outside, as in a sweep or in the gallery.
pub fn is_seed_given() -> bool {
    let is_on_threads = std::env::var("LAB_BACKEND").is_ok_and(|backend| backend == "threads");
    std::env::var_os("LAB_SEED").is_some() && !is_on_threads
}

/// [`for_seeds`], unless a seed is given: then it is a lab test, and `test` gets a random number.
macro_rules! for_seeds_or_given {
    ($count:expr, $test:expr) => {{
        let test: fn(u64) = $test;
        if $crate::seeds::is_seed_given() {
            let limit = std::time::Duration::from_secs(1000);
            let options = tester::TestOptions::default().time_limit(limit);
            tester::lab_test!(options, move || test(labrt::random_u64()));
        } else {
            $crate::seeds::for_seeds($count, test);
        }
    }};
}
pub(crate) use for_seeds_or_given;
