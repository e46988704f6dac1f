//! The queue as three processes, used through the command `call`.

mod guide;

use std::net::TcpListener;
use std::path::PathBuf;
use std::process::{Child, Command, Output, Stdio};
use std::time::Duration;

use serde_json::{Value, json};

/// Its servers are killed, and its data is removed, when it is dropped.
struct Cluster {
    members: String,
    folder: PathBuf,
    servers: Vec<Child>,
}

impl Cluster {
    /// Tests that run at the same time need different numbers.
    fn new(number: u16) -> Cluster {
        // Below the ports of outgoing connections, which could take one while its server restarts.
        let first = 21300 + 100 * number;
        let ports = (first..first + 100).cycle().skip(std::process::id() as usize % 100).take(100);
        let free = ports.filter(|port| TcpListener::bind(("127.0.0.1", *port)).is_ok());
        let members: Vec<String> =
            (1..=3).zip(free).map(|(id, port)| format!("{id}=127.0.0.1:{port}")).collect();
        let name = format!("jobs-{number}-{}", std::process::id());
        let folder = PathBuf::from(env!("CARGO_TARGET_TMPDIR")).join(name);
        std::fs::create_dir_all(&folder).unwrap();
        Cluster { members: members.join(","), folder, servers: Vec::new() }
    }

    fn command(&self, name: &str) -> Command {
        let mut command = Command::new(env!("CARGO_BIN_EXE_jobs"));
        command.args([name, "--cluster", &self.members]);
        command
    }

    fn start(&mut self) {
        for id in ["1", "2", "3"] {
            let mut serve = self.command("serve");
            serve.args(["--id", id, "--data"]).arg(self.folder.join(id)).stdout(Stdio::null());
            self.servers.push(serve.env("RUST_LOG", "error").spawn().unwrap());
        }
    }

    fn kill(&mut self) {
        for mut server in self.servers.drain(..) {
            let _ = server.kill(); // it may have ended
            server.wait().unwrap();
        }
    }

    fn begin_call(&self, words: &[&str]) -> Child {
        let mut call = self.command("call");
        call.args(words).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap()
    }

    fn call(&self, words: &[&str]) -> Value {
        reply(self.begin_call(&[words, &["--seconds", "60"]].concat()))
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        self.kill();
        let _ = std::fs::remove_dir_all(&self.folder);
    }
}

fn reply(call: Child) -> Value {
    let Output { status, stdout, stderr } = call.wait_with_output().unwrap();
    assert!(status.success(), "{}", String::from_utf8_lossy(&stderr));
    serde_json::from_slice(&stdout).unwrap()
}

#[test]
fn receipts_keep_growing_after_a_restore() {
    let mut cluster = Cluster::new(1);
    let take = |cluster: &Cluster| {
        cluster.call(&[r#"{"Put":{"body":"bake"}}"#]);
        cluster.call(&[r#"{"Take":{"hide_ms":600000}}"#])["Job"]["receipt"].as_u64().unwrap()
    };
    cluster.start();
    take(&cluster);
    // Afterwards, server 1 certainly has the job.
    assert!(cluster.command("snapshot").output().unwrap().status.success());
    cluster.kill();
    let backup = cluster.folder.join("backup");
    let copied = Command::new("cp").arg("-R").args([&cluster.folder.join("1"), &backup]).status();
    assert!(copied.unwrap().success());
    cluster.start();
    assert_eq!([take(&cluster), take(&cluster)], [2, 3]);
    cluster.kill();
    for id in ["1", "2", "3"] {
        let (data, mut restore) = (cluster.folder.join(id), cluster.command("restore"));
        std::fs::remove_dir_all(&data).unwrap();
        restore.arg(&backup).args(["--id", id, "--data"]).arg(data);
        assert!(restore.status().unwrap().success());
    }
    cluster.start();
    assert_eq!(take(&cluster), (1 << 40) + 2);
}

#[test]
fn a_job_wakes_a_waiter_and_returns_after_all_servers_were_killed() {
    let mut cluster = Cluster::new(0);
    cluster.start();
    assert_eq!(cluster.call(&["--query", r#""Count""#]), json!(0));
    assert_eq!(cluster.call(&["--query", r#""Ready""#]), json!(null));
    for (words, code) in [(["--wait", r#""Ready""#], 1), (["--query", r#""Steady""#], 2)] {
        let call = cluster.begin_call(&[&words[..], &["--seconds", "1"]].concat());
        assert_eq!(call.wait_with_output().unwrap().status.code(), Some(code), "{words:?}");
    }

    let waiter = cluster.begin_call(&["--wait", r#""Ready""#, "--seconds", "60"]);
    assert_eq!(cluster.call(&[r#"{"Put":{"body":"bake"}}"#]), json!({"Added": 1}));
    assert_eq!(reply(waiter), json!(1));

    let (take, begun) = (r#"{"Take":{"hide_ms":2000}}"#, labrt::now());
    let job = |receipt| json!({"Job": {"id": 1, "receipt": receipt, "body": "bake"}});
    assert_eq!(cluster.call(&[take]), job(1));
    cluster.kill();
    cluster.start();
    assert_eq!(cluster.call(&["--wait", r#""Ready""#]), json!(1));
    assert!(begun.elapsed() >= Duration::from_secs(2), "the job returns early");

    assert_eq!(cluster.call(&[r#"{"Take":{"hide_ms":600000}}"#]), job(2));
    assert_eq!(cluster.call(&[r#"{"Ack":{"receipt":1}}"#]), json!("TooLate"));
    assert_eq!(cluster.call(&[r#"{"Ack":{"receipt":2}}"#]), json!("Done"));
    assert_eq!(cluster.call(&["--wait", r#""Empty""#]), json!(0));
}
