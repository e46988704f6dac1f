//! `porcupine check` and `porcupine show` read histories from files.

mod arguments;
mod as_read;
mod check;
mod detect;
mod exit;
mod initial;
mod models;
mod output;
mod source;
mod watch;
mod weaker;

use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::atomic::Ordering;

use anyhow::{Context, Result};
use clap::Parser;
use porcupine::formats::annotations;
use porcupine::{Annotation, one_line};

use crate::arguments::{Command, Wanted, What};
use crate::check::Check;
use crate::exit::Exit;
use crate::models::with_history;
use crate::source::{Progress, history_file, open};
use crate::watch::{INTERRUPTED, Watch};

fn main() -> ExitCode {
    let mut words: Vec<_> = std::env::args_os().collect();
    let known = ["check", "show", "help", "-h", "--help", "-V", "--version"];
    // Without a subcommand, default to `check`.
    if words.get(1).is_some_and(|word| known.iter().all(|known| word != known)) {
        words.insert(1, "check".into());
    }
    let command = match Command::try_parse_from(words) {
        Ok(command) => command,
        Err(error) => {
            let asked = !error.use_stderr(); // --help, --version
            // If standard output is closed, there is no way to report it.
            let _ = error.print();
            return ExitCode::from(if asked { Exit::Passed } else { Exit::CannotRun }.code());
        }
    };
    // Without a handler, the signal simply ends the program.
    let _ = ctrlc::set_handler(|| {
        if INTERRUPTED.swap(true, Ordering::Relaxed) {
            std::process::exit(i32::from(Exit::Interrupted.code()));
        }
    });
    let wanted = match command.what {
        What::Check(wanted) => wanted,
        What::Show { file, how, html, annotations } => Wanted {
            files: vec![file],
            how,
            explain: false,
            json: false,
            html: Some(html),
            annotations,
            show: true,
        },
    };
    ExitCode::from(run(&wanted).code())
}

fn run(wanted: &Wanted) -> Exit {
    let Wanted { files, html, annotations, .. } = wanted;
    let would_overwrite = |html: &PathBuf| {
        let mut inputs = files.iter().chain(annotations);
        let is_it = |input: PathBuf| same_file::is_same_file(input, html).unwrap_or(false);
        inputs.find(|input| history_file(input).is_ok_and(is_it))
    };
    if let Some(input) = html.as_ref().and_then(would_overwrite) {
        eprintln!("--html: would overwrite the input {}", input.display());
        return Exit::CannotRun;
    }
    let watch = Watch::start(wanted);
    let annotations = match annotations.as_deref().map_or(Ok(Vec::new()), read_annotations) {
        Ok(annotations) => annotations,
        Err(error) => {
            eprintln!("{error:#}");
            return Exit::CannotRun;
        }
    };
    for (number, file) in files.iter().enumerate() {
        let html = html.as_deref().filter(|_| number == 0);
        match check_file(file, wanted, html, &annotations, &watch) {
            Ok(exit) => watch.end_file(exit, ""),
            Err(error) => {
                let error = format!("{error:#}");
                eprintln!("{}", one_line(&format!("{}: {error}", file.display())));
                let json = if wanted.json { output::error(file, &error) } else { String::new() };
                watch.end_file(Exit::CannotRun, &json);
            }
        }
        if INTERRUPTED.load(Ordering::Relaxed) {
            return Exit::Interrupted;
        }
    }
    watch.worst()
}

fn read_annotations(file: &Path) -> Result<Vec<Annotation>> {
    let read = || anyhow::Ok(annotations(open(file, &Progress::new(file))?)?);
    read().with_context(|| file.display().to_string())
}

fn check_file(
    file: &Path,
    wanted: &Wanted,
    html: Option<&Path>,
    annotations: &[Annotation],
    watch: &Watch,
) -> Result<Exit> {
    let path = history_file(file)?;
    let progress = Progress::new(&path);
    watch.show(progress.bar());
    let from = open(&path, &progress)?;
    let check = Check { file, wanted, html, annotations, progress, watch, legend: Vec::new() };
    with_history(from, &wanted.how, check)
}
