//! The members of a cluster, which can change while it is running.
//!
//! ```text
//!   Raft's log ─┬─ after each change ─────▶ Group ─▶ connections (wire)
//!               └─ once it is committed ─▶ identity.json ─▶ the next start, and removed servers
//! ```
//! Raft numbers its servers from 0. The initial members are numbered in the order of their ids, and
//! each new server gets the next number. Neither ids nor numbers are reused.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use anyhow::anyhow;
use labrpc::ClientEnd;
use labrt::{Instant, Mutex, Persister};
use raft::consensus::{Member, MemberKind};
use raft::{Change, Command, Directory, Index, Raft, ServerId};

use crate::advice::{Advice, IF_LOST};
use crate::certs;
use crate::client::affinity::ClusterId;
use crate::config::{Config, addresses_for_servers, for_servers, warnings};
use crate::identity::{Identity, Unfit, has_data};
use crate::membership::changes::{Wish, refuse_foreign};
pub use crate::membership::peer::{Peer, Role, changes, present};
use crate::membership::report::{self, Report};

/// The longest wait for a new address to be committed.
const MOVE_TIMEOUT: Duration = Duration::from_millis(500);

/// How long a removed server keeps its connections. It gets no heartbeats, so by then it has
/// stopped forwarding requests, and has received the answers to those that it did forward.
const REMOVAL_GRACE: Duration = Duration::from_secs(1);

/// After this time without a leader, the server logs the likely reason and what to do.
const NO_LEADER_WARNING: Duration = Duration::from_secs(10);

/// The members of a cluster, as a server knows them.
pub struct Group {
    /// The id of this server.
    pub(crate) id: u32,
    pub(crate) endpoint: wire::Endpoint,
    /// The options with which this server calls one that is not a member.
    client_options: wire::Options,
    /// The file `identity.json`. `None` if the server keeps everything in memory.
    identity: Option<Arc<Identity>>,
    /// The members at the beginning of the log. Empty on a server that has joined later.
    initial_members: Vec<Member>,
    /// The latest list in Raft's log. Locked before the identity and `peers`.
    members_in_log: Mutex<Vec<Member>>,
    /// The current and former members. The last change may not be committed yet.
    peers: Mutex<Arc<Vec<Peer>>>,
    /// The last committed change that was handled.
    committed: Mutex<Option<Command>>,
    /// The server's disk, which is set once the server has started serving.
    pub(crate) disk: OnceLock<Persister>,
    /// The time since 1970 at which this server's certificate expires. `None` without TLS.
    pub(crate) certificate_expires: Option<Duration>,
    /// See [`warnings::loopback`].
    loopback_warning: Option<String>,
    /// When this server last knew a leader. `None` once it has logged that there is none.
    leader_seen_at: Mutex<Option<Instant>>,
}

impl fmt::Debug for Group {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Group").field("peers", &*self.peers.lock()).finish_non_exhaustive()
    }
}

impl Group {
    /// The first `initial_count` of the `peers` were the members at the beginning of the log.
    pub(crate) fn new(
        config: &Config,
        endpoint: wire::Endpoint,
        identity: Option<Arc<Identity>>,
        peers: Vec<Peer>,
        initial_count: usize,
    ) -> Arc<Group> {
        let as_voter = |peer: &Peer| Member { kind: MemberKind::Voter, ..peer.to_member() };
        let client_options = wire::Options::new(config.name.clone(), wire::CLIENT, BTreeMap::new());
        Arc::new(Group {
            id: config.id,
            endpoint,
            client_options: wire::Options { tls: config.tls.clone(), ..client_options },
            identity,
            initial_members: peers.iter().take(initial_count).map(as_voter).collect(),
            members_in_log: Mutex::default(),
            peers: Mutex::new(Arc::new(peers)),
            committed: Mutex::default(),
            disk: OnceLock::new(),
            certificate_expires: config.tls.as_ref().map(certs::expires),
            loopback_warning: warnings::loopback(config),
            leader_seen_at: Mutex::new(Some(labrt::now())),
        })
    }

    /// The directory for [`rsm::Rsm::start_changing`]. `ends` are the client ends in
    /// [`Ground`](crate::Ground), which are used until the first membership change.
    pub fn directory(self: &Arc<Group>, ends: Vec<ClientEnd>) -> Directory {
        let group = Arc::downgrade(self);
        let connect = move |list: &[Member]| {
            let Some(group) = group.upgrade() else { return Vec::new() };
            // The list is empty on a new server that is still waiting for the log.
            if list.is_empty() {
                return Vec::new();
            }

            let mut members_in_log = group.members_in_log.lock();
            *members_in_log = list.to_vec();
            let peers = group.connect(list);
            if list == group.initial_members {
                ends.clone()
            } else {
                peers.iter().map(|peer| group.endpoint.end(peer.id)).collect()
            }
        };
        Directory { first: self.initial_members.clone(), connect: Arc::new(connect) }
    }

    /// Connects to the members in `list`, and returns them with their current addresses.
    fn connect(&self, list: &[Member]) -> Arc<Vec<Peer>> {
        let mut peers = Peer::all(list);
        // The initial members come from the options, not from the log, so their addresses are
        // current.
        if let Some(identity) = &self.identity
            && list != self.initial_members
        {
            identity.stored.lock().apply_moves(&mut peers);
        }

        self.endpoint.set_members(&addresses_for_servers(&present(&peers)));
        let peers = Arc::new(peers);
        *self.peers.lock() = Arc::clone(&peers);
        peers
    }

    /// Checks that the log of `raft` lists this server under the number `me`, with which it has
    /// started.
    ///
    /// # Errors
    /// [`Unfit`] otherwise. This happens if a directory has lost its `identity.json`: it then
    /// appears to come from an older build, which numbers the current members from 0.
    pub fn check_number(&self, raft: &Raft, me: usize) -> Result<(), Unfit> {
        let peers = Peer::all(&raft.members());
        if peers.iter().all(|peer| peer.id != self.id || peer.number as usize == me) {
            return Ok(());
        }
        Err(Unfit(format!(
            "the data directory has lost its file identity.json, which records the changes of the \
             members. Copy the directory again if you can. Otherwise: {}",
            Advice::Refill(self.id).give()
        )))
    }

    /// The connections of this server.
    pub fn endpoint(&self) -> &wire::Endpoint {
        &self.endpoint
    }

    /// The cluster of this server. `None` while it has none yet.
    #[doc(hidden)] // for kvd
    pub fn cluster_id(&self) -> Option<ClusterId> {
        match &self.identity {
            Some(identity) => identity.stored.lock().for_clients(),
            None => Some(ClusterId::default()),
        }
    }

    /// Checks that a change does not give a member the address of another cluster's server.
    ///
    /// # Errors
    /// If it does. The message says what to do.
    #[doc(hidden)] // for kvd
    pub fn check_address(&self, wish: &Wish) -> anyhow::Result<()> {
        let Some(own) = self.cluster_id() else { return Ok(()) };
        refuse_foreign(wish, for_servers, &self.client_options, own.id, &self.peers())
    }

    /// The members and former members, by number. The last change may not be committed.
    pub fn peers(&self) -> Arc<Vec<Peer>> {
        Arc::clone(&self.peers.lock())
    }

    /// Does the periodic work: saves changes that were committed since the last call, informs
    /// removed servers, and warns if no server leads. Call it several times a second. It blocks on
    /// disk writes.
    pub fn look(&self, raft: &Raft) {
        if let Some(identity) = &self.identity {
            identity.poll(raft);
            identity.start_over_if_due(raft, &self.endpoint);
            if identity.has_moves() {
                self.finish_moves(identity, raft);
            }
        }
        self.save_committed_members(raft);
        self.warn_if_leaderless(raft);
    }

    /// Warns once in each period of more than [`NO_LEADER_WARNING`] without a leader.
    fn warn_if_leaderless(&self, raft: &Raft) {
        let mut leader_seen_at = self.leader_seen_at.lock();
        if raft.inspect(|node| node.leader().is_some()) {
            *leader_seen_at = Some(labrt::now());
        } else if leader_seen_at.is_some_and(|time| time.elapsed() > NO_LEADER_WARNING) {
            *leader_seen_at = None;
            let reason = self.why_no_leader(raft);
            log::warn!(target: "server", "no server leads: {reason}");
            if let Some(warning) = &self.loopback_warning {
                log::warn!(target: "server", "{warning}");
            }
        }
    }

    /// Checks the next part of the data directory for damage.
    pub(crate) fn verify_files(&self) {
        if let Some(identity) = &self.identity {
            identity.verify_files();
        }
    }

    /// The files that a restart would need, but that were deleted or damaged.
    pub(crate) fn missing_files(&self) -> Vec<String> {
        self.identity.as_ref().map_or_else(Vec::new, |identity| identity.missing_files())
    }

    /// The ids of the other members to which this server has a connection.
    pub(crate) fn connected(&self) -> Vec<u32> {
        self.endpoint.peers().iter().filter(|peer| peer.connected).map(|peer| peer.peer).collect()
    }

    /// The likely reason why there is no leader, with advice.
    fn why_no_leader(&self, raft: &Raft) -> String {
        if let Some(objection) = self.identity.as_ref().and_then(|identity| identity.waits_for()) {
            return objection.give();
        }

        let absent = self.endpoint.peers().into_iter().filter(|peer| !peer.connected);
        let absent: Vec<u32> = absent.map(|peer| peer.peer).collect();
        if !absent.is_empty() {
            return format!("too few servers answer. {}. {IF_LOST}", Advice::Start(absent).give());
        }

        let reports = self.collect_reports(raft);
        let full: Vec<u32> =
            reports.iter().filter(|(_, report)| report.is_full).map(|(id, _)| *id).collect();
        // If no server has data, the cluster is still waiting for its first leader.
        let empty = reports.values().filter(|report| report.lacks_data).count();
        if !full.is_empty() {
            format!("a disk is full. {}", Advice::MakeRoom(full).give())
        } else if 2 * empty >= reports.len() && empty < reports.len() {
            format!("too few servers have data. {}", Advice::Restore.give())
        } else {
            "all servers answer. Check their logs for a slow disk or a slow network".to_owned()
        }
    }

    /// The reports of this server and of all members that answer, by id.
    fn collect_reports(&self, raft: &Raft) -> BTreeMap<u32, Report> {
        let others: Vec<_> = raft.other_members().into_iter().map(|(_, end)| end).collect();
        let mut reports: BTreeMap<u32, Report> = report::ask_all(&others)
            .into_iter()
            .filter_map(|(end, report)| Some((end.server_id()?, report)))
            .collect();
        if let Some(disk) = self.disk.get() {
            reports.insert(self.id, self.report(raft, disk));
        }
        reports
    }

    /// Prepares `raft` for contact with the other servers, so that it stops if a leader contradicts
    /// a committed entry. Returns the service from which new servers and operators get the members.
    /// Call this before [`wire::Endpoint::serve`].
    pub fn serve(self: &Arc<Group>, raft: &Raft, disk: &Persister) -> labrpc::Service {
        let committed = self.identity.as_ref().map_or(0, |identity| identity.committed_before());
        self.disk.get_or_init(|| disk.clone());
        raft.stop_at_contradictions(Index::new(committed));
        raft.tolerate_slow_disks();

        let group = Arc::downgrade(self);
        let raft = raft.clone();
        let disk = disk.clone();
        report::service(move || Some(group.upgrade()?.report(&raft, &disk)))
    }

    /// This server's answer to the RPC `Cluster.Report`.
    pub(crate) fn report(&self, raft: &Raft, disk: &Persister) -> Report {
        // Read the index first, so that the members saved next are at least that recent.
        let saved_up_to = raft.inspect(|node| node.commit().get());
        self.save_committed_members(raft);
        let latest = Peer::all(&raft.members());
        let (leads, commit) =
            raft.inspect(|node| (node.is_leader().then(|| node.term().get()), node.commit().get()));

        let stored = self.identity.as_ref().map(|identity| identity.stored.lock().clone());
        let roster = stored.as_ref().and_then(|stored| stored.roster_with_moves());
        let cluster = stored.as_ref().and_then(|stored| stored.for_clients());
        let has_room = report::has_room(raft, disk);

        Report {
            cluster_id: stored.as_ref().and_then(|stored| stored.cluster_id()),
            began_empty: cluster.is_some_and(|cluster| cluster.began_empty),
            is_new: stored.as_ref().is_some_and(|stored| stored.is_new),
            has_changed: roster.is_some(),
            committed_at: roster.as_ref().map_or(0, |roster| roster.index.max(saved_up_to)),
            committed: roster
                .map_or_else(|| Peer::all(&self.initial_members), |roster| roster.peers),
            latest,
            leads: leads.filter(|_| !raft.state().is_stopped()),
            commit,
            has_room,
            is_full: !has_room,
            lacks_data: !has_data(disk),
            connected: self.connected(),
        }
    }

    /// Saves the committed members, if they have changed.
    fn save_committed_members(&self, raft: &Raft) {
        let mut last = self.committed.lock();
        let (entry, commit) =
            raft.inspect(|node| (node.members_entry(node.commit()).cloned(), node.commit().get()));
        if entry == *last {
            return;
        }

        let list = entry.as_ref().and_then(|entry| Member::decode(entry)).unwrap_or_default();
        *last = entry;
        let peers = Peer::all(&list);
        if let Some(identity) = &self.identity
            && identity.save_roster(&peers, commit)
        {
            let members: Vec<String> =
                peers.iter().filter(|peer| peer.is_member()).map(ToString::to_string).collect();
            log::info!(target: "server", "the members are {}", members.join(","));
        }

        // The removed servers will reconnect, and learn of their removal from the handshake.
        let endpoint = self.endpoint.clone();
        labrt::later(REMOVAL_GRACE, move || {
            for former in peers.iter().filter(|peer| !peer.is_member()) {
                endpoint.disconnect(former.id);
            }
        });
    }

    /// Saves the end of the log, and a contradiction that Raft has found. Call it when the server
    /// has stopped.
    pub fn finish(&self, raft: &Raft) {
        if let Some(identity) = &self.identity {
            identity.poll(raft);
            identity.finish(raft.contradiction().map(Index::get));
        }
    }

    /// Completes a change of all addresses at the same time. The leader writes the new addresses
    /// into the log, and once they are committed, each server uses the addresses in the log again.
    fn finish_moves(&self, identity: &Identity, raft: &Raft) {
        let has_leader_committed = raft.inspect(|node| {
            node.leader().is_some() && node.term_at(node.commit()) == Some(node.term())
        });
        self.save_committed_members(raft);
        if has_leader_committed && identity.settle_moves() {
            let members_in_log = self.members_in_log.lock();
            if !members_in_log.is_empty() {
                self.connect(&members_in_log);
            }
        }

        // Raft makes one change at a time, so each call writes at most one address.
        let in_log = Peer::all(&raft.members());
        let in_use = self.peers();
        let outdated = in_log.iter().zip(&*in_use).find(|(old, new)| old.address != new.address);
        if raft.state().is_leader()
            && let Some((_, peer)) = outdated
        {
            let change = Change::Move { id: ServerId::new(peer.number), address: peer.to_string() };
            let _ = raft.change_members(&change, MOVE_TIMEOUT); // the next call tries again
        }
    }

    /// Why this server must exit, if [`wire::Endpoint::unfit`] or [`finish`](Group::finish) has
    /// found a reason: [`Removed`](crate::identity::Removed), [`Unfit`], or another error if it
    /// only has to start again.
    pub fn unfit(&self) -> Option<anyhow::Error> {
        let known = self.identity.as_ref().and_then(|identity| identity.reason_to_exit());
        known.or_else(|| self.endpoint.unfit().map(|reason| anyhow!(Unfit(reason))))
    }
}
