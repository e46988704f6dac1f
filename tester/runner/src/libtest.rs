//! Finds out which test libtest, Rust's test harness, is running.
//!
//! libtest names each test's thread after the test's path, also with `--test-threads=1` and under
//! nextest. But a test may spawn threads with names of its own, so a name is believed only if the
//! code, the command line or the program's `--list` confirms it. All this happens before a run
//! begins, and has no effect on it.

use std::env;
use std::path::Path;
use std::process::Command;
use std::sync::LazyLock;

/// The test that has called the function in which `lab_test!` stands.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Caller {
    /// The function is the test itself, or this program does not use libtest.
    None,
    /// The test with this name, which has no modules in it.
    Test(String),
    /// One of several tests has called the function on a thread that it has spawned.
    Unknown,
}

impl Caller {
    fn with_path(test: &str) -> Caller {
        Caller::Test(test.rsplit("::").next().unwrap_or(test).to_owned())
    }
}

/// The test on whose behalf this thread runs the function that declares `marker`, which is a path
/// such as `lab::election::re_election_3a::here`.
pub(crate) fn caller_of(marker: &str) -> Caller {
    static SELECTED_TESTS: LazyLock<Vec<String>> =
        LazyLock::new(|| list_selected_tests().unwrap_or_default());

    // Unlike the path of a test, that of the marker begins with the crate.
    let in_crate = marker.split_once("::").map_or(marker, |(_, rest)| rest);
    let function = in_crate.rsplit_once("::").map_or(in_crate, |(function, _)| function);
    let function = function.trim_end_matches("::{{closure}}");

    // The usual cases need no list. That matters in the grader's sandbox.
    let current = std::thread::current();
    let thread = current.name().unwrap_or("<unnamed>");
    if thread == function || thread == "main" {
        return Caller::None;
    }
    if has_argument("--exact") && has_argument(thread) {
        return Caller::with_path(thread);
    }

    match SELECTED_TESTS.as_slice() {
        [] => Caller::None,
        tests if tests.iter().any(|test| test == thread) => Caller::with_path(thread),
        tests if tests.iter().any(|test| test == function) => Caller::None,
        [only_test] => Caller::with_path(only_test),
        _ => Caller::Unknown,
    }
}

/// Starts this program again with `--list`, which prints the paths of the tests that its arguments
/// select, and runs none. Returns `None` if it does not use libtest.
fn list_selected_tests() -> Option<Vec<String>> {
    let program = env::current_exe().ok()?;
    // Any other harness might ignore `--list`, and do all its work a second time.
    if has_argument("--list") || !contains_libtest(&program) {
        return None;
    }

    let listed = Command::new(program).arg("--list").args(env::args_os().skip(1)).output().ok()?;
    let text = String::from_utf8_lossy(&listed.stdout);
    Some(text.lines().filter_map(|line| line.strip_suffix(": test")).map(str::to_owned).collect())
}

/// Whether the program contains libtest, whose help names the variable below. A file's name cannot
/// tell, because cargo names a test with `harness = false` like any other.
fn contains_libtest(program: &Path) -> bool {
    // In capitals, this line would itself put the name into every program.
    let variable = "rust_test_shuffle_seed".to_uppercase();
    let bytes = std::fs::read(program).unwrap_or_default();
    memchr::memmem::find(&bytes, variable.as_bytes()).is_some()
}

/// The package of this program, if cargo or nextest has started it. They do so in the package's
/// directory, so anywhere else their variables were meant for a parent process.
pub(crate) fn package() -> Option<&'static str> {
    static PACKAGE: LazyLock<Option<String>> = LazyLock::new(|| {
        let is_ours = env::current_dir().ok()? == Path::new(&env::var_os("CARGO_MANIFEST_DIR")?);
        if is_ours { env::var("CARGO_PKG_NAME").ok() } else { None }
    });
    PACKAGE.as_deref()
}

pub(crate) fn runs_ignored_tests() -> bool {
    has_argument("--ignored") || has_argument("--include-ignored")
}

fn has_argument(wanted: &str) -> bool {
    env::args_os().skip(1).any(|argument| argument == wanted)
}
