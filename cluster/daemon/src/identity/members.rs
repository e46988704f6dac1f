//! Reads and changes the members in a stopped server's data directory, for the command `members`
//! and for a server that is about to start.
//!
//! The members are in `identity.json` ([`Stored`]). Once a running cluster has changed them, they
//! come from Raft's log, and the file has a copy (the *roster*). From then on, the command can only
//! override their addresses. Do not confuse it with the command `member`, which changes a running
//! cluster through its log.

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::{Context as _, ensure};
use labrt::Persister;

use super::directory::DataDir;
use super::errors::Removed;
use super::filesystem::{give_files_to_owner_of, is_empty, is_log};
use super::roster::Roster;
use super::rules::majority;
use super::startup::check_owner;
use super::stored::{AddressOverrides, Stored};
use crate::advice::format_ids;
use crate::config::Config;
use crate::peer::{Peer, present};

/// Records the servers in `config` as the members, in the data directory of this stopped server.
/// Returns a sentence for the operator.
///
/// All servers must be stopped.
///
/// # Errors
/// If acknowledged writes could be lost. The error says what to do instead, and nothing has
/// changed.
pub fn change_members(config: &Config) -> anyhow::Result<String> {
    let dir =
        config.data.as_deref().context("--data is required: the data directory of this server")?;
    if is_empty(dir) {
        return Ok(format!(
            "server {} is new: start it, and it receives the data from the others",
            config.id
        ));
    }

    let (directory, persister) =
        DataDir::with_log(dir, config.log_bytes, wal::AfterSync::default())?;
    let stored = Stored::read_in(&directory)?.with_context(|| {
        format!("{} is from an older build: start its server once first", dir.display())
    })?;
    check_owner(&stored, config, dir)?;

    let Update { stored, message } = plan_update(stored, config, &persister)?;
    Stored { addresses: config.members.clone(), ..stored }.write(&directory)?;
    give_files_to_owner_of(dir)?;
    Ok(message)
}

/// The next content of `identity.json`, and the sentence that describes the change to the operator.
struct Update {
    stored: Stored,
    message: String,
}

/// Decides how the members in `config` change the file `stored`, or refuses an unsafe change.
fn plan_update(stored: Stored, config: &Config, persister: &Persister) -> anyhow::Result<Update> {
    if let Some(roster) = &stored.roster {
        let in_roster = present(&roster.peers);
        // The roster may lack the last removal, so --cluster may list fewer members than it does.
        ensure!(
            config.members.keys().all(|id| in_roster.contains_key(id)),
            "this cluster's membership has been changed online, so use the command `member` to \
             add or remove servers. The command `members` can only change the addresses of the \
             members {}",
            format_ids(&stored.members)
        );
        return Ok(Update {
            message: "the addresses of the members have been updated".to_owned(),
            stored: Stored { moved: address_overrides(&in_roster, config), ..stored },
        });
    }

    let old = &stored.members;
    let new: Vec<u32> = config.members.keys().copied().collect();
    if *old == new {
        return Ok(Update {
            message: format!("the members are {} already", format_ids(&new)),
            stored: Stored { moved: address_overrides(&stored.addresses, config), ..stored },
        });
    }

    check_change_is_safe(&stored, &new, persister)?;
    Ok(Update {
        message: format!("the members were {}, and are {} now", format_ids(old), format_ids(&new)),
        stored: Stored { members: new, is_changed: true, ..stored },
    })
}

/// The value for [`Stored::moved`]: each member's `known` address, and its new one in `config`.
///
/// Every member gets an entry, even if its address seems unchanged. The log may hold a change of
/// address that `identity.json` does not show yet, and the operator's list must override that too.
fn address_overrides(known: &BTreeMap<u32, String>, config: &Config) -> AddressOverrides {
    let mut overrides = BTreeMap::new();
    for (id, new) in &config.members {
        let old = known.get(id).unwrap_or(new);
        overrides.insert(*id, (old.clone(), new.clone()));
    }
    overrides
}

/// Checks that the `new` members can elect a leader that has all acknowledged writes.
fn check_change_is_safe(stored: &Stored, new: &[u32], persister: &Persister) -> anyhow::Result<()> {
    let old = &stored.members;
    ensure!(
        old.len() > 1 || new.len() == 1,
        "a single server cannot be elected together with new ones: bootstrap a new cluster from \
         its data. Use the command `restore` with a copy of its data directory on all servers"
    );
    ensure!(
        is_one_step(old, new),
        "going from {} to {} is too large a change for one step: acknowledged writes could be \
         lost. Take several steps, and let the cluster serve in between. A step removes one \
         server, or adds fewer than half of the new members",
        format_ids(old),
        format_ids(new)
    );

    // Two steps without a log entry between them would amount to one large step.
    ensure!(
        !stored.is_changed && raft::offline::is_settled(persister)?,
        "this server has stored no log entry since the members became {}: first start all servers \
         with these members, and wait until /readyz answers 200. If the other servers have \
         changed their members again since, start this one with an empty data directory",
        format_ids(old)
    );
    Ok(())
}

/// Whether a stopped cluster can safely make this change in one step. New servers do not vote until
/// they have recovered the log, so the remaining ones must be a majority of the new cluster. Also,
/// each majority of the new cluster must share an old server with each majority of the old one.
///
/// For example, servers 1 to 5 cannot shrink to 1 to 3. A write may have reached only 3, 4 and 5,
/// and servers 1 and 2 could then elect a leader that lacks it.
pub(super) fn is_one_step(old: &[u32], new: &[u32]) -> bool {
    let kept = new.iter().filter(|id| old.contains(id)).count();
    let needed = majority(new.len());
    let majorities_overlap = needed + majority(old.len()) > old.len();
    majorities_overlap && kept >= needed
}

/// The members in a data directory, if its running cluster has ever changed its membership.
///
/// # Errors
/// [`Removed`] if the server is no longer one of them. Others if the file cannot be read.
pub fn members(dir: &Path) -> anyhow::Result<Option<Vec<Peer>>> {
    let Some(stored) = Stored::read(dir)? else { return Ok(None) };
    if stored.has_removed(stored.id) {
        return Err(Removed(stored.id).into());
    }
    Ok(stored.roster_with_moves().map(|roster| roster.peers))
}

/// The members' addresses with which the server of this data directory last started. They are for
/// a server whose options do not list the members, and [`members`] takes precedence. `None` if the
/// directory is empty, or if an earlier release used it last.
///
/// # Errors
/// If `identity.json` cannot be read.
pub fn addresses(dir: &Path) -> anyhow::Result<Option<BTreeMap<u32, String>>> {
    Ok(Stored::read(dir)?.and_then(|stored| stored.all_addresses()))
}

/// What a data directory says about its cluster, before its server starts.
pub(crate) enum DirectoryState {
    /// The directory has no data, and no cluster.
    Empty,
    /// `init` or `restore` has filled the directory for these members, which have not bootstrapped.
    Filled(Vec<u32>),
    /// The directory belongs to a cluster.
    InCluster {
        /// `None` if an earlier release has written the directory.
        cluster_id: Option<u64>,
        /// The ids of the members. `None` in a directory of the first release.
        members: Option<Vec<u32>>,
        /// The commit index at which the members were read from the log, or 0 if it is not known.
        index: u64,
    },
}

/// Classifies a data directory, without opening its log.
pub(crate) fn directory_state(dir: &Path) -> anyhow::Result<DirectoryState> {
    Ok(match Stored::read(dir)? {
        None if is_empty(dir) => DirectoryState::Empty,
        None => DirectoryState::InCluster { cluster_id: None, members: None, index: 0 },
        Some(stored) if stored.is_new && stored.origin().is_none() => DirectoryState::Empty,
        Some(stored) if stored.is_new => DirectoryState::Filled(stored.members),
        Some(stored) => DirectoryState::InCluster {
            cluster_id: stored.cluster_id(),
            index: stored.roster.map_or(0, |roster| roster.index),
            members: Some(stored.members),
        },
    })
}

/// The address with which the server of this directory has last started.
pub(crate) fn last_address(dir: &Path) -> anyhow::Result<Option<String>> {
    Ok(Stored::read(dir)?.and_then(|stored| stored.address))
}

/// Corrects the addresses that other servers have read from the log, if the command `members` has
/// changed them since.
///
/// # Errors
/// If the file cannot be read.
pub fn locate(dir: &Path, peers: &mut [Peer]) -> anyhow::Result<()> {
    let moved = Stored::read(dir)?.map(|stored| stored.moved).unwrap_or_default();
    for peer in peers {
        // Any other address comes from a later `member move`, which this server has missed.
        if let Some((_, new)) = moved.get(&peer.id).filter(|(old, _)| *old == peer.address) {
            peer.address.clone_from(new);
        }
    }
    Ok(())
}

/// Prepares the empty directory of server `id`, which joins a cluster with these members. The list
/// is a hint: the server takes its cluster and its members from the majority that answers it.
///
/// # Errors
/// If the directory cannot be written, or if it has data after all.
pub fn join(dir: &Path, cluster: &str, id: u32, peers: Vec<Peer>) -> anyhow::Result<()> {
    let new = Stored::new(cluster, id, present(&peers).keys(), None);
    let stored = Stored { roster: Some(Roster { first: 0, peers, index: 0 }), ..new };

    // A volume may have been mounted since the caller found the directory empty, so check again.
    let directory = DataDir::create(dir)?;
    let is_unused = match Stored::read_in(&directory)? {
        Some(existing) => existing.is_new && existing.origin().is_none(),
        None => !directory.own_files()?.iter().any(|name| is_log(name)),
    };
    ensure!(is_unused, "{} is no longer empty: restart the server", dir.display());
    stored.write(&directory)
}
