//! The test target `rules` of the crate `raft`. It runs `cargo test -p raft-core` with its own
//! arguments, so that `cargo test -p raft` fails for a broken rule that whole servers rarely need.
//!
//! It has no tests of its own to list. So `make test`, which starts only programs that list some,
//! runs the core's tests once.
//!
//! Cargo does not tell a test its options. So the second cargo takes the folder and the profile
//! from the path of this program, and always works offline: `raft` has all dependencies that the
//! core's tests need, so the first cargo has downloaded them.

use std::env;
use std::process::{Command, ExitCode};

fn main() -> ExitCode {
    if env::args_os().any(|argument| argument == "--list") {
        return ExitCode::SUCCESS;
    }

    let status = Command::new(env!("CARGO"))
        .args(["test", "--offline", "--package", "raft-core"])
        .args(runner::cargo_paths::options_of_this_build())
        .arg("--")
        .args(env::args_os().skip(1))
        .status()
        .expect("cargo, which has built this program, can be started");
    if status.success() { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}
