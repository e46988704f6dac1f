//! Parts 4B and 4C: clients keep reading and writing through partitions, crashes and snapshots.
//!
//! In the course's tests, the faults begin when the clients stop, so few operations overlap a
//! fault. Here each fault lasts until the clients have completed a number of operations, however
//! slow the service is. Each test prints how many operations have overlapped each kind of fault,
//! and `maintenance/marks.txt` sets a minimum for these counts.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use kvapi::Version;
use labrpc::LinkFaults;
use labrt::{Instant, JoinHandle};
use raft::Tuning;
use tester::kv::{KvHarness, Op, TestClerk};
use tester::{Group, lab_test};

use crate::harness::call_record::Penalty;
use crate::harness::{MAX_RAFT_STATE, Servers, Versioned};

// Coverage points: `reach` counts an occurrence, and `declare` lists the points even at zero.
labrt::marks! {
    enum Overlap in "an operation overlaps" {
        Partition = "a partition",
        Crash = "a crash",
        Snapshot = "the transfer of a snapshot",
    }
}

const SERVERS: usize = 5;
const CLIENTS: usize = 5;
/// There are few keys, so that clients compete for them.
const KEYS: usize = 3;
/// The operations that are completed during one partition or crash.
const OPS_PER_FAULT: u64 = 60;
/// The operations that are completed between two faults.
const OPS_BETWEEN_FAULTS: u64 = 10;
/// The clients that join the minority during a partition, for one operation each.
const LATE_CLIENTS: u64 = 5;
/// The latency of the calls to a server that has returned, so that it takes a while to catch up.
const CATCH_UP_LATENCY: Duration = Duration::from_millis(80);

/// The history must be linearizable, although many operations overlap a partition or a crash.
#[test]
fn clients_work_through_faults_4b() {
    lab_test!(|| run_through_faults("Test: busy clients, partitions, crashes (4B)", None, None));
}

/// Without pre-vote and check-quorum, a leader in a minority keeps its role, and a server that
/// returns deposes the leader. If your Raft has neither, this is a second run of the same test.
#[test]
fn clients_work_through_faults_on_plain_raft_4b() {
    let title = "Test: busy clients, partitions, crashes, plain Raft (4B)";
    lab_test!(move || run_through_faults(title, None, Some(Tuning::paper())));
}

/// The servers that return catch up from snapshots, while the clients keep working.
#[test]
fn clients_work_through_faults_4c() {
    let title = "Test: busy clients, partitions, crashes, snapshots (4C)";
    lab_test!(move || run_through_faults(title, Some(MAX_RAFT_STATE), None));
}

/// Servers catch up from snapshots, on a Raft without pre-vote and check-quorum.
#[test]
fn clients_work_through_faults_on_plain_raft_4c() {
    let title = "Test: busy clients, partitions, crashes, snapshots, plain Raft (4C)";
    lab_test!(move || run_through_faults(title, Some(MAX_RAFT_STATE), Some(Tuning::paper())));
}

/// Lets a partition and a crash hit the leader first, and then a random server. Finally all servers
/// crash. The clients complete a few operations between the faults.
fn run_through_faults(title: &str, max_raft_state: Option<usize>, tuning: Option<Tuning>) {
    let mut busy =
        BusyCluster::start(title, Servers { max_raft_state, tuning, ..Servers::new(SERVERS) });
    let faults = [BusyCluster::partition, BusyCluster::crash_minority];

    for fault in faults {
        busy.wait_for_ops(OPS_BETWEEN_FAULTS);
        let leader = busy.replicas.leader();
        fault(&mut busy, leader);
    }
    for fault in faults {
        busy.wait_for_ops(OPS_BETWEEN_FAULTS);
        fault(&mut busy, labrt::random_range(0..SERVERS));
    }

    busy.crash_all();
    busy.wait_for_ops(2 * OPS_BETWEEN_FAULTS);
    busy.finish();
}

// ---- The clients ----

/// What the clients share.
#[derive(Default)]
struct Workload {
    /// The newest version of each key that any client has seen. With it, many Puts succeed.
    versions: [AtomicU64; KEYS],
    /// A counter that makes every value unique.
    next_value: AtomicU64,
    is_over: AtomicBool,
}

impl Workload {
    /// Makes one operation after another until the test is over.
    fn run_client(&self, harness: &KvHarness, clerk: &TestClerk) {
        while !self.is_over.load(Ordering::SeqCst) {
            self.operate(harness, clerk);
            // Half of the operations follow immediately, so that the operations of different
            // clients overlap.
            let pause_ms = labrt::random_range(0..80_u64).saturating_sub(40);
            labrt::sleep(Duration::from_millis(pause_ms));
        }
    }

    /// A Get or a Put of a random key. Its result is checked later, as part of the history.
    fn operate(&self, harness: &KvHarness, clerk: &TestClerk) {
        let key_index = labrt::random_range(0..KEYS);
        let key = format!("k{key_index}");
        let newest = &self.versions[key_index];

        let seen_version = if labrt::random_bool(0.5) {
            harness.get(clerk, &key).map(|(_, version)| version)
        } else {
            let value = format!("v{}", self.next_value.fetch_add(1, Ordering::SeqCst));
            let version = Version::new(newest.load(Ordering::SeqCst));
            harness.put(clerk, &key, &value, version).map(|()| version.next())
        };
        newest.fetch_max(seen_version.map_or(0, Version::get), Ordering::SeqCst);
    }
}

// ---- The cluster and its faults ----

/// The time during which a fault was in force.
struct FaultPeriod {
    kind: Overlap,
    time: Range<Instant>,
}

impl FaultPeriod {
    fn overlaps(&self, op: &Op) -> bool {
        let returned_at = op.returned.as_ref().map_or(op.call, |(at, _)| *at);
        op.call < self.time.end && returned_at > self.time.start
    }
}

/// A group, and the clients that keep it busy.
struct BusyCluster {
    harness: KvHarness,
    replicas: Versioned,
    group: Group,
    has_snapshots: bool,
    workload: Arc<Workload>,
    /// One clerk for each client. A partition changes which servers they can reach.
    clerks: Vec<TestClerk>,
    /// The tasks that run the workload.
    clients: Vec<JoinHandle<()>>,
    /// The faults that have ended so far.
    faults: Vec<FaultPeriod>,
}

impl BusyCluster {
    /// Starts the servers and the clients.
    fn start(title: &str, servers: Servers) -> BusyCluster {
        Penalty::FailureAtEnd.enforce();
        Overlap::declare();
        let has_snapshots = servers.max_raft_state.is_some();
        let (harness, replicas) = servers.start_versioned(title);

        let workload = Arc::new(Workload::default());
        let clerks: Vec<TestClerk> = (0..CLIENTS).map(|_| harness.make_clerk()).collect();
        let mut clients = Vec::new();
        for clerk in &clerks {
            let harness = harness.clone();
            let clerk = clerk.clone();
            let workload = Arc::clone(&workload);
            clients.push(tester::spawn(move || workload.run_client(&harness, &clerk)));
        }

        let group = harness.cluster().group(0);
        BusyCluster {
            harness,
            replicas,
            group,
            has_snapshots,
            workload,
            clerks,
            clients,
            faults: Vec::new(),
        }
    }

    /// Waits until the clients have completed this many more operations.
    fn wait_for_ops(&self, ops: u64) {
        let wanted = self.harness.cluster().ops() + ops;
        // A client exits early only if it has failed the test.
        while self.harness.cluster().ops() < wanted
            && !self.clients.iter().any(JoinHandle::is_finished)
        {
            self.harness.cluster().check_timeout();
            labrt::sleep(Duration::from_millis(10));
        }
    }

    /// Stops the clients, checks the history, and counts the operations that have overlapped each
    /// fault.
    fn finish(self) {
        self.workload.is_over.store(true, Ordering::SeqCst);
        for client in self.clients {
            KvHarness::join(client);
        }
        self.harness.check_porcupine();

        report_overlaps(&self.harness.log().ops(), &self.faults);
        self.harness.cleanup();
    }
}

/// Prints how many operations have overlapped each kind of fault, and records that as coverage.
fn report_overlaps(ops: &[Op], faults: &[FaultPeriod]) {
    for &kind in Overlap::ALL {
        let overlaps = |op| faults.iter().any(|fault| fault.kind == kind && fault.overlaps(op));
        let count = ops.iter().filter(|&op| overlaps(op)).count();

        for _ in 0..count {
            kind.reach();
        }
        if count > 0 {
            runner::current().line(&format!("  {}: {count} times", kind.text()));
        }
    }
}

/// The faults. Each is undone before its method returns.
impl BusyCluster {
    /// Separates `server` and one other server from the rest, with clients on both sides.
    fn partition(&mut self, server: usize) {
        let (majority, minority) = self.group.make_partition(server);
        let begin = labrt::now();
        self.group.partition(&majority, &minority);
        self.divide_clerks(&majority, &minority);

        // The minority's client is stuck in an operation that began before the majority's writes,
        // so an old value would be a legal answer for it. Only clients that arrive later can expose
        // a stale read.
        let ops_between_arrivals = OPS_PER_FAULT / (LATE_CLIENTS + 1);
        let mut late_clerks = Vec::new();
        let mut late_clients = Vec::new();
        for _ in 0..LATE_CLIENTS {
            self.wait_for_ops(ops_between_arrivals);
            let harness = self.harness.clone();
            let workload = Arc::clone(&self.workload);
            let clerk = harness.make_clerk_to(&minority);
            late_clerks.push(clerk.clone());
            late_clients.push(tester::spawn(move || workload.operate(&harness, &clerk)));
        }
        self.wait_for_ops(ops_between_arrivals);
        self.faults.push(FaultPeriod { kind: Overlap::Partition, time: begin..labrt::now() });

        // Heal the partition, which lets the late clients finish.
        for clerk in self.clerks.iter().chain(&late_clerks) {
            clerk.client().connect_all();
        }
        self.catch_up(&minority);
        for client in late_clients {
            KvHarness::join(client);
        }
    }

    /// Confines the first clerk to the minority, and all others to the majority.
    fn divide_clerks(&self, majority: &[usize], minority: &[usize]) {
        for (number, clerk) in self.clerks.iter().enumerate() {
            let side = if number == 0 { minority } else { majority };
            clerk.client().disconnect_all();
            clerk.client().connect_to(&self.group.server_names_of(side));
        }
    }

    /// Crashes `server` and one other server, and restarts them.
    fn crash_minority(&mut self, server: usize) {
        let (_, minority) = self.group.make_partition(server);
        let begin = labrt::now();
        for &server in &minority {
            self.crash(server);
        }
        self.wait_for_ops(OPS_PER_FAULT);
        self.faults.push(FaultPeriod { kind: Overlap::Crash, time: begin..labrt::now() });

        for &server in &minority {
            self.group.start_server(server);
        }
        self.catch_up(&minority);
    }

    /// Crashes all servers while operations are in progress, and restarts them.
    fn crash_all(&mut self) {
        let begin = labrt::now();
        for server in 0..SERVERS {
            self.crash(server);
        }
        self.group.start_servers();
        self.faults.push(FaultPeriod { kind: Overlap::Crash, time: begin..labrt::now() });
    }

    /// Crashes a server. On threads, where no task can be stopped, it is shut down instead.
    fn crash(&self, server: usize) {
        if self.group.crash_server(server).is_err() {
            self.group.shutdown_server(server);
        }
    }

    /// Reconnects servers that have fallen behind, over slow links.
    fn catch_up(&mut self, behind: &[usize]) {
        let begin = labrt::now();
        let installed = self.count_snapshot_receivers(behind);
        self.set_latency_to(behind, CATCH_UP_LATENCY);
        self.group.connect_all();

        let last_installed_at = self.wait_for_catch_up(behind, installed);
        self.set_latency_to(behind, Duration::ZERO);
        if let Some(end) = last_installed_at {
            self.faults.push(FaultPeriod { kind: Overlap::Snapshot, time: begin..end });
        }
    }

    /// Lets the clients work while the servers that are `behind` catch up. `installed` is how many
    /// of those had received a snapshot before they were reconnected.
    ///
    /// Returns when the last of the others was seen to get its snapshot, or `None` if none did.
    fn wait_for_catch_up(&self, behind: &[usize], mut installed: usize) -> Option<Instant> {
        const OPS_PER_POLL: u64 = 5;
        /// The clients work for this long even if no snapshot is expected.
        const MIN_POLLS: u64 = 4;
        /// A server may catch up without a snapshot, so give up after the length of two faults.
        const MAX_POLLS: u64 = 2 * OPS_PER_FAULT / OPS_PER_POLL;

        let mut last_installed_at = None;
        for poll in 0..MAX_POLLS {
            let expects_snapshot = self.has_snapshots && installed < behind.len();
            if poll >= MIN_POLLS && !expects_snapshot {
                break;
            }
            self.wait_for_ops(OPS_PER_POLL);
            if self.count_snapshot_receivers(behind) > installed {
                installed = self.count_snapshot_receivers(behind);
                last_installed_at = Some(labrt::now());
            }
        }
        last_installed_at
    }

    /// How many of `servers` have received a snapshot since they started. The simulator does not
    /// show any snapshot after the first.
    fn count_snapshot_receivers(&self, servers: &[usize]) -> usize {
        servers.iter().filter(|&&server| self.group.node(server).has_received_snapshot()).count()
    }

    fn set_latency_to(&self, receivers: &[usize], latency: Duration) {
        for from in 0..SERVERS {
            for &to in receivers {
                self.group.set_link(from, to, LinkFaults { latency, ..LinkFaults::default() });
            }
        }
    }
}
