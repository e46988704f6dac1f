//! Checks on a data directory's place in the file system: its files, the directories next to it,
//! its owner and its permissions. For a simulated directory, only the files are checked.
//!
//! A server owns only these files, and leaves any others in its directory alone:
//!
//! ```text
//!   identity.json               the server and the cluster to which the directory belongs
//!   log-0000000000000001, …     Raft's log
//!   snapshot-0000000000000002   the state that replaces the earlier part of the log
//!   lock                        keeps a second server out
//!   restoring                   exists until the command `init` or `restore` has finished
//! ```

use std::fs::{Metadata, Permissions};
use std::io::ErrorKind;
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};

use anyhow::Context as _;
use labrt::files;

use super::errors::Unfit;

/// The file that records to which server and cluster the directory belongs.
pub(super) const IDENTITY_FILE: &str = "identity.json";

/// A marker file that exists while `init` or `restore` is filling the data directory.
pub(super) const RESTORING: &str = "restoring";

/// The log's lock. It stays when the server exits.
const LOCK: &str = "lock";

/// The names of log files and snapshots end in a number with this many digits.
const NUMBER_DIGITS: usize = 16;

fn is_simulated(dir: &Path) -> bool {
    files::mounted(dir).is_some()
}

/// The names of the files in a directory, and of the links to files.
fn file_names(dir: &Path) -> std::io::Result<Vec<String>> {
    if is_simulated(dir) {
        return files::open(dir)?.list();
    }

    let mut names = Vec::new();
    for entry in std::fs::read_dir(dir)? {
        let entry = entry?;
        if !entry.path().is_dir() {
            names.push(entry.file_name().to_string_lossy().into_owned());
        }
    }
    Ok(names)
}

/// Whether a data directory is missing or has no files of a server. Other files, such as `.keep`,
/// do not count. False if the directory cannot be read.
pub fn is_empty(dir: &Path) -> bool {
    match file_names(dir) {
        Ok(names) => !names.iter().any(|name| is_data(name)),
        Err(error) => error.kind() == ErrorKind::NotFound,
    }
}

pub(super) fn has_file(dir: &Path, name: &str) -> bool {
    match files::mounted(dir) {
        Some(dir) => dir.read(name).is_some(),
        None => dir.join(name).exists(),
    }
}

/// Whether `name` is a file of the log. Names such as `log-archive` or `log-2024.txt` belong to
/// somebody else.
pub(super) fn is_log(name: &str) -> bool {
    is_numbered(name, "log-")
}

/// Whether `name` consists of `prefix` and exactly [`NUMBER_DIGITS`] digits.
fn is_numbered(name: &str, prefix: &str) -> bool {
    let Some(number) = name.strip_prefix(prefix) else { return false };
    number.len() == NUMBER_DIGITS && number.bytes().all(|byte| byte.is_ascii_digit())
}

/// Whether a file of this name holds data of a server. All other files are ignored and left alone.
pub(super) fn is_data(name: &str) -> bool {
    is_log(name) || is_numbered(name, "snapshot-") || [IDENTITY_FILE, RESTORING].contains(&name)
}

/// Whether `dir` can be listed, and has a log file.
pub(super) fn has_log(dir: &Path) -> bool {
    file_names(dir).is_ok_and(|names| names.iter().any(|name| is_log(name)))
}

/// Refuses an empty directory that lies directly above or below a server's data, because `--data`
/// is then probably wrong.
pub(crate) fn check_location(dir: &Path) -> Result<(), Unfit> {
    if is_simulated(dir) {
        return Ok(());
    }
    let dir = std::path::absolute(dir).unwrap_or_else(|_| dir.to_owned());
    if has_log(&dir) {
        return Ok(());
    }

    let Some(other) = find_adjacent_data(&dir) else { return Ok(()) };
    Err(Unfit(format!(
        "{} is empty, and {} has the data of a server: correct --data. If the server should start \
         with an empty data directory, move the data elsewhere",
        dir.display(),
        other.display()
    )))
}

/// Finds a data directory among the children and the parent of `dir`. Skips what it cannot read.
fn find_adjacent_data(dir: &Path) -> Option<PathBuf> {
    let entries = std::fs::read_dir(dir).into_iter().flatten().filter_map(Result::ok);
    let children = entries.map(|entry| entry.path());
    let parent = dir.parent().map(Path::to_owned);
    children.chain(parent).find(|other| other.join(IDENTITY_FILE).exists())
}

/// Refuses a directory in which `init` or `restore` was interrupted, as its data is incomplete.
pub(super) fn check_restored(dir: &Path) -> Result<(), Unfit> {
    if has_file(dir, RESTORING) {
        let dir = dir.display();
        Err(Unfit(format!("{dir}: the command `init` or `restore` was interrupted: repeat it")))
    } else {
        Ok(())
    }
}

/// Whether what this command creates in `dir` belongs to root. The server usually runs as another
/// user, and could not read it.
fn creates_files_as_root(dir: &Path) -> bool {
    !is_simulated(dir) && rustix::process::geteuid().is_root()
}

/// If this command runs as root, creates the missing directories down to `dir`, each for the owner
/// of its parent.
pub(super) fn create_for_owner_of_parent(dir: &Path) -> anyhow::Result<()> {
    if !creates_files_as_root(dir) || dir.exists() {
        return Ok(());
    }
    let dir = std::path::absolute(dir).with_context(|| cannot("create", dir))?;
    let Some(parent) = dir.parent() else { return Ok(()) };
    create_for_owner_of_parent(parent)?;

    let opened_parent = files::open(parent).with_context(|| cannot("open", parent))?;
    let owner = read_metadata(parent)?;
    // Change the owner before anything slow, because a command that is repeated after an
    // interruption keeps the owner that it finds.
    match std::fs::create_dir(&dir) {
        Ok(()) => change_owner(&dir, &owner)?,
        Err(error) if error.kind() == ErrorKind::AlreadyExists => {}
        Err(error) => return Err(error).context(cannot("create", &dir)),
    }
    opened_parent.sync().with_context(|| cannot("sync", parent))
}

/// If this command runs as root, gives the server's files to the owner of their directory.
pub(super) fn give_files_to_owner_of(dir: &Path) -> anyhow::Result<()> {
    if !creates_files_as_root(dir) {
        return Ok(());
    }

    let owner = read_metadata(dir)?;
    let names = files::open(dir).and_then(|opened| opened.list());
    let names = names.with_context(|| cannot("list", dir))?;
    for name in names.iter().filter(|name| is_data(name) || *name == LOCK) {
        change_owner(&dir.join(name), &owner)?;
    }
    Ok(())
}

/// Gives `path` the user and the group in `owner`, unless it has them already.
fn change_owner(path: &Path, owner: &Metadata) -> anyhow::Result<()> {
    let current = read_metadata(path)?;
    if (current.uid(), current.gid()) == (owner.uid(), owner.gid()) {
        return Ok(());
    }
    std::os::unix::fs::chown(path, Some(owner.uid()), Some(owner.gid()))
        .with_context(|| cannot("change the owner of", path))
}

fn read_metadata(path: &Path) -> anyhow::Result<Metadata> {
    std::fs::metadata(path).with_context(|| cannot("inspect", path))
}

/// Removes other users' access to a data directory, because older builds made it readable by all. A
/// failure is only logged, since a volume often belongs to root and only the owner may change its
/// mode. New files are private in any case.
pub(super) fn make_private(dir: &Path) {
    const OTHERS: u32 = 0o007;
    if is_simulated(dir) {
        return;
    }

    let mode = std::fs::metadata(dir).map_or(0, |metadata| metadata.permissions().mode());
    if mode & OTHERS != 0
        && let Err(error) = std::fs::set_permissions(dir, Permissions::from_mode(mode & !OTHERS))
    {
        let dir = dir.display();
        log::info!(target: "server", "other users can list {dir}, because chmod failed: {error}");
    }
}

/// The context for the error of a file operation, such as "cannot list /var/lib/kvd".
pub(super) fn cannot(action: &str, path: &Path) -> String {
    format!("cannot {action} {}", path.display())
}
