//! Slow, full and replaced disks under real server processes.
//!
//! The tests of full disks are in [`full`], and that of a failing one is in [`failing`]. Servers
//! are numbered from 0.

mod failing;
mod full;

use std::path::Path;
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

/// Makes every flush take this long on all servers, which must run [`Program::Disturbed`].
fn slow_down_disks(cluster: &Cluster, micros: u64) {
    for server in 0..cluster.len() {
        cluster.disturb(server, Disturbance::Slow { min_micros: micros, max_micros: micros });
    }
}

/// The leader's longest silence towards each follower since the previous call.
fn take_silences(cluster: &Cluster, leader: usize) -> [Duration; 2] {
    followers_of(leader).map(|follower| cluster.link(leader, follower).longest_silence())
}

/// Whether the silences are too short for a heartbeat to have been left out.
fn is_punctual(silences: [Duration; 2]) -> bool {
    silences.iter().all(|silence| *silence < 2 * HEARTBEAT)
}

/// Measures the leader's silences period by period, until they are punctual and `has_written`
/// holds, or the time is up. Returns those of the last period.
///
/// A busy machine delays a heartbeat now and then, but a leader that waited for its disk would be
/// late in every period.
fn measure_silences(
    cluster: &Cluster,
    leader: usize,
    has_written: impl Fn() -> bool,
) -> [Duration; 2] {
    /// The length of one measurement, which spans eight slow flushes.
    const PERIOD: Duration = Duration::from_secs(4);
    const MAX_PERIODS: u32 = 10;

    take_silences(cluster, leader); // starts the first period
    let began = labrt::now();
    loop {
        labrt::sleep(PERIOD);
        let silences = take_silences(cluster, leader);
        let is_done = is_punctual(silences) && has_written();
        if is_done || began.elapsed() > MAX_PERIODS * PERIOD {
            return silences;
        }
    }
}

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

    let cluster = Cluster::start_program(Program::Disturbed(None), 3);
    let leader = cluster.wait_for_leader();
    slow_down_disks(&cluster, FLUSH_MICROS);

    // The writers keep the disks busy.
    let written = Arc::new(AtomicU32::new(0));
    let writers = start_writers(&cluster, leader, WRITERS, Arc::clone(&written));
    labrt::sleep(Duration::from_micros(FLUSH_MICROS));

    // Each writer succeeds about once a second.
    let began = labrt::now();
    let longest = measure_silences(&cluster, leader, || written.load(Ordering::Acquire) >= WRITERS);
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

    let cluster = Cluster::start(3);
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
    let cluster = Cluster::start(3);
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
