//! A search of our own Raft, in which every rule and every fault can be combined with every other.
//!
//! A [`Plan`] first takes a new group to its [`Start`] in a fixed run, the *prelude*, and searches
//! from there. It can write a counterexample as a *scenario*: a script for raft's tests.

use std::fmt;

use raft_core::consensus::{Config, Node, Rules, Saved};
use raft_core::timing::Time;
use raft_core::types::ServerId;

use crate::core::{CoreServer, Setting, draw_lowest};
use crate::groups::declared_node;
use crate::message::CoreMessage;
use crate::spent::Spent;
use crate::start::Prelude;
use crate::{Error, Limitation, Limits, Outcome, Progress, Start, Trace, members, script};

/// Every switch of the rules, with its name.
pub fn switches(rules: &mut Rules) -> Vec<(&'static str, &mut bool)> {
    // No `..` here: a new switch must not compile until it is in this list, from which the searches
    // of all pairs of features and the options of `lab explore` are made.
    let Rules { pre_vote, check_quorum, recovery } = rules;
    vec![("pre-vote", pre_vote), ("check-quorum", check_quorum), ("recovery", recovery)]
}

/// One search of our own Raft: the group, its start, and the events that may happen.
///
/// ```
/// use raft_explore::{Limits, Outcome, Plan, Start};
///
/// // A server loses its disk, and a leader transfers its leadership, in any order.
/// let mut plan = Plan::new(Limits { elections: 0, commands: 0, ..Limits::SMALL });
/// plan.start = Start::FirstEntry;
/// plan.lost_disks = 1;
/// plan.transfers = 1;
/// std::assert_matches!(plan.explore(&mut |_| {})?, Outcome::Complete { .. });
/// # Ok::<(), raft_explore::Error>(())
/// ```
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct Plan {
    /// The size of the group, 1 to 5.
    pub servers: u32,
    /// How many servers, the last ones, do not vote at first. Ignored without membership changes.
    /// One server always votes.
    pub learners: u32,
    /// How many servers, the first ones, are [declared new](Node::declare_new). `None` means all.
    pub declared: Option<u32>,
    pub rules: Rules,
    /// Whether the servers follow the rules for slow disks, as real servers do.
    pub slow_disks: bool,
    /// Whether each heartbeat comes so late that the leader's requests in flight have timed out.
    pub late_heartbeats: bool,
    pub start: Start,
    /// Here `changes` counts only membership changes, and `crashes` only those that keep the disk.
    pub limits: Limits,
    /// Requests to leaders to transfer their leadership. At most 63, as are lost disks.
    pub transfers: u8,
    /// Crashes in which a server loses its disk.
    pub lost_disks: u8,
    /// A limitation of recovery that the search does not leave out.
    pub includes: Option<Limitation>,
}

impl Plan {
    /// Three new servers with the default rules, and no events but those in `limits`.
    pub fn new(limits: Limits) -> Plan {
        Plan {
            servers: 3,
            learners: 0,
            declared: None,
            rules: Rules::default(),
            slow_disks: false,
            late_heartbeats: false,
            start: Start::New,
            limits,
            transfers: 0,
            lost_disks: 0,
            includes: None,
        }
    }

    /// Whether a server loses its disk, before the search or in it.
    pub fn loses_disks(&self) -> bool {
        self.lost_disks > 0 || self.start == Start::Recovering
    }

    /// Visits all runs. Calls `report` each time all runs of one length have been visited.
    ///
    /// # Errors
    /// See [`Error`].
    pub fn explore(&self, report: &mut dyn FnMut(Progress)) -> Result<Outcome<CoreMessage>, Error> {
        let events = Spent::extended_limits(&self.limits, self.transfers, self.lost_disks);
        crate::explore_within(self.prelude()?.group, &self.limits, events, report)
    }

    /// The commands of a scenario that repeats a trace of this search.
    ///
    /// # Errors
    /// See [`Error`].
    pub fn script(&self, trace: &Trace<CoreMessage>) -> Result<String, Error> {
        let Prelude { group, script, calls, .. } = self.prelude()?;
        Ok(script::append_trace(script, calls, group, trace))
    }

    /// The servers at the start of this search.
    ///
    /// # Errors
    /// See [`Error`].
    #[doc(hidden)] // for `lab explore`
    pub fn initial_group(&self) -> Result<Vec<CoreServer>, Error> {
        Ok(self.prelude()?.group)
    }

    /// The number of learners, if the members can change.
    fn learners(&self) -> Option<u32> {
        (self.limits.changes > 0).then(|| self.learners.min(self.servers.saturating_sub(1)))
    }

    /// The names of the rules that are on.
    fn rule_names(&self) -> Vec<&'static str> {
        let mut rules = self.rules;
        switches(&mut rules).into_iter().filter(|(_, on)| **on).map(|(name, _)| name).collect()
    }

    /// Checks that the group can be explored, and can reach its start.
    fn validate(&self) -> Result<(), Error> {
        let Plan { servers, rules, .. } = *self;
        if !(1..=5).contains(&servers) {
            return Err(Error::Size(servers as usize));
        }
        let voters = servers - self.learners().unwrap_or(0);
        if self.start == Start::Recovering && (voters < 3 || !rules.recovery) {
            let problem = "to start during a recovery, use three voters and the rule `recovery`";
            return Err(Error::Start(problem.to_owned()));
        }
        Ok(())
    }

    /// Creates the group, and takes it to the state at which the search starts.
    fn prelude(&self) -> Result<Prelude, Error> {
        self.validate()?;
        let group = (0..self.servers).map(|id| self.new_server(id)).collect::<Result<_, _>>()?;

        // Heartbeats are late only in the search itself, and not on the way to its start.
        let mut prelude = Prelude::play(group, self.first_command(), self.start);
        for server in &mut prelude.group {
            server.setting.late_heartbeats = self.late_heartbeats;
        }
        Ok(prelude)
    }

    /// Creates server `id` with an empty log.
    fn new_server(&self, id: u32) -> Result<CoreServer, Error> {
        let Plan { servers, rules, slow_disks, includes, .. } = *self;
        let members = self.learners().map(|learners| members::initial(servers, learners));
        let config = Config { members, rules, ..Config::paper(ServerId::new(id), servers) };
        let node = if self.declared.is_none_or(|declared| id < declared) {
            declared_node(config)
        } else {
            Node::restore(config, Saved::default(), Time::ZERO, &mut draw_lowest)
        };
        let node = node.map_err(|error| Error::Start(error.to_string()))?;

        let may_lose_disk = self.loses_disks();
        let setting = Setting { may_lose_disk, slow_disks, includes, ..Setting::default() };
        Ok(CoreServer::with_setting(node, setting))
    }

    /// The command of a scenario that creates the group.
    fn first_command(&self) -> String {
        let mut words = vec![format!("group {}", self.servers)];
        if let Some(learners) = self.learners() {
            words.push(format!("learners={learners}"));
        }
        if self.rules != Rules::PAPER {
            words.push(format!("rules=\"{}\"", self.rule_names().join(" ")));
        }
        if let Some(declared) = self.declared {
            words.push(format!("declared={declared}"));
        }
        if self.slow_disks {
            words.push("disks=slow".to_owned());
        }
        words.join(" ") + "\n"
    }

    /// The kinds of events that the search limits, each with its limit.
    pub fn events(&self) -> Vec<(&'static str, u8)> {
        let Limits { elections, commands, crashes, snapshots, heartbeats, changes, .. } =
            self.limits;
        vec![
            ("elections", elections),
            ("commands", commands),
            ("crashes", crashes),
            ("snapshots", snapshots),
            ("heartbeats", heartbeats),
            ("membership changes", changes),
            ("leadership transfers", self.transfers),
            ("lost disks", self.lost_disks),
        ]
    }
}

impl fmt::Display for Plan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} servers", self.servers)?;
        if let Some(learners @ 1..) = self.learners() {
            write!(f, " ({learners} learners)")?;
        }
        if let Some(declared) = self.declared {
            write!(f, " ({} declared new)", declared.min(self.servers))?;
        }
        f.write_str(match self.start {
            Start::New => "",
            Start::Elected => " with a leader",
            Start::FirstEntry => " with an entry",
            Start::Recovering => " during a recovery",
        })?;

        for (what, count) in self.events().into_iter().filter(|(_, count)| *count > 0) {
            write!(f, ", {count} {what}")?;
        }
        for name in self.rule_names() {
            write!(f, ", {name}")?;
        }
        if self.slow_disks {
            f.write_str(", slow disks")?;
        }
        if self.late_heartbeats {
            f.write_str(", late heartbeats")?;
        }
        Ok(())
    }
}
