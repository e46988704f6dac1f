//! The identifiers of nodes and tasks within one simulation.
//!
//! A task has two of them. Its *slot* says where it is stored, and is reused when the task has
//! ended. Its *number* is unique in the run, and is the one that traces and reports show.

/// Identifies a node. Nodes are numbered in order of creation, and are never removed.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct NodeId(u32);

impl NodeId {
    /// The first node of every run, to which the root task belongs.
    pub(crate) const TEST: NodeId = NodeId(0);

    pub(super) fn from_index(index: usize) -> NodeId {
        NodeId(index as u32)
    }

    /// The node's position in the list of nodes.
    #[inline]
    pub(super) fn index(self) -> usize {
        self.0 as usize
    }

    /// The number by which the public API identifies the node.
    #[inline]
    pub(crate) fn number(self) -> u32 {
        self.0
    }
}

/// A position in the table of tasks. It identifies a task only for as long as that task exists.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct TaskSlot(u32);

impl TaskSlot {
    #[inline]
    pub(super) fn from_index(index: usize) -> TaskSlot {
        TaskSlot(index as u32)
    }

    #[inline]
    pub(super) fn index(self) -> usize {
        self.0 as usize
    }
}

/// The position of a task in the order of spawning. The public API has it as a plain integer.
pub(super) type TaskNumber = u64;

/// The number of the task that runs the body of the test.
pub(super) const ROOT_TASK: TaskNumber = 0;

/// Identifies a task that may have ended. The slot finds it quickly, and the number tells it from
/// later tasks in the same slot.
#[derive(Clone, Copy, Debug)]
pub(crate) struct TaskId {
    pub(super) slot: TaskSlot,
    pub(crate) number: TaskNumber,
}
