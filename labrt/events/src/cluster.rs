//! Events of clusters: servers and clients, injected faults, operations of clerks.
//!
//! The test framework emits these events. A *node* is the name of a simulated machine, such as
//! `server-0-2`, and a *clerk* is the client library of a service. Saved traces contain the names
//! of all variants and fields, so those must not change.

use std::fmt;

use serde::{Deserialize, Serialize};

/// An action of the test on a cluster.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Cluster {
    /// A test, or a part of one, begins.
    Began { title: String },
    /// Declares a node of the cluster. Emitted once for each node, before any other event about it.
    Member { node: String, member: Member },
    /// A server starts.
    Started { node: String },
    /// A server shuts down on request.
    ShutDown { node: String },
    /// A server crashes, as in a power cut.
    Crashed { node: String },
    /// A partition splits the servers of a group into two sides. If one side is empty, the
    /// partition has healed.
    Partitioned { group: u64, one: Vec<usize>, other: Vec<usize> },
    /// Declares the role that a node has in the test, such as `controller`. Reports and pages call
    /// the node by this name.
    Named { node: String, name: String },
}

/// The role of a node in its cluster. All numbers count from 0.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Member {
    /// A server, by its group and its number there.
    Server { group: u64, server: u64 },
    /// A client, by its number in the cluster.
    Client { number: u64 },
}

impl fmt::Display for Cluster {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Cluster::Began { title } => write!(f, "begin {title}"),
            Cluster::Member { node, member: Member::Server { group, server } } => {
                write!(f, "{node} is server {server} of group {group}")
            }
            Cluster::Member { node, member: Member::Client { number } } => {
                write!(f, "{node} is client {number}")
            }
            Cluster::Started { node } => write!(f, "start {node}"),
            Cluster::ShutDown { node } => write!(f, "shut down {node}"),
            Cluster::Crashed { node } => write!(f, "crash {node}"),
            Cluster::Partitioned { one, other, .. } => write!(f, "partition {one:?} {other:?}"),
            Cluster::Named { node, name } => write!(f, "{node} is a {name}"),
        }
    }
}

/// An injected fault. It comes from the test itself, or from its *schedule*, which is a list of
/// faults with the times at which they occur.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Fault {
    /// The fault with this number in the schedule begins, for these servers.
    Began { fault: usize, name: String, targets: Vec<usize> },
    /// The fault with this number ends.
    Ended { fault: usize, name: String, targets: Vec<usize> },
    /// A server reaches the lock, write or other step at which a fault has planned its crash.
    Crashes { server: usize },
    /// The last fault is over.
    AllEnded,
    /// The test changes a part of the network: all of it (no `nodes`), the connections of one
    /// client, or the link from one server to another. `state` describes the fault, and `None` ends
    /// it. It lasts until the next event with the same `name` and `nodes`.
    Condition { name: String, nodes: Vec<String>, state: Option<String> },
    /// The simulator delays the task of this event for `nanos` nanoseconds of virtual time, before
    /// it runs the line `at` (`file:line`). Delays of less than 5 ms have no event.
    Stalls { at: String, nanos: u64 },
    /// The network has just delivered a reply to the task of this event, and the test drops it
    /// before the caller gets it.
    DropsReply,
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Fault::Began { name, targets, .. } => write!(f, "{name}: begins for {targets:?}"),
            Fault::Ended { name, targets, .. } => write!(f, "{name}: ends for {targets:?}"),
            Fault::Crashes { server } => write!(f, "S{server} crashes"),
            Fault::AllEnded => f.write_str("all faults have ended"),
            Fault::Condition { name, nodes, state } => {
                f.write_str(name)?;
                if !nodes.is_empty() {
                    write!(f, " of {}", nodes.join(" -> "))?;
                }
                write!(f, ": {}", state.as_deref().unwrap_or("normal"))
            }
            Fault::Stalls { at, nanos } => {
                write!(f, "is stalled for {} ms at {at}", nanos / 1_000_000)
            }
            Fault::DropsReply => f.write_str("the test drops the reply"),
        }
    }
}

/// A step of a clerk's operation, such as a `Put`. `clerk` is the number that the clerk has in the
/// test's history of operations. Long requests and answers are shortened.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Operation {
    /// Assigns a clerk to the node of the client through which it calls.
    Clerk { clerk: i64, node: String },
    /// An operation begins.
    Called { clerk: i64, request: String },
    /// An operation ends. If it has failed, `answer` begins with `Err`.
    Returned { clerk: i64, answer: String },
}

impl fmt::Display for Operation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Operation::Clerk { clerk, node } => {
                write!(f, "clerk {clerk} sends its requests as {node}")
            }
            Operation::Called { clerk, request } => write!(f, "clerk {clerk}: {request}"),
            Operation::Returned { clerk, answer } => write!(f, "clerk {clerk} receives {answer}"),
        }
    }
}
