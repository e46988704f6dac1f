//! The bank as six real processes: the servers 1 to 3 are group 0, and 4 to 6 are group 1.
//!
//! The test follows account 5, which is in shard 1. A *mover* takes a shard to another group with
//! the requests `Freeze`, `Install` and `Delete`. The shard's *epoch* grows when it is installed,
//! and again when the mover tells it to stay. It is created in group 0 (epochs 1 and 2), moves to
//! group 1 (3 and 4), and comes back (5 and 6).

use std::ops::RangeInclusive;
use std::process::Command;
use std::sync::Arc;

use rig::{Servers, succeeds, text};
use shardbank::client::{balance_async, deposit_async, move_shard};
use shardbank::machine::{Bank, Deposit, SHARDS};

use crate::{TIMEOUT, certs, create_certs};

/// The value of `--cluster` for each of the bank's two groups.
fn bank_groups(servers: &Servers) -> [String; 2] {
    [servers.members(1..=3), servers.members(4..=6)]
}

/// A command of the bank's server program, with the options that select a group.
fn bank_command(servers: &Servers, name: &str, group: usize) -> Command {
    let mut command = Command::new(rig::program("shardbank"));
    command.args([name, "--name", &format!("bank-{group}")]);
    command.args(["--cluster", &bank_groups(servers)[group], "--tls"]).arg(certs(servers));
    command
}

fn serve_bank(servers: &Servers, ids: RangeInclusive<usize>) {
    for id in ids {
        let group = if id <= 3 { 0 } else { 1 };
        let mut serve = bank_command(servers, "serve", group);
        servers.spawn_founder(
            id,
            serve.args(["--id", &id.to_string(), "--data"]).arg(servers.data(id)),
        );
    }
}

/// A command of the client program, such as `deposit ACCOUNT AMOUNT` or `move SHARD GROUP`.
fn teller(servers: &Servers, words: &str) -> Command {
    let mut teller = Command::new(rig::program("teller"));
    teller.args(words.split(' ')).arg(certs(servers)).args(bank_groups(servers));
    teller
}

/// Sends a request in JSON directly to one group, and returns the reply.
fn call_group(servers: &Servers, group: usize, request: &str) -> String {
    succeeds(bank_command(servers, "call", group).args(["--seconds", "60", request]))
}

/// Checks the balance of account 5 in both groups. `None` means that a group does not serve it.
#[track_caller]
fn assert_balances(servers: &Servers, expected: [Option<u64>; 2]) {
    for (group, balance) in expected.into_iter().enumerate() {
        let reply = call_group(servers, group, r#"{"Deposit":{"account":5,"amount":0}}"#);
        let balance = balance.map_or("null".to_owned(), |balance| balance.to_string());
        assert_eq!(reply, format!("{{\"Deposit\":{balance}}}\n"), "group {group}");
    }
}

/// Each step builds on the state that the previous one has left.
#[test]
fn a_second_mover_completes_the_move_of_one_that_has_crashed() {
    let servers = Servers::start("shardbank", TIMEOUT, |servers| {
        create_certs("shardbank", servers, &servers.members(1..=6));
        serve_bank(servers, 1..=6);
    });

    check_balance_moves_with_its_shard(&servers);
    check_impossible_moves_are_refused(&servers);
    check_interrupted_move_is_completed(&servers);
    check_shared_clients(&servers);
    check_late_requests_have_no_effect(&servers);
}

/// As in the tutorial, account 5 keeps its balance when its shard 1 moves to group 1.
fn check_balance_moves_with_its_shard(servers: &Servers) {
    // The first move of a shard creates it.
    for shard in 0..SHARDS {
        succeeds(&mut teller(servers, &format!("move {shard} 0")));
    }
    assert_eq!(succeeds(&mut teller(servers, "deposit 5 100")), "100\n");
    succeeds(&mut teller(servers, "move 1 1"));
    assert_eq!(succeeds(&mut teller(servers, "deposit 5 20")), "120\n");
    assert_eq!(succeeds(&mut teller(servers, "balance 5")), "120\n");
    assert_balances(servers, [None, Some(120)]);
}

fn check_impossible_moves_are_refused(servers: &Servers) {
    for (words, problem) in [("move 1 2", "there is no group 2"), ("move 4 1", "no shard 4")] {
        let output = teller(servers, words).output().unwrap();
        assert!(!output.status.success() && text(&output).contains(problem), "{}", text(&output));
    }
}

/// Moves the shard back to group 0, with crashes on the way.
fn check_interrupted_move_is_completed(servers: &Servers) {
    // A mover crashes after its first step, and then so do all servers of the group.
    let frozen = call_group(servers, 1, r#"{"Freeze":{"shard":1,"to":0,"epoch":4}}"#);
    let expected = r#"{"Freeze":{"Leaving":[0,{"shard":1,"epoch":5,"balances":{"5":120}}]}}"#;
    assert_eq!(frozen.trim_end(), expected);
    for id in 4..=6 {
        servers.kill(id);
    }

    // A majority returns. Nobody serves the shard until a second mover completes the move.
    serve_bank(servers, 4..=5);
    assert_balances(servers, [None, None]);
    succeeds(&mut teller(servers, "move 1 0"));
    assert_balances(servers, [Some(120), None]);
    assert_eq!(succeeds(&mut teller(servers, "deposit 5 3")), "123\n");
}

/// Repeats steps of the move to group 1, after the shard has come back.
fn check_late_requests_have_no_effect(servers: &Servers) {
    call_group(servers, 0, r#"{"Freeze":{"shard":1,"to":1,"epoch":2}}"#);
    call_group(servers, 0, r#"{"Delete":{"shard":1,"epoch":3}}"#);
    call_group(servers, 1, r#"{"Install":{"shard":1,"epoch":3,"balances":{"5":100}}}"#);
    assert_balances(servers, [Some(123), None]);
}

/// A program can share its clients, and give the futures to any thread. This uses only account 6,
/// which is in shard 2.
fn check_shared_clients(servers: &Servers) {
    let connect = |group: usize| {
        let name = format!("bank-{group}");
        let members = &bank_groups(servers)[group];
        daemon::Client::<Bank>::connect_to(&name, members, Some(&certs(servers))).unwrap()
    };
    let clients = Arc::new([0, 1].map(connect));
    let groups = clients.iter().map(|client| move |request| client.call(request));
    move_shard(&groups.collect::<Vec<_>>(), 2, 1).unwrap();

    let future = async move {
        deposit_async(&*clients, Deposit { account: 6, amount: 7 }).await?;
        balance_async(&*clients, 6).await
    };
    assert_eq!(labrt::spawn(move || labrt::future::block_on(future)).join().unwrap(), Ok(7));
}
