//! Finds the members with which a server starts, in its data directory or from running servers.
//!
//! The source depends on the state of the directory:
//!
//! | data directory | members |
//! |---|---|
//! | has a list, because the members have changed | this list |
//! | has data without a list | `--cluster`, else those of the last start, updated from `--join` |
//! | empty | the committed ones of the servers at `--join` or in `--cluster`, else `--cluster` |
//!
//! Addresses that the server's cluster has committed replace those in the directory and the
//! options.
//!
//! So a server with data can start without any other server. The exception is a directory that was
//! last used by an earlier release, if the options do not give the addresses of all members.

use std::path::Path;
use std::time::Duration;

use anyhow::Context as _;
use log::warn;

use super::{Addresses, Join};
use crate::advice::{Advice, IF_NEW};
use crate::affinity::ClusterDigest;
use crate::config::{CLUSTER_REQUIRED, addresses_for_servers};
use crate::identity::{self, DirectoryState, Removed};
use crate::membership::report::{self, Report};
use crate::peer::{Peer, changes, present};

/// The pause before the other servers are asked again.
const RETRY_INTERVAL: Duration = Duration::from_millis(500);

/// The outcome of one attempt to find the members.
enum Attempt {
    Found(Addresses),
    /// The server must try again, for this reason.
    Wait(String),
}

/// The search of server `id`, whose data directory is `dir`, for its members.
pub(super) struct Search<'a> {
    pub(super) id: u32,
    pub(super) dir: &'a Path,
    /// The connection options of a client, without any members.
    pub(super) options: wire::Options,
    /// Looks up the servers at `--join`. `None` without that option.
    pub(super) join: Option<Join<'a>>,
}

impl Search<'_> {
    /// Repeats [`attempt`](Self::attempt) until it succeeds, and logs each new reason for waiting.
    pub(super) fn wait_for_members(
        &self,
        configured: Option<&Addresses>,
    ) -> anyhow::Result<Addresses> {
        let mut last_reason = String::new();
        loop {
            match self.attempt(configured)? {
                Attempt::Found(members) => return Ok(members),
                Attempt::Wait(reason) if reason == last_reason => {}
                Attempt::Wait(reason) => {
                    warn!(target: "server", "waiting: {reason}");
                    last_reason = reason;
                }
            }
            labrt::sleep(RETRY_INTERVAL);
        }
    }

    /// Makes one attempt to find the members. `configured` holds those in `--cluster`. Each attempt
    /// reads the data directory again, because its volume may have been mounted meanwhile.
    fn attempt(&self, configured: Option<&Addresses>) -> anyhow::Result<Attempt> {
        let saved_peers = identity::members(self.dir)?;
        // These are the members as far as this machine can tell without asking anybody.
        let local = saved_peers.as_deref().map(present).or_else(|| configured.cloned());

        match identity::directory_state(self.dir)? {
            DirectoryState::Empty => self.find_for_empty_directory(local, saved_peers.is_some()),
            DirectoryState::Filled(ids) => self.find_for_filled_directory(local, &ids),
            DirectoryState::InCluster { cluster_id, members, index } => {
                let saved = saved_peers.as_deref().map(|peers| SavedMembers { peers, index });
                self.find_for_used_directory(local, members.as_deref(), cluster_id, saved)
            }
        }
    }

    /// Finds the addresses of the members `ids`, for which the directory was filled. The servers
    /// at `--join` are the last resort, because they may still run the cluster from before that.
    fn find_for_filled_directory(
        &self,
        local: Option<Addresses>,
        ids: &[u32],
    ) -> anyhow::Result<Attempt> {
        if let Some(members) = local {
            return Ok(Attempt::Found(members));
        }
        match identity::addresses(self.dir)? {
            Some(members) => Ok(Attempt::Found(members)),
            None => self.find_addresses(Some(ids), None),
        }
    }

    /// Finds the members for a directory that belongs to a cluster, and updates their addresses.
    fn find_for_used_directory(
        &self,
        local: Option<Addresses>,
        ids: Option<&[u32]>,
        cluster_id: ClusterDigest,
        saved: Option<SavedMembers<'_>>,
    ) -> anyhow::Result<Attempt> {
        let attempt = match local {
            Some(members) => Attempt::Found(members),
            None => self.find_addresses(ids, Some(cluster_id))?,
        };
        let Attempt::Found(members) = attempt else { return Ok(attempt) };
        self.update_addresses(members, cluster_id, saved).map(Attempt::Found)
    }

    /// Takes the members from a running cluster, if there is one that lists this server.
    /// `is_saved` is true if an earlier start has saved the `local` members in the directory.
    fn find_for_empty_directory(
        &self,
        local: Option<Addresses>,
        is_saved: bool,
    ) -> anyhow::Result<Attempt> {
        let contacts = self.servers_to_ask(local.as_ref())?;
        let report = self.ask_contacts(&contacts, None)?;
        if !matches!(identity::directory_state(self.dir)?, DirectoryState::Empty) {
            let reason = "the data directory is no longer empty, and is read again";
            return Ok(Attempt::Wait(reason.to_owned()));
        }

        // At its first start with `--join`, a server needs a cluster to confirm its membership.
        let may_start_unconfirmed = is_saved || self.join.is_none();
        let fallback = if may_start_unconfirmed { local.clone() } else { None };
        match (report, fallback) {
            (Some(report), _) if report.committed.iter().any(|peer| peer.id == self.id) => {
                self.adopt_members(report, local).map(Attempt::Found)
            }
            // The members may have been changed while all servers were stopped.
            (Some(report), Some(members)) if !report.has_changed => Ok(Attempt::Found(members)),
            (Some(_), _) => Ok(Attempt::Wait(not_a_member_message(self.id))),
            (None, Some(members)) => {
                let dir = self.dir.display();
                warn!(
                    target: "server",
                    "the data directory {dir} is empty, so this server waits to join its cluster. \
                     If it had data, check that its volume is mounted. {IF_NEW}"
                );
                Ok(Attempt::Found(members))
            }
            (None, None) => Ok(Attempt::Wait(contacts.no_answer_message(self.id))),
        }
    }

    /// Takes the members from a report that lists this empty server, unless it has been removed.
    fn adopt_members(&self, report: Report, local: Option<Addresses>) -> anyhow::Result<Addresses> {
        if report.committed.iter().any(|peer| peer.id == self.id && !peer.is_member()) {
            return Err(Removed(self.id).into());
        }

        let members = present(&report.committed);
        if report.has_changed {
            identity::join(self.dir, &self.options.cluster, self.id, report.committed)?;
            return Ok(members);
        }

        // The options may have better addresses for the same servers.
        let same_servers = local.filter(|local| local.keys().eq(members.keys()));
        Ok(same_servers.unwrap_or(members))
    }

    /// Finds the addresses for a directory that has data, if the options list no members. `ids` are
    /// the members that the directory records, if any. A running server has the most recent
    /// addresses, but after a power cut no server may be running.
    fn find_addresses(
        &self,
        ids: Option<&[u32]>,
        cluster_id: Option<ClusterDigest>,
    ) -> anyhow::Result<Attempt> {
        let at_last_start = identity::addresses(self.dir)?;
        let contacts = self.servers_to_ask(at_last_start.as_ref())?;
        // A server without saved addresses must accept an answer from any cluster.
        let required_cluster = if at_last_start.is_some() { cluster_id } else { None };

        if let Some(report) = self.ask_contacts(&contacts, required_cluster)? {
            let mut addresses = at_last_start.unwrap_or_default();
            for peer in report.committed {
                if ids.map_or(peer.is_member(), |ids| ids.contains(&peer.id)) {
                    addresses.insert(peer.id, peer.address);
                }
            }
            return Ok(Attempt::Found(addresses));
        }

        let from_contacts = self.addresses_from_contacts(&contacts, ids)?;
        Ok(match at_last_start.or(from_contacts) {
            Some(addresses) => Attempt::Found(addresses),
            None => Attempt::Wait(format!(
                "{}. If no member runs, list them all in --cluster instead",
                contacts.no_answer_message(self.id)
            )),
        })
    }

    /// Returns the addresses of `contacts` and of this server, if those are exactly the members
    /// `ids`. An earlier release has saved only its own address, but `--join` may list the others.
    fn addresses_from_contacts(
        &self,
        contacts: &Contacts,
        ids: Option<&[u32]>,
    ) -> anyhow::Result<Option<Addresses>> {
        let mut addresses = match contacts {
            Contacts::Servers(servers) => servers.clone(),
            Contacts::LookupFailed(_) => Addresses::new(),
        };
        if let Some(own) = identity::last_address(self.dir)? {
            addresses.insert(self.id, own);
        }
        let is_complete = ids.is_some_and(|ids| addresses.keys().eq(ids));
        Ok(is_complete.then_some(addresses))
    }

    /// Replaces addresses that have changed while this server was down. The server cannot wait to
    /// learn them from the log, because its own old address may no longer exist.
    fn update_addresses(
        &self,
        mut known: Addresses,
        cluster_id: ClusterDigest,
        saved: Option<SavedMembers<'_>>,
    ) -> anyhow::Result<Addresses> {
        let is_up_to_date = |report: &Report| {
            report.has_changed && saved.is_none_or(|saved| !saved.is_newer_than(report))
        };
        let report = self.ask(&known, Some(cluster_id))?.filter(is_up_to_date);

        let mut newer = report.map_or_else(Vec::new, |report| report.committed);
        // Addresses that the operator has set with the command `members` override the log's.
        identity::locate(self.dir, &mut newer)?;
        for (id, address) in present(&newer) {
            // Without a saved list, the options must keep naming the same members as the directory.
            if saved.is_some() || known.contains_key(&id) {
                known.insert(id, address);
            }
        }
        Ok(known)
    }
}

/// Asking other servers.
impl Search<'_> {
    /// The servers at `--join`, or else the `known` ones.
    fn servers_to_ask(&self, known: Option<&Addresses>) -> anyhow::Result<Contacts> {
        Ok(match self.join {
            Some(look_up) => look_up().map_or_else(Contacts::LookupFailed, Contacts::Servers),
            None => Contacts::Servers(known.context(CLUSTER_REQUIRED)?.clone()),
        })
    }

    /// Like [`ask`](Self::ask). A failed lookup counts as no answer.
    fn ask_contacts(
        &self,
        contacts: &Contacts,
        cluster_id: Option<ClusterDigest>,
    ) -> anyhow::Result<Option<Report>> {
        match contacts {
            Contacts::Servers(servers) => self.ask(servers, cluster_id),
            Contacts::LookupFailed(_) => Ok(None),
        }
    }

    /// Asks the other servers, and returns the report with the newest committed members. Only the
    /// cluster `cluster_id` counts or, without it, the cluster to which most of the servers belong.
    fn ask(
        &self,
        servers: &Addresses,
        cluster_id: Option<ClusterDigest>,
    ) -> anyhow::Result<Option<Report>> {
        let mut members = addresses_for_servers(servers);
        members.remove(&self.id);
        let endpoint =
            wire::Endpoint::for_operator(wire::Options { members, ..self.options.clone() })?;
        let mut reports = report::ask_all_with_retry(&endpoint.ends());
        report::keep_cluster(&mut reports, cluster_id);

        let reports = reports.into_iter().map(|(_, report)| report);
        Ok(reports.max_by_key(|report| {
            (report.has_changed, changes(&report.committed), report.committed_at, report.commit)
        }))
    }
}

/// The servers to ask for the members.
enum Contacts {
    Servers(Addresses),
    /// The servers at `--join` could not be looked up. A later attempt may succeed.
    LookupFailed(anyhow::Error),
}

impl Contacts {
    /// Why server `id` must wait if none of these servers has answered.
    fn no_answer_message(&self, id: u32) -> String {
        let message = format!("no server lists the members. {}", Advice::Join(id).give());
        match self {
            Contacts::Servers(_) => message,
            Contacts::LookupFailed(problem) => format!("{message} ({problem:#})"),
        }
    }
}

/// The list of members in a data directory.
#[derive(Clone, Copy)]
struct SavedMembers<'a> {
    peers: &'a [Peer],
    /// The commit index at which the list was read from the log.
    index: u64,
}

impl SavedMembers<'_> {
    /// Whether this list is more recent than the committed one in `report`.
    fn is_newer_than(self, report: &Report) -> bool {
        let ours = changes(self.peers);
        let theirs = changes(&report.committed);
        // A change of address is not counted, so only the indexes reveal it.
        let is_their_index_known = report.committed_at != 0;
        if ours == theirs && is_their_index_known {
            self.index > report.committed_at
        } else {
            ours > theirs
        }
    }
}

fn not_a_member_message(id: u32) -> String {
    format!("server {id} is not a member yet: add it with `member add` or `member replace`")
}
