//! The commands of the scripts; `README.md` describes each.

use goldenscript::{ArgumentConsumer, Command, Context, Runner};
use raft_core::consensus::{Config, MemberKind, Members};
use raft_core::types::ServerId;

use crate::group::{Error, Group, InFlight};

/// If one command causes more deliveries than this, the servers are assumed to be in an endless
/// exchange.
const LIMIT: usize = 1000;

/// One script and the group that plays it.
#[derive(Default)]
pub struct Script {
    pub group: Group,
}

impl Runner for Script {
    type Command = Command;

    fn run(&mut self, command: &Command, _context: &Context) -> Result<String, Error> {
        let mut args = command.consume_args();
        let result = self.execute(&command.name, &mut args);
        result?;
        args.reject_next()?;
        Ok(std::mem::take(&mut self.group.output))
    }
}

impl Script {
    fn execute(&mut self, name: &str, args: &mut ArgumentConsumer<'_>) -> Result<(), Error> {
        match name {
            "group" => self.start(args)?,
            "timeout" => {
                let id = self.server(args)?;
                self.group.time_out(id)?;
            }
            "heartbeat" => {
                let id = self.server(args)?;
                self.group.heartbeat(id)?;
            }
            "tick" => {
                let id = self.server(args)?;
                self.group.tick(id, number(args)?)?;
            }
            "wait" => {
                let ticks = number(args)?;
                let id = args.next_pos().map(|name| self.group.id(name)).transpose()?;
                self.group.wait(ticks, id);
            }
            "propose" => {
                let id = self.server(args)?;
                while let Some(command) = args.next_pos() {
                    self.group.propose(id, command)?;
                }
            }
            "read" => {
                let id = self.server(args)?;
                self.group.read(id)?;
            }
            "transfer" => {
                let id = self.server(args)?;
                let to = args.next_pos().map(|name| self.group.id(name)).transpose()?;
                self.group.transfer(id, to)?;
            }
            "add" | "promote" | "remove" => {
                let leader = self.server(args)?;
                let id = self.server(args)?;
                let kind = match name {
                    "add" => MemberKind::Learner,
                    "promote" => MemberKind::Voter,
                    _ => MemberKind::Removed,
                };
                self.group.change(leader, Some((id, kind)))?;
            }
            "confirm" => {
                let leader = self.server(args)?;
                self.group.change(leader, None)?;
            }
            "snapshot" => {
                let id = self.server(args)?;
                self.group.snapshot(id, number(args)?)?;
            }
            "deliver" => self.deliver(args)?,
            "lose" => {
                let selection = self.selection(args)?;
                for (number, to) in self.selected(&selection) {
                    let position = self.position(number, to)?;
                    self.group.lose(position);
                }
            }
            "duplicate" => {
                let selection = self.selection(args)?;
                for (number, to) in self.selected(&selection) {
                    let position = self.position(number, to)?;
                    self.group.duplicate(position);
                }
            }
            "partition" => {
                let mut side = std::collections::BTreeSet::new();
                while let Some(name) = args.next_pos() {
                    side.insert(self.group.id(name)?);
                }
                self.group.partition(side);
            }
            "heal" => self.group.heal(),
            "crash" => {
                let id = self.server(args)?;
                self.group.crash(id);
            }
            "wipe" => {
                let id = self.server(args)?;
                self.group.wipe(id)?;
            }
            "crash_in_save" => {
                let id = self.server(args)?;
                let entries = args.take_key("entries").map(str::parse).transpose()?;
                self.group.crash_in_save(id, entries);
            }
            "restart" => {
                let id = self.server(args)?;
                self.group.restart(id)?;
            }
            "status" => {
                let mut any = false;
                while let Some(name) = args.next_pos() {
                    let id = self.group.id(name)?;
                    self.group.status(id);
                    any = true;
                }
                if !any {
                    self.group.ids().for_each(|id| self.group.status(id));
                }
            }
            other => return Err(format!("there is no command {other}").into()),
        }
        Ok(())
    }

    fn start(&mut self, args: &mut ArgumentConsumer<'_>) -> Result<(), Error> {
        let servers = number(args)?;
        let mut logs = Vec::new();
        for id in 0..servers {
            let log = args.take_key(&format!("S{id}")).unwrap_or_default();
            let terms = log.split_whitespace().map(str::parse);
            logs.push(terms.collect::<Result<Vec<u64>, _>>()?);
        }
        let mut config = Config::paper(ServerId::new(0), servers as u32);
        for name in args.take_key("rules").unwrap_or_default().split_whitespace() {
            match name {
                "paper" => {}
                "all" => config = Config::new(config.id, config.servers),
                "pre-vote" => config.rules.pre_vote = true,
                "check-quorum" => config.rules.check_quorum = true,
                "recovery" => config.rules.recovery = true,
                other => return Err(format!("there is no rule {other}").into()),
            }
        }
        let slow_disks = match args.take_key("disks") {
            None => false,
            Some("slow") => true,
            Some(other) => return Err(format!("disks can only be slow, not {other}").into()),
        };
        let number = |key: Option<&str>| key.map(str::parse).transpose();
        let (voters, learners) = (args.take_key("voters"), args.take_key("learners"));
        let members = match (number(voters)?, number(learners)?) {
            (None, None) => None,
            (Some(voters), None) => Some(Members::first(voters)),
            (_, learners) => {
                let all = Members::first(servers as u32).voters;
                let voters = Members::first(servers as u32 - learners.unwrap_or(0)).voters;
                let learners = all.iter().filter(|id| !voters.contains(*id)).collect();
                Some(Members { voters, learners })
            }
        };
        let declared = number(args.take_key("declared"))?.unwrap_or(0);
        self.group = Group::start(&logs, Config { members, ..config }, declared, slow_disks)?;
        Ok(())
    }

    fn server(&self, args: &mut ArgumentConsumer<'_>) -> Result<ServerId, Error> {
        self.group.id(args.next_pos().ok_or("which server?")?)
    }

    /// Without arguments, delivers messages until none is left. With arguments, delivers the
    /// messages that are selected now, but none that they cause.
    fn deliver(&mut self, args: &mut ArgumentConsumer<'_>) -> Result<(), Error> {
        let selection = self.selection(args)?;
        if !selection.is_empty() {
            for (number, to) in self.selected(&selection) {
                let position = self.position(number, to)?;
                self.group.deliver(position)?;
            }
            return Ok(());
        }
        for _ in 0..LIMIT {
            if self.group.in_flight.is_empty() {
                return Ok(());
            }
            self.group.deliver(0)?;
        }
        Err(format!("{LIMIT} messages did not end the conversation").into())
    }

    fn selection(&self, args: &mut ArgumentConsumer<'_>) -> Result<Selection, Error> {
        let mut end = |key| args.take_key(key).map(|name| self.group.id(name)).transpose();
        let (from, to) = (end("from")?, end("to")?);
        let mut numbers = Vec::new();
        while let Some(number) = args.next_pos() {
            numbers.push(number.parse()?);
        }
        Ok(Selection { from, to, numbers })
    }

    /// The number and receiver of each selected message. They are in the order of the given
    /// numbers, or else in the order of sending. If there are several copies of a message, a number
    /// selects the first one.
    fn selected(&self, selection: &Selection) -> Vec<(u64, ServerId)> {
        let in_flight = || self.group.in_flight.iter().filter(|message| selection.has(message));
        let name = |message: &InFlight| (message.number, message.to);
        if selection.numbers.is_empty() {
            return in_flight().map(name).collect();
        }
        let first = |number: &u64| in_flight().find(|message| message.number == *number);
        selection.numbers.iter().filter_map(first).map(name).collect()
    }

    fn position(&self, number: u64, to: ServerId) -> Result<usize, Error> {
        let mut messages = self.group.in_flight.iter();
        let found = messages.position(|message| message.number == number && message.to == to);
        found.ok_or_else(|| format!("no message {number} is on its way to {to}").into())
    }
}

/// Selects messages by sender and receiver, or by number.
struct Selection {
    from: Option<ServerId>,
    to: Option<ServerId>,
    numbers: Vec<u64>,
}

impl Selection {
    fn is_empty(&self) -> bool {
        self.from.is_none() && self.to.is_none() && self.numbers.is_empty()
    }

    /// Whether the message's sender and receiver match.
    fn has(&self, message: &InFlight) -> bool {
        self.from.is_none_or(|from| message.from == from)
            && self.to.is_none_or(|to| message.to == to)
    }
}

fn number(args: &mut ArgumentConsumer<'_>) -> Result<u64, Error> {
    Ok(args.next_pos().ok_or("a number is missing")?.parse()?)
}
