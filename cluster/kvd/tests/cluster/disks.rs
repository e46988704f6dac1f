//! Slow, full and replaced disks under real server processes.
//!
//! For a full disk, a server's data directory is moved to a small file system in an image file.
//! That needs root, so those tests are skipped for other users. Servers are numbered from 0.

use std::collections::BTreeMap;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use kvd::client::{Client, base64, bytes};
use serde_json::json;

use crate::disturbed::Disturbance;
use crate::processes::{Cluster, Program, followers_of};
use crate::protocols::get;
use crate::writers::Writers;

/// The interval of heartbeats.
const HEARTBEAT: Duration = Duration::from_millis(100);

/// The size of the values with which the tests fill disks.
const VALUE_BYTES: usize = 100_000;

#[track_caller]
fn wait_until(what: &str, holds: impl FnMut() -> bool) {
    rig::wait_until(what, Duration::from_secs(20), holds);
}

/// Copies the files of a directory, without its subdirectories, into an existing one.
pub fn copy_files(from: &Path, to: &Path) {
    for entry in std::fs::read_dir(from).unwrap().map(Result::unwrap) {
        if entry.file_type().unwrap().is_file() {
            std::fs::copy(entry.path(), to.join(entry.file_name())).unwrap();
        }
    }
}

/// Whether a server's metric currently has this value.
fn has_metric(cluster: &Cluster, server: usize, name: &str, value: u64) -> bool {
    get(cluster.address(server), "/metrics").contains(&format!("\n{name} {value}\n"))
}

// ---- Slow and replaced disks ----

/// Starts `count` clients that each write their own key through `server`, and add up their
/// acknowledged writes in `written`.
fn start_writers(
    cluster: &Cluster,
    server: usize,
    count: u32,
    written: Arc<AtomicU32>,
) -> Writers<()> {
    let address = cluster.address(server);
    Writers::start(count, move |writer, stop| {
        let mut client = Client::new(vec![address.to_string()], Duration::from_secs(10));
        let put = json!({ "key": base64(writer.to_string()), "value": base64("x") });
        while !stop.is_set() {
            if client.call_here("/v3/kv/put", &put).is_ok() {
                written.fetch_add(1, Ordering::AcqRel);
            }
        }
    })
}

/// Every flush takes 500 ms on all servers, and one is always in progress. No heartbeat may be
/// late.
#[test]
fn heartbeats_continue_while_a_flush_takes_500_ms() {
    const FLUSH_MICROS: u64 = 500_000;
    const WRITERS: u32 = 4;
    /// Two flushes a second allow each writer two writes. This is almost twice their total.
    const MAX_WRITES_PER_SECOND: f64 = 15.0;
    /// The length of one measurement, which spans eight flushes.
    const PERIOD: Duration = Duration::from_secs(4);
    const MAX_PERIODS: u32 = 10;

    let cluster = Cluster::running(Program::Disturbed(None), 3);
    let leader = cluster.wait_for_leader();
    for server in 0..3 {
        let slow = Disturbance::Slow { min_micros: FLUSH_MICROS, max_micros: FLUSH_MICROS };
        cluster.disturb(server, slow);
    }

    // The writers keep the disks busy.
    let written = Arc::new(AtomicU32::new(0));
    let writers = start_writers(&cluster, leader, WRITERS, Arc::clone(&written));

    let take_silences =
        || followers_of(leader).map(|to| cluster.link(leader, to).longest_silence());
    labrt::sleep(Duration::from_micros(FLUSH_MICROS));
    take_silences(); // starts a new period of measurement

    // A busy machine delays a heartbeat now and then, but a leader that waited for its disk would
    // be late in every period. Each writer succeeds about once a second.
    let began = labrt::now();
    let is_punctual = |longest: [Duration; 2]| longest.iter().all(|gap| *gap < 2 * HEARTBEAT);
    let longest = loop {
        labrt::sleep(PERIOD);
        let longest = take_silences();
        let is_done = is_punctual(longest) && written.load(Ordering::Acquire) >= WRITERS;
        if is_done || began.elapsed() > MAX_PERIODS * PERIOD {
            break longest;
        }
    };
    let seconds = began.elapsed().as_secs_f64();
    let written = written.load(Ordering::Acquire);
    writers.finish();

    println!("{written} writes; the leader was silent for {longest:?} at most");
    assert!(is_punctual(longest), "missed: {longest:?}");
    assert_eq!(cluster.leader(), Some(leader), "there was an election");
    assert!(written >= WRITERS, "{written} writes in {seconds:.0} s: the servers write nothing");
    let per_second = f64::from(written) / seconds;
    assert!(
        per_second <= MAX_WRITES_PER_SECOND,
        "{per_second:.0} writes a second: the disks are not slow"
    );
}

/// A server starts with an empty disk while the others run. Once it has recovered from the leader,
/// the cluster can lose the leader without losing the earlier writes.
#[test]
fn a_server_with_a_new_disk_recovers_while_the_others_serve() {
    const KEYS: u32 = 20;
    const LARGE_VALUE_BYTES: usize = 1_000_000;

    let cluster = Cluster::running(Program::Kvd, 3);
    let leader = cluster.wait_for_leader();
    let [new, other] = followers_of(leader);
    let key = |number: u32| base64(number.to_string());
    let mut client = cluster.client_of(&[leader]);

    // Write more than fits into one message of a snapshot.
    for number in 0..KEYS {
        let put = json!({ "key": key(number), "value": base64(vec![b'x'; LARGE_VALUE_BYTES]) });
        client.call("/v3/kv/put", &put).unwrap();
    }

    cluster.kill(new);
    std::fs::remove_dir_all(cluster.data_dir(new)).unwrap();
    cluster.start_server(new);
    wait_until("the server's recovery", || has_metric(&cluster, new, "kvd_refilling", 0));

    cluster.kill(leader);
    let mut client = cluster.client_of(&[new, other]);
    for number in 0..KEYS {
        let found = client.call("/v3/kv/range", &json!({ "key": key(number) })).unwrap();
        assert_eq!(bytes(&found["kvs"][0]["value"]).len(), LARGE_VALUE_BYTES);
    }
}

/// A copy of one server's data directory serves as a backup. Restored on all servers, it brings
/// back the earlier writes.
#[test]
fn a_backup_is_restored_on_all_servers() {
    let cluster = Cluster::running(Program::Kvd, 3);
    let saved = cluster.wait_for_follower();
    let put = |key| json!({ "key": base64(key), "value": base64("x") });
    cluster.client().call("/v3/kv/put", &put("before")).unwrap();
    let has_entry = || has_metric(&cluster, saved, "kvd_keys", 1);
    rig::wait_until("the entry on the server", Duration::from_secs(10), has_entry);

    cluster.stop(saved);
    let backup = cluster.file("backup");
    std::fs::create_dir_all(&backup).unwrap();
    copy_files(&cluster.data_dir(saved), &backup);
    cluster.start_server(saved);
    cluster.client().call("/v3/kv/put", &put("after")).unwrap();

    cluster.kill_all();
    for server in 0..3 {
        std::fs::remove_dir_all(cluster.data_dir(server)).unwrap();
        cluster.restore(server, &backup);
        cluster.start_server(server);
    }

    // The restored cluster accepts writes, and lacks the one that came after the backup.
    let mut client = cluster.client();
    client.call("/v3/kv/put", &put("again")).unwrap();
    let all = json!({ "key": base64("a"), "range_end": base64("c") });
    let found = client.call("/v3/kv/range", &all).unwrap();
    let keys: Vec<_> =
        found["kvs"].as_array().unwrap().iter().map(|entry| bytes(&entry["key"])).collect();
    assert_eq!(keys, [b"again".to_vec(), b"before".to_vec()]);
}

// ---- Full disks ----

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
        let run = |program: &str, words: &[&Path]| {
            Command::new(program).args(words).output().is_ok_and(|output| output.status.success())
        };
        let made = run("mkfs.ext4", &["-q".as_ref(), "-F".as_ref(), image]);
        if made && run("mount", &["-o".as_ref(), "loop".as_ref(), image, mount_point]) {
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
fn number_key(number: u32) -> serde_json::Value {
    base64(format!("{number:04}"))
}

/// The request that writes [`VALUE_BYTES`] to the key with this number.
fn put(number: u32) -> serde_json::Value {
    json!({ "key": number_key(number), "value": base64([b'x'; VALUE_BYTES]) })
}

/// Retries a write until there is enough disk space.
fn wait_for_write(client: &mut Client, number: u32) {
    let mut last_error = None;
    for _ in 0..1000 {
        match client.call("/v3/kv/put", &put(number)) {
            Ok(_) => return,
            Err(error) => last_error = Some(error),
        }
        labrt::sleep(Duration::from_millis(10));
    }
    panic!("writes are still rejected after 10 s: {last_error:?}");
}

/// A follower with a full disk waits, also after a restart, while the others continue. Once it has
/// free space, it catches up.
#[test]
fn a_server_waits_for_free_disk_space() {
    const KEYS: u32 = 20;
    const KEY_WHILE_FULL: u32 = KEYS;
    const LAST_KEY: u32 = KEYS + 1;

    let cluster = Cluster::running(Program::Kvd, 3);
    let leader = cluster.wait_for_leader();
    let [full, other] = followers_of(leader);
    let Some(disks) = give_small_disks(&cluster, &[full]) else { return };
    let filler = fill_leaving(&disks[&full], 3 << 20);

    // 3 MiB are too little for 2 MB of data and the snapshots of it.
    let mut others = cluster.client_of(&[leader, other]);
    for number in 0..4 * KEYS {
        others.call("/v3/kv/put", &put(number % KEYS)).unwrap();
    }

    // A slow follower may receive just one snapshot, which fits, so keep writing.
    let mut write_and_check_pauses = |times| {
        others.call("/v3/kv/put", &put(KEY_WHILE_FULL)).unwrap();
        cluster.rig.log(full + 1).matches("writes are paused").count() >= times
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
    survivors.call("/v3/kv/put", &put(LAST_KEY)).unwrap();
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

    let cluster = Cluster::running(Program::Kvd, 3);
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

    let refused = (0..1000).find_map(|number| client.call("/v3/kv/put", &put(number)).err());
    let refused = refused.expect("the disks must fill up before 100 MB").to_string();
    assert!(refused.contains("delete something first"), "{refused}");

    let deleted_range = json!({ "key": number_key(0), "range_end": number_key(DELETED_KEYS) });
    client.call("/v3/kv/deleterange", &deleted_range).unwrap();

    // The next snapshot frees the space of the deleted keys, so all but one must fit again.
    for round in 0..3 {
        for number in 0..DELETED_KEYS - 1 {
            wait_for_write(&mut client, number);
        }
        client.call("/v3/kv/deleterange", &deleted_range).unwrap();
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
        client.call("/v3/kv/put", &put(number)).unwrap();
    }

    let leader = cluster.wait_for_leader();
    let mut full = offsets_from_leader.map(|offset| (leader + offset) % 3);
    full.sort_unstable();
    let fillers = full.map(|server| fill_leaving(&disks[&server], VALUE_BYTES as u64));

    let [first_id, second_id] = full.map(|server| server + 1);
    let expected_error = format!("the disk is full on server {first_id}, {second_id}: ");
    wait_until(&expected_error, || {
        let refused = client.call("/v3/kv/put", &put(1)).err();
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
