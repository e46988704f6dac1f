//! Members come and go while clients use the cluster.
//!
//! Each test begins with servers 1 to 3, so every higher id names a newcomer. A newcomer is first a
//! *learner*, which receives the log, and is then promoted to a voter.
//!
//! `servers.run` starts a server, `servers.member` runs a `kv member` command that must succeed,
//! and `servers.member_error` one that must fail. `servers.member_entry` formats `ID=ADDRESS`.

use std::fs::File;
use std::net::{TcpListener, TcpStream};
use std::ops::Range;
use std::path::PathBuf;
use std::process::{Child, Command, Output};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use kvd::client::{Client, Error, base64, number};
use labrt::{Instant, Mutex, random_range};
use serde_json::json;

use crate::fixed_ports::{Servers, TIMEOUT};
use crate::writers::Writers;
use crate::{CLIENTS, check_history, clients, number_from_env};

/// The exit code of a failed `kv` command, and of a server that refuses its data directory.
const EXIT_REFUSED: i32 = 2;

/// The exit code of a server that was removed from its cluster.
const EXIT_REMOVED: i32 = 3;

/// Tests that move a server never start the one with this id, so its address is free for them.
const SPARE: usize = 5;

/// Writes a key by which a test can later tell that the cluster still has its data.
fn put_marker(servers: &Servers) {
    let put = json!({ "key": base64("a"), "value": base64("1") });
    Client::new(servers.running_addresses(), TIMEOUT).call("/v3/kv/put", &put).unwrap();
}

/// Waits until any running server answers, and checks that the marker is there.
#[track_caller]
fn assert_serves_marker(servers: &Servers, situation: &str) {
    let range = json!({ "key": base64("a") });
    let ask =
        || Client::new(servers.running_addresses(), TIMEOUT).call("/v3/kv/range", &range).ok();
    assert_eq!(number(&servers.wait_for(situation, ask)["count"]), 1, "{situation}");
}

/// A `kv member replace` command that runs in the background.
struct Replacement {
    process: Child,
    stderr_file: PathBuf,
}

impl Replacement {
    /// Begins to replace server 3 by `new`. The command adds that server, and then waits for it.
    fn start(servers: &Servers, new: usize) -> Replacement {
        let stderr_file = servers.folder.join(format!("replace-{new}.log"));
        let mut command = servers.member_command(&["replace", "3", &servers.member_entry(new)]);
        let process = command.stderr(File::create(&stderr_file).unwrap()).spawn().unwrap();
        Replacement { process, stderr_file }
    }

    /// What the command has reported so far.
    fn messages(&self) -> String {
        std::fs::read_to_string(&self.stderr_file).unwrap()
    }

    fn wait_for_exit_code(&mut self) -> Option<i32> {
        self.process.wait().unwrap().code()
    }

    /// Ends the command with SIGTERM.
    fn interrupt(mut self) {
        Command::new("kill").arg(self.process.id().to_string()).status().unwrap();
        self.process.wait().unwrap();
    }
}

// ---- The commands ----

/// Members are added, promoted, moved and removed. Then all servers start again with their old
/// options.
#[test]
fn members_are_changed_by_commands() {
    let mut servers = Servers::start();
    put_marker(&servers);

    add_and_promote_server_4(&servers);
    let removed = remove_leader(&servers);
    move_server_4(&mut servers);
    restart_with_old_options(&servers, removed);
}

fn add_and_promote_server_4(servers: &Servers) {
    let four = servers.member_entry(4);
    assert!(servers.member_error(&["promote", "4"]).contains("server 4 is not a member"));

    // Server 4 waits until it is added.
    servers.run(4);
    servers.wait_until("server 4 waits", || servers.log(4).contains("not a member yet"));
    let listed = servers.member(&["add", &four]);
    assert!(listed.contains(&format!("{four} (receives the log")), "{listed}");

    assert!(servers.member_error(&["add", &four]).contains("server 4 is a member already"));
    let taken = format!("5={}", servers.addresses[1]);
    assert!(servers.member_error(&["add", &taken]).contains("is the address of server 1"));

    servers.member(&["promote", "4"]);
    assert_eq!(servers.member_ids(), ["1", "2", "3", "4"]);
}

/// Removes the leader, which hands its leadership over first, and cannot come back. Returns its id.
fn remove_leader(servers: &Servers) -> usize {
    let leader = servers.wait_for_leader();
    servers.member(&["remove", &leader.to_string()]);
    assert_eq!(servers.exit_code(leader), Some(EXIT_REMOVED));
    let reason = format!("server {leader} was removed from this cluster");
    assert!(servers.log(leader).contains(&reason), "{}", servers.log(leader));

    servers.run(leader);
    assert_eq!(servers.exit_code(leader), Some(EXIT_REMOVED), "systemd must not restart it");
    let back = servers.member_entry(leader);
    assert!(servers.member_error(&["add", &back]).contains("ids are never reused"));
    leader
}

/// Gives server 4 the spare address, from its next start on.
fn move_server_4(servers: &mut Servers) {
    servers.kill(4);
    let moved = format!("4={}", servers.addresses[SPARE]);
    assert!(servers.member(&["move", &moved]).contains(&moved));
    servers.rig.addresses.swap(4, SPARE);
    servers.run(4);

    assert!(servers.has(4, "a"), "server 4 answers at its new address");
    let address = format!("4={}", servers.addresses[4]);
    servers.wait_until("server 4 logs its new address", || servers.log(4).contains(&address));
}

/// The old options do not list server 4, and still list the removed server.
fn restart_with_old_options(servers: &Servers, removed: usize) {
    let others: Vec<usize> = (1..=3).filter(|id| *id != removed).collect();
    let members = [others[0], others[1], 4];
    for id in members {
        servers.kill(id);
    }
    for id in members {
        servers.run(id);
    }
    servers.wait_for_leader();

    // Stop each of the three in turn, to check that the other two are both voters.
    for down in members {
        servers.kill(down);
        assert_serves_marker(servers, &format!("two servers answer without server {down}"));
        servers.run(down);
        servers.wait_for_leader();
    }
}

/// An operator confuses the old and the new server, or wants to replace only a disk. The command
/// must not remove a server without adding another one.
#[test]
fn mistaken_replacements_change_nothing() {
    let servers = Servers::start();

    // The new server is already a member.
    for new in [2, 3] {
        let text = servers.member_error(&["replace", "3", &servers.member_entry(new)]);
        assert!(text.contains("a new server needs a new id"), "{text}");
    }
    assert_eq!(servers.member_ids(), ["1", "2", "3"]);

    // The old server has already been replaced.
    servers.run(4);
    servers.member(&["replace", "3", &servers.member_entry(4)]);
    let text = servers.member_error(&["replace", "3", &servers.member_entry(5)]);
    assert!(text.contains("server 3 is not a member"), "{text}");
    assert_eq!(servers.member_ids(), ["1", "2", "4"]);

    // The last voter cannot be removed.
    servers.member(&["remove", "4"]);
    servers.member(&["remove", "2"]);
    let text = servers.member_error(&["remove", "1"]);
    assert!(text.contains("server 1 is the only voter"), "{text}");
}

/// Two operators replace the same server. The second new server must not go unnoticed.
#[test]
fn a_server_is_replaced_by_two_concurrent_commands() {
    let servers = Servers::start();
    let is_listed = |id: usize| servers.member_ids().contains(&id.to_string());

    // Neither new server has started, so both commands wait.
    let mut first = Replacement::start(&servers, 4);
    servers.wait_until("server 4 is added", || is_listed(4));
    let mut second = Replacement::start(&servers, 5);
    servers.wait_until("server 5 is added", || is_listed(5));

    servers.run(4);
    assert_eq!(first.wait_for_exit_code(), Some(0));

    // The removed server takes a moment to exit. Server 5 must not ask it for the members.
    servers.kill(3);
    servers.run(5);
    assert_eq!(second.wait_for_exit_code(), Some(EXIT_REFUSED));
    let text = second.messages();
    assert!(text.contains("server 5 is still a learner: promote or"), "{text}");
}

/// A server of an older build would not understand the entry with the members.
#[test]
fn a_membership_change_reports_an_older_build() {
    let servers = Servers::start();
    // Before the first write, an older build would have to lead.
    put_marker(&servers);

    // Replace a follower by a stand-in that knows none of Raft's RPCs, and thus none for members.
    let old = servers.wait_for_follower();
    servers.kill(old);
    let members = (1..=3).map(|id| (id as u32, servers.addresses[id].to_string())).collect();
    let endpoint = wire::Endpoint::start(wire::Options::new("kvd", old as u32, members)).unwrap();
    endpoint.serve(labrpc::Server::new().add(labrpc::Service::new("Raft")));
    endpoint.listen(TcpListener::bind(servers.addresses[old]).unwrap()).unwrap();

    let refused = servers.wait_for("a refusal that names the build", || {
        let text = servers.member_error(&["add", &servers.member_entry(4)]);
        text.contains("older build").then_some(text)
    });
    assert!(refused.contains(&format!("server {old} runs an older build")), "{refused}");
}

// ---- Restarts and restores after a change ----

/// An operator moves a server's data directory to another disk, but copies only its log.
#[test]
fn a_directory_without_its_identity_is_refused_after_changes() {
    let servers = Servers::start();
    servers.run(4);
    servers.member(&["replace", "1", &servers.member_entry(4)]);
    servers.wait_for_log(2, &servers.member_entry(4));

    servers.kill(2);
    let folder = servers.folder.join("2");
    std::fs::remove_file(folder.join("identity.json")).unwrap();

    let members = [2, 3, 4].map(|id| servers.member_entry(id)).join(",");
    let output = Command::new("timeout")
        .args(["10", env!("CARGO_BIN_EXE_kvd"), "--id", "2", "--cluster", &members, "--data"])
        .arg(folder)
        .output()
        .unwrap();
    let text = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(EXIT_REFUSED), "{text}");
    assert!(text.contains("has lost its file identity.json"), "{text}");
}

/// A server is down while its address changes. Then all servers restart, and this one starts first,
/// so no other server can tell it its address.
#[test]
fn a_server_learns_its_new_address_from_the_log() {
    let servers = Servers::start();
    servers.kill(3);
    servers.member(&["move", &format!("3={}", servers.addresses[SPARE])]);

    for id in 1..=2 {
        servers.kill(id);
    }
    servers.run(3);
    let connect = |id: usize| TcpStream::connect(servers.addresses[id]).ok();
    servers.wait_for("server 3 listens at its old address", || connect(3));
    for id in 1..=2 {
        servers.run(id);
    }
    servers.wait_for("server 3 listens at its new address", || connect(SPARE));
}

/// All machines move to another network, after the members have changed.
#[test]
fn all_servers_move_at_once() {
    let mut servers = Servers::start();
    put_marker(&servers);
    servers.member(&["add", &servers.member_entry(4)]);
    servers.member(&["remove", "4"]);
    let has_saved = |id: usize| {
        let log = servers.log(id);
        log.rsplit_once("the members are").is_some_and(|(_, last)| !last.contains(",4="))
    };
    servers.wait_until("all servers have saved the removal", || (1..=3).all(has_saved));

    for id in 1..=3 {
        servers.kill(id);
    }
    servers.rig.addresses.rotate_right(5); // each id gets an address that was unused
    let members: Vec<String> = (1..=3).map(|id| servers.member_entry(id)).collect();
    for id in 1..=3 {
        servers.run_offline(id, &["members"], &members);
    }
    for id in 1..=3 {
        servers.run(id);
    }
    assert_serves_marker(&servers, "the cluster serves");

    // The log has the new addresses, too.
    servers.wait_until("the members are listed at their new addresses", || {
        servers.member(&["list"]).trim() == members.join("\n")
    });
}

/// Most servers are permanently lost, after the members have changed. A new cluster starts from the
/// data directory of the remaining server, and its members can change, too.
#[test]
fn a_new_cluster_starts_from_a_remaining_directory() {
    let servers = Servers::start();
    servers.run(4);
    servers.member(&["replace", "3", &servers.member_entry(4)]);
    servers.kill(4);
    put_marker(&servers);

    servers.kill(2);
    servers.wait_for_log(1, "restore the data directory of a surviving one");

    // Follow that advice, with two new machines.
    servers.kill(1);
    let backup = servers.folder.join("backup");
    std::fs::rename(servers.folder.join("1"), &backup).unwrap();
    let new = [1, 5, 6];
    let members = new.map(|id| servers.member_entry(id));
    for &id in &new {
        servers.run_offline(id, &["restore", backup.to_str().unwrap()], &members);
    }
    for &id in &new {
        servers.run(id);
    }
    assert_serves_marker(&servers, "the new cluster serves");
    assert_eq!(servers.member(&["list"]).trim(), members.join("\n"));

    servers.run(7);
    servers.member(&["replace", "5", &servers.member_entry(7)]);
    assert_eq!(servers.member_ids(), ["1", "6", "7"]);
}

// ---- Changes under load ----

/// What became of one client's writes.
#[derive(Debug, Default)]
struct WriteCounts {
    written: u32,
    /// Counted only from the start of the removal.
    unknown: u64,
}

/// Starts clients that each write their own key through server `id`, and never turn to another.
fn start_writers_on(
    servers: &Servers,
    id: usize,
    removal_has_begun: Arc<AtomicBool>,
) -> Writers<WriteCounts> {
    const WRITERS: u32 = 8;

    let address = servers.addresses[id];
    Writers::start(WRITERS, move |writer, stop| {
        let mut client = Client::new(vec![address.to_string()], TIMEOUT);
        let put = json!({ "key": base64(writer.to_string()), "value": base64("1") });
        let mut counts = WriteCounts::default();
        while !stop.is_set() {
            match client.call_here("/v3/kv/put", &put) {
                Ok(_) => counts.written += 1,
                Err(problem) if problem.to_string().contains("may or may not") => {
                    if removal_has_begun.load(Ordering::Relaxed) {
                        counts.unknown += 1;
                    }
                }
                Err(_) => labrt::sleep(Duration::from_millis(1)),
            }
        }
        counts
    })
}

/// Clients are using a server while it is removed. Once the others refuse that server, its clients
/// are told that their requests had no effect, so they can retry elsewhere. An outcome may be
/// unknown only for requests that are in progress during the removal or an election.
#[test]
fn a_removed_server_tells_its_clients_to_retry_elsewhere() {
    let servers = Servers::start();
    let old = servers.wait_for_follower();
    let first_term = servers.term();
    servers.run(4);
    let removal_has_begun = Arc::new(AtomicBool::new(false));
    let writers = start_writers_on(&servers, old, Arc::clone(&removal_has_begun));

    servers.member(&["add", &servers.member_entry(4)]);
    servers.member(&["promote", "4"]);
    removal_has_begun.store(true, Ordering::Relaxed);
    servers.member(&["remove", &old.to_string()]);
    assert_eq!(servers.exit_code(old), Some(EXIT_REMOVED));
    let counts = writers.finish();

    // Each client may lose one outcome to the removal, and one to each election.
    let max_unknown = 1 + servers.term() - first_term;
    let is_right = |counts: &WriteCounts| counts.written > 0 && counts.unknown <= max_unknown;
    assert!(counts.iter().all(is_right), "written and unknown: {counts:?}, at most {max_unknown}");
}

/// Measures the longest time between two acknowledged writes.
struct GapMeter {
    last_write: Instant,
    longest: Duration,
}

impl GapMeter {
    fn start() -> GapMeter {
        GapMeter { last_write: labrt::now(), longest: Duration::ZERO }
    }

    fn record_write(&mut self) {
        self.longest = self.longest.max(self.last_write.elapsed());
        self.last_write = labrt::now();
    }
}

/// Starts clients that each write their own key through any server, and count their writes.
/// Returns once every one of them has written.
fn start_measured_writers(servers: &Servers, gaps: Arc<Mutex<GapMeter>>) -> Writers<u64> {
    const WRITERS: u32 = 64;

    let addresses = servers.running_addresses();
    let writers = Writers::start(WRITERS, move |writer, stop| {
        let mut client = Client::new(addresses.clone(), Duration::from_secs(5));
        let key = base64(format!("writer {writer}"));
        let mut count = 0_u64;
        while !stop.is_set() {
            let put = json!({ "key": key, "value": base64(count.to_string()) });
            match client.call("/v3/kv/put", &put) {
                Ok(_) => {
                    count += 1;
                    gaps.lock().record_write();
                }
                Err(problem) => println!("writer {writer}: {problem}"),
            }
        }
        count
    });

    let mut reader = Client::new(servers.running_addresses(), TIMEOUT);
    // `!` follows the space in ASCII, so this range has the keys of all writers.
    let keys = json!({ "key": base64("writer "), "range_end": base64("writer!") });
    servers.wait_until("every writer has written", || {
        let found = reader.call("/v3/kv/range", &keys);
        found.is_ok_and(|found| number(&found["count"]) == u64::from(WRITERS))
    });
    writers
}

/// Replaces server 3 by server 4. The first command is killed while it waits for the new server.
fn replace_with_interruption(servers: &Servers) {
    let replacement = Replacement::start(servers, 4);
    servers.wait_until("the command waits for server 4", || {
        replacement.messages().contains("start it with --id 4 --join")
    });
    replacement.interrupt();

    servers.run(4);
    servers.member(&["replace", "3", &servers.member_entry(4)]);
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
    servers.wait_for_leader();

    // Start the load, and measure gaps only once all clients are connected.
    let gaps = Arc::new(Mutex::new(GapMeter::start()));
    let writers = start_measured_writers(&servers, Arc::clone(&gaps));
    *gaps.lock() = GapMeter::start();

    let first_term = servers.term();
    replace_with_interruption(&servers);
    labrt::sleep(Duration::from_millis(500)); // a stall just after the change must count, too

    let writes: u64 = writers.finish().into_iter().sum();
    let longest = gaps.lock().longest;
    let elections = servers.term() - first_term;
    println!(
        "{writes} writes, {elections} elections; the longest time without a write: {longest:?}"
    );
    assert!(longest < Duration::from_secs(1), "{longest:?} without a write");
    assert_eq!(servers.member_ids(), ["1", "2", "4"]);

    // If it is repeated once more, the command has nothing to do. The cluster now tolerates the
    // failure of another server.
    servers.member(&["replace", "3", &servers.member_entry(4)]);
    servers.kill(servers.wait_for_leader());
    servers.wait_for_leader();
}

/// Runs a `kv member` command while the leader is killed and restarted at random moments. If the
/// command fails, its outcome is unknown, so it is repeated.
fn change_while_leader_crashes(servers: &Servers, step: [&str; 2], run: u64) {
    const CRASH_DELAY_MS: Range<u64> = 0..150;
    const DOWNTIME_MS: Range<u64> = 0..800;

    let leader = servers.wait_for_leader();
    let mut command = servers.member_command(&step);
    let change = labrt::spawn(move || command.output().unwrap());
    labrt::sleep(Duration::from_millis(random_range(CRASH_DELAY_MS)));
    servers.kill(leader);
    labrt::sleep(Duration::from_millis(random_range(DOWNTIME_MS)));
    servers.run(leader);

    let Output { status, stderr, .. } = change.join().unwrap();
    if !status.success() && !servers.member_ids().is_empty() {
        let text = String::from_utf8_lossy(&stderr).into_owned();
        let again = servers.member_command(&step).output().unwrap();
        let reason = String::from_utf8_lossy(&again.stderr).into_owned();
        // These refusals show that the first command has taken effect after all.
        let signs_of_success = ["a voter already", "a member already", "is not a member"];
        let is_done = signs_of_success.iter().any(|sign| reason.contains(sign));
        assert!(again.status.success() || is_done, "run {run}, {step:?}: {text}, {reason}");
    }
}

/// Adds servers 4 and 5, and then removes one of the first three and one of the newcomers.
fn grow_and_shrink_during_crashes(servers: &Servers, run: u64) {
    let removed: [usize; 2] = [random_range(1..=3), random_range(4..=5)];
    for id in [4, 5] {
        change_while_leader_crashes(servers, ["add", &servers.member_entry(id)], run);
        servers.run(id);
        change_while_leader_crashes(servers, ["promote", &id.to_string()], run);
    }
    for id in removed {
        change_while_leader_crashes(servers, ["remove", &id.to_string()], run);
    }

    for id in removed {
        assert_eq!(servers.exit_code(id), Some(EXIT_REMOVED), "run {run}: {}", servers.log(id));
    }
    assert_eq!(servers.member_ids().len(), 3, "run {run}");
}

/// Three servers become five, and three again. The leader is killed during each step.
/// `CLUSTER_RUNS=100` sets the number of runs.
#[test]
fn acknowledged_writes_survive_changes_of_members() {
    let runs = number_from_env("CLUSTER_RUNS").unwrap_or(5);
    let mut operations = 0;
    let mut unknown = 0;
    for run in 1..=runs {
        let servers = Servers::start();
        let addresses: Vec<_> =
            (1..=5).map(|id| Arc::new(Mutex::new(servers.addresses[id]))).collect();
        let load = clients::start(&addresses, CLIENTS);
        grow_and_shrink_during_crashes(&servers, run);
        servers.wait_for_leader();

        let has_enough_answers = load.wait_for_answers();
        let history = load.finish();
        operations += history.len();
        unknown += history.iter().filter(|op| op.output().is_none()).count();
        if let Err(problem) = check_history(&history) {
            panic!("run {run}: {problem}");
        }
        assert!(has_enough_answers, "run {run}: too few operations were answered");
    }
    println!("{runs} runs, {operations} operations, {unknown} with an unknown outcome");
}

// ---- etcd's interface ----

/// `etcdctl member …`, and the errors by which other clients of etcd recognise a problem.
#[test]
fn etcd_changes_members() {
    let servers = Servers::start();
    let mut client = Client::new(servers.running_addresses(), TIMEOUT);
    let mut call = |verb: &str, body| client.call(&format!("/v3/cluster/member/{verb}"), &body);
    let url = |id: usize| format!("http://{}", servers.addresses[id]);

    let added = call("add", json!({ "peerURLs": [url(4)] })).unwrap();
    let expected = json!({
        "ID": "4", "name": "4", "peerURLs": [url(4)], "clientURLs": [url(4)], "isLearner": true
    });
    assert_eq!((&added["member"], &added["members"][3]), (&expected, &expected));

    for (verb, body, error) in [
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
        match call(verb, body) {
            Err(Error::Rejected(text)) => assert_eq!(text, format!("etcdserver: {error}")),
            other => panic!("{verb}: {other:?}"),
        }
    }

    servers.run(4);
    change_members_with_etcdctl(&servers);
}

/// Promotes the learner 4, and adds, moves and removes a server 5.
fn change_members_with_etcdctl(servers: &Servers) {
    let url = |id: usize| format!("http://{}", servers.addresses[id]);
    let etcdctl = |words: &[&str]| {
        let output = Command::new("etcdctl")
            .args(["--endpoints", &servers.running_addresses().join(",")])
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
