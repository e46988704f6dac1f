//! The facts about a server that the client protocols need.

use std::net::TcpListener;
use std::sync::Arc;
use std::time::Duration;

use daemon::config::{for_clients, for_servers};
use daemon::group::{Group, Peer, Role};
use labrt::{Instant, Mutex};
use raft::consensus::Past;

use crate::access::Access;
use crate::backup::Backups;
use crate::router::{Leader, Router};
use crate::stats::{Page, Stats};
use crate::store::{Store, Txn};

/// A member of the cluster.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Member {
    /// From 1.
    pub id: u32,
    /// `host:port`, for clients.
    pub address: String,
    /// `host:port`, for the other servers.
    pub inner_address: String,
    /// It receives the log, and does not count yet.
    pub is_learner: bool,
}

impl From<&Peer> for Member {
    fn from(peer: &Peer) -> Member {
        Member {
            id: peer.id,
            address: for_clients(&peer.address).to_owned(),
            inner_address: for_servers(&peer.address).to_owned(),
            is_learner: peer.role == Role::Learner,
        }
    }
}

/// A server is not ready if it needs longer to execute what the leader has executed.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(1);

/// The interval at which a check of readiness looks at the store.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// Receives the result of a check of readiness, or the reason why the server is not ready.
type Readiness = Box<dyn FnOnce(Result<(), &'static str>) + Send>;

type PeerNumber = fn(&wire::PeerStats) -> u64;

pub struct Service {
    pub router: Router,
    pub backups: Backups,
    pub endpoint: wire::Endpoint,
    pub cluster: String,
    pub group: Arc<Group>,
    pub id: u32,
    pub stats: Arc<Stats>,
    pub started: Instant,
    /// `None`: everybody may do everything.
    pub access: Option<Access>,
    /// A further port for clients, because the address of this server has changed. The front takes
    /// it.
    pub moved: Mutex<Option<TcpListener>>,
}

impl Service {
    /// This server's id.
    #[deprecated(note = "use the field `id`")]
    pub fn id(&self) -> u32 {
        self.id
    }

    /// The present members.
    pub fn members(&self) -> Vec<Member> {
        self.group.peers().iter().filter(|peer| peer.is_member()).map(Member::from).collect()
    }

    /// The member with this index, which is its number inside Raft.
    pub fn member(&self, index: usize) -> Option<Member> {
        self.group.peers().get(index).map(Member::from)
    }

    /// An address as a URL for clients of etcd.
    pub fn url(&self, address: &str) -> String {
        let scheme = if self.access.is_some() { "https" } else { "http" };
        format!("{scheme}://{address}")
    }

    /// The member that leads, if this server knows it.
    pub fn leader(&self) -> Option<Member> {
        match self.router.leader() {
            Leader::Me => self.members().into_iter().find(|member| member.id == self.id),
            Leader::Other(index) => self.member(index),
            Leader::Nobody => None,
        }
    }

    pub fn term(&self) -> u64 {
        self.router.rsm().raft().state().term.get()
    }

    /// Whether this server may have started with an empty disk and does not count yet.
    pub fn is_refilling(&self) -> bool {
        let is_member = || {
            let past = self.router.rsm().raft().inspect(|node| node.past());
            past == Past::Member && self.stats.has_data()
        };
        self.group.peers().len() > 1 && !is_member()
    }

    /// Checks whether another server may be stopped in favour of this one: it reaches the leader,
    /// votes, has room for entries, and has executed what the leader had when the check began.
    /// `then` gets the result or the obstacle, and must not wait.
    pub fn check_ready(self: &Arc<Service>, then: Readiness) {
        let service = Arc::clone(self);
        let answered = move |outcome: crate::router::Outcome| match outcome {
            Ok(reply) => service.await_revision(reply.revision, labrt::now(), then),
            Err(_) => then(Err("no leader answers")),
        };
        self.router.anywhere(Txn::default(), Box::new(answered));
    }

    /// Looks at this server until its store has this revision, or until it is too late.
    fn await_revision(self: Arc<Service>, revision: u64, began: Instant, then: Readiness) {
        let rsm = self.router.rsm();
        let machine = self.stats.machine.get();
        if self.is_refilling() {
            then(Err("this server is being refilled"));
        } else if machine.is_some_and(|machine| !daemon::has_room(rsm.raft(), &machine.disk)) {
            then(Err("the disk is full"));
        } else if rsm.with_machine(Store::revision) >= revision {
            then(Ok(()));
        } else if began.elapsed() >= CATCH_UP_TIMEOUT {
            then(Err("this server is behind the leader"));
        } else {
            labrt::later(POLL_INTERVAL, move || self.await_revision(revision, began, then));
        }
    }

    /// The page `/metrics`.
    pub fn metrics(&self, clients: usize) -> String {
        let mut page = Page::default();
        let raft = self.router.rsm().raft();
        let (term, commit, applied, base, last) = raft.inspect(|node| {
            let (commit, applied) = (node.commit().get(), node.applied().get());
            let (base, last) = (node.base().index.get(), node.last().index.get());
            (node.term().get(), commit, applied, base, last)
        });
        let (keys, bytes, revision) =
            self.router.rsm().with_machine(|store| (store.len(), store.bytes(), store.revision()));
        let leader = self.leader().map_or(0, |member| member.id);
        let gauges = [
            ("kvd_term", "Raft's term.", term),
            ("kvd_leader_id", "Id of the leader, 0 if unknown.", leader.into()),
            ("kvd_is_leader", "1 on the leader.", u64::from(leader == self.id)),
            (
                "kvd_refilling",
                "1 after a start with an empty disk, until the server counts.",
                u64::from(self.is_refilling()),
            ),
            ("kvd_commit_index", "Last committed entry.", commit),
            ("kvd_delivered_index", "Last entry handed to the store.", applied),
            ("kvd_apply_lag", "Committed entries that the service lacks.", commit - applied),
            ("kvd_log_entries", "Entries in the log.", last - base),
            ("kvd_log_bytes", "Bytes of the saved log.", raft.persist_bytes() as u64),
            ("kvd_keys", "Keys in the store.", keys as u64),
            ("kvd_store_bytes", "Bytes of the store.", bytes),
            ("kvd_revision", "The store's revision.", revision),
            ("kvd_clients", "Open client connections.", clients as u64),
            ("kvd_uptime_seconds", "Time since the start.", self.started.elapsed().as_secs()),
        ];
        for (name, help, value) in gauges {
            page.number(name, "gauge", help, value as f64);
        }
        if let Some(left) = self.stats.certificate_left() {
            let help = "Time until the server's certificate ends.";
            page.number("kvd_certificate_seconds", "gauge", help, left.as_secs() as f64);
        }
        self.stats.write(&mut page);
        let peers = self.endpoint.peers();
        let by_peer: [(&str, &str, &str, PeerNumber); 6] = [
            ("kvd_peer_connected", "gauge", "1 if connected.", |peer| peer.connected.into()),
            ("kvd_peer_connects_total", "counter", "Connections made.", |peer| peer.connects),
            ("kvd_peer_queue_bytes", "gauge", "Bytes to be sent.", |peer| peer.queue_bytes as u64),
            ("kvd_peer_calls", "gauge", "Calls without a reply yet.", |peer| peer.calls as u64),
            ("kvd_peer_dropped_total", "counter", "Calls dropped at a limit.", |peer| peer.dropped),
            ("kvd_peer_expired_total", "counter", "Calls ended by their deadline.", |p| p.expired),
        ];
        for (name, kind, help, value) in by_peer {
            let values = peers.iter().map(|peer| (peer.peer, value(peer) as f64));
            page.by_peer(name, kind, help, values);
        }
        page.0
    }
}
