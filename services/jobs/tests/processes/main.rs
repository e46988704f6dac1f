//! The queue as three processes, used through the command `call`.
//!
//! That command takes a request or a query in JSON, and prints the reply in JSON. `Put` adds a job,
//! `Take` hides it for a time and returns it with a *receipt*, and `Ack` removes it by its receipt.

mod guide;
mod tokio_client;

use std::process::{Child, Command, Output, Stdio};
use std::time::Duration;

use jobs::machine::{Jobs, Request};
use rig::{Servers, succeeds};
use serde_json::{Value, json};

/// The longest wait for anything, which allows for a busy machine.
const TIMEOUT: Duration = Duration::from_mins(1);

/// Takes a job for ten minutes, so that it does not return during a test.
const TAKE: &str = r#"{"Take":{"hide_ms":600000}}"#;

/// A subcommand of the program `jobs`.
fn command(name: &str) -> Command {
    let mut command = Command::new(rig::program("jobs"));
    command.arg(name);
    command
}

fn serve_all(servers: &Servers) {
    for id in 1..=3 {
        servers.spawn_founder(id, command("serve").args(servers.options(id, 3)));
    }
}

fn kill_all(servers: &Servers) {
    for id in 1..=3 {
        servers.kill(id);
    }
}

fn take_snapshots(servers: &Servers) {
    succeeds(command("snapshot").args(["--cluster", &servers.members(1..=3)]));
}

/// The size of the largest snapshot file of server 1.
fn snapshot_bytes(servers: &Servers) -> u64 {
    let files = std::fs::read_dir(servers.data(1)).unwrap().map(Result::unwrap);
    let snapshots = files.filter(|file| file.file_name().to_string_lossy().contains("snap"));
    snapshots.map(|file| file.metadata().unwrap().len()).max().unwrap()
}

/// Starts `jobs call` with these arguments, without waiting for it.
fn begin_call(servers: &Servers, words: &[&str]) -> Child {
    let mut call = command("call");
    call.args(["--cluster", &servers.members(1..=3)]).args(words);
    call.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap()
}

/// Runs `jobs call`, which must succeed, and returns the reply.
fn call(servers: &Servers, words: &[&str]) -> Value {
    reply(begin_call(servers, &[words, &["--seconds", "60"]].concat()))
}

fn put(servers: &Servers, body: &str) -> Value {
    call(servers, &[&json!({"Put": {"body": body}}).to_string()])
}

fn ack(servers: &Servers, receipt: u64) -> Value {
    call(servers, &[&json!({"Ack": {"receipt": receipt}}).to_string()])
}

/// The exit code of a call that gives up after a second.
fn exit_code(servers: &Servers, words: &[&str]) -> Option<i32> {
    let call = begin_call(servers, &[words, &["--seconds", "1"]].concat());
    call.wait_with_output().unwrap().status.code()
}

/// Waits until a call has succeeded, and returns what it has printed.
fn reply(call: Child) -> Value {
    let Output { status, stdout, stderr } = call.wait_with_output().unwrap();
    assert!(status.success(), "{}", String::from_utf8_lossy(&stderr));
    serde_json::from_slice(&stdout).unwrap()
}

#[test]
fn receipts_keep_growing_after_a_restore() {
    let servers = Servers::start("jobs", TIMEOUT, serve_all);
    let next_receipt = || {
        put(&servers, "bake");
        call(&servers, &[TAKE])["Job"]["receipt"].as_u64().unwrap()
    };

    // Back up server 1 after the first receipt. The snapshots make sure that it has the job.
    next_receipt();
    take_snapshots(&servers);
    kill_all(&servers);
    let backup = servers.folder.join("backup");
    succeeds(Command::new("cp").arg("-R").args([&servers.data(1), &backup]));

    // Workers get receipts that the backup does not know.
    serve_all(&servers);
    assert_eq!([next_receipt(), next_receipt()], [2, 3]);

    // A restore skips 2⁴⁰ receipts, so that none is given out twice.
    kill_all(&servers);
    for id in 1..=3 {
        std::fs::remove_dir_all(servers.data(id)).unwrap();
        succeeds(command("restore").arg(&backup).args(servers.options(id, 3)));
    }
    serve_all(&servers);
    assert_eq!(next_receipt(), (1 << 40) + 2);
}

/// Servers keep each client's last reply in case it retries, and the reply to `Take` contains the
/// job's body. Unless the client releases that reply, the body stays in the servers' snapshots.
#[test]
fn a_client_releases_its_large_reply_before_it_exits() {
    let servers = Servers::start("jobs", TIMEOUT, serve_all);
    put(&servers, &"x".repeat(16_000));
    call(&servers, &[TAKE]);
    assert_eq!(ack(&servers, 1), json!("Done"));
    take_snapshots(&servers);

    // The files are read only once the servers have been killed, so that they no longer change.
    kill_all_and_check_that_a_client_exits(&servers);
    let bytes = snapshot_bytes(&servers);
    assert!(bytes < 16_000, "the snapshot of an empty queue has {bytes} bytes");
}

/// A client that cannot release its reply, because the servers are gone, must soon give up.
fn kill_all_and_check_that_a_client_exits(servers: &Servers) {
    /// Just less than the 2 s that a single ordinary attempt at a server may take.
    const MAX_EXIT_SECONDS: f64 = 1.9;

    put(servers, &"y".repeat(2_000));
    let client = daemon::Client::<Jobs>::connect_to("Jobs", &servers.members(1..=3), None).unwrap();
    client.call(Request::Take { hide_ms: 600_000 }).unwrap();
    kill_all(servers);

    let begun = labrt::now();
    drop(client);
    let waited = begun.elapsed().as_secs_f64();
    assert!(waited < MAX_EXIT_SECONDS, "without servers, dropping a client takes {waited} s");
}

#[test]
fn a_job_wakes_a_waiter_and_returns_after_all_servers_were_killed() {
    let servers = Servers::start("jobs", TIMEOUT, serve_all);

    // The queue is empty, so a wait times out. That is another error than an unknown query.
    assert_eq!(call(&servers, &["--query", r#""Count""#]), json!(0));
    assert_eq!(call(&servers, &["--query", r#""Ready""#]), json!(null));
    assert_eq!(exit_code(&servers, &["--wait", r#""Ready""#]), Some(1), "a timeout");
    assert_eq!(exit_code(&servers, &["--query", r#""Steady""#]), Some(2), "a usage error");

    // A new job wakes a waiter.
    let waiter = begin_call(&servers, &["--wait", r#""Ready""#, "--seconds", "60"]);
    assert_eq!(put(&servers, "bake"), json!({"Added": 1}));
    assert_eq!(reply(waiter), json!(1));

    // Its deadline survives a crash of all servers.
    let begun = labrt::now();
    let job = |receipt| json!({"Job": {"id": 1, "receipt": receipt, "body": "bake"}});
    assert_eq!(call(&servers, &[r#"{"Take":{"hide_ms":2000}}"#]), job(1));
    kill_all(&servers);
    serve_all(&servers);
    assert_eq!(call(&servers, &["--wait", r#""Ready""#]), json!(1));
    assert!(begun.elapsed() >= Duration::from_secs(2), "the job returns early");

    // Only the next worker can now acknowledge it.
    assert_eq!(call(&servers, &[TAKE]), job(2));
    assert_eq!(ack(&servers, 1), json!("TooLate"));
    assert_eq!(ack(&servers, 2), json!("Done"));
    assert_eq!(call(&servers, &["--wait", r#""Empty""#]), json!(0));
}
