//! Counts and times, and their text for Prometheus.

use std::fmt::Write as _;
use std::panic::{RefUnwindSafe, UnwindSafe};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use daemon::{certs, identity};
use labrt::{Instant, Mutex};

use crate::limit::{Limit, Machine};

/// A number that only grows.
#[derive(Debug, Default)]
pub struct Count(AtomicU64);

impl Count {
    pub fn add(&self, more: u64) {
        self.0.fetch_add(more, Ordering::Relaxed);
    }

    pub fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

/// Upper limits of the buckets, in microseconds. The last bucket has none.
const LIMITS: [u64; 14] = [
    100, 250, 500, 1000, 2500, 5000, 10_000, 25_000, 50_000, 100_000, 250_000, 500_000, 1_000_000,
    2_500_000,
];

/// A histogram of times.
#[derive(Debug, Default)]
pub struct Times {
    classes: [Count; LIMITS.len() + 1],
    micros: Count,
}

impl Times {
    pub fn add(&self, time: Duration) {
        let micros = u64::try_from(time.as_micros()).unwrap_or(u64::MAX);
        self.classes[LIMITS.partition_point(|limit| *limit < micros)].add(1);
        self.micros.add(micros);
    }

    fn write(&self, text: &mut Page, name: &str, help: &str) {
        text.head(name, "histogram", help);
        let mut total = 0;
        for (class, limit) in self.classes.iter().zip(LIMITS) {
            total += class.get();
            let seconds = limit as f64 / 1e6;
            text.line(&format!("{name}_bucket{{le=\"{seconds}\"}}"), total as f64);
        }
        total += self.classes[LIMITS.len()].get();
        text.line(&format!("{name}_bucket{{le=\"+Inf\"}}"), total as f64);
        text.line(&format!("{name}_sum"), self.micros.get() as f64 / 1e6);
        text.line(&format!("{name}_count"), total as f64);
    }
}

/// The counters of one server.
#[derive(Debug, Default)]
pub struct Stats {
    /// From the arrival of a write at the leader to its execution.
    pub writes: Times,
    /// From the arrival of a read at the leader to its answer.
    pub reads: Times,
    pub syncs: Times,
    /// Transactions without a reply.
    pub failures: Count,
    pub accepted: Count,
    /// Client connections that were closed because of a limit.
    pub refused: Count,
    pub resp: Count,
    pub http: Count,
    pub grpc: Count,
    pub(crate) machine: OnceLock<Machine>,
    /// The answer to [`AskRoom`](crate::limit::AskRoom). 0: not known yet.
    pub(crate) room: AtomicU64,
    /// `None`: not known yet.
    pub(crate) limit: Mutex<Option<Limit>>,
    /// Whether the store, or what the leader sends, is too large for the disk.
    pub(crate) is_full: AtomicBool,
}

// The locks of this type are never held while its other fields change, so a panic leaves no half
// update. The first release had these traits.
impl UnwindSafe for Stats {}
impl RefUnwindSafe for Stats {}

impl Stats {
    /// Whether the disk has the data of a member. `false` before the server knows whether its disk
    /// was emptied, and until it is refilled.
    pub(crate) fn has_data(&self) -> bool {
        self.machine.get().is_none_or(|machine| identity::has_data(&machine.disk))
    }

    /// The time until the server's certificate ends. `None` without TLS.
    pub(crate) fn certificate_left(&self) -> Option<Duration> {
        self.machine.get()?.tls.as_ref().map(certs::valid_for)
    }

    /// Counts the outcome of a transaction that began at this time.
    pub(crate) fn count<T, E>(&self, times: &Times, began: Instant, outcome: &Result<T, E>) {
        match outcome {
            Ok(_) => times.add(began.elapsed()),
            Err(_) => self.failures.add(1),
        }
    }

    pub fn write(&self, page: &mut Page) {
        self.writes.write(page, "kvd_write_seconds", "Time of a write on the leader.");
        self.reads.write(page, "kvd_read_seconds", "Time of a read on the leader.");
        self.syncs.write(page, "kvd_fsync_seconds", "Time of a sync of the log.");
        let counts = [
            ("kvd_failures_total", "Transactions without a reply.", &self.failures),
            ("kvd_connections_total", "Client connections accepted.", &self.accepted),
            ("kvd_connections_refused_total", "Connections closed at a limit.", &self.refused),
            ("kvd_resp_commands_total", "Commands over RESP.", &self.resp),
            ("kvd_http_requests_total", "Requests over HTTP.", &self.http),
            ("kvd_grpc_calls_total", "Calls over gRPC.", &self.grpc),
        ];
        let is_full = self.is_full.load(Ordering::Relaxed);
        page.number("kvd_disk_full", "gauge", "1 if the disk has no room.", f64::from(is_full));
        for (name, help, count) in counts {
            page.number(name, "counter", help, count.get() as f64);
        }
    }
}

/// A page of metrics in the text format of Prometheus.
#[derive(Debug, Default)]
pub struct Page(pub String);

impl Page {
    fn head(&mut self, name: &str, kind: &str, help: &str) {
        let _ = write!(self.0, "# HELP {name} {help}\n# TYPE {name} {kind}\n");
    }

    fn line(&mut self, name: &str, value: f64) {
        let _ = writeln!(self.0, "{name} {value}");
    }

    pub fn number(&mut self, name: &str, kind: &str, help: &str, value: f64) {
        self.head(name, kind, help);
        self.line(name, value);
    }

    /// One number for each peer.
    pub fn by_peer(
        &mut self,
        name: &str,
        kind: &str,
        help: &str,
        values: impl Iterator<Item = (u32, f64)>,
    ) {
        self.head(name, kind, help);
        for (peer, value) in values {
            self.line(&format!("{name}{{peer=\"{peer}\"}}"), value);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_histogram_counts_up() {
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
            assert!(page.0.lines().any(|have| have == line), "{line} is not in {}", page.0);
        }
    }
}
