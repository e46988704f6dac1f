//! Key/value servers under faults generated from the seed, then healed: every history is judged,
//! and the cluster must agree and serve again.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use kvapi::{Error, Version};
use kvraft::Reads;
use rsm::StateMachine;
use tester::TestOptions;
use tester::kv::append::element;
use tester::kv::make_keys;
use tester::nemesis::Lasting;
use tester::nemesis::{self, LIVENESS, Limits, Nemesis, Schedule};
use tester::{Cluster, lab_test};

use crate::harness::{MAX_RAFT_STATE, Running, Servers, in_words, read_at};

/// Few, so that clients meet.
const KEYS: usize = 3;

/// The keys of a run. A crowd has more of them, or the order of its operations could hardly be
/// found.
fn keys_of(schedule: &Schedule) -> Vec<String> {
    make_keys(KEYS.max(schedule.clients / 4))
}

/// The versioned service with snapshots. Catches: Puts executed twice or lost over a crash or a
/// snapshot, stale Gets, `ErrVersion` for what may have happened, clerks and waiters that hang.
#[test]
fn nemesis_4c() {
    lab_test!(|| versioned("random faults", &nemesis::schedule(&Limits::default())));
}

/// The test demanded that all servers agree while no client did anything. After the new leader's
/// election none of them could know that the last entries were committed (§5.4.2), and had to say
/// so. Found by seed 197; here the two faults that were left.
#[test]
fn nemesis_agreement_needs_a_new_entry_4c() {
    lab_test!(nemesis::replay(include_str!("schedules/agreement_needs_a_new_entry.json")), || {
        versioned("a new leader without new entries", &nemesis::schedule(&Limits::default()))
    });
}

/// The nemesis asked a leader whether it led while its disk hung. A Raft that holds its lock while
/// it saves does not answer before the fault ends, and the nemesis never ended it.
#[test]
fn nemesis_leader_with_a_hanging_disk_4c() {
    lab_test!(nemesis::replay(include_str!("schedules/leader_with_a_hanging_disk.json")), || {
        versioned("the leader's disk hangs", &nemesis::schedule(&Limits::default()))
    });
}

/// The service with Put, Append and Get, with snapshots, and requests that arrive twice. Catches
/// also: sessions forgotten over a crash or a snapshot, late copies that are executed again.
#[test]
fn nemesis_kv3b() {
    lab_test!(|| append(Reads::Logged, &drawn()));
}

/// The same, with Gets that are not in the log.
#[test]
fn nemesis_read_index_kv3b() {
    lab_test!(|| append(Reads::ReadIndex, &drawn()));
}

/// Faults for a service that executes a request once, however often it arrives.
fn drawn() -> Schedule {
    nemesis::schedule(&Limits::default().client_duplicates(true))
}

/// Tests under a fault that stays for the whole run: each service must go on serving.
macro_rules! lasting {
    ($($kind:ident: $versioned:ident, $append:ident, $read_index:ident;)*) => {$(
        #[test]
        fn $versioned() {
            lab_test!(|| versioned(stringify!($kind), &nemesis::lasting(Lasting::$kind, &[3, 5])));
        }

        #[test]
        fn $append() {
            lab_test!(|| append(Reads::Logged, &nemesis::lasting(Lasting::$kind, &[3, 5])));
        }

        #[test]
        fn $read_index() {
            lab_test!(|| append(Reads::ReadIndex, &nemesis::lasting(Lasting::$kind, &[3, 5])));
        }
    )*};
}

lasting! {
    DeadServer: nemesis_dead_server, nemesis_append_dead_server, nemesis_reads_dead_server;
    DeafServer: nemesis_deaf_server, nemesis_append_deaf_server, nemesis_reads_deaf_server;
    DeafLeader: nemesis_deaf_leader, nemesis_append_deaf_leader, nemesis_reads_deaf_leader;
    MuteLeader: nemesis_mute_leader, nemesis_append_mute_leader, nemesis_reads_mute_leader;
    Star: nemesis_star, nemesis_append_star, nemesis_reads_star;
    Chain: nemesis_chain, nemesis_append_chain, nemesis_reads_chain;
    MissingLink: nemesis_missing_link, nemesis_append_missing_link, nemesis_reads_missing_link;
    FlappingServer: nemesis_flapping, nemesis_append_flapping, nemesis_reads_flapping;
    SlowDisk: nemesis_slow_disk, nemesis_append_slow_disk, nemesis_reads_slow_disk;
    HangingDisk: nemesis_hanging_disk, nemesis_append_hanging_disk, nemesis_reads_hanging_disk;
    FailedDisk: nemesis_failed_disk, nemesis_append_failed_disk, nemesis_reads_failed_disk;
    EmptiedDisks: nemesis_emptied_disks, nemesis_append_emptied_disks, nemesis_reads_emptied_disks;
    FrozenLeader: nemesis_frozen_leader, nemesis_append_frozen_leader, nemesis_reads_frozen_leader;
    FastClock: nemesis_fast_clock, nemesis_append_fast_clock, nemesis_reads_fast_clock;
    HundredDays: nemesis_hundred_days, nemesis_append_hundred_days, nemesis_reads_hundred_days;
    DistantServers: nemesis_distant, nemesis_append_distant, nemesis_reads_distant;
    CorruptedMessages: nemesis_corrupted, nemesis_append_corrupted, nemesis_reads_corrupted;
    LargeSnapshots: nemesis_large, nemesis_append_large, nemesis_reads_large;
    Crowd: nemesis_crowd, nemesis_append_crowd, nemesis_reads_crowd;
}

/// Under this seed, a leader replicated a large value while the oracle took its figures. The oracle
/// then counted the bytes of the leader, and not those of the client.
#[test]
fn nemesis_large_value_in_a_sample() {
    lab_test!(TestOptions::default().seed(522), || {
        versioned("large snapshots", &nemesis::lasting(Lasting::LargeSnapshots, &[3, 5]));
    });
}

/// Under these seeds, all servers ran for leader within the time of one message, and votes split
/// again and again.
#[test]
fn nemesis_distant_candidates() {
    let options = |seed| TestOptions::default().seed(seed);
    let schedule = || nemesis::lasting(Lasting::DistantServers, &[3, 5]);
    lab_test!(options(20), move || versioned("distant servers", &schedule()));
    lab_test!(options(24), move || append(Reads::Logged, &schedule()));
    lab_test!(options(107), move || append(Reads::Logged, &schedule()));
}

pub fn leader_of<M: StateMachine>(
    cluster: &Cluster,
    running: &Running<M>,
) -> impl Fn() -> Option<usize> + Send + Sync + 'static {
    let (group, running) = (cluster.group(0), running.clone());
    move || {
        let rafts = running.rafts();
        rafts
            .iter()
            .find(|(i, raft)| group.is_responsive(**i) && raft.state().is_leader())
            .map(|(&i, _)| i)
    }
}

/// After the faults: all clients come to an end, `serve` does, and all servers come to have the
/// same state. One limit for all. Returns a server whose state still has other bytes.
///
/// A leader commits what earlier leaders have left behind only together with an entry of its own
/// term (§5.4.2). So clients must go on while the servers come to agree: `serve` is called until
/// they do.
fn liveness<M: StateMachine>(
    running: &Running<M>,
    clients: &[labrt::JoinHandle<()>],
    serve: impl Fn() + Send + 'static,
) -> Option<usize> {
    let healed = labrt::now();
    let left = || LIVENESS.saturating_sub(healed.elapsed());
    nemesis::within(left(), "a client is still waiting for an answer", || {
        clients.iter().all(labrt::JoinHandle::is_finished)
    });
    let served = Arc::new(AtomicBool::new(false));
    let agreed = Arc::new(AtomicBool::new(false));
    let (first, enough) = (Arc::clone(&served), Arc::clone(&agreed));
    let serving = tester::spawn(move || {
        while !enough.load(Ordering::SeqCst) {
            serve();
            first.store(true, Ordering::SeqCst);
            labrt::sleep(Duration::from_millis(200));
        }
    });
    nemesis::within(left(), "a new clerk is still waiting for an answer", || {
        served.load(Ordering::SeqCst)
    });
    let mut differing = running.differing();
    while differing.is_some() && !left().is_zero() {
        labrt::sleep(Duration::from_millis(10));
        differing = running.differing();
    }
    agreed.store(true, Ordering::SeqCst);
    serving.join().expect("it ends when it is told");
    differing
}

/// Equal states may have different bytes. So the answers of `server` and of another one decide.
fn compare_answers(h: &tester::kv::KvHarness, server: usize, keys: &[String]) {
    let group = h.cluster().group(0);
    let other = (server + 1) % group.n();
    let [own, others] = [server, other].map(|i| {
        labrt::sleep(Duration::from_secs(1)); // until it has the last entries
        read_at(h, i, keys)
    });
    let Some(at) = (0..keys.len()).find(|&at| own[at] != others[at]) else { return };
    let has_received = [server, other].iter().any(|&i| group.node(i).has_received_snapshot());
    let hint = match (&own[at], &others[at]) {
        (Ok((one, _)), Ok((other, _))) if has_received && one == other => {
            "\nhint: only the versions differ, and a snapshot was delivered: does it have them?"
        }
        _ => "",
    };
    tester::fatal!(
        "the same log gives the same state: Get({}) returns {} at S{server}, and {} at \
         S{other}{hint}",
        keys[at],
        in_words(&own[at]),
        in_words(&others[at])
    );
}

fn servers_of(schedule: &Schedule) -> Servers {
    let (max_raft_state, tuning) = (Some(MAX_RAFT_STATE), Some(schedule.tuning()));
    Servers { max_raft_state, tuning, has_nemesis: true, ..Servers::new(schedule.servers) }
}

fn versioned(faults: &str, schedule: &Schedule) {
    let title = format!("Test: nemesis, {faults} (4C)");
    let (h, running) = servers_of(schedule).set_up_versioned(&title, false);
    let nemesis = Nemesis::start(h.cluster(), schedule, leader_of(h.cluster(), &running));
    let (theirs, plan) = (h.clone(), schedule.clone());
    let clients = h.spawn_clients(schedule.clients, move |me, clerk| {
        versioned_client(&theirs, clerk, &plan, me);
    });
    nemesis.finish();
    let last = h.clone();
    let differing = liveness(&running, &clients, move || {
        let clerk = last.make_clerk();
        for key in make_keys(KEYS) {
            let version = last.get(&clerk, &key).map_or(Version::ZERO, |(_, version)| version);
            let _ = last.put(&clerk, &key, "last", version);
            let _ = last.get(&clerk, &key);
        }
    });
    if let Some(server) = differing {
        compare_answers(&h, server, &keys_of(schedule));
    }
    h.cleanup();
}

fn versioned_client(
    h: &tester::kv::KvHarness,
    clerk: &tester::kv::TestClerk,
    schedule: &Schedule,
    me: usize,
) {
    let (keys, padding) = (keys_of(schedule), schedule.padding());
    let mut versions = vec![Version::ZERO; keys.len()];
    for number in schedule.rounds() {
        let which = labrt::random_range(0..keys.len());
        let key = &keys[which];
        if labrt::random_bool(0.4) {
            if let Ok((_, version)) = h.get(clerk, key) {
                versions[which] = version;
            }
            continue;
        }
        match h.put(clerk, key, &format!("{me}.{number}{padding}"), versions[which]) {
            Ok(()) => versions[which] = versions[which].next(),
            Err(Error::Version | Error::Maybe | Error::NoKey) => {
                if let Ok((_, version)) = h.get(clerk, key) {
                    versions[which] = version;
                }
            }
            Err(error) => panic!("Put({key}) gave {error}"),
        }
    }
}

fn append(reads: Reads, schedule: &Schedule) {
    let (h, running) = Servers { reads, ..servers_of(schedule) }.set_up();
    h.cluster().begin("Test: nemesis (3B)");
    let nemesis = Nemesis::start(h.cluster(), schedule, leader_of(h.cluster(), &running));
    let (theirs, plan) = (h.clone(), schedule.clone());
    let clients = h.spawn_clients(schedule.clients, move |me, clerk| {
        let (keys, padding) = (keys_of(&plan), plan.padding());
        for number in plan.rounds() {
            let key = &keys[labrt::random_range(0..keys.len())];
            let text = element(me, number as usize) + &padding;
            match labrt::random_range(0..10) {
                0..4 => drop(theirs.get(clerk, key)),
                4 => theirs.put(clerk, key, &text),
                _ => theirs.append(clerk, key, &text),
            }
        }
    });
    nemesis.finish();
    let last = h.clone();
    let differing = liveness(&running, &clients, move || {
        let clerk = last.make_clerk();
        for key in make_keys(KEYS) {
            last.append(&clerk, &key, "last");
            let value = last.get(&clerk, &key);
            assert!(value.ends_with("last"), "{key}: {value}");
        }
    });
    if let Some(server) = differing {
        tester::fatal!("liveness: the servers have not come to agree: S{server} has another state");
    }
    h.cleanup();
}
