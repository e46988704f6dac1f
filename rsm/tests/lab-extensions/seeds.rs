//! Runs a test in the simulator under several seeds, for races that only some schedules expose.

use labrt::sim;

/// Runs `test` in a simulation for each of the first `count` seeds. `RSM_SEEDS=2000` asks for more,
/// and `RSM_FIRST=500` begins at another seed.
pub fn for_seeds(count: u64, test: impl Fn(u64) + Clone + Send + 'static) {
    let first = env_number("RSM_FIRST").unwrap_or(1);
    let count = env_number("RSM_SEEDS").unwrap_or(count);

    for seed in first..first + count {
        let mut config = sim::Config::new(seed);
        config.fine = runner::fine_folders_from_env();
        let test = test.clone();
        if let Err(failure) = sim::run(config, move || test(seed)).result {
            panic!("seed {seed}: {failure}");
        }
    }
}

fn env_number(name: &str) -> Option<u64> {
    let text = std::env::var(name).ok()?;
    Some(text.parse().expect("the variable holds a number"))
}

/// Whether `LAB_SEED` selects a simulated run, as it does in a sweep or a check of planted bugs.
pub fn is_seed_given() -> bool {
    let is_on_threads = std::env::var("LAB_BACKEND").is_ok_and(|backend| backend == "threads");
    std::env::var_os("LAB_SEED").is_some() && !is_on_threads
}

/// Like [`for_seeds`], unless a seed is given. The test then runs as a lab test under that seed,
/// and gets a random number as its argument.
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
