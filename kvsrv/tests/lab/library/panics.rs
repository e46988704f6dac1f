//! The source line of a panic. This is tested in a lab's crate, because the tests of labrt and of
//! the runner are built without line tables.

use std::backtrace::Backtrace;
use std::time::Duration;

use runner::{Backend, TestOptions};

const LINE_OF_SUBTRACTION: u32 = line!() + 2;
fn time_left(elapsed: Duration) -> Duration {
    Duration::from_millis(100) - elapsed
}

#[test]
fn a_panic_in_the_standard_library_names_its_caller() {
    let has_line_tables = Backtrace::force_capture().to_string().contains("library/panics.rs:");
    for backend in [Backend::Sim, Backend::Threads] {
        let outcome = runner::run(backend, 1, &TestOptions::default(), || {
            time_left(Duration::from_secs(1));
        });

        let place = outcome.cause.unwrap().at.unwrap();
        if has_line_tables {
            assert!(place.starts_with(&format!("{}:{LINE_OF_SUBTRACTION}:", file!())), "{place}");
        } else {
            assert!(place.contains("core/src/time.rs:"), "{place}");
        }
        if backend == Backend::Sim {
            assert!(outcome.verdict.report().contains(&place), "{:?}", outcome.verdict);
        }
    }
}
