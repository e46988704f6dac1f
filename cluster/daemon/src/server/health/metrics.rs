//! The metrics that every program has (`/metrics`), in the text format of Prometheus.
//!
//! [`Group::metrics`] begins a [`Page`] with the state of Raft and of the connections. The program
//! then appends its own metrics. Each has a head of two lines, and a line for each sample:
//!
//! ```text
//! # HELP kvd_peer_connected 1 if connected.
//! # TYPE kvd_peer_connected gauge
//! kvd_peer_connected{peer="2"} 1
//! kvd_peer_connected{peer="3"} 0
//! ```

use std::fmt::Write as _;

use raft::Raft;

use crate::server::group::Group;

/// Reads the value of one metric from the statistics of a connection.
type PeerMetric = fn(&wire::PeerStats) -> u64;

impl Group {
    /// The metrics of every server. Their names begin with `program`, in lower case. `is_full` is
    /// the value of `disk_full`, because programs differ in how much space they need.
    pub fn metrics(&self, raft: &Raft, program: &str, version: &str, is_full: bool) -> Page {
        let prefix = prefix(program);
        let mut page = Page::default();
        page.head(
            &format!("{prefix}_build_info"),
            "gauge",
            "Always 1. The label names the version.",
        );
        page.line(&format!("{prefix}_build_info{{version={version:?}}}"), 1.0);
        self.add_server_metrics(&mut page, &prefix, raft, is_full);
        self.add_peer_metrics(&mut page, &prefix);
        page
    }

    /// Adds the gauges for this server's role, log, disk and certificate.
    fn add_server_metrics(&self, page: &mut Page, prefix: &str, raft: &Raft, is_full: bool) {
        let (term, commit, applied, entries) = raft.inspect(|node| {
            let entries = node.last().index.get() - node.base().index.get();
            (node.term().get(), node.commit().get(), node.applied().get(), entries)
        });
        let executed = self.machine.get().map_or(applied, |machine| machine.executed_index().get());
        let apply_lag = commit.saturating_sub(executed);
        let leader = self.leader(raft).unwrap_or(0);
        let gauges = [
            ("term", "Raft's term.", term),
            ("leader_id", "Id of the leader, 0 if unknown.", leader.into()),
            ("is_leader", "1 on the leader.", raft.state().is_leader().into()),
            ("is_learner", "1 until a new member is promoted.", self.is_learner().into()),
            ("refilling", "1 while recovering a lost disk.", self.is_refilling(raft).into()),
            ("commit_index", "Last committed entry.", commit),
            ("delivered_index", "Last entry handed to the state machine.", applied),
            ("apply_lag", "Committed entries that the state machine lacks.", apply_lag),
            ("log_entries", "Entries in the log.", entries),
            ("log_bytes", "Bytes of the saved log.", raft.persist_bytes() as u64),
            ("disk_full", "1 if the disk is full.", is_full.into()),
        ];
        let certificate = self.certificate_time_left().map(|left| {
            ("certificate_seconds", "Time until the server's certificate expires.", left.as_secs())
        });
        for (name, help, value) in gauges.into_iter().chain(certificate) {
            page.number(&format!("{prefix}_{name}"), "gauge", help, value as f64);
        }
    }

    /// Adds the metrics that have a sample for each connection to another server.
    fn add_peer_metrics(&self, page: &mut Page, prefix: &str) {
        let peers = self.endpoint.peers();
        let mut add = |name: &str, kind: &str, help: &str, read: PeerMetric| {
            let values = peers.iter().map(|stats| (stats.peer, read(stats) as f64));
            page.by_peer(&format!("{prefix}_{name}"), kind, help, values);
        };

        add("peer_connected", "gauge", "1 if connected.", |peer| peer.connected.into());
        add("peer_connects_total", "counter", "Connections made.", |peer| peer.connects);
        add("peer_queue_bytes", "gauge", "Bytes to be sent.", |peer| peer.queue_bytes as u64);
        add("peer_calls", "gauge", "Calls without a reply yet.", |peer| peer.calls as u64);
        add("peer_dropped_total", "counter", "Calls dropped at a limit.", |peer| peer.dropped);
        add("peer_expired_total", "counter", "Calls that timed out.", |peer| peer.expired);
    }
}

/// The prefix of the names of a program's metrics.
pub(crate) fn prefix(program: &str) -> String {
    program.to_ascii_lowercase().replace(|letter: char| !letter.is_ascii_alphanumeric(), "_")
}

/// A page of metrics in the text format of Prometheus.
#[derive(Debug, Default)]
pub struct Page(pub String);

impl Page {
    /// Begins a metric. `kind` is `gauge`, `counter` or `histogram`.
    pub fn head(&mut self, name: &str, kind: &str, help: &str) {
        let _ = write!(self.0, "# HELP {name} {help}\n# TYPE {name} {kind}\n");
    }

    /// Adds a sample. `name` may end with labels.
    pub fn line(&mut self, name: &str, value: f64) {
        let _ = writeln!(self.0, "{name} {value}");
    }

    /// Adds a metric that has one sample.
    pub fn number(&mut self, name: &str, kind: &str, help: &str, value: f64) {
        self.head(name, kind, help);
        self.line(name, value);
    }

    /// Adds a metric that has one sample for each peer.
    pub(crate) fn by_peer(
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
