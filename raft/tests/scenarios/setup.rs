//! The state in which a scenario begins, as given by the script's `group` command.
//!
//! For example, `group 3 S0="1 1 2" rules=all` starts three servers with all rules beyond the
//! paper. S0 has entries of the terms 1, 1 and 2, and the other logs are empty. Each `take_`
//! function removes the arguments that it parses, so that any left over can be reported as
//! mistakes.

use raft_core::consensus::{Config, Members, Past, Saved, Servers};
use raft_core::types::{Command, Entry, ServerId, Term};

use crate::commands::{Args, take_number};
use crate::group::Error;

/// The state in which a group starts.
pub struct Setup {
    /// The log of each server as a list of terms, as in the paper. The command of entry 3 is `c3`.
    pub logs: Vec<Vec<u64>>,
    /// The configuration of all servers, apart from their ids.
    pub config: Config,
    /// This many of the first servers are declared new, so they know that they have lost no disk.
    pub declared_new: u32,
    /// Whether the servers follow the rules for slow disks.
    pub slow_disks: bool,
}

impl Setup {
    /// The disk of a server, which is in the term of its last entry.
    pub fn disk_of(&self, id: ServerId) -> Saved {
        let terms = &self.logs[id.get()];
        let entries = (1..).zip(terms).map(|(index, &term)| Entry {
            term: Term::new(term),
            command: Command::from(format!("c{index}").as_str()),
        });

        let past = if !terms.is_empty() {
            Past::Member
        } else if id.get() < self.declared_new as usize && self.config.rules.recovery {
            Past::Voted
        } else {
            Past::Empty
        };
        let term = Term::new(terms.last().copied().unwrap_or(0));
        Saved { term, past, entries: entries.collect(), ..Saved::default() }
    }
}

/// Parses the arguments of `group`, such as `3 S0="1 1 2" rules=all`.
pub fn take_setup(args: &mut Args<'_>) -> Result<Setup, Error> {
    let servers = u32::try_from(take_number(args)?)?;

    let mut logs = Vec::new();
    for id in 0..servers {
        let terms = args.take_key(&format!("S{id}")).unwrap_or_default().split_whitespace();
        logs.push(terms.map(str::parse).collect::<Result<Vec<u64>, _>>()?);
    }

    let mut config = take_rules(args, servers)?;
    let slow_disks = match args.take_key("disks") {
        None => false,
        Some("slow") => true,
        Some(other) => return Err(format!("disks can only be slow, not {other}").into()),
    };
    config.members = take_members(args, servers)?;
    let declared_new = take_count(args, "declared")?.unwrap_or(servers);

    Ok(Setup { logs, config, declared_new, slow_disks })
}

/// The configuration with the paper's rules and those that `rules=` adds.
fn take_rules(args: &mut Args<'_>, servers: u32) -> Result<Config, Error> {
    let mut config = Config::paper(ServerId::new(0), servers);
    for name in args.take_key("rules").unwrap_or_default().split_whitespace() {
        match name {
            "paper" => {}
            "all" => config = Config::new(config.id, servers),
            "pre-vote" => config.rules.pre_vote = true,
            "check-quorum" => config.rules.check_quorum = true,
            "recovery" => config.rules.recovery = true,
            other => return Err(format!("there is no rule {other}").into()),
        }
    }
    Ok(config)
}

/// The initial members, or `None` if they are fixed. With `voters=`, the remaining servers are not
/// members. With `learners=`, which takes precedence, the last servers learn and all others vote.
fn take_members(args: &mut Args<'_>, servers: u32) -> Result<Option<Members>, Error> {
    let voter_count = take_count(args, "voters")?;
    let Some(learner_count) = take_count(args, "learners")? else {
        return Ok(voter_count.map(Members::first));
    };

    let first_learner = servers - learner_count;
    let learners = (first_learner..servers).map(ServerId::new).collect();
    Ok(Some(Members { voters: Servers::first(first_learner), learners }))
}

fn take_count(args: &mut Args<'_>, key: &str) -> Result<Option<u32>, Error> {
    Ok(args.take_key(key).map(str::parse).transpose()?)
}
