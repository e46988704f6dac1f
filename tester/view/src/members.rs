//! The nodes of a run, learned from its events, and the short names by which reports call them.
//!
//! A test may give a node a *label* that says what it is for. That takes precedence:
//!
//! | node | what the events say | short name |
//! |---|---|---|
//! | `server-2-1` | server 1 of group 2 | `S1`, or `G2.S1` if there are several groups |
//! | `client-3` | client 3 | `C3` |
//! | `client-4` | clerk 0 of the history calls through it | `clerk 0` |
//! | `client-5` | it has the label `controller` | `controller`, or `controller 2` if not unique |

use std::collections::{BTreeMap, BTreeSet};

use events::{Cluster, Event, Member, Operation, Record};

/// The nodes of the test itself, in the simulation and on threads.
const TEST_NODES: [&str; 2] = ["test", "main"];

/// Tests of services deliver late copies of requests through extra clients with this name. Reports
/// use the name, but it does not count as a label: the original may come from a clerk or from a
/// controller, so the name does not say what the request is for.
const DELAYED_COPY: &str = "delayed copy";

/// The kind of a node. Lanes and columns are sorted in this order.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum NodeKind {
    /// A server, with its number within its group.
    Server {
        group: u64,
        number: u64,
    },
    /// A client, with its number.
    Client(u64),
    Other,
}

/// What is known about the nodes of a run, by their full names.
#[derive(Clone, Debug, Default)]
pub(crate) struct Members {
    kinds: BTreeMap<String, NodeKind>,
    groups: BTreeSet<u64>,
    labels: BTreeMap<String, Label>,
    /// How many nodes have each label, by its text.
    label_counts: BTreeMap<String, usize>,
    /// The first clerk that has called through each client.
    clerks: BTreeMap<String, i64>,
}

/// The name that the test has given to a node.
#[derive(Clone, Debug)]
struct Label {
    text: String,
    /// 1 for the first node with this text, and so on. `None` if all such nodes bear one name, as
    /// the clerks of `operator 2` do.
    ordinal: Option<usize>,
}

impl Members {
    /// Learns from an event. A node that emits only Raft events counts as a server of group 0.
    pub(crate) fn learn(&mut self, record: &Record) {
        match &record.event {
            Event::Cluster(Cluster::Member { node, member }) => match *member {
                Member::Server { group, server } => self.learn_server(node, group, server),
                Member::Client { number } => {
                    self.kinds.insert(node.clone(), NodeKind::Client(number));
                }
            },
            Event::Cluster(Cluster::Named { node, name }) if !self.has_label(node) => {
                self.learn_label(node, name);
            }
            Event::Operation(Operation::Clerk { clerk, node }) => self.learn_clerk(node, *clerk),
            Event::Raft(raft) if !self.kinds.contains_key(record.about()) => {
                self.learn_server(record.about(), 0, raft.server.into());
            }
            _ => {}
        }
    }

    fn learn_server(&mut self, node: &str, group: u64, number: u64) {
        self.groups.insert(group);
        self.kinds.insert(node.to_owned(), NodeKind::Server { group, number });
    }

    fn learn_label(&mut self, node: &str, text: &str) {
        let count = self.label_counts.entry(text.to_owned()).or_default();
        *count += 1;

        // A label that the test has numbered itself, such as `operator 2`, gets no second number.
        let is_numbered = text.ends_with(|last: char| last.is_ascii_digit());
        let is_shared = is_numbered || text == DELAYED_COPY;
        let ordinal = if is_shared { None } else { Some(*count) };
        self.labels.insert(node.to_owned(), Label { text: text.to_owned(), ordinal });
    }

    /// Records that the clerk with this number in the history calls through the client `node`.
    pub(crate) fn learn_clerk(&mut self, node: &str, clerk: i64) {
        self.clerks.entry(node.to_owned()).or_insert(clerk);
    }

    /// Whether the run has clients or clerks, and so tests a service.
    pub(crate) fn has_clients(&self) -> bool {
        !self.clerks.is_empty()
            || self.kinds.values().any(|kind| matches!(kind, NodeKind::Client(_)))
    }

    /// Whether the test has said what a node is for.
    pub(crate) fn has_label(&self, node: &str) -> bool {
        self.labels.get(node).is_some_and(|label| label.text != DELAYED_COPY)
    }

    pub(crate) fn kind(&self, node: &str) -> NodeKind {
        self.kinds.get(node).copied().unwrap_or(NodeKind::Other)
    }

    /// The name of a node in reports, as in the table at the top.
    pub(crate) fn short_name(&self, node: &str) -> String {
        if let Some(Label { text, ordinal }) = self.labels.get(node) {
            return match ordinal {
                Some(ordinal) if self.label_counts[text] > 1 => format!("{text} {ordinal}"),
                _ => text.clone(),
            };
        }

        match self.kind(node) {
            NodeKind::Server { number, .. } if self.groups.len() <= 1 => format!("S{number}"),
            NodeKind::Server { group, number } => format!("G{group}.S{number}"),
            NodeKind::Client(number) => match self.clerks.get(node) {
                Some(clerk) => format!("clerk {clerk}"),
                None => format!("C{number}"),
            },
            NodeKind::Other => node.to_owned(),
        }
    }
}

/// Whether a name stands for the test itself, or is empty. Such a node has no lane and no column.
pub(crate) fn is_node_of_test(node: &str) -> bool {
    node.is_empty() || TEST_NODES.contains(&node)
}

/// Whether a task belongs to the test, although it runs on a server's node. The runner knows such
/// tasks by the same suffix.
pub(crate) fn is_task_of_test(task: &str) -> bool {
    task.ends_with("-of-test")
}
