//! How a server finds the members of its cluster and its own address, before it starts.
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
//!
//! The result is only a hint. Whether the server takes part in the cluster is decided in its
//! handshakes with the other servers ([`identity`]).

use std::cell::Cell;
use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use anyhow::Context as _;
use labrt::net::{Listener, resolve};
use log::{info, warn};
use wire::tls::server_name;

use crate::advice::Advice;
use crate::certs;
use crate::client::affinity::ClusterDigest;
use crate::config::{CLUSTER_REQUIRED, Members, Settings, addresses_for_servers, for_servers};
use crate::identity::{self, DirectoryState, Removed};
use crate::membership::peer::{Peer, changes, present};
use crate::membership::report::{self, Report};

/// The pause before the other servers are asked again.
const RETRY_INTERVAL: Duration = Duration::from_millis(500);

/// The addresses of servers, by id.
type Addresses = BTreeMap<u32, String>;

/// Returns the servers at `--join`, by id. It is called again after an error.
pub type Join<'a> = &'a dyn Fn() -> anyhow::Result<BTreeMap<u32, String>>;

/// Replaces the members in a server's options with the current ones. A joining server waits here
/// until it is a member. `service` is the default name of the cluster.
///
/// # Errors
/// [`Removed`], or a message that names the invalid option or file.
pub fn find_members(
    settings: &mut Settings,
    service: &str,
    join: Option<Join<'_>>,
) -> anyhow::Result<()> {
    *settings = settings.clone().with_home_expanded()?;
    find_cluster(settings, service, join).map(drop)
}

/// What the search has revealed, apart from the members.
#[derive(Default)]
pub(crate) struct Discovery {
    /// The data directory is empty, and a server that belongs to a cluster has answered.
    pub(crate) is_running: bool,
}

/// Like [`find_members`], and also tells whether the cluster exists already.
pub(crate) fn find_cluster(
    settings: &mut Settings,
    service: &str,
    join: Option<Join<'_>>,
) -> anyhow::Result<Discovery> {
    let (Some(id), Some(dir)) = (settings.id, settings.data.clone()) else {
        return Ok(Discovery::default());
    };
    let name = settings.name.clone().unwrap_or_else(|| service.to_owned());
    let tls = settings.tls.as_deref().map(|certs| certs::load(certs, &server_name(id)));
    let options = wire::Options::new(name, wire::CLIENT, BTreeMap::new());
    let options = wire::Options { tls: tls.transpose()?, ..options };
    let search = Search { id, dir: &dir, options, join, is_running: Cell::new(false) };

    let configured = settings.cluster.clone().map(|Members(members)| members);
    let mut members = search.wait_for_members(configured.as_ref())?;
    if let Some(configured) = &configured {
        search.warn_about_outdated_options(configured, &members);
    }

    let configured_address = configured.and_then(|mut configured| configured.remove(&id));
    if let Some(own) = members.get_mut(&id)
        && configured_address.as_ref() != Some(own)
        && settings.listen.is_none()
        && !can_listen_at(own)
    {
        fall_back_to_earlier_address(own, configured_address, &dir)?;
    }

    settings.cluster = Some(Members(members));
    Ok(Discovery { is_running: search.is_running.get() })
}

/// Replaces `own`, where this server cannot listen, by the address of its last start or the one in
/// `--cluster`. An address in the log may be mistyped, and only a running cluster can correct it.
fn fall_back_to_earlier_address(
    own: &mut String,
    configured: Option<String>,
    dir: &Path,
) -> anyhow::Result<()> {
    let mut earlier = [identity::last_address(dir)?, configured].into_iter().flatten();
    let usable = earlier.find(|old| for_servers(old) != for_servers(own) && can_listen_at(old));
    if let Some(old) = usable {
        warn!(target: "server", "this server cannot listen at its address {own}, and uses {old}");
        *own = old;
    } else {
        warn!(
            target: "server",
            "the list of members gives this server the address {own}, where it cannot listen: \
             check that {} is its own data directory, and that the address is right and free",
            dir.display()
        );
    }
    Ok(())
}

fn can_listen_at(address: &str) -> bool {
    resolve(for_servers(address)).and_then(|found| Listener::bind(&found)).is_ok()
}

/// The outcome of one attempt to find the members.
enum Attempt {
    Found(Addresses),
    /// The server must try again, for this reason.
    Wait(String),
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

/// The search of server `id`, whose data directory is `dir`, for its members.
struct Search<'a> {
    id: u32,
    dir: &'a Path,
    /// The connection options of a client, without any members.
    options: wire::Options,
    join: Option<Join<'a>>,
    /// See [`Discovery::is_running`].
    is_running: Cell<bool>,
}

impl Search<'_> {
    /// Repeats [`attempt`](Self::attempt) until it succeeds, and logs each new reason for waiting.
    fn wait_for_members(&self, configured: Option<&Addresses>) -> anyhow::Result<Addresses> {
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

    /// Tells the operator if the actual `members` differ from those in `--cluster`.
    fn warn_about_outdated_options(&self, configured: &Addresses, members: &Addresses) {
        let has_common_address = configured.values().any(|address| {
            members.values().any(|member| for_servers(member) == for_servers(address))
        });
        if !has_common_address {
            warn!(
                target: "server",
                "--cluster is ignored, and this server calls the members {}. If its data directory \
                 is a copy, stop it, and open the copy with `restore`",
                Members(members.clone())
            );
        } else if configured != members {
            info!(target: "server", "the members have changed since --cluster was written");
        }

        if self.join.is_none() && members.len() > 1 && configured.len() == 1 {
            warn!(target: "server", "{}", use_join_message(self.id));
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

    /// Makes one attempt to find the members. `configured` holds those in `--cluster`. Each attempt
    /// reads the data directory again, because its volume may have been mounted meanwhile.
    fn attempt(&self, configured: Option<&Addresses>) -> anyhow::Result<Attempt> {
        let saved = identity::members(self.dir)?;
        let known = saved.as_deref().map(present).or_else(|| configured.cloned());
        match (identity::directory_state(self.dir)?, known) {
            (DirectoryState::Empty, known) => self.find_for_empty_directory(known, saved.is_some()),
            (DirectoryState::Restored(_), Some(known)) => Ok(Attempt::Found(known)),
            // Do not ask the servers at `--join`, because they may still run the cluster from
            // before the restore.
            (DirectoryState::Restored(ids), None) => match identity::addresses(self.dir)? {
                Some(last) => Ok(Attempt::Found(last)),
                None => self.find_addresses(Some(&ids), None),
            },
            (DirectoryState::InCluster { cluster_id, members, index }, known) => {
                let known = match known {
                    Some(known) => known,
                    None => match self.find_addresses(members.as_deref(), Some(cluster_id))? {
                        Attempt::Found(found) => found,
                        wait @ Attempt::Wait(_) => return Ok(wait),
                    },
                };
                let saved = saved.as_deref().map(|peers| SavedMembers { peers, index });
                self.update_addresses(known, cluster_id, saved).map(Attempt::Found)
            }
        }
    }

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

    /// Takes the members from a running cluster, if there is one that lists this server.
    /// `has_list` is true if an earlier start has saved the `known` members in the directory.
    fn find_for_empty_directory(
        &self,
        known: Option<Addresses>,
        has_list: bool,
    ) -> anyhow::Result<Attempt> {
        let id = self.id;
        let may_start_unconfirmed = has_list || self.join.is_none();
        let fallback = if may_start_unconfirmed { known.clone() } else { None };

        let contacts = self.servers_to_ask(known.as_ref())?;
        let report = self.ask_contacts(&contacts, None)?;
        if !matches!(identity::directory_state(self.dir)?, DirectoryState::Empty) {
            let reason = "the data directory is no longer empty, and is read again";
            return Ok(Attempt::Wait(reason.to_owned()));
        }

        self.is_running.set(report.as_ref().is_some_and(|report| !report.is_new));
        let Some(Report { committed, has_changed, .. }) = report else {
            return Ok(match fallback {
                Some(known) => Attempt::Found(known),
                None => Attempt::Wait(contacts.no_answer_message(id)),
            });
        };

        let members = present(&committed);
        if committed.iter().any(|peer| peer.id == id && !peer.is_member()) {
            return Err(Removed(id).into());
        }
        if !members.contains_key(&id) {
            return Ok(match fallback {
                // The members may have been changed while all servers were stopped.
                Some(known) if !has_changed => Attempt::Found(known),
                _ => Attempt::Wait(not_a_member_message(id)),
            });
        }
        if has_changed {
            identity::join(self.dir, &self.options.cluster, id, committed)?;
            return Ok(Attempt::Found(members));
        }

        // The options may have better addresses for the same servers.
        let same_servers = known.filter(|known| known.keys().eq(members.keys()));
        Ok(Attempt::Found(same_servers.unwrap_or(members)))
    }

    /// Finds the addresses for a directory that has data, if the options list no members. `ids` are
    /// the members that the directory records, if any. A running server has the most recent
    /// addresses, but after a power cut no server may be running.
    fn find_addresses(
        &self,
        ids: Option<&[u32]>,
        cluster_id: Option<ClusterDigest>,
    ) -> anyhow::Result<Attempt> {
        let last = identity::addresses(self.dir)?;
        let contacts = self.servers_to_ask(last.as_ref())?;
        // A server without saved addresses must accept an answer from any cluster.
        let cluster_id = cluster_id.filter(|_| last.is_some());
        let report = self.ask_contacts(&contacts, cluster_id)?;

        if let Some(Report { committed, .. }) = report {
            let is_wanted =
                |peer: &Peer| ids.map_or(peer.is_member(), |ids| ids.contains(&peer.id));
            let mut found = last.unwrap_or_default();
            found.extend(
                committed.into_iter().filter(is_wanted).map(|peer| (peer.id, peer.address)),
            );
            return Ok(Attempt::Found(found));
        }

        // An earlier release has saved only its own address, but `--join` may list all the others.
        let mut combined = match &contacts {
            Contacts::Servers(servers) => servers.clone(),
            Contacts::LookupFailed(_) => Addresses::new(),
        };
        if let Some(own) = identity::last_address(self.dir)? {
            combined.insert(self.id, own);
        }
        let is_complete = ids.is_some_and(|ids| combined.keys().eq(ids));
        if let Some(addresses) = last.or(is_complete.then_some(combined)) {
            return Ok(Attempt::Found(addresses));
        }

        Ok(Attempt::Wait(format!(
            "{}. If no member runs, list them all in --cluster instead",
            contacts.no_answer_message(self.id)
        )))
    }

    /// Replaces addresses that have changed while this server was down. The server cannot wait to
    /// learn them from the log, because its own old address may no longer exist.
    fn update_addresses(
        &self,
        mut known: Addresses,
        cluster_id: ClusterDigest,
        saved: Option<SavedMembers<'_>>,
    ) -> anyhow::Result<Addresses> {
        let is_up_to_date = |report: &Report| match saved {
            Some(saved) => !saved.is_newer_than(report),
            None => report.has_changed,
        };
        // Older builds never set `has_changed`, but they occur only in a cluster without an id.
        let is_from_log = |report: &Report| report.has_changed || cluster_id.is_none();
        let report = self.ask(&known, Some(cluster_id))?.filter(is_up_to_date).filter(is_from_log);

        let mut newer = report.map_or_else(Vec::new, |report| report.committed);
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

/// The advice for the first server of a cluster that has grown.
pub(crate) fn use_join_message(id: u32) -> String {
    format!(
        "if --cluster of server {id} lists only itself, replace it by --join. With an empty data \
         directory, it would bootstrap a second cluster unless another server reaches it within 3 s"
    )
}

fn not_a_member_message(id: u32) -> String {
    format!("server {id} is not a member yet: add it with `member add` or `member replace`")
}
