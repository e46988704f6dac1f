//! A job as real processes: one coordinator, any number of workers, and a folder that they share.

mod job;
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

use job::Job;
use socket::Socket;

/// The coordinator's socket in the folder of the job.
const SOCKET: &str = "mr-socket";
/// The number of reduce tasks, and so of output files.
const REDUCES: usize = 10;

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
        Command::Coordinator { folder, files } => coordinate(&folder, &files),
        Command::Worker { folder, app } => execute(&folder, app == "wc"),
    }
}

// Both commands work in the folder of the job, because the path of a socket has at most 107 bytes.

fn execute(folder: &Path, counts: bool) -> Result<()> {
    let nobody = || format!("no coordinator runs in {}", folder.display());
    std::env::set_current_dir(folder).with_context(nobody)?;
    UnixStream::connect(SOCKET).with_context(nobody)?;
    let job = Job::find().with_context(nobody)?;
    let socket = Socket { path: SOCKET.into(), job: job.name.clone() };
    let outcome = work(&ClientEnd::new(Arc::new(socket)), &job, &job.app(counts)?);
    if outcome.is_err() && job.has_ended() {
        eprintln!("The job has ended while this worker had a task.");
        return Ok(());
    }
    outcome.with_context(|| folder.display().to_string())
}

fn coordinate(folder: &Path, files: &[PathBuf]) -> Result<()> {
    let files = files.iter().map(std::path::absolute).collect::<Result<Vec<PathBuf>, _>>()?;
    let entered = fs::create_dir_all(folder).and_then(|()| std::env::set_current_dir(folder));
    entered.with_context(|| folder.display().to_string())?;
    let job = Job::create(folder)?;
    let outcome = job.split(&files).and_then(|pieces| run(&job, pieces, folder));
    if let Err(error) = job.remove() {
        eprintln!("{} remains: {error}", folder.join(&job.name).display());
    }
    outcome
}

/// Serves the workers until the job is done, and prints its progress.
fn run(job: &Job, pieces: Vec<String>, folder: &Path) -> Result<()> {
    let maps = pieces.len();
    let coordinator = Coordinator::new(pieces, REDUCES);
    socket::serve(Path::new(SOCKET), job.name.clone(), Server::new().add(coordinator.service()))
        .with_context(|| folder.join(SOCKET).display().to_string())?;
    println!("Now start workers: cargo run -p mapreduce -- worker {} wc", folder.display());
    let mut shown = (0, 0);
    for round in 1_u64.. {
        let is_done = coordinator.done();
        if is_done || round % 10 == 0 {
            let (mapped, written) = job.progress()?;
            if std::mem::replace(&mut shown, (mapped, written)) != (mapped, written) {
                eprintln!("{mapped} of {maps} pieces mapped, {written} of {REDUCES} files written");
            }
        }
        if is_done {
            break;
        }
        labrt::sleep(Duration::from_millis(100));
    }
    labrt::sleep(Duration::from_secs(1)); // until waiting workers have asked again
    Ok(fs::remove_file(SOCKET)?)
}
