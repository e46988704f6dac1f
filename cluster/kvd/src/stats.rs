//! Counters and latency histograms, and their text format for Prometheus.
//!
//! All threads of a server update one [`Stats`], without locks. The page `/metrics` shows it.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

pub use daemon::health::Page;
use labrt::Instant;

/// A number that only grows.
#[derive(Debug, Default)]
pub struct Count(AtomicU64);

impl Count {
    pub fn add(&self, amount: u64) {
        self.0.fetch_add(amount, Ordering::Relaxed);
    }

    pub fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

/// Upper limits of the buckets, in microseconds. The last bucket has none.
const BUCKET_LIMITS_MICROS: [u64; 14] = [
    100, 250, 500, 1000, 2500, 5000, 10_000, 25_000, 50_000, 100_000, 250_000, 500_000, 1_000_000,
    2_500_000,
];

/// A histogram of durations.
#[derive(Debug, Default)]
pub struct Times {
    /// Each duration is counted in one bucket. Prometheus wants cumulative counts, which `write`
    /// computes.
    buckets: [Count; BUCKET_LIMITS_MICROS.len() + 1],
    total_micros: Count,
}

impl Times {
    pub fn add(&self, time: Duration) {
        let micros = u64::try_from(time.as_micros()).unwrap_or(u64::MAX);
        self.buckets[BUCKET_LIMITS_MICROS.partition_point(|limit| *limit < micros)].add(1);
        self.total_micros.add(micros);
    }

    /// Appends the histogram to `page` as the metric `name`, in seconds.
    fn write(&self, page: &mut Page, name: &str, help: &str) {
        page.head(name, "histogram", help);
        let mut total = 0;
        for (bucket, limit) in self.buckets.iter().zip(BUCKET_LIMITS_MICROS) {
            total += bucket.get();
            let seconds = limit as f64 / 1e6;
            page.line(&format!("{name}_bucket{{le=\"{seconds}\"}}"), total as f64);
        }

        total += self.buckets[BUCKET_LIMITS_MICROS.len()].get();
        page.line(&format!("{name}_bucket{{le=\"+Inf\"}}"), total as f64);
        page.line(&format!("{name}_sum"), self.total_micros.get() as f64 / 1e6);
        page.line(&format!("{name}_count"), total as f64);
    }
}

/// The counters of one server.
#[derive(Debug, Default)]
pub struct Stats {
    /// From the arrival of a write at the leader to its execution.
    pub writes: Times,
    /// From the arrival of a read at the leader to its answer.
    pub reads: Times,
    /// The time that each sync of the log takes.
    pub syncs: Times,
    /// Transactions without a reply.
    pub failures: Count,
    /// Connections that were accepted.
    pub accepted: Count,
    /// Client connections that were closed because of a limit.
    pub refused: Count,
    /// Commands of Redis clients.
    pub resp: Count,
    /// HTTP requests, including those for etcd's JSON gateway.
    pub http: Count,
    /// Calls over gRPC.
    pub grpc: Count,
    /// A gauge that says whether the disk lacks space for the store, or for what the leader sends.
    pub(crate) is_full: AtomicBool,
}

impl Stats {
    /// Records the latency of a read that has succeeded, or counts its failure.
    pub(crate) fn record_read<T, E>(&self, began: Instant, outcome: &Result<T, E>) {
        match outcome {
            Ok(_) => self.reads.add(began.elapsed()),
            Err(_) => self.failures.add(1),
        }
    }

    /// Appends all histograms and counters to the page `/metrics`.
    pub fn write(&self, page: &mut Page) {
        self.writes.write(page, "kvd_write_seconds", "Latency of writes on the leader.");
        self.reads.write(page, "kvd_read_seconds", "Latency of reads on the leader.");
        self.syncs.write(page, "kvd_fsync_seconds", "Latency of syncs of the log.");

        let counts = [
            ("kvd_failures_total", "Transactions without a reply.", &self.failures),
            ("kvd_connections_total", "Client connections accepted.", &self.accepted),
            ("kvd_connections_refused_total", "Connections closed at a limit.", &self.refused),
            ("kvd_resp_commands_total", "Commands over RESP.", &self.resp),
            ("kvd_http_requests_total", "Requests over HTTP.", &self.http),
            ("kvd_grpc_calls_total", "Calls over gRPC.", &self.grpc),
        ];
        for (name, help, count) in counts {
            page.number(name, "counter", help, count.get() as f64);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn histogram_buckets_are_cumulative() {
        let times = Times::default();
        for micros in [50, 100, 101, 3_000_000] {
            times.add(Duration::from_micros(micros));
        }

        let mut page = Page::default();
        times.write(&mut page, "t", "Help.");
        for line in [
            "t_bucket{le=\"0.0001\"} 2",
            "t_bucket{le=\"2.5\"} 3",
            "t_bucket{le=\"+Inf\"} 4",
            "t_count 4",
        ] {
            assert!(page.0.lines().any(|actual| actual == line), "{line} is not in {}", page.0);
        }
    }
}
