//! Makes a deposit, reads a balance or moves a shard, on real servers.
//!
//! The command is followed by the directory of certificates, and by the members of each group:
//!
//! ```text
//! teller deposit 5 100 certs 1=host:7001,2=host:7002,3=host:7003 4=host:7004,5=…
//! ```

use std::error::Error;
use std::time::Duration;

use daemon::Client;
use labrt::future::block_on;
use rsm::exactly_once::CallError;
use shardbank::client::{balance_async, deposit_async, move_shard};
use shardbank::machine::{Bank, Deposit};

const USAGE: &str =
    "usage: teller (deposit ACCOUNT AMOUNT | balance ACCOUNT | move SHARD GROUP) CERTS MEMBERS...";

/// The limit for each request of a move.
const MOVE_STEP_TIMEOUT: Duration = Duration::from_secs(30);

fn main() -> Result<(), Box<dyn Error>> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let CommandLine { command, operands, certs, member_lists } = parse(&arguments)?;
    let groups = connect(member_lists, certs)?;

    let print = |balance: u64| println!("{balance}");
    let outcome = match (command, operands.as_slice()) {
        ("deposit", &[account, amount]) => {
            block_on(deposit_async(&groups, Deposit { account, amount })).map(print)
        }
        ("balance", &[account]) => block_on(balance_async(&groups, account)).map(print),
        ("move", &[shard, to]) => move_with_timeouts(&groups, shard, to.try_into()?),
        _ => return Err(USAGE.into()),
    };

    // A timeout does not say which group is at fault, so show what each client knows.
    if let Err(CallError::TimedOut) = outcome {
        for (number, group) in groups.iter().enumerate() {
            eprintln!("bank-{number}: {}", group.explain(CallError::TimedOut));
        }
    }
    Ok(outcome?)
}

/// The parts of the command line, in their order.
struct CommandLine<'a> {
    command: &'a str,
    /// The numbers after the command: one for `balance`, and otherwise two.
    operands: Vec<u64>,
    /// The directory of the TLS certificates.
    certs: &'a str,
    /// For each group, the ids and addresses of its servers.
    member_lists: &'a [String],
}

fn parse(arguments: &[String]) -> Result<CommandLine<'_>, Box<dyn Error>> {
    let (command, rest) = arguments.split_first().ok_or(USAGE)?;
    let operand_count = if command == "balance" { 1 } else { 2 };
    let (operands, rest) = rest.split_at_checked(operand_count).ok_or(USAGE)?;
    let (certs, member_lists) = rest.split_first().ok_or(USAGE)?;

    let operands = operands.iter().map(|text| text.parse()).collect::<Result<_, _>>()?;
    Ok(CommandLine { command, operands, certs, member_lists })
}

/// Moves a shard to the group `to`. `move_shard` reaches each group through a function that sends
/// one request, so that is where the timeout goes.
fn move_with_timeouts(groups: &[Client<Bank>], shard: u64, to: usize) -> Result<(), CallError> {
    let mut requesters = Vec::new();
    for group in groups {
        requesters.push(move |request| group.call_within(MOVE_STEP_TIMEOUT, request));
    }
    move_shard(&requesters, shard, to)
}

/// Makes a client for each group.
fn connect(member_lists: &[String], certs: &str) -> Result<Vec<Client<Bank>>, Box<dyn Error>> {
    let mut groups = Vec::new();
    for (number, members) in member_lists.iter().enumerate() {
        // Servers refuse a client with another name, so the groups cannot be mixed up.
        let name = format!("bank-{number}");
        groups.push(Client::connect_to(&name, members, Some(certs.as_ref()))?);
    }
    Ok(groups)
}
