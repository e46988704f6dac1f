//! How a server finds the members of its cluster and its own address, before it starts.
//!
//! | data folder | members |
//! |---|---|
//! | has a list, because the members have changed | this list |
//! | has data without a list | `--cluster` |
//! | empty | the committed ones of the servers at `--join` or in `--cluster`, else `--cluster` |
//!
//! Addresses that the server's cluster has committed replace those in the folder and the options.
//!
//! All this is a hint. Whether the server takes part is decided when it meets the others
//! ([`identity`]).

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use anyhow::Context as _;
use labrt::net::{Listener, resolve};
use log::{info, warn};
use wire::tls::server_name;

use crate::advice::Advice;
use crate::certs;
use crate::config::{Members, Settings, for_servers};
use crate::identity::{self, Removed, Standing};
use crate::peer::{Peer, changes, present};
use crate::report::{self, Report};

/// The pause before the other servers are asked again.
const RETRY_INTERVAL: Duration = Duration::from_millis(500);

/// Returns the servers at `--join`, by id. It is called again after an error.
pub type Join<'a> = &'a dyn Fn() -> anyhow::Result<BTreeMap<u32, String>>;

/// Replaces the members in the options of a server by the present ones. Waits until a server that
/// joins is a member. `service` is the default name of the cluster.
///
/// # Errors
/// [`Removed`], or a text that names the option or the file.
pub fn find_members(
    settings: &mut Settings,
    service: &str,
    join: Option<Join<'_>>,
) -> anyhow::Result<()> {
    let (Some(id), Some(folder)) = (settings.id, settings.data.clone()) else { return Ok(()) };
    let name = settings.name.clone().unwrap_or_else(|| service.to_owned());
    let tls = settings.tls.as_deref().map(|certs| certs::load(certs, &server_name(id)));
    let options = wire::Options::new(name, wire::CLIENT, BTreeMap::new());
    let options = wire::Options { tls: tls.transpose()?, ..options };
    let search = Search { id, folder: &folder, options, join };
    let written = settings.cluster.clone().map(|Members(members)| members);
    let saved = identity::members(&folder)?;
    let known = saved.as_deref().map(present).or_else(|| written.clone());
    let mut members = match (identity::standing(&folder)?, known) {
        (Standing::Empty, known) => search.for_empty_folder(known, saved.is_some())?,
        (Standing::Restored(_), Some(known)) => known,
        (Standing::Restored(ids), None) => search.addresses_of(Some(&ids))?,
        (Standing::Settled { members, .. }, None) => search.addresses_of(members.as_deref())?,
        (Standing::Settled { cluster_id, index, .. }, Some(known)) => search.newer_addresses(
            known,
            cluster_id,
            saved.as_deref().map(|peers| (peers, index)),
        )?,
    };
    if written.as_ref().is_some_and(|written| *written != members) {
        info!(target: "server", "the members have changed since --cluster was written");
    }
    if join.is_none() && members.len() > 1 && written.as_ref().is_some_and(|it| it.len() == 1) {
        warn!(target: "server", "{}", replace_cluster_by_join(id));
    }
    // The address in the log may be mistyped. The cluster must run to take that back.
    let written = written.and_then(|mut written| written.remove(&id));
    let is_from_log = |own: &&mut String| Some(&**own) != written.as_ref();
    if let Some(own) =
        members.get_mut(&id).filter(is_from_log).filter(|_| settings.listen.is_none())
    {
        let earlier = [identity::last_address(&folder)?, written];
        let mut others =
            earlier.into_iter().flatten().filter(|old| for_servers(old) != for_servers(own));
        if let Some(old) = others.find(|old| !can_listen_at(own) && can_listen_at(old)) {
            warn!(
                target: "server",
                "this server cannot listen at its address {own}, and uses {old}"
            );
            *own = old;
        }
    }
    settings.cluster = Some(Members(members));
    Ok(())
}

fn can_listen_at(address: &str) -> bool {
    resolve(for_servers(address)).and_then(|found| Listener::bind(&found)).is_ok()
}

type Addresses = BTreeMap<u32, String>;

struct Search<'a> {
    id: u32,
    folder: &'a Path,
    /// Those of a client, without members.
    options: wire::Options,
    join: Option<Join<'a>>,
}

impl Search<'_> {
    /// The newest committed members that the other servers know. `cluster_id` selects the servers
    /// of one cluster; otherwise the largest one counts.
    fn ask(
        &self,
        servers: &Addresses,
        cluster_id: Option<Option<u64>>,
    ) -> anyhow::Result<Option<Report>> {
        let others = servers.iter().filter(|(id, _)| **id != self.id);
        let members = others.map(|(id, address)| (*id, for_servers(address).to_owned())).collect();
        let endpoint =
            wire::Endpoint::for_operator(wire::Options { members, ..self.options.clone() })?;
        let mut reports = report::ask_all(&endpoint.ends());
        reports.retain(|(_, report)| cluster_id.is_none_or(|id| id == report.cluster_id));
        report::keep_largest_cluster(&mut reports);
        let reports = reports.into_iter().map(|(_, report)| report);
        Ok(reports
            .max_by_key(|it| (it.has_changed, changes(&it.committed), it.committed_at, it.commit)))
    }

    /// Asks the servers at `--join`, or else the `known` ones, until `take` has no objection to
    /// their answer.
    fn until<T>(
        &self,
        known: Option<&Addresses>,
        take: impl Fn(Option<Report>) -> anyhow::Result<Result<T, String>>,
    ) -> anyhow::Result<T> {
        let mut told = String::new();
        loop {
            let servers = match self.join {
                Some(join) => join(),
                None => Ok(known.context("who takes part? Give --cluster")?.clone()),
            };
            let (report, cause) = match servers {
                Ok(servers) => (self.ask(&servers, None)?, String::new()),
                Err(problem) => (None, format!(" ({problem:#})")),
            };
            let problem = match take(report)? {
                Ok(found) => return Ok(found),
                Err(problem) => problem + &cause,
            };
            if told != problem {
                warn!(target: "server", "waiting: {problem}");
                told = problem;
            }
            labrt::sleep(RETRY_INTERVAL);
        }
    }

    /// `has_list`: the `known` members are in the folder, from an earlier start.
    fn for_empty_folder(
        &self,
        known: Option<Addresses>,
        has_list: bool,
    ) -> anyhow::Result<Addresses> {
        let id = self.id;
        let fallback = known.clone().filter(|_| has_list || self.join.is_none());
        self.until(known.as_ref(), |report| {
            let Some(Report { committed, has_changed, .. }) = report else {
                return Ok(fallback.clone().ok_or_else(|| no_answer(id)));
            };
            let members = present(&committed);
            if committed.iter().any(|peer| peer.id == id && !peer.is_member()) {
                return Err(Removed(id).into());
            }
            let is_listed = |known: &&Addresses| known.keys().eq(members.keys());
            Ok(match (members.contains_key(&id), has_changed) {
                (true, true) => {
                    identity::join(self.folder, &self.options.cluster, id, committed)?;
                    Ok(members)
                }
                // The options may know a better way to the same servers.
                (true, false) => Ok(known.as_ref().filter(is_listed).cloned().unwrap_or(members)),
                // The members may have been changed while all servers were stopped.
                (false, false) => fallback.clone().ok_or_else(|| no_member(id)),
                (false, true) => Err(no_member(id)),
            })
        })
    }

    /// For a folder that has data, and knows at most the `ids` of its members.
    fn addresses_of(&self, ids: Option<&[u32]>) -> anyhow::Result<Addresses> {
        self.until(None, |report| {
            let Some(Report { committed, .. }) = report else { return Ok(Err(no_answer(self.id))) };
            let is_wanted =
                |peer: &Peer| ids.map_or(peer.is_member(), |ids| ids.contains(&peer.id));
            let wanted = committed.into_iter().filter(is_wanted);
            Ok(Ok(wanted.map(|peer| (peer.id, peer.address)).collect()))
        })
    }

    /// Replaces addresses that have changed while this server was down. Its own may be gone, so it
    /// cannot wait for the log. `saved`: the list in its folder, and the index of that list.
    fn newer_addresses(
        &self,
        mut known: Addresses,
        cluster_id: Option<u64>,
        saved: Option<(&[Peer], u64)>,
    ) -> anyhow::Result<Addresses> {
        let is_newer = |report: &Report| match saved {
            Some((saved, _)) if report.committed_at == 0 => {
                changes(&report.committed) >= changes(saved)
            }
            Some((saved, at)) => {
                (changes(&report.committed), report.committed_at) >= (changes(saved), at)
            }
            None => report.has_changed,
        };
        // Only a cluster without an id can have servers that do not know `has_changed`.
        let is_from_log = |report: &Report| report.has_changed || cluster_id.is_none();
        let report = self.ask(&known, Some(cluster_id))?.filter(is_newer).filter(is_from_log);
        let mut newer = report.map_or_else(Vec::new, |report| report.committed);
        identity::locate(self.folder, &mut newer)?;
        for (id, address) in present(&newer) {
            // Without a list, the options must go on naming the members of the folder.
            if saved.is_some() || known.contains_key(&id) {
                known.insert(id, address);
            }
        }
        Ok(known)
    }
}

/// The advice for the first server of a cluster that has grown.
pub(crate) fn replace_cluster_by_join(id: u32) -> String {
    format!(
        "if --cluster of server {id} lists only itself, replace it by --join. With an empty \
         folder, it would begin a second cluster unless another server reaches it within 3 s"
    )
}

fn no_answer(id: u32) -> String {
    format!("no server lists the members. {}", Advice::Join(id).give())
}

fn no_member(id: u32) -> String {
    format!("server {id} is not a member yet (member add, or member replace)")
}
