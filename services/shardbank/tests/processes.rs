//! The steps of docs/services/shards.md that the simulated test does not cover: the programs as
//! real processes, the stored types, and the code and manifest that the reader copies.

use std::fs;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use rig::{Folder, Servers, succeeds, text};
use rsm::Snapshot as _;
use rsm::exactly_once::Service;
use rsm::typed::Request as _;
use shardbank::client::{balance_async, deposit_async, move_shard};
use shardbank::machine::{Bank, Deposit, Discard, Freeze, Install, Reply, Request};
use shardbank::store::{self, group::Store};

const BANK_PROGRAM: &str = env!("CARGO_BIN_EXE_shardbank");
const STORE_PROGRAM: &str = env!("CARGO_BIN_EXE_store");
const TUTORIAL: &str = include_str!("../../../docs/services/shards.md");

/// The longest wait for anything, which allows for a busy machine.
const TIMEOUT: Duration = Duration::from_secs(60);

fn certs(servers: &Servers) -> PathBuf {
    servers.folder.join("certs")
}

fn create_certs(program: &str, servers: &Servers, members: &str) {
    succeeds(Command::new(program).arg("certs").arg(certs(servers)).args(["--cluster", members]));
}

/// The value of `--cluster` for each of the bank's two groups.
fn bank_groups(servers: &Servers) -> [String; 2] {
    [servers.members(1..=3), servers.members(4..=6)]
}

/// A command of the bank's server program, with the options that select a group.
fn bank_command(servers: &Servers, name: &str, group: usize) -> Command {
    let mut command = Command::new(BANK_PROGRAM);
    command.args([name, "--name", &format!("bank-{group}")]);
    command.args(["--cluster", &bank_groups(servers)[group], "--tls"]).arg(certs(servers));
    command
}

fn serve_bank(servers: &Servers, ids: RangeInclusive<usize>) {
    for id in ids {
        let group = if id <= 3 { 0 } else { 1 };
        let mut serve = bank_command(servers, "serve", group);
        servers.spawn(id, serve.args(["--id", &id.to_string(), "--data"]).arg(servers.data(id)));
    }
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

#[test]
fn a_second_mover_completes_the_move_of_one_that_has_crashed() {
    let servers = Servers::start("shardbank", TIMEOUT, |servers| {
        create_certs(BANK_PROGRAM, servers, &servers.members(1..=6));
        serve_bank(servers, 1..=6);
    });
    let teller = |words: &str| {
        let mut teller = Command::new(env!("CARGO_BIN_EXE_teller"));
        teller.args(words.split(' ')).arg(certs(&servers)).args(bank_groups(&servers));
        teller
    };

    // As in the tutorial, account 5 keeps its balance when its shard 1 moves to group 1.
    for shard in 0..4 {
        succeeds(&mut teller(&format!("move {shard} 0")));
    }
    assert_eq!(succeeds(&mut teller("deposit 5 100")), "100\n");
    succeeds(&mut teller("move 1 1"));
    assert_eq!(succeeds(&mut teller("deposit 5 20")), "120\n");
    assert_eq!(succeeds(&mut teller("balance 5")), "120\n");
    assert_balances(&servers, [None, Some(120)]);

    // Impossible moves are refused.
    for (words, problem) in [("move 1 2", "there is no group 2"), ("move 4 1", "no shard 4")] {
        let output = teller(words).output().unwrap();
        assert!(!output.status.success() && text(&output).contains(problem), "{}", text(&output));
    }

    // A mover crashes after its first step, and then so do all servers of the group.
    let frozen = call_group(&servers, 1, r#"{"Freeze":{"shard":1,"to":0}}"#);
    let expected = r#"{"Freeze":{"Leaving":[0,{"shard":1,"epoch":3,"balances":{"5":120}}]}}"#;
    assert_eq!(frozen.trim_end(), expected);
    for id in 4..=6 {
        servers.kill(id);
    }

    // A majority returns. Nobody serves the shard until a second mover completes the move.
    serve_bank(&servers, 4..=5);
    assert_balances(&servers, [None, None]);
    succeeds(&mut teller("move 1 0"));
    assert_balances(&servers, [Some(120), None]);
    assert_eq!(succeeds(&mut teller("deposit 5 3")), "123\n");

    check_shared_clients(&servers);

    // Late requests of the two moves have no effect.
    call_group(&servers, 0, r#"{"Delete":{"shard":1,"epoch":2}}"#);
    call_group(&servers, 1, r#"{"Install":{"shard":1,"epoch":2,"balances":{"5":100}}}"#);
    assert_balances(&servers, [Some(123), None]);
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

/// One of the clusters of the store.
struct StoreCluster {
    name: &'static str,
    ids: RangeInclusive<usize>,
    /// The value of `GROUP`, which the controller does not have.
    group: Option<&'static str>,
}

const CONTROLLER: StoreCluster = StoreCluster { name: "controller", ids: 1..=1, group: None };
const GROUP_0: StoreCluster = StoreCluster { name: "store-0", ids: 2..=2, group: Some("0") };
const GROUP_1: StoreCluster = StoreCluster { name: "store-1", ids: 3..=5, group: Some("1") };

impl StoreCluster {
    fn members(&self, servers: &Servers) -> String {
        servers.members(self.ids.clone())
    }

    fn serve(&self, servers: &Servers, id: usize) {
        let mut serve = Command::new(STORE_PROGRAM);
        serve.args(["serve", "--id", &id.to_string()]);
        serve.args(["--name", self.name, "--cluster", &self.members(servers)]);
        serve.arg("--tls").arg(certs(servers)).arg("--data").arg(servers.data(id));

        serve.env("CERTS", certs(servers)).env("CONTROLLER", CONTROLLER.members(servers));
        serve.env("STORES", [GROUP_0.members(servers), GROUP_1.members(servers)].join(" "));
        match self.group {
            Some(group) => serve.env("GROUP", group),
            None => serve.env_remove("GROUP"),
        };
        servers.spawn(id, &mut serve);
    }

    fn connect<M: Service>(&self, servers: &Servers) -> daemon::Client<M> {
        daemon::Client::connect_to(self.name, &self.members(servers), Some(&certs(servers)))
            .unwrap()
    }
}

#[test]
fn a_group_pulls_a_shard_after_a_crash_of_all_its_servers() {
    let servers = Servers::start("store", TIMEOUT, |servers| {
        create_certs(STORE_PROGRAM, servers, &servers.members(1..=5));
        for cluster in [CONTROLLER, GROUP_0, GROUP_1] {
            for id in cluster.ids.clone() {
                cluster.serve(servers, id);
            }
        }
    });
    let controller = CONTROLLER.connect(&servers);
    let groups = vec![GROUP_0.connect(&servers), GROUP_1.connect(&servers)];
    let mut client = store::client::Client::new(controller, groups);
    client.append("a", "before").unwrap();

    // Once group 1 has formed, it crashes, and a move to it begins while it is down.
    GROUP_1.connect::<Store>(&servers).query("a".to_owned()).unwrap();
    for id in GROUP_1.ids {
        servers.kill(id);
    }
    client.begin_move(store::shard_of("a"), 1).unwrap();

    // A majority returns, and pulls the shard by itself.
    GROUP_1.serve(&servers, 3);
    GROUP_1.serve(&servers, 4);
    let arrived = GROUP_1.connect::<Store>(&servers).wait_within(TIMEOUT, "a".to_owned());
    assert_eq!(arrived.unwrap(), "before");
    client.append("a", ", after").unwrap();

    // The key no longer needs the only server of group 0.
    servers.kill(2);
    assert_eq!(client.get("a").unwrap(), "before, after");
}

/// The shard has left in epoch 2, has come back in epoch 3, and is leaving again.
#[test]
fn late_steps_of_a_move_change_nothing() {
    let mut bank = Bank::default();
    Install { shard: 0, epoch: 3, balances: [(0, 100)].into() }.execute(&mut bank);
    let frozen = Freeze { shard: 0, to: Some(1) }.execute(&mut bank);
    Install { shard: 0, epoch: 3, balances: [(0, 40)].into() }.execute(&mut bank);
    Discard { shard: 0, epoch: 2 }.execute(&mut bank);
    assert_eq!(Freeze { shard: 0, to: Some(2) }.execute(&mut bank), frozen);
}

/// Release 0.1.8 called the step `Discard` by the name `Delete`, and has stored these fingerprints.
#[test]
fn stored_requests_and_replies_keep_their_types() {
    let stored = [Request::definitions(), Reply::definitions()];
    assert_eq!(
        stored.map(|definitions| definitions[0].fingerprint.to_string()),
        ["4e967b2e", "88c4e8c3"]
    );
}

/// The contents of the tutorial's code blocks that begin with this text.
fn tutorial_blocks(opening: &str) -> Vec<&'static str> {
    TUTORIAL.split(opening).skip(1).filter_map(|rest| rest.split("```").next()).collect()
}

/// The tutorial leaves out the old name of `Discard`, so not all of its code is generated.
#[test]
fn the_code_of_the_tutorial_is_that_of_the_service() {
    let machine = include_str!("../src/machine.rs").replace("Delete(Discard)", "Discard(Discard)");
    let machine = machine.split_inclusive('\n').filter(|line| !line.contains("// Existing logs"));
    let machine: String = machine.collect();

    // A generated block follows a comment, and a handwritten one a blank line.
    let blocks = tutorial_blocks("\n\n```rust\n");
    assert!(!blocks.is_empty());
    for block in blocks {
        assert!(machine.contains(block), "these lines are not in the service:\n{block}");
    }
}

/// Replaces `git = "URL"` in a line of a manifest by the crate's path in the workspace at `root`.
fn with_local_path(line: &str, root: &Path) -> String {
    if !line.contains("URL") {
        return line.to_owned();
    }

    // Only `daemon` has a table of its own, so that its name is not in this line.
    let name = line.split_once(" = {").map_or("daemon", |(name, _)| name);
    let workspace = fs::read_to_string(root.join("Cargo.toml")).unwrap();
    let entry = workspace.lines().find(|entry| entry.starts_with(&format!("{name} = "))).unwrap();
    let path = entry.split("path = \"").nth(1).unwrap().split('"').next().unwrap();
    line.replace("git = \"URL\"", &format!("path = {:?}", root.join(path)))
}

/// Cargo resolves the tutorial's manifest, with folders in place of the address of the repository.
#[test]
fn the_manifest_of_the_tutorial_needs_tls_only_for_real_servers() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    let lines = tutorial_blocks("```toml\n").into_iter().flat_map(str::lines);
    let manifest: String = lines.map(|line| with_local_path(line, &root) + "\n").collect();

    let folder = Folder::new("shardbank-manifest");
    fs::write(folder.join("Cargo.toml"), manifest).unwrap();
    fs::copy(root.join("Cargo.lock"), folder.join("Cargo.lock")).unwrap();
    std::os::unix::fs::symlink(root.join("services/shardbank/src"), folder.join("src")).unwrap();

    let crates = |features: &str| {
        let mut tree = Command::new(env!("CARGO"));
        tree.args(["tree", "--offline", "--prefix", "none", "--features", features]);
        succeeds(tree.arg("--manifest-path").arg(folder.join("Cargo.toml")))
    };
    let simulated = crates("");
    assert!(
        simulated.contains("\nservice-tester ") && !simulated.contains("rustls"),
        "{simulated}"
    );
    assert!(crates("daemon").contains("\nrustls "));
}
