//! The commands of a service, run through [`App::run`] on simulated machines.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{Read as _, Write as _};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use daemon::{App, Client, Exit, Process};
use labrt::channel::{self, Receiver};
use labrt::files::{Folder as _, SimFolder};
use labrt::net::{SimNet, Stream};
use labrt::sim::Stalls;
use labrt::{Node, sim};
use rsm::exactly_once::{self, CallError, Clerk, Service};
use rsm::queries::Queries;
use rsm::timed::{LogTime, Timed};
use rsm::{Snapshot as _, StateMachine};
use serde::{Deserialize, Serialize};

mod initial_state;
mod settings;

/// A sum. Its state has a `LogTime` whether it is timed or not.
#[derive(Default, Serialize, Deserialize)]
struct Sum<const IS_TIMED: bool>(u64, LogTime);

impl<const IS_TIMED: bool> StateMachine for Sum<IS_TIMED> {
    /// The amount to add, and padding that makes the log grow.
    type Request = (u64, String);
    type Reply = u64;

    fn do_op(&mut self, (more, _): (u64, String)) -> u64 {
        self.0 += more;
        self.0
    }
}

impl<const IS_TIMED: bool> Service for Sum<IS_TIMED> {
    const NAME: &'static str = "Sum";
}

impl Queries for Sum<true> {
    type Query = ();
    type Answer = ();

    fn query(&self, (): &()) -> Option<()> {
        None
    }
}

impl Timed for Sum<true> {
    fn advance(&mut self, now: LogTime) {
        self.1 = now;
    }

    fn next_deadline(&self) -> Option<LogTime> {
        None
    }
}

type Program = fn(&str, &Process) -> Exit;

fn words(line: &str) -> impl Iterator<Item = std::ffi::OsString> {
    ["sum"].into_iter().chain(line.split_whitespace()).map(Into::into)
}

/// Both programs add 1000 to the sum in a restore.
const PLAIN: Program = |line, process| {
    App::plain(Sum::<false>::default()).after_restore(|it| it.0 += 1000).run(words(line), process)
};
const TIMED: Program = |line, process| {
    App::timed(Sum::<true>::default()).after_restore(|it| it.0 += 1000).run(words(line), process)
};
const TIMED_AS_PLAIN: Program =
    |line, process| App::plain(Sum::<true>::default()).run(words(line), process);

fn ip(id: u8) -> IpAddr {
    [10, 0, 0, id].into()
}

fn list(ids: &[u8]) -> String {
    ids.iter().map(|id| format!("{id}={}:7001", ip(*id))).collect::<Vec<_>>().join(",")
}

struct Server {
    node: Node,
    process: Process,
    exit: Receiver<Exit>,
}

struct Cluster {
    net: SimNet,
    program: Program,
    directories: BTreeMap<u8, SimFolder>,
    /// Mounted at `/backup` on every machine.
    backup: SimFolder,
    servers: BTreeMap<u8, Server>,
}

fn simulate(program: Program, test: fn(&mut Cluster)) {
    for seed in 1..=3 {
        let run = sim::run(sim::Config::new(seed), move || {
            let (net, backup) = (SimNet::new(), SimFolder::new());
            net.attach(&Node::current(), ip(200));
            let (directories, servers) = Default::default();
            test(&mut Cluster { net, program, directories, backup, servers });
        });
        run.result.unwrap_or_else(|failure| panic!("seed {seed}: {failure}"));
    }
}

impl Cluster {
    /// Starts a command with the options of server `id`, on its machine.
    fn launch(&mut self, id: u8, command: &str, options: &str) {
        let (node, process) = (Node::new(format!("server-{id}").as_str()), Process::default());
        self.net.attach(&node, ip(id));
        self.directories.entry(id).or_default().mount(&node, "/data");
        self.backup.mount(&node, "/backup");
        let line = format!("{command} --id {id} --data /data --insecure {options}");
        let ((done, exit), program, own) = (channel::bounded(1), self.program, process.clone());
        node.spawn_detached("main", move || _ = done.try_send(program(&line, &own)));
        self.servers.insert(id, Server { node, process, exit });
    }

    fn serve(&mut self, id: u8, options: &str) {
        self.launch(id, "serve", &format!("--metrics {}:9479 {options}", ip(id)));
    }

    fn start(&mut self, ids: &[u8], options: &str) {
        ids.iter().for_each(|id| self.serve(*id, &format!("--cluster {} {options}", list(ids))));
        ids.iter().for_each(|id| wait_for_page(*id, "/readyz", "200 OK"));
    }

    /// Waits until the command on machine `id` exits.
    fn exit(&mut self, id: u8) -> Exit {
        let exit = self.servers[&id]
            .exit
            .recv_timeout(Duration::from_secs(60))
            .expect("the command must exit");
        self.kill(id);
        exit
    }

    fn kill(&mut self, id: u8) {
        let Server { node, .. } = self.servers.remove(&id).unwrap();
        self.net.close(&node);
        node.crash().unwrap();
        self.directories.insert(id, self.directories[&id].after_kill());
    }

    fn stop(&mut self, id: u8) {
        assert!(self.servers[&id].process.stop());
        assert_eq!(self.exit(id).code, 0);
    }

    fn try_run(&self, command: &str, ids: &[u8], rest: &str) -> Exit {
        (self.program)(&format!("{command} --cluster {} {rest}", list(ids)), &Process::default())
    }

    /// Runs a client's command, which must succeed. Returns its output.
    fn run(&self, command: &str, ids: &[u8], rest: &str) -> String {
        let Exit { code, text, .. } = self.try_run(command, ids, rest);
        assert_eq!(code, 0, "{command} {rest}: {text}");
        text
    }

    fn add(&self, ids: &[u8], amount: u64) -> u64 {
        let request = format!("[{amount},{:?}]", "x".repeat(2000));
        self.run("call", ids, &request).trim().parse().unwrap()
    }

    fn replace(&mut self, old: u8, new: u8, others: &[u8]) {
        self.serve(new, &format!("--join {}", list(others)));
        self.run("member", others, &format!("replace {old} {}", list(&[new])));
        assert_eq!(self.exit(old).code, 3);
        wait_for_page(new, "/readyz", "200 OK");
    }

    fn leader(&self) -> u8 {
        let leads = |id: &u8| get(*id, "/metrics").contains("\nsum_is_leader 1\n");
        wait("a leader", || self.servers.keys().copied().find(leads))
    }

    fn restore(&mut self, id: u8, ids: &[u8]) -> Exit {
        self.directories.remove(&id);
        self.launch(id, "restore /backup", &format!("--cluster {}", list(ids)));
        self.exit(id)
    }
}

fn get(id: u8, path: &str) -> String {
    let (address, mut page) = (SocketAddr::new(ip(id), 9479), String::new());
    if let Ok(mut stream) = Stream::connect_timeout(&address, Duration::from_secs(1)) {
        write!(stream, "GET {path} HTTP/1.1\r\n\r\n").unwrap();
        stream.read_to_string(&mut page).unwrap();
    }
    page
}

fn wait<T>(what: &str, mut find: impl FnMut() -> Option<T>) -> T {
    for _ in 0..300 {
        match find() {
            Some(found) => return found,
            None => labrt::sleep(Duration::from_millis(100)),
        }
    }
    panic!("timed out waiting for {what}");
}

fn wait_for_page(id: u8, path: &str, text: &str) {
    wait(&format!("{text:?} in {path} of server {id}"), || get(id, path).find(text));
}

fn soon() -> labrt::Instant {
    labrt::now() + Duration::from_secs(10)
}

#[test]
fn a_new_server_is_alive_while_it_joins_and_ready_once_it_votes() {
    simulate(TIMED, |cluster| {
        cluster.start(&[1, 2, 3], "");
        cluster.add(&[1, 2, 3], 1);
        cluster.serve(4, &format!("--join {}", list(&[1, 2])));
        wait_for_page(4, "/livez", "200 OK");
        assert!(get(4, "/readyz").starts_with("HTTP/1.1 503"));
        cluster.run("member", &[1, 2], &format!("add {}", list(&[4])));
        wait_for_page(4, "/readyz", "has no vote");
        assert!(get(4, "/metrics").contains("\nsum_is_learner 1\n"));
        cluster.run("member", &[1, 2], "promote 4");
        wait_for_page(4, "/readyz", "200 OK");
    });
}

/// The servers in `stalled` accept the offer of the server before them to bootstrap a cluster, and
/// then stall. That server forgets the offer, and bootstraps a cluster with the remaining ones.
/// `meanwhile` runs before they all meet again.
fn bootstrap_twice(cluster: &mut Cluster, all: &[u8], stalled: &[u8], meanwhile: fn(&mut Cluster)) {
    let (options, author) = (format!("--cluster {}", list(all)), stalled[0] - 1);
    let has_cluster = |cluster: &Cluster, id: &u8| {
        let file = cluster.directories[id].read("identity.json").unwrap_or_default();
        String::from_utf8_lossy(&file).contains("founders")
    };
    [author].iter().chain(stalled).for_each(|id| cluster.serve(*id, &options));
    while !stalled.iter().all(|id| has_cluster(cluster, id)) {
        labrt::sleep(Duration::from_millis(1));
    }
    cluster.kill(author);
    cluster.directories.remove(&author);
    for one in stalled {
        (1..=author).for_each(|other| cluster.net.cut(ip(*one), ip(other)));
    }
    (1..=author).for_each(|id| cluster.serve(id, &options));
    assert_eq!(cluster.add(&all[..author.into()], 1), 1);
    // A group's first leader names no entry in its heartbeats to a server that has never answered.
    (1..=author).for_each(|id| cluster.kill(id));
    (1..=author).for_each(|id| cluster.serve(id, &options));
    assert_eq!(cluster.add(&all[..author.into()], 0), 1);
    let recoveries =
        || labrt::mark::counts()["raft: server with an empty disk finds a group with a history"];
    let before = recoveries();
    meanwhile(cluster);
    cluster.net.heal_all();
    all.iter().for_each(|id| wait_for_page(*id, "/readyz", "200 OK"));
    // They are not new to this cluster for certain, so they may not vote before they have its log.
    assert_eq!(recoveries() - before, stalled.len() as u64);
    // The majority now depends on the servers that were left out.
    (1..=stalled.len() as u8).for_each(|id| cluster.kill(id));
    assert_eq!(cluster.add(all, 1), 2);
}

#[test]
fn servers_whose_bootstrap_has_failed_join_the_others_without_a_restart() {
    simulate(PLAIN, |cluster| bootstrap_twice(cluster, &[1, 2, 3], &[3], |_| ()));
    simulate(PLAIN, |cluster| bootstrap_twice(cluster, &[1, 2, 3, 4, 5], &[4, 5], |_| ()));
}

/// Server 5 learns of the failure before its service has started.
#[test]
fn a_server_that_is_still_starting_also_joins_the_others_without_a_restart() {
    const FIVE: &[u8] = &[1, 2, 3, 4, 5];
    fn restart_slowly(cluster: &mut Cluster) {
        cluster.kill(5);
        cluster.program = |line, process| {
            let pause = |_: &_| (labrt::sleep(Duration::from_secs(6)), Vec::new()).1;
            App::plain(Sum::<false>::default()).extend(pause).run(words(line), process)
        };
        cluster.serve(5, &format!("--cluster {}", list(FIVE)));
        labrt::sleep(Duration::from_secs(1));
    }
    simulate(PLAIN, |cluster| bootstrap_twice(cluster, FIVE, &[4, 5], restart_slowly));
}

/// The images were made while servers 1 and 2 were waiting for server 3.
#[test]
fn machines_that_are_reset_to_before_the_bootstrap_serve_no_empty_store() {
    simulate(PLAIN, |cluster| {
        let options = format!("--cluster {} --wait-for-all", list(&[1, 2, 3]));
        (1..=2).for_each(|id| cluster.serve(id, &options));
        labrt::sleep(Duration::from_secs(1));
        let images = [1, 2].map(|id| cluster.directories[&id].after_power_cut());
        cluster.serve(3, &options);
        cluster.add(&[1, 2, 3], 7);
        wait_for_page(3, "/readyz", "200 OK");
        (1..=3).for_each(|id| cluster.kill(id));
        let second = cluster.directories[&2].clone();
        cluster.directories.extend((1..).zip(images));
        (1..=2).for_each(|id| cluster.serve(id, &options));
        labrt::sleep(Duration::from_secs(2));
        cluster.serve(3, &options);
        let Exit { code, text, .. } = cluster.try_run("call", &[1, 2], r#"[0,""]"#);
        assert_eq!(code, 1, "the sum is {text}");
        // One image alone does no more harm than an empty disk.
        cluster.kill(2);
        cluster.directories.insert(2, second);
        cluster.serve(2, &options);
        wait_for_page(1, "/readyz", "200 OK");
        assert_eq!(cluster.add(&[1], 0), 7);
    });
}

#[test]
fn followers_that_cannot_reach_each_other_are_not_ready() {
    simulate(PLAIN, |cluster| {
        cluster.start(&[1, 2, 3], "");
        let leader = cluster.leader();
        let (one, other) = (leader % 3 + 1, (leader + 1) % 3 + 1);
        cluster.net.cut(ip(one), ip(other));
        [one, other]
            .into_iter()
            .for_each(|id| wait_for_page(id, "/readyz", "cannot reach a voter"));
        assert!(get(leader, "/readyz").contains("200 OK"));
        // If a follower is down instead, the other one must keep its clients.
        cluster.kill(other);
        assert!(get(one, "/readyz").contains("200 OK"));
    });
}

/// No client writes after the deletion, and every server has lost the same entries.
#[test]
fn deleted_files_are_replaced_by_a_snapshot() {
    simulate(PLAIN, |cluster| {
        let options = "--log-bytes 262144";
        cluster.start(&[1, 2, 3], options);
        cluster.add(&[1, 2, 3], 1);
        cluster.run("snapshot", &[1], "");
        (0..30).for_each(|_| _ = cluster.add(&[1, 2, 3], 1));
        labrt::sleep(Duration::from_secs(2));
        let deleted = ["log-0000000000000001", "snapshot-0000000000000002", "identity.json"];
        for (id, directory) in &cluster.directories {
            deleted[..usize::from(*id)].iter().for_each(|name| directory.remove(name).unwrap());
        }
        assert!(get(1, "/readyz").contains("files were deleted"));
        labrt::sleep(Duration::from_secs(2));
        (1..=3).for_each(|id| assert!(get(id, "/readyz").contains("200 OK"), "server {id}"));
        (1..=3).for_each(|id| cluster.kill(id));
        assert!(cluster.directories[&3].read("identity.json").is_some());
        cluster.start(&[1, 2, 3], options);
        assert_eq!(cluster.add(&[1, 2, 3], 0), 31);
    });
}

/// The damage hits an old log file of server 1, the current one of 2, and the snapshot of 3.
#[test]
fn damaged_files_are_replaced_by_a_snapshot() {
    simulate(PLAIN, |cluster| {
        let options = "--log-bytes 262144";
        cluster.start(&[1, 2, 3], options);
        cluster.add(&[1, 2, 3], 1);
        cluster.run("snapshot", &[1], "");
        (0..30).for_each(|_| _ = cluster.add(&[1, 2, 3], 1));
        labrt::sleep(Duration::from_secs(2));
        let file = |id, name| cluster.directories[&id].open(name).unwrap();
        file(1, "log-0000000000000001").truncate(0).unwrap();
        file(2, "log-0000000000000002").write_at(40, b"damage").unwrap();
        file(3, "snapshot-0000000000000002").write_at(40, b"damage").unwrap();
        labrt::sleep(Duration::from_secs(10));
        (1..=3).for_each(|id| assert!(get(id, "/readyz").contains("200 OK"), "server {id}"));
        (1..=3).for_each(|id| cluster.kill(id));
        cluster.start(&[1, 2, 3], options);
        (1..=3).for_each(|id| wait_for_page(id, "/readyz", "200 OK"));
        assert_eq!(cluster.add(&[1, 2, 3], 0), 31);
    });
}

/// Does `harm` to the directories of all servers, which must repair them before a power cut.
fn survive(cluster: &mut Cluster, harm: fn(&SimFolder), writes: u64) {
    let options = "--log-bytes 262144";
    cluster.start(&[1, 2, 3], options);
    (0..40).for_each(|_| _ = cluster.add(&[1, 2, 3], 1));
    labrt::sleep(Duration::from_secs(2));
    cluster.directories.values().for_each(harm);
    (0..writes).for_each(|_| _ = cluster.add(&[1, 2, 3], 1));
    labrt::sleep(Duration::from_secs(10));
    (1..=3).for_each(|id| cluster.kill(id));
    cluster.directories.values_mut().for_each(|it| *it = it.after_power_cut());
    cluster.start(&[1, 2, 3], options);
    assert_eq!(cluster.add(&[1, 2, 3], 0), 40 + writes);
}

#[test]
fn a_newest_log_file_that_was_moved_is_replaced_by_a_snapshot() {
    fn move_newest(directory: &SimFolder) {
        directory.rename("log-0000000000000002", "trash").unwrap();
    }
    simulate(PLAIN, |cluster| survive(cluster, move_newest, 0));
    simulate(PLAIN, |cluster| survive(cluster, move_newest, 3));
}

#[test]
fn damage_beneath_the_page_cache_is_repaired() {
    simulate(PLAIN, |cluster| {
        survive(cluster, |it| assert!(it.damage_device("log-0000000000000001", 40)), 0);
    });
}

/// Backup tools and virus scanners read a file again whenever it was opened for writing.
#[test]
fn an_idle_server_opens_no_file_for_writing() {
    simulate(PLAIN, |cluster| {
        cluster.start(&[1], "");
        cluster.add(&[1], 1);
        cluster.run("snapshot", &[1], "");
        let before = cluster.directories[&1].opens_for_writing();
        labrt::sleep(Duration::from_secs(20));
        assert_eq!(cluster.directories[&1].opens_for_writing(), before);
    });
}

#[test]
fn a_damaged_backup_gets_advice_for_a_backup() {
    simulate(PLAIN, |cluster| {
        cluster.start(&[1], "");
        cluster.add(&[1], 1);
        cluster.stop(1);
        cluster.backup = cluster.directories[&1].after_kill();
        cluster.backup.open("log-0000000000000001").unwrap().write_at(40, b"damage").unwrap();
        let Exit { code, text, .. } = cluster.restore(1, &[1]);
        assert!(code != 0 && text.contains("Use another backup"), "{text}");
        assert!(!text.contains("aside"), "{text}");
    });
}

#[test]
fn two_copies_in_one_directory_restore_the_later_one_or_nothing() {
    fn write_and_copy(cluster: &mut Cluster, writes: usize) {
        cluster.start(&[1], "--log-bytes 10000");
        (0..writes).for_each(|_| _ = cluster.add(&[1], 1));
        cluster.stop(1);
        let data = &cluster.directories[&1];
        for name in data.list().unwrap() {
            cluster.backup.put(&name, data.read(&name).unwrap());
        }
    }
    simulate(PLAIN, |cluster| {
        // The first copy leaves an incomplete log-1 in front of the second one's log-2.
        write_and_copy(cluster, 5);
        write_and_copy(cluster, 30);
        assert!(cluster.directories[&1].read("log-0000000000000001").is_none());
        let Exit { code, text, .. } = cluster.restore(1, &[1]);
        assert_eq!(code, 0, "{text}");
        cluster.start(&[1], "");
        assert_eq!(cluster.add(&[1], 0), 1035);
        cluster.stop(1);
        // The restored server writes to log-1 again, so log-2 is now the outdated file.
        write_and_copy(cluster, 2);
        let Exit { code, text, .. } = cluster.restore(1, &[1]);
        assert!(code == 2 && text.contains("mixture"), "{code}: {text}");
    });
}

#[test]
fn stray_files_hinder_neither_a_join_nor_a_restore() {
    const STRAY: [&str; 5] = [".keep", "lock", "log-2024.txt", "log-archive", "snapshot-notes"];
    fn with_stray_files() -> SimFolder {
        let directory = SimFolder::new();
        STRAY.iter().for_each(|name| directory.put(name, b"mine".to_vec()));
        directory
    }
    simulate(PLAIN, |cluster| {
        cluster.start(&[1, 2, 3], "");
        cluster.add(&[1, 2, 3], 7);
        cluster.directories.insert(4, with_stray_files());
        cluster.replace(3, 4, &[1, 2]);
        [4, 1, 2].into_iter().for_each(|id| cluster.stop(id));
        cluster.backup = cluster.directories[&4].after_kill();
        cluster.directories.insert(5, with_stray_files());
        cluster.launch(5, "restore /backup", &format!("--cluster {}", list(&[5])));
        let Exit { code, text, .. } = cluster.exit(5);
        assert_eq!(code, 0, "{text}");
        cluster.start(&[5], "");
        assert_eq!(cluster.add(&[5], 0), 1007);
        assert!(STRAY.iter().all(|name| cluster.directories[&5].read(name).is_some()));
    });
}

/// A follower applies a committed entry without waiting for its own disk.
#[test]
fn a_ready_server_has_saved_every_acknowledged_write() {
    simulate(PLAIN, |cluster| {
        cluster.start(&[1, 2, 3], "");
        // Simulate a slow disk.
        sim::set_stalls(Some(Stalls::new("labrt/src/disk", 3, Duration::from_millis(400))));
        for (round, id) in (0..30).zip([1, 2, 3].into_iter().cycle()) {
            let text = format!("write-{round:02}");
            cluster.run("call", &[1, 2, 3], &format!("[1,{text:?}]"));
            wait_for_page(id, "/readyz", "200 OK");
            let left = cluster.directories[&id].after_power_cut();
            let files = left.list().unwrap().into_iter().filter_map(|name| left.read(&name));
            let bytes: Vec<u8> = files.flatten().collect();
            assert!(String::from_utf8_lossy(&bytes).contains(&text), "server {id} lacks {text}");
        }
    });
}

/// The client is a bare clerk, as in programs of earlier releases, and never learns an address.
#[test]
fn a_client_with_an_outdated_list_reaches_a_leader_that_it_does_not_know() {
    simulate(PLAIN, |cluster| {
        cluster.start(&[1, 2, 3], "");
        let members = list(&[1, 2, 3]).parse::<daemon::config::Members>().unwrap().0;
        let endpoint = wire::Endpoint::start(wire::Options::new("Sum", wire::CLIENT, members));
        let clerk = Clerk::<Sum<false>>::new(endpoint.as_ref().unwrap().ends()).unwrap();
        assert_eq!(clerk.call_until(soon(), (5, String::new())), Ok(5));
        cluster.replace(3, 4, &[1, 2]);
        wait("server 4 to lead", || {
            let leader = Some(cluster.leader()).filter(|leader| *leader != 4);
            let Some(leader) = leader else { return Some(()) };
            // Kill the leader, because a leadership transfer would always prefer the same server.
            cluster.kill(leader);
            cluster.leader();
            cluster.serve(leader, &format!("--cluster {}", list(&[1, 2, 3])));
            wait_for_page(leader, "/readyz", "200 OK");
            None
        });
        assert_eq!(clerk.call_until(soon(), (2, String::new())), Ok(7));
        assert_eq!(cluster.leader(), 4);
    });
}

#[test]
fn a_client_outlives_all_servers_that_it_was_given() {
    simulate(PLAIN, |cluster| {
        cluster.start(&[1, 2, 3], "");
        let client = Client::<Sum<false>>::connect_to("Sum", &list(&[1, 2, 3]), None).unwrap();
        for old in 1..=3 {
            cluster.replace(old, old + 3, &[old + 1, old + 2]);
            labrt::sleep(Duration::from_secs(5));
            assert_eq!(client.call_until(soon(), (1, String::new())), Ok(old.into()));
        }
    });
}

/// Server 4 was started with `--cluster` instead of `--join`.
#[test]
fn a_server_of_another_cluster_is_not_added() {
    simulate(PLAIN, |cluster| {
        cluster.start(&[1, 2, 3], "");
        cluster.start(&[4], "");
        for command in ["add", "replace 3"] {
            let Exit { code, text, .. } =
                cluster.try_run("member", &[1], &format!("{command} {}", list(&[4])));
            assert!(code == 1 && text.contains("belongs to another cluster"), "{command}: {text}");
        }
        assert_eq!(cluster.run("member", &[1], "list").lines().count(), 3);
    });
}

/// A mistyped address leads to a server that refuses the call, because it has another id.
#[test]
fn a_server_with_another_id_is_not_added() {
    simulate(PLAIN, |cluster| {
        cluster.start(&[1, 2, 3], "");
        cluster.start(&[9], "");
        for (command, at, reason) in [
            ("add 4", 9, "is not server 4 of this cluster"),
            ("move 3", 9, "is not server 3 of this cluster"),
            ("add 4", 2, "is the address of server 2"),
        ] {
            let exit = cluster.try_run("member", &[1], &format!("{command}={}:7001", ip(at)));
            assert!(exit.code == 1 && exit.text.contains(reason), "{command}: {}", exit.text);
        }
    });
}

/// One attempt of 500 ms used to cover a new connection and the question.
#[test]
fn commands_work_over_the_longest_and_slowest_links() {
    simulate(PLAIN, |cluster| {
        cluster.net.set_delay(Duration::from_millis(250)..Duration::from_millis(251));
        cluster.net.set_bandwidth(Some(1_000_000));
        cluster.start(&[1, 2, 3], "");
        assert_eq!(cluster.add(&[1, 2, 3], 1), 1);
        cluster.run("snapshot", &[1], "");
        cluster.replace(3, 4, &[1, 2]);
    });
}

/// Adds server 4 while it is down, and then starts it with the directory of a cluster of its own,
/// whose sum is 1000.
fn add_foreign_server(cluster: &mut Cluster, ids: &[u8]) {
    cluster.start(&[4], "");
    cluster.add(&[4], 1000);
    cluster.stop(4);
    cluster.start(ids, "");
    cluster.run("member", ids, &format!("add {}", list(&[4])));
    // Without contact, server 4 does not even notice the mistake.
    ids.iter().for_each(|id| cluster.net.cut(ip(*id), ip(4)));
    cluster.start(&[4], "");
}

#[test]
fn a_foreign_member_is_not_promoted_and_can_be_removed() {
    simulate(PLAIN, |cluster| {
        add_foreign_server(cluster, &[1]);
        assert!(cluster.try_run("member", &[1], "promote 4").text.contains("another cluster"));
        // `kv member` starts with the addresses of all members.
        assert_eq!(cluster.run("member", &[1, 4], "remove 4").trim(), list(&[1]));
    });
}

#[test]
fn clients_stay_with_the_cluster_that_they_have_reached_first() {
    simulate(PLAIN, |cluster| {
        add_foreign_server(cluster, &[1, 2, 3]);
        let connect = |ids| Client::<Sum<false>>::connect_to("Sum", &list(ids), None).unwrap();
        let add = |client: &Client<_>| client.call_until(soon(), (1, String::new()));
        let is_refused = |client: &Client<_>| {
            let text = client.explain(add(client).expect_err("it has strayed")).to_string();
            assert!(text.contains("belongs to another cluster"), "{text}");
        };
        let (learns, lists, idle) = (connect(&[1, 2, 3]), connect(&[1, 2, 3, 4]), connect(&[3, 2]));
        assert_eq!([add(&learns), add(&lists)], [Ok(1), Ok(2)]);
        [1, 2].into_iter().for_each(|id| cluster.kill(id));
        labrt::sleep(Duration::from_secs(3));
        cluster.kill(3);
        [&learns, &lists, &idle].into_iter().for_each(is_refused);
        // An empty cluster takes over the addresses, at which the client has admitted servers.
        cluster.kill(4);
        cluster.directories.clear();
        cluster.start(&[1, 2, 3], "");
        is_refused(&learns);
    });
}

/// Like the earliest releases, this server has no RPC that names its cluster.
#[test]
fn a_client_calls_a_server_that_gives_no_report() {
    use exactly_once::{Answer, Call, Open};
    simulate(PLAIN, |_| {
        let members = list(&[200]).parse::<daemon::config::Members>().unwrap().0;
        let server = wire::Endpoint::start(wire::Options::new("Sum", 200, members)).unwrap();
        let service = labrpc::Service::new("Sum")
            .method::<Open<Sum<false>>>(|()| Answer::Done(rsm::sessions::Stamp::ZERO))
            .method::<Call<Sum<false>>>(|call| Answer::Done(call.request.0));
        server.serve(labrpc::Server::new().add(service));
        server.listen_on(labrt::net::Listener::bind(&[(ip(200), 7001).into()]).unwrap()).unwrap();
        let client = Client::<Sum<false>>::connect_to("Sum", &list(&[200]), None).unwrap();
        assert_eq!(client.call_until(soon(), (5, String::new())), Ok(5));
    });
}

#[test]
fn a_client_outlives_a_restore() {
    simulate(PLAIN, |cluster| {
        cluster.start(&[1, 2, 3], "");
        let client = Client::<Sum<false>>::connect_to("Sum", &list(&[1, 2, 3]), None).unwrap();
        assert_eq!(client.call_until(soon(), (1, String::new())), Ok(1));
        wait_for_page(1, "/readyz", "200 OK");
        (1..=3).for_each(|id| cluster.stop(id));
        cluster.backup = cluster.directories[&1].after_kill();
        (1..=3).for_each(|id| assert_eq!(cluster.restore(id, &[1, 2, 3]).code, 0));
        cluster.start(&[1, 2, 3], "");
        assert_eq!(client.call_until(soon(), (1, String::new())), Ok(1002));
    });
}

#[test]
fn a_mistyped_address_of_the_leader_is_corrected_through_a_follower() {
    simulate(PLAIN, |cluster| {
        cluster.start(&[1, 2, 3], "");
        cluster.add(&[1, 2, 3], 1);
        let leader = cluster.leader();
        let follower = [leader % 3 + 1];
        cluster.run("member", &[1, 2, 3], &format!("move {leader}=10.0.0.99:7001"));
        labrt::sleep(Duration::from_secs(3));
        cluster.run("member", &follower, &format!("move {}", list(&[leader])));
        assert_eq!(cluster.leader(), leader);
        assert!(cluster.run("member", &[leader], "list").contains(&list(&[leader])));
    });
}

#[test]
fn a_full_server_tells_clients_why_and_still_admits_the_operator() {
    simulate(PLAIN, |cluster| {
        cluster.start(&[1], "--max-clients 2");
        let connect = |_| Client::<Sum<false>>::connect_to("Sum", &list(&[1]), None).unwrap();
        let clients = [1, 2].map(connect);
        labrt::sleep(Duration::from_secs(1));
        let Exit { code, text, .. } = cluster.try_run("call", &[1], r#"[1,""]"#);
        assert!(
            code == 1 && text.contains("the limit is 2") && text.contains("--max-clients"),
            "{text}"
        );
        assert_eq!(cluster.run("member", &[1], "list").trim(), list(&[1]));
        cluster.serve(2, &format!("--join {}", list(&[1])));
        cluster.run("member", &[1], &format!("add {}", list(&[2])));
        cluster.run("member", &[1], "promote 2");
        assert_eq!(clients[1].call_until(soon(), (3, String::new())), Ok(3));
    });
}

#[test]
fn a_server_accepts_hundreds_of_clients_by_default() {
    simulate(PLAIN, |cluster| {
        cluster.start(&[1], "");
        let connect = |_| {
            labrt::sleep(Duration::from_millis(5));
            Client::<Sum<false>>::connect_to("Sum", &list(&[1]), None).unwrap()
        };
        let _clients: Vec<_> = (0..300).map(connect).collect();
        assert_eq!(cluster.add(&[1], 1), 1);
    });
}

#[test]
fn the_command_snapshot_discards_the_log_on_all_servers() {
    for program in [PLAIN, TIMED] {
        simulate(program, |cluster| {
            cluster.start(&[1, 2, 3], "");
            (0..10).for_each(|_| _ = cluster.add(&[1, 2, 3], 1));
            let log_bytes = |id| {
                let page = get(id, "/metrics");
                let line = page.lines().find_map(|line| line.strip_prefix("sum_log_bytes "));
                line.unwrap().parse::<u64>().unwrap()
            };
            assert!(log_bytes(cluster.leader()) > 20_000);
            assert_eq!(cluster.run("snapshot", &[2], "").lines().count(), 3);
            for id in 1..=3 {
                assert!(log_bytes(id) < 2000, "server {id} has {} bytes", log_bytes(id));
            }
            cluster.stop(3);
            assert!(
                cluster.try_run("snapshot", &[1], "").text.contains("server 3 does not answer")
            );
            [1, 2].into_iter().for_each(|id| cluster.stop(id));
            cluster.start(&[1, 2, 3], "");
            assert_eq!(cluster.add(&[1, 2, 3], 0), 10);
        });
    }
}

/// The backup has a snapshot and later entries.
#[test]
fn a_restore_changes_the_state_once() {
    for program in [PLAIN, TIMED] {
        simulate(program, |cluster| {
            cluster.start(&[1], "--log-bytes 10000");
            (0..12).for_each(|_| _ = cluster.add(&[1], 1));
            cluster.stop(1);
            cluster.backup = cluster.directories[&1].after_kill();
            for id in 1..=3 {
                let Exit { code, text, .. } = cluster.restore(id, &[1, 2, 3]);
                assert_eq!(code, 0, "{text}");
            }
            cluster.start(&[1, 2, 3], "");
            assert_eq!(cluster.add(&[1, 2, 3], 1), 1013);
        });
    }
}

#[test]
fn an_incomplete_copy_is_not_restored() {
    for program in [PLAIN, TIMED_AS_PLAIN] {
        simulate(program, |cluster| {
            let program = std::mem::replace(&mut cluster.program, PLAIN);
            cluster.start(&[1], "--log-bytes 262144");
            (0..40).for_each(|_| _ = cluster.add(&[1], 1));
            cluster.stop(1);
            cluster.directories[&1].mount(&Node::current(), "/copy");
            let copy = labrt::files::open("/copy".as_ref()).unwrap();
            let logs = copy.list().unwrap().into_iter().filter(|name| name.starts_with("log-"));
            copy.remove(&logs.max().unwrap()).unwrap();
            (cluster.backup, cluster.program) = (cluster.directories[&1].after_kill(), program);
            let Exit { code, text, .. } = cluster.restore(1, &[1]);
            assert!(code == 2 && text.contains("copied"), "{code}: {text}");
        });
    }
}

#[test]
fn a_timed_machine_started_as_plain_refuses_to_bootstrap() {
    simulate(TIMED_AS_PLAIN, |cluster| {
        cluster.serve(1, &format!("--cluster {}", list(&[1])));
        let Exit { code, text, .. } = cluster.exit(1);
        assert!(code == 2 && text.contains("App::timed"), "{code}: {text}");
        // An earlier release did allow a timed machine to be started as a plain one. Data that was
        // written that way must stay accessible, so only a bootstrap is refused.
        cluster.program = PLAIN;
        cluster.start(&[1], "");
        cluster.add(&[1], 5);
        cluster.stop(1);
        cluster.program = TIMED_AS_PLAIN;
        cluster.start(&[1], "");
        assert_eq!(cluster.add(&[1], 1), 6);
    });
}

/// With `SKIPS`, this sum cannot be stored while it is 0, because serde then leaves the field out.
/// It has the same fingerprint with and without `SKIPS`.
#[derive(Default, Serialize, Deserialize)]
struct Flawed<const SKIPS: bool>(#[serde(skip_serializing_if = "skips::<SKIPS>")] u64, u8);

fn skips<const SKIPS: bool>(number: &u64) -> bool {
    SKIPS && *number == 0
}

impl<const SKIPS: bool> StateMachine for Flawed<SKIPS> {
    type Request = (u64, String);
    type Reply = u64;

    fn do_op(&mut self, (more, _): (u64, String)) -> u64 {
        self.0 += more;
        self.0
    }
}

impl<const SKIPS: bool> Service for Flawed<SKIPS> {
    const NAME: &'static str = "Sum";
}

#[test]
fn a_flawed_type_prevents_a_bootstrap_but_not_a_disk_replacement() {
    fn program<const SKIPS: bool>(line: &str, process: &Process) -> Exit {
        App::plain(Flawed::<SKIPS>::default()).run(words(line), process)
    }
    simulate(program::<true>, |cluster| {
        let options = format!("--cluster {}", list(&[1, 2, 3]));
        cluster.serve(1, &options);
        let Exit { code, text, .. } = cluster.exit(1);
        assert!(code == 2 && text.contains("cannot be stored"), "{code}: {text}");
        // An earlier release did bootstrap such a cluster.
        cluster.program = program::<false>;
        cluster.start(&[1, 2, 3], "");
        cluster.add(&[1, 2, 3], 5);
        cluster.kill(3);
        cluster.directories.remove(&3);
        cluster.program = program::<true>;
        cluster.serve(3, &options);
        wait_for_page(3, "/readyz", "200 OK");
    });
}

/// Such programs could bootstrap a cluster before `App` and its checks existed.
#[test]
fn the_old_entry_points_bootstrap_a_cluster_despite_a_flaw() {
    let flawed: Program = |line, process| daemon::run(words(line), Flawed::<true>(0, 0), process);
    let timed: Program = |line, process| daemon::run(words(line), Sum::<true>::default(), process);
    for program in [flawed, timed] {
        simulate(program, |cluster| {
            cluster.start(&[1], "--log-bytes 10000");
            (0..12).for_each(|_| _ = cluster.add(&[1], 1));
            cluster.stop(1);
            cluster.start(&[1], "");
            assert_eq!(cluster.add(&[1], 1), 13);
        });
    }
}

#[test]
fn a_metric_counts_skipped_snapshots() {
    let flawed: Program = |line, process| daemon::run(words(line), Flawed::<true>(0, 0), process);
    simulate(flawed, |cluster| {
        rsm::exactly_once::allow_skipped_snapshots();
        cluster.start(&[1], "--log-bytes 10000");
        let skipped = || {
            let page = get(1, "/metrics");
            let line = page.lines().find_map(|it| it.strip_prefix("sum_snapshots_skipped_total "));
            line.unwrap().parse::<u64>().unwrap()
        };
        assert_eq!(skipped(), 0);
        (0..12).for_each(|_| _ = cluster.add(&[1], 0));
        assert!(skipped() > 0);
    });
}

#[test]
fn a_query_is_rejected_by_servers_that_offer_none() {
    simulate(PLAIN, |cluster| {
        cluster.start(&[1, 2, 3], "");
        let client = Client::<Sum<true>>::connect_to("Sum", &list(&[1, 2, 3]), None).unwrap();
        let timeout = Duration::from_secs(10);
        assert!(matches!(client.query_within(timeout, ()), Err(CallError::Rejected(_))));
        cluster.kill(2);
        assert!(matches!(client.wait_within(timeout, ()), Err(CallError::Rejected(_))));
    });
}

/// The server that was started last, for tests that look inside it.
#[derive(Default)]
struct LastServer(labrt::Mutex<Option<exactly_once::Server<Sum<false>>>>);

#[test]
fn threads_that_share_a_client_use_up_to_64_sessions_concurrently() {
    let program: Program = |line, process| {
        let app = App::plain(Sum::<false>::default()).extend(|server| {
            *sim::local::<LastServer>().unwrap().0.lock() = Some(server.clone());
            Vec::new()
        });
        app.run(words(line), process)
    };
    simulate(program, |cluster| {
        cluster.start(&[1], "");
        let server = sim::local::<LastServer>().unwrap().0.lock().take().unwrap();
        let sessions = || server.rsm().with_machine(|state| state.sessions().len());
        let client = Arc::new(Client::<Sum<false>>::connect_to("Sum", &list(&[1]), None).unwrap());
        let add = move || client.call_within(Duration::from_secs(60), (1, String::new())).unwrap();
        assert_eq!([add(), add(), add()], [1, 2, 3]);
        assert_eq!(sessions(), 1, "one thread needs only one session");

        let threads: Vec<_> = (0..200).map(|_| labrt::spawn(add.clone())).collect();
        let sums: BTreeSet<u64> = threads.into_iter().map(|it| it.join().unwrap()).collect();
        assert_eq!(sums, (4..204).collect(), "each call is executed exactly once");
        assert_eq!(sessions(), 64);
    });
}

/// Replies with as many bytes as the request says.
#[derive(Default, Serialize, Deserialize)]
struct Pages(u8);

impl StateMachine for Pages {
    type Request = usize;
    type Reply = String;

    fn do_op(&mut self, bytes: usize) -> String {
        "x".repeat(bytes)
    }
}

impl Service for Pages {
    const NAME: &'static str = "Pages";
}

#[derive(Default)]
struct PagesServer(labrt::Mutex<Option<exactly_once::Server<Pages>>>);

#[test]
fn a_dropped_client_releases_its_reply_without_waiting_for_the_network() {
    let program: Program = |line, process| {
        let app = App::plain(Pages::default()).extend(|server| {
            *sim::local::<PagesServer>().unwrap().0.lock() = Some(server.clone());
            Vec::new()
        });
        app.run(words(line), process)
    };
    simulate(program, |cluster| {
        cluster.start(&[1], "");
        let server = sim::local::<PagesServer>().unwrap().0.lock().take().unwrap();
        let replies = || server.rsm().with_machine(|it| it.snapshot().len() / 5000);
        let call = |host| {
            let node = Node::new("program");
            cluster.net.attach(&node, ip(host));
            let client = node.enter(|| Client::<Pages>::connect_to("Pages", &list(&[1]), None));
            client.as_ref().unwrap().call(5000).unwrap();
            (node, client.unwrap())
        };
        let drop_quickly = |client| {
            let began = labrt::now();
            drop(client);
            assert!(began.elapsed() < Duration::from_millis(60), "it took {:?}", began.elapsed());
        };
        let [(exits, first), (stays, second), (_, third)] = [101, 102, 103].map(call);
        assert_eq!(replies(), 3);
        // The process exits right afterwards, before the server has read its release.
        cluster.servers[&1].node.pause().unwrap();
        drop_quickly(first);
        cluster.net.close(&exits);
        exits.crash().unwrap();
        labrt::sleep(Duration::from_millis(200));
        cluster.servers[&1].node.resume().unwrap();
        labrt::sleep(Duration::from_secs(1));
        assert_eq!(replies(), 2);

        cluster.net.cut(ip(102), ip(1));
        drop_quickly(second);
        labrt::after(Duration::from_millis(1), move || drop(third));
        labrt::sleep(Duration::from_millis(1100)); // a thread of wire sleeps for up to 1 s
        assert_eq!(stays.oldest_task(), None);
    });
}

/// A round trip takes 2.4 s, which is longer than the default timeout of a clerk or a connection.
#[test]
fn a_client_with_a_longer_timeout_waits_for_slow_replies() {
    simulate(PLAIN, |cluster| {
        cluster.start(&[1], "");
        let connect = |seconds| {
            let timeout = Duration::from_secs(seconds);
            Client::<Sum<false>>::connect_with_timeout("Sum", &list(&[1]), None, timeout)
        };
        assert!(connect(0).unwrap_err().to_string().starts_with("the timeout is zero"));
        let [usual, longer] = [2, 4].map(|seconds| connect(seconds).unwrap());
        let add = |client: &Client<_>| client.call_until(soon(), (0, String::new()));
        assert_eq!([add(&usual), add(&longer)], [Ok(0), Ok(0)]);
        let delay = Duration::from_millis(1200);
        cluster.net.set_delay(delay..delay);
        assert_eq!([add(&usual), add(&longer)], [Err(CallError::TimedOut), Ok(0)]);
    });
}

/// The task that docs/services/extend.md shows.
#[test]
fn a_task_of_the_service_submits_requests_on_the_leader() {
    fn add_every_minute(server: &exactly_once::Server<Sum<false>>) -> Vec<labrpc::Service> {
        let (rsm, mut session) = (server.rsm().clone(), rsm::sessions::Client::new());
        labrt::spawn(move || {
            while !rsm.raft().state().is_stopped() {
                labrt::sleep(Duration::from_secs(60));
                session.open(rsm.with_machine(|state| state.sessions().now()));
                let request = (1, String::new());
                let numbered = rsm::exactly_once::Numbered { id: session.next_request(), request };
                // On a follower, this fails immediately with `WrongLeader`.
                let _ = rsm.submit_within(Duration::from_secs(5), numbered);
            }
        });
        Vec::new()
    }
    let program: Program = |line, process| {
        App::plain(Sum::<false>::default()).extend(add_every_minute).run(words(line), process)
    };
    simulate(program, |cluster| {
        cluster.start(&[1, 2, 3], "");
        labrt::sleep(Duration::from_secs(70));
        assert_eq!(cluster.add(&[1, 2, 3], 0), 1);
    });
}
