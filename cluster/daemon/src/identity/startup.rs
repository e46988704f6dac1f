//! The rules that a server applies to its data directory before it contacts anybody.
//!
//! They compare `identity.json` ([`Stored`]) with the options and with the log. Repeating the start
//! cannot cure what they find, so their errors are [`Unfit`] or [`Removed`].
//!
//! If all checks pass, [`prepare`] saves a new *epoch*. That is a version of the directory, which
//! peers remember so that they can recognise any copy from before this start as stale.

use std::path::Path;

use labrt::{Persister, Write};
use raft::offline::SavedHeader;

use super::directory::DataDir;
use super::disk::{DiskSummary, last_entry};
use super::errors::{Removed, Unfit};
use super::stored::Stored;
use crate::advice::{Advice, History, format_ids};
use crate::config::Config;

/// Checks the data directory against the options, and saves a new epoch. Returns the file with
/// which the server starts.
pub(super) fn prepare(
    config: &Config,
    directory: &DataDir,
    persister: &Persister,
) -> anyhow::Result<Stored> {
    let disk = DiskSummary::of(persister);
    let dir = &directory.path;
    let saved = Stored::read_in(directory)?;

    let mut stored = match saved.clone() {
        Some(stored) => {
            check_options_of_init(&stored, config, dir)?;
            check_owner(&stored, config, dir)?;
            stored.check_end(dir, persister)?;
            check_no_final_exit(&stored, persister)?;
            reconcile_members(stored, config, dir, disk)?
        }
        None => {
            check_vote_is_for_a_member(config, dir, persister)?;
            Stored::new(&config.name, config.id, config.members.keys(), None)
        }
    };

    stored.address = config.members.get(&config.id).cloned();
    stored.addresses.clone_from(&config.members);
    stored.prepare_start(disk);
    adjust_raft_state(&mut stored, disk, persister)?;

    save_new_epoch(stored, saved, directory)
}

/// Updates Raft's saved state after an unfinished bootstrap, or after the command `members`.
fn adjust_raft_state(
    stored: &mut Stored,
    disk: DiskSummary,
    persister: &Persister,
) -> anyhow::Result<()> {
    // Up to 0.1.17, a bootstrap declared its empty disks new, so that they voted without recovering
    // from a leader. Erase that, because this server may now join a cluster to which it is not new.
    let has_only_declaration = disk.is_blank && disk.term == 0 && persister.raft_state_size() > 0;
    if has_only_declaration {
        persister.write(Write { header: Some(Vec::new()), ..Write::default() })?;
    }

    // Raft accepts other members only in a fresh range of terms, in which it has not voted yet.
    if stored.is_changed {
        raft::offline::begin_era(persister)?;
        stored.is_changed = false;
    }
    Ok(())
}

/// A directory that `init` has prepared with other options needs only another `init`, as long as it
/// belongs to no cluster.
fn check_options_of_init(stored: &Stored, config: &Config, dir: &Path) -> Result<(), Unfit> {
    let Stored { cluster, id, members, .. } = stored;
    let fits = *cluster == config.name && *id == config.id && config.members.keys().eq(members);
    if fits || !(stored.is_new && stored.began_with_init()) {
        return Ok(());
    }
    Err(Unfit(format!(
        "`init` has prepared {} for server {id} of the cluster {cluster:?} ({}): start the server \
         with those options, or repeat `init` with the present ones",
        dir.display(),
        format_ids(members)
    )))
}

/// A directory serves only the server that created it. Otherwise Raft would count one log and one
/// vote twice, or mix the logs of two clusters.
pub(super) fn check_owner(stored: &Stored, config: &Config, dir: &Path) -> Result<(), Unfit> {
    let dir = dir.display();
    if stored.cluster != config.name {
        return Err(Unfit(format!(
            "{dir} belongs to the cluster {:?}, and this server to {:?} (--name): give the server \
             its own data directory",
            stored.cluster, config.name
        )));
    }
    if stored.id != config.id {
        return Err(Unfit(format!(
            "{dir} belongs to server {}, and this is server {} (--id): give the server its own \
             data directory. To start all servers from a copy of one directory, or to open a \
             backup, use the command `restore`",
            stored.id, config.id
        )));
    }
    Ok(())
}

/// A server stays down once it was removed, or has found that it holds the last copy of some
/// writes. A restart must not give the leader another chance to overwrite them.
fn check_no_final_exit(stored: &Stored, persister: &Persister) -> anyhow::Result<()> {
    if stored.has_removed(stored.id) {
        return Err(Removed(stored.id).into());
    }
    if let Some(index) = stored.contradicted {
        return Err(contradiction_error(stored, index, persister).into());
    }
    Ok(())
}

/// `--cluster` must list the saved members, because Raft's numbers and majorities follow from it.
/// A roster overrides the option, and a blank directory may begin again with other members.
fn reconcile_members(
    stored: Stored,
    config: &Config,
    dir: &Path,
    disk: DiskSummary,
) -> Result<Stored, Unfit> {
    if stored.roster.is_some() || config.members.keys().eq(&stored.members) {
        return Ok(stored);
    }
    if !disk.is_blank {
        let saved_members = format!("the servers {}", format_ids(&stored.members));
        return Err(other_members_error(dir, &saved_members, config));
    }
    Ok(Stored::new(&config.name, config.id, config.members.keys(), None))
}

/// A directory from a build without `identity.json` does not record its members. Only its vote can
/// reveal that `--cluster` lists too few.
fn check_vote_is_for_a_member(
    config: &Config,
    dir: &Path,
    persister: &Persister,
) -> Result<(), Unfit> {
    let header = SavedHeader::read(&persister.header()).unwrap_or_default();
    let vote = header.voted_for.map_or(0, raft::ServerId::get);
    if vote >= config.members.len() {
        return Err(other_members_error(dir, "more servers", config));
    }
    Ok(())
}

/// Replaces `saved` by `next`, and returns the one with which the server runs.
///
/// A server with a full disk must still be able to vote. So if the write fails, it continues with
/// `saved`, provided that only the epoch and the addresses differ.
fn save_new_epoch(
    next: Stored,
    saved: Option<Stored>,
    directory: &DataDir,
) -> anyhow::Result<Stored> {
    let Err(problem) = next.write(directory) else { return Ok(next) };
    let Some(saved) = saved else { return Err(problem) };

    let with_minor_changes = Stored {
        epoch: next.epoch,
        address: next.address.clone(),
        addresses: next.addresses.clone(),
        ..saved.clone()
    };
    if next != with_minor_changes {
        return Err(problem);
    }

    let advice = Advice::MakeRoom(vec![next.id]).give();
    log::warn!(target: "server", "{problem:#}. {advice}");
    Ok(saved)
}

/// The error of a server whose leader has contradicted the committed entry `index`.
pub(super) fn contradiction_error(stored: &Stored, index: u64, disk: &Persister) -> Unfit {
    let other = stored.voters().into_iter().find(|other| *other != stored.id).unwrap_or_default();
    let own = History { server: stored.id, last: Some(last_entry(disk)) };
    Unfit(format!(
        "a leader has contradicted entry {index}, which is committed in this data directory: the \
         other servers have lost acknowledged writes, probably because one of them started from a \
         stale copy. {}",
        Advice::Choose(own, History { server: other, last: None }).give()
    ))
}

fn other_members_error(dir: &Path, saved_members: &str, config: &Config) -> Unfit {
    let ids: Vec<u32> = config.members.keys().copied().collect();
    Unfit(format!(
        "{} belongs to a cluster of {saved_members}, and --cluster lists {}. To change the \
         members, start this server as before and use the command `member`, or stop all servers \
         and run the command `members` with the new --cluster on each of them. To open a backup, \
         use the command `restore`",
        dir.display(),
        format_ids(&ids)
    ))
}
