//! The server. `kvd --help` lists its options, and docs/CLUSTER.md explains them.

use std::io::Write as _;
use std::path::PathBuf;
use std::process::ExitCode;

use clap::{Parser, Subcommand};
use daemon::config::{Founding, Members};
use daemon::identity;
use daemon::{Process, certs, exit_code, logs, text_of};
use kvd::backup;
use kvd::config::{Config, Settings};
use kvd::front::Limits;
use log::error;
use rustix::fs::Mode;

/// Files that the server needs for itself: log, snapshots, and connections to the other servers.
const OWN_FILES: usize = 400;

/// A replicated key/value server for redis-cli, curl, etcdctl and etcd's JSON clients.
#[derive(Parser)]
#[command(version, args_conflicts_with_subcommands = true)]
struct Arguments {
    #[command(subcommand)]
    command: Option<Command>,
    #[command(flatten)]
    settings: Settings,
    /// Begin a new cluster only together with all servers in --cluster, not with a majority. So
    /// servers whose volumes are not mounted yet do not begin one
    #[arg(long)]
    wait_for_all: bool,
    /// Format of the log on standard error
    #[arg(long, value_enum, default_value_t)]
    log: logs::Form,
}

#[derive(Subcommand)]
enum Command {
    /// Starts three servers on this machine, to try kvd
    Local(kvd::local::Local),
    /// Writes all keys and values to a file while the cluster serves
    Backup {
        /// The file, which must not exist
        file: PathBuf,
        /// The options of a server: --config, or --cluster, --name and --tls
        #[command(flatten)]
        settings: Settings,
    },
    /// Fills the empty data folder of a stopped server from a backup. All servers of a cluster need
    /// the same backup
    Restore {
        /// A file from `kvd backup`, or a copy of a data folder
        backup: PathBuf,
        #[command(flatten)]
        settings: Settings,
    },
    /// Makes the servers in --cluster the members of the cluster. Stop all servers first, and
    /// repeat the command on each
    Members {
        #[command(flatten)]
        settings: Settings,
    },
    /// Checks a backup or the folder of a stopped server, and prints a summary or the first damage
    Check { path: PathBuf },
    /// Prints every record in the folder of a stopped server
    Dump { dir: PathBuf },
    /// Creates certificates for --tls: an authority, one for each server, and one for clients
    Certs {
        dir: PathBuf,
        /// All servers: 1=host:port,2=host:port,3=host:port
        #[arg(long, value_name = "MEMBERS")]
        cluster: Members,
        /// How long they are valid
        #[arg(long, default_value_t = 365)]
        days: u32,
    },
}

/// Executes a command. Returns the text to print.
fn execute(command: Command) -> anyhow::Result<String> {
    // Files with data are private, like those of a server. Certificates have modes of their own.
    if !matches!(command, Command::Certs { .. }) {
        rustix::process::umask(Mode::RWXG | Mode::RWXO);
    }
    match command {
        Command::Local(options) => kvd::local::run(&options).map(|()| String::new()),
        Command::Backup { file, settings } => backup::fetch(settings.client()?, &file),
        Command::Restore { backup, settings } => {
            let config = settings.complete()?.server;
            let about = kvd::restore::restore(&config, &backup)?;
            Ok(format!("server {} has the data of {}: {about}", config.id, backup.display()))
        }
        Command::Members { settings } => identity::change_members(&settings.complete()?.server),
        Command::Check { path } => backup::check(&path),
        Command::Dump { dir } => {
            // A reader that needs only some lines, such as `head`, closes the pipe.
            let summary = wal::dump(dir, |line| drop(writeln!(std::io::stdout(), "{line}")));
            Ok(summary.map(|_| String::new())?)
        }
        Command::Certs { dir, cluster, days } => {
            certs::create(&dir, &cluster, days)?;
            Ok(String::new())
        }
    }
}

fn main() -> ExitCode {
    let Arguments { command, settings, wait_for_all, log } = Arguments::parse();
    if let Some(command) = command {
        return match execute(command) {
            Ok(text) => {
                let line = if text.is_empty() { text } else { text + "\n" };
                let _ = std::io::stdout().write_all(line.as_bytes()); // nobody may read it
                ExitCode::SUCCESS
            }
            Err(problem) => {
                eprintln!("kvd: {}", text_of(&problem));
                exit_code(&problem, 1)
            }
        };
    }
    let files = daemon::prepare_process();
    logs::start(log);
    let founding = settings.founding(wait_for_all);
    let (founding, config) = match founding.and_then(|it| Ok((it, settings.complete_to_serve()?))) {
        Ok(options) => options,
        Err(problem) => {
            eprintln!("kvd: {}", text_of(&problem));
            return exit_code(&problem, 2);
        }
    };
    match run(&config, founding, files) {
        Ok(()) => ExitCode::SUCCESS,
        Err(problem) => {
            error!(target: "kvd", "{}", text_of(&problem));
            exit_code(&problem, 1)
        }
    }
}

/// Runs until it gets a signal, or until the server cannot continue. `files`: the number of files
/// that it may open.
fn run(config: &Config, founding: Founding, files: usize) -> anyhow::Result<()> {
    let limits = Limits::default();
    let connections = limits.connections.min(files.saturating_sub(OWN_FILES));
    let (front, service) =
        kvd::server::start_with(config, founding, Limits { connections, ..limits })?;
    daemon::end_at_panics();
    let (stopper, rsm) = (front.stopper(), service.router.rsm().clone());
    let process = Process::this();
    process.has_started(config.server.id, front.address()?, move || {
        rsm.shutdown();
        stopper.stop();
    })?;
    front.run()?;
    daemon::finish(&service.group, service.router.rsm().raft(), &process)
}
