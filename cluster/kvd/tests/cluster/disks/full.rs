//! Real servers whose disks fill up. They must keep running, report the problem, and carry on once
//! there is free space again.
//!
//! A server's data directory is moved to a small file system in an image file. That needs root, so
//! these tests are skipped for other users. Servers are numbered from 0.

use std::collections::BTreeMap;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use kvd::client::{Client, Error, base64, bytes};
use serde_json::{Value, json};

use super::{copy_files, has_metric, wait_until};
use crate::processes::{Cluster, followers_of, id_of};
use crate::protocols::get;

/// The size of the values with which the tests fill disks.
const VALUE_BYTES: usize = 100_000;

/// A mounted disk of 16 MiB. It is unmounted when the value is dropped.
struct SmallDisk {
    mount_point: PathBuf,
}

impl SmallDisk {
    /// `None`, with a message, if this machine cannot mount disks.
    fn mount(image: &Path, mount_point: &Path) -> Option<SmallDisk> {
        let file = std::fs::File::create(image).unwrap();
        file.set_len(16 << 20).unwrap();
        std::fs::create_dir_all(mount_point).unwrap();

        let succeeds =
            |command: &mut Command| command.output().is_ok_and(|output| output.status.success());
        if succeeds(Command::new("mkfs.ext4").args(["-q", "-F"]).arg(image))
            && succeeds(Command::new("mount").args(["-o", "loop"]).arg(image).arg(mount_point))
        {
            return Some(SmallDisk { mount_point: mount_point.to_owned() });
        }
        println!("SKIPPED: a disk in a file needs root, mkfs.ext4 and loop devices");
        None
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        // If this fails, nothing else can be done.
        let _ = Command::new("umount").arg("-l").arg(&self.mount_point).status();
    }
}

/// Restarts these servers with their data on small disks, which it returns by server. Returns
/// `None` if this machine cannot mount any.
fn give_small_disks(cluster: &Cluster, servers: &[usize]) -> Option<BTreeMap<usize, SmallDisk>> {
    for &server in servers {
        cluster.kill(server);
    }

    let mut disks = BTreeMap::new();
    for &server in servers {
        let dir = cluster.data_dir(server);
        let old = cluster.file(&format!("old-{server}"));
        std::fs::rename(&dir, &old).unwrap();
        disks.insert(server, SmallDisk::mount(&cluster.file(&format!("image-{server}")), &dir)?);
        copy_files(&old, &dir);
    }

    for &server in servers {
        cluster.start_server(server);
    }
    cluster.wait_for_leader();
    Some(disks)
}

/// Writes a file that leaves about this many bytes free, and returns its path. The server may write
/// at the same time.
fn fill_leaving(disk: &SmallDisk, free_bytes: u64) -> PathBuf {
    const BLOCK_BYTES: u64 = 4096;
    let folder = &disk.mount_point;
    let mut file = std::fs::File::create(folder.join("other-file")).unwrap();
    while wal::free_bytes(folder) > free_bytes + BLOCK_BYTES {
        let bytes = (wal::free_bytes(folder) - free_bytes).min(64 << 10);
        file.write_all(&vec![1; usize::try_from(bytes).unwrap()]).unwrap();
        file.sync_all().unwrap(); // until then, the bytes count as free
    }
    folder.join("other-file")
}

/// A key that sorts by its number.
fn number_key(number: u32) -> Value {
    base64(format!("{number:04}"))
}

/// Writes [`VALUE_BYTES`] to the key with this number.
fn put(client: &mut Client, number: u32) -> Result<Value, Error> {
    let request = json!({ "key": number_key(number), "value": base64([b'x'; VALUE_BYTES]) });
    client.call("/v3/kv/put", &request)
}

/// Retries a write until there is enough disk space.
fn wait_for_write(client: &mut Client, number: u32) {
    let mut last_error = None;
    for _ in 0..1000 {
        match put(client, number) {
            Ok(_) => return,
            Err(error) => last_error = Some(error),
        }
        labrt::sleep(Duration::from_millis(10));
    }
    panic!("writes are still rejected after 10 s: {last_error:?}");
}

/// Makes a write that is safe to repeat, and repeats it if a handover has left its outcome unknown.
/// A leader whose disk is the first to fill up hands over, and can then give no other answer to a
/// write that still waits. A rejection is never repeated.
fn despite_handover(
    cluster: &Cluster,
    mut write: impl FnMut() -> Result<Value, Error>,
) -> Result<Value, Error> {
    let has_handed_over = |server| cluster.log(server).contains("transferring leadership");
    match write() {
        Err(Error::Unknown(_)) if (0..3).any(has_handed_over) => write(),
        outcome => outcome,
    }
}

/// A follower with a full disk waits, also after a restart, while the others continue. Once it has
/// free space, it catches up.
#[test]
fn a_server_waits_for_free_disk_space() {
    const KEYS: u32 = 20;
    const KEY_WHILE_FULL: u32 = KEYS;
    const LAST_KEY: u32 = KEYS + 1;

    let cluster = Cluster::start(3);
    let leader = cluster.wait_for_leader();
    let [full, other] = followers_of(leader);
    let Some(disks) = give_small_disks(&cluster, &[full]) else { return };
    let filler = fill_leaving(&disks[&full], 3 << 20);

    // 3 MiB are too little for 2 MB of data and the snapshots of it.
    let mut others = cluster.client_of(&[leader, other]);
    for number in 0..4 * KEYS {
        put(&mut others, number % KEYS).unwrap();
    }

    // A slow follower may receive just one snapshot, which fits, so keep writing.
    let mut write_and_check_pauses = |times| {
        put(&mut others, KEY_WHILE_FULL).unwrap();
        cluster.log(full).matches("writes are paused").count() >= times
            && has_metric(&cluster, full, "kvd_disk_full", 1)
    };
    wait_until("a warning about the full disk", || write_and_check_pauses(1));
    cluster.stop(full);
    cluster.start_server(full);
    wait_until("another warning after the restart", || write_and_check_pauses(2));

    // Without the leader, a write succeeds only if the full server has caught up.
    std::fs::remove_file(filler).unwrap();
    cluster.kill(leader);
    let mut survivors = cluster.client_of(&[full, other]);
    put(&mut survivors, LAST_KEY).unwrap();
    for number in 0..=LAST_KEY {
        let found = survivors.call("/v3/kv/range", &json!({ "key": number_key(number) })).unwrap();
        assert_eq!(bytes(&found["kvs"][0]["value"]).len(), VALUE_BYTES);
    }
    let has_space = || has_metric(&cluster, full, "kvd_disk_full", 0);
    wait_until("a report of free disk space", has_space);
}

/// A server has missed writes, and its disk has no space for them. Its own store is small, and the
/// metric must show that it waits.
#[test]
fn a_server_without_space_to_catch_up_reports_a_full_disk() {
    const LAGGING: usize = 2;
    /// The missed values have 3 MB, about three times the free space.
    const MISSED_KEYS: u32 = 30;
    const FREE_BYTES: u64 = 1 << 20;

    let cluster = Cluster::start(3);
    let Some(disks) = give_small_disks(&cluster, &[LAGGING]) else { return };
    let reports = |metric, value| has_metric(&cluster, LAGGING, metric, value);

    cluster.kill(LAGGING);
    let filler = fill_leaving(&disks[&LAGGING], FREE_BYTES);
    let mut client = cluster.client_of(&[0, 1]);
    for number in 0..MISSED_KEYS {
        wait_for_write(&mut client, number);
    }

    cluster.start_server(LAGGING);
    wait_until("a report of the full disk", || reports("kvd_disk_full", 1));
    let ready = get(cluster.address(LAGGING), "/readyz");
    assert!(ready.contains("503 Service Unavailable"), "{ready}");

    std::fs::remove_file(filler).unwrap();
    wait_until("the server catches up", || {
        reports("kvd_disk_full", 0) && reports("kvd_keys", MISSED_KEYS.into())
    });
}

/// Another program fills the leader's disk. Its log still fits, but no snapshot would.
#[test]
fn a_full_leader_hands_over_to_servers_with_free_space() {
    const KEYS: u32 = 10;
    const STORE_BYTES: u64 = KEYS as u64 * VALUE_BYTES as u64;

    let cluster = Cluster::start(3);
    let Some(disks) = give_small_disks(&cluster, &[0, 1, 2]) else { return };
    let mut client = cluster.client();
    for number in 0..KEYS {
        wait_for_write(&mut client, number);
    }

    let full = cluster.wait_for_leader();
    fill_leaving(&disks[&full], STORE_BYTES / 2);
    wait_until("a different leader", || cluster.leader().is_some_and(|leader| leader != full));
    wait_for_write(&mut client, KEYS);
}

/// The disks of all servers are full, which is the usual case because they hold the same data.
#[test]
fn full_disks_accept_deletes_and_then_writes() {
    deletes_free_disk_space(&[0, 1, 2]);
}

/// Nothing can be committed without the servers whose disks are full. The leader's disk may have
/// free space.
#[test]
fn full_disks_of_a_majority_accept_deletes_and_then_writes() {
    deletes_free_disk_space(&[0, 1]);
}

/// Gives the servers in `small` small disks, writes until they are full, and deletes keys.
fn deletes_free_disk_space(small: &[usize]) {
    const DELETED_KEYS: u32 = 20;

    let cluster = Cluster::start(3);
    let Some(_disks) = give_small_disks(&cluster, small) else { return };
    let mut client = cluster.client();

    let refused =
        (0..1000).find_map(|number| despite_handover(&cluster, || put(&mut client, number)).err());
    let refused = refused.expect("the disks must fill up before 100 MB").to_string();
    assert!(refused.contains("delete something first"), "{refused}");

    let deleted_range = json!({ "key": number_key(0), "range_end": number_key(DELETED_KEYS) });
    let delete = |client: &mut Client| {
        despite_handover(&cluster, || client.call("/v3/kv/deleterange", &deleted_range)).unwrap();
    };
    delete(&mut client);

    // The next snapshot frees the space of the deleted keys, so all but one must fit again.
    for round in 0..3 {
        for number in 0..DELETED_KEYS - 1 {
            wait_for_write(&mut client, number);
        }
        delete(&mut client);
        assert!((0..3).all(|server| cluster.is_running(server)), "round {round}");
    }
    cluster.kill_all();
}

/// Another program fills the disks of both followers. Either a delete still succeeds, or its error
/// names the full servers.
#[test]
fn full_followers_accept_deletes_or_are_reported() {
    full_disks_are_reported(&[1, 2]);
}

#[test]
fn a_full_leader_accepts_deletes_or_is_reported() {
    full_disks_are_reported(&[0, 1]);
}

/// Fills the disks of two servers, checks the errors that a client gets, and frees the disks again.
/// The servers are counted from the leader, whose offset is 0.
fn full_disks_are_reported(offsets_from_leader: &[usize; 2]) {
    let cluster = Cluster::start(3);
    let Some(disks) = give_small_disks(&cluster, &[0, 1, 2]) else { return };
    let mut client = cluster.client();
    for number in 0..20 {
        put(&mut client, number).unwrap();
    }

    let leader = cluster.wait_for_leader();
    let mut full = offsets_from_leader.map(|offset| (leader + offset) % 3);
    full.sort_unstable();
    let fillers = full.map(|server| fill_leaving(&disks[&server], VALUE_BYTES as u64));

    let [first_id, second_id] = full.map(id_of);
    let expected_error = format!("the disk is full on server {first_id}, {second_id}: ");
    wait_until(&expected_error, || {
        let refused = put(&mut client, 1).err();
        refused.is_some_and(|problem| problem.to_string().contains(&expected_error))
    });

    let delete = json!({ "key": number_key(0) });
    wait_until("a delete, or an error that says to free disk space", || {
        let refused = client.call("/v3/kv/deleterange", &delete).err();
        refused.is_none_or(|problem| {
            problem.to_string().contains(&format!("{expected_error}free disk space"))
        })
    });

    for filler in &fillers {
        std::fs::remove_file(filler).unwrap();
    }
    wait_until("a successful delete", || client.call("/v3/kv/deleterange", &delete).is_ok());
    wait_for_write(&mut client, 1);
    assert!((0..3).all(|server| cluster.is_running(server)));
}
