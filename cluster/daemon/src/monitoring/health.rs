//! Whether a server is ready (`/readyz`), and the metrics that every program has (`/metrics`).
//!
//! A rolling restart waits for one server to be ready before it stops the next. So "ready" means
//! more than "running": see [`Group::await_ready`]. The check never blocks, and repeats itself on a
//! timer instead.

use std::fmt::Write as _;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use labrt::Instant;
use raft::Raft;
use raft::consensus::Past;

use crate::certs;
use crate::identity::has_data;
use crate::membership::group::{Group, Role};
use crate::membership::report::{self, has_room};

/// A server is not ready if it needs longer than this to catch up with the leader.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(1);

/// The pause between two checks of whether the server has caught up.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// The pause before the leader is asked again which servers it can reach.
const PEERS_INTERVAL: Duration = Duration::from_millis(200);

// The reasons for which a server is not ready, although it still serves clients.
const FULL: &str = "the disk is full";
const FILES_MISSING: &str = "files were deleted or damaged in the data directory: see the log";
const PEER_UNREACHABLE: &str = "this server cannot reach a voter that the leader can reach, so no \
                                new leader could be elected: see the log, and check the firewall";

/// Whether a server that is not ready for this reason still serves clients through its leader.
#[doc(hidden)]
pub fn still_serves(reason: &str) -> bool {
    [FULL, FILES_MISSING, PEER_UNREACHABLE].contains(&reason)
}

/// Receives the result of a readiness check, or the reason why the server is not ready. It is
/// called on any thread and must not block.
pub type Readiness = Box<dyn FnOnce(Result<(), &'static str>) + Send>;

/// Reads the value of one metric from the statistics of a connection.
type PeerMetric = fn(&wire::PeerStats) -> u64;

impl Group {
    /// The id of the leader, as far as this server knows.
    pub(crate) fn leader(&self, raft: &Raft) -> Option<u32> {
        let number = raft.inspect(|node| node.leader())?;
        Some(self.peers().get(number.get())?.id)
    }

    /// Whether this server is a learner: it receives the log, but has not been promoted yet.
    pub(crate) fn is_learner(&self) -> bool {
        self.peers().iter().any(|peer| peer.id == self.id && peer.role == Role::Learner)
    }

    /// Whether this server may have started with an empty disk and has not recovered from the
    /// leader yet. It does not vote until then.
    pub fn is_refilling(&self, raft: &Raft) -> bool {
        let is_member = || {
            raft.inspect(|node| node.past()) == Past::Member && self.disk.get().is_none_or(has_data)
        };
        self.peers().len() > 1 && !is_member()
    }

    /// Whether this server lacks the disk space for more entries.
    pub(crate) fn is_full(&self, raft: &Raft) -> bool {
        self.disk.get().is_some_and(|disk| !has_room(raft, disk))
    }

    /// The time until this server's certificate expires. `None` without TLS.
    pub(crate) fn certificate_left(&self) -> Option<Duration> {
        self.certificate_expires.map(|expires| expires.saturating_sub(certs::today()))
    }

    /// Finishes a readiness check once the leader has answered. A server is ready if it could stand
    /// in for a server that is stopped: it votes, it has its files, free disk space and a valid
    /// certificate, it catches up within a second (on its disk too), and it reaches enough voters
    /// to elect the next leader. `has_caught_up` compares it with the leader's answer. Does not
    /// block.
    pub fn await_ready(
        self: &Arc<Group>,
        raft: &Raft,
        has_caught_up: impl Fn() -> bool + Send + 'static,
        then: Readiness,
    ) {
        let deadline = labrt::now() + CATCH_UP_TIMEOUT;

        // A follower applies entries before it has saved them, and would lose them if it stopped.
        // The goal is the commit index at the time that it has first caught up.
        let goal = OnceLock::new();
        let has_saved = {
            let raft = raft.clone();
            move || {
                has_caught_up()
                    && raft
                        .inspect(|node| node.durable_last() >= *goal.get_or_init(|| node.commit()))
            }
        };
        Arc::clone(self).poll_ready(raft.clone(), Box::new(has_saved), deadline, then);
    }

    /// Repeats the check of [`await_ready`](Group::await_ready) until it has a result.
    fn poll_ready(
        self: Arc<Group>,
        raft: Raft,
        has_caught_up: Box<dyn Fn() -> bool + Send>,
        deadline: Instant,
        then: Readiness,
    ) {
        if let Err(reason) = self.check_can_vote(&raft) {
            then(Err(reason));
        } else if has_caught_up() {
            if self.missing_files().is_empty() {
                self.check_peers(raft, labrt::now() + CATCH_UP_TIMEOUT, then)
            } else {
                then(Err(FILES_MISSING))
            }
        } else if labrt::now() >= deadline {
            then(Err("this server is behind the leader"));
        } else {
            labrt::later(POLL_INTERVAL, move || {
                self.poll_ready(raft, has_caught_up, deadline, then)
            });
        }
    }

    /// Checks the conditions for which a short wait would not help.
    fn check_can_vote(&self, raft: &Raft) -> Result<(), &'static str> {
        let votes = self.peers().iter().any(|peer| peer.id == self.id && peer.role == Role::Voter);
        if self.is_refilling(raft) {
            Err("this server started with an empty disk and is recovering from the leader")
        } else if !votes {
            Err("this server has no vote: a learner needs `member promote`")
        } else if self.is_full(raft) {
            Err(FULL)
        } else if self.certificate_left() == Some(Duration::ZERO) {
            Err("the certificate of this server has expired")
        } else {
            Ok(())
        }
    }

    /// The last step of a readiness check: could this follower find a majority without its leader?
    ///
    /// The check must not fail merely because a voter is down, or the remaining servers would get
    /// no clients. It therefore fails only if the leader can reach a voter that this follower
    /// cannot. The two may notice a crash or a restart at different times, so the check is repeated
    /// until the `deadline`.
    fn check_peers(self: Arc<Group>, raft: Raft, deadline: Instant, then: Readiness) {
        let Some(leader) = self.leader(&raft).filter(|leader| *leader != self.id) else {
            return then(Ok(()));
        };

        let peers = self.peers();
        let connected = self.connected();
        let voters = || peers.iter().filter(|peer| peer.role == Role::Voter).map(|peer| peer.id);
        let (reached, unreached): (Vec<u32>, Vec<u32>) = voters()
            .filter(|id| *id != leader)
            .partition(|id| *id == self.id || connected.contains(id));
        if unreached.is_empty() || reached.len() > voters().count() / 2 {
            return then(Ok(()));
        }

        report::ask_then(&self.endpoint.end(leader), move |report| {
            let leader_reaches_more = report
                .is_some_and(|report| unreached.iter().any(|id| report.connected.contains(id)));
            if !leader_reaches_more {
                then(Ok(()));
            } else if labrt::now() >= deadline {
                then(Err(PEER_UNREACHABLE));
            } else {
                labrt::later(PEERS_INTERVAL, move || self.check_peers(raft, deadline, then));
            }
        });
    }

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
        let leader = self.leader(raft).unwrap_or(0);
        let gauges = [
            ("term", "Raft's term.", term),
            ("leader_id", "Id of the leader, 0 if unknown.", leader.into()),
            ("is_leader", "1 on the leader.", raft.state().is_leader().into()),
            ("is_learner", "1 until a new member is promoted.", self.is_learner().into()),
            ("refilling", "1 while recovering a lost disk.", self.is_refilling(raft).into()),
            ("commit_index", "Last committed entry.", commit),
            ("delivered_index", "Last entry handed to the state machine.", applied),
            ("apply_lag", "Committed entries that the state machine lacks.", commit - applied),
            ("log_entries", "Entries in the log.", entries),
            ("log_bytes", "Bytes of the saved log.", raft.persist_bytes() as u64),
            ("disk_full", "1 if the disk is full.", is_full.into()),
        ];
        let certificate = self.certificate_left().map(|left| {
            ("certificate_seconds", "Time until the server's certificate expires.", left.as_secs())
        });
        for (name, help, value) in gauges.into_iter().chain(certificate) {
            page.number(&format!("{prefix}_{name}"), "gauge", help, value as f64);
        }
    }

    /// Adds the metrics that have a sample for each connection to another server.
    fn add_peer_metrics(&self, page: &mut Page, prefix: &str) {
        let peers = self.endpoint.peers();
        let by_peer: [(&str, &str, &str, PeerMetric); 6] = [
            ("peer_connected", "gauge", "1 if connected.", |peer| peer.connected.into()),
            ("peer_connects_total", "counter", "Connections made.", |peer| peer.connects),
            ("peer_queue_bytes", "gauge", "Bytes to be sent.", |peer| peer.queue_bytes as u64),
            ("peer_calls", "gauge", "Calls without a reply yet.", |peer| peer.calls as u64),
            ("peer_dropped_total", "counter", "Calls dropped at a limit.", |peer| peer.dropped),
            ("peer_expired_total", "counter", "Calls that timed out.", |peer| peer.expired),
        ];
        for (name, kind, help, value) in by_peer {
            let values = peers.iter().map(|peer| (peer.peer, value(peer) as f64));
            page.by_peer(&format!("{prefix}_{name}"), kind, help, values);
        }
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
