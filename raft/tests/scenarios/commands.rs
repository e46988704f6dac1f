//! Parses the commands of the scenario scripts, and passes them to the [`Group`].
//!
//! goldenscript splits a line such as `deliver from=S0 7` into a name, arguments with keys, and
//! positional arguments. It compares what the command prints with the output that is recorded in
//! the script. `README.md` describes each command.

use goldenscript::{ArgumentConsumer, Command, Context, Runner};
use raft_core::consensus::MemberKind;
use raft_core::types::ServerId;

use crate::group::network::{InFlight, MessageId};
use crate::group::{Error, Group};
use crate::server::SaveCrash;
use crate::setup::take_setup;

/// One script and the group that plays it. The group is empty until the command `group`.
#[derive(Default)]
pub struct Script {
    pub group: Group,
}

impl Runner for Script {
    type Command = Command;

    fn run(&mut self, command: &Command, _context: &Context) -> Result<String, Error> {
        let mut args = command.consume_args();
        execute(&mut self.group, &command.name, &mut args)?;
        args.reject_next()?;
        Ok(std::mem::take(&mut self.group.output))
    }
}

/// The arguments of a command that have not been taken yet.
pub type Args<'a> = ArgumentConsumer<'a>;

/// Executes one command. It takes its arguments out of `args`, and the caller rejects any that
/// remain.
fn execute(group: &mut Group, name: &str, args: &mut Args<'_>) -> Result<(), Error> {
    match name {
        "group" => *group = Group::start(&take_setup(args)?)?,
        "status" => print_status(group, args)?,

        // Clocks and timers.
        "timeout" => group.time_out(take_server(group, args)?)?,
        "heartbeat" => group.heartbeat(take_server(group, args)?)?,
        "tick" => group.tick(take_server(group, args)?, take_number(args)?)?,
        "wait" => group.wait(take_number(args)?, take_optional_server(group, args)?),

        // Clients, services and operators.
        "propose" => propose(group, args)?,
        "read" => group.read(take_server(group, args)?)?,
        "snapshot" => group.snapshot(take_server(group, args)?, take_number(args)?)?,
        "transfer" => {
            group.transfer(take_server(group, args)?, take_optional_server(group, args)?)?
        }
        "add" => change_member(group, args, MemberKind::Learner)?,
        "promote" => change_member(group, args, MemberKind::Voter)?,
        "remove" => change_member(group, args, MemberKind::Removed)?,
        "confirm" => confirm_members(group, args)?,

        // The network.
        "deliver" => deliver(group, args)?,
        "lose" => lose(group, args)?,
        "duplicate" => duplicate(group, args)?,
        "partition" => group.partition(take_all_servers(group, args)?),
        "heal" => group.heal(),

        // Crashes and disks.
        "crash" => group.crash(take_server(group, args)?),
        "crash_in_save" => plan_crash(group, args)?,
        "wipe" => group.wipe(take_server(group, args)?)?,
        "restart" => group.restart(take_server(group, args)?)?,

        other => return Err(format!("there is no command {other}").into()),
    }
    Ok(())
}

/// Prints a line for each named server, or for all if none is named.
fn print_status(group: &mut Group, args: &mut Args<'_>) -> Result<(), Error> {
    let mut ids = take_all_servers(group, args)?;
    if ids.is_empty() {
        ids = group.ids().collect();
    }
    for id in ids {
        group.print_status(id);
    }
    Ok(())
}

/// Proposes each further argument as a command to the server in the first.
fn propose(group: &mut Group, args: &mut Args<'_>) -> Result<(), Error> {
    let id = take_server(group, args)?;
    while let Some(command) = args.next_pos() {
        group.propose(id, command)?;
    }
    Ok(())
}

/// Lets a leader propose its current members again, which gives it an entry of its own term.
fn confirm_members(group: &mut Group, args: &mut Args<'_>) -> Result<(), Error> {
    let leader = take_server(group, args)?;
    group.propose_members(leader, &group.member_list(leader)?)?;
    Ok(())
}

/// Asks the server in the first argument to give that in the second this kind of membership.
fn change_member(group: &mut Group, args: &mut Args<'_>, kind: MemberKind) -> Result<(), Error> {
    let leader = take_server(group, args)?;
    let member = take_server(group, args)?;

    let mut list = group.member_list(leader)?;
    list[member.get()].kind = kind;
    group.propose_members(leader, &list)
}

/// Without arguments, delivers messages until none is left. With arguments, delivers the messages
/// that are selected now, but none that they cause.
fn deliver(group: &mut Group, args: &mut Args<'_>) -> Result<(), Error> {
    let selection = Selection::parse(group, args)?;
    if selection.is_unrestricted() {
        return group.deliver_all();
    }
    for message in selection.messages(group) {
        group.deliver(message)?;
    }
    Ok(())
}

/// Drops the selected messages.
pub fn lose(group: &mut Group, args: &mut Args<'_>) -> Result<(), Error> {
    for message in Selection::parse(group, args)?.messages(group) {
        group.lose(message)?;
    }
    Ok(())
}

/// Queues a second copy of each selected message.
fn duplicate(group: &mut Group, args: &mut Args<'_>) -> Result<(), Error> {
    for message in Selection::parse(group, args)?.messages(group) {
        group.duplicate(message)?;
    }
    Ok(())
}

/// Plans a crash in a server's next save. With `entries=`, that many entries reach the disk.
fn plan_crash(group: &mut Group, args: &mut Args<'_>) -> Result<(), Error> {
    let id = take_server(group, args)?;
    let crash = match args.take_key("entries") {
        Some(count) => SaveCrash::TornWrite { entries: count.parse()? },
        None => SaveCrash::BeforeLastWrite,
    };
    group.crash_in_save(id, crash);
    Ok(())
}

/// Selects messages by sender, receiver and call number. A criterion that is absent matches all.
struct Selection {
    from: Option<ServerId>,
    to: Option<ServerId>,
    numbers: Vec<u64>,
}

impl Selection {
    fn parse(group: &Group, args: &mut Args<'_>) -> Result<Selection, Error> {
        let from = args.take_key("from").map(|name| group.id(name)).transpose()?;
        let to = args.take_key("to").map(|name| group.id(name)).transpose()?;
        let mut numbers = Vec::new();
        while let Some(number) = args.next_pos() {
            numbers.push(number.parse()?);
        }
        Ok(Selection { from, to, numbers })
    }

    fn is_unrestricted(&self) -> bool {
        self.from.is_none() && self.to.is_none() && self.numbers.is_empty()
    }

    /// The selected messages, in the order of the given numbers, or else in the order of sending.
    /// If there are several copies of a message, a number selects the first one.
    fn messages(&self, group: &Group) -> Vec<MessageId> {
        let on_link: Vec<MessageId> = group
            .in_flight
            .iter()
            .filter(|message| self.from.is_none_or(|from| message.from == from))
            .filter(|message| self.to.is_none_or(|to| message.to == to))
            .map(InFlight::id)
            .collect();
        if self.numbers.is_empty() {
            return on_link;
        }

        let first_with = |number: &u64| on_link.iter().find(|message| message.number == *number);
        self.numbers.iter().filter_map(first_with).copied().collect()
    }
}

pub fn take_number(args: &mut Args<'_>) -> Result<u64, Error> {
    Ok(args.next_pos().ok_or("a number is missing")?.parse()?)
}

pub fn take_server(group: &Group, args: &mut Args<'_>) -> Result<ServerId, Error> {
    group.id(args.next_pos().ok_or("which server?")?)
}

fn take_optional_server(group: &Group, args: &mut Args<'_>) -> Result<Option<ServerId>, Error> {
    args.next_pos().map(|name| group.id(name)).transpose()
}

fn take_all_servers(group: &Group, args: &mut Args<'_>) -> Result<Vec<ServerId>, Error> {
    let mut ids = Vec::new();
    while let Some(id) = take_optional_server(group, args)? {
        ids.push(id);
    }
    Ok(ids)
}
