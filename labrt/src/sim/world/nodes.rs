//! The nodes of a run: crashes, pauses and clocks.

use std::sync::Arc;

#[derive(Default)]
pub(crate) struct Nodes {
    list: Vec<Node>,
    /// Crashed nodes whose tasks must still be killed.
    pub(super) crashed: Vec<u32>,
    /// The number of nodes that will crash at a later switch point.
    pub(super) planned_crashes: u32,
    /// How many nodes are paused.
    pub(super) paused: u32,
    /// Whether any node has a clock that differs from virtual time.
    pub(super) skewed: bool,
}

#[derive(Default)]
struct Node {
    name: Arc<str>,
    crashed: bool,
    /// The number of the node's tasks that have not ended.
    live: usize,
    /// Whether the node has saved a snapshot.
    has_snapshot: bool,
    /// Whether the node has received a snapshot from another node. We infer this when the handler
    /// of a request saves a snapshot that differs from the previous one.
    has_received_snapshot: bool,
    /// The number of switch points until the node crashes, or 0 if no crash is planned.
    crash_in: u64,
    /// While the node is paused, this holds its tasks that are ready to run. Otherwise it is
    /// `None`.
    paused: Option<Vec<u32>>,
    /// The node's own clock, or `None` if the node simply sees virtual time.
    clock: Option<Clock>,
}

/// A node's own clock, which has run at `rate` since the virtual time `set`.
#[derive(Clone, Copy)]
pub(super) struct Clock {
    /// Virtual time when the rate was set.
    set: u64,
    /// The time that the clock showed at `set`.
    showed: u64,
    /// The clock's speed, as a percentage of virtual time.
    pub(super) rate: u32,
}

impl Clock {
    /// The time that the clock shows at the virtual time `now`.
    pub(super) fn shows(&self, now: u64) -> u64 {
        let passed = u128::from(now.saturating_sub(self.set)) * u128::from(self.rate) / 100;
        self.showed.saturating_add(u64::try_from(passed).unwrap_or(u64::MAX))
    }

    /// The earliest virtual time at which the clock shows `shown`.
    pub(super) fn when(&self, shown: u64) -> u64 {
        let wait = u128::from(shown.saturating_sub(self.showed)) * 100;
        let wait = wait.div_ceil(u128::from(self.rate));
        self.set.saturating_add(u64::try_from(wait).unwrap_or(u64::MAX))
    }
}

impl Nodes {
    fn node(&self, node: u32) -> &Node {
        &self.list[node as usize]
    }

    fn node_mut(&mut self, node: u32) -> &mut Node {
        &mut self.list[node as usize]
    }

    pub(super) fn add(&mut self, name: Arc<str>) -> u32 {
        self.list.push(Node { name, ..Node::default() });
        (self.list.len() - 1) as u32
    }

    pub(super) fn name(&self, node: u32) -> &str {
        &self.node(node).name
    }

    pub(crate) fn shared_name(&self, node: u32) -> Arc<str> {
        Arc::clone(&self.node(node).name)
    }

    pub(crate) fn live(&self, node: u32) -> usize {
        self.node(node).live
    }

    pub(super) fn task_added(&mut self, node: u32) {
        self.node_mut(node).live += 1;
    }

    pub(super) fn task_gone(&mut self, node: u32) {
        self.node_mut(node).live -= 1;
    }

    pub(super) fn saves_snapshot(&mut self, node: u32, is_received: bool) {
        let node = self.node_mut(node);
        node.has_snapshot = true;
        node.has_received_snapshot |= is_received;
    }

    pub(crate) fn has_received_snapshot(&self, node: u32) -> bool {
        self.node(node).has_received_snapshot
    }

    pub(super) fn has_snapshot(&self, node: u32) -> bool {
        self.node(node).has_snapshot
    }

    // ---- crashes -------------------------------------------------------------------------------

    pub(crate) fn is_crashed(&self, node: u32) -> bool {
        self.node(node).crashed
    }

    /// Marks the node as crashed; the executor kills its tasks before anything else runs.
    pub(crate) fn crash(&mut self, node: u32) {
        if !self.is_crashed(node) {
            self.crash_at_switch_point(node, 0);
            self.node_mut(node).crashed = true;
            self.crashed.push(node);
        }
    }

    /// Crashes the node at the `nth` of its next switch points; 0 cancels this.
    pub(crate) fn crash_at_switch_point(&mut self, node: u32, nth: u64) {
        let node = self.node_mut(node);
        let nth = if node.crashed { 0 } else { nth };
        let before = std::mem::replace(&mut node.crash_in, nth);
        self.planned_crashes = self.planned_crashes + u32::from(nth > 0) - u32::from(before > 0);
    }

    /// Counts a switch point of a task of the node. Returns whether the node has crashed at this
    /// point.
    pub(super) fn count_switch_point(&mut self, node: u32) -> bool {
        match self.node(node).crash_in {
            0 => false,
            1 => {
                self.crash(node);
                true
            }
            left => {
                self.node_mut(node).crash_in = left - 1;
                false
            }
        }
    }

    // ---- pauses --------------------------------------------------------------------------------

    /// Pauses the node. The caller must then [park](Nodes::park) its ready tasks.
    pub(super) fn pause(&mut self, node: u32) {
        let node = self.node_mut(node);
        if node.paused.is_none() {
            node.paused = Some(Vec::new());
            self.paused += 1;
        }
    }

    /// Resumes the node. Returns its ready tasks.
    pub(super) fn resume(&mut self, node: u32) -> Vec<u32> {
        let ready = self.node_mut(node).paused.take();
        self.paused -= u32::from(ready.is_some());
        ready.unwrap_or_default()
    }

    pub(crate) fn is_paused(&self, node: u32) -> bool {
        self.node(node).paused.is_some()
    }

    /// Stores a ready task until its node continues. Returns false if the node is not paused.
    pub(super) fn park(&mut self, node: u32, slot: u32) -> bool {
        match &mut self.node_mut(node).paused {
            Some(parked) => {
                parked.push(slot);
                true
            }
            None => false,
        }
    }

    /// Removes the parked tasks for which `keep` returns false.
    pub(super) fn retain_parked(&mut self, mut keep: impl FnMut(u32) -> bool) {
        for parked in self.list.iter_mut().filter_map(|node| node.paused.as_mut()) {
            parked.retain(|slot| keep(*slot));
        }
    }

    // ---- clocks --------------------------------------------------------------------------------

    /// Moves the node's clock forward by `jump` nanoseconds, and sets its rate in percent. `None`
    /// keeps the current rate.
    pub(super) fn set_clock(&mut self, node: u32, now: u64, jump: u64, rate: Option<u32>) {
        let right = Clock { set: now, showed: now, rate: 100 };
        let clock = self.node_mut(node).clock.get_or_insert(right);
        let showed = clock.shows(now).saturating_add(jump);
        *clock = Clock { set: now, showed, rate: rate.unwrap_or(clock.rate) };
        self.skewed = true;
    }

    /// Resets the node's clock to 0, and keeps its rate.
    pub(super) fn restart_clock(&mut self, node: u32, now: u64) {
        let rate = self.clock(node).map_or(100, |clock| clock.rate);
        self.node_mut(node).clock = Some(Clock { set: now, showed: 0, rate });
        self.skewed = true;
    }

    pub(super) fn clock(&self, node: u32) -> Option<Clock> {
        self.node(node).clock
    }
}
