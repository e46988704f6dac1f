//! Start-up and option parsing, shared by the commands of `lab`, `staff` and `xtask`.
//!
//! A program's `main` calls [`run`], which parses the command line with clap and turns the result
//! into an exit code. Users may come through make, so messages name an option with [`typed`].

use std::ffi::OsString;
use std::process::ExitCode;

use anyhow::{Result, bail};
use clap::Parser;
use clap::error::{ContextKind, ContextValue, ErrorKind};

pub(crate) use super::spelling::{POSITIONAL, warn_unused};
pub use super::spelling::{command, typed, under_make};
pub use super::values::{backend, minutes, number, yes_or_no};

/// The exit code of a command that is invalid or cannot be executed.
const ERROR: u8 = 2;

/// The exit code after a broken pipe, which is what a shell reports for SIGPIPE.
const BROKEN_PIPE: u8 = 141;

/// Parses the command line of this process and executes it. `SEEDS=20` stands for `--seeds 20`.
/// Errors go to stderr, with the exit code 2.
pub fn run<C: Parser>(execute: impl FnOnce(C) -> Result<ExitCode>) -> ExitCode {
    run_with(|_, arguments| Ok(arguments), execute)
}

/// Like [`run`], but `translate` can change the arguments before they are parsed.
pub(crate) fn run_with<C: Parser>(
    translate: impl FnOnce(&clap::Command, Vec<OsString>) -> Result<Vec<OsString>>,
    execute: impl FnOnce(C) -> Result<ExitCode>,
) -> ExitCode {
    exit_quietly_on_broken_pipe();

    let program = C::command();
    let arguments = match lab_arguments::of_process(&program) {
        Ok(arguments) => arguments,
        Err(code) => return code,
    };
    let translated = crate::parts::check_list().and_then(|()| translate(&program, arguments));
    match translated.and_then(parse).and_then(execute) {
        Ok(code) => code,
        Err(error) if is_broken_pipe(&error) => ExitCode::from(BROKEN_PIPE),
        Err(error) => {
            eprintln!("{error:#}");
            ExitCode::from(ERROR)
        }
    }
}

/// `println!` panics if stdout is a closed pipe, as in `lab test | head`. This hides that panic.
fn exit_quietly_on_broken_pipe() {
    let previous_hook = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        if panic.to_string().contains("failed printing to stdout") {
            std::process::exit(BROKEN_PIPE.into());
        }
        previous_hook(panic);
    }));
}

/// Parses a command line. Unless only a value is invalid, clap prints the error or the help itself,
/// and exits.
pub(crate) fn parse<C: Parser>(arguments: Vec<OsString>) -> Result<C> {
    C::try_parse_from(arguments).map_err(|mut error| match invalid_value_message(&error) {
        Some(message) => anyhow::Error::msg(message),
        None => {
            // This tip is to put `--` before an unknown option, which would only make it a part.
            error.remove(ContextKind::Suggested);
            error.exit()
        }
    })
}

fn is_broken_pipe(error: &anyhow::Error) -> bool {
    let error = error.downcast_ref::<std::io::Error>();
    error.is_some_and(|error| error.kind() == std::io::ErrorKind::BrokenPipe)
}

/// A one-line message for an option with an invalid value.
fn invalid_value_message(error: &clap::Error) -> Option<String> {
    if error.kind() != ErrorKind::ValueValidation {
        return None;
    }
    let text = |kind| match error.get(kind) {
        Some(ContextValue::String(text)) => Some(text.as_str()),
        _ => None,
    };

    // Clap names the option together with its placeholder, as in `--seed <SEED>`.
    let option = text(ContextKind::InvalidArg)?.trim_start_matches('-').split(' ').next()?;
    let reason = std::error::Error::source(error)?;
    Some(format!("{}: {reason}", typed(option, text(ContextKind::InvalidValue)?)))
}

/// The exit code: 0 if everything passed, otherwise 1.
pub fn verdict(passed: bool) -> ExitCode {
    ExitCode::from(u8::from(!passed))
}

/// The number of workers. By default, one for each core.
pub fn jobs_or_cores(jobs: Option<u64>) -> usize {
    let cores = std::thread::available_parallelism().map_or(1, std::num::NonZero::get);
    jobs.map_or(cores, |jobs| usize::try_from(jobs).unwrap_or(cores))
}

/// Checks that `count` seeds from `first` on fit into a `u64`. `option` has supplied `first`.
pub(crate) fn check_seeds(option: &str, first: u64, count: u64) -> Result<()> {
    if first.checked_add(count).is_none() {
        let first = first.to_string();
        let count = count.to_string();
        bail!(
            "{} with {} goes beyond the largest seed",
            typed(option, &first),
            typed("seeds", &count)
        );
    }
    Ok(())
}
