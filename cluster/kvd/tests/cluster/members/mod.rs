//! Membership changes on real servers: the commands, and restarts and restores after them.
//!
//! Each test begins with servers 1 to 3, so every higher id names a newcomer. A newcomer is first a
//! *learner*, which receives the log, and is then promoted to a voter.
//!
//! `servers.run` starts a server, `servers.kv_member` runs a `kv member` command that must succeed,
//! and `servers.member_error` one that must fail. `servers.member_entry` formats `ID=ADDRESS`.

mod etcd;
mod under_load;

use std::fs::File;
use std::net::TcpStream;
use std::path::PathBuf;
use std::process::{Child, Command};

use kvd::client::{Client, base64, number};
use serde_json::json;

use crate::fixed_ports::{EXIT_REFUSED, SPARE, Servers, TIMEOUT};

/// The exit code of a server that was removed from its cluster.
const EXIT_REMOVED: i32 = 3;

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
        rig::kill("TERM", self.process.id()).status().unwrap();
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
    let listed = servers.kv_member(&["add", &four]);
    assert!(listed.contains(&format!("{four} (receives the log")), "{listed}");

    assert!(servers.member_error(&["add", &four]).contains("server 4 is a member already"));
    let taken = format!("5={}", servers.addresses[1]);
    assert!(servers.member_error(&["add", &taken]).contains("is the address of server 1"));

    servers.kv_member(&["promote", "4"]);
    assert_eq!(servers.member_ids(), ["1", "2", "3", "4"]);
}

/// Removes the leader, which hands its leadership over first, and cannot come back. Returns its id.
fn remove_leader(servers: &Servers) -> usize {
    let leader = servers.wait_for_leader();
    servers.kv_member(&["remove", &leader.to_string()]);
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
    assert!(servers.kv_member(&["move", &moved]).contains(&moved));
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
    servers.kv_member(&["replace", "3", &servers.member_entry(4)]);
    let text = servers.member_error(&["replace", "3", &servers.member_entry(5)]);
    assert!(text.contains("server 3 is not a member"), "{text}");
    assert_eq!(servers.member_ids(), ["1", "2", "4"]);

    // The last voter cannot be removed.
    servers.kv_member(&["remove", "4"]);
    servers.kv_member(&["remove", "2"]);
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

// ---- Restarts and restores after a change ----

/// An operator moves a server's data directory to another disk, but copies only its log.
#[test]
fn a_directory_without_its_identity_is_refused_after_changes() {
    let servers = Servers::start();
    servers.run(4);
    servers.kv_member(&["replace", "1", &servers.member_entry(4)]);
    servers.wait_for_log(2, &servers.member_entry(4));

    servers.kill(2);
    let folder = servers.folder.join("2");
    std::fs::remove_file(folder.join("identity.json")).unwrap();

    let members = [2, 3, 4].map(|id| servers.member_entry(id)).join(",");
    let output = Command::new("timeout")
        .arg("10")
        .arg(rig::program("kvd"))
        .args(["--id", "2", "--cluster", &members, "--data"])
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
    servers.kv_member(&["move", &format!("3={}", servers.addresses[SPARE])]);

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
    servers.kv_member(&["add", &servers.member_entry(4)]);
    servers.kv_member(&["remove", "4"]);

    // A server logs each list of members that it saves, so its last one must lack server 4.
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
        servers.listed_members() == members
    });
}

/// Most servers are permanently lost, after the members have changed. A new cluster starts from the
/// data directory of the remaining server, and its members can change, too.
#[test]
fn a_new_cluster_starts_from_a_remaining_directory() {
    let servers = Servers::start();
    servers.run(4);
    servers.kv_member(&["replace", "3", &servers.member_entry(4)]);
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
    assert_eq!(servers.listed_members(), members);

    servers.run(7);
    servers.kv_member(&["replace", "5", &servers.member_entry(7)]);
    assert_eq!(servers.member_ids(), ["1", "6", "7"]);
}
