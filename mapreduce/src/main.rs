//! A job as real processes: one coordinator, any number of workers, and a folder that they share.
//!
//! Both commands make that folder their current one, because the path of a Unix socket may have at
//! most 107 bytes. From then on, the path that the user gave appears only in messages.

mod job;
mod pieces;
mod socket;

use std::fs;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result};
use clap::Parser;
use labrpc::{ClientEnd, Server};
use mapreduce::{Coordinator, work};

use job::{Job, Progress};
use pieces::{AppKind, PieceApp};
use socket::Socket;

/// The coordinator's socket in the folder of the job.
const SOCKET: &str = "mr-socket";
/// The number of reduce tasks, and so of output files.
const REDUCES: usize = 10;

/// How often the coordinator's process checks whether the job is done.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The progress is printed about once a second.
const POLLS_PER_REPORT: u64 = 10;
/// How long the coordinator outlives its job, so that idle workers ask again and learn of the end.
const EXIT_DELAY: Duration = Duration::from_secs(1);

/// Run a MapReduce job on your own files
#[derive(Parser)]
enum Command {
    /// Hand out the tasks of a job until it has ended
    Coordinator {
        /// The folder for the output mr-out-*, and for what workers exchange
        folder: PathBuf,
        /// The input files: texts in UTF-8, or in UTF-16 with a byte order mark
        #[arg(required = true)]
        files: Vec<PathBuf>,
    },
    /// Execute tasks until the job has ended
    Worker {
        /// The folder that the coordinator was given
        folder: PathBuf,
        /// wc: count each word; indexer: list the files in which each word occurs
        #[arg(value_parser = ["wc", "indexer"])]
        app: String,
    },
}

fn main() -> Result<()> {
    match Command::parse() {
        Command::Coordinator { folder, files } => run_coordinator(&folder, &files),
        Command::Worker { folder, app } => {
            let app_kind = if app == "wc" { AppKind::WordCount } else { AppKind::Indexer };
            run_worker(&folder, app_kind)
        }
    }
}

/// Executes tasks of the job in `folder` until that job has ended.
fn run_worker(folder: &Path, app_kind: AppKind) -> Result<()> {
    // Check for a coordinator now, because `work` would take its silence for the end of the job.
    let no_coordinator = || format!("no coordinator runs in {}", folder.display());
    std::env::set_current_dir(folder).with_context(no_coordinator)?;
    UnixStream::connect(SOCKET).with_context(no_coordinator)?;
    let job = Job::find().with_context(no_coordinator)?;

    let socket = Socket { path: SOCKET.into(), job: job.name.clone() };
    let coordinator = ClientEnd::new(Arc::new(socket));
    let outcome = work(&coordinator, &job, &PieceApp::new(&job, app_kind)?);

    // A slow worker finds the job's files removed, which is not its fault.
    if outcome.is_err() && job.has_ended() {
        eprintln!("The job has ended while this worker had a task.");
        return Ok(());
    }
    outcome.with_context(|| folder.display().to_string())
}

/// Runs a job on the input `files`, and leaves only its output in `folder`.
fn run_coordinator(folder: &Path, files: &[PathBuf]) -> Result<()> {
    // Resolve relative paths before the current folder changes.
    let files = files.iter().map(std::path::absolute).collect::<Result<Vec<PathBuf>, _>>()?;
    let folder_name = || folder.display().to_string();
    fs::create_dir_all(folder).with_context(folder_name)?;
    std::env::set_current_dir(folder).with_context(folder_name)?;

    let job = Job::create(folder)?;
    let outcome = job.split(&files).and_then(|pieces| serve_workers(&job, pieces, folder));

    // Clean up after a failure, too.
    if let Err(error) = job.remove() {
        eprintln!("{} remains: {error}", folder.join(&job.name).display());
    }
    outcome
}

/// Hands out a map task for each piece of the input, and the reduce tasks, until the job is done.
fn serve_workers(job: &Job, pieces: Vec<String>, folder: &Path) -> Result<()> {
    let maps = pieces.len();
    let coordinator = Coordinator::new(pieces, REDUCES);
    socket::serve(Path::new(SOCKET), job.name.clone(), Server::new().add(coordinator.service()))
        .with_context(|| folder.join(SOCKET).display().to_string())?;

    // The tests wait for this line, so it must not appear before the socket accepts connections.
    println!("Now start workers: cargo run -p mapreduce -- worker {} wc", folder.display());
    report_progress_until_done(&coordinator, job, maps)?;

    labrt::sleep(EXIT_DELAY);
    Ok(fs::remove_file(SOCKET)?)
}

/// Waits for the end of a job with `maps` map tasks, and prints its progress when that has changed.
fn report_progress_until_done(coordinator: &Coordinator, job: &Job, maps: usize) -> Result<()> {
    let mut last_reported = Progress::default();
    let mut report_if_changed = || {
        let progress = job.progress()?;
        if progress != last_reported {
            let Progress { mapped, written } = progress;
            eprintln!("{mapped} of {maps} pieces mapped, {written} of {REDUCES} files written");
            last_reported = progress;
        }
        Ok(())
    };

    let mut polls = 0;
    while !coordinator.done() {
        polls += 1;
        if polls % POLLS_PER_REPORT == 0 {
            report_if_changed()?;
        }
        labrt::sleep(POLL_INTERVAL);
    }
    report_if_changed()
}
