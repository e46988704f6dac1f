//! The programs that the operator runs, through the command lines of their real processes: kvd,
//! tally, jobs, and a test service that notices a write being executed twice. Each function runs on
//! the node of its process.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{Read as _, Write as _};
use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use clap::Parser;
use daemon::config::Members;
use daemon::{App, Exit, Process, member_command};
use jobs::machine::{self as queue, Jobs};
use kvd::router::Forward;
use kvd::store::{Compare, Found, Op, OpResult, Operand, Range, Relation, Txn};
use labrpc::ClientEnd;
use labrt::net::Stream;
use rsm::StateMachine;
use rsm::exactly_once::{Clerk, Service};
use serde::{Deserialize, Serialize};
use tally::machine::{self as counts, Tally};

use super::clients::{Counts, KEYS, Request};

/// The addresses of servers, by id.
pub type Addresses = BTreeMap<u32, String>;

/// Where each machine mounts its data directory, and where a command finds a backup.
pub const DATA: &str = "/data";
pub const BACKUP: &str = "/backup";

/// The name of a backup file in [`BACKUP`].
pub const BACKUP_FILE: &str = "file";

/// The timeout for one attempt of a client.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(2);

/// The padding in each write, in bytes, so that servers take a snapshot within seconds.
const PADDING: usize = 200;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Program {
    Kvd,
    /// [`Counters`].
    Service,
    Tally,
    Jobs,
}

/// The test service, whose state is the clients' counters.
#[derive(Default, Serialize, Deserialize)]
struct Counters {
    counts: Counts,
    /// The tickets of all executed writes. Executing a write twice changes no counter, so only its
    /// ticket would reveal it.
    tickets: BTreeSet<u64>,
}

impl StateMachine for Counters {
    /// The request, a random ticket that is unique to each call of a clerk, and padding.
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

/// The arguments of `kv member`.
#[derive(Parser)]
struct MemberLine {
    #[command(subcommand)]
    command: member_command::Command,
}

/// Splits a command line for clap, which expects the program's name first.
fn words(line: &str) -> impl Iterator<Item = &str> {
    ["program"].into_iter().chain(line.split_whitespace())
}

impl Program {
    pub fn name(self) -> &'static str {
        match self {
            Program::Kvd => "kvd",
            Program::Service => Counters::NAME,
            Program::Tally => Tally::NAME,
            Program::Jobs => Jobs::NAME,
        }
    }

    /// Whether repeating a [`Request::Raise`] has no further effect.
    pub fn has_conditional_writes(self) -> bool {
        matches!(self, Program::Kvd | Program::Service)
    }

    /// The number of counters. jobs has only one, the length of its queue.
    pub fn keys(self) -> usize {
        if self == Program::Jobs { 1 } else { KEYS }
    }

    /// Executes a command line, as the program's `main` function does.
    fn run(self, line: &str, process: &Process) -> Exit {
        let words = words(line).map(Into::into);
        match self {
            Program::Kvd => kvd::command::run(words, process),
            Program::Service => App::plain(Counters::default()).run(words, process),
            Program::Tally => App::plain(Tally::default()).run(words, process),
            Program::Jobs => {
                App::timed(Jobs::default()).after_restore(Jobs::skip_numbers).run(words, process)
            }
        }
    }

    fn client_options(self, servers: Addresses) -> wire::Options {
        wire::Options::new(self.name(), wire::CLIENT, servers)
    }

    /// Runs a server with these options until it exits.
    pub fn serve(self, options: &str, process: &Process) -> Exit {
        let command = if self == Program::Kvd { "" } else { "serve" };
        self.run(&format!("{command} {options}"), process)
    }

    /// The command `member`, with the words after it. For kvd, it belongs to the program `kv`.
    pub fn member(self, servers: Addresses, command: &str) -> Exit {
        if self != Program::Kvd {
            let line = format!("member --cluster {} {command}", Members(servers));
            return self.run(&line, &Process::default());
        }
        let MemberLine { command } = MemberLine::parse_from(words(command));
        let tell = |line: &str| log::info!(target: "operator", "kv: {line}");
        Exit::of(member_command::run(&command, self.client_options(servers), &tell), 1)
    }

    /// The content of a backup file. Only kvd makes one.
    pub fn back_up(self, servers: Addresses) -> anyhow::Result<Vec<u8>> {
        kvd::backup::fetch_bytes(self.client_options(servers))
    }

    /// The command `restore`, with the options of a server.
    pub fn restore(self, backup: &Path, options: &str) -> Exit {
        self.run(&format!("restore {} {options}", backup.display()), &Process::default())
    }

    /// The command `members`, with the options of a stopped server.
    pub fn members(self, options: &str) -> Exit {
        self.run(&format!("members {options}"), &Process::default())
    }

    /// A client of these servers.
    pub fn connect(self, servers: Addresses) -> Client {
        let endpoint = wire::Endpoint::start(self.client_options(servers)).expect("valid options");
        let ends = endpoint.ends();
        let reason = "a cluster has servers";
        let protocol = match self {
            Program::Kvd => Protocol::Kvd { next: 0 },
            Program::Service => Protocol::Service(Clerk::new(ends).expect(reason)),
            Program::Tally => Protocol::Tally(Clerk::new(ends).expect(reason)),
            Program::Jobs => Protocol::Jobs(Clerk::new(ends).expect(reason)),
        };
        Client { endpoint, protocol }
    }
}

/// What `/readyz` answers at a server's `--metrics` address. The error is its text.
pub fn ask_readiness(address: SocketAddr) -> Result<(), String> {
    let text = fetch_readyz(address).map_err(|error| error.to_string())?;
    if text.starts_with("HTTP/1.1 200") {
        Ok(())
    } else {
        Err(text.lines().last().unwrap_or_default().to_owned())
    }
}

fn fetch_readyz(address: SocketAddr) -> std::io::Result<String> {
    let mut stream = Stream::connect_timeout(&address, ATTEMPT_TIMEOUT)?;
    stream.set_read_timeout(Some(2 * ATTEMPT_TIMEOUT))?;
    stream.write_all(b"GET /readyz HTTP/1.1\r\n\r\n")?;
    let mut text = String::new();
    stream.read_to_string(&mut text)?;
    Ok(text)
}

/// A client that translates the test's requests for counters into those of one program.
pub struct Client {
    endpoint: wire::Endpoint,
    protocol: Protocol,
}

enum Protocol {
    /// `next` is the position of the server to ask.
    Kvd {
        next: usize,
    },
    Service(Clerk<Counters>),
    Tally(Clerk<Tally>),
    Jobs(Clerk<Jobs>),
}

impl Client {
    /// Sends a request, and returns the count after it. Without an answer, the request may or may
    /// not take effect.
    pub fn attempt(&mut self, request: Request) -> Option<u64> {
        let deadline = labrt::now() + ATTEMPT_TIMEOUT;
        let is_write = matches!(request, Request::Raise { .. });
        match &mut self.protocol {
            Protocol::Kvd { next } => {
                let ends = self.endpoint.ends();
                let answer = ask_kvd(&ends[*next % ends.len()], request);
                if answer.is_none() {
                    *next += 1;
                }
                answer
            }
            Protocol::Service(clerk) => {
                let padding = "x".repeat(if is_write { PADDING } else { 0 });
                clerk.call_until(deadline, (request, labrt::random_u64(), padding)).ok()
            }
            Protocol::Tally(clerk) => {
                let name = format!("{:PADDING$}", request.key());
                let request = if is_write {
                    counts::Request::Add { name, amount: 1 }
                } else {
                    counts::Request::Read { name }
                };
                clerk.call_until(deadline, request).ok()
            }
            Protocol::Jobs(clerk) => {
                if is_write {
                    clerk.call_until(deadline, queue::Request::Put { body: "job".into() }).ok()?;
                    // A hidden job is still counted, and its deadline makes the leader log the
                    // time.
                    clerk.call_until(deadline, queue::Request::Take { hide_ms: 500 }).ok()?;
                }
                Some(clerk.query_until(deadline, queue::Query::Count).ok()?? as u64)
            }
        }
    }
}

fn ask_kvd(server: &ClientEnd, request: Request) -> Option<u64> {
    let Ok(Ok(reply)) = server.call_within::<Forward>(ATTEMPT_TIMEOUT, &txn(request).into()) else {
        return None;
    };
    match reply.results.last() {
        Some(OpResult::Range(Found { entries, .. })) => {
            Some(entries.first().map_or(0, |(_, entry)| entry.version))
        }
        other => panic!("kvd answers a range with {other:?}"),
    }
}

/// In kvd, a count is the version of a key.
fn txn(request: Request) -> Txn {
    let read = |key: usize| Op::Range(Range::one(key.to_string().into()));
    match request {
        Request::Read { key } => Txn::of(read(key)),
        Request::Raise { key, to } => {
            let name = || key.to_string().into();
            let version = Operand::Version(to - 1);
            Txn {
                compares: vec![Compare { key: name(), is: Relation::Equal, to: version }],
                then: vec![Op::Put { key: name(), value: [0; PADDING].into() }, read(key)],
                otherwise: vec![read(key)],
            }
        }
    }
}
