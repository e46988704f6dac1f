//! Data directories that change under a running server, and crashes at points where the manual
//! assumes a clean stop. Renaming a directory stands in for mounting a volume, which needs root.
//!
//! Servers are named by id. `servers.run` starts one, and `servers.move_data_aside` kills it and
//! takes its directory away. `servers.put` and `servers.has` write and read a key through it.

use std::path::Path;
use std::process::Command;

use serde_json::Value;

use crate::disks::copy_files;
use crate::fixed_ports::{Servers, TIMEOUT, run_as};

/// The exit code after which systemd restarts a server.
const EXIT_RESTART: i32 = 1;

/// The exit code after which a server stays down until an operator has looked at it.
const EXIT_NEEDS_OPERATOR: i32 = 2;

/// `init` saves the initial state as a snapshot with this index, so the log's entries follow it.
const FIRST_SNAPSHOT_INDEX: u64 = 1;

impl Servers {
    /// Puts `volume` at the path of a server's data directory, without stopping the server. The
    /// server is paused meanwhile, because a mount is one step and this takes two.
    fn mount(&self, id: usize, volume: &str) {
        self.signal(id, "STOP");
        let hidden = self.folder.join(format!("hidden-{id}"));
        if self.data(id).exists() {
            std::fs::rename(self.data(id), hidden).unwrap();
        }
        std::fs::rename(volume, self.data(id)).unwrap();
        self.signal(id, "CONT");
    }

    /// The `--join` option for server `id`: the addresses of the other two.
    fn join_addresses(&self, id: usize) -> String {
        let others = (1..=3).filter(|other| *other != id);
        others.map(|other| self.addresses[other].to_string()).collect::<Vec<_>>().join(",")
    }

    /// Starts a server with `--join` in place of `--cluster`.
    fn run_joining(&self, id: usize) {
        self.run_with(id, &["--join", &self.join_addresses(id)]);
    }

    fn wait_until_all_are_ready(&self) {
        for id in 1..=3 {
            self.wait_for_readiness(id);
        }
    }

    fn wait_for_readiness(&self, id: usize) {
        rig::wait_until_ready(self.addresses[id], TIMEOUT);
    }

    /// The commit index in a server's `identity.json`, or 0 if it has not saved one yet.
    fn saved_commit(&self, id: usize) -> u64 {
        let text = std::fs::read(self.data(id).join("identity.json")).unwrap_or_default();
        serde_json::from_slice::<Value>(&text).unwrap_or_default()["end"].as_u64().unwrap_or(0)
    }

    fn wait_for_commit(&self, id: usize, index: u64) {
        self.wait_until("a saved commit index", || self.saved_commit(id) >= index);
    }
}

/// Starts three servers, writes the key `old`, and waits until each has recorded a commit.
fn start_with_saved_write() -> Servers {
    let servers = Servers::start();
    servers.put(1, "old");
    for id in 1..=3 {
        servers.wait_for_commit(id, 1);
    }
    servers
}

/// All servers start before their volumes are mounted.
#[test]
fn servers_exit_when_their_volumes_arrive_and_restart_on_them() {
    let servers = start_with_saved_write();
    let volumes = [1, 2, 3].map(|id| servers.move_data_aside(id));
    for id in 1..=3 {
        servers.run(id);
    }
    for id in 1..=3 {
        servers.listens_at(id);
    }

    // Each server exits when its volume arrives, without writing to it.
    for (id, volume) in (1..).zip(&volumes) {
        let identity = |path: &Path| std::fs::read(path.join("identity.json")).unwrap();
        let before = identity(Path::new(volume));
        servers.mount(id, volume);
        assert_eq!(servers.exit_code(id), Some(EXIT_RESTART));
        servers.wait_for_log(id, "the path now leads to another directory. Restart the server");
        assert_eq!(identity(&servers.data(id)), before);
    }

    for id in 1..=3 {
        servers.run(id);
    }
    assert!(servers.has(1, "old"));
}

/// With exit code 1, systemd would restart them on empty directories.
#[test]
fn servers_whose_data_vanishes_exit_and_stay_down() {
    let servers = start_with_saved_write();

    // The three directories are deleted, moved and emptied.
    for id in 1..=3 {
        servers.signal(id, "STOP");
    }
    std::fs::remove_dir_all(servers.data(1)).unwrap();
    std::fs::rename(servers.data(2), servers.folder.join("moved")).unwrap();
    for file in std::fs::read_dir(servers.data(3)).unwrap() {
        std::fs::remove_file(file.unwrap().path()).unwrap();
    }

    for id in 1..=3 {
        servers.signal(id, "CONT");
        assert_eq!(servers.exit_code(id), Some(EXIT_NEEDS_OPERATOR), "{}", servers.log(id));
        servers.wait_for_log(id, "changed while the server ran");
    }
}

/// The server waits in `--join` with an empty directory when its volume arrives.
#[test]
fn a_waiting_server_picks_up_its_volume() {
    let servers = start_with_saved_write();
    for id in 1..=2 {
        servers.kill(id);
    }
    let volume = servers.move_data_aside(3);
    servers.run_with(3, &["--join", &servers.dead_address().to_string()]);
    servers.wait_for_log(3, "no server lists the members");

    servers.mount(3, &volume);
    servers.run(1);
    assert!(servers.has(3, "old"));
}

/// Each machine is replaced by a new one with the same id and address, as the manual describes.
#[test]
fn machines_that_have_joined_survive_a_power_cut() {
    let servers = Servers::start();
    servers.put(1, "old");

    for id in 1..=3 {
        servers.wait_until_all_are_ready();
        servers.move_data_aside(id);
        servers.run_joining(id);
    }

    // Now no server has `--cluster` in its options. Only two come back after the power cut.
    servers.wait_for_readiness(3);
    for id in 1..=3 {
        servers.kill(id);
    }
    for id in 1..=2 {
        servers.run_joining(id);
    }
    assert!(servers.has(1, "old"));

    // A backup needs no `--cluster` on such a machine either, nor does the start after a restore.
    back_up_and_restore_joined_servers(&servers);
    assert!(servers.has(2, "old"));
}

/// Takes a backup with the directory of server 1, and restarts all servers from it with `--join`.
fn back_up_and_restore_joined_servers(servers: &Servers) {
    let file = servers.folder.join("backup");
    let mut backup = Command::new(rig::program("kvd"));
    backup.arg("backup").arg(&file).arg("--data");
    rig::succeeds(backup.arg(servers.data(1)));

    servers.restore_all(&file);
    for id in 1..=3 {
        servers.run_joining(id);
    }
}

/// Server 2 starts from a stale copy. Together with server 3, which was down, it forms a majority
/// that lacks an acknowledged write.
#[test]
fn a_crashed_server_keeps_the_last_copy_of_a_write() {
    let servers = start_with_saved_write();

    // Copy server 2's directory while server 3 is down.
    servers.kill(3);
    servers.put(1, "before the copy");
    let stale = servers.folder.join("stale");
    std::fs::create_dir(&stale).unwrap();
    servers.signal(2, "STOP");
    copy_files(&servers.data(2), &stale);
    servers.signal(2, "CONT");

    // After its crash, server 1 defends only the entries that it has saved as committed. So wait
    // until those include one that the copy lacks.
    let last_in_copy = FIRST_SNAPSHOT_INDEX + wal::check(&stale).unwrap().entries as u64;
    for _ in 0..3 {
        servers.put(1, "only on server 1");
    }
    servers.wait_for_commit(1, last_in_copy + 1);

    // Form the stale majority.
    servers.kill(1);
    servers.move_data_aside(2);
    std::fs::rename(stale, servers.data(2)).unwrap();
    for id in 2..=3 {
        servers.run(id);
    }
    servers.put(2, "another history");

    // Server 1 exits instead of letting the new leader overwrite its committed entries.
    servers.run(1);
    assert_eq!(servers.exit_code(1), Some(EXIT_NEEDS_OPERATOR));
    servers.wait_for_log(1, "a leader has contradicted entry");
}

/// A new machine has a copy of server 3's options, and calls while the real server restarts.
#[test]
fn a_copied_id_does_not_stop_the_real_server() {
    let servers = Servers::start();
    servers.put(1, "old");
    servers.wait_until_all_are_ready();

    // The new machine has an address and files of its own, but claims id 3.
    let new_machine = 4;
    servers.kill(3);
    let listen = servers.addresses[new_machine].to_string();
    run_as(&servers, new_machine, 3, &["--listen", &listen, "--join", &servers.join_addresses(3)]);
    for id in 1..=2 {
        servers.wait_for_log(id, "give it an id of its own");
    }

    servers.run(3);
    servers.wait_for_readiness(3);
    assert!(servers.has(3, "old"));
}
