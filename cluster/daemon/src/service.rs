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
use rsm::{Rsm, StateMachine};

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
    /// The JSON is a query, which needs no log entry. Prints null if it has no answer
    #[arg(long)]
    query: bool,
    /// The JSON is a query: wait until it has an answer, at most for --seconds
    #[arg(long, conflicts_with = "query")]
    wait: bool,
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
    main_of(machine, Server::check, None, |options, machine| {
        let server = Server::start(options, machine)?;
        Ok((server.rsm().clone(), server.services().into()))
    })
}

/// Checks that a server of the machine can start from a disk, and returns the machine.
type Check<M> = fn(&labrt::Persister, M) -> Result<M, rsm::Error>;

/// A server that has started, and the services for its RPCs.
type Started<S> = Result<(Rsm<S>, Vec<labrpc::Service>), rsm::Error>;

/// Sends a request or a query until a deadline. Returns the reply as JSON.
pub(crate) type Ask<M> = Box<dyn FnOnce(&Clerk<M>, labrt::Instant) -> anyhow::Result<String>>;

/// Reads a query from JSON. The flag is that of `--wait`.
type ReadQuery<M> = fn(&str, bool) -> anyhow::Result<Ask<M>>;

/// [`main`] for any kind of server.
pub(crate) fn main_of<M: Service, S: StateMachine>(
    machine: M,
    check: Check<M>,
    read_query: Option<ReadQuery<M>>,
    start: impl FnOnce(rsm::Options, M) -> Started<S>,
) -> ExitCode {
    let (outcome, wrong) = match Arguments::parse().command {
        Command::Serve(settings) => {
            prepare_process();
            logs::start(logs::Form::Text);
            match complete(settings, M::NAME) {
                Ok(config) => (serve(&config, machine, check, start), 1),
                Err(problem) => (Err(problem), 2),
            }
        }
        Command::Members(settings) => {
            let changed = complete(settings, M::NAME).and_then(|config| change_members(&config));
            (changed.map(|text| println!("{text}")), 1)
        }
        Command::Restore { backup, settings } => {
            let restored = complete(settings, M::NAME).and_then(|config| {
                check(&wal::read(&backup)?, machine)?;
                restore(&config, Backup::Folder(&backup))
            });
            (restored, 1)
        }
        Command::Call(call) => match read_call(&call, read_query) {
            Ok(ask) => (send(&call, ask), 1),
            Err(problem) => (Err(problem), 2),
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

fn serve<M: Service, S: StateMachine>(
    config: &Config,
    mut machine: M,
    check: Check<M>,
    start: impl FnOnce(rsm::Options, M) -> Started<S>,
) -> anyhow::Result<()> {
    if let Some(disk) = identity::of_older_build(config) {
        machine = check(&disk, machine).map_err(cannot_start)?;
    }
    let Ground { endpoint, options, listener, .. } =
        open(config, wal::AfterSync::default(), BTreeMap::new())?;
    let (rsm, services) = start(options, machine).map_err(cannot_start)?;
    endpoint.serve(services.into_iter().fold(labrpc::Server::new(), labrpc::Server::add));
    let asked = Arc::new(AtomicBool::new(false));
    let (at_signal, stopping) = (Arc::clone(&asked), rsm.clone());
    ctrlc::set_handler(move || {
        if !at_signal.swap(true, Ordering::AcqRel) {
            info!(target: "server", "stopping: transferring leadership");
            stopping.shutdown();
        }
    })
    .context("signals cannot be handled")?;
    // A parent process may wait for this line. If the port in the options is 0, the line also shows
    // the real port. The output may be closed or full.
    let address = endpoint.listen(listener)?;
    let _ = writeln!(std::io::stdout(), "server {} listens at {address}", config.id);
    while !rsm.raft().state().is_stopped() {
        if let Some(reason) = endpoint.unfit() {
            rsm.kill();
            return Err(Unfit(reason).into());
        }
        labrt::sleep(LOOK);
    }
    endpoint.stop();
    anyhow::ensure!(asked.load(Ordering::Acquire), "this server has stopped: see the log above");
    Ok(())
}

fn read_call<M: Service>(call: &Call, read_query: Option<ReadQuery<M>>) -> anyhow::Result<Ask<M>> {
    if call.query || call.wait {
        return read_query.context("this service has no queries")?(&call.request, call.wait);
    }
    let request = serde_json::from_str(&call.request);
    let request = request.context("the request is not one of this service")?;
    Ok(Box::new(|clerk, deadline| {
        Ok(serde_json::to_string(&clerk.call_until(deadline, request)?)?)
    }))
}

fn send<M: Service>(call: &Call, ask: Ask<M>) -> anyhow::Result<()> {
    let name = call.name.clone().unwrap_or_else(|| M::NAME.to_owned());
    let members = call.cluster.0.iter().map(|(id, at)| (*id, for_servers(at).to_owned()));
    let members = members.collect();
    let tls = call.tls.as_deref().map(|folder| certs::load(folder, "client"));
    let options = wire::Options::new(name, wire::CLIENT, members);
    let endpoint = wire::Endpoint::start(wire::Options { tls: tls.transpose()?, ..options })?;
    let clerk = Clerk::<M>::new(endpoint.ends())?;
    println!("{}", ask(&clerk, labrt::now() + Duration::from_secs(call.seconds))?);
    Ok(())
}
