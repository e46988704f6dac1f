//! The first start of a server that lists only itself, before and after `kvd init`.

use std::process::Command;

use kvd::client::{Client, base64, number};
use serde_json::json;

use crate::servers::TIMEOUT;

/// A command of kvd with the options of the only server.
fn kvd(servers: &rig::Servers, subcommand: Option<&str>) -> Command {
    let mut kvd = Command::new(rig::program("kvd"));
    kvd.env_remove("RUST_LOG").args(subcommand).args(servers.options(1, 1));
    kvd
}

/// Runs a command that must exit with code 2, and checks that its message contains `reason`.
#[track_caller]
fn assert_refused(command: &mut Command, reason: &str) {
    let output = command.output().unwrap();
    let text = rig::text(&output);
    assert!(output.status.code() == Some(2) && text.contains(reason), "{text}");
}

#[test]
fn an_empty_server_names_init_and_serves_after_it() {
    let servers = rig::Servers::new("kvd-first-start", TIMEOUT);
    servers.spawn(1, &mut kvd(&servers, None));
    servers.wait_until("the wait", || servers.log(1).contains("waits to join its cluster"));
    assert!(servers.log(1).contains("run the command `init`"), "{}", servers.log(1));

    // The server advises this only once it has opened its directory, and has waited in vain.
    servers.wait_until("the advice", || servers.log(1).contains("Set --join of server 1"));
    assert_refused(&mut kvd(&servers, Some("init")), "stop it, repeat this command");
    servers.kill(1);

    rig::succeeds(&mut kvd(&servers, Some("init")));
    servers.spawn(1, &mut kvd(&servers, None));
    let mut client = Client::new(vec![servers.listens_at(1).to_string()], TIMEOUT);
    let key = json!({ "key": base64("k") });
    client.call("/v3/kv/put", &key).unwrap();
    assert_eq!(number(&client.call("/v3/kv/range", &key).unwrap()["kvs"][0]["version"]), 1);

    servers.kill(1);
    assert_refused(&mut kvd(&servers, Some("init")), "has data");
}
