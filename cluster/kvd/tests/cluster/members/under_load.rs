//! Membership changes on real servers while clients write. A change must lose no acknowledged
//! write, stall the cluster only briefly, and leave few outcomes unknown.
//!
//! Each test begins with servers 1 to 3, so every higher id names a newcomer. `servers.run` starts
//! a server, `servers.kv_member` runs a `kv member` command that must succeed, and
//! `servers.member_entry` formats `ID=ADDRESS`.

use std::ops::Range;
use std::process::Output;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use kvd::client::{Client, base64, number};
use labrt::{Instant, Mutex, random_range};
use serde_json::json;

use super::{EXIT_REMOVED, Replacement};
use crate::fixed_ports::{Servers, TIMEOUT};
use crate::writers::Writers;
use crate::{CLIENTS, check_history, clients, number_from_env};

// ---- Removing a server that has clients ----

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

    servers.kv_member(&["add", &servers.member_entry(4)]);
    servers.kv_member(&["promote", "4"]);
    removal_has_begun.store(true, Ordering::Relaxed);
    servers.kv_member(&["remove", &old.to_string()]);
    assert_eq!(servers.exit_code(old), Some(EXIT_REMOVED));
    let counts = writers.finish();

    // Each client may lose one outcome to the removal, and one to each election.
    let max_unknown = 1 + servers.term() - first_term;
    let is_right = |counts: &WriteCounts| counts.written > 0 && counts.unknown <= max_unknown;
    assert!(counts.iter().all(is_right), "written and unknown: {counts:?}, at most {max_unknown}");
}

// ---- Replacing a dead server ----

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
    servers.kv_member(&["replace", "3", &servers.member_entry(4)]);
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
    servers.kv_member(&["replace", "3", &servers.member_entry(4)]);
    servers.kill(servers.wait_for_leader());
    servers.wait_for_leader();
}

// ---- Changes during crashes of the leader ----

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
        repeat_change(servers, step, &String::from_utf8_lossy(&stderr), run);
    }
}

/// Repeats a `kv member` command that has failed with `first_error`. It must now succeed, or be
/// refused in a way which shows that the first attempt has taken effect after all.
fn repeat_change(servers: &Servers, step: [&str; 2], first_error: &str, run: u64) {
    const ALREADY_DONE: [&str; 3] = ["a voter already", "a member already", "is not a member"];

    let output = servers.member_command(&step).output().unwrap();
    let error = String::from_utf8_lossy(&output.stderr);
    let is_done = ALREADY_DONE.iter().any(|refusal| error.contains(refusal));
    assert!(output.status.success() || is_done, "run {run}, {step:?}: {first_error}, {error}");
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
