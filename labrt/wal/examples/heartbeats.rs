//! How long heartbeats and commits wait while servers write large snapshots.
//!
//! ```console
//! cargo run --release -p wal --example heartbeats -- 1024
//! ```
//! The argument is the size of the snapshot in MiB. Three Raft servers run in this process, on
//! threads and on files under the system's temporary directory (`TMPDIR`). All three write a
//! snapshot at the same time, as servers with equal logs do. docs/reference/limits.md has a result.

use std::error::Error;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use labrpc::{Network, Server};
use labrt::channel::Receiver;
use labrt::{now, sleep};
use raft::{ApplyMsg, Index, Options, Raft, Tuning};

const SERVERS: usize = 3;

/// How often to look for a new heartbeat, which is the resolution of the measurement.
const POLL_INTERVAL: Duration = Duration::from_micros(500);

/// How long to watch the idle cluster, which gives the baseline.
const IDLE_TIME: Duration = Duration::from_secs(3);

/// The busy cluster is watched for at least this long, however small the snapshot is.
const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(100);

const PAUSE_BETWEEN_COMMITS: Duration = Duration::from_millis(5);

fn main() -> Result<(), Box<dyn Error>> {
    let mebibytes: usize = std::env::args().nth(1).ok_or("usage: heartbeats MIB")?.parse()?;
    let dir = std::env::temp_dir().join(format!("wal-heartbeats-{}", std::process::id()));
    let cluster = Cluster::start(&dir)?;
    let term = cluster.leader().state().term;

    measure_idle_heartbeats(&cluster);
    let snapshot = Arc::new(vec![7_u8; mebibytes << 20]);
    measure_heartbeats_during_snapshots(&cluster, &snapshot);
    measure_commits_during_snapshots(&cluster, &snapshot);
    assert_eq!(cluster.leader().state().term, term, "there was an election");

    cluster.stop();
    std::fs::remove_dir_all(&dir)?;
    Ok(())
}

fn measure_idle_heartbeats(cluster: &Cluster) {
    cluster.commit();
    let idle_gap = cluster.longest_heartbeat_gap(IDLE_TIME, || true);
    println!("longest time between two heartbeats: {:.1} ms idle", millis(idle_gap));
}

fn measure_heartbeats_during_snapshots(cluster: &Cluster, snapshot: &Arc<Vec<u8>>) {
    let index = cluster.begin_snapshots(snapshot);
    let began = now();
    let busy_gap = cluster.longest_heartbeat_gap(HEARTBEAT_INTERVAL, || cluster.has_saved(index));

    let mebibytes = snapshot.len() >> 20;
    println!(
        "longest time between two heartbeats: {:.1} ms while {mebibytes} MiB are written three \
         times ({:.1} s)",
        millis(busy_gap),
        began.elapsed().as_secs_f64()
    );
}

fn measure_commits_during_snapshots(cluster: &Cluster, snapshot: &Arc<Vec<u8>>) {
    let index = cluster.begin_snapshots(snapshot);
    let mut latencies = Vec::new();
    while !cluster.has_saved(index) {
        let began = now();
        cluster.commit();
        latencies.push(began.elapsed());
        sleep(PAUSE_BETWEEN_COMMITS);
    }

    latencies.sort();
    println!(
        "{} commits meanwhile: median {:.1} ms, longest {:.1} ms",
        latencies.len(),
        millis(latencies[latencies.len() / 2]),
        millis(latencies[latencies.len() - 1])
    );
}

fn millis(duration: Duration) -> f64 {
    duration.as_secs_f64() * 1e3
}

/// Raft servers on an in-process network, where each is named after its position in `members`.
struct Cluster {
    network: Network,
    members: Vec<Member>,
    leader: usize,
}

struct Member {
    raft: Raft,
    applied: Receiver<ApplyMsg>,
}

impl Member {
    /// Starts server `me`, with a new data directory under `dir`.
    fn start(network: &Network, dir: &Path, me: usize) -> Result<Member, Box<dyn Error>> {
        let mut peers = Vec::new();
        for to in 0..SERVERS {
            let name = format!("{me}>{to}");
            peers.push(network.make_end(name.as_str())?);
            network.connect(name.as_str(), to.to_string().as_str())?;
            network.enable(name.as_str(), true)?;
        }

        let persister = wal::open(dir.join(me.to_string()), wal::Options::default())?;
        persister.declare_new()?;
        let tuning = Tuning::default();
        let (raft, applied) = Raft::start(Options { peers, me, persister, tuning })?;
        network.add_server(me.to_string().as_str(), Server::new().add(raft.service()));
        Ok(Member { raft, applied })
    }
}

impl Cluster {
    /// Starts the servers, and waits until they have elected a leader.
    fn start(dir: &Path) -> Result<Cluster, Box<dyn Error>> {
        let network = Network::new();
        let mut members = Vec::new();
        for me in 0..SERVERS {
            members.push(Member::start(&network, dir, me)?);
        }

        loop {
            sleep(Duration::from_millis(10));
            if let Some(leader) = members.iter().position(|member| member.raft.state().is_leader())
            {
                return Ok(Cluster { network, members, leader });
            }
        }
    }

    fn leader(&self) -> &Raft {
        &self.members[self.leader].raft
    }

    /// Proposes a small entry, and waits until all servers have applied it.
    fn commit(&self) -> Index {
        let index = self.leader().propose(vec![1; 100]).expect("it leads").index;
        for member in &self.members {
            while member.applied.recv().expect("it runs").index() < index {}
        }
        index
    }

    /// Has all servers save `data` as a snapshot, in the background. Returns the snapshot's index.
    fn begin_snapshots(&self, data: &Arc<Vec<u8>>) -> Index {
        let index = self.commit();
        for member in &self.members {
            let raft = member.raft.clone();
            let data = Arc::clone(data);
            labrt::spawn(move || raft.snapshot(index, data));
        }
        index
    }

    /// Whether all servers have finished their snapshot at `index`.
    fn has_saved(&self, index: Index) -> bool {
        self.members.iter().all(|member| member.raft.inspect(|node| node.base().index) >= index)
    }

    /// Watches the RPCs that reach a follower, for at least `min_time` and until `is_done`.
    fn longest_heartbeat_gap(&self, min_time: Duration, is_done: impl Fn() -> bool) -> Duration {
        let follower = ((self.leader + 1) % SERVERS).to_string();
        let count_rpcs = || self.network.count(follower.as_str()).unwrap_or(0);

        let began = now();
        let mut last_arrival = began;
        let mut last_count = count_rpcs();
        let mut longest = Duration::ZERO;
        while began.elapsed() < min_time || !is_done() {
            sleep(POLL_INTERVAL);
            let count = count_rpcs();
            if count != last_count {
                longest = longest.max(last_arrival.elapsed());
                last_arrival = now();
                last_count = count;
            }
        }
        longest.max(last_arrival.elapsed())
    }

    fn stop(self) {
        for member in &self.members {
            member.raft.kill();
        }
    }
}
