//! Servers whose host names do not resolve yet, as on a machine that has just booted.

use std::process::Command;
use std::time::Duration;

use kvd::client::{Client, base64};
use rig::Servers;
use serde_json::json;

/// A script that restarts a server as the systemd unit does, with a private set of host names.
/// It takes those from files in the test's directory `ROOT`, and prints "ready" if that has worked.
const SUPERVISOR_SCRIPT: &str = r#"
mount --bind "$ROOT/hosts" /etc/hosts && mount --bind "$ROOT/nsswitch" /etc/nsswitch.conf || exit
echo ready
final_status=$(sed -n 's/^RestartPreventExitStatus=//p' "$UNIT")
while :; do
    "$KVD" --id "$ID" --cluster "$MEMBERS" --data "$ROOT/$ID"
    status=$?
    [ "$status" != "$final_status" ] || exit
    sleep 0.1
done"#;

/// The longest time for a start.
const TIMEOUT: Duration = Duration::from_secs(10);

/// Starts [`SUPERVISOR_SCRIPT`] for server `id`, in namespaces of its own.
fn start_machine(servers: &Servers, id: usize) {
    let member = |id: usize| format!("{id}=kv{id}.test:{}", servers.addresses[id].port());
    let mut machine = Command::new("unshare");
    machine
        .args(["--mount", "--pid", "--fork", "--kill-child", "bash", "-c", SUPERVISOR_SCRIPT])
        .env("ROOT", &*servers.folder)
        .env("UNIT", rig::package_folder().join("kvd.service"))
        .env("KVD", rig::program("kvd"))
        .env("ID", id.to_string())
        .env("MEMBERS", [1, 2, 3].map(member).join(","));
    servers.spawn(id, &mut machine);
}

/// Makes the host names of exactly these servers resolve, on all machines.
fn publish_names(servers: &Servers, ids: &[usize]) {
    let lines: String = ids.iter().map(|id| format!("127.0.0.1 kv{id}.test\n")).collect();
    std::fs::write(servers.folder.join("hosts"), lines).unwrap();
}

#[test]
fn servers_start_when_their_names_resolve() {
    if !rig::is_installed("unshare") {
        return;
    }
    let servers = Servers::new("kvd-names", TIMEOUT);
    std::fs::write(servers.folder.join("nsswitch"), "hosts: files\n").unwrap();
    let prints = |text| servers.process(1).line_with(text, TIMEOUT).is_some();

    for id in 1..=3 {
        rig::init(Command::new(rig::program("kvd")).args(servers.options(id, 3)));
    }

    // A server whose own name does not resolve says so, and is restarted.
    publish_names(&servers, &[]);
    start_machine(&servers, 1);
    if !prints("ready") {
        return println!("SKIPPED: files of /etc can be replaced only by root");
    }
    servers.wait_until("the log names the reason", || servers.log(1).contains("kv1.test"));

    // A server also waits until the names of the others resolve.
    publish_names(&servers, &[1]);
    assert!(prints("listens at"), "it was not started again");

    // Once all names resolve, the cluster serves.
    for id in 2..=3 {
        start_machine(&servers, id);
    }
    publish_names(&servers, &[1, 2, 3]);
    let addresses = servers.addresses[1..=3].iter().map(ToString::to_string).collect();
    let mut client = Client::new(addresses, 2 * TIMEOUT);
    let put = json!({ "key": base64("k"), "value": base64("v") });
    rig::wait_for_ok("a write", 2 * TIMEOUT, || client.call("/v3/kv/put", &put));
}
