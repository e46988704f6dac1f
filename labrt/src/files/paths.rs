//! Opens directories by path. A path leads to a real directory, unless a test has mounted simulated
//! ones for the calling node.
//!
//! This lets a server that is configured with a path run unchanged in a test. Mounts belong to a
//! node, which is a simulated machine, so several servers can each have their own `/data`.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::Mutex;

use super::{Folder, PathTarget, SimFolder, StdFolder};
use crate::node::Node;
use crate::sim::{self, NodeId};

/// The mounted directories of a run.
#[derive(Default)]
struct Mounts {
    /// A node that has an entry sees no real directories, even if the entry is empty.
    by_node: Mutex<BTreeMap<NodeId, BTreeMap<PathBuf, SimFolder>>>,
}

impl SimFolder {
    /// Mounts this directory at `path` for the tasks of `node`. From then on, [`open`], [`create`]
    /// and [`read`] give those tasks no access to real directories. Has no effect on threads.
    ///
    /// As with a real mount, tasks that have already opened `path` keep the directory that they
    /// have, and its [`check_path`](Folder::check_path) fails.
    pub fn mount(&self, node: &Node, path: impl Into<PathBuf>) {
        if let Some(mounts) = sim::local::<Mounts>() {
            let mut by_node = mounts.by_node.lock();
            by_node.entry(node.sim_id()).or_default().insert(path.into(), self.clone());
        }
    }
}

/// Makes `path` lead nowhere for the tasks of `node`, as if its directory had been unmounted or
/// renamed. The [mounted](SimFolder::mount) directory keeps its files. No effect on threads.
pub fn unmount(node: &Node, path: &Path) {
    if let Some(mounts) = sim::local::<Mounts>() {
        mounts.by_node.lock().entry(node.sim_id()).or_default().remove(path);
    }
}

/// The path under which a simulated directory was opened. Tasks of other nodes may use the handle,
/// so it remembers the node, too.
pub(super) struct OpenedPath {
    node: NodeId,
    pub(super) path: PathBuf,
}

impl OpenedPath {
    /// Checks that the path still leads to `folder`, for [`Folder::check_path`].
    pub(super) fn check(&self, folder: &SimFolder) -> io::Result<()> {
        let Some(mounts) = sim::local::<Mounts>() else { return Ok(()) };
        let mounts = mounts.by_node.lock();
        let target = match mounts.get(&self.node).and_then(|paths| paths.get(&self.path)) {
            Some(found) if found.is_same(folder) => PathTarget::SameDirectory,
            Some(_) => PathTarget::OtherDirectory,
            None => PathTarget::Nothing,
        };
        target.into_result()
    }
}

/// What the path of a directory means to the calling task.
enum Lookup {
    /// The task's node has no mounts, so the path is one of the operating system.
    Real,
    Mounted(SimFolder),
    /// The node has mounts, but none at this path.
    NotMounted,
}

fn look_up(path: &Path) -> Lookup {
    let Some(mounts) = sim::local::<Mounts>() else { return Lookup::Real };
    let node = Node::current().sim_id();
    let mounts = mounts.by_node.lock();
    let Some(paths) = mounts.get(&node) else { return Lookup::Real };

    match paths.get(path) {
        Some(folder) => {
            Lookup::Mounted(folder.clone().with_path(OpenedPath { node, path: path.into() }))
        }
        None => Lookup::NotMounted,
    }
}

/// The simulated directory that is [mounted](SimFolder::mount) at `path` for the calling task.
pub fn mounted(path: &Path) -> Option<SimFolder> {
    match look_up(path) {
        Lookup::Mounted(folder) => Some(folder),
        Lookup::Real | Lookup::NotMounted => None,
    }
}

/// Opens the directory at `path`, which must exist.
///
/// # Errors
/// The same as for [`StdFolder::open`], and `NotFound` if the calling task has mounts, but none at
/// `path`.
pub fn open(path: &Path) -> io::Result<Arc<dyn Folder>> {
    match look_up(path) {
        Lookup::Real => Ok(Arc::new(StdFolder::open(path)?)),
        Lookup::Mounted(folder) => Ok(Arc::new(folder)),
        Lookup::NotMounted => Err(io::ErrorKind::NotFound.into()),
    }
}

/// Like [`open`], but creates missing real directories, and makes them durable.
///
/// # Errors
/// The same as for [`StdFolder::create`] and [`open`].
pub fn create(path: &Path) -> io::Result<Arc<dyn Folder>> {
    match look_up(path) {
        Lookup::Real => Ok(Arc::new(StdFolder::create(path)?)),
        Lookup::Mounted(folder) => Ok(Arc::new(folder)),
        Lookup::NotMounted => Err(io::ErrorKind::NotFound.into()),
    }
}

/// The bytes of the file at `path`.
///
/// # Errors
/// `NotFound`, or any other error of the operating system.
pub fn read(path: &Path) -> io::Result<Vec<u8>> {
    match look_up(path.parent().unwrap_or(path)) {
        Lookup::Real => std::fs::read(path),
        Lookup::Mounted(folder) => {
            let name = path.file_name().and_then(|name| name.to_str()).unwrap_or_default();
            folder.read(name).ok_or_else(|| io::ErrorKind::NotFound.into())
        }
        Lookup::NotMounted => Err(io::ErrorKind::NotFound.into()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_with_mounts_finds_only_these() {
        let run = sim::run(sim::Config::new(1), || {
            // Two nodes have different directories at the same path.
            let one = Node::new("one");
            let other = Node::new("other");
            let folder = SimFolder::new();
            folder.put("file", b"bytes".to_vec());
            folder.mount(&one, "/data");
            SimFolder::new().mount(&other, "/data");

            let read_on = |node: &Node| {
                node.spawn("read", || read(Path::new("/data/file")).ok()).join().unwrap()
            };
            assert_eq!(read_on(&one), Some(b"bytes".to_vec()));
            assert_eq!(read_on(&other), None);

            let finds_real = one.spawn("open", || open(&std::env::temp_dir()).is_ok());
            assert!(!finds_real.join().unwrap());
            assert!(open(&std::env::temp_dir()).is_ok(), "the test's own node has no mounts");
        });
        run.result.unwrap();
    }
}
