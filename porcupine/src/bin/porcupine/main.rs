//! `porcupine check` and `porcupine show` read histories from files.
//!
//! Each file passes through the same stages: [`source`] opens it, [`models`] parses it as the
//! history of a model, and [`check`] finds and reports the verdict. Meanwhile, the [`watchdog`]
//! enforces the limits on time and memory. The exit status is that of the worst file.

mod arguments;
mod check;
mod detect;
mod exit;
mod file_model;
mod initial;
mod models;
mod output;
mod owners;
mod page_file;
mod progress_line;
mod source;
mod watchdog;
mod weaker;

use std::path::Path;
use std::process::ExitCode;
use std::sync::atomic::Ordering;

use anyhow::{Context, Result};
use clap::Parser;
use porcupine::details::Annotation;
use porcupine::formats::annotations;
use porcupine::one_line;

use crate::arguments::{Action, CheckArgs, Command};
use crate::check::Check;
use crate::exit::Exit;
use crate::models::read_and_check;
use crate::progress_line::ProgressLine;
use crate::source::{history_file, open};
use crate::watchdog::{INTERRUPTED, Watchdog};

/// If the first argument is none of these, the subcommand defaults to `check`.
const FIRST_ARGUMENTS: [&str; 7] = ["check", "show", "help", "-h", "--help", "-V", "--version"];

fn main() -> ExitCode {
    let exit = match parse_arguments() {
        Ok(args) => {
            handle_interrupts();
            run(&args)
        }
        Err(error) => {
            // If standard output is closed, there is no way to report it.
            let _ = error.print();
            // Clap also returns --help and --version as errors, but prints them to standard output.
            if error.use_stderr() { Exit::CannotRun } else { Exit::Passed }
        }
    };
    ExitCode::from(exit.code())
}

/// Makes the first interrupt stop the check, and the second one end the program.
fn handle_interrupts() {
    // If no handler can be installed, the signal simply ends the program.
    let _ = ctrlc::set_handler(|| {
        if INTERRUPTED.swap(true, Ordering::Relaxed) {
            std::process::exit(i32::from(Exit::Interrupted.code()));
        }
    });
}

/// Parses the command line. `show` is treated as a check whose only purpose is its page.
fn parse_arguments() -> Result<CheckArgs, clap::Error> {
    let mut words: Vec<_> = std::env::args_os().collect();
    if words.get(1).is_some_and(|word| FIRST_ARGUMENTS.iter().all(|known| word != known)) {
        words.insert(1, "check".into());
    }

    Ok(match Command::try_parse_from(words)?.action {
        Action::Check(args) => args,
        Action::Show { file, settings, html, annotations } => CheckArgs {
            files: vec![file],
            settings,
            explain: false,
            json: false,
            html: Some(html),
            annotations,
            show: true,
        },
    })
}

/// Checks all files. An error in one of them does not keep the others from being checked.
fn run(args: &CheckArgs) -> Exit {
    let CheckArgs { files, html, annotations, .. } = args;
    if let Err(error) = page_file::check_replaceable(args) {
        eprintln!("--html: {error:#}");
        return Exit::CannotRun;
    }

    let watchdog = Watchdog::start(args);
    let annotations = match annotations.as_deref().map_or(Ok(Vec::new()), read_annotations) {
        Ok(annotations) => annotations,
        Err(error) => {
            eprintln!("{error:#}");
            return Exit::CannotRun;
        }
    };

    for (index, file) in files.iter().enumerate() {
        let html = if index == 0 { html.as_deref() } else { None };
        match check_file(file, args, html, &annotations, &watchdog) {
            Ok(exit) => watchdog.end_file(exit, ""),
            Err(error) => {
                let error = format!("{error:#}");
                eprintln!("{}", one_line(&format!("{}: {error}", file.display())));
                let json =
                    if args.json { output::json::error(file, &error) } else { String::new() };
                watchdog.end_file(Exit::CannotRun, &json);
            }
        }
        if INTERRUPTED.load(Ordering::Relaxed) {
            return Exit::Interrupted;
        }
    }
    watchdog.worst()
}

fn read_annotations(file: &Path) -> Result<Vec<Annotation>> {
    let read = || anyhow::Ok(annotations(open(file, &ProgressLine::new(file))?)?);
    read().with_context(|| file.display().to_string())
}

fn check_file(
    file: &Path,
    args: &CheckArgs,
    html: Option<&Path>,
    annotations: &[Annotation],
    watchdog: &Watchdog,
) -> Result<Exit> {
    let path = history_file(file)?;
    let progress = ProgressLine::new(&path);
    watchdog.set_progress_bar(progress.bar());
    let from = open(&path, &progress)?;
    let check = Check { file, args, html, annotations, progress, watchdog, legend: Vec::new() };
    read_and_check(from, &args.settings, check)
}
