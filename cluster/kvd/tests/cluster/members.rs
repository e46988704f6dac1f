//! Members come and go while clients use the cluster. Servers have fixed ports, because their
//! addresses are in the log.

use std::fs::File;
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::ops::Deref;
use std::process::{Command, Output};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use kvd::client::{Client, Error, base64, number};
use labrt::{Instant, Mutex, random_range};
use serde_json::json;

use crate::{CLIENTS, clients, judge, variable};

/// The longest time for an election, a start, or a change.
pub const TIMEOUT: Duration = Duration::from_secs(30);

pub struct Servers {
    pub rig: rig::Servers,
    /// One end of an open connection. Its port accepts no connections, and no other test can bind
    /// it.
    dead_end: (TcpListener, TcpStream),
}

impl Deref for Servers {
    type Target = rig::Servers;

    fn deref(&self) -> &rig::Servers {
        &self.rig
    }
}

/// Starts a server with the files of server `id`, and with `claimed` as its `--id`.
pub fn run_as(servers: &rig::Servers, id: usize, claimed: usize, options: &[&str]) {
    let mut kvd = Command::new(env!("CARGO_BIN_EXE_kvd"));
    kvd.args(options).args(["--id", &claimed.to_string(), "--log-bytes", "100000", "--data"]);
    servers.spawn(id, kvd.arg(servers.data(id)));
}

impl Servers {
    /// Starts servers 1 to 3. Up to nine can run.
    pub fn start() -> Servers {
        let servers = Servers::on(rig::Servers::start("kvd-members", TIMEOUT, |rig| {
            (1..=3).for_each(|id| run_as(rig, id, id, &["--cluster", &rig.members(1..=3)]));
        }));
        servers.leader();
        servers
    }

    /// Chooses the addresses, and starts no server.
    pub fn none() -> Servers {
        Servers::on(rig::Servers::new("kvd-members", TIMEOUT))
    }

    fn on(rig: rig::Servers) -> Servers {
        let other = TcpListener::bind("127.0.0.1:0").unwrap();
        let end = TcpStream::connect(other.local_addr().unwrap()).unwrap();
        Servers { rig, dead_end: (other, end) }
    }

    /// An address at which nobody answers, and nobody can listen.
    pub fn dead_address(&self) -> SocketAddr {
        self.dead_end.1.local_addr().unwrap()
    }

    pub fn server(&self, id: usize) -> String {
        self.members([id])
    }

    /// Starts a server. Servers 1 to 3 know each other, and later ones join through one of them.
    /// Their `--join` also lists a server that is not running.
    pub fn run(&self, id: usize) {
        let running = [3, 2, 1].into_iter().filter(|id| self.is_running(*id));
        let at = [self.dead_address()].into_iter().chain(running.map(|id| self.addresses[id]));
        let at: Vec<String> = at.map(|address| address.to_string()).collect();
        let (option, value) = match id {
            1..=3 => ("--cluster", self.members(1..=3)),
            _ => ("--join", at.join(",")),
        };
        self.run_with(id, &[option, &value]);
    }

    /// Starts a server with these options.
    pub fn run_with(&self, id: usize, options: &[&str]) {
        run_as(self, id, id, options);
    }

    pub fn all(&self) -> Vec<String> {
        let running = (1..self.addresses.len()).filter(|id| self.is_running(*id));
        running.map(|id| self.addresses[id].to_string()).collect()
    }

    /// The id of the server that leads in the highest term.
    pub fn leader(&self) -> usize {
        self.wait_for("a leader", || {
            let leads = |id: usize| {
                let address = self.addresses[id].to_string();
                let mut client = Client::new(vec![address], Duration::from_millis(300));
                let status = client.call_here("/v3/maintenance/status", &json!({})).ok()?;
                let leads = number(&status["leader"]) == id as u64;
                leads.then(|| (number(&status["raftTerm"]), id))
            };
            let running = (1..self.addresses.len()).filter(|id| self.is_running(*id));
            running.filter_map(leads).max().map(|(_, id)| id)
        })
    }

    pub fn term(&self) -> u64 {
        let mut client = Client::new(vec![self.addresses[self.leader()].to_string()], TIMEOUT);
        number(&client.call_here("/v3/maintenance/status", &json!({})).unwrap()["raftTerm"])
    }

    /// `kv member …`
    pub fn command(&self, words: &[&str]) -> Command {
        let mut command = Command::new("timeout");
        command.args([
            "60",
            env!("CARGO_BIN_EXE_kv"),
            "--servers",
            &self.all().join(","),
            "member",
        ]);
        command.args(words);
        command
    }

    /// Runs `kv member …`, and returns its output.
    pub fn member(&self, words: &[&str]) -> String {
        rig::succeeds(&mut self.command(words))
    }

    /// Runs `kv member …`, which must fail. Returns the reason.
    pub fn refused(&self, words: &[&str]) -> String {
        let Output { status, stdout, stderr } = self.command(words).output().unwrap();
        assert_eq!(status.code(), Some(2), "{words:?}: {}", String::from_utf8_lossy(&stdout));
        String::from_utf8_lossy(&stderr).into_owned()
    }

    /// Runs a command of kvd on the data directory of a stopped server.
    pub fn prepare(&self, id: usize, words: &[&str], members: &[String]) {
        let mut kvd = Command::new(env!("CARGO_BIN_EXE_kvd"));
        kvd.args(words).args(["--id", &id.to_string(), "--cluster", &members.join(",")]);
        rig::succeeds(kvd.arg("--data").arg(self.data(id)));
    }

    pub fn ids(&self) -> Vec<String> {
        let list = self.member(&["list"]);
        list.lines().filter_map(|line| Some(line.split_once('=')?.0.to_owned())).collect()
    }
}

/// Members are added, promoted, moved and removed. Then all servers start again with their old
/// options.
#[test]
fn members_are_changed_by_commands() {
    let servers = Servers::start();
    let put = json!({ "key": base64("a"), "value": base64("1") });
    Client::new(servers.all(), TIMEOUT).call("/v3/kv/put", &put).unwrap();
    let four = servers.server(4);
    assert!(servers.refused(&["promote", "4"]).contains("server 4 is not a member"));
    // Server 4 waits until it is added.
    servers.run(4);
    servers.wait_until("server 4 waits", || servers.log(4).contains("not a member yet"));
    let listed = servers.member(&["add", &four]);
    assert!(listed.contains(&format!("{four} (receives the log")), "{listed}");
    assert!(servers.refused(&["add", &four]).contains("server 4 is a member already"));
    let taken = format!("5={}", servers.addresses[1]);
    assert!(servers.refused(&["add", &taken]).contains("is the address of server 1"));
    servers.member(&["promote", "4"]);
    assert_eq!(servers.ids(), ["1", "2", "3", "4"]);

    // The leader is removed, and hands its leadership over first.
    let leader = servers.leader();
    servers.member(&["remove", &leader.to_string()]);
    assert_eq!(servers.exit_code(leader), Some(3));
    let reason = format!("server {leader} was removed from this cluster");
    assert!(servers.log(leader).contains(&reason), "{}", servers.log(leader));
    servers.run(leader);
    assert_eq!(servers.exit_code(leader), Some(3), "systemd must not restart it");
    let back = servers.server(leader);
    assert!(servers.refused(&["add", &back]).contains("ids are never reused"));

    // Server 4 has another address from its next start on.
    servers.kill(4);
    let moved = format!("4={}", servers.addresses[5]);
    assert!(servers.member(&["move", &moved]).contains(&moved));
    let mut servers = servers;
    servers.rig.addresses.swap(4, 5);
    servers.run(4);
    let count = || {
        let mut four = Client::new(vec![servers.addresses[4].to_string()], TIMEOUT);
        let found = four.call("/v3/kv/range", &json!({ "key": base64("a") })).ok()?;
        Some(number(&found["count"]))
    };
    assert_eq!(servers.wait_for("server 4 answers at its new address", count), 1);
    let address = format!("4={}", servers.addresses[4]);
    servers.wait_until("server 4 logs its new address", || servers.log(4).contains(&address));

    // The old options do not list server 4, and still list the removed server.
    let others: Vec<usize> = (1..=3).filter(|id| *id != leader).collect();
    others.iter().chain([&4]).for_each(|id| servers.kill(*id));
    [others[0], others[1], 4].into_iter().for_each(|id| servers.run(id));
    servers.leader();
    // Stop each of the three in turn, to check that the other two are both voters.
    for down in [others[0], others[1], 4] {
        servers.kill(down);
        // Nobody leads for a moment if the leader is down.
        let range = json!({ "key": base64("a") });
        let ask = || Client::new(servers.all(), TIMEOUT).call("/v3/kv/range", &range).ok();
        let found = servers.wait_for("two servers answer", ask);
        assert_eq!(number(&found["count"]), 1, "without server {down}");
        servers.run(down);
        servers.leader();
    }
}

/// An operator confuses the old and the new server, or wants to replace only a disk. The command
/// must not remove a server without adding another one.
#[test]
fn mistaken_replacements_change_nothing() {
    let servers = Servers::start();
    for new in [2, 3] {
        let text = servers.refused(&["replace", "3", &servers.server(new)]);
        assert!(text.contains("a new server needs a new id"), "{text}");
    }
    assert_eq!(servers.ids(), ["1", "2", "3"]);
    servers.run(4);
    servers.member(&["replace", "3", &servers.server(4)]);
    let text = servers.refused(&["replace", "3", &servers.server(5)]);
    assert!(text.contains("server 3 is not a member"), "{text}");
    assert_eq!(servers.ids(), ["1", "2", "4"]);
    servers.member(&["remove", "4"]);
    servers.member(&["remove", "2"]);
    let text = servers.refused(&["remove", "1"]);
    assert!(text.contains("server 1 is the only voter"), "{text}");
}

/// An operator moves a server's data directory to another disk, but copies only its log.
#[test]
fn a_directory_without_its_identity_is_refused_after_changes() {
    let servers = Servers::start();
    servers.run(4);
    servers.member(&["replace", "1", &servers.server(4)]);
    let has_saved = || servers.log(2).contains(&servers.server(4)).then_some(());
    servers.wait_for("server 2 knows server 4", has_saved);
    servers.kill(2);
    let folder = servers.folder.join("2");
    std::fs::remove_file(folder.join("identity.json")).unwrap();
    let members = [2, 3, 4].map(|id| servers.server(id)).join(",");
    let output = Command::new("timeout")
        .args(["10", env!("CARGO_BIN_EXE_kvd"), "--id", "2", "--cluster", &members, "--data"])
        .arg(folder)
        .output()
        .unwrap();
    let text = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(2), "{text}");
    assert!(text.contains("has lost its file identity.json"), "{text}");
}

/// Clients are using a server while it is removed. Once the others refuse that server, its clients
/// are told that their requests had no effect, so they can retry elsewhere. An outcome may be
/// unknown only for requests that are in progress during the removal or an election.
#[test]
fn a_removed_server_tells_its_clients_to_retry_elsewhere() {
    let servers = Servers::start();
    let old = servers.leader() % 3 + 1;
    let term = servers.term();
    servers.run(4);
    let [is_removed, is_over] = [(); 2].map(|()| Arc::new(AtomicBool::new(false)));
    let writers: Vec<_> = (0..8)
        .map(|writer| {
            let mut client = Client::new(vec![servers.addresses[old].to_string()], TIMEOUT);
            let put = json!({ "key": base64(writer.to_string()), "value": base64("1") });
            let (is_removed, is_over) = (Arc::clone(&is_removed), Arc::clone(&is_over));
            labrt::spawn(move || {
                let (mut written, mut unknown) = (0, 0);
                while !is_over.load(Ordering::Relaxed) {
                    match client.call_here("/v3/kv/put", &put) {
                        Ok(_) => written += 1,
                        Err(problem) if problem.to_string().contains("may or may not") => {
                            unknown += u64::from(is_removed.load(Ordering::Relaxed));
                        }
                        Err(_) => labrt::sleep(Duration::from_millis(1)),
                    }
                }
                (written, unknown)
            })
        })
        .collect();
    servers.member(&["add", &servers.server(4)]);
    servers.member(&["promote", "4"]);
    is_removed.store(true, Ordering::Relaxed);
    servers.member(&["remove", &old.to_string()]);
    assert_eq!(servers.exit_code(old), Some(3));
    is_over.store(true, Ordering::Relaxed);
    let counts: Vec<(u32, u64)> = writers.into_iter().map(|it| it.join().unwrap()).collect();
    let most = 1 + servers.term() - term;
    let is_right = |(written, unknown): &(u32, u64)| *written > 0 && *unknown <= most;
    assert!(counts.iter().all(is_right), "written and unknown: {counts:?}, at most {most}");
}

/// Two operators replace the same server. The second new server must not go unnoticed.
#[test]
fn a_server_is_replaced_by_two_concurrent_commands() {
    let servers = Servers::start();
    let mut both = [4, 5].map(|new| {
        let log = File::create(servers.folder.join(format!("replace-{new}.log"))).unwrap();
        let mut command = servers.command(&["replace", "3", &servers.server(new)]);
        let process = command.stderr(log).spawn().unwrap();
        // The new server has not started, so the command waits.
        servers.wait_until("the new server is added", || servers.ids().contains(&new.to_string()));
        process
    });
    servers.run(4);
    assert!(both[0].wait().unwrap().success());
    // The removed server takes a moment to exit. Server 5 must not ask it for the members.
    servers.kill(3);
    servers.run(5);
    assert_eq!(both[1].wait().unwrap().code(), Some(2));
    let text = std::fs::read_to_string(servers.folder.join("replace-5.log")).unwrap();
    assert!(text.contains("server 5 is still a learner: promote or"), "{text}");
}

/// A server is down while its address changes. Then all servers restart, and this one starts first,
/// so no other server can tell it its address.
#[test]
fn a_server_learns_its_new_address_from_the_log() {
    let servers = Servers::start();
    servers.kill(3);
    servers.member(&["move", &format!("3={}", servers.addresses[5])]);
    (1..=2).for_each(|id| servers.kill(id));
    servers.run(3);
    let connect = |at: usize| TcpStream::connect(servers.addresses[at]).ok();
    servers.wait_for("server 3 listens at its old address", || connect(3));
    (1..=2).for_each(|id| servers.run(id));
    servers.wait_for("server 3 listens at its new address", || connect(5));
}

/// All machines move to another network, after the members have changed.
#[test]
fn all_servers_move_at_once() {
    let mut servers = Servers::start();
    let put = json!({ "key": base64("a"), "value": base64("1") });
    Client::new(servers.all(), TIMEOUT).call("/v3/kv/put", &put).unwrap();
    servers.member(&["add", &servers.server(4)]);
    servers.member(&["remove", "4"]);
    let has_saved = |id: usize| {
        let log = servers.log(id);
        log.rsplit_once("the members are").is_some_and(|(_, last)| !last.contains(",4="))
    };
    servers.wait_until("all servers have saved the removal", || (1..=3).all(has_saved));
    (1..=3).for_each(|id| servers.kill(id));
    servers.rig.addresses.rotate_right(5);
    let members: Vec<String> = (1..=3).map(|id| servers.server(id)).collect();
    for id in 1..=3 {
        servers.prepare(id, &["members"], &members);
    }
    (1..=3).for_each(|id| servers.run(id));
    let ask = || {
        let mut client = Client::new(servers.all(), TIMEOUT);
        client.call("/v3/kv/range", &json!({ "key": base64("a") })).ok()
    };
    assert_eq!(number(&servers.wait_for("the cluster serves", ask)["count"]), 1);
    // The log has the new addresses, too.
    let is_written = || (servers.member(&["list"]).trim() == members.join("\n")).then_some(());
    servers.wait_for("the members are listed at their new addresses", is_written);
}

/// Most servers are permanently lost, after the members have changed. A new cluster starts from the
/// data directory of the remaining server, and its members can change, too.
#[test]
fn a_new_cluster_starts_from_a_remaining_directory() {
    let servers = Servers::start();
    servers.run(4);
    servers.member(&["replace", "3", &servers.server(4)]);
    servers.kill(4);
    let put = json!({ "key": base64("a"), "value": base64("1") });
    Client::new(servers.all(), TIMEOUT).call("/v3/kv/put", &put).unwrap();
    servers.kill(2);
    let advises_restore =
        || servers.log(1).contains("restore the data directory of a surviving one").then_some(());
    servers.wait_for("server 1 advises a restore", advises_restore);
    servers.kill(1);
    let backup = servers.folder.join("backup");
    std::fs::rename(servers.folder.join("1"), &backup).unwrap();
    let new = [1, 5, 6];
    let members = new.map(|id| servers.server(id));
    new.iter()
        .for_each(|id| servers.prepare(*id, &["restore", backup.to_str().unwrap()], &members));
    new.iter().for_each(|id| servers.run(*id));
    let range = json!({ "key": base64("a") });
    let ask = || Client::new(servers.all(), TIMEOUT).call("/v3/kv/range", &range).ok();
    assert_eq!(number(&servers.wait_for("the new cluster serves", ask)["count"]), 1);
    assert_eq!(servers.member(&["list"]).trim(), members.join("\n"));
    servers.run(7);
    servers.member(&["replace", "5", &servers.server(7)]);
    assert_eq!(servers.ids(), ["1", "6", "7"]);
}

/// The longest time between two acknowledged writes.
struct Gap {
    last: Instant,
    longest: Duration,
}

/// A server is dead. One command replaces it while 64 clients write. The command is interrupted
/// once, and resumes when it is repeated.
#[test]
fn a_dead_server_is_replaced_under_load() {
    let servers = Servers::start();
    for id in 1..=3 {
        rig::wait_until_ready(servers.addresses[id], TIMEOUT);
    }
    servers.kill(3);
    servers.leader();
    let gap = Arc::new(Mutex::new(Gap { last: labrt::now(), longest: Duration::ZERO }));
    let is_over = Arc::new(AtomicBool::new(false));
    let writers: Vec<_> = (0..64)
        .map(|writer| {
            let (gap, is_over) = (Arc::clone(&gap), Arc::clone(&is_over));
            let mut client = Client::new(servers.all(), Duration::from_secs(5));
            labrt::spawn(move || {
                let (mut count, key) = (0_u64, base64(format!("writer {writer}")));
                while !is_over.load(Ordering::Relaxed) {
                    let put = json!({ "key": key, "value": base64(count.to_string()) });
                    if let Err(problem) = client.call("/v3/kv/put", &put) {
                        println!("writer {writer}: {problem}");
                        continue;
                    }
                    count += 1;
                    let mut gap = gap.lock();
                    gap.longest = gap.longest.max(gap.last.elapsed());
                    gap.last = labrt::now();
                }
                count
            })
        })
        .collect();
    let mut reader = Client::new(servers.all(), TIMEOUT);
    let keys = json!({ "key": base64("writer "), "range_end": base64("writer!") });
    servers.wait_until("every writer has written", || {
        let found = reader.call("/v3/kv/range", &keys);
        found.is_ok_and(|found| number(&found["count"]) == writers.len() as u64)
    });
    *gap.lock() = Gap { last: labrt::now(), longest: Duration::ZERO };
    let term = servers.term();
    let new = servers.server(4);
    let log = File::create(servers.folder.join("replace.log")).unwrap();
    let mut interrupted = servers.command(&["replace", "3", &new]).stderr(log).spawn().unwrap();
    servers.wait_for("the command waits for server 4", || {
        let text = std::fs::read_to_string(servers.folder.join("replace.log")).unwrap();
        text.contains("start it with --id 4 --join").then_some(())
    });
    Command::new("kill").arg(interrupted.id().to_string()).status().unwrap();
    interrupted.wait().unwrap();
    servers.run(4);
    servers.member(&["replace", "3", &new]);
    labrt::sleep(Duration::from_millis(500));
    is_over.store(true, Ordering::Relaxed);
    let writes: u64 = writers.into_iter().map(|writer| writer.join().unwrap()).sum();
    let longest = gap.lock().longest;
    let elections = servers.term() - term;
    println!(
        "{writes} writes, {elections} elections; the longest time without a write: {longest:?}"
    );
    assert!(longest < Duration::from_secs(1), "{longest:?} without a write");
    assert_eq!(servers.ids(), ["1", "2", "4"]);
    // If it is repeated once more, the command has nothing to do. The cluster now tolerates the
    // failure of another server.
    servers.member(&["replace", "3", &new]);
    servers.kill(servers.leader());
    servers.leader();
}

/// Three servers become five, and three again. The leader is killed during each step.
/// `CLUSTER_RUNS=100` sets the number of runs.
#[test]
fn acknowledged_writes_survive_changes_of_members() {
    let runs = variable("CLUSTER_RUNS").unwrap_or(5);
    let (mut operations, mut unknown) = (0, 0);
    for run in 1..=runs {
        let servers = Servers::start();
        let addresses: Vec<_> =
            (1..=5).map(|id| Arc::new(Mutex::new(servers.addresses[id]))).collect();
        let load = clients::start(&addresses, CLIENTS);
        let (four, five) = (servers.server(4), servers.server(5));
        let gone = [random_range(1..=3), random_range(4..=5)].map(|id: usize| id.to_string());
        for step in [
            ["add", four.as_str()],
            ["promote", "4"],
            ["add", &five],
            ["promote", "5"],
            ["remove", &gone[0]],
            ["remove", &gone[1]],
        ] {
            if step[0] == "promote" {
                servers.run(step[1].parse().unwrap());
            }
            let leader = servers.leader();
            let mut command = servers.command(&step);
            let change = labrt::spawn(move || command.output().unwrap());
            labrt::sleep(Duration::from_millis(random_range(0..150)));
            servers.kill(leader);
            labrt::sleep(Duration::from_millis(random_range(0..800)));
            servers.run(leader);
            let Output { status, stderr, .. } = change.join().unwrap();
            // If the outcome is unknown, repeat the change.
            if !status.success() && !servers.ids().is_empty() {
                let text = String::from_utf8_lossy(&stderr).into_owned();
                let again = servers.command(&step).output().unwrap();
                let reason = String::from_utf8_lossy(&again.stderr).into_owned();
                let is_done = ["a voter already", "a member already", "is not a member"];
                let is_done = is_done.iter().any(|end| reason.contains(end));
                assert!(again.status.success() || is_done, "run {run}, {step:?}: {text}, {reason}");
            }
        }
        for id in gone.iter().map(|id| id.parse().unwrap()) {
            assert_eq!(servers.exit_code(id), Some(3), "run {run}: {}", servers.log(id));
        }
        assert_eq!(servers.ids().len(), 3, "run {run}");
        servers.leader();
        let enough = load.wait_for_answers();
        let history = load.finish();
        operations += history.len();
        unknown += history.iter().filter(|op| op.output().is_none()).count();
        if let Err(problem) = judge(&history) {
            panic!("run {run}: {problem}");
        }
        assert!(enough, "run {run}: too few operations were answered");
    }
    println!("{runs} runs, {operations} operations, {unknown} with an unknown outcome");
}

/// A server of an older build would not understand the entry with the members.
#[test]
fn a_membership_change_reports_an_older_build() {
    let servers = Servers::start();
    // Before the first write, an older build would have to lead.
    let put = json!({ "key": base64("a"), "value": base64("1") });
    Client::new(servers.all(), TIMEOUT).call("/v3/kv/put", &put).unwrap();
    let old = servers.leader() % 3 + 1;
    servers.kill(old);
    let members = (1..=3).map(|id| (id as u32, servers.addresses[id].to_string())).collect();
    let endpoint = wire::Endpoint::start(wire::Options::new("kvd", old as u32, members)).unwrap();
    endpoint.serve(labrpc::Server::new().add(labrpc::Service::new("Raft")));
    endpoint.listen(TcpListener::bind(servers.addresses[old]).unwrap()).unwrap();
    let refused = servers.wait_for("a refusal that names the build", || {
        let text = servers.refused(&["add", &servers.server(4)]);
        text.contains("older build").then_some(text)
    });
    assert!(refused.contains(&format!("server {old} runs an older build")), "{refused}");
}

/// `etcdctl member …`, and the errors by which other clients of etcd recognise a problem.
#[test]
fn etcd_changes_members() {
    let servers = Servers::start();
    let mut client = Client::new(servers.all(), TIMEOUT);
    let mut call = |what: &str, body| client.call(&format!("/v3/cluster/member/{what}"), &body);
    let url = |id: usize| format!("http://{}", servers.addresses[id]);
    let added = call("add", json!({ "peerURLs": [url(4)] })).unwrap();
    let expected = json!({
        "ID": "4", "name": "4", "peerURLs": [url(4)], "clientURLs": [url(4)], "isLearner": true
    });
    assert_eq!((&added["member"], &added["members"][3]), (&expected, &expected));
    for (what, body, error) in [
        ("add", json!({ "peerURLs": [url(1)] }), "Peer URLs already exists"),
        ("add", json!({ "peerURLs": ["4"] }), "given member URLs are invalid"),
        ("promote", json!({ "ID": "1" }), "can only promote a learner member"),
        (
            "promote",
            json!({ "ID": "4" }),
            "can only promote a learner member which is in sync with leader",
        ),
        ("promote", json!({ "ID": "9" }), "member not found"),
        ("remove", json!({ "ID": "9" }), "member not found"),
        ("update", json!({ "ID": "9", "peerURLs": [url(5)] }), "member not found"),
    ] {
        match call(what, body) {
            Err(Error::Rejected(text)) => assert_eq!(text, format!("etcdserver: {error}")),
            other => panic!("{what}: {other:?}"),
        }
    }
    servers.run(4);
    let etcdctl = |words: &[&str]| {
        let output = Command::new("etcdctl")
            .args(["--endpoints", &servers.all().join(",")])
            .args(words)
            .output();
        let output = output.ok().filter(|output| output.status.success())?;
        Some(String::from_utf8_lossy(&output.stdout).into_owned())
    };
    if etcdctl(&["version"]).is_none() {
        return; // it is not installed
    }
    let promoted = servers.wait_for("a promotion", || etcdctl(&["member", "promote", "4"]));
    assert!(promoted.starts_with("Member                4 promoted"), "{promoted}");
    let added = etcdctl(&["member", "add", "five", "--peer-urls", &url(5)]).unwrap();
    assert!(added.starts_with("Member                5 added"), "{added}");
    let moved = etcdctl(&["member", "update", "5", "--peer-urls", &url(6)]).unwrap();
    assert!(moved.starts_with("Member                5 updated"), "{moved}");
    let removed = etcdctl(&["member", "remove", "5"]).unwrap();
    assert!(removed.starts_with("Member                5 removed"), "{removed}");
    let list = etcdctl(&["member", "list"]).unwrap();
    assert_eq!(list.lines().count(), 4, "{list}");
}
