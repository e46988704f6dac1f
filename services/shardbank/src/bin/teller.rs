//! Makes a deposit or moves a shard, on real servers.

use std::time::Duration;

use shardbank::client::{deposit, move_shard};
use shardbank::machine::{Bank, Deposit};

const USAGE: &str = "usage: teller (deposit ACCOUNT AMOUNT | move SHARD GROUP) CERTS MEMBERS...";

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [command, first, second, certs, lists @ ..] = &arguments[..] else {
        return Err(USAGE.into());
    };
    let mut groups = Vec::new();
    for (number, members) in lists.iter().enumerate() {
        // Servers refuse a client with another name, so the groups cannot be mixed up.
        let name = format!("bank-{number}");
        let client = daemon::Client::<Bank>::connect_to(&name, members, Some(certs.as_ref()))?;
        groups.push(move |request| {
            let reply = client.call_within(Duration::from_secs(30), request);
            reply.inspect_err(|error| eprintln!("{name}: {}", client.explain(error.clone())))
        });
    }
    match command.as_str() {
        "deposit" => {
            let (account, amount) = (first.parse()?, second.parse()?);
            println!("{}", deposit(&groups, Deposit { account, amount })?);
        }
        "move" => move_shard(&groups, first.parse()?, second.parse()?)?,
        _ => return Err(USAGE.into()),
    }
    Ok(())
}
