//! A data folder in its file system: its files, its neighbours, its owner and its permissions. A
//! simulated folder has only files.

use std::fs::Permissions;
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _};
use std::path::Path;

use labrt::files;

use super::Unfit;
use super::stored::FILE;

/// The names of the files in a folder, and of the links to files.
pub(super) fn names(folder: &Path) -> std::io::Result<Vec<String>> {
    if files::mounted(folder).is_some() {
        return files::open(folder)?.list();
    }
    let mut names = Vec::new();
    for entry in std::fs::read_dir(folder)? {
        let entry = entry?;
        if !entry.path().is_dir() {
            names.push(entry.file_name().to_string_lossy().into_owned());
        }
    }
    Ok(names)
}

pub(super) fn has_file(folder: &Path, name: &str) -> bool {
    match files::mounted(folder) {
        Some(folder) => folder.read(name).is_some(),
        None => folder.join(name).exists(),
    }
}

pub(super) fn is_log(name: &str) -> bool {
    name.starts_with("log-")
}

pub(super) fn has_log(folder: &Path) -> bool {
    names(folder).is_ok_and(|names| names.iter().any(|name| is_log(name)))
}

/// Refuses a new folder inside or around that of a server: probably `--data` is wrong. If all
/// servers began with new folders, the cluster would have lost its data.
pub(super) fn check_place(folder: &Path) -> Result<(), Unfit> {
    if files::mounted(folder).is_some() {
        return Ok(());
    }
    let folder = std::path::absolute(folder).unwrap_or_else(|_| folder.to_owned());
    if has_log(&folder) {
        return Ok(());
    }
    let inside = std::fs::read_dir(&folder).into_iter().flatten().flatten();
    let mut near = inside.map(|entry| entry.path()).chain(folder.parent().map(Path::to_owned));
    match near.find(|other| other.join(FILE).exists()) {
        None => Ok(()),
        Some(other) => Err(Unfit(format!(
            "{} is empty, and {} has the data of a server: correct --data. If the server should \
             start with an empty data directory, move the data elsewhere",
            folder.display(),
            other.display()
        ))),
    }
}

/// Gives a folder and its files to the user who owns `other`: the command may run as root, and the
/// server does not.
pub(super) fn give_to_owner_of(other: &Path, folder: &Path) -> std::io::Result<()> {
    if files::mounted(folder).is_some() {
        return Ok(());
    }
    let owner = std::fs::metadata(other)?;
    let give = |path: &Path| {
        let own = std::fs::metadata(path)?;
        match own.uid() == owner.uid() && own.gid() == owner.gid() {
            true => Ok(()),
            false => std::os::unix::fs::chown(path, Some(owner.uid()), Some(owner.gid())),
        }
    };
    files::open(folder)?.list()?.iter().try_for_each(|name| give(&folder.join(name)))?;
    give(folder)
}

/// Closes a folder to other users. Those of older builds could be read by all users of the machine.
pub(super) fn make_private(folder: &Path) -> std::io::Result<()> {
    if files::mounted(folder).is_some() {
        return Ok(());
    }
    let rights = std::fs::metadata(folder)?.permissions();
    if rights.mode() & 0o007 != 0 {
        std::fs::set_permissions(folder, Permissions::from_mode(rights.mode() & 0o770))?;
    }
    Ok(())
}
