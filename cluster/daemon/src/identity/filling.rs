//! Fills a vacant data directory, for the commands `init` and `restore`.
//!
//! The directory is left without a cluster. It records a digest of its content, the *origin*, and
//! only directories with the same origin then bootstrap a cluster together. A marker file keeps
//! servers from starting until the directory is complete.

use std::collections::{BTreeMap, BTreeSet};
use std::io::ErrorKind;
use std::path::Path;

use anyhow::{Context as _, anyhow, ensure};
use labrt::{Persister, Write};
use raft::consensus::Member;
use raft::offline::{self, Basis};

use super::digest::digest;
use super::directory::DataDir;
use super::disk::DiskSummary;
use super::filesystem::{
    RESTORING, cannot, create_for_owner_of_parent, give_files_to_owner_of, is_data, is_empty,
};
use super::inspect::is_vacant;
use super::roster::Roster;
use super::stored::{Origin, Stored};
use crate::config::Config;
use crate::peer::{Peer, Role, present};

/// What a new cluster begins with.
pub(crate) enum Content {
    /// The log and the snapshot of a server of the old cluster.
    Disk(Persister),
    /// A snapshot of the service, and what identifies it.
    State(Vec<u8>, Origin),
}

impl Content {
    /// The snapshot of a service's initial state, which has this `digest`.
    pub(crate) fn of_initial_state(snapshot: Vec<u8>, digest: u64) -> Content {
        Content::State(snapshot, Origin::InitialState(digest))
    }

    /// A snapshot from a backup, which its own bytes identify.
    pub(super) fn of_backup(state: Vec<u8>) -> Content {
        let origin = Origin::Backup(digest(&state));
        Content::State(state, origin)
    }

    /// Writes this to an empty disk. Returns what identifies it.
    fn write_to(self, disk: &Persister) -> anyhow::Result<Origin> {
        match self {
            Content::Disk(from) => {
                let digest = copy_disk(&from, disk)?;
                offline::begin_group(disk, Basis::Disk)?;
                Ok(Origin::Backup(digest))
            }
            Content::State(state, origin) => {
                offline::begin_group(disk, Basis::Snapshot(state))?;
                Ok(origin)
            }
        }
    }
}

/// Copies a disk to an empty one. Returns a digest of the content.
pub(super) fn copy_disk(from: &Persister, to: &Persister) -> anyhow::Result<u64> {
    let header = from.header();
    let snapshot = from.stored_snapshot();
    let data = snapshot.as_ref().map_or(&[][..], |snapshot| &snapshot.data);
    let origin = digest(&from.read_raft_state()) ^ digest(data).rotate_left(1);

    let append = from.take_records().unwrap_or_default().into();
    to.write(Write { header: Some(header), append, snapshot, ..Write::default() })?;
    Ok(origin)
}

/// The directory to fill.
pub(crate) fn data_dir(config: &Config) -> anyhow::Result<&Path> {
    config.data.as_deref().context("--data is required: the data directory of this server")
}

/// Writes the log and `identity.json` into a directory that [`is_vacant`]. `roster` has the members
/// of the old cluster, if they ever changed.
pub(crate) fn fill(
    config: &Config,
    content: Content,
    roster: Option<Roster>,
) -> anyhow::Result<()> {
    rewrite(data_dir(config)?, |directory| {
        let disk = directory.open_log(wal::Options::default())?;
        write_data(config, directory, disk, content, roster).inspect_err(|_| {
            // The files may have filled the disk. The first error is the one to report.
            let _ = remove_partial_data(directory);
        })
    })
}

/// Empties a directory that [`is_vacant`], so that its server can join a running cluster.
pub(crate) fn clear(dir: &Path) -> anyhow::Result<()> {
    if is_empty(dir) { Ok(()) } else { rewrite(dir, |_| Ok(())) }
}

/// Replaces the files of a vacant directory with those that `write` creates.
fn rewrite(dir: &Path, write: impl FnOnce(&DataDir) -> anyhow::Result<()>) -> anyhow::Result<()> {
    // The search for a cluster has taken time, in which the server may have been started.
    ensure!(is_vacant(dir)?, "{} is no longer empty", dir.display());
    create_for_owner_of_parent(dir)?;
    let directory = DataDir::create(dir)?;
    let _lock = create_and_lock_marker(&directory)?;

    // An earlier attempt, or a server that has waited here, may have left files behind.
    remove_partial_data(&directory)?;
    write(&directory)?;
    give_files_to_owner_of(dir)?;
    remove_marker(&directory)
}

/// Marks the directory as incomplete. The marker is on the disk before any data is, and keeps a
/// second command out until the returned guard is dropped.
fn create_and_lock_marker(directory: &DataDir) -> anyhow::Result<impl Sized> {
    let DataDir { path, files, .. } = directory;
    let marker = path.join(RESTORING);
    if let Err(error) = files.create(RESTORING)
        && error.kind() != ErrorKind::AlreadyExists
    {
        return Err(error).context(cannot("create", &marker));
    }

    let guard = files.lock(RESTORING).map_err(|error| match error.kind() {
        ErrorKind::WouldBlock => {
            anyhow!("{}: another `init` or `restore` is running", path.display())
        }
        _ => anyhow!(error).context(cannot("lock", &marker)),
    })?;
    files.sync().with_context(|| cannot("sync", path))?;
    Ok(guard)
}

/// Marks the directory as complete, and checks that a server would still find it at its path.
fn remove_marker(directory: &DataDir) -> anyhow::Result<()> {
    let DataDir { path, files, .. } = directory;
    files.remove(RESTORING).with_context(|| cannot("remove", &path.join(RESTORING)))?;
    files.sync().with_context(|| cannot("sync", path))?;
    files.check_path().with_context(|| cannot("fill", path))
}

/// Removes the files of an unfinished restore. Its marker stays, so that no server mistakes the
/// directory for a new one.
fn remove_partial_data(directory: &DataDir) -> anyhow::Result<()> {
    let names = directory.files.list().with_context(|| cannot("list", &directory.path))?;
    let is_partial = |name: &str| name != RESTORING && is_data(name.trim_suffix(".tmp"));
    for name in names.iter().filter(|name| is_partial(name)) {
        let removed = directory.files.remove(name);
        removed.with_context(|| cannot("remove", &directory.path.join(name)))?;
    }
    Ok(())
}

/// Fills a directory that [`fill`] has locked and emptied. `disk` is its open log.
fn write_data(
    config: &Config,
    directory: &DataDir,
    mut disk: Persister,
    content: Content,
    mut roster: Option<Roster>,
) -> anyhow::Result<()> {
    let writing = || cannot("write the log in", &directory.path);
    let mut origin = content.write_to(&disk).with_context(writing)?;

    // The members of the old cluster may be permanently lost, so replace them with those in
    // `config`.
    let mut left_out = BTreeSet::new();
    if let Some(Roster { peers, index, .. }) = &mut roster {
        left_out.extend(present(peers).into_keys().filter(|id| !config.members.contains_key(id)));
        *index = 0; // an index of the old log may mean nothing in the new one
        replace_voters(peers, &config.members);
        let members: Vec<_> = peers.iter().map(Peer::to_member).collect();

        // Replacing the members needs the log's records, which are read when it is opened.
        drop(disk);
        disk = directory.open_log(wal::Options::default())?;
        offline::replace_members(&disk, &members).with_context(writing)?;

        // Servers that were restored with different members must not form one cluster.
        if let Origin::Backup(backup) = &mut origin {
            *backup ^= digest(&Member::encode(&members));
        }
    }

    let new = Stored::new(&config.name, config.id, config.members.keys(), Some(origin));
    let DiskSummary { term, last, .. } = DiskSummary::of(&disk);
    let addresses = config.members.clone();
    Stored { roster, addresses, left_out, restored: Some((term, last)), ..new }.write(directory)?;
    Ok(())
}

/// Makes `members` the voters, and marks all other peers as removed.
fn replace_voters(peers: &mut Vec<Peer>, members: &BTreeMap<u32, String>) {
    for peer in peers.iter_mut() {
        peer.role = Role::Removed;
    }

    // A server of the old cluster keeps its number in Raft, and any other gets the next one.
    for (id, address) in members {
        let number = peers.iter().position(|peer| peer.id == *id).unwrap_or(peers.len());
        let new =
            Peer { number: number as u32, id: *id, address: address.clone(), role: Role::Voter };
        match peers.get_mut(number) {
            Some(peer) => *peer = new,
            None => peers.push(new),
        }
    }
}
