//! The options of `lab explore`, and the searches that they select.
//!
//! A search checks every run of a small Raft group within limits on each kind of event. Some begin
//! with a script, such as the *forgotten vote*, in which a server votes and then loses its disk.

use std::fmt;

use clap::builder::PossibleValuesParser;
use clap::{Parser, ValueEnum};
use raft_core::consensus::Rules;
use raft_explore::{Limits, Plan, Start, switches};

/// The limits of the search. Each number counts the events of all servers together. All options can
/// be combined. Without any, several searches run one after the other, for about a minute.
#[derive(Parser, PartialEq)]
#[command(bin_name = "lab explore")]
pub(crate) struct ExploreArgs {
    /// Servers in the group, 1 to 5; default: 3
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..=5))]
    servers: Option<u32>,
    /// Election timeouts in a run; default: 2
    #[arg(long, value_parser = clap::value_parser!(u8).range(0..=63))]
    elections: Option<u8>,
    /// Commands that clients propose; default: 1
    #[arg(long, value_parser = clap::value_parser!(u8).range(0..=63))]
    commands: Option<u8>,
    /// Crashes, each followed by a restart from the disk; default: 1, or 0 with --emptied
    #[arg(long, value_parser = clap::value_parser!(u8).range(0..=63))]
    crashes: Option<u8>,
    /// Snapshots that services take; default: 0
    #[arg(long, value_parser = clap::value_parser!(u8).range(0..=63))]
    snapshots: Option<u8>,
    /// Membership changes, 0 to 3; default: 0
    #[arg(long, value_parser = clap::value_parser!(u8).range(0..=3))]
    changes: Option<u8>,
    /// Servers that do not vote at first, with --changes; default: 0
    #[arg(long, value_parser = clap::value_parser!(u32).range(0..=4))]
    learners: Option<u32>,
    /// Requests to leaders to transfer their leadership, 0 to 3; default: 0
    #[arg(long, value_parser = clap::value_parser!(u8).range(0..=3))]
    transfers: Option<u8>,
    /// Crashes in which the server loses its disk, 0 to 3; default: 0. With five servers and no
    /// --start, the search starts from an election in which that server has voted
    #[arg(long, value_parser = clap::value_parser!(u8).range(0..=3))]
    emptied: Option<u8>,
    /// Heartbeat timeouts of leaders; default: 0
    #[arg(long, value_parser = clap::value_parser!(u8).range(0..=63))]
    heartbeats: Option<u8>,
    /// The rules beyond Figure 2, separated by commas. Default: paper, which means none. With lost
    /// disks or --declared, all apply unless you name single ones
    #[arg(long, value_delimiter = ',', value_parser = rule_names())]
    rules: Vec<String>,
    /// The state at the start; default: first-entry with --emptied, elected with --changes, and new
    /// with --declared or otherwise
    #[arg(long)]
    start: Option<StartName>,
    /// Servers that are declared new; default: all
    #[arg(long, value_parser = clap::value_parser!(u32).range(0..=5))]
    declared: Option<u32>,
    /// Use the rules for slow disks, as real servers do
    #[arg(long)]
    slow_disks: bool,
    /// Let the leader's requests time out at each heartbeat
    #[arg(long)]
    late_heartbeats: bool,
    /// Stop after this many states; 10 million need about 3 GB
    #[arg(long, default_value = "10000000", value_parser = clap::value_parser!(u32).range(1..))]
    pub(crate) states: u32,
}

/// [`Start`], for the command line.
#[derive(Clone, Copy, PartialEq, ValueEnum)]
enum StartName {
    New,
    Elected,
    FirstEntry,
    Recovering,
}

/// The values of `--rules`.
fn rule_names() -> PossibleValuesParser {
    let mut rules = Rules::PAPER;
    let names = switches(&mut rules).into_iter().map(|(name, _)| name);
    PossibleValuesParser::new(["paper", "all"].into_iter().chain(names))
}

/// One search.
#[derive(Clone, Copy)]
pub(crate) struct Search {
    pub(crate) kind: Kind,
    pub(crate) plan: Plan,
}

/// The search to run. Those with a scripted start take only the limits from the plan.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    /// [`Plan::explore`]
    Plan,
    /// [`raft_explore::explore_conflicts`]
    Conflicts,
    /// [`raft_explore::explore_forgotten_vote`]
    ForgottenVote,
}

/// The options of the searches that run if none is given, quickest first. Each finds mistakes that
/// the others miss.
const DEFAULT_SEARCHES: [(Kind, &str); 15] = [
    (Kind::Plan, "--elections 2"),
    (Kind::ForgottenVote, "--servers 5 --emptied 1"),
    (Kind::Plan, "--servers 4 --commands 0 --crashes 0"),
    (Kind::Plan, "--elections 3 --commands 0"),
    (Kind::Conflicts, "--crashes 0 --snapshots 1"),
    (Kind::Plan, "--snapshots 1"),
    (Kind::Plan, "--commands 2 --crashes 0 --snapshots 1"),
    (Kind::Plan, "--elections 1 --commands 2 --snapshots 1 --heartbeats 1"),
    (Kind::Plan, "--servers 4 --learners 1 --elections 1 --crashes 0 --changes 1"),
    (Kind::Plan, "--elections 3 --crashes 0"),
    (Kind::Plan, "--crashes 0 --transfers 1"),
    (Kind::Plan, "--emptied 1"),
    (Kind::Plan, "--rules all --elections 3 --crashes 0"),
    (Kind::Plan, "--elections 3 --commands 2 --crashes 0"),
    (Kind::Plan, "--servers 4 --commands 0 --crashes 0 --changes 3"),
];

impl ExploreArgs {
    /// The one search that the options describe, or the default ones.
    pub(crate) fn searches(&self) -> Vec<Search> {
        let parse = |line: &str| ExploreArgs::parse_from(format!("explore {line}").split(' '));
        let has_no_option_but_states = *self == parse(&format!("--states {}", self.states));
        if has_no_option_but_states {
            return DEFAULT_SEARCHES
                .map(|(kind, line)| Search { kind, ..parse(line).search() })
                .to_vec();
        }
        vec![self.search()]
    }

    /// The search with the defaults that the help names in the place of missing options.
    fn search(&self) -> Search {
        let is_forgotten_vote = self.is_forgotten_vote();
        let lost_disks = self.emptied.unwrap_or(0);

        // The script of the forgotten vote already has its elections, and continues with a
        // heartbeat. A lost disk takes the place of the usual crash.
        let default_elections = if is_forgotten_vote { 0 } else { 2 };
        let default_heartbeats = if is_forgotten_vote { 1 } else { 0 };
        let default_crashes = if lost_disks == 0 { 1 } else { 0 };
        let mut plan = Plan::new(Limits {
            elections: self.elections.unwrap_or(default_elections),
            commands: self.commands.unwrap_or(1),
            crashes: self.crashes.unwrap_or(default_crashes),
            snapshots: self.snapshots.unwrap_or(0),
            heartbeats: self.heartbeats.unwrap_or(default_heartbeats),
            changes: self.changes.unwrap_or(0),
            ..Limits::SMALL
        });

        plan.servers = self.servers.unwrap_or(3);
        plan.learners = self.learners.unwrap_or(0);
        plan.declared = self.declared;
        plan.transfers = self.transfers.unwrap_or(0);
        plan.lost_disks = lost_disks;
        plan.slow_disks = self.slow_disks;
        plan.late_heartbeats = self.late_heartbeats;
        plan.start = self.initial_state();
        self.switch_rules_on(&mut plan);

        Search { kind: if is_forgotten_vote { Kind::ForgottenVote } else { Kind::Plan }, plan }
    }

    fn initial_state(&self) -> Start {
        match self.start {
            Some(StartName::New) => Start::New,
            Some(StartName::Elected) => Start::Elected,
            Some(StartName::FirstEntry) => Start::FirstEntry,
            Some(StartName::Recovering) => Start::Recovering,
            None if self.is_forgotten_vote() || self.declared.is_some() => Start::New,
            None if self.emptied.unwrap_or(0) > 0 => Start::FirstEntry,
            None if self.changes.unwrap_or(0) > 0 => Start::Elected,
            None => Start::New,
        }
    }

    /// Applies `--rules`. Recovery relies on rules beyond the paper, so it gets all by default.
    fn switch_rules_on(&self, plan: &mut Plan) {
        let is_named = |name: &str| self.rules.iter().any(|rule| rule == name);
        let needs_recovery = plan.loses_disks() || plan.declared.is_some();
        let wants_all = is_named("all") || (needs_recovery && !self.names_rules());
        let uses_all = wants_all && !self.is_forgotten_vote();

        for (name, is_on) in switches(&mut plan.rules) {
            *is_on = uses_all || is_named(name);
        }
    }

    /// Whether `--rules` names single rules.
    fn names_rules(&self) -> bool {
        self.rules.iter().any(|name| name != "paper" && name != "all")
    }

    /// Whether five servers lose one disk, and the script of the forgotten vote fits all options.
    fn is_forgotten_vote(&self) -> bool {
        let has_other_options = self.start.is_some()
            || self.declared.is_some()
            || self.changes.or(self.crashes).is_some()
            || self.slow_disks
            || self.late_heartbeats
            || self.names_rules();
        (self.servers, self.emptied) == (Some(5), Some(1)) && !has_other_options
    }
}

impl fmt::Display for Search {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // A plan's text begins like "3 servers", which is where a scripted start is mentioned.
        let start = match self.kind {
            Kind::Plan => "servers",
            Kind::Conflicts => "servers with logs that conflict",
            Kind::ForgottenVote => "servers after a forgotten vote",
        };
        f.write_str(&self.plan.to_string().replacen("servers", start, 1))
    }
}
