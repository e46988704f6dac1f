//! The two programs that the operator runs, behind the same commands: kvd, and a small service in
//! daemon's frame. Each function runs on the node of its process.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{Read as _, Write as _};
use std::net::SocketAddr;
use std::path::Path;
use std::sync::{Arc, Weak};
use std::time::Duration;

use clap::Parser;
use daemon::config::Members;
use daemon::{Exit, Process, member_command};
use kvd::router::Forward;
use kvd::store::{Compare, Found, Op, OpResult, Operand, Range, Relation, Txn};
use labrt::net::Stream;
use parking_lot::Mutex;
use rsm::StateMachine;
use rsm::exactly_once::{Clerk, Service};
use serde::{Deserialize, Serialize};

use super::clients::{Counts, Request};

/// The addresses of servers, by id.
pub type Addresses = BTreeMap<u32, String>;

/// Where each machine mounts its data folder, and where a command finds a backup.
pub const DATA: &str = "/data";
pub const BACKUP: &str = "/backup";

/// The name of a backup file in [`BACKUP`].
pub const BACKUP_FILE: &str = "file";

/// The longest time of one attempt of a client.
const ATTEMPT: Duration = Duration::from_secs(2);

/// The bytes that each write carries, so that a log reaches its snapshot within seconds.
const PADDING: usize = 200;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Program {
    Kvd,
    Service,
}

/// A running kvd, whose readiness the operator asks for without a front.
pub type Running = Arc<Mutex<Weak<kvd::service::Service>>>;

/// The service: the counts of the clients.
#[derive(Default, Serialize, Deserialize)]
struct Counters {
    counts: Counts,
    /// The tickets of all writes. A repeated write changes no count, so only these would show it.
    tickets: BTreeSet<u64>,
}

impl StateMachine for Counters {
    /// With a random ticket for each call of a clerk, and padding.
    type Request = (Request, u64, String);
    type Reply = u64;

    fn do_op(&mut self, (request, ticket, _): Self::Request) -> u64 {
        if matches!(request, Request::Raise { .. }) && !self.tickets.insert(ticket) {
            labrt::sim::breach("exactly once", &format!("{request:?} is executed twice"));
        }
        request.execute(&mut self.counts)
    }
}

impl Service for Counters {
    const NAME: &'static str = "Counters";
}

#[derive(Parser)]
struct KvdLine {
    #[command(flatten)]
    settings: kvd::config::Settings,
    #[arg(long)]
    wait_for_all: bool,
}

#[derive(Parser)]
struct MemberLine {
    #[command(subcommand)]
    command: member_command::Command,
}

fn words(line: &str) -> impl Iterator<Item = &str> {
    ["program"].into_iter().chain(line.split_whitespace())
}

fn run_service(line: &str, process: &Process) -> Exit {
    daemon::run(words(line).map(Into::into), Counters::default(), process)
}

impl Program {
    pub fn name(self) -> &'static str {
        match self {
            Program::Kvd => "kvd",
            Program::Service => Counters::NAME,
        }
    }

    fn client_of(self, servers: Addresses) -> wire::Options {
        wire::Options::new(self.name(), wire::CLIENT, servers)
    }

    /// Runs a server with these options until it ends.
    pub fn serve(self, options: &str, process: &Process, running: &Running) -> Exit {
        if self == Program::Service {
            return run_service(&format!("serve {options}"), process);
        }
        let KvdLine { settings, wait_for_all } = KvdLine::parse_from(words(options));
        let founding = settings.founding(wait_for_all);
        let (founding, config) =
            match founding.and_then(|founding| Ok((founding, settings.complete_to_serve()?))) {
                Ok(options) => options,
                Err(problem) => return Exit::of(Err(problem), 2),
            };
        let started = |service: &_| *running.lock() = Arc::downgrade(service);
        let outcome = kvd::server::run_without_front(&config, founding, process, started);
        Exit::of(outcome.map(|()| String::new()), 1)
    }

    /// The command `member`, with the words after it.
    pub fn member(self, servers: Addresses, command: &str) -> Exit {
        if self == Program::Service {
            let line = format!("member --cluster {} {command}", Members(servers));
            return run_service(&line, &Process::default());
        }
        let MemberLine { command } = MemberLine::parse_from(words(command));
        let tell = |line: &str| log::info!(target: "operator", "kv: {line}");
        Exit::of(member_command::run(&command, self.client_of(servers), &tell), 1)
    }

    /// The content of a backup file. Only kvd makes one.
    pub fn back_up(self, servers: Addresses) -> anyhow::Result<Vec<u8>> {
        kvd::backup::fetch_bytes(self.client_of(servers))
    }

    /// The command `restore`, with the options of a server.
    pub fn restore(self, backup: &Path, options: &str) -> Exit {
        if self == Program::Service {
            let line = format!("restore {} {options}", backup.display());
            return run_service(&line, &Process::default());
        }
        let config = KvdLine::parse_from(words(options)).settings.complete();
        Exit::of(config.and_then(|config| kvd::restore::restore(&config.server, backup)), 1)
    }

    /// The command `members`, with the options of a stopped server.
    pub fn members(self, options: &str) -> Exit {
        if self == Program::Service {
            return run_service(&format!("members {options}"), &Process::default());
        }
        let config = KvdLine::parse_from(words(options)).settings.complete();
        Exit::of(config.and_then(|config| daemon::identity::change_members(&config.server)), 1)
    }

    /// A client of these servers.
    pub fn connect(self, servers: Addresses) -> Client {
        let endpoint = wire::Endpoint::start(self.client_of(servers)).expect("valid options");
        let clerk = Clerk::new(endpoint.ends()).expect("a cluster has servers");
        Client { clerk: (self == Program::Service).then_some(clerk), endpoint, next: 0 }
    }
}

/// What `/readyz` of a service answers. The error is its text.
pub fn ask_service(address: SocketAddr) -> Result<(), String> {
    let get = || {
        let (mut stream, mut text) = (Stream::connect_timeout(&address, ATTEMPT)?, String::new());
        stream.set_read_timeout(Some(2 * ATTEMPT))?;
        stream.write_all(b"GET /readyz HTTP/1.1\r\n\r\n")?;
        stream.read_to_string(&mut text).map(|_| text)
    };
    match get().map_err(|error| error.to_string())? {
        text if text.starts_with("HTTP/1.1 200") => Ok(()),
        text => Err(text.lines().last().unwrap_or_default().to_owned()),
    }
}

/// What `/readyz` of kvd answers. Call it on the node of the server.
pub fn ask_kvd(running: &Running) -> Result<(), String> {
    let service = running.lock().upgrade().ok_or("it does not listen yet")?;
    let (answer, answered) = labrt::channel::bounded(1);
    service.check_ready(Box::new(move |outcome| _ = answer.try_send(outcome)));
    answered.recv().unwrap_or(Err("no answer")).map_err(str::to_owned)
}

pub struct Client {
    endpoint: wire::Endpoint,
    /// `None` for kvd.
    clerk: Option<Clerk<Counters>>,
    /// The position of the server that a client of kvd asks.
    next: usize,
}

impl Client {
    /// Sends a request. `None`: it may or may not take effect.
    pub fn attempt(&mut self, request: Request) -> Option<u64> {
        if let Some(clerk) = &self.clerk {
            let padding = if matches!(request, Request::Read { .. }) { 0 } else { PADDING };
            let request = (request, labrt::random_u64(), "x".repeat(padding));
            return clerk.call_until(labrt::now() + ATTEMPT, request).ok();
        }
        let ends = self.endpoint.ends();
        let answer =
            ends[self.next % ends.len()].call_within::<Forward>(ATTEMPT, &txn(request).into());
        let Ok(Ok(reply)) = answer else {
            self.next += 1;
            return None;
        };
        match reply.results.last() {
            Some(OpResult::Range(Found { entries, .. })) => {
                Some(entries.first().map_or(0, |(_, entry)| entry.version))
            }
            other => panic!("kvd answers a range with {other:?}"),
        }
    }
}

/// In kvd, a count is the version of a key.
fn txn(request: Request) -> Txn {
    let read = |key: usize| Op::Range(Range::one(key.to_string().into()));
    match request {
        Request::Read { key } => Txn::of(read(key)),
        Request::Raise { key, to } => {
            let (name, version) = (|| key.to_string().into(), Operand::Version(to - 1));
            Txn {
                compares: vec![Compare { key: name(), is: Relation::Equal, to: version }],
                then: vec![Op::Put { key: name(), value: [0; PADDING].into() }, read(key)],
                otherwise: vec![read(key)],
            }
        }
    }
}
