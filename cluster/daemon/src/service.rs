//! The command line of any service: `serve` and `call`.

use std::collections::BTreeMap;
use std::io::Write as _;
use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::Context as _;
use clap::{Args, Parser, Subcommand};
use log::info;
use rsm::exactly_once::{Clerk, Server, Service};

use crate::config::{Config, Members, Settings, for_servers, read};
use crate::identity::{self, Backup, Unfit, cannot_start, change_members, restore};
use crate::{Ground, certs, exit_code, logs, open, prepare_process, text_of};

#[derive(Parser)]
#[command(about = "A replicated service: its servers, and a client")]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Runs one server until SIGINT or SIGTERM
    Serve(Settings),
    /// Makes the servers in --cluster the members of this stopped server's cluster. Stop all
    /// servers first, and repeat this on each
    Members(Settings),
    /// Fills the empty data folder from a copy of a data folder. Use the same copy on all servers
    Restore {
        /// The copy
        backup: PathBuf,
        #[command(flatten)]
        settings: Settings,
    },
    /// Sends one request and prints the reply
    Call(Call),
}

#[derive(Args)]
struct Call {
    /// The request as JSON, such as '{"Read":{"name":"apples"}}'
    request: String,
    /// All servers: 1=host:port,2=host:port,3=host:port
    #[arg(long, value_name = "MEMBERS")]
    cluster: Members,
    /// Name of the cluster [default: the service's name]
    #[arg(long)]
    name: Option<String>,
    /// Folder with the certificates ca.pem, client.pem and client.key: connect with TLS
    #[arg(long, value_name = "DIR")]
    tls: Option<PathBuf>,
    /// The time to look for a server that answers, in seconds
    #[arg(long, default_value_t = 10)]
    seconds: u64,
}

/// The `main` function of a service. It runs a server of `machine`, or sends it a request. `--help`
/// lists the options.
///
/// Exit codes: 0 for success; 1 if the server cannot continue or the request has no reply; 2 if the
/// options are invalid or do not fit the data folder.
pub fn main<M: Service>(machine: M) -> ExitCode {
    let (outcome, wrong) = match Arguments::parse().command {
        Command::Serve(settings) => {
            prepare_process();
            logs::start(logs::Form::Text);
            match complete(settings, M::NAME) {
                Ok(config) => (serve(&config, machine), 1),
                Err(problem) => (Err(problem), 2),
            }
        }
        Command::Members(settings) => {
            let changed = complete(settings, M::NAME).and_then(|config| change_members(&config));
            (changed.map(|text| println!("{text}")), 1)
        }
        Command::Restore { backup, settings } => {
            let restored = complete(settings, M::NAME).and_then(|config| {
                Server::check(&wal::read(&backup)?, machine)?;
                restore(&config, Backup::Folder(&backup))
            });
            (restored, 1)
        }
        Command::Call(call) => match serde_json::from_str::<M::Request>(&call.request) {
            Ok(request) => (ask::<M>(&call, request), 1),
            Err(problem) => (Err(problem).context("the request is not one of this service"), 2),
        },
    };
    match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err(problem) => {
            eprintln!("{}: {}", M::NAME, text_of(&problem));
            exit_code(&problem, wrong)
        }
    }
}

fn complete(settings: Settings, name: &str) -> anyhow::Result<Config> {
    let file = settings.config.as_deref().map(read).transpose()?.unwrap_or_default();
    settings.or(file).complete(name)
}

/// The interval at which the process checks whether the server has stopped.
const LOOK: Duration = Duration::from_millis(50);

fn serve<M: Service>(config: &Config, mut machine: M) -> anyhow::Result<()> {
    if let Some(disk) = identity::of_older_build(config) {
        machine = Server::check(&disk, machine).map_err(cannot_start)?;
    }
    let Ground { endpoint, options, listener, .. } =
        open(config, wal::AfterSync::default(), BTreeMap::new())?;
    let server = Server::start(options, machine).map_err(cannot_start)?;
    crate::end_at_panics();
    let services = server.services();
    endpoint.serve(services.into_iter().fold(labrpc::Server::new(), labrpc::Server::add));
    let asked = Arc::new(AtomicBool::new(false));
    let (at_signal, stopping) = (Arc::clone(&asked), server.clone());
    ctrlc::set_handler(move || {
        if !at_signal.swap(true, Ordering::AcqRel) {
            info!(target: "server", "stopping: transferring leadership");
            stopping.rsm().shutdown();
        }
    })
    .context("signals cannot be handled")?;
    // A parent process may wait for this line. If the port in the options is 0, the line also shows
    // the real port. The output may be closed or full.
    let address = endpoint.listen(listener)?;
    let _ = writeln!(std::io::stdout(), "server {} listens at {address}", config.id);
    while !server.rsm().raft().state().is_stopped() {
        if let Some(reason) = endpoint.unfit() {
            server.rsm().kill();
            return Err(Unfit(reason).into());
        }
        labrt::sleep(LOOK);
    }
    endpoint.stop();
    anyhow::ensure!(asked.load(Ordering::Acquire), "this server has stopped: see the log above");
    Ok(())
}

fn ask<M: Service>(call: &Call, request: M::Request) -> anyhow::Result<()> {
    let name = call.name.clone().unwrap_or_else(|| M::NAME.to_owned());
    let members = call.cluster.0.iter().map(|(id, at)| (*id, for_servers(at).to_owned()));
    let members = members.collect();
    let tls = call.tls.as_deref().map(|folder| certs::load(folder, "client"));
    let options = wire::Options::new(name, wire::CLIENT, members);
    let endpoint = wire::Endpoint::start(wire::Options { tls: tls.transpose()?, ..options })?;
    let clerk = Clerk::<M>::new(endpoint.ends())?;
    let reply = clerk.call_until(labrt::now() + Duration::from_secs(call.seconds), request)?;
    println!("{}", serde_json::to_string(&reply)?);
    Ok(())
}
