//! The names that the harness had in release 0.1.11, so that tests from then still compile.
//! Each forwards to its successor. Our tests use none of them, so you need not read this file.
#![allow(deprecated, dead_code, unused_imports, reason = "only other people's tests use these")]

use std::time::Duration;

use raft::{Status, Tuning};
use tester::nemesis::Schedule;
use tester::oracle::Budgets;
use tester::{ClusterOptions, ServerName};

use crate::harness::{FIRST_INDEX, Fixture, secs, wait_up_to};
use crate::nemesis::{self, RunOptions};
use crate::servers::{Cmd, Snapshots};

// ---- `harness` ----

#[deprecated = "use `FIRST_INDEX`"]
pub const FIRST: u64 = FIRST_INDEX;

impl Fixture {
    #[deprecated = "use `reliable_with_snapshots` or `unreliable_with_snapshots`"]
    pub fn with_snapshots(title: &str, n: usize, reliable: bool, snapshots: bool) -> Fixture {
        Fixture::with_options(title, ClusterOptions::new(n).reliable(reliable), snapshots)
    }

    #[deprecated = "use `disconnect`"]
    pub fn cut(&self, server: usize) {
        self.disconnect(server);
    }

    #[deprecated = "use `reconnect`"]
    pub fn join(&self, server: usize) {
        self.reconnect(server);
    }

    #[deprecated = "use `partition`"]
    pub fn split(&self, sides: &[&[usize]]) {
        self.partition(sides);
    }

    #[deprecated = "use `try_scenario`"]
    pub fn attempts(&self, rounds: usize, scenario: impl Fn(&Fixture) -> Option<()>) {
        self.try_scenario(rounds, scenario);
    }

    #[deprecated = "use `wait_up_to(secs(1), …)`"]
    pub fn soon(&self, condition: impl Fn() -> bool) -> Option<()> {
        wait_up_to(secs(1), condition)
    }

    #[deprecated = "use `set_requests_allowed`"]
    pub fn set_requests(&self, from: usize, to: usize, pass: bool) {
        self.set_requests_allowed(from, to, pass);
    }

    #[deprecated = "use `drop_replies`"]
    pub fn lose_answers(&self, from: usize, to: usize) {
        self.drop_replies(from, to);
    }

    #[deprecated = "use `shut_down`"]
    pub fn down(&self, server: usize) {
        self.shut_down(server);
    }

    #[deprecated = "use `largest_saved_state`"]
    pub fn log_size(&self) -> usize {
        self.largest_saved_state()
    }

    #[deprecated = "use `total_requests`"]
    pub fn rpcs(&self) -> u64 {
        self.total_requests()
    }

    #[deprecated = "use `propose`"]
    pub fn start(&self, server: usize, command: &Cmd) -> Option<(u64, u64)> {
        self.propose(server, command).map(|proposal| (proposal.index, proposal.term))
    }

    #[deprecated = "use `wait_until_applied` or `wait_until_applied_in_term`"]
    pub fn wait(&self, index: u64, min_servers: usize, term: Option<u64>) -> Option<Cmd> {
        self.wait_until_applied_in_term(index, min_servers, term.unwrap_or(u64::MAX))
    }

    #[deprecated = "use `describe_progress`"]
    pub fn progress(&self, index: u64, command: Option<&[u8]>) -> String {
        self.describe_progress(index, command)
    }
}

// ---- `servers` ----

impl From<bool> for Snapshots {
    fn from(takes_snapshots: bool) -> Snapshots {
        if takes_snapshots { Snapshots::On } else { Snapshots::Off }
    }
}

// ---- `nemesis` ----

#[deprecated = "use `run_schedule`"]
pub fn under(schedule: &Schedule, time_limit: Option<Duration>) {
    nemesis::run_schedule(schedule, time_limit);
}

#[deprecated = "use `run`"]
pub fn under_with(
    schedule: &Schedule,
    tuning: Tuning,
    budgets: Option<Budgets>,
    time_limit: Option<Duration>,
) {
    nemesis::run(schedule, tuning, RunOptions { budgets, time_limit, ..RunOptions::default() });
}

// ---- `extra` ----

#[deprecated = "use `Fixture::status`"]
pub fn status(fixture: &Fixture, server: usize) -> Status {
    fixture.status(server)
}

#[deprecated = "use `evidence::server_name`"]
pub fn name(server: usize) -> ServerName {
    ServerName::new(0, server)
}
