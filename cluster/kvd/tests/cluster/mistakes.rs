//! Operator mistakes, and procedures in which an empty or restored data directory meets old data.
//!
//! Servers are named by id. `servers.put` and `servers.has` write and read a key through the given
//! server, and `servers.kv_member` runs `kv member`.

use std::net::TcpListener;
use std::path::PathBuf;
use std::process::Command;

use kvd::client::{base64, number};
use kvd::restore::SKIPPED_REVISIONS;
use serde_json::json;

use crate::disks::copy_files;
use crate::fixed_ports::{SPARE, Servers};

/// The old options of server 1 lack server 4, so its restored roster marks server 4 as removed.
/// That must not make the real server 4 exit.
#[test]
fn a_restore_on_one_server_disturbs_no_other() {
    let servers = Servers::start();
    servers.run(4);
    servers.kv_member(&["replace", "3", &servers.member_entry(4)]);
    servers.put(1, "old");

    // The command would refuse if it could see the others.
    servers.kill(3);
    let aside = servers.move_data_aside(1);
    for id in [2, 4] {
        servers.signal(id, "STOP");
    }
    servers.run_offline(1, &["restore", &aside], &servers.member_entries(&[1, 2, 3]));
    for id in [2, 4] {
        servers.signal(id, "CONT");
    }
    servers.run(1);

    servers.wait_for_log(1, "belong to different clusters");
    servers.wait_for_log(4, "does not belong to a cluster yet");
    servers.put(4, "new");
    assert!(servers.is_running(2) && servers.has(2, "old"));
}

/// Server 1 loses its disk while its options still list only itself. It must not bootstrap again,
/// even if the operator runs `init` out of habit.
#[test]
fn the_first_server_of_a_grown_cluster_recovers_from_the_leader() {
    let servers = Servers::unstarted();
    let start_alone = || servers.run_with(1, &["--cluster", &servers.member_entry(1)]);
    start_alone();
    servers.put(1, "old");
    for id in [2, 3] {
        servers.kv_member(&["add", &servers.member_entry(id)]);
        servers.run_with(id, &["--join", &servers.member_entry(1)]);
        servers.kv_member(&["promote", &id.to_string()]);
    }

    servers.move_data_aside(1);
    servers.put(2, "new");
    servers.run_offline(1, &["init"], &servers.member_entries(&[1]));
    start_alone();
    assert!(servers.has(1, "old") && servers.has(1, "new"), "it bootstrapped a second cluster");
}

/// After a power cut, two servers start before their volumes are mounted.
#[test]
fn late_volumes_bootstrap_no_cluster() {
    let servers = Servers::start();
    servers.put(1, "old");

    servers.kill(3);
    let volumes = [1, 2].map(|id| servers.move_data_aside(id));
    let options = ["--cluster", &servers.member_entries(&[1, 2, 3]).join(",")];
    for id in 1..=2 {
        servers.run_with(id, &options);
    }
    servers.wait_for_log(1, "Start server 3. If the cluster had data, check that the volumes");
    servers.run_with(3, &options);

    // The volumes arrive.
    for (id, volume) in (1..).zip(volumes) {
        servers.kill(id);
        std::fs::remove_dir_all(servers.data(id)).unwrap();
        std::fs::rename(volume, servers.data(id)).unwrap();
        servers.run_with(id, &options);
    }
    assert!((1..=3).all(|id| servers.has(id, "old")));
}

/// The machine has lost its old address, and this is the first change of the cluster.
#[test]
fn a_server_asks_for_its_address_before_it_listens() {
    let mut servers = Servers::start();
    servers.put(1, "old");

    // Server 3 moves to an unused address while it is down.
    servers.kill(3);
    servers.kv_member(&["move", &format!("3={}", servers.addresses[SPARE])]);

    let _occupies_old_address = TcpListener::bind(servers.addresses[3]).unwrap();
    servers.run(3);
    servers.rig.addresses.swap(3, SPARE);
    assert!(servers.has(3, "old"));
}

/// The only server cannot listen at the address in its log, and there is no other server that could
/// undo the change.
#[test]
fn a_wrong_address_can_be_corrected() {
    let servers = Servers::unstarted();
    let start_alone = || servers.run_with(1, &["--cluster", &servers.member_entry(1)]);
    start_alone();
    servers.put(1, "old");

    servers.kv_member(&["move", &format!("1={}", servers.dead_address())]);
    servers.kill(1);
    start_alone();
    assert!(servers.has(1, "old"));

    assert_eq!(
        servers.kv_member(&["move", &servers.member_entry(1)]).trim(),
        servers.member_entry(1)
    );
}

/// Runs `kv backup`, and returns the path of the file.
fn back_up_to_file(servers: &Servers) -> PathBuf {
    let file = servers.folder.join("file");
    let mut kv = Command::new(rig::program("kv"));
    kv.args(["--servers", &servers.running_addresses().join(","), "backup"]).arg(&file);
    rig::succeeds(&mut kv);
    file
}

/// Kills all servers, and returns the path of a copy of the leader's data directory.
fn kill_all_and_copy_directory(servers: &Servers) -> PathBuf {
    let leader = servers.wait_for_leader();
    for id in 1..=3 {
        servers.kill(id);
    }
    let copy = servers.folder.join("copy");
    std::fs::create_dir(&copy).unwrap();
    copy_files(&servers.data(leader), &copy);
    copy
}

/// Clients may have seen later revisions than the backup has, so a restore skips ahead.
#[test]
fn no_revision_is_used_again_after_a_restore() {
    let servers = Servers::start();
    let saved_revision = servers.put(1, "old");

    for backup in [back_up_to_file(&servers), kill_all_and_copy_directory(&servers)] {
        servers.restore_all(&backup);
        for id in 1..=3 {
            servers.run(id);
        }

        let old = servers.ask(1, "/v3/kv/range", &json!({ "key": base64("old") }));
        assert_eq!(number(&old["kvs"][0]["mod_revision"]), saved_revision);
        assert_eq!(number(&old["header"]["revision"]), saved_revision + SKIPPED_REVISIONS);
    }
}
