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

/// Limits the data that a row writes, so that rows with large values make fewer Puts.
const MAX_TOTAL_BYTES: u64 = 500_000_000;
const MAX_TOTAL_PUTS: u64 = 40_000;

/// The work that one row of the table measures.
#[derive(Clone, Copy)]
struct Load {
    clients: u64,
    value_bytes: usize,
}

const SIMULATED_LOADS: &[Load] = &[
    Load { clients: 1, value_bytes: 5 },
    Load { clients: 20, value_bytes: 5 },
    Load { clients: 200, value_bytes: 5 },
    Load { clients: 1000, value_bytes: 5 },
    Load { clients: 1, value_bytes: 1_000 },
    Load { clients: 1, value_bytes: 10_000 },
    Load { clients: 1, value_bytes: 100_000 },
    Load { clients: 1, value_bytes: 1_000_000 },
];

const THREAD_LOADS: &[Load] = &[
    Load { clients: 1, value_bytes: 5 },
    Load { clients: 20, value_bytes: 5 },
    Load { clients: 100, value_bytes: 5 },
    Load { clients: 200, value_bytes: 5 },
];

impl Load {
    /// The number of Puts of all clients together.
    fn total_puts(self) -> u64 {
        (MAX_TOTAL_BYTES / self.value_bytes as u64).min(MAX_TOTAL_PUTS)
    }

    /// Starts a cluster and runs all clients concurrently. Returns the shortest time of a Put.
    fn run(self) -> Duration {
        let cluster = Cluster::new(ClusterOptions::new(3), server::start);
        let servers = cluster.group(0).server_names();

        let mut tasks = Vec::new();
        for number in 0..self.clients {
            let client = cluster.make_client();
            let clerk = Clerk::new(client.ends_to(&servers)).expect("three servers");
            tasks.push(labrt::spawn(move || self.run_client(&clerk, &number.to_string())));
        }

        let times = tasks.into_iter().map(|task| task.join().expect("it ends"));
        let shortest = times.min().expect("there are clients");
        cluster.cleanup();
        shortest
    }

    /// Like [`run`](Load::run), but in the simulator, so the result is in virtual time.
    fn simulate(self) -> Duration {
        let config = labrt::sim::Config::new(1).time_limit(Duration::from_hours(1));
        labrt::sim::run(config, move || self.run()).result.expect("a run without faults")
    }

    /// Makes one client's share of the Puts. Returns the time of the shortest.
    fn run_client(self, clerk: &Clerk, key: &str) -> Duration {
        let value = "v".repeat(self.value_bytes);
        let mut shortest = Duration::MAX;
        for version in 0..self.total_puts() / self.clients {
            let start = labrt::now();
            clerk.put(key, &value, Version::new(version)).expect("nobody else writes");
            shortest = shortest.min(start.elapsed());
        }
        shortest
    }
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
fn measure_row(backend: &str, load: Load) {
    let cpu_before = cpu_time();
    let memory_before = peak_memory_kib();
    let start = Instant::now();
    let shortest = if backend == "threads" { load.run() } else { load.simulate() };

    let micros_per_put = |total: Duration| total.as_secs_f64() * 1e6 / load.total_puts() as f64;
    let cpu_micros = micros_per_put(cpu_time() - cpu_before);
    let peak_kib = (peak_memory_kib() - memory_before) as f64;
    let wall_micros = micros_per_put(start.elapsed());

    let Load { clients, value_bytes } = load;
    let shortest_micros = shortest.as_nanos() as f64 / 1e3;
    let peak_mib = peak_kib / 1024.0;
    let kib_per_client = peak_kib / clients as f64;
    println!(
        "{backend:<10}{clients:>8}{value_bytes:>10}{cpu_micros:>12.1}{wall_micros:>14.1}\
         {shortest_micros:>12.0}{peak_mib:>14.0}{kib_per_client:>12.0}"
    );
}

/// Prints the heading, and starts this program again for each row.
fn measure_table() {
    println!(
        "{:<10}{:>8}{:>10}{:>12}{:>14}{:>12}{:>14}{:>12}",
        "", "clients", "bytes", "CPU µs/Put", "µs/Put", "shortest µs", "peak MiB", "KiB/client"
    );

    let program = std::env::current_exe().expect("the path of this program");
    for (backend, loads) in [("simulated", SIMULATED_LOADS), ("threads", THREAD_LOADS)] {
        for Load { clients, value_bytes } in loads {
            let arguments = [backend, &clients.to_string(), &value_bytes.to_string()];
            let status = Command::new(&program).args(arguments).status();
            let has_succeeded = status.is_ok_and(|status| status.success());
            assert!(has_succeeded, "{backend}, {clients} clients, {value_bytes} bytes");
        }
    }
}

fn main() {
    // Skip options, such as the `--bench` that cargo adds.
    let arguments: Vec<String> =
        std::env::args().skip(1).filter(|argument| !argument.starts_with('-')).collect();
    if let [backend, clients, value_bytes] = &arguments[..] {
        let clients = clients.parse().expect("a number of clients");
        let value_bytes = value_bytes.parse().expect("the size of a value");
        measure_row(backend, Load { clients, value_bytes });
    } else {
        measure_table();
    }
}
