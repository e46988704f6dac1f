//! Checks Raft's safety invariants across all the servers of a simulated run.
//!
//! A bug in Raft usually becomes visible long after it strikes, if at all. A server that votes
//! twice in one term, for example, may cause a lost write many elections later. This checker sees
//! the whole group at once, so it can stop the run at the first step that breaks an invariant
//! ([`labrt::sim::broken`]).
//!
//! The checker reads plain values, so it works with any implementation of Raft. If a server
//! implements [`RaftState`], its state is checked after every step. Otherwise the checker relies on
//! what is visible from outside: the commands that the server applies, the terms that it reports
//! and the messages that it sends.
//!
//! # The invariants
//!
//! | name in the report | property |
//! |---|---|
//! | election safety | A term has at most one leader, elected by the recorded votes of a majority. A server votes once per term, but may later record the leader as its vote (§5.2). |
//! | leader append-only | A leader never removes or changes an entry of its own log (§5.3). |
//! | log matching | Entries with the same index and term hold the same command and follow the same entry (§5.3). |
//! | leader completeness | A new leader's log contains every entry that any server has committed (§5.4). |
//! | state machine safety | The entry committed or applied at an index is the same on all servers, and never changes (§5.4.3). |
//! | commit rule | A leader commits by counting replicas only for entries of its own term (§5.4.2). |
//! | monotonic state | A server's term, commit index and applied index never decrease, and it applies entries in order. |
//! | acknowledged entries | An entry that a server has acknowledged in a term stays in its log for the rest of that term. |
//! | match index | A leader credits another server only with entries that it has acknowledged, and the match index never decreases within a term. |
//! | saved before shown | A message reveals no state that is not yet on disk (Figure 2, "Updated on stable storage …"). |
//! | reads see what is committed | A confirmed read includes everything that any server had committed when the read arrived (§8). |
//! | snapshot within applied | A snapshot ends at an entry that has been delivered to the service (§7). |
//!
//! # Usage
//!
//! Each run has one [`Checker`]. The code that creates a cluster registers its groups
//! ([`Checker::add_group`]) and, whenever a server starts or restarts, assigns the server to its
//! node ([`Checker::assign`]). The `tester` crate does both for you. A starting server calls
//! [`here`] to get its [`Server`] handle, and reports its state through that:
//!
//! ```text
//!   // On the server's node. Outside a simulation, the handle does nothing.
//!   let check = raftcheck::here();
//!   …
//!   // After each save, before the messages of the step leave.
//!   check.observe(&*state);
//! ```
//!
//! If the server does not implement [`RaftState`], have the test call [`Server::applied`] and
//! [`Server::reports`], and [`Server::sends`] for the server's messages.
//!
//! By default, the checker compares the whole log with the previous one at every step. If the
//! server describes what has changed ([`Server::observe_changes`]), the cost depends only on the
//! size of the change.

#![forbid(unsafe_code)]

mod breach;
mod group;
mod group_log;
mod life;
mod observation;
mod server;
mod state;

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;

pub use observation::{Changes, Log, Message, Saved};
pub use server::{Server, Violation};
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
    /// The groups, indexed by [`GroupId`].
    groups: Vec<Arc<Mutex<Members>>>,
    /// What runs on each node, by the id of the node.
    assignments: BTreeMap<u64, Assignment>,
}

/// The server on a node. The default value stands for one that is [ignored](Checker::ignore).
#[derive(Default)]
struct Assignment {
    group: Option<GroupId>,
    server: Server,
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
        let namesakes =
            state.groups.iter().filter(|members| members.lock().group.is_called(&name)).count();
        if namesakes > 0 {
            name = format!("{name} (number {} of that name)", namesakes + 1);
        }

        state.groups.push(Arc::new(Mutex::new(Members::new(Group::new(name, servers)))));
        GroupId(state.groups.len() - 1)
    }

    /// Returns the handle for a new *life* of server `me`, which lasts from one start to the next
    /// crash or shutdown.
    pub fn life(&self, group: GroupId, me: usize) -> Server {
        Server::new(Arc::clone(&self.state.lock().groups[group.0]), me)
    }

    /// Starts a new [life](Checker::life) of server `me`, and assigns it to `node`, which must be
    /// new too.
    pub fn assign(&self, node: &labrt::Node, group: GroupId, me: usize) {
        let server = self.life(group, me);
        self.state.lock().assignments.insert(node.id(), Assignment { group: Some(group), server });
    }

    /// Leaves the server on `node` unchecked, because its group is not known.
    pub fn ignore(&self, node: &labrt::Node) {
        self.state.lock().assignments.insert(node.id(), Assignment::default());
    }

    /// The server that is assigned to `node`.
    pub fn at(&self, node: &labrt::Node) -> Option<Server> {
        Some(self.state.lock().assignments.get(&node.id())?.server.clone())
    }

    /// The group of the server that is assigned to `node`.
    pub fn group_at(&self, node: &labrt::Node) -> Option<GroupId> {
        self.state.lock().assignments.get(&node.id())?.group
    }
}

/// The server that is assigned to the node of the calling task. Without one, the returned server
/// checks nothing.
pub fn here() -> Server {
    let checker = Checker::of_run();
    checker.and_then(|checker| checker.at(&labrt::Node::current())).unwrap_or_default()
}
