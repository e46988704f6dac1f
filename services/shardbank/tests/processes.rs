//! The steps of docs/services/shards.md that the simulated test does not cover.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use rig::{Folder, Servers, succeeds, text};
use rsm::Snapshot as _;
use rsm::typed::Request as _;
use shardbank::client::{balance_async, deposit_async, move_shard};
use shardbank::machine::{Bank, Deposit, Discard, Freeze, Install, Reply, Request};
use shardbank::store;

/// The value of `--cluster` for each group.
fn groups(servers: &Servers) -> [String; 2] {
    [servers.members(1..=3), servers.members(4..=6)]
}

/// A command of the server program, with the options that select a group.
fn command(servers: &Servers, name: &str, group: usize) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_shardbank"));
    command.args([name, "--name", &format!("bank-{group}"), "--cluster", &groups(servers)[group]]);
    command.arg("--tls").arg(servers.folder.join("certs"));
    command
}

fn serve(servers: &Servers, id: usize) {
    let mut serve = command(servers, "serve", (id - 1) / 3);
    servers.spawn(id, serve.args(["--id", &id.to_string(), "--data"]).arg(servers.data(id)));
}

#[test]
fn a_second_mover_completes_the_move_of_one_that_has_crashed() {
    let servers = Servers::start("shardbank", Duration::from_secs(60), |servers| {
        let mut certs = Command::new(env!("CARGO_BIN_EXE_shardbank"));
        certs.arg("certs").arg(servers.folder.join("certs"));
        succeeds(certs.args(["--cluster", &servers.members(1..=6)]));
        (1..=6).for_each(|id| serve(servers, id));
    });
    let teller = |words: &str| {
        let mut teller = Command::new(env!("CARGO_BIN_EXE_teller"));
        teller.args(words.split(' ')).arg(servers.folder.join("certs")).args(groups(&servers));
        teller
    };
    let call = |group, request| {
        succeeds(command(&servers, "call", group).args(["--seconds", "60", request]))
    };
    let read = r#"{"Deposit":{"account":5,"amount":0}}"#;
    let [absent, present] = ["null", "120"].map(|it| format!("{{\"Deposit\":{it}}}\n"));

    for shard in 0..4 {
        succeeds(&mut teller(&format!("move {shard} 0")));
    }
    assert_eq!(succeeds(&mut teller("deposit 5 100")), "100\n");
    succeeds(&mut teller("move 1 1"));
    assert_eq!(succeeds(&mut teller("deposit 5 20")), "120\n");
    assert_eq!(succeeds(&mut teller("balance 5")), "120\n");
    assert_eq!([call(0, read), call(1, read)], [&*absent, &*present]);

    for (words, problem) in [("move 1 2", "there is no group 2"), ("move 4 1", "no shard 4")] {
        let output = teller(words).output().unwrap();
        assert!(!output.status.success() && text(&output).contains(problem), "{}", text(&output));
    }

    // A mover crashes after its first step, and then so do all servers of the group.
    let frozen = call(1, r#"{"Freeze":{"shard":1,"to":0}}"#);
    let expected = r#"{"Freeze":{"Leaving":[0,{"shard":1,"epoch":3,"balances":{"5":120}}]}}"#;
    assert_eq!(frozen.trim_end(), expected);
    (4..=6).for_each(|id| servers.kill(id));
    (4..=5).for_each(|id| serve(&servers, id));
    assert_eq!([call(0, read), call(1, read)], [&*absent, &*absent]);
    succeeds(&mut teller("move 1 0"));
    assert_eq!([call(0, read), call(1, read)], [&*present, &*absent]);
    assert_eq!(succeeds(&mut teller("deposit 5 3")), "123\n");

    // A program can share its clients, and give the futures to any thread.
    let connect = |group: usize| {
        let (name, certs) = (format!("bank-{group}"), servers.folder.join("certs"));
        daemon::Client::<Bank>::connect_to(&name, &groups(&servers)[group], Some(&certs)).unwrap()
    };
    let clients = Arc::new([0, 1].map(connect));
    let groups = clients.iter().map(|client| move |request| client.call(request));
    move_shard(&groups.collect::<Vec<_>>(), 2, 1).unwrap();
    let future = async move {
        deposit_async(&*clients, Deposit { account: 6, amount: 7 }).await?;
        balance_async(&*clients, 6).await
    };
    assert_eq!(labrt::spawn(move || labrt::future::block_on(future)).join().unwrap(), Ok(7));

    // Late requests of the two moves have no effect.
    call(0, r#"{"Delete":{"shard":1,"epoch":2}}"#);
    call(1, r#"{"Install":{"shard":1,"epoch":2,"balances":{"5":100}}}"#);
    assert_eq!([call(0, read), call(1, read)], ["{\"Deposit\":123}\n", &*absent]);
}

/// Server 1 is the controller, server 2 is group 0, and the servers 3 to 5 are group 1.
#[test]
fn a_group_pulls_a_shard_after_a_crash_of_all_its_servers() {
    let members = |it: &Servers| [1..=1, 2..=2, 3..=5].map(|ids| it.members(ids));
    let (program, names) = (env!("CARGO_BIN_EXE_store"), ["controller", "store-0", "store-1"]);
    let serve = |servers: &Servers, id: usize| {
        let (lists, certs, at) = (members(servers), servers.folder.join("certs"), id.min(3) - 1);
        let mut serve = Command::new(program);
        serve.args([
            "serve",
            "--id",
            &id.to_string(),
            "--name",
            names[at],
            "--cluster",
            &lists[at],
        ]);
        serve.arg("--tls").arg(&certs).arg("--data").arg(servers.data(id)).env("CERTS", certs);
        serve.env("CONTROLLER", &lists[0]).env("STORES", lists[1..].join(" ")).env_remove("GROUP");
        servers.spawn(id, serve.envs(at.checked_sub(1).map(|it| ("GROUP", it.to_string()))));
    };
    let servers = Servers::start("store", Duration::from_secs(60), |servers| {
        let (mut certs, all) = (Command::new(program), servers.members(1..=5));
        succeeds(certs.arg("certs").arg(servers.folder.join("certs")).args(["--cluster", &all]));
        (1..=5).for_each(|id| serve(servers, id));
    });
    let (lists, certs) = (members(&servers), servers.folder.join("certs"));
    let group = |at: usize| daemon::Client::connect_to(names[at], &lists[at], Some(&certs));
    let controller = daemon::Client::connect_to(names[0], &lists[0], Some(&certs)).unwrap();
    let mut client =
        store::client::Client::new(controller, [1, 2].map(group).map(Result::unwrap).into());
    client.append("a", "before").unwrap();
    group(2).unwrap().query("a".to_owned()).unwrap(); // the group has formed
    (3..=5).for_each(|id| servers.kill(id));
    client.begin_move(store::shard_of("a"), 1).unwrap();
    (3..=4).for_each(|id| serve(&servers, id));
    let arrived = group(2).unwrap().wait_within(Duration::from_secs(60), "a".to_owned());
    assert_eq!(arrived.unwrap(), "before");
    client.append("a", ", after").unwrap();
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
    assert_eq!(stored.map(|it| it[0].fingerprint.to_string()), ["4e967b2e", "88c4e8c3"]);
}

/// The tutorial leaves out the old name of `Discard`, so not all of its code is generated.
#[test]
fn the_code_of_the_tutorial_is_that_of_the_service() {
    let machine = include_str!("../src/machine.rs").replace("Delete(Discard)", "Discard(Discard)");
    let machine = machine.split_inclusive('\n').filter(|line| !line.contains("// Existing logs"));
    let machine: String = machine.collect();
    let page = include_str!("../../../docs/services/shards.md");
    let blocks = page.split("\n\n```rust\n").skip(1).filter_map(|rest| rest.split("```").next());
    let blocks: Vec<&str> = blocks.collect();
    assert!(!blocks.is_empty());
    for block in blocks {
        assert!(machine.contains(block), "these lines are not in the service:\n{block}");
    }
}

/// Cargo resolves the tutorial's manifest, with folders in place of the address of the repository.
#[test]
fn the_manifest_of_the_tutorial_needs_tls_only_for_real_servers() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    let page = fs::read_to_string(root.join("docs/services/shards.md")).unwrap();
    let blocks = page.split("```toml\n").skip(1).filter_map(|rest| rest.split("```").next());
    let workspace = fs::read_to_string(root.join("Cargo.toml")).unwrap();
    let with_path = |line: &str| {
        if !line.contains("URL") {
            return format!("{line}\n");
        }
        // Only `daemon` has a table of its own.
        let name = line.split_once(" = {").map_or("daemon", |(name, _)| name);
        let entry = workspace.lines().find(|it| it.starts_with(&format!("{name} = "))).unwrap();
        let path = entry.split("path = \"").nth(1).unwrap().split('"').next().unwrap();
        line.replace("git = \"URL\"", &format!("path = {:?}", root.join(path))) + "\n"
    };
    let folder = Folder::new("shardbank-manifest");
    let manifest: String = blocks.flat_map(str::lines).map(with_path).collect();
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
