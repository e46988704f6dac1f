//! What the test sees inside the servers: their advice, their numbers in Raft, and who leads.

use std::collections::BTreeMap;
use std::sync::Arc;

use daemon::advice::{self, Advice};
use labrt::Node;
use parking_lot::Mutex;
use raft::observer::{self, Observer, Step};
use raftcheck::{Checker, GroupId};

/// An upper bound for the server numbers that Raft assigns in one cluster during a run.
const NUMBERS: usize = 32;

/// Clones are handles to the same inspector. Nodes are named by their ids.
#[derive(Clone, Default)]
pub struct Inspector(Arc<Mutex<Seen>>);

#[derive(Default)]
struct Seen {
    /// The current cluster, for raftcheck.
    group: Option<GroupId>,
    /// The cluster of each process that may take part in one. Processes with a wrong data directory
    /// are not listed.
    groups: BTreeMap<u64, GroupId>,
    numbers: BTreeMap<u64, usize>,
    /// The last process that has taken a step as a leader.
    leader: Option<u64>,
    advice: Vec<(u64, Advice)>,
}

impl Inspector {
    /// Observes all servers of this run.
    pub fn of_run() -> Inspector {
        let inspector = Inspector::default();
        let (listening, watching) = (inspector.clone(), inspector.clone());
        advice::observe(move |advice| {
            let node = Node::current().id();
            listening.0.lock().advice.push((node, advice.clone()));
        });
        observer::register(move |start| {
            let (mut seen, number) = (watching.0.lock(), start.node.id().get());
            seen.numbers.insert(start.home.id(), number);
            match seen.groups.get(&start.home.id()) {
                Some(group) => checker().assign(start.home, *group, number),
                None => checker().ignore(start.home),
            }
            Box::new(watching.clone())
        });
        inspector
    }

    /// Call this when a cluster is bootstrapped or restored.
    pub fn begin_cluster(&self) {
        self.0.lock().group = Some(checker().add_group("the cluster", NUMBERS));
    }

    /// Records that the Raft which starts on `node` belongs to the current cluster.
    pub fn expect(&self, node: &Node) {
        let mut seen = self.0.lock();
        let group = seen.group.expect("a cluster was bootstrapped");
        seen.groups.insert(node.id(), group);
    }

    pub fn number_of(&self, node: &Node) -> Option<usize> {
        self.0.lock().numbers.get(&node.id()).copied()
    }

    pub fn has_led_last(&self, node: &Node) -> bool {
        self.0.lock().leader == Some(node.id())
    }

    /// The advice since the last call, with the node that gave it.
    pub fn take_advice(&self) -> Vec<(u64, Advice)> {
        std::mem::take(&mut self.0.lock().advice)
    }
}

fn checker() -> Arc<Checker> {
    Checker::of_run().expect("the run is simulated")
}

impl Observer for Inspector {
    fn step(&mut self, step: &Step<'_>) {
        if step.node.is_leader() {
            self.0.lock().leader = Some(step.home.id());
        }
    }
}
