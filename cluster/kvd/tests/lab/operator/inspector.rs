//! What the test sees inside the servers: their advice, their numbers in Raft, and who leads.
//!
//! The inspector also tells raftcheck, which checks Raft's invariants, to which cluster each
//! process belongs. A process is a simulated [`Node`], so a restarted server is a new one.

use std::collections::BTreeMap;
use std::sync::Arc;

use daemon::advice::{self, Advice};
use labrt::Node;
use parking_lot::Mutex;
use raft::observer::{self, Observer, Step};
use raftcheck::{Checker, GroupId};

/// An upper bound for the server numbers that Raft assigns in one cluster during a run.
const MAX_SERVER_NUMBERS: usize = 32;

/// The result of [`Node::id`], which identifies a process.
pub type NodeId = u64;

/// Collects what the servers of a run reveal. Clones are handles to the same inspector.
#[derive(Clone, Default)]
pub struct Inspector {
    seen: Arc<Mutex<Seen>>,
}

#[derive(Default)]
struct Seen {
    /// The current cluster, for raftcheck.
    group: Option<GroupId>,
    /// The cluster of each process that may take part in one. Processes with a wrong data directory
    /// are not listed.
    groups: BTreeMap<NodeId, GroupId>,
    /// The number that each process has inside Raft.
    numbers: BTreeMap<NodeId, usize>,
    /// The last process that has taken a step as a leader.
    leader: Option<NodeId>,
    /// The advice for the operator that processes have logged, and that has not been taken yet.
    advice: Vec<(NodeId, Advice)>,
}

impl Inspector {
    /// Observes all servers of this run.
    pub fn of_run() -> Inspector {
        let inspector = Inspector::default();

        let for_advice = inspector.clone();
        advice::observe(move |advice| {
            let node = Node::current().id();
            for_advice.seen.lock().advice.push((node, advice.clone()));
        });

        let for_raft = inspector.clone();
        observer::register(move |start| {
            for_raft.register_raft(start.home, start.node.id().get());
            Box::new(for_raft.clone())
        });
        inspector
    }

    /// Records that a Raft with this number starts in `process`, and tells raftcheck its cluster.
    fn register_raft(&self, process: &Node, number: usize) {
        let mut seen = self.seen.lock();
        seen.numbers.insert(process.id(), number);
        match seen.groups.get(&process.id()) {
            Some(group) => checker().assign(process, *group, number),
            None => checker().ignore(process),
        }
    }

    /// Call this when a cluster is bootstrapped or restored.
    pub fn begin_cluster(&self) {
        self.seen.lock().group = Some(checker().add_group("the cluster", MAX_SERVER_NUMBERS));
    }

    /// Records that the Raft which starts on `node` belongs to the current cluster.
    pub fn add_to_cluster(&self, node: &Node) {
        let mut seen = self.seen.lock();
        let group = seen.group.expect("a cluster was bootstrapped");
        seen.groups.insert(node.id(), group);
    }

    /// A process's number inside Raft, once its Raft has started.
    pub fn number_of(&self, node: &Node) -> Option<usize> {
        self.seen.lock().numbers.get(&node.id()).copied()
    }

    /// Whether this process was the last to take a step as a leader.
    pub fn has_led_last(&self, node: &Node) -> bool {
        self.seen.lock().leader == Some(node.id())
    }

    /// The advice since the last call, with the node that gave it.
    pub fn take_advice(&self) -> Vec<(NodeId, Advice)> {
        std::mem::take(&mut self.seen.lock().advice)
    }
}

fn checker() -> Arc<Checker> {
    Checker::of_run().expect("the run is simulated")
}

impl Observer for Inspector {
    fn step(&mut self, step: &Step<'_>) {
        if step.node.is_leader() {
            self.seen.lock().leader = Some(step.home.id());
        }
    }
}
