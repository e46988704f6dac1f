//! Counts and times, and their text for Prometheus.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use daemon::group::Role;
use daemon::{certs, identity};
use labrpc::{CallError, Method};
use labrt::{Instant, Mutex, Persister};
use log::warn;
use raft::Index;
use rsm::Rsm;
use wire::tls::Tls;

use crate::router::{Failure, Leader, Outcome};
use crate::service::Service;
use crate::store::{Bytes, Keys, MAX_STORE_BYTES, Op, Store, Txn};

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
    /// The answer to [`AskRoom`]. 0: not known yet.
    pub(crate) room: AtomicU64,
    /// `None`: not known yet.
    limit: Mutex<Option<Limit>>,
    /// Whether the store, or what the leader sends, is too large for the disk.
    is_full: AtomicBool,
}

/// What a server needs to know about its machine.
#[derive(Debug)]
pub(crate) struct Machine {
    pub(crate) disk: Persister,
    pub(crate) tls: Option<Tls>,
    pub(crate) data: Option<PathBuf>,
    /// The size of the log at which a snapshot is taken.
    pub(crate) log_bytes: usize,
}

impl Machine {
    fn free(&self) -> u64 {
        self.data.as_deref().map_or(u64::MAX, wal::free_bytes)
    }

    /// The log may grow by this number of bytes before the next snapshot.
    fn log_to_come(&self) -> u64 {
        let log = self.log_bytes.saturating_sub(self.disk.raft_state_size()) + self.log_bytes / 4;
        log as u64
    }
}

/// The bytes that a store may have on a disk with `free` bytes beside its last `snapshot`. At least
/// 1.
///
/// The next snapshot must fit beside the last one, and the one after it beside the next one. The
/// second limit does not depend on how far a server is behind. Each leaves an eighth unused.
fn room(free: u64, snapshot: u64) -> u64 {
    let lasting = free.saturating_add(snapshot) / 15 * 7;
    (free - free / 8).min(lasting).max(1)
}

/// The shortest time between two warnings about a full disk.
const WARNINGS: Duration = Duration::from_secs(600);

/// The interval at which a leader asks the other servers for the room on their disks. If a disk may
/// soon be full, it asks at each look.
const QUESTIONS: Duration = Duration::from_millis(500);

/// An entry waits for room if it is not committed after this time.
const STUCK: Duration = Duration::from_secs(1);

/// The RPC `Store.Room`: the disk of the called server has room for a store of fewer bytes.
#[derive(Debug)]
pub(crate) struct AskRoom;

impl Method for AskRoom {
    const SERVICE: &'static str = "Store";
    const METHOD: &'static str = "Room";
    type Args = ();
    type Reply = u64;
}

/// The writes for which this server, as the leader, has room.
#[derive(Debug)]
struct Limit {
    /// The store may grow while it has fewer bytes.
    bytes: u64,
    /// The ids of the servers whose disks set the limit.
    servers: BTreeSet<u32>,
    /// An entry waits for room on most disks, and all later ones wait behind it.
    is_stuck: bool,
}

/// Watches the disks. A server whose disk is full waits for room. The leader accepts only deletes
/// before most servers wait. Afterwards, not even deletes could be committed.
#[derive(Debug, Default)]
pub(crate) struct Disks {
    /// The size of the store at the last snapshot that was taken to make room.
    saved: u64,
    warned_at: Option<Instant>,
    asked_at: Option<Instant>,
    may_be_full: bool,
    /// The last answers of the other servers to this leader, by index. 0: no reply.
    others: Arc<Mutex<BTreeMap<usize, u64>>>,
    /// The commit index, and the time since which it is the same although there are later entries.
    commit: Option<(Index, Instant)>,
}

impl Disks {
    /// Accepts only deletes while a disk has no room for a snapshot and the log until then. What
    /// was deleted is still in the last snapshot, so a smaller store is saved again.
    pub(crate) fn look(&mut self, service: &Service) {
        let Service { router, stats, .. } = service;
        let Some(machine) = stats.machine.get() else { return };
        let rsm = router.rsm();
        let (bytes, free) = (rsm.with_machine(Store::bytes), machine.free());
        let snapshot = machine.disk.snapshot_size() as u64;
        let room = room(free.saturating_sub(machine.log_to_come()), snapshot);
        stats.room.store(room, Ordering::Relaxed);
        if machine.data.is_some() {
            self.ask(service);
            let limit = self.limit(service, bytes, room);
            self.may_be_full = limit.bytes < 2 * bytes;
            *stats.limit.lock() = Some(limit);
        }
        let is_full = bytes >= room || rsm.raft().lacks_room();
        let was_full = stats.is_full.swap(is_full, Ordering::Relaxed);
        if is_full && self.warned_at.is_none_or(|at| at.elapsed() > WARNINGS) {
            self.warned_at = Some(labrt::now());
            warn!(target: "kvd", "the disk is nearly full: delete keys, or give it more room");
        }
        self.saved = if is_full || was_full { self.saved.max(bytes) } else { bytes };
        if bytes < free && bytes < self.saved - self.saved / 8 {
            self.saved = bytes;
            rsm.take_snapshot();
            // The snapshot is taken at the next entry. This one deletes nothing.
            let nothing = Keys::Span(Bytes::default(), Bytes::default());
            router.anywhere(Txn::of(Op::Delete(nothing)), Box::new(|_| ()));
        }
    }

    fn ask(&mut self, service: &Service) {
        let router = &service.router;
        if router.leader() != Leader::Me {
            self.others.lock().clear();
            (self.asked_at, self.commit) = Default::default();
            return;
        }
        let (commit, last) = router.rsm().raft().inspect(|node| (node.commit(), node.last().index));
        if commit == last || self.commit.is_none_or(|(before, _)| before != commit) {
            self.commit = Some((commit, labrt::now()));
        }
        if !self.may_be_full && self.asked_at.is_some_and(|at| at.elapsed() < QUESTIONS) {
            return;
        }
        self.asked_at = Some(labrt::now());
        for (server, end) in router.others() {
            let others = Arc::clone(&self.others);
            end.call_then::<AskRoom>(&(), move |answer| {
                let room = match answer {
                    Ok(room) => room,
                    Err(CallError::NoReply) => 0,
                    Err(_) => u64::MAX, // an older build cannot answer
                };
                others.lock().insert(server, room);
            });
        }
    }

    /// A write needs room on this disk and on most disks.
    fn limit(&self, service: &Service, bytes: u64, own: u64) -> Limit {
        let (peers, others) = (service.group.peers(), self.others.lock());
        let voters = peers.iter().filter(|peer| peer.role == Role::Voter);
        let mut rooms: Vec<(u64, u32)> = voters
            .map(|peer| match others.get(&(peer.number as usize)) {
                _ if peer.id == service.id => (own, peer.id),
                room => (room.copied().unwrap_or(u64::MAX), peer.id),
            })
            .collect();
        rooms.sort_unstable_by_key(|(room, _)| Reverse(*room));
        let most = rooms.get(rooms.len() / 2).map_or(own, |(room, _)| *room);
        let room = own.min(most);
        let is_reason = |(its, _): &&(u64, u32)| (1..=room.max(bytes)).contains(its);
        Limit {
            // Until the next look, the store may grow only half way, because its snapshot grows, too.
            bytes: if room <= bytes { room } else { bytes + (room - bytes) / 2 },
            servers: rooms.iter().filter(is_reason).map(|(_, id)| *id).collect::<BTreeSet<_>>(),
            is_stuck: most <= bytes
                && self.commit.is_some_and(|(_, since)| since.elapsed() > STUCK),
        }
    }
}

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

    /// Rejects a transaction for which the disks have no room. Deleting is usually possible.
    pub(crate) fn check_room(&self, txn: &Txn, rsm: &Rsm<Store>) -> Result<(), Failure> {
        let limit = self.limit.lock();
        let Some(limit) = limit.as_ref().filter(|limit| !limit.servers.is_empty()) else {
            return Ok(());
        };
        let adds = |op: &Op| !matches!(op, Op::Delete(_) | Op::Range(_));
        let has_room = || {
            limit.bytes > MAX_STORE_BYTES
                || !txn.then.iter().chain(&txn.otherwise).any(adds)
                || rsm.with_machine(Store::bytes) < limit.bytes
        };
        let way_out = match limit.is_stuck {
            true => "make room there, deletes do not fit either",
            false if has_room() => return Ok(()),
            false => "delete something first, or make room there",
        };
        let servers: Vec<String> = limit.servers.iter().map(u32::to_string).collect();
        let servers = servers.join(", ");
        Err(Failure::NotYet(format!("the disk is full on server {servers}: {way_out}")))
    }

    /// Counts the outcome of a transaction that began at this time.
    pub(crate) fn count(&self, times: &Times, began: Instant, outcome: &Outcome) {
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

    /// A server that is behind has a small snapshot. It must not promise more room than it will
    /// have once it has caught up.
    #[test]
    fn room_does_not_shrink_while_the_snapshot_catches_up() {
        const DISK: u64 = 15_000;
        for snapshot in [0, 3000, 7000] {
            assert_eq!(room(DISK - snapshot, snapshot), 7000, "with a snapshot of {snapshot}");
        }
        assert_eq!(room(DISK - 11_000, 11_000), 3500, "the next snapshot must fit");
        assert_eq!(room(0, 11_000), 1);
    }
}
