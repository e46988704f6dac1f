//! The command line of any service, and the life of one of its servers.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use clap::{Args, Parser, Subcommand};
use raft::Directory;
use rsm::exactly_once::{Clerk, ExactlyOnce, Server, Service};
use rsm::{Rsm, StateMachine};
use serde::Deserialize;

use crate::config::{Config, Founding, Members, Settings, for_servers, read, resolve};
use crate::exit::Exit;
use crate::ground::{Site, bind, open_site};
use crate::identity::{self, Backup, cannot_start, change_members, restore};
use crate::join::{Join, find_members};
use crate::monitor::Monitor;
use crate::process::{Process, end_at_panics, prepare_process};
use crate::watch::{finish, watch};
use crate::{certs, logs, member_command};

#[derive(Parser)]
#[command(about = "A replicated service: its servers, and a client")]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Runs one server until SIGINT or SIGTERM
    Serve(Serve),
    /// Lists or changes the members while the cluster serves
    Member {
        #[command(flatten)]
        servers: Servers,
        #[command(subcommand)]
        command: member_command::Command,
    },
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

/// The options of a server: on the command line, and in a TOML file with the same names.
#[derive(Args, Default, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
struct Serve {
    #[command(flatten)]
    #[serde(flatten)]
    settings: Settings,
    /// In place of --cluster, members of a running cluster that adds this server: 1=host:port,2=…
    #[arg(long, value_name = "MEMBERS")]
    join: Option<String>,
    /// An address that serves /livez, /readyz and /metrics over HTTP, to everybody who reaches it
    #[arg(long, value_name = "ADDRESS")]
    metrics: Option<String>,
    /// Begin a new cluster only together with all servers in --cluster, not with a majority. So
    /// servers whose volumes are not mounted yet do not begin one
    #[arg(long)]
    #[serde(default)]
    wait_for_all: bool,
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
    #[command(flatten)]
    servers: Servers,
    /// The time to look for a server that answers, in seconds
    #[arg(long, default_value_t = 10)]
    seconds: u64,
}

/// The servers that a client calls.
#[derive(Args)]
struct Servers {
    /// All servers: 1=host:port,2=host:port,3=host:port
    #[arg(long, value_name = "MEMBERS")]
    cluster: Members,
    /// Name of the cluster [default: the service's name]
    #[arg(long)]
    name: Option<String>,
    /// Folder with the certificates ca.pem, client.pem and client.key: connect with TLS
    #[arg(long, value_name = "DIR")]
    tls: Option<PathBuf>,
}

/// The `main` function of a service. It runs a server of `machine`, or sends it a request. `--help`
/// lists the options.
///
/// Exit codes: 0 for success; 1 if the server cannot continue or the request has no reply; 2 if the
/// options are invalid or do not fit the data folder; 3 if the server was removed.
///
/// The sections of docs/CLUSTER.md apply to these servers, too.
pub fn main<M: Service>(machine: M) -> ExitCode {
    main_with(machine, |_| Vec::new())
}

/// [`main`] for a service with tasks or RPCs of its own. `extend` is called once, when the server
/// has started and before it gets requests. It may start tasks, and returns further services. Their
/// names must differ from the service's own, `Raft` and `Cluster`.
pub fn main_with<M: Service>(
    machine: M,
    extend: impl FnOnce(&Server<M>) -> Vec<labrpc::Service>,
) -> ExitCode {
    main_from(std::env::args_os(), machine, extend)
}

/// [`main_with`] for other arguments than those of the process. The first one is the program.
pub fn main_from<M: Service>(
    arguments: impl IntoIterator<Item = OsString>,
    machine: M,
    extend: impl FnOnce(&Server<M>) -> Vec<labrpc::Service>,
) -> ExitCode {
    main_of(arguments, machine, Server::check, None, start_with(extend))
}

/// Executes a command line of [`main`] in this `process`, and prints nothing. The first argument is
/// the program. With `serve`, it returns when the server has stopped.
///
/// Tasks of the command may remain, as the threads of a process do until it ends. So in a
/// simulation, give each command a [node](labrt::Node), and crash the node afterwards.
pub fn run<M: Service>(
    arguments: impl IntoIterator<Item = OsString>,
    machine: M,
    process: &Process,
) -> Exit {
    match Arguments::try_parse_from(arguments) {
        Ok(Arguments { command }) => {
            execute(command, process, machine, Server::check, None, start_with(|_| Vec::new()))
        }
        Err(problem) => Exit { code: problem.exit_code() as u8, text: problem.to_string() },
    }
}

/// Starts a server with the further services of `extend`.
fn start_with<M: Service>(
    extend: impl FnOnce(&Server<M>) -> Vec<labrpc::Service>,
) -> impl FnOnce(rsm::Options, Directory, M) -> Started<ExactlyOnce<M>> {
    |options, directory, machine| {
        let server = Server::start_changing(options, directory, machine)?;
        let services = server.services().into_iter().chain(extend(&server)).collect();
        Ok((server.rsm().clone(), services))
    }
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
    arguments: impl IntoIterator<Item = OsString>,
    machine: M,
    check: Check<M>,
    read_query: Option<ReadQuery<M>>,
    start: impl FnOnce(rsm::Options, Directory, M) -> Started<S>,
) -> ExitCode {
    let Arguments { command } = Arguments::parse_from(arguments);
    if matches!(command, Command::Serve(_)) {
        prepare_process();
        logs::start(logs::Form::Text);
    }
    let Exit { code, text } = execute(command, &Process::this(), machine, check, read_query, start);
    match code {
        0 => print!("{text}"),
        _ => eprintln!("{}: {text}", M::NAME),
    }
    ExitCode::from(code)
}

fn execute<M: Service, S: StateMachine>(
    command: Command,
    process: &Process,
    machine: M,
    check: Check<M>,
    read_query: Option<ReadQuery<M>>,
    start: impl FnOnce(rsm::Options, Directory, M) -> Started<S>,
) -> Exit {
    let (silent, line) = (|()| String::new(), |text: String| text + "\n");
    match command {
        Command::Serve(options) => match options.complete(M::NAME) {
            Ok(plan) => Exit::of(serve(&plan, process, machine, check, start).map(silent), 1),
            Err(problem) => Exit::of(Err(problem), 2),
        },
        Command::Member { servers, command } => {
            let tell = |line: &str| process.tell(M::NAME, line);
            let change = |options| member_command::run(&command, options, &tell);
            Exit::of(servers.options(M::NAME).and_then(change), 1)
        }
        Command::Members(settings) => {
            let changed = complete(settings, M::NAME).and_then(|config| change_members(&config));
            Exit::of(changed.map(line), 1)
        }
        Command::Restore { backup, settings } => {
            let restored = complete(settings, M::NAME).and_then(|config| {
                check(&wal::read(&backup)?, machine)?;
                restore(&config, Backup::Folder(&backup))
            });
            Exit::of(restored.map(silent), 1)
        }
        Command::Call(call) => match read_call(&call, read_query) {
            Ok(ask) => Exit::of(send(&call, ask).map(line), 1),
            Err(problem) => Exit::of(Err(problem), 2),
        },
    }
}

fn read_file(settings: &Settings) -> anyhow::Result<Serve> {
    Ok(settings.config.as_deref().map(read).transpose()?.unwrap_or_default())
}

fn complete(settings: Settings, name: &str) -> anyhow::Result<Config> {
    let file = read_file(&settings)?;
    settings.or(file.settings).complete(name)
}

/// The complete options of a server.
struct Plan {
    config: Config,
    founding: Founding,
    metrics: Option<Vec<std::net::SocketAddr>>,
}

impl Serve {
    /// Reads the file, and finds the present members. Waits until a server that joins is a member.
    fn complete(self, name: &str) -> anyhow::Result<Plan> {
        let file = read_file(&self.settings)?;
        let mut settings = self.settings.or(file.settings);
        let join = self.join.or(file.join).map(|at| at.parse::<Members>().context("--join"));
        let servers = join.transpose()?.map(|Members(servers)| move || Ok(servers.clone()));
        let metrics =
            self.metrics.or(file.metrics).map(|at| resolve(&at, "--metrics")).transpose()?;
        find_members(&mut settings, name, servers.as_ref().map(|servers| servers as Join<'_>))?;
        let founding = Founding::of(servers.is_some(), self.wait_for_all || file.wait_for_all);
        Ok(Plan { config: settings.complete(name)?, founding, metrics })
    }
}

impl Servers {
    fn options(&self, service: &str) -> anyhow::Result<wire::Options> {
        let name = self.name.clone().unwrap_or_else(|| service.to_owned());
        let members = self.cluster.0.iter().map(|(id, at)| (*id, for_servers(at).to_owned()));
        let tls = self.tls.as_deref().map(|folder| certs::load(folder, "client"));
        let options = wire::Options::new(name, wire::CLIENT, members.collect());
        Ok(wire::Options { tls: tls.transpose()?, ..options })
    }
}

/// A new cluster keeps its log empty for this time, so that late servers count at once.
const LATE_STARTS: Duration = Duration::from_secs(10);

/// Runs a server until it is stopped, or until it cannot continue.
fn serve<M: Service, S: StateMachine>(
    Plan { config, founding, metrics }: &Plan,
    process: &Process,
    mut machine: M,
    check: Check<M>,
    start: impl FnOnce(rsm::Options, Directory, M) -> Started<S>,
) -> anyhow::Result<()> {
    if let Some(disk) = identity::of_older_build(config) {
        machine = check(&disk, machine).map_err(cannot_start)?;
    }
    let Site { endpoint, mut options, listener, group } =
        open_site(config, *founding, wal::AfterSync::default(), BTreeMap::new())?;
    let monitoring = metrics.as_deref().map(bind).transpose()?;
    let (me, disk) = (options.me, options.persister.clone());
    let directory = group.directory(std::mem::take(&mut options.peers));
    let (rsm, mut services) = start(options, directory, machine).map_err(cannot_start)?;
    let raft = rsm.raft();
    group.check_number(raft, me).inspect_err(|_| rsm.kill())?;
    if process.is_real() {
        end_at_panics();
    }
    services.push(group.serve(raft, &disk));
    endpoint.serve(services.into_iter().fold(labrpc::Server::new(), labrpc::Server::add));
    let monitor = Arc::new(Monitor::new(M::NAME, raft, &group, &endpoint, disk));
    if let Some(listener) = monitoring {
        monitor.listen(listener);
    }
    let (stopping, started) = (rsm.clone(), labrt::now());
    process.has_started(config.id, endpoint.listen_on(listener)?, move || stopping.shutdown())?;
    watch(config, &group, &rsm, |moved| {
        if let Some(Err(problem)) = moved.map(|listener| endpoint.listen_on(listener)) {
            log::error!(target: "server", "cannot listen at the new address: {problem}");
            rsm.kill();
        }
        monitor.hand_over_if_full();
        // A new leader refills nobody until it knows what is committed, and no client may come.
        let is_settled = started.elapsed() > LATE_STARTS;
        if raft.inspect(|node| node.is_leader() && (node.last().index.get() > 0 || is_settled)) {
            rsm.write_first_entry_of_term();
        }
    });
    finish(&group, raft, process)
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

fn send<M: Service>(call: &Call, ask: Ask<M>) -> anyhow::Result<String> {
    let endpoint = wire::Endpoint::start(call.servers.options(M::NAME)?)?;
    let clerk = Clerk::<M>::new(endpoint.ends())?;
    ask(&clerk, labrt::now() + Duration::from_secs(call.seconds))
}
