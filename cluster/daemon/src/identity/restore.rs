//! The command `restore`, which the operator runs on each server to begin a cluster from a backup.
//!
//! A restore fills an empty directory from a backup, and leaves it without a cluster. It records a
//! digest of the backup, the *origin*, and only directories with the same origin then bootstrap a
//! cluster together. A marker file keeps servers from starting until the directory is complete.
//!
//! There are three entry points, which all end in [`initialize`]:
//!
//! | function | the new cluster begins with | the origin is a digest of |
//! |---|---|---|
//! | [`restore`] | the backup as it is | the backup |
//! | [`restore_with`] | a state that the service computes from the backup | that state |
//! | [`restore_changed`] | such a state, whose bytes may differ between servers | the backup |

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::path::Path;

use anyhow::{Context as _, anyhow, ensure};
use labrt::{Persister, Write};
use raft::consensus::Member;

use super::directory::DataDir;
use super::disk::DiskSummary;
use super::filesystem::{
    RESTORING, cannot, check_restored, create_for_owner_of_parent, give_files_to_owner_of,
    has_file, is_data,
};
use super::roster::Roster;
use super::stored::Stored;
use super::{check_end, has_data, is_empty};
use crate::config::Config;
use crate::membership::peer::{Peer, Role};

/// The content of a backup.
pub enum Backup<'a> {
    /// A copy of a server's data directory.
    Folder(&'a Path),
    /// A snapshot of the service.
    State(Vec<u8>),
}

/// Fills the empty data directory in `config` from a backup. The server then belongs to a new
/// cluster of the members in `config`, all of which must begin with the same backup.
///
/// # Errors
/// If the directory has data, or if the backup cannot be read or lacks data.
pub fn restore(config: &Config, backup: Backup<'_>) -> anyhow::Result<()> {
    match backup {
        Backup::Folder(from) => {
            let (disk, roster) = read_backup(from)?;
            initialize(config, Content::Disk(disk), roster)
        }
        Backup::State(state) => initialize(config, Content::State(state), None),
    }
}

/// [`restore`] from a data directory, for a service that changes its state at a restore. `convert`
/// gets a copy of the disk in memory, and returns the snapshot with which the new cluster begins.
/// It must return the same bytes on all servers.
///
/// # Errors
/// Those of [`restore`] and of `convert`.
pub fn restore_with(
    config: &Config,
    from: &Path,
    convert: impl FnOnce(Persister) -> anyhow::Result<Vec<u8>>,
) -> anyhow::Result<()> {
    let (disk, roster) = read_backup(from)?;
    let in_memory = Persister::new();
    copy_disk(&disk, &in_memory)?;
    drop(disk);
    initialize(config, Content::State(convert(in_memory)?), roster)
}

/// [`restore_with`] for a state whose bytes may differ from run to run, as those of a `HashMap` do.
/// The servers then recognise each other by the backup, not by the result.
pub(crate) fn restore_changed(
    config: &Config,
    from: &Path,
    convert: impl FnOnce(Persister) -> anyhow::Result<Vec<u8>>,
) -> anyhow::Result<()> {
    let (disk, roster) = read_backup(from)?;
    let in_memory = Persister::new();
    // Invert the digest, so that it differs from that of a build which restores the same backup
    // without changing the state.
    let origin = !copy_disk(&disk, &in_memory)?;
    drop(disk);
    initialize(config, Content::Changed { state: convert(in_memory)?, origin }, roster)
}

/// What a new cluster begins with.
enum Content {
    /// The log and the snapshot of a server of the old cluster.
    Disk(Persister),
    /// A snapshot of the service.
    State(Vec<u8>),
    /// A snapshot, and the digest that identifies it.
    Changed { state: Vec<u8>, origin: u64 },
}

impl Content {
    /// Writes this to an empty disk. Returns the digest that identifies it.
    fn write_to(self, disk: &Persister) -> anyhow::Result<u64> {
        match self {
            Content::Disk(from) => {
                let origin = copy_disk(&from, disk)?;
                raft::offline::begin_group(disk)?;
                Ok(origin)
            }
            Content::State(state) => {
                let origin = digest(&state);
                raft::offline::begin_group_with(disk, state)?;
                Ok(origin)
            }
            Content::Changed { state, origin } => {
                raft::offline::begin_group_with(disk, state)?;
                Ok(origin)
            }
        }
    }
}

/// Reads a copy of a data directory, and checks that it is complete. Returns its disk, and its
/// members if they have ever changed.
fn read_backup(from: &Path) -> anyhow::Result<(Persister, Option<Roster>)> {
    let disk = wal::read(from).with_context(|| from.display().to_string());
    let disk = disk.map_err(|error| unreadable_backup(from, error))?;
    ensure!(
        has_data(&disk),
        "{} is not a usable backup: its server was new, or was still recovering from the leader. \
         Use the data directory of another server, or a backup file",
        from.display()
    );
    check_restored(from)?;
    check_end(from, &disk)?;
    Ok((disk, Stored::read(from)?.and_then(|stored| stored.roster)))
}

/// The error for a backup that cannot be read. If `error` reports damage, its advice is replaced,
/// because that is meant for a server that cannot start.
pub fn unreadable_backup(from: &Path, error: anyhow::Error) -> anyhow::Error {
    let Some(wal::OpenError::Damaged { file, offset, problem }) = error.downcast_ref() else {
        return error;
    };
    anyhow!(
        "{} is not a usable backup: {file} is damaged at byte {offset}: {problem}. Use another \
         backup, or the data directory of another server",
        from.display()
    )
}

/// Copies a disk to an empty one. Returns a digest of the content.
fn copy_disk(from: &Persister, to: &Persister) -> anyhow::Result<u64> {
    let header = from.header();
    let snapshot = from.stored_snapshot();
    let data = snapshot.as_ref().map_or(&[][..], |snapshot| &snapshot.data);
    let origin = digest(&from.read_raft_state()) ^ digest(data).rotate_left(1);

    let append = from.take_records().unwrap_or_default().into();
    to.write(Write { header: Some(header), append, snapshot, ..Write::default() })?;
    Ok(origin)
}

/// Writes the log and `identity.json` of a restored server. `roster` has the members of the old
/// cluster, if they ever changed.
fn initialize(config: &Config, content: Content, roster: Option<Roster>) -> anyhow::Result<()> {
    let dir =
        config.data.as_deref().context("--data is required: the data directory of this server")?;
    ensure!(
        is_empty(dir) || has_file(dir, RESTORING),
        "{} has data: stop all servers, and move the data directory aside on each of them",
        dir.display()
    );

    create_for_owner_of_parent(dir)?;
    let directory = DataDir::create(dir)?;
    let _lock = create_and_lock_marker(&directory)?;

    // An interrupted earlier attempt may have left files behind.
    remove_partial_data(&directory)?;
    let disk = directory.open_log(wal::Options::default())?;
    if let Err(error) = write_data(config, &directory, disk, content, roster) {
        // The files may have filled the disk. The first error is the one to report.
        let _ = remove_partial_data(&directory);
        return Err(error);
    }

    give_files_to_owner_of(dir)?;
    remove_marker(&directory)
}

/// Marks the directory as incomplete. The marker is on the disk before any data is, and keeps a
/// second `restore` out until the returned guard is dropped.
fn create_and_lock_marker(directory: &DataDir) -> anyhow::Result<impl Sized> {
    let DataDir { path, files, .. } = directory;
    let marker = path.join(RESTORING);
    if let Err(error) = files.create(RESTORING)
        && error.kind() != ErrorKind::AlreadyExists
    {
        return Err(error).context(cannot("create", &marker));
    }

    let guard = files.lock(RESTORING).map_err(|error| match error.kind() {
        ErrorKind::WouldBlock => anyhow!("{}: another `restore` is running", path.display()),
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
    files.check_path().with_context(|| cannot("restore into", path))
}

/// Removes the files of an unfinished restore. Its marker stays, so that no server mistakes the
/// directory for a new one.
fn remove_partial_data(directory: &DataDir) -> anyhow::Result<()> {
    let names = directory.files.list().with_context(|| cannot("list", &directory.path))?;
    let is_partial = |name: &str| name != RESTORING && is_data(name.trim_end_matches(".tmp"));
    for name in names.iter().filter(|name| is_partial(name)) {
        let removed = directory.files.remove(name);
        removed.with_context(|| cannot("remove", &directory.path.join(name)))?;
    }
    Ok(())
}

/// Fills a directory that [`initialize`] has locked and emptied. `disk` is its open log.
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
    if let Some(Roster { peers, index, .. }) = &mut roster {
        *index = 0; // an index of the old log may mean nothing in the new one
        replace_voters(peers, &config.members);
        let members: Vec<_> = peers.iter().map(Peer::to_member).collect();

        // Replacing the members needs the log's records, which are read when it is opened.
        drop(disk);
        disk = directory.open_log(wal::Options::default())?;
        raft::offline::replace_members(&disk, &members).with_context(writing)?;

        // Servers that were restored with different members must not form one cluster.
        origin ^= digest(&Member::encode(&members));
    }

    let new = Stored::new(&config.name, config.id, config.members.keys(), Some(origin));
    let DiskSummary { term, last, .. } = DiskSummary::of(&disk);
    let addresses = config.members.clone();
    Stored { roster, addresses, restored: Some((term, last)), ..new }.write(directory)?;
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

/// The 64-bit FNV-1a hash of `bytes`.
pub fn digest(bytes: &[u8]) -> u64 {
    const OFFSET_BASIS: u64 = 0xcbf2_9ce4_8422_2325;
    const PRIME: u64 = 0x0100_0000_01b3;
    bytes.iter().fold(OFFSET_BASIS, |hash, byte| (hash ^ u64::from(*byte)).wrapping_mul(PRIME))
}
