//! Keeps the tests within the limit for open files, which all tests of one program share.
//!
//! A shell may have a soft limit of 256 and a hard one of 1,024. The hard one is enough for a few
//! servers on each of many test threads, or for one test that holds hundreds of sockets.

use crate::{text, this_test};

/// Marks the process that [`in_own_process`] has started.
const OWN_PROCESS: &str = "RIG_OWN_PROCESS";

/// Raises the soft limit as far as the hard one allows. Reserving ports does this too.
pub fn raise_file_limit() {
    #[cfg(unix)]
    {
        use nix::sys::resource::{Resource, getrlimit, rlim_t, setrlimit};

        /// macOS can refuse more than 10,240, although it calls its hard limit infinite.
        const WANTED: rlim_t = 4096;

        let (soft, hard) = getrlimit(Resource::RLIMIT_NOFILE).unwrap();
        setrlimit(Resource::RLIMIT_NOFILE, WANTED.clamp(soft, hard), hard).unwrap();
    }
}

/// Runs the current test again in a process that has the limit to itself, and only there calls
/// `body`. Use it for the whole of a test that holds more than 100 files.
pub fn in_own_process(body: fn()) {
    if std::env::var_os(OWN_PROCESS).is_some() {
        raise_file_limit();
        return body();
    }

    let thread = std::thread::current();
    let mut test = this_test(thread.name().expect("a test's thread has the test's name"));
    let output = test.arg("--include-ignored").env(OWN_PROCESS, "1").output().unwrap();
    let printed = text(&output);

    for (_, reason) in printed.lines().filter_map(|line| line.split_once("SKIPPED: ")) {
        println!("SKIPPED: {reason}");
    }
    let has_passed = output.status.success() && printed.contains(" 1 passed;");
    assert!(has_passed, "the test's own process has failed:{}", printed.replace('\n', "\n  | "));
}
