//! Backups and data directories, for the command `restore`.
//!
//! A restore fills an empty directory from a backup, and leaves it without a cluster. It records a
//! digest of the backup, the *origin*, and only directories with the same origin then bootstrap a
//! cluster together. A marker file keeps servers from starting until the directory is complete.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::path::Path;

use anyhow::{Context as _, anyhow, ensure};
use labrt::{Persister, Write};
use raft::SavedHeader;
use raft::consensus::Member;

use super::directory::DataDir;
use super::disk::DiskSummary;
use super::filesystem::{
    IDENTITY_FILE, RESTORING, cannot, check_restored, file_names, give_to_owner_of, has_file,
    is_data,
};
use super::stored::{Roster, Stored};
use super::{Unfit, has_data};
use crate::advice::format_ids;
use crate::config::Config;
use crate::membership::peer::{Peer, Role};

/// Whether a data directory is missing or has no files of a server. Other files, such as `.keep`,
/// do not count. False if the directory cannot be read.
pub fn is_empty(dir: &Path) -> bool {
    match file_names(dir) {
        Ok(names) => !names.iter().any(|name| is_data(name)),
        Err(error) => error.kind() == ErrorKind::NotFound,
    }
}

/// Reads the log and the snapshot of a directory from a build without `identity.json`. Only its
/// content shows which service it belongs to, so check that before [`open`](crate::open) creates
/// the file.
pub fn of_older_build(config: &Config) -> Option<Persister> {
    let dir = config.data.as_ref().filter(|dir| !has_file(dir, IDENTITY_FILE))?;
    wal::read(dir).ok() // if it is in use or damaged, opening it later reports that
}

/// Checks that `disk`, which was read from `dir`, is the log that belongs to its `identity.json`,
/// and has all of it.
///
/// # Errors
/// [`Unfit`] if the directory was copied incompletely, or holds a mixture of two copies. Others if
/// it cannot be read.
pub fn check_end(dir: &Path, disk: &Persister) -> anyhow::Result<()> {
    let stored = Stored::read(dir)?;
    check_leftovers(dir, stored.as_ref().map_or(0, |stored| stored.end))?;
    if let Some(stored) = stored {
        stored.check_end(dir, disk)?;
    }
    Ok(())
}

/// Refuses a directory into which two copies were made, unless the log that was read is certainly
/// the later one.
///
/// The later copy has overwritten `identity.json`, so its last log file reaches the entry `end`
/// that is recorded there. If an ignored log file reaches that entry too, we cannot tell which of
/// the two belongs to the later copy.
fn check_leftovers(dir: &Path, end: u64) -> anyhow::Result<()> {
    let leftovers = wal::leftovers(dir)?;
    let Some(file) = leftovers.iter().rfind(|file| may_reach(file, end)) else { return Ok(()) };
    Err(anyhow::Error::new(Unfit(format!(
        "{} holds a mixture of two copies: {} and the log files after it do not belong together. \
         Copy the data directory again, into a new, empty directory. If that is no longer \
         possible, move the files of the earlier copy elsewhere; `ls -lct` lists them last",
        dir.display(),
        file.name
    ))))
}

/// Whether an ignored log file reaches the entry `index`, or is too damaged to tell.
fn may_reach(file: &wal::Leftover, index: u64) -> bool {
    let Some((header, records)) = &file.end else { return true };
    let Ok(header) = SavedHeader::read(header) else { return true };
    header.base.index.get() + records >= index
}

/// The owner of a data directory, such as `server 3 of the cluster "kvd" (1, 2, 3): `. Empty if the
/// directory is from an older build.
///
/// # Errors
/// If `restore` was interrupted in the directory, or if its identity cannot be read.
pub fn describe(dir: &Path) -> anyhow::Result<String> {
    check_restored(dir)?;
    let stored = Stored::read(dir)?;
    Ok(stored.map_or_else(String::new, |Stored { cluster, id, members, .. }| {
        format!("server {id} of the cluster {cluster:?} ({}): ", format_ids(&members))
    }))
}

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
        let (origin, state) = match self {
            Content::Disk(from) => {
                let origin = copy_disk(&from, disk)?;
                raft::offline::begin_group(disk)?;
                return Ok(origin);
            }
            Content::State(state) => (digest(&state), state),
            Content::Changed { state, origin } => (origin, state),
        };
        raft::offline::begin_group_with(disk, state)?;
        Ok(origin)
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
    let nearest_existing = dir.ancestors().find(|path| path.exists()).unwrap_or(dir).to_owned();
    ensure!(
        is_empty(dir) || has_file(dir, RESTORING),
        "{} has data: stop all servers, and move the data directory aside on each of them",
        dir.display()
    );

    // The marker must be on the disk before any data is. It also serves as this command's lock.
    let marker = dir.join(RESTORING);
    let directory = DataDir::create(dir)?;
    let opened = &directory.files;
    if let Err(error) = opened.create(RESTORING)
        && error.kind() != ErrorKind::AlreadyExists
    {
        return Err(error).context(cannot("create", &marker));
    }
    let _lock = opened.lock(RESTORING).map_err(|error| match error.kind() {
        ErrorKind::WouldBlock => anyhow!("{}: another `restore` is running", dir.display()),
        _ => anyhow!(error).context(cannot("lock", &marker)),
    })?;
    let sync = || opened.sync().with_context(|| cannot("sync", dir));
    sync()?;

    // An interrupted earlier attempt may have left files behind.
    remove_partial_data(&directory)?;
    let disk = directory.open_log(wal::Options::default())?;
    if let Err(error) = write_data(config, &directory, disk, content, roster) {
        // The files may have filled the disk. The first error is the one to report.
        let _ = remove_partial_data(&directory);
        return Err(error);
    }

    give_to_owner_of(&nearest_existing, dir)?;
    opened.remove(RESTORING).with_context(|| cannot("remove", &marker))?;
    sync()?;
    opened.check_path().with_context(|| cannot("restore into", dir))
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
        *index = 0; // the log may begin anew
        replace_voters(peers, &config.members);
        let list: Vec<_> = peers.iter().map(Peer::to_member).collect();
        drop(disk);
        disk = directory.open_log(wal::Options::default())?; // to read its records
        raft::offline::replace_members(&disk, &list).with_context(writing)?;
        origin ^= digest(&Member::encode(&list));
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
