//! Lab tests that fail in every possible way, under some seeds, and only if a variable is set. In
//! `cargo test` they pass.
//!
//! They are the input for the other tests of this program, which run `lab` on them and check its
//! reports. `lab_test!` runs its body in the simulator, under the seed that `lab` has chosen.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use runner::lab_test;

/// Whether the run of this seed is meant to fail, as about one in eight is. It uses the first
/// random number of a run, so that a test can predict the result.
pub fn is_bad() -> bool {
    labrt::random_range(0..8_u32) == 0
}

// Two coverage points, of which a sweep must report that the second is never reached.
labrt::marks! {
    enum Mark in "misbehaving" {
        Panics = "a test that panics",
        Nothing = "nothing at all",
    }
}

/// The environment variable that makes these tests fail.
pub const VARIABLE: &str = "MISBEHAVE";

fn is_enabled() -> bool {
    std::env::var_os(VARIABLE).is_some()
}

/// Whether this run should fail now. It first logs a line, which the tests of logs look for.
fn goes_wrong() -> bool {
    let bad = is_bad();
    log::info!(target: "test", "bad: {bad}");
    labrt::sleep(Duration::from_millis(1));
    bad && is_enabled()
}

/// Breaks one rule twice and another once. `lab play` lets the run go on, and reports each once.
#[test]
fn breaks_rules() {
    lab_test!(|| {
        for (rule, what) in [("order", "2 before 1"), ("order", "3 before 2"), ("count", "3 of 2")]
        {
            if is_enabled() {
                labrt::sim::broken(rule, what);
            }
        }
    });
}

#[test]
fn aborts() {
    lab_test!(|| {
        if goes_wrong() {
            eprintln!("last words");
            std::process::abort();
        }
    });
}

#[test]
fn overflows_its_stack() {
    fn deeper(depth: u64) -> u64 {
        let room = std::hint::black_box([depth; 64]);
        if depth == 0 { room[0] } else { deeper(depth - 1) + room[1] }
    }
    lab_test!(|| {
        if goes_wrong() {
            std::hint::black_box(deeper(1_000_000));
        }
    });
}

#[test]
fn never_yields() {
    lab_test!(|| {
        if goes_wrong() {
            loop {
                std::hint::spin_loop();
            }
        }
    });
}

#[test]
fn panics() {
    lab_test!(|| {
        Mark::Panics.reach();
        if goes_wrong() {
            panic!("bad luck after {} draws", 1);
        }
    });
}

#[test]
fn waits_for_ever() {
    lab_test!(|| {
        if goes_wrong() {
            let (_sender, receiver) = labrt::channel::unbounded::<()>();
            let _ = receiver.recv();
        }
    });
}

/// A mistake that lab tests must not make: the run depends on its process.
#[test]
fn takes_the_process_number() {
    lab_test!(|| {
        if is_enabled() {
            labrt::sim::message("process", &std::process::id().to_le_bytes());
        }
    });
}

/// Another such mistake: the second run starts with data that the first one has left.
#[test]
fn counts_its_runs() {
    static RUNS: AtomicU64 = AtomicU64::new(0);
    lab_test!(|| {
        labrt::sim::message("run", &RUNS.fetch_add(1, Ordering::SeqCst).to_le_bytes());
    });
}

#[test]
fn prints_its_back_end() {
    lab_test!(|| {
        let run = runner::current();
        run.line(&format!("the seed is {:?}", run.seed()));
    });
}

/// If [`VARIABLE`] holds a path, prints more than a pipe can hold and then creates that file.
#[test]
fn prints_a_megabyte() {
    if let Some(done) = std::env::var(VARIABLE).ok().filter(|value| value.starts_with('/')) {
        let text = format!("{}\n", "x".repeat(999)).repeat(1001);
        println!("{text}");
        eprintln!("{text}");
        std::fs::write(done, "").unwrap();
    }
}

#[test]
fn exits_with_0() {
    lab_test!(|| {
        if is_enabled() {
            std::process::exit(0);
        }
    });
}

/// Imitates the test runner's line for a success, and exits before the real one.
#[test]
fn forges_a_result() {
    if is_enabled() {
        println!("\ntest result: ok. 1 passed; 0 failed; 0 ignored; 0 measured; 0 filtered out");
    }
    exits_with_0();
}

#[test]
fn is_plain_and_exits_with_0() {
    if is_enabled() {
        std::process::exit(0);
    }
}

/// It reports no runs, which a sweep must notice.
#[test]
fn is_no_lab_test() {}
