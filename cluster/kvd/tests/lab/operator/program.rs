//! The programs that the operator runs, through the command lines of their real processes: kvd,
//! tally, jobs, and a test service that notices a write being executed twice. Each function runs on
//! the simulated node of its process.
//!
//! All but kvd are built on [`App`], and so share one command line. kvd differs in two ways: it
//! serves without a subcommand, and its `member` command belongs to its client program `kv`.

use std::collections::BTreeMap;
use std::path::Path;

use clap::Parser;
use daemon::config::Members;
use daemon::{App, Exit, Process, member_command};
use jobs::machine::Jobs;
use rsm::exactly_once::Service as _;
use tally::machine::Tally;

use super::clients::KEYS;
use super::protocols::{Counters, kvd_front};

/// The addresses of servers, by id.
pub type Addresses = BTreeMap<u32, String>;

/// Where each machine mounts its data directory, and where a command finds a backup.
pub const DATA: &str = "/data";
pub const BACKUP: &str = "/backup";

/// The name of a backup file in [`BACKUP`].
pub const BACKUP_FILE: &str = "file";

/// The exit code of a `kv` command that fails in these tests.
pub const EXIT_FAILURE: u8 = 1;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Program {
    /// The key/value store.
    Kvd,
    /// The test service [`Counters`].
    Service,
    /// A service of named counters.
    Tally,
    /// A job queue.
    Jobs,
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

/// What clients need to know. They treat every program as a set of counters.
impl Program {
    pub fn name(self) -> &'static str {
        match self {
            Program::Kvd => "kvd",
            Program::Service => Counters::NAME,
            Program::Tally => Tally::NAME,
            Program::Jobs => Jobs::NAME,
        }
    }

    /// Whether repeating a write has no further effect.
    pub fn has_conditional_writes(self) -> bool {
        matches!(self, Program::Kvd | Program::Service)
    }

    /// The number of counters. jobs has only one, the length of its queue.
    pub fn keys(self) -> usize {
        if self == Program::Jobs { 1 } else { KEYS }
    }

    pub fn client_options(self, servers: Addresses) -> wire::Options {
        wire::Options::new(self.name(), wire::CLIENT, servers)
    }
}

/// The operator's commands.
impl Program {
    /// Executes a command line, as the program's `main` function does.
    fn run(self, line: &str, process: &Process) -> Exit {
        let words = words(line).map(Into::into);
        match self {
            Program::Kvd => kvd::command::run(words, process, kvd_front),
            Program::Service => App::plain(Counters::default()).run(words, process),
            Program::Tally => App::plain(Tally::default()).run(words, process),
            Program::Jobs => {
                App::timed(Jobs::default()).after_restore(Jobs::skip_numbers).run(words, process)
            }
        }
    }

    /// Runs a server with these options until it exits.
    pub fn serve(self, options: &str, process: &Process) -> Exit {
        let command = if self == Program::Kvd { "" } else { "serve" };
        self.run(&format!("{command} {options}"), process)
    }

    /// Runs `member` against a running cluster. `command` has the words after it, as in "remove 3".
    pub fn run_member_command(self, servers: Addresses, command: &str) -> Exit {
        if self != Program::Kvd {
            let line = format!("member --cluster {} {command}", Members(servers));
            return self.run(&line, &Process::default());
        }
        let MemberLine { command } = MemberLine::parse_from(words(command));
        let tell = |line: &str| log::info!(target: "operator", "kv: {line}");
        Exit::of(member_command::run(&command, self.client_options(servers), &tell), EXIT_FAILURE)
    }

    /// The content of a backup file. Only kvd makes one.
    pub fn back_up(self, servers: Addresses) -> anyhow::Result<Vec<u8>> {
        kvd::backup::fetch_bytes(self.client_options(servers))
    }

    /// The command `init`, with the options of a server.
    pub fn init(self, options: &str) -> Exit {
        self.run(&format!("init {options}"), &Process::default())
    }

    /// The command `restore`, with the options of a server.
    pub fn restore(self, backup: &Path, options: &str) -> Exit {
        self.run(&format!("restore {} {options}", backup.display()), &Process::default())
    }

    /// Runs `members`, which stores the addresses in `options` in a stopped server's directory.
    pub fn rewrite_addresses(self, options: &str) -> Exit {
        self.run(&format!("members {options}"), &Process::default())
    }
}
