//! Opens directories by path. A path leads to a real directory, unless a test has mounted simulated
//! ones for the calling node.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::Mutex;

use super::{Folder, SimFolder, StdFolder, path_check};
use crate::node::Node;
use crate::sim;

/// The mounted directories of a run, by node number and path.
#[derive(Default)]
struct Mounts(Mutex<BTreeMap<u64, BTreeMap<PathBuf, SimFolder>>>);

impl SimFolder {
    /// Mounts this directory at `path` for the tasks of `node`. From then on, [`open`], [`create`]
    /// and [`read`] give those tasks no access to real directories. Has no effect on threads.
    ///
    /// As with a real mount, tasks that have already opened `path` keep the directory that they
    /// have, and its [`check_path`](Folder::check_path) fails.
    pub fn mount(&self, node: &Node, path: impl Into<PathBuf>) {
        if let Some(mounts) = sim::local::<Mounts>() {
            mounts.0.lock().entry(node.id()).or_default().insert(path.into(), self.clone());
        }
    }
}

/// Makes `path` lead nowhere for the tasks of `node`, as if its directory had been unmounted or
/// renamed. The [mounted](SimFolder::mount) directory keeps its files. No effect on threads.
pub fn unmount(node: &Node, path: &Path) {
    if let Some(mounts) = sim::local::<Mounts>() {
        mounts.0.lock().entry(node.id()).or_default().remove(path);
    }
}

/// The path under which a simulated directory was opened. Tasks of other nodes may use the handle,
/// so it remembers the node, too.
pub(super) struct Opened {
    node: u64,
    pub(super) path: PathBuf,
}

impl Opened {
    /// See [`Folder::check_path`].
    pub(super) fn check(&self, folder: &SimFolder) -> io::Result<()> {
        let Some(mounts) = sim::local::<Mounts>() else { return Ok(()) };
        let mounts = mounts.0.lock();
        let found = mounts.get(&self.node).and_then(|paths| paths.get(&self.path));
        path_check(found.map(|found| found.is_same(folder)))
    }
}

/// Looks up the simulated directory at `path`. Returns `None` if the calling task has no mounts.
fn find(path: &Path) -> Option<io::Result<SimFolder>> {
    let (mounts, node) = (sim::local::<Mounts>()?, Node::current());
    let found = mounts.0.lock().get(&node.id())?.get(path).cloned();
    let opened = |folder: SimFolder| folder.opened(Opened { node: node.id(), path: path.into() });
    Some(found.map(opened).ok_or_else(|| io::ErrorKind::NotFound.into()))
}

/// The simulated directory that is [mounted](SimFolder::mount) at `path` for the calling task.
pub fn mounted(path: &Path) -> Option<SimFolder> {
    find(path)?.ok()
}

/// Opens the directory at `path`, which must exist.
///
/// # Errors
/// The same as for [`StdFolder::open`], and `NotFound` if the calling task has mounts, but none at
/// `path`.
pub fn open(path: &Path) -> io::Result<Arc<dyn Folder>> {
    match find(path) {
        Some(found) => Ok(Arc::new(found?)),
        None => Ok(Arc::new(StdFolder::open(path)?)),
    }
}

/// Like [`open`], but creates missing real directories, and makes them durable.
///
/// # Errors
/// The same as for [`StdFolder::create`] and [`open`].
pub fn create(path: &Path) -> io::Result<Arc<dyn Folder>> {
    match find(path) {
        Some(found) => Ok(Arc::new(found?)),
        None => Ok(Arc::new(StdFolder::create(path)?)),
    }
}

/// The bytes of the file at `path`.
///
/// # Errors
/// `NotFound`, or any other error of the operating system.
pub fn read(path: &Path) -> io::Result<Vec<u8>> {
    let Some(folder) = find(path.parent().unwrap_or(path)) else { return std::fs::read(path) };
    let name = path.file_name().and_then(|name| name.to_str()).unwrap_or_default();
    folder?.read(name).ok_or_else(|| io::ErrorKind::NotFound.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_with_mounts_finds_only_these() {
        let run = sim::run(sim::Config::new(1), || {
            let (one, other, folder) = (Node::new("one"), Node::new("other"), SimFolder::new());
            folder.put("file", b"bytes".to_vec());
            folder.mount(&one, "/data");
            SimFolder::new().mount(&other, "/data");
            let read_on = |node: &Node| {
                node.spawn("read", || read(Path::new("/data/file")).ok()).join().unwrap()
            };
            assert_eq!((read_on(&one), read_on(&other)), (Some(b"bytes".to_vec()), None));
            let finds_real = one.spawn("open", || open(&std::env::temp_dir()).is_ok());
            assert!(!finds_real.join().unwrap());
            assert!(open(&std::env::temp_dir()).is_ok(), "the test's own node has no mounts");
        });
        run.result.unwrap();
    }

    #[test]
    fn a_full_folder_takes_the_bytes_that_fit() {
        let folder = SimFolder::new();
        let file = folder.create("file").unwrap();
        file.write_at(0, &[1; 100]).unwrap();
        folder.set_free_bytes(10);
        file.write_at(0, &[2; 100]).unwrap();
        assert_eq!(file.write_at(100, &[3; 30]).unwrap_err().kind(), io::ErrorKind::StorageFull);
        assert_eq!((file.len().unwrap(), folder.free_bytes()), (110, 0));
        let after = folder.after_kill();
        after.remove("file").unwrap();
        assert_eq!(after.free_bytes(), 110);
    }
}
