//! The combined effect of all active faults: for each link, server and client, and for the network.
//!
//! Faults overlap, so a fault that ends must not undo its own effect: another fault may still need
//! it. Whenever a fault begins or ends, the conditions are computed anew from all active faults,
//! and only the difference is applied.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use labrpc::LinkFaults;
use labrt::sim::Pauses;

use super::schedule::{FaultKind, Messages};

/// A fault that is active, and the servers that it affects.
#[derive(Clone, Debug)]
pub(super) struct ActiveFault {
    pub(super) kind: FaultKind,
    pub(super) targets: Vec<usize>,
    /// Whether the fault is suspended for the moment. This is the case while a flapping link is
    /// connected.
    pub(super) paused: bool,
}

/// The state of network, disks and clocks under the active faults. The default is a healthy
/// cluster.
#[derive(Clone, PartialEq, Debug, Default)]
pub(super) struct Conditions {
    /// The faults of each link, keyed by caller and callee. Links without an entry have none.
    pub(super) links: BTreeMap<(usize, usize), LinkFaults>,
    /// The faults of each server's calls to other groups. Servers without an entry have none.
    pub(super) uplinks: BTreeMap<usize, LinkFaults>,
    /// The latency between two servers on healthy links.
    pub(super) distance: Duration,
    pub(super) clients: LinkFaults,
    /// The delay of each server. Servers without an entry have none.
    pub(super) server_delays: BTreeMap<usize, Duration>,
    /// The shortest and the longest duration of a write, by server.
    pub(super) write_times: BTreeMap<usize, (Duration, Duration)>,
    /// Servers whose writes do not return.
    pub(super) hanging: BTreeSet<usize>,
    /// Servers that are paused.
    pub(super) paused: BTreeSet<usize>,
    /// Clock rate by server, in percent of the true rate. Servers without an entry run at 100.
    pub(super) clocks: BTreeMap<usize, u32>,
    pub(super) unreliable: bool,
    pub(super) reordering: bool,
    pub(super) long_delays: bool,
    /// How often and for how long all tasks are delayed. `None` keeps the usual delays.
    pub(super) pauses: Option<Pauses>,
}

impl Conditions {
    /// The conditions of a group under these faults. `distance` is the latency between two servers.
    pub(super) fn of(servers: usize, distance: Duration, faults: &[ActiveFault]) -> Conditions {
        let mut conditions = Conditions { distance, ..Conditions::default() };
        if !distance.is_zero() {
            let links = (0..servers).flat_map(|i| (0..servers).map(move |j| (i, j)));
            links.filter(|(i, j)| i != j).for_each(|link| {
                conditions.link(link).latency = distance;
            });
            (0..servers).for_each(|i| conditions.uplinks.entry(i).or_default().latency = distance);
        }
        for fault in faults.iter().filter(|fault| !fault.paused) {
            conditions.add(servers, fault);
            (0..servers).for_each(|i| conditions.add_to_uplink(i, servers, fault));
        }
        conditions
    }

    fn add(&mut self, servers: usize, fault: &ActiveFault) {
        let ActiveFault { kind, targets, .. } = fault;
        let others = |i: usize| (0..servers).filter(move |&j| j != i);
        let pairs = || targets.iter().flat_map(|&i| others(i).map(move |j| (i, j)));
        match kind {
            FaultKind::Isolate { .. } | FaultKind::Flap { .. } => {
                pairs().for_each(|(i, j)| self.cut_both(i, j));
            }
            FaultKind::Mute { .. } => pairs().for_each(|(i, j)| self.cut(i, j)),
            FaultKind::Deaf { .. } => pairs().for_each(|(i, j)| self.cut(j, i)),
            FaultKind::Partition { one } => {
                for &i in one {
                    others(i).filter(|j| !one.contains(j)).for_each(|j| self.cut_both(i, j));
                }
            }
            FaultKind::Star { center } => {
                for i in others(*center) {
                    others(i).filter(|j| j != center).for_each(|j| self.cut(i, j));
                }
            }
            FaultKind::Chain => {
                for i in 0..servers {
                    others(i).filter(|j| j.abs_diff(i) > 1).for_each(|j| self.cut(i, j));
                }
            }
            FaultKind::MissingLink { from, to } => self.cut_both(*from, *to),
            FaultKind::Cut { pairs } => pairs.iter().for_each(|&(from, to)| self.cut(from, to)),
            FaultKind::SlowLink { from, to, latency_ms } => {
                for link in [(*from, *to), (*to, *from)] {
                    let latency = &mut self.link(link).latency;
                    *latency = latency.saturating_add(Duration::from_millis(*latency_ms));
                }
            }
            FaultKind::SlowServer { delay_ms, .. } => {
                for &i in targets {
                    let delay = self.server_delays.entry(i).or_default();
                    *delay = delay.saturating_add(Duration::from_millis(*delay_ms));
                }
            }
            FaultKind::Links { messages } => {
                for i in 0..servers {
                    others(i).for_each(|j| worsen(self.link((i, j)), *messages));
                }
            }
            FaultKind::Clients { messages } => worsen(&mut self.clients, *messages),
            FaultKind::Unreliable => self.unreliable = true,
            FaultKind::Reordering => self.reordering = true,
            FaultKind::LongDelays => self.long_delays = true,
            FaultKind::SlowDisk { write_us, up_to_us, .. } => {
                for &i in targets {
                    let (least, most) = self.write_times.entry(i).or_default();
                    *least = (*least).max(Duration::from_micros(*write_us));
                    *most = (*most).max(*least).max(Duration::from_micros(*up_to_us));
                }
            }
            FaultKind::HangingDisk { .. } => self.hanging.extend(targets),
            FaultKind::Pause { .. } => self.paused.extend(targets),
            FaultKind::HeldTasks { one_in, longest_ms } => {
                let longest = Duration::from_millis(*longest_ms);
                let before = self.pauses.unwrap_or(Pauses { one_in: *one_in, longest });
                let (one_in, longest) = (before.one_in.min(*one_in), before.longest.max(longest));
                self.pauses = Some(Pauses { one_in, longest });
            }
            FaultKind::Clock { percent, .. } => {
                self.clocks.extend(targets.iter().map(|&i| (i, *percent)));
            }
            // Crashes and clock jumps are not conditions. The nemesis stops and starts the servers
            // and sets the clocks itself.
            _ => {}
        }
    }

    /// Adds the effect of a fault on the calls of server `i` to other groups.
    fn add_to_uplink(&mut self, i: usize, servers: usize, fault: &ActiveFault) {
        let (is_target, link) = (fault.targets.contains(&i), self.uplinks.entry(i).or_default());
        let (is_mute, is_deaf) = match &fault.kind {
            FaultKind::Isolate { .. } | FaultKind::Flap { .. } => (is_target, is_target),
            FaultKind::Mute { .. } => (is_target, false),
            FaultKind::Deaf { .. } => (false, is_target),
            FaultKind::Partition { one } => {
                let side = (0..servers).filter(|j| one.contains(j) == one.contains(&i));
                let lacks_majority = side.count() <= servers / 2;
                (lacks_majority, lacks_majority)
            }
            FaultKind::Links { messages } => return worsen(link, *messages),
            _ => return,
        };
        link.cut_requests |= is_mute;
        link.cut_replies |= is_deaf;
    }

    /// Whether a server can serve: its clock is about right, and its disk and its messages are not
    /// much slower than usual. This does not consider whether the server is down.
    pub(super) fn is_healthy(&self, i: usize) -> bool {
        let clock = self.clocks.get(&i).copied().unwrap_or(100);
        let write = self.write_times.get(&i).map_or(Duration::ZERO, |(_, most)| *most);
        let delay = self.server_delays.get(&i).copied().unwrap_or_default();
        self.pauses.is_none()
            && !self.hanging.contains(&i)
            && !self.paused.contains(&i)
            && (50..=200).contains(&clock)
            && write <= TOLERABLE
            && delay <= TOLERABLE
    }

    /// Whether a direct call into a server may block, because it needs a lock or an answer from a
    /// task that is waiting for its disk, is paused or is stalled.
    pub(super) fn may_block_servers(&self) -> bool {
        let delays_writes = !self.write_times.is_empty() || !self.hanging.is_empty();
        let delays_tasks = !self.paused.is_empty() || self.pauses.is_some();
        delays_writes || delays_tasks
    }

    /// Whether messages pass between two servers in both directions, about as fast and reliably as
    /// on a healthy network.
    pub(super) fn are_linked(&self, i: usize, j: usize) -> bool {
        let is_good = |link: &LinkFaults| is_good(link, self.distance);
        [(i, j), (j, i)].iter().all(|link| self.links.get(link).is_none_or(is_good))
    }

    /// Whether clients reach the servers.
    pub(super) fn clients_reach_servers(&self) -> bool {
        is_good(&self.clients, Duration::ZERO) && !self.reordering
    }

    /// Whether no message between servers is lost or delayed at random. Random losses and delays
    /// can cause elections at any time.
    pub(super) fn loses_nothing(&self) -> bool {
        if self.pauses.is_some() {
            return false; // heartbeats may be late
        }
        let loses = |link: &LinkFaults| link.loss + link.corrupt + link.long_delay > 0.0;
        !self.unreliable && !self.reordering && !self.links.values().any(loses)
    }

    fn link(&mut self, link: (usize, usize)) -> &mut LinkFaults {
        self.links.entry(link).or_default()
    }

    /// Cuts all messages from `from` to `to`: requests, and replies to requests of `to`.
    fn cut(&mut self, from: usize, to: usize) {
        self.link((from, to)).cut_requests = true;
        self.link((to, from)).cut_replies = true;
    }

    fn cut_both(&mut self, one: usize, other: usize) {
        self.cut(one, other);
        self.cut(other, one);
    }
}

/// The largest additional delay of a server or link that still counts as healthy.
const TOLERABLE: Duration = Duration::from_millis(20);

fn is_good(link: &LinkFaults, distance: Duration) -> bool {
    !link.cut_requests
        && !link.cut_replies
        && link.latency <= distance + TOLERABLE
        && link.loss + link.corrupt + link.long_delay <= 0.1
        && link.patience.is_none_or(|timeout| timeout >= 10 * TOLERABLE)
}

/// Combines a fault with the faults that the link already has, keeping the worse of each value.
fn worsen(link: &mut LinkFaults, messages: Messages) {
    let probability = |percent: u8| f64::from(percent) / 100.0;
    link.loss = link.loss.max(probability(messages.loss));
    link.duplicate = link.duplicate.max(probability(messages.duplicate));
    link.corrupt = link.corrupt.max(probability(messages.corrupt));
    link.long_delay = link.long_delay.max(probability(messages.held_up));
    link.latency = link.latency.saturating_add(Duration::from_millis(messages.latency_ms));
    let timeout = messages.patience_ms.map(Duration::from_millis);
    link.patience = match (link.patience, timeout) {
        (Some(one), Some(other)) => Some(one.min(other)),
        (one, other) => one.or(other),
    };
}
