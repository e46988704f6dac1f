//! Reads a backup, and turns it into the content with which a new cluster begins.

use std::path::Path;

use anyhow::{Context as _, anyhow, ensure};
use labrt::Persister;

use super::disk::has_data;
use super::filesystem::check_restored;
use super::filling::{Content, copy_disk};
use super::inspect::check_end;
use super::roster::Roster;
use super::stored::{Origin, Stored};

/// Turns a copy of a disk, in memory, into the snapshot with which a new cluster begins.
type Replay<'a> = Box<dyn FnOnce(Persister) -> anyhow::Result<Vec<u8>> + 'a>;

/// Decides from a copy of a disk, in memory, whether a new cluster may begin with it.
type Check<'a> = Box<dyn FnOnce(Persister) -> anyhow::Result<()> + 'a>;

/// The content of a backup.
pub enum Backup<'a> {
    /// A copy of a server's data directory, which is taken as it is once it has passed the check.
    Folder(&'a Path, Check<'a>),
    /// A snapshot of the service.
    State(Vec<u8>),
    /// A copy of a data directory, from which the service computes the same bytes on all servers.
    /// Its origin is a digest of those bytes, so it matches an equal [`State`](Backup::State).
    Replayed(&'a Path, Replay<'a>),
    /// Like [`Replayed`](Backup::Replayed), for a state whose bytes may differ from run to run, as
    /// those of a `HashMap` do. Its origin is a digest of the copy.
    Changed(&'a Path, Replay<'a>),
}

impl Backup<'_> {
    /// Reads and checks the backup. Also returns the members of its cluster, if they ever changed.
    pub(crate) fn into_content(self) -> anyhow::Result<(Content, Option<Roster>)> {
        Ok(match self {
            Backup::Folder(from, check) => {
                check(load_backup(from)?.disk)?;
                let (disk, roster) = read_backup(from)?;
                (Content::Disk(disk), roster)
            }
            Backup::State(state) => (Content::of_backup(state), None),
            Backup::Replayed(from, replay) => {
                let LoadedBackup { disk, roster, .. } = load_backup(from)?;
                (Content::of_backup(replay(disk)?), roster)
            }
            Backup::Changed(from, replay) => {
                let LoadedBackup { disk, roster, digest } = load_backup(from)?;
                // Invert the digest, so that it differs from that of a build which restores the
                // same backup without changing the state.
                (Content::State(replay(disk)?, Origin::Backup(!digest)), roster)
            }
        })
    }
}

/// A copy of a data directory in memory.
struct LoadedBackup {
    disk: Persister,
    roster: Option<Roster>,
    digest: u64,
}

fn load_backup(from: &Path) -> anyhow::Result<LoadedBackup> {
    let (original, roster) = read_backup(from)?;
    let disk = Persister::new();
    let digest = copy_disk(&original, &disk)?;
    Ok(LoadedBackup { disk, roster, digest })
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
