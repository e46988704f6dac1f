//! What an operator should do about a server that cannot serve.
//!
//! Code that finds a problem returns an [`Advice`], from which the message is derived. So tests can
//! [`observe`] the advice and follow it literally. No advice deletes anything: directories are
//! moved aside.

use std::fmt;
use std::sync::{Arc, OnceLock};

/// What to do about a problem. Servers are named by their ids.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Advice {
    /// Do nothing, because the problem will resolve itself.
    Wait,
    /// Start these servers, with their data if they had any.
    Start(Vec<u32>),
    /// All servers have empty data directories: mount their volumes, unless the cluster is new.
    MountVolumes,
    /// Start this server again as it is.
    Restart(u32),
    /// The servers were given different members: correct their options.
    EditOptions,
    /// This server cannot reach any server in its `--join`, so list a running member there.
    Join(u32),
    /// Move the directory of this server aside, and start it with an empty one.
    Refill(u32),
    /// Bootstrap a new cluster from the directory of a remaining server.
    Restore,
    /// New servers have different initial states: run `init` again for those that are wrong.
    RepeatInit,
    /// The server is no longer a member: leave it off, or let it join under a new id.
    Retire,
    /// Free space on the disks of these servers.
    MakeRoom(Vec<u32>),
    /// Two directories have different histories. Only the operator knows which one to keep.
    Choose(History, History),
}

/// Identifies one of the two histories between which an operator must choose.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct History {
    /// The id of the server.
    pub server: u32,
    /// The index of its last log entry. `None` if it is not known.
    pub last: Option<u64>,
}

type Observer = Arc<dyn Fn(&Advice) + Send + Sync>;

/// The observer of a simulated run.
#[derive(Default)]
struct ObserverSlot {
    observer: OnceLock<Observer>,
}

/// Calls `observer` whenever a server of this simulation gives advice, on the task that gives it.
/// The observer must not block. Only the first call in a run counts, and outside a simulation this
/// has no effect.
pub fn observe(observer: impl Fn(&Advice) + Send + Sync + 'static) {
    if let Some(slot) = labrt::sim::local::<ObserverSlot>() {
        slot.observer.get_or_init(|| Arc::new(observer));
    }
}

impl Advice {
    /// The message for the log or for an error. This also notifies the [observer](observe), so call
    /// it outside the macros of `log`, which may not evaluate their arguments.
    pub(crate) fn give(&self) -> String {
        if let Some(slot) = labrt::sim::local::<ObserverSlot>()
            && let Some(observer) = slot.observer.get()
        {
            observer(self);
        }
        self.to_string()
    }
}

/// Ids as `1, 2, 3`.
pub(crate) fn format_ids(ids: &[u32]) -> String {
    ids.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ")
}

/// Added to [`Advice::Start`] if the cluster is known to have had data. It is separate because a
/// new cluster also waits for missing servers, and must not suggest a restore.
pub(crate) const IF_LOST: &str = "If most servers have lost their data permanently, stop all \
     servers, and restore the data directory of a surviving one on all of them";

/// Added to the messages of a server with an empty data directory that has found no cluster.
pub(crate) const IF_NEW: &str = "If you are creating a new cluster, stop this server, run the \
     command `init` with the same options, and start it again";

impl fmt::Display for History {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "server {}", self.server)?;
        if let Some(last) = self.last {
            write!(f, " (up to entry {last})")?;
        }
        Ok(())
    }
}

impl fmt::Display for Advice {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Advice::Wait => f.write_str("This resolves itself"),
            Advice::Start(ids) => write!(
                f,
                "Start server {}. If the cluster had data, check that the volumes are mounted. If \
                 those servers are no longer members, start this one with --join and the address \
                 of a running member",
                format_ids(ids)
            ),
            Advice::MountVolumes => {
                f.write_str("If the cluster had data, check that the volumes are mounted")
            }
            Advice::Restart(id) => write!(f, "Restart server {id} without changing anything"),
            Advice::EditOptions => f.write_str(
                "Give all servers the same --cluster, or start a new server with --join",
            ),
            Advice::Join(id) => {
                write!(f, "Set --join of server {id} to the address of a running member")
            }
            Advice::Refill(id) => write!(
                f,
                "Move the data directory of server {id} aside and start it with an empty one, so \
                 that it recovers from the leader. A machine that was replaced must stay off"
            ),
            Advice::Restore => f.write_str(
                "Recover the lost data directories, or stop all servers, and restore the data \
                 directory of a surviving one on all of them (the command `restore`)",
            ),
            Advice::RepeatInit => f.write_str(
                "Stop the server that is wrong, and run `init` again with the same build and \
                 settings as on the others. If those are equal, see \"The initial state\" in \
                 docs/services/stored-types.md",
            ),
            Advice::Retire => f.write_str(
                "To use the machine again, move its data directory aside and join with a new id",
            ),
            Advice::MakeRoom(ids) => write!(f, "Free disk space on server {}", format_ids(ids)),
            Advice::Choose(own, other) => write!(
                f,
                "Delete neither data directory: each may have the only copy of some writes. To \
                 keep the data of {other}, move the directory of server {id} aside, and start that \
                 server with its correct directory or an empty one. To keep the data of {own}, \
                 stop all servers. Then give the others their correct directories (are their \
                 volumes mounted?), or run `restore` on all with the directory of server {id}",
                id = own.server
            ),
        }
    }
}
