//! Slow disks and full disks.

use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::time::Duration;

use kvd::client::{Client, base64, bytes};
use serde_json::json;

use crate::disturbed::Disturbance;
use crate::processes::{Cluster, Program};
use crate::protocols::get;

/// The interval of heartbeats.
const HEARTBEAT: Duration = Duration::from_millis(100);

/// Every flush takes 500 ms on all servers, and one is always in progress. No heartbeat may be
/// late.
#[test]
fn heartbeats_continue_while_a_flush_takes_500_ms() {
    let cluster = Cluster::running(Program::Disturbed(None), 3);
    let leader = cluster.wait_for_leader();
    (0..3).for_each(|server| cluster.disturb(server, Disturbance::Slow(500_000, 500_000)));
    let (stop, written) = (Arc::new(AtomicBool::new(false)), Arc::new(AtomicU32::new(0)));
    let writers: Vec<_> = (0..4)
        .map(|number| {
            let (stop, written) = (Arc::clone(&stop), Arc::clone(&written));
            let address = cluster.address(leader).to_string();
            labrt::spawn(move || {
                let mut client = Client::new(vec![address], Duration::from_secs(10));
                let put = json!({ "key": base64(number.to_string()), "value": base64("x") });
                while !stop.load(Ordering::Acquire) {
                    let done = client.call_here("/v3/kv/put", &put).is_ok();
                    written.fetch_add(u32::from(done), Ordering::AcqRel);
                }
            })
        })
        .collect();
    let followers = [(leader + 1) % 3, (leader + 2) % 3];
    let silence = || followers.map(|to| cluster.link(leader, to).longest_silence());
    labrt::sleep(Duration::from_millis(500));
    silence();
    // A busy machine delays a heartbeat now and then, but a leader that waited for its disk would
    // be late in every period. Each writer succeeds about once a second.
    let began = labrt::now();
    let is_punctual = |longest: [Duration; 2]| longest.iter().all(|it| *it < 2 * HEARTBEAT);
    let longest = loop {
        labrt::sleep(Duration::from_secs(4));
        let longest = silence();
        let is_done = is_punctual(longest) && written.load(Ordering::Acquire) >= 4;
        if is_done || began.elapsed() > Duration::from_secs(40) {
            break longest;
        }
    };
    let seconds = began.elapsed().as_secs_f64();
    let written = written.load(Ordering::Acquire);
    stop.store(true, Ordering::Release);
    writers.into_iter().for_each(|writer| writer.join().unwrap());
    println!("{written} writes; the leader was silent for {longest:?} at most");
    assert!(is_punctual(longest), "missed: {longest:?}");
    assert_eq!(cluster.leader(), Some(leader), "there was an election");
    assert!(written >= 4, "{written} writes in {seconds:.0} s: the servers write nothing");
    let per_second = f64::from(written) / seconds;
    assert!(per_second <= 15.0, "{per_second:.0} writes a second: the disks are not slow");
}

/// A server starts with an empty disk while the others run. Once it has recovered from the leader,
/// the cluster can lose the leader without losing the earlier writes.
#[test]
fn a_server_with_a_new_disk_recovers_while_the_others_serve() {
    let cluster = Cluster::running(Program::Kvd, 3);
    let leader = cluster.wait_for_leader();
    let (new, other) = ((leader + 1) % 3, (leader + 2) % 3);
    let address = |server| cluster.address(server).to_string();
    let key = |number: u32| base64(number.to_string());
    let mut client = Client::new(vec![address(leader)], Duration::from_secs(10));
    // Write more than fits into one message of a snapshot.
    for number in 0..20 {
        let put = json!({ "key": key(number), "value": base64(vec![b'x'; 1_000_000]) });
        client.call("/v3/kv/put", &put).unwrap();
    }
    cluster.kill(new);
    std::fs::remove_dir_all(cluster.data_dir(new)).unwrap();
    cluster.start_server(new);
    wait_until("the server's recovery", || {
        get(cluster.address(new), "/metrics").contains("\nkvd_refilling 0\n")
    });
    cluster.kill(leader);
    let mut client = Client::new(vec![address(new), address(other)], Duration::from_secs(10));
    for number in 0..20 {
        let found = client.call("/v3/kv/range", &json!({ "key": key(number) })).unwrap();
        assert_eq!(bytes(&found["kvs"][0]["value"]).len(), 1_000_000);
    }
}

/// A mounted disk of 16 MiB. It is unmounted when the value is dropped.
struct SmallDisk<'a>(&'a Path);

impl SmallDisk<'_> {
    /// `None`, with a message, if this machine cannot mount disks.
    fn mount<'a>(image: &Path, at: &'a Path) -> Option<SmallDisk<'a>> {
        let file = std::fs::File::create(image).unwrap();
        file.set_len(16 << 20).unwrap();
        std::fs::create_dir_all(at).unwrap();
        let run = |program: &str, words: &[&Path]| {
            Command::new(program).args(words).output().is_ok_and(|output| output.status.success())
        };
        let made = run("mkfs.ext4", &["-q".as_ref(), "-F".as_ref(), image]);
        if made && run("mount", &["-o".as_ref(), "loop".as_ref(), image, at]) {
            return Some(SmallDisk(at));
        }
        println!("SKIPPED: a disk in a file needs root, mkfs.ext4 and loop devices");
        None
    }
}

impl Drop for SmallDisk<'_> {
    fn drop(&mut self) {
        let _ = Command::new("umount").arg("-l").arg(self.0).status(); // nothing else can be done
    }
}

pub fn copy(from: &Path, to: &Path) {
    for entry in std::fs::read_dir(from).unwrap().map(Result::unwrap) {
        if entry.file_type().unwrap().is_file() {
            std::fs::copy(entry.path(), to.join(entry.file_name())).unwrap();
        }
    }
}

/// Moves the data of these servers to small disks.
fn give_small_disks<'a>(
    cluster: &Cluster,
    folders: &'a [(usize, PathBuf)],
) -> Option<Vec<SmallDisk<'a>>> {
    folders.iter().for_each(|(server, _)| cluster.kill(*server));
    let mount = |(server, folder): &'a (usize, PathBuf)| {
        let old = cluster.file(&format!("old-{server}"));
        std::fs::rename(folder, &old).unwrap();
        let disk = SmallDisk::mount(&cluster.file(&format!("image-{server}")), folder)?;
        copy(&old, folder);
        Some(disk)
    };
    let disks = folders.iter().map(mount).collect::<Option<Vec<_>>>()?;
    folders.iter().for_each(|(server, _)| cluster.start_server(*server));
    cluster.wait_for_leader();
    Some(disks)
}

/// Writes a file that leaves this number of bytes free. The server may write at the same time.
fn fill(folder: &Path, left: u64) -> PathBuf {
    let mut file = std::fs::File::create(folder.join("other-file")).unwrap();
    while wal::free_bytes(folder) > left + 4096 {
        let bytes = (wal::free_bytes(folder) - left).min(64 << 10);
        file.write_all(&vec![1; usize::try_from(bytes).unwrap()]).unwrap();
        file.sync_all().unwrap(); // until then, the bytes count as free
    }
    folder.join("other-file")
}

#[track_caller]
fn wait_until(what: &str, holds: impl FnMut() -> bool) {
    rig::wait_until(what, Duration::from_secs(20), holds);
}

fn put(number: u32) -> serde_json::Value {
    json!({ "key": number_key(number), "value": base64([b'x'; 100_000]) })
}

/// A follower with a full disk waits, also after a restart, while the others continue. Once it has
/// free space, it catches up.
#[test]
fn a_server_waits_for_free_disk_space() {
    let cluster = Cluster::running(Program::Kvd, 3);
    let leader = cluster.wait_for_leader();
    let [full, other] = [1, 2].map(|after| (leader + after) % 3);
    let folders = [(full, cluster.data_dir(full))];
    let Some(_disk) = give_small_disks(&cluster, &folders) else { return };
    let filler = fill(&folders[0].1, 3 << 20);
    let client = |servers: [usize; 2]| {
        let servers = servers.map(|server| cluster.address(server).to_string());
        Client::new(servers.to_vec(), Duration::from_secs(10))
    };
    // 2 MB of data, and snapshots of it.
    let mut others = client([leader, other]);
    (0..80).for_each(|number| drop(others.call("/v3/kv/put", &put(number % 20)).unwrap()));
    // A slow follower may receive just one snapshot, which fits, so keep writing.
    let mut waits = |times| {
        others.call("/v3/kv/put", &put(20)).unwrap();
        cluster.rig.log(full + 1).matches("writes are paused").count() >= times
            && get(cluster.address(full), "/metrics").contains("\nkvd_disk_full 1\n")
    };
    wait_until("a warning about the full disk", || waits(1));
    cluster.stop(full);
    cluster.start_server(full);
    wait_until("another warning after the restart", || waits(2));

    std::fs::remove_file(filler).unwrap();
    cluster.kill(leader);
    let mut left = client([full, other]);
    left.call("/v3/kv/put", &put(21)).unwrap();
    for number in 0..22 {
        let found = left.call("/v3/kv/range", &json!({ "key": number_key(number) })).unwrap();
        assert_eq!(bytes(&found["kvs"][0]["value"]).len(), 100_000);
    }
    let has_space = || get(cluster.address(full), "/metrics").contains("\nkvd_disk_full 0\n");
    wait_until("a report of free disk space", has_space);
}

/// A server has missed writes, and its disk has no space for them. Its own store is small, and the
/// metric must show that it waits.
#[test]
fn a_server_without_space_to_catch_up_reports_a_full_disk() {
    let cluster = Cluster::running(Program::Kvd, 3);
    let folders = [(2, cluster.data_dir(2))];
    let Some(_disk) = give_small_disks(&cluster, &folders) else { return };
    cluster.kill(2);
    let filler = fill(&folders[0].1, 1 << 20);
    let servers = (0..2).map(|server| cluster.address(server).to_string()).collect();
    let mut client = Client::new(servers, Duration::from_secs(10));
    (0..30).for_each(|number| wait_for_write(&mut client, number));
    cluster.start_server(2);
    let shows = |line: &str| get(cluster.address(2), "/metrics").contains(line);
    wait_until("a report of the full disk", || shows("\nkvd_disk_full 1\n"));
    let ready = get(cluster.address(2), "/readyz");
    assert!(ready.contains("503 Service Unavailable"), "{ready}");
    std::fs::remove_file(filler).unwrap();
    wait_until("the server catches up", || {
        shows("\nkvd_disk_full 0\n") && shows("\nkvd_keys 30\n")
    });
}

/// Another program fills the leader's disk. Its log still fits, but no snapshot would.
#[test]
fn a_full_leader_hands_over_to_servers_with_free_space() {
    let cluster = Cluster::start(3);
    let folders = [0, 1, 2].map(|server| (server, cluster.data_dir(server)));
    let Some(_disks) = give_small_disks(&cluster, &folders) else { return };
    let servers = (0..3).map(|server| cluster.address(server).to_string()).collect();
    let mut client = Client::new(servers, Duration::from_secs(10));
    (0..10).for_each(|number| wait_for_write(&mut client, number));
    let full = cluster.wait_for_leader();
    fill(&folders[full].1, 500_000);
    wait_until("a different leader", || cluster.leader().is_some_and(|leader| leader != full));
    wait_for_write(&mut client, 10);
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

fn deletes_free_disk_space(small: &[usize]) {
    let cluster = Cluster::start(3);
    let folders: Vec<_> = small.iter().map(|server| (*server, cluster.data_dir(*server))).collect();
    let Some(_disks) = give_small_disks(&cluster, &folders) else { return };
    let servers = (0..3).map(|server| cluster.address(server).to_string()).collect();
    let mut client = Client::new(servers, Duration::from_secs(10));
    let refused = (0..1000).find_map(|number| client.call("/v3/kv/put", &put(number)).err());
    let refused = refused.expect("the disks must fill up before 100 MB").to_string();
    assert!(refused.contains("delete something first"), "{refused}");
    let half = json!({ "key": number_key(0), "range_end": number_key(20) });
    client.call("/v3/kv/deleterange", &half).unwrap();
    // The next snapshot frees the space of the deleted keys, so more fits than before.
    for round in 0..3 {
        for number in 0..19 {
            wait_for_write(&mut client, number);
        }
        client.call("/v3/kv/deleterange", &half).unwrap();
        assert!((0..3).all(|server| cluster.is_running(server)), "round {round}");
    }
    (0..3).for_each(|server| cluster.kill(server));
}

/// Retries a write until there is enough disk space.
fn wait_for_write(client: &mut Client, number: u32) {
    let mut last = None;
    let written = (0..1000).any(|_| {
        last = client.call("/v3/kv/put", &put(number)).err();
        last.is_none() || {
            labrt::sleep(Duration::from_millis(10));
            false
        }
    });
    assert!(written, "writes are still rejected after 10 s: {last:?}");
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

/// `full` has the positions of the servers to fill, counted from the leader, which is 0.
fn full_disks_are_reported(full: &[usize]) {
    let cluster = Cluster::start(3);
    let folders = [0, 1, 2].map(|server| (server, cluster.data_dir(server)));
    let Some(_disks) = give_small_disks(&cluster, &folders) else { return };
    let servers: Vec<_> = (0..3).map(|server| cluster.address(server).to_string()).collect();
    let mut client = Client::new(servers, Duration::from_secs(10));
    (0..20).for_each(|number| drop(client.call("/v3/kv/put", &put(number)).unwrap()));
    let leader = cluster.wait_for_leader();
    let mut full: Vec<usize> = full.iter().map(|after| (leader + after) % 3).collect();
    full.sort_unstable();
    let fillers: Vec<_> = full.iter().map(|server| fill(&folders[*server].1, 100_000)).collect();
    let named = format!("the disk is full on server {}, {}: ", full[0] + 1, full[1] + 1);
    wait_until(&named, || {
        let refused = client.call("/v3/kv/put", &put(1)).err();
        refused.is_some_and(|problem| problem.to_string().contains(&named))
    });
    let delete = json!({ "key": number_key(0) });
    wait_until("a delete, or an error that says to free disk space", || {
        let refused = client.call("/v3/kv/deleterange", &delete).err();
        refused
            .is_none_or(|problem| problem.to_string().contains(&format!("{named}free disk space")))
    });
    fillers.iter().for_each(|filler| std::fs::remove_file(filler).unwrap());
    wait_until("a successful delete", || client.call("/v3/kv/deleterange", &delete).is_ok());
    wait_for_write(&mut client, 1);
    assert!((0..3).all(|server| cluster.is_running(server)));
}

fn number_key(number: u32) -> serde_json::Value {
    base64(format!("{number:04}"))
}

/// A copy of one server's data directory serves as a backup. Restored on all servers, it brings
/// back the earlier writes.
#[test]
fn a_backup_is_restored_on_all_servers() {
    let cluster = Cluster::running(Program::Kvd, 3);
    let saved = (cluster.wait_for_leader() + 1) % 3;
    let client = || {
        let servers = (0..3).map(|server| cluster.address(server).to_string()).collect();
        Client::new(servers, Duration::from_secs(10))
    };
    let put = |key| json!({ "key": base64(key), "value": base64("x") });
    client().call("/v3/kv/put", &put("before")).unwrap();
    let has_entry = || get(cluster.address(saved), "/metrics").contains("\nkvd_keys 1\n");
    rig::wait_until("the entry on the server", Duration::from_secs(10), has_entry);
    cluster.stop(saved);
    let backup = cluster.file("backup");
    std::fs::create_dir_all(&backup).unwrap();
    copy(&cluster.data_dir(saved), &backup);
    cluster.start_server(saved);
    client().call("/v3/kv/put", &put("after")).unwrap();

    (0..3).for_each(|server| cluster.kill(server));
    for server in 0..3 {
        std::fs::remove_dir_all(cluster.data_dir(server)).unwrap();
        cluster.restore(server, &backup);
        cluster.start_server(server);
    }
    let mut client = client();
    client.call("/v3/kv/put", &put("again")).unwrap();
    let all = json!({ "key": base64("a"), "range_end": base64("c") });
    let found = client.call("/v3/kv/range", &all).unwrap();
    let keys: Vec<_> =
        found["kvs"].as_array().unwrap().iter().map(|it| bytes(&it["key"])).collect();
    assert_eq!(keys, [b"again".to_vec(), b"before".to_vec()]);
}
