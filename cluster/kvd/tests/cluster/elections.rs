//! The time without a leader after the leader is killed or stopped.
//!
//! `CLUSTER_ELECTIONS=100` sets the number of elections of each kind.

use std::time::Duration;

use kvd::client::{Client, base64, number};
use serde_json::json;

use crate::number_from_env;
use crate::processes::{Cluster, id_of};

/// How the leader fails.
#[derive(Clone, Copy)]
enum Outage {
    /// Its process is killed, which closes its connections.
    Crash,
    /// Its process is paused, so the others notice only its silence.
    Pause,
}

impl Outage {
    fn signal(self) -> &'static str {
        match self {
            Outage::Crash => "KILL",
            Outage::Pause => "STOP",
        }
    }
}

/// Whether `server`, to which `client` is connected, claims to lead and then executes a write.
fn serves_as_leader(client: &mut Client, server: usize) -> bool {
    let Ok(status) = client.call_here("/v3/maintenance/status", &json!({})) else { return false };
    let id = id_of(server) as u64;
    let put = json!({ "key": base64("probe"), "value": base64("x") });
    number(&status["leader"]) == id && client.call_here("/v3/kv/put", &put).is_ok()
}

/// Waits until another server leads and has executed a write. The wait is what the test measures,
/// so this polls every millisecond.
fn wait_for_successor(cluster: &Cluster, old_leader: usize) {
    let began = labrt::now();
    let others: Vec<usize> = (0..cluster.len()).filter(|server| *server != old_leader).collect();
    let client = |server: &usize| {
        Client::new(vec![cluster.address(*server).to_string()], Duration::from_secs(5))
    };
    let mut clients: Vec<Client> = others.iter().map(client).collect();

    loop {
        for (&server, client) in others.iter().zip(&mut clients) {
            if serves_as_leader(client, server) {
                return;
            }
        }
        assert!(began.elapsed() < Duration::from_secs(30), "nobody leads");
        labrt::sleep(Duration::from_millis(1));
    }
}

/// Takes the leader out, and measures the time until its successor has executed a write. Then
/// brings the old leader back.
fn measure_failover(cluster: &Cluster, outage: Outage) -> Duration {
    let old_leader = cluster.wait_for_leader();
    // The kill comes at a random moment between two heartbeats.
    labrt::sleep(Duration::from_millis(labrt::random_range(300..500)));

    let began = labrt::now();
    match outage {
        Outage::Crash => cluster.kill(old_leader),
        Outage::Pause => cluster.signal(old_leader, "STOP"),
    }
    wait_for_successor(cluster, old_leader);
    let failover_time = began.elapsed();

    match outage {
        Outage::Crash => cluster.start_server(old_leader),
        Outage::Pause => cluster.signal(old_leader, "CONT"),
    }
    failover_time
}

#[test]
fn another_server_leads_soon() {
    let count = number_from_env("CLUSTER_ELECTIONS").unwrap_or(5) as usize;
    let cluster = Cluster::start(3);
    for outage in [Outage::Crash, Outage::Pause] {
        let signal = outage.signal();
        let mut times: Vec<Duration> =
            (0..count).map(|_| measure_failover(&cluster, outage)).collect();
        times.sort_unstable();

        // The 99th percentile. With fewer than 100 samples, this is the maximum.
        let p99 = times[(count * 99).div_ceil(100) - 1];
        println!(
            "without a leader after SIG{signal}: median {:?}, p99 {p99:?}, longest {:?} of {count}",
            times[times.len() / 2],
            times[times.len() - 1]
        );
        assert!(p99 < Duration::from_secs(1), "SIG{signal}: {times:?}");
    }
}
