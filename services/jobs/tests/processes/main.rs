//! The queue as three processes, used through the command `call`.

mod guide;
mod tokio_client;

use std::process::{Child, Command, Output, Stdio};
use std::time::Duration;

use jobs::machine::{Jobs, Request};
use rig::{Servers, succeeds};
use serde_json::{Value, json};

fn command(name: &str) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_jobs"));
    command.arg(name);
    command
}

fn serve(servers: &Servers) {
    (1..=3).for_each(|id| servers.spawn(id, command("serve").args(servers.options(id, 3))));
}

fn kill(servers: &Servers) {
    (1..=3).for_each(|id| servers.kill(id));
}

fn begin_call(servers: &Servers, words: &[&str]) -> Child {
    let mut call = command("call");
    call.args(["--cluster", &servers.members(1..=3)]).args(words);
    call.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap()
}

fn call(servers: &Servers, words: &[&str]) -> Value {
    reply(begin_call(servers, &[words, &["--seconds", "60"]].concat()))
}

fn reply(call: Child) -> Value {
    let Output { status, stdout, stderr } = call.wait_with_output().unwrap();
    assert!(status.success(), "{}", String::from_utf8_lossy(&stderr));
    serde_json::from_slice(&stdout).unwrap()
}

#[test]
fn receipts_keep_growing_after_a_restore() {
    let servers = Servers::start("jobs", Duration::from_secs(60), serve);
    let take = || {
        call(&servers, &[r#"{"Put":{"body":"bake"}}"#]);
        call(&servers, &[r#"{"Take":{"hide_ms":600000}}"#])["Job"]["receipt"].as_u64().unwrap()
    };
    take();
    // Afterwards, server 1 certainly has the job.
    succeeds(command("snapshot").args(["--cluster", &servers.members(1..=3)]));
    kill(&servers);
    let backup = servers.folder.join("backup");
    succeeds(Command::new("cp").arg("-R").args([&servers.data(1), &backup]));
    serve(&servers);
    assert_eq!([take(), take()], [2, 3]);
    kill(&servers);
    for id in 1..=3 {
        std::fs::remove_dir_all(servers.data(id)).unwrap();
        succeeds(command("restore").arg(&backup).args(servers.options(id, 3)));
    }
    serve(&servers);
    assert_eq!(take(), (1 << 40) + 2);
}

/// The job's body is in the reply to `Take`, and so in a session whose process has exited.
#[test]
fn a_client_releases_its_large_reply_before_it_exits() {
    let servers = Servers::start("jobs", Duration::from_secs(60), serve);
    call(&servers, &[&json!({"Put": {"body": "x".repeat(16_000)}}).to_string()]);
    call(&servers, &[r#"{"Take":{"hide_ms":600000}}"#]);
    assert_eq!(call(&servers, &[r#"{"Ack":{"receipt":1}}"#]), json!("Done"));
    succeeds(command("snapshot").args(["--cluster", &servers.members(1..=3)]));
    call(&servers, &[&json!({"Put": {"body": "y".repeat(2_000)}}).to_string()]);
    let client = daemon::Client::<Jobs>::connect_to("Jobs", &servers.members(1..=3), None).unwrap();
    client.call(Request::Take { hide_ms: 600_000 }).unwrap();
    kill(&servers);
    let begun = labrt::now();
    drop(client);
    let waited = begun.elapsed().as_secs_f64();
    assert!(waited < 1.9, "without servers, dropping a client takes {waited} s");
    let files = std::fs::read_dir(servers.data(1)).unwrap().map(Result::unwrap);
    let snapshots = files.filter(|file| file.file_name().to_string_lossy().contains("snap"));
    let bytes = snapshots.map(|file| file.metadata().unwrap().len()).max().unwrap();
    assert!(bytes < 16_000, "the snapshot of an empty queue has {bytes} bytes");
}

#[test]
fn a_job_wakes_a_waiter_and_returns_after_all_servers_were_killed() {
    let servers = Servers::start("jobs", Duration::from_secs(60), serve);
    assert_eq!(call(&servers, &["--query", r#""Count""#]), json!(0));
    assert_eq!(call(&servers, &["--query", r#""Ready""#]), json!(null));
    for (words, code) in [(["--wait", r#""Ready""#], 1), (["--query", r#""Steady""#], 2)] {
        let call = begin_call(&servers, &[&words[..], &["--seconds", "1"]].concat());
        assert_eq!(call.wait_with_output().unwrap().status.code(), Some(code), "{words:?}");
    }

    let waiter = begin_call(&servers, &["--wait", r#""Ready""#, "--seconds", "60"]);
    assert_eq!(call(&servers, &[r#"{"Put":{"body":"bake"}}"#]), json!({"Added": 1}));
    assert_eq!(reply(waiter), json!(1));

    let (take, begun) = (r#"{"Take":{"hide_ms":2000}}"#, labrt::now());
    let job = |receipt| json!({"Job": {"id": 1, "receipt": receipt, "body": "bake"}});
    assert_eq!(call(&servers, &[take]), job(1));
    kill(&servers);
    serve(&servers);
    assert_eq!(call(&servers, &["--wait", r#""Ready""#]), json!(1));
    assert!(begun.elapsed() >= Duration::from_secs(2), "the job returns early");

    assert_eq!(call(&servers, &[r#"{"Take":{"hide_ms":600000}}"#]), job(2));
    assert_eq!(call(&servers, &[r#"{"Ack":{"receipt":1}}"#]), json!("TooLate"));
    assert_eq!(call(&servers, &[r#"{"Ack":{"receipt":2}}"#]), json!("Done"));
    assert_eq!(call(&servers, &["--wait", r#""Empty""#]), json!(0));
}
