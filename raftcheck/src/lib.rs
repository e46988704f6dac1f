//! Checks the invariants of Raft over all servers of a simulated run.
//!
//! The checker reads plain values, so it works for any implementation. A server that implements
//! [`RaftState`] is checked after every step. A server that implements nothing is checked by the
//! commands that it applies, the terms that it reports and the messages that it shows.
//!
//! | name in the report | property |
//! |---|---|
//! | election safety | a term has at most one leader, elected by the recorded votes of a majority; a server votes once a term, but may then record the leader as its vote (§5.2) |
//! | leader append-only | a leader never removes or changes an entry of its own log (§5.3) |
//! | log matching | entries with the same index and term hold the same command and follow the same entry (§5.3) |
//! | leader completeness | a new leader's log has every entry that any server has committed (§5.4) |
//! | state machine safety | what is committed or applied at an index is the same on all servers, and never changes (§5.4.3) |
//! | commit rule | a leader commits by counting only in its own term (§5.4.2) |
//! | monotonic state | term, commit and applied index of a server never fall; entries are applied in order |
//! | acknowledged entries | an entry reported as matched in a term stays in the log for that term |
//! | match index | a leader counts on another server only what that server has acknowledged; within a term the count does not fall |
//! | saved before shown | a message shows nothing that the disk does not hold (Figure 2, "Updated on stable storage …") |
//! | reads see what is committed | a confirmed read includes everything that any server had committed when it came (§8) |
//! | snapshot within applied | a snapshot ends at an entry that the service was given (§7) |
//!
//! The first violation stops the run ([`labrt::sim::broken`]).
//!
//! # Use
//!
//! Each run has one [`Checker`]. The code that creates a cluster adds its groups
//! ([`Checker::add_group`]) and assigns each new life of a server to its node
//! ([`Checker::assign`]). The crate `tester` does both. At its start, a server gets its handle and
//! shows its state:
//!
//! ```text
//!   let check = raftcheck::here();             // on the server's node; does nothing outside a simulation
//!   …
//!   check.observe(&*state);                    // after each save, before the messages of the step leave
//! ```
//!
//! Without [`RaftState`], call [`Server::applied`] and [`Server::reports`] from the test, and
//! [`Server::sends`] for the messages that the server shows.
//!
//! The cost of checking a step depends on its changes, not on the length of the log, if the server
//! describes its changes ([`Server::observe_changes`]). Otherwise the checker compares the whole
//! log with the last one.

#![forbid(unsafe_code)]

mod group;
mod server;
mod state;

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;

pub use server::{Changes, Log, Message, Saved, Server, Violation};
pub use state::{RaftState, Role, hash};

use group::Group;
use server::Members;

/// All groups of a run.
#[derive(Default)]
pub struct Checker {
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    groups: Vec<Arc<Mutex<Members>>>,
    /// By the node on which the current life of a server runs.
    servers: BTreeMap<u64, (Option<GroupId>, Server)>,
}

/// A group of servers that share one log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct GroupId(usize);

impl Checker {
    /// The checker of the running simulation; `None` on threads.
    pub fn of_run() -> Option<Arc<Checker>> {
        labrt::sim::local()
    }

    /// Adds a group with this number of servers. `name` appears in reports. Groups are kept apart
    /// even if they have the same name.
    pub fn add_group(&self, name: impl Into<String>, servers: usize) -> GroupId {
        let mut state = self.state.lock();
        let mut name = name.into();
        let same = state.groups.iter().filter(|group| group.lock().group.is_called(&name)).count();
        if same > 0 {
            name = format!("{name} (number {} of that name)", same + 1);
        }
        state.groups.push(Arc::new(Mutex::new(Members::new(Group::new(name, servers)))));
        GroupId(state.groups.len() - 1)
    }

    /// A new life of server `me` of a group.
    pub fn life(&self, group: GroupId, me: usize) -> Server {
        Server::new(Arc::clone(&self.state.lock().groups[group.0]), me)
    }

    /// Assigns the new life of server `me` to `node`, which must be new, too.
    pub fn assign(&self, node: &labrt::Node, group: GroupId, me: usize) {
        let server = self.life(group, me);
        self.state.lock().servers.insert(node.id(), (Some(group), server));
    }

    /// Leaves the server on `node` unchecked, because its group is not known.
    pub fn ignore(&self, node: &labrt::Node) {
        self.state.lock().servers.insert(node.id(), (None, Server::default()));
    }

    /// The server that is assigned to `node`.
    pub fn at(&self, node: &labrt::Node) -> Option<Server> {
        Some(self.state.lock().servers.get(&node.id())?.1.clone())
    }

    /// The group of the server that is assigned to `node`.
    pub fn group_at(&self, node: &labrt::Node) -> Option<GroupId> {
        self.state.lock().servers.get(&node.id())?.0
    }
}

/// The server that is assigned to the node of the calling task. Without one, the returned server
/// checks nothing.
pub fn here() -> Server {
    let checker = Checker::of_run();
    checker.and_then(|checker| checker.at(&labrt::Node::current())).unwrap_or_default()
}
