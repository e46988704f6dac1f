//! The cost of a Put, and the memory of the process, for a growing number of clients and for larger
//! values.
//!
//! ```text
//! cargo bench -p benches --bench clients                      the table
//! cargo bench -p benches --bench clients -- threads 200 5     200 clients, values of 5 bytes
//! ```
//!
//! Three servers on a reliable network, with snapshots at 1,000 bytes of Raft state. Each client
//! has its own key. Each row is measured in a process of its own.

#![expect(clippy::disallowed_methods, reason = "it measures real time and starts processes")]

mod server;

use std::fs;
use std::process::Command;
use std::time::{Duration, Instant};

use kvapi::{Clerk as _, Version};
use kvraft::versioned::Clerk;
use tester::{Cluster, ClusterOptions};

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// For each row: the back end, the number of clients, and the size of a value in bytes.
const ROWS: [(&str, u64, usize); 12] = [
    ("simulated", 1, 5),
    ("simulated", 20, 5),
    ("simulated", 200, 5),
    ("simulated", 1000, 5),
    ("simulated", 1, 1_000),
    ("simulated", 1, 10_000),
    ("simulated", 1, 100_000),
    ("simulated", 1, 1_000_000),
    ("threads", 1, 5),
    ("threads", 20, 5),
    ("threads", 100, 5),
    ("threads", 200, 5),
];

/// The number of Puts of all clients together: 40,000, or as many as write 500 MB.
fn total_puts(bytes: usize) -> u64 {
    (500_000_000 / bytes as u64).min(40_000)
}

/// All clients make their share of the Puts. Returns the duration of the shortest Put.
fn puts(clients: u64, bytes: usize) -> Duration {
    let cluster = Cluster::new(ClusterOptions::new(3), server::start);
    let names = cluster.group(0).server_names();
    let client = |number: u64| {
        let client = cluster.make_client();
        let clerk = Clerk::new(client.ends_to(&names)).expect("three servers");
        labrt::spawn(move || {
            let key = number.to_string();
            let value = "v".repeat(bytes);
            let mut shortest = Duration::MAX;
            for version in 0..total_puts(bytes) / clients {
                let start = labrt::now();
                clerk.put(&key, &value, Version::new(version)).expect("nobody else writes");
                shortest = shortest.min(start.elapsed());
            }
            shortest
        })
    };

    let clients: Vec<_> = (0..clients).map(client).collect();
    let shortest = clients.into_iter().map(|client| client.join().expect("it ends"));
    let shortest = shortest.min().expect("there are clients");
    cluster.cleanup();
    shortest
}

/// The CPU time of this process, which Linux counts in ticks of 10 ms.
fn cpu_time() -> Duration {
    let stat = fs::read_to_string("/proc/self/stat").unwrap_or_default();

    // The program's name is in parentheses. User and system time are fields 12 and 13 after it.
    let fields = stat.rsplit(')').next().unwrap_or_default().split_whitespace();
    let ticks: u64 = fields.skip(11).take(2).filter_map(|field| field.parse::<u64>().ok()).sum();
    Duration::from_millis(10 * ticks)
}

/// The largest size of this process in memory so far, in KiB.
fn peak_memory_kib() -> u64 {
    let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
    let line = status.lines().find_map(|line| line.strip_prefix("VmHWM:"));
    line.and_then(|line| line.split_whitespace().next()?.parse().ok()).unwrap_or_default()
}

/// Measures and prints one row. The peak of memory never falls, so each needs a new process.
fn row(backend: &str, clients: u64, bytes: usize) {
    let cpu_before = cpu_time();
    let memory_before = peak_memory_kib();
    let begin = Instant::now();
    let shortest = if backend == "threads" {
        puts(clients, bytes)
    } else {
        let config = labrt::sim::Config::new(1).time_limit(Duration::from_secs(3600));
        labrt::sim::run(config, move || puts(clients, bytes)).result.expect("a run without faults")
    };

    let puts = total_puts(bytes) as f64;
    let cpu_micros = (cpu_time() - cpu_before).as_secs_f64() * 1e6 / puts;
    let memory_kib = (peak_memory_kib() - memory_before) as f64;
    println!(
        "{backend:<10}{clients:>8}{bytes:>10}{cpu_micros:>12.1}{:>14.1}{:>12.0}{:>14.0}{:>12.0}",
        begin.elapsed().as_secs_f64() * 1e6 / puts,
        shortest.as_nanos() as f64 / 1e3,
        memory_kib / 1024.0,
        memory_kib / clients as f64,
    );
}

fn main() {
    let arguments: Vec<String> =
        std::env::args().skip(1).filter(|argument| !argument.starts_with('-')).collect();
    if let [backend, clients, bytes] = &arguments[..] {
        let clients = clients.parse().expect("a number of clients");
        return row(backend, clients, bytes.parse().expect("the size of a value"));
    }
    println!(
        "{:<10}{:>8}{:>10}{:>12}{:>14}{:>12}{:>14}{:>12}",
        "", "clients", "bytes", "CPU µs/Put", "µs/Put", "shortest µs", "peak MiB", "KiB/client"
    );

    let program = std::env::current_exe().expect("the path of this program");
    for (backend, clients, bytes) in ROWS {
        let row = Command::new(&program)
            .args([backend, &clients.to_string(), &bytes.to_string()])
            .status();
        assert!(
            row.is_ok_and(|status| status.success()),
            "{backend}, {clients} clients, {bytes} bytes"
        );
    }
}
