//! The nodes of a run, learned from its events: their kinds (server, client or other), and the
//! roles that the test has given them, such as `controller`.

use std::collections::{BTreeMap, BTreeSet};

use events::{Cluster, Event, Member, Operation, Record};

/// The kind of a node. Lanes and columns are sorted in this order.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Kind {
    /// A server: the number of its group, and its number in the group.
    Server(u64, u64),
    /// A client, by number.
    Client(u64),
    Other,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Members {
    kinds: BTreeMap<String, Kind>,
    groups: BTreeSet<u64>,
    /// The roles that the test has given to nodes, and the number of each node within its role.
    roles: BTreeMap<String, (String, usize)>,
    /// The number of nodes with each role.
    counts: BTreeMap<String, usize>,
    /// The first clerk that has called through each client.
    clerks: BTreeMap<String, i64>,
}

/// The nodes of the test itself, in the simulation and on threads. They have no lane and no column.
const TEST_NODES: [&str; 2] = ["test", "main"];

/// What the harness of services calls the client of a request that a flaky clerk has delayed. That
/// is only a name: the request may be anybody's.
const COPY: &str = "delayed copy";

/// Whether all clients with this role bear one name, as the clerks of `operator 2` do.
fn is_shared(role: &str) -> bool {
    role == COPY || role.ends_with(|last: char| last.is_ascii_digit())
}

/// Whether a node may have a lane or a column.
pub(crate) fn is_shown(name: &str) -> bool {
    !name.is_empty() && !TEST_NODES.contains(&name)
}

impl Members {
    /// Learns from an event. A node that emits only Raft events counts as a server of group 0.
    pub(crate) fn learn(&mut self, record: &Record) {
        match &record.event {
            Event::Cluster(Cluster::Member { node, member }) => {
                let kind = match *member {
                    Member::Server { group, server } => Kind::Server(group, server),
                    Member::Client { number } => Kind::Client(number),
                };
                if let Kind::Server(group, _) = kind {
                    self.groups.insert(group);
                }
                self.kinds.insert(node.clone(), kind);
            }
            Event::Cluster(Cluster::Named { node, name }) if !self.has_role(node) => {
                let count = self.counts.entry(name.clone()).or_default();
                *count += 1;
                self.roles.insert(node.clone(), (name.clone(), *count));
            }
            Event::Operation(Operation::Clerk { clerk, node }) => self.learn_clerk(node, *clerk),
            Event::Raft(raft) if !self.kinds.contains_key(record.about()) => {
                self.groups.insert(0);
                let kind = Kind::Server(0, raft.server.into());
                self.kinds.insert(record.about().to_owned(), kind);
            }
            _ => {}
        }
    }

    /// Records that the clerk with this number in the history calls through the client `node`.
    pub(crate) fn learn_clerk(&mut self, node: &str, clerk: i64) {
        self.clerks.entry(node.to_owned()).or_insert(clerk);
    }

    /// Whether the run has clients or clerks, and so tests a service.
    pub(crate) fn has_clients(&self) -> bool {
        !self.clerks.is_empty() || self.kinds.values().any(|it| matches!(it, Kind::Client(_)))
    }

    pub(crate) fn has_role(&self, name: &str) -> bool {
        self.roles.get(name).is_some_and(|(role, _)| role != COPY)
    }

    pub(crate) fn kind(&self, name: &str) -> Kind {
        self.kinds.get(name).copied().unwrap_or(Kind::Other)
    }

    /// The name of a node in reports: its role if the test has given it one (`controller`),
    /// otherwise `S1`, `G2.S1` if there are several groups, `clerk 0`, or `C3` for another client.
    pub(crate) fn short(&self, name: &str) -> String {
        match self.roles.get(name) {
            Some((role, _)) if self.counts[role] == 1 || is_shared(role) => return role.clone(),
            Some((role, number)) => return format!("{role} {number}"),
            None => {}
        }
        match self.kind(name) {
            Kind::Server(_, server) if self.groups.len() <= 1 => format!("S{server}"),
            Kind::Server(group, server) => format!("G{group}.S{server}"),
            Kind::Client(number) => match self.clerks.get(name) {
                Some(clerk) => format!("clerk {clerk}"),
                None => format!("C{number}"),
            },
            Kind::Other => name.to_owned(),
        }
    }
}

/// Whether a task belongs to the test, although it runs on a server's node. The runner knows such
/// tasks by the same suffix.
pub(crate) fn is_task_of_test(task: &str) -> bool {
    task.ends_with("-of-test")
}
