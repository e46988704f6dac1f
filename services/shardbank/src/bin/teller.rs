//! Makes a deposit, reads a balance or moves a shard, on real servers.

use std::time::Duration;

use labrt::future::block_on;
use shardbank::client::{balance_async, deposit_async, move_shard};
use shardbank::machine::{Bank, Deposit};

const USAGE: &str =
    "usage: teller (deposit ACCOUNT AMOUNT | balance ACCOUNT | move SHARD GROUP) CERTS MEMBERS...";

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let words = if arguments.first().is_some_and(|it| it == "balance") { 2 } else { 3 };
    let Some(([command, numbers @ ..], [certs, lists @ ..])) = arguments.split_at_checked(words)
    else {
        return Err(USAGE.into());
    };
    let numbers = numbers.iter().map(|it| it.parse()).collect::<Result<Vec<u64>, _>>()?;
    let mut groups = Vec::new();
    for (number, members) in lists.iter().enumerate() {
        // Servers refuse a client with another name, so the groups cannot be mixed up.
        let name = format!("bank-{number}");
        groups.push(daemon::Client::<Bank>::connect_to(&name, members, Some(certs.as_ref()))?);
    }
    let print = |balance: u64| println!("{balance}");
    let outcome = match (command.as_str(), &numbers[..]) {
        ("deposit", &[account, amount]) => {
            block_on(deposit_async(&groups, Deposit { account, amount })).map(print)
        }
        ("balance", &[account]) => block_on(balance_async(&groups, account)).map(print),
        ("move", &[shard, to]) => {
            let timeout = Duration::from_secs(30);
            let timed = groups.iter().map(|it| move |request| it.call_within(timeout, request));
            move_shard(&timed.collect::<Vec<_>>(), shard, to.try_into()?)
        }
        _ => return Err(USAGE.into()),
    };
    if let Err(error @ rsm::exactly_once::CallError::TimedOut) = &outcome {
        for (number, group) in groups.iter().enumerate() {
            eprintln!("bank-{number}: {}", group.explain(error.clone()));
        }
    }
    Ok(outcome?)
}
