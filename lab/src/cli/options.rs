//! Start-up and option parsing, shared by the commands of `lab` and `staff`.

use std::ffi::OsString;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Result, bail};
use clap::Parser;
use clap::error::{ContextKind, ContextValue, ErrorKind};
use runner::Backend;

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
    match translate(&program, arguments).and_then(parse).and_then(execute) {
        Ok(code) => code,
        Err(error) if is_broken_pipe(&error) => ExitCode::from(BROKEN_PIPE),
        Err(error) => {
            eprintln!("{error:#}");
            ExitCode::from(2)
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

/// Parses a whole number that is at least `min`.
pub fn number(min: u64) -> impl Fn(&str) -> Result<u64, String> + Clone {
    move |text| match text.parse() {
        Ok(number) if number >= min => Ok(number),
        _ => Err(format!("must be a whole number from {min} to {}", u64::MAX)),
    }
}

/// Parses `sim` or `threads`.
pub fn backend(text: &str) -> Result<Backend, &'static str> {
    match text {
        "sim" => Ok(Backend::Sim),
        "threads" => Ok(Backend::Threads),
        _ => Err("must be sim or threads"),
    }
}

pub fn yes_or_no(text: &str) -> Result<bool, &'static str> {
    match text {
        "yes" => Ok(true),
        "no" => Ok(false),
        _ => Err("must be yes or no"),
    }
}

/// Parses a time in minutes, such as `0.5`.
pub fn minutes(text: &str) -> Result<Duration, &'static str> {
    const INVALID: &str = "must be a number, not less than 0";
    let minutes: f64 = text.parse().map_err(|_| INVALID)?;
    Duration::try_from_secs_f64(minutes * 60.0).map_err(|_| INVALID)
}

/// Whether a make target has started this command. Messages then use the names of the Makefile.
pub fn under_make() -> bool {
    std::env::var_os("MAKELEVEL").is_some() && runner::has_makefile()
}

/// An option as the user typed it: `--seed abc`, or `SEED=abc` for make. An empty `option` stands
/// for a positional argument.
pub fn typed(option: &str, value: &str) -> String {
    match (option, under_make()) {
        ("", _) => value.to_owned(),
        (_, true) => format!("{}={value}", lab_arguments::capitals(option)),
        (_, false) => format!("--{option} {value}"),
    }
}

/// Says that those of these options that are given have no effect, and why. This is no error,
/// because make also takes options from the environment, where they may be for other commands.
pub(crate) fn warn_unused(options: &[(&str, bool)], reason: &str) {
    for (option, _) in options.iter().filter(|(_, is_given)| *is_given) {
        eprintln!("warning: {} has no effect, because {reason}", typed(option, "…"));
    }
}

/// A command for the user: `make replay LAB=3a …`, `cargo lab replay --lab 3a …`, or the same
/// without `cargo` outside the workspace.
pub fn command(make: &str, lab: &str, options: &[(&str, &str)]) -> String {
    let start = if under_make() {
        format!("make {make}")
    } else {
        format!("{} {lab}", runner::lab_program())
    };
    options.iter().fold(start, |command, (option, value)| command + " " + &typed(option, value))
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
