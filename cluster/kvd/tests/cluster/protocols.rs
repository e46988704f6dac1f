//! Common clients, and clients that misbehave, against three real servers. The parts that need
//! `redis-cli`, `curl` or `etcdctl` are skipped if that program is not installed.
//!
//! [`exchange`] and [`pipeline`] send Redis commands, each paired with the answer that it must get.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::process::{Command, Output, Stdio};
use std::time::Duration;

use kvd::client::{Client, base64, bytes, number};
use serde_json::json;

use crate::processes::{Cluster, followers_of};
use crate::redis::{NIL, bulk, exchange, exchange_raw, list, pipeline};

/// Opens a connection whose reads time out instead of hanging the test.
pub fn connect(address: SocketAddr) -> TcpStream {
    let stream = TcpStream::connect(address).unwrap();
    stream.set_read_timeout(Some(Duration::from_secs(10))).unwrap();
    stream
}

/// A client of the JSON gateway that knows only this server.
fn gateway_of(cluster: &Cluster, server: usize) -> Client {
    Client::new(vec![cluster.address(server).to_string()], Duration::from_secs(5))
}

/// Sets the key `k` to `v` through this server.
fn put_sample_key(cluster: &Cluster, server: usize) {
    let put = json!({ "key": base64("k"), "value": base64("v") });
    gateway_of(cluster, server).call("/v3/kv/put", &put).unwrap();
}

/// Runs a program. `None`, with a message, if it is not installed.
pub fn run_if_installed(program: &str, arguments: &[&str]) -> Option<Output> {
    rig::is_installed(program).then(|| Command::new(program).args(arguments).output().unwrap())
}

/// Like `rig::get`, for a server that must respond.
#[track_caller]
pub fn get(address: SocketAddr, path: &str) -> String {
    rig::get(address, path).expect("the server responds")
}

// ---- Clients ----

#[test]
fn redis_clients_are_answered() {
    let cluster = Cluster::start(3);
    let leader = cluster.wait_for_leader();
    let address = cluster.address(leader);
    let mut stream = connect(address);
    exchange(&mut stream, "PING", "+PONG");

    // Several commands in one packet: each sees the effects of the earlier ones, and the answers
    // are in order.
    pipeline(
        &mut stream,
        &[
            ("SET a 1", "+OK"),
            ("INCR a", ":2"),
            ("GET a", &bulk("2")),
            ("SET a x NX", NIL),
            ("SET a y XX GET", &bulk("2")),
            ("APPEND a z", ":2"),
            ("MGET a none", &list(&[&bulk("yz"), NIL])),
            ("EXISTS a a none", ":2"),
            ("INCR a", "-ERR the value is not a decimal number of 64 bits, or would not be one"),
            ("DEL a none", ":1"),
            ("GET a", NIL),
            ("PING", "+PONG"),
        ],
    );

    // When libraries connect, they choose a protocol version, and ask for the table of commands.
    exchange_raw(&mut stream, "HELLO 4\r\n", "-NOPROTO unsupported protocol version");
    check_command_table(address);

    // A server that does not lead forwards the command.
    let [follower, _] = followers_of(leader);
    exchange(&mut connect(cluster.address(follower)), "GET foo", NIL);

    check_redis_tools(address);
}

/// Checks the beginning of the table that tells libraries where each command has its keys.
fn check_command_table(address: SocketAddr) {
    let beginning = [
        "*41",                 // the number of commands
        "*10",                 // the number of fields of the first one
        &bulk("get"),          // its name
        ":2",                  // its number of words
        &list(&["+readonly"]), // its flags
        ":1",                  // the position of its first key
        ":1",                  // the position of its last key
        ":1",                  // the distance between its keys
    ];
    exchange(&mut connect(address), "COMMAND", &beginning.join("\r\n"));
}

/// Runs `redis-cli` and `redis-benchmark` against the leader at `address`.
fn check_redis_tools(address: SocketAddr) {
    let host = address.ip().to_string();
    let port = address.port().to_string();
    let cli = |words: &[&str]| {
        let arguments = [&["-h", &host, "-p", &port], words].concat();
        let output = run_if_installed("redis-cli", &arguments)?;
        Some(String::from_utf8_lossy(&output.stdout).trim().to_owned())
    };

    let Some(set) = cli(&["set", "greeting", "hello"]) else { return };
    assert_eq!(set, "OK");
    assert_eq!(cli(&["get", "greeting"]).unwrap(), "hello");
    assert!(cli(&["info"]).unwrap().contains("role:master"));

    let arguments = ["-h", &host, "-p", &port, "-t", "set,get", "-n", "2000", "-c", "50", "-q"];
    let Some(output) = run_if_installed("redis-benchmark", &arguments) else { return };
    let text = String::from_utf8_lossy(&output.stdout).replace('\r', "\n");
    assert!(text.contains("SET: ") && text.contains("GET: "), "{text}");
}

/// The examples of etcd's documentation, on a server that does not lead.
#[test]
fn etcds_json_gateway_is_answered() {
    let cluster = Cluster::start(3);
    let follower = cluster.address(cluster.wait_for_follower()).to_string();
    let mut client = Client::new(vec![follower.clone()], Duration::from_secs(10));
    for key in ["foo", "foo/1", "foo/2", "fop"] {
        client.call("/v3/kv/put", &json!({ "key": base64(key), "value": base64("bar") })).unwrap();
    }

    let range = json!({ "key": base64("foo"), "range_end": base64("fop"), "limit": 2 });
    let answer = client.call("/v3/kv/range", &range).unwrap();
    assert_eq!((number(&answer["count"]), answer["more"].as_bool()), (3, Some(true)));
    assert_eq!(bytes(&answer["kvs"][1]["key"]), b"foo/1");

    let deleted = client.call("/v3/kv/deleterange", &json!({ "key": base64("foo") })).unwrap();
    assert_eq!(number(&deleted["deleted"]), 1);

    let refused = client.call("/v3/lease/grant", &json!({})).unwrap_err().to_string();
    assert_eq!(refused, "kvd does not support /v3/lease/grant");

    check_curl(&follower);
}

/// Reads the key `fop`, which must have the value `bar`. In base64, they are `Zm9w` and `YmFy`.
fn check_curl(address: &str) {
    let url = format!("http://{address}/v3/kv/range");
    let arguments = ["-sL", &url, "-X", "POST", "-d", r#"{"key": "Zm9w"}"#];
    let Some(output) = run_if_installed("curl", &arguments) else { return };
    let text = String::from_utf8_lossy(&output.stdout);
    assert!(text.contains(r#""value":"YmFy""#), "{text}");
}

/// `etcdctl`, and so gRPC, on a server that does not lead.
#[test]
fn etcdctl_is_answered() {
    let cluster = Cluster::start(3);
    let leader = cluster.wait_for_leader();
    let [follower, _] = followers_of(leader);
    let etcdctl = Etcdctl { endpoint: cluster.address(follower).to_string() };
    let Some(put) = etcdctl.run(&["put", "foo", "bar"]) else { return };
    assert_eq!(put, "OK");

    check_etcdctl_commands(&etcdctl);
    check_etcdctl_txn(&etcdctl.endpoint);
    check_etcdctl_backup(&etcdctl, &cluster, leader);
}

/// Fetches the leader's backup, and restores it to see that it contains the value "newest".
fn check_etcdctl_backup(etcdctl: &Etcdctl, cluster: &Cluster, leader: usize) {
    let backup = cluster.file("etcd-backup");
    etcdctl.assert_prints(&["snapshot", "save", backup.to_str().unwrap()], "Snapshot saved at");
    cluster.stop(leader);
    std::fs::remove_dir_all(cluster.data_dir(leader)).unwrap();
    cluster.restore(leader, &backup);
    let data = wal::read(cluster.data_dir(leader)).unwrap().read_snapshot();
    let has_value = data.windows(b"newest".len()).any(|part| part == b"newest");
    assert!(has_value, "the backup has no values");
}

/// Runs `etcdctl` against one server.
struct Etcdctl {
    endpoint: String,
}

impl Etcdctl {
    /// The command's output and errors, or `None` if `etcdctl` is not installed.
    fn run(&self, words: &[&str]) -> Option<String> {
        let arguments = [&["--endpoints", &self.endpoint], words].concat();
        let output = run_if_installed("etcdctl", &arguments)?;
        Some(rig::text(&output).trim().to_owned())
    }

    #[track_caller]
    fn assert_prints(&self, words: &[&str], expected: &str) {
        let answer = self.run(words).unwrap();
        assert!(answer.contains(expected), "{words:?}: {answer:?} instead of {expected:?}");
    }
}

/// Checks the commands that read no input. They change the value of `foo` from "bar" to "new".
fn check_etcdctl_commands(etcdctl: &Etcdctl) {
    for (command, expected) in [
        ("get foo", "foo\nbar"),
        ("put foo new --prev-kv", "OK\nfoo\nbar"),
        ("put foo/1 one", "OK"),
        ("get fo --prefix --keys-only", "foo\n\nfoo/1"),
        ("get fo --prefix --limit 1 -w json", r#""more":true,"count":2"#),
        ("del foo/1", "1"),
        // Commands for operators.
        ("endpoint status", ", 3.5.0, "),
        ("endpoint health", "is healthy"),
        ("member list", "3, started, 3, http://127.0.0.1:"),
        // Features that kvd lacks are refused by name.
        ("lease grant 10", "does not support etcdserverpb.Lease/LeaseGrant"),
        ("compaction 1", "does not support etcdserverpb.KV/Compact"),
        ("get foo --rev 1", "required revision has been compacted"),
    ] {
        let words: Vec<&str> = command.split(' ').collect();
        etcdctl.assert_prints(&words, expected);
    }
}

/// Changes the value of `foo` from "new" to "newest" with a transaction.
fn check_etcdctl_txn(endpoint: &str) {
    // `etcdctl txn` reads the comparisons and the two branches, each ending with an empty line.
    let script = "val(\"foo\") = \"new\"\n\nput foo newest\nget foo\n\nget foo\n\n";
    let mut txn = Command::new("etcdctl")
        .args(["--endpoints", endpoint, "txn"])
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    txn.stdin.take().unwrap().write_all(script.as_bytes()).unwrap();
    let answer = txn.wait_with_output().unwrap().stdout;
    assert_eq!(String::from_utf8_lossy(&answer).trim(), "SUCCESS\n\nOK\n\nfoo\nnewest");
}

/// There are thousands of idle connections and damaged requests. Other clients are still served.
#[test]
fn bad_clients_do_not_disturb_good_ones() {
    let cluster = Cluster::start(3);
    let address = cluster.address(cluster.wait_for_leader());
    let idle: Vec<TcpStream> = (0..5000).map(|_| connect(address)).collect();

    check_damaged_requests(address);
    let _greedy = request_without_reading(address);

    let mut stream = connect(address);
    pipeline(&mut stream, &[("SET a 1", "+OK"), ("GET a", &bulk("1"))]);

    // The idle connections are still open, along with a few others, so the count begins with a 5.
    let metrics = get(address, "/metrics");
    assert!(metrics.contains("kvd_clients 5"), "{metrics}");
    drop(idle);
}

/// Sends requests with absurd lengths. Each must get an error, and its connection must be closed.
fn check_damaged_requests(address: SocketAddr) {
    for damaged in [
        "*9999999\r\n",
        "*1\r\n$-5\r\n",
        "POST /v3/kv/put HTTP/1.1\r\nContent-Length: 99999999999\r\n\r\n",
    ] {
        let mut stream = connect(address);
        stream.write_all(damaged.as_bytes()).unwrap();
        let mut answer = String::new();
        stream.read_to_string(&mut answer).unwrap();
        assert!(answer.starts_with("-ERR") || answer.starts_with("HTTP/1.1 413"), "{answer}");
    }
}

/// Requests a large value until the writes block, and returns the connection with nothing read.
fn request_without_reading(address: SocketAddr) -> TcpStream {
    let mut greedy = connect(address);
    exchange(&mut greedy, &format!("SET big {}", "x".repeat(60_000)), "+OK");
    greedy.set_write_timeout(Some(Duration::from_millis(200))).unwrap();
    while greedy.write_all("GET big\r\n".repeat(1000).as_bytes()).is_ok() {}
    greedy
}

// ---- Monitoring and operating a server ----

/// Each server records its own part of a call. The page combines them.
#[test]
fn recordings_become_a_page() {
    let cluster = Cluster::start(3);
    let leader = cluster.wait_for_leader();
    put_sample_key(&cluster, leader);

    let page = view::draw_recordings(&cluster.file("events")).unwrap();
    let page = std::fs::read_to_string(page).unwrap();
    for expected in ["server-1", "server-2", "server-3", "AppendEntries", "becomes Leader"] {
        assert!(page.contains(expected), "{expected} is missing");
    }
}

#[test]
fn health_and_metrics() {
    let cluster = Cluster::start(3);
    let leader = cluster.wait_for_leader();
    for server in 0..3 {
        let address = cluster.address(server);
        assert!(get(address, "/livez").starts_with("HTTP/1.1 200"));
        assert!(get(address, "/readyz").starts_with("HTTP/1.1 200"), "{}", get(address, "/readyz"));
        let metrics = get(address, "/metrics");
        let leads = format!("\nkvd_is_leader {}\n", u8::from(server == leader));
        assert!(metrics.contains(&leads), "{metrics}");
    }

    // Without a majority, a server is alive but not ready.
    let [follower, survivor] = followers_of(leader);
    cluster.kill(leader);
    cluster.kill(follower);
    let last = cluster.address(survivor);
    assert!(get(last, "/livez").starts_with("HTTP/1.1 200"));
    assert!(get(last, "/readyz").starts_with("HTTP/1.1 503"));
}

/// After SIGTERM, another server takes over immediately, and the process exits with code 0.
#[test]
fn a_server_that_is_asked_to_stop_hands_over() {
    let cluster = Cluster::start(3);
    let leader = cluster.wait_for_leader();
    put_sample_key(&cluster, leader);

    let began = labrt::now();
    cluster.stop(leader);
    assert!(began.elapsed() < Duration::from_secs(5), "{:?}", began.elapsed());

    let next = cluster.wait_for_leader();
    assert_ne!(next, leader);
    let mut client = gateway_of(&cluster, next);
    let found = client.call("/v3/kv/range", &json!({ "key": base64("k") })).unwrap();
    assert_eq!(bytes(&found["kvs"][0]["value"]), b"v");
}

/// Only one process can use a data directory. Once it has exited, `kvd check` can read the
/// directory.
#[test]
fn a_data_directory_belongs_to_one_server() {
    let cluster = Cluster::start(3);
    put_sample_key(&cluster, 0);
    let folder = cluster.data_dir(0);
    let folder = folder.to_str().unwrap();
    let kvd = |arguments: &[&str]| {
        let output = Command::new(rig::program("kvd")).args(arguments).output().unwrap();
        (output.status.code(), rig::text(&output))
    };

    let (code, text) = kvd(&["--id", "1", "--cluster", "1=127.0.0.1:0", "--data", folder]);
    assert!(code == Some(1) && text.contains("in use"), "{code:?}: {text}");

    cluster.stop(0);
    let (code, text) = kvd(&["check", folder]);
    assert!(code == Some(0) && text.contains(" entries ("), "{code:?}: {text}");
}
