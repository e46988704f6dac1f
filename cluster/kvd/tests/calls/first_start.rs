//! A new server that lists only itself first listens for servers with data. Clients that arrive
//! meanwhile wait for it.

use std::process::Command;

use daemon::certs;
use kvd::client::{Client, Credentials, base64, number};
use serde_json::json;

use crate::servers::TIMEOUT;

/// Starts a server, and returns as soon as it listens for others.
fn spawn_alone(servers: &rig::Servers, options: &[&str]) {
    let mut kvd = Command::new(env!("CARGO_BIN_EXE_kvd"));
    kvd.current_dir(&*servers.folder).env_remove("RUST_LOG");
    servers.spawn(1, kvd.args(servers.options(1, 1)).args(options));
    servers.wait_until("the wait", || servers.log(1).contains("listening for servers with data"));
}

/// Makes a single attempt to write a key, and reads it back.
fn assert_first_put_succeeds(servers: &rig::Servers, credentials: Option<Credentials>) {
    let address = servers.addresses[1].to_string();
    let mut client = Client::new(vec![address], TIMEOUT).with_credentials(credentials);
    let key = json!({ "key": base64("k") });
    client.call("/v3/kv/put", &key).unwrap();
    assert_eq!(number(&client.call("/v3/kv/range", &key).unwrap()["kvs"][0]["version"]), 1);
}

#[test]
fn a_client_waits_for_a_new_server() {
    let servers = rig::Servers::new("kvd-first-start", TIMEOUT);
    spawn_alone(&servers, &[]);
    assert_first_put_succeeds(&servers, None);
}

#[test]
fn a_client_with_tls_waits_for_a_new_server() {
    let servers = rig::Servers::new("kvd-first-start-tls", TIMEOUT);
    let folder = servers.folder.join("certs");
    certs::create(&folder, &servers.members([1]).parse().unwrap(), 1).unwrap();
    spawn_alone(&servers, &["--tls", "certs"]);
    assert_first_put_succeeds(&servers, Some(Credentials::load(&folder, None).unwrap()));
}
