//! What an operator sees of a server: its log, its probes, and the command `snapshot`.
//!
//! [`Servers`] names a server by its index, whereas `servers.rig` and the logs use its id, which is
//! higher by one. `wait_for` polls until its closure returns `Some`.

use std::io::Read as _;
use std::net::SocketAddr;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use daemon::certs;
use kvd::client::{Client, Credentials, base64};
use rig::{Folder, Ports, Process, get};
use serde_json::{Value, json};

use crate::servers::{Servers, TIMEOUT, wait_for, wait_until};

const VERSION: &str = env!("CARGO_PKG_VERSION");

/// Starts a server whose log goes to a pipe.
fn spawn_kvd(options: &str) -> Process {
    let mut kvd = Command::new(rig::program("kvd"));
    Process::spawn(kvd.args(options.split(' ')).stderr(Stdio::piped()).env_remove("RUST_LOG"))
}

fn wait_for_address(kvd: &Process) -> String {
    kvd.listens_at().expect("it starts").to_string()
}

/// Runs `kv`, which must succeed, and returns its output.
fn kv(servers: &Servers, words: &[&str]) -> String {
    let mut kv = Command::new(rig::program("kv"));
    rig::succeeds(kv.args(["--servers", &servers.addresses.join(",")]).args(words))
}

// ---- The log ----

#[test]
fn the_log_names_the_version_and_each_leader() {
    let servers = Servers::start(3);
    let first_leader = servers.wait_for_leader();
    let [observer, third] = [1, 2].map(|offset| (first_leader + offset) % 3);
    let is_announced = |leader: usize| {
        let remark = if leader == observer { " (this server)" } else { "" };
        let id = leader + 1;
        servers.log(observer).contains(&format!("server {id}{remark} is the leader in term "))
    };

    wait_until("the first leader in the log", || is_announced(first_leader));
    servers.signal(first_leader, "KILL");
    wait_until("the next leader in the log", || is_announced(observer) || is_announced(third));

    let log = servers.log(observer);
    assert!(log.contains(&format!("kvd {VERSION} starts as server {}", observer + 1)), "{log}");
    let metrics = servers.metrics(observer);
    assert!(metrics.contains(&format!("\nkvd_build_info{{version=\"{VERSION}\"}} 1\n")));
}

#[test]
fn a_log_in_json_ends_with_the_reason_in_json() {
    // The server exits at once, because it lacks `--cluster`.
    let mut kvd = spawn_kvd("--log json --id 1");
    let mut log = String::new();
    kvd.child.stderr.take().unwrap().read_to_string(&mut log).unwrap();

    let line: Value = serde_json::from_str(&log).unwrap();
    assert!(line["level"] == "error" && log.contains("--cluster"), "{log}");
}

/// Makes `count` concurrent connections as clients of another cluster, and waits for the refusals.
fn connect_from_other_cluster(address: &str, count: usize) {
    let long_name = "x".repeat(64);
    let options = wire::Options::new(long_name, wire::CLIENT, [(1, address.to_owned())].into());
    let clients: Vec<_> =
        (0..count).map(|_| wire::Endpoint::start(options.clone()).unwrap()).collect();
    for client in clients {
        wait_until("a refusal", || {
            client.peers()[0].problem.as_ref().is_some_and(|text| text.contains("refused: cluster"))
        });
    }
}

/// Each refused connection is logged with its cluster's name, so a thousand of them fill the log's
/// pipe.
#[test]
fn a_server_whose_log_is_not_read_keeps_serving() {
    rig::in_own_process(|| {
        let mut kvd = spawn_kvd("--id 1 --cluster 1=127.0.0.1:0 --unsafe-memory");
        let address = wait_for_address(&kvd);
        for _ in 0..20 {
            connect_from_other_cluster(&address, 50);
        }

        let mut client = Client::new(vec![address], Duration::from_secs(10));
        wait_for("a write", || client.call("/v3/kv/put", &json!({ "key": base64("k") })).ok());
        kvd.signal("TERM");
        assert_eq!(kvd.exit_code(TIMEOUT), Some(0));
    });
}

/// The client sends 30 MB before it reads any of its 30 MB of replies.
#[test]
fn the_log_explains_why_a_long_pipeline_was_cut_off() {
    let servers = Servers::start(1);
    let echo = format!("*2\r\n$4\r\nECHO\r\n$100000\r\n{}\r\n", "x".repeat(100_000));
    let _unread = servers.send(0, echo.repeat(300));
    servers.rig.wait_until("the reason", || servers.rig.log(1).contains("a long pipeline"));
}

// ---- The probes ----

#[track_caller]
fn wait_until_readyz_says(address: SocketAddr, text: &str) {
    wait_until(text, || get(address, "/readyz").is_some_and(|response| response.contains(text)));
}

#[test]
fn a_server_that_waits_to_join_is_alive_and_not_ready() {
    let servers = Servers::start(1);
    let data = servers.rig.data(2);
    let metrics = servers.rig.addresses[3]; // no server 3 is started, so its port is free
    let join = &servers.addresses[0];
    let data = data.display();
    let _kvd = spawn_kvd(&format!("--id 2 --join {join} --data {data} --metrics {metrics}"));

    assert!(wait_for("/livez", || get(metrics, "/livez")).starts_with("HTTP/1.1 200"));
    assert!(get(metrics, "/readyz").unwrap().starts_with("HTTP/1.1 503"));

    kv(&servers, &["member", "add", &servers.rig.members([2])]);
    wait_until_readyz_says(metrics, "has no vote");
    kv(&servers, &["member", "promote", "2"]);
    wait_until_readyz_says(metrics, "200 OK");
}

/// Prometheus scrapes once a minute by default. A rate needs two samples in its window, and four
/// minutes still have them if a scrape fails.
#[test]
fn each_query_of_the_dashboard_has_data_at_the_default_scrape_interval() {
    let metrics = Servers::start(3).metrics(0);
    let dashboard: Value = serde_json::from_str(include_str!("../../dashboard.json")).unwrap();
    let panels = dashboard["panels"].as_array().unwrap();

    for target in panels.iter().flat_map(|panel| panel["targets"].as_array().unwrap()) {
        let query = target["expr"].as_str().unwrap();
        for window in query.split('[').skip(1) {
            let minutes = window.split_once("m]").and_then(|(number, _)| number.parse().ok());
            assert!(minutes >= Some(4), "{query}");
        }
        for name in query.split(['(', ')', '[', ' ']).filter(|word| word.starts_with("kvd_")) {
            let has_sample =
                metrics.lines().any(|line| line.split([' ', '{']).next() == Some(name));
            assert!(has_sample, "{name} is not in {metrics}");
        }
    }
}

/// Each of the two servers is a cluster of its own, so both have a leader.
#[test]
fn an_expired_certificate_takes_only_its_server_out_of_service() {
    let folder = Folder::new("kvd-expired");
    let ports = Ports::reserve(1);
    // Server 2's certificate is valid for ten days, and server 1's for none.
    certs::create(&folder, &"2=127.0.0.1:0".parse().unwrap(), 10).unwrap();
    certs::create(&folder, &"1=127.0.0.1:0".parse().unwrap(), 0).unwrap();

    let metrics = ports[0];
    let options = |id| {
        format!("--id {id} --cluster {id}=127.0.0.1:0 --unsafe-memory --tls {}", folder.display())
    };
    let expired = spawn_kvd(&format!("{} --metrics {metrics}", options(1)));
    let valid = spawn_kvd(&options(2));
    let addresses = vec![wait_for_address(&expired), wait_for_address(&valid)];
    wait_until_readyz_says(metrics, "certificate of this server has expired");

    // The client tries server 1 first, and moves on.
    let credentials = Credentials::load(&folder, None).ok();
    let mut client = Client::new(addresses, Duration::from_secs(10)).with_credentials(credentials);
    wait_for("a write", || client.call("/v3/kv/put", &json!({ "key": base64("k") })).ok());
}

// ---- Commands and signals ----

#[test]
fn the_command_snapshot_leaves_a_snapshot_on_every_disk() {
    let servers = Servers::start(3);
    let has_snapshot = |id: usize| {
        // The first snapshot is that of `init`.
        let is_later = |name: &str| name.starts_with("snapshot-") && !name.ends_with("0001");
        let mut files = std::fs::read_dir(servers.rig.data(id)).unwrap();
        files.any(|file| is_later(&file.unwrap().file_name().to_string_lossy()))
    };

    assert!(!has_snapshot(servers.wait_for_leader() + 1));
    assert_eq!(kv(&servers, &["snapshot"]).lines().count(), 3);
    assert!((1..=3).all(has_snapshot));
}

/// Only the first server is running, so the last address merely refuses connections.
#[test]
fn kv_reports_a_lost_majority() {
    let servers = Servers::start(3);
    servers.rig.kill(2);
    servers.rig.kill(3);

    for command in ["put a b", "member list", "backup file"] {
        let mut kv = servers.shell(&format!(r#""$KV" --servers "$SERVERS" {command}"#));
        let printed = rig::text(&kv.output().unwrap());
        assert!(printed.contains("majority"), "{command}: {printed}");
    }
}

/// A command that runs `program` as process 1 of a new PID namespace, as a container would.
fn as_process_1(program: &Path) -> Command {
    let mut unshare = Command::new("unshare");
    unshare.args(["--pid", "--fork", "--kill-child"]).arg(program);
    unshare
}

/// Sends SIGTERM to a program that [`as_process_1`] has started: the only child of `unshare`.
fn terminate_child_of(unshare: &Process) {
    let pid = unshare.child.id();
    let child_pid = std::fs::read_to_string(format!("/proc/{pid}/task/{pid}/children")).unwrap();
    rig::succeeds(&mut rig::kill("TERM", child_pid.trim()));
}

/// In a container, the server is process 1, which gets only the signals that it handles.
#[test]
fn process_1_obeys_sigterm_before_and_after_it_has_started() {
    let trial = as_process_1(Path::new("true")).output();
    if !trial.is_ok_and(|output| output.status.success()) {
        return println!("SKIPPED: a PID namespace needs unshare and root");
    }
    let servers = rig::Servers::new("kvd-process-1", TIMEOUT);
    let kvd = &rig::program("kvd");

    // Server 1 serves, whereas server 2 never finishes its start, because nobody adds it.
    rig::init(Command::new(kvd).args(servers.options(1, 1)));
    servers.spawn(1, as_process_1(kvd).args(servers.options(1, 1)));
    let first = servers.listens_at(1).to_string();
    let join = ["--id", "2", "--join", &first, "--data"];
    servers.spawn(2, as_process_1(kvd).args(join).arg(servers.data(2)));
    servers.wait_until("server 2 waits", || servers.log(2).contains("not a member yet"));

    for id in [2, 1] {
        terminate_child_of(&servers.process(id));
        assert_eq!(servers.exit_code(id), Some(0), "server {id}");
    }
    assert!(servers.log(1).contains("stopping: transferring leadership"));
}
