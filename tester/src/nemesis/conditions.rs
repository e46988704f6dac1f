//! The combined effect of all active faults: for each link, server and client, and for the network.
//!
//! Faults overlap, so a fault that ends must not undo its own effect: another fault may still need
//! it. Whenever a fault begins or ends, the conditions are computed anew from all active faults,
//! and only the difference is applied.
//!
//! [`Conditions::of`] does the computing, and the injector (`injector.rs`) applies the result. The
//! queries tell the [oracle](crate::oracle) whether the group can be expected to serve.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::time::Duration;

use labrpc::LinkFaults;
use labrt::sim::Pauses;

use super::schedule::{FaultKind, Messages};

/// The largest additional delay of a server or link that still counts as healthy.
const TOLERABLE_DELAY: Duration = Duration::from_millis(20);

/// The largest [`failure_rate`] of a link that still counts as healthy.
const TOLERABLE_FAILURE_RATE: f64 = 0.1;

/// The shortest timeout of calls that still counts as healthy.
const TOLERABLE_TIMEOUT: Duration = TOLERABLE_DELAY.saturating_mul(10);

/// The speeds of a clock, in percent, that still count as healthy.
const TOLERABLE_CLOCK_RATES: RangeInclusive<u32> = 50..=200;

/// The indexes of a calling server and of the server that it calls.
type Link = (usize, usize);

/// A fault that is active, and the servers that it affects.
#[derive(Clone, Debug)]
pub(super) struct ActiveFault {
    pub(super) kind: FaultKind,
    pub(super) targets: Vec<usize>,
    /// Whether the fault is suspended for the moment. This is the case while a flapping link is
    /// connected.
    pub(super) is_suspended: bool,
}

/// The state of network, disks and clocks under the active faults. The default is a healthy
/// cluster.
#[derive(Clone, PartialEq, Debug, Default)]
pub(super) struct Conditions {
    /// The faults of each link. Links without an entry have none.
    pub(super) links: BTreeMap<Link, LinkFaults>,
    /// The faults of each server's calls to other groups. Servers without an entry have none.
    pub(super) uplinks: BTreeMap<usize, LinkFaults>,
    /// The latency between two servers on healthy links.
    pub(super) base_latency: Duration,
    /// The faults of the links from all clients.
    pub(super) clients: LinkFaults,
    /// The delay of each server. Servers without an entry have none.
    pub(super) server_delays: BTreeMap<usize, Duration>,
    /// The duration of a write, for each server with a slow disk.
    pub(super) write_times: BTreeMap<usize, WriteTime>,
    /// Servers whose writes do not return.
    pub(super) hanging: BTreeSet<usize>,
    /// Servers that are paused.
    pub(super) paused: BTreeSet<usize>,
    /// Clock rate by server, in percent of the true rate. Servers without an entry run at 100.
    pub(super) clocks: BTreeMap<usize, u32>,
    /// The three modes of the whole network, as in the [`FaultKind`]s of the same names.
    pub(super) unreliable: bool,
    pub(super) reordering: bool,
    pub(super) long_delays: bool,
    /// How often and for how long all tasks are delayed. `None` keeps the usual delays.
    pub(super) task_delays: Option<Pauses>,
}

/// The range from which the duration of each write is chosen.
#[derive(Clone, Copy, PartialEq, Debug, Default)]
pub(super) struct WriteTime {
    pub(super) shortest: Duration,
    pub(super) longest: Duration,
}

impl Conditions {
    /// The conditions of a group under these faults. `base_latency` is the latency between two
    /// servers.
    pub(super) fn of(servers: usize, base_latency: Duration, faults: &[ActiveFault]) -> Conditions {
        let mut conditions = Conditions { base_latency, ..Conditions::default() };
        if !base_latency.is_zero() {
            for link in all_links(servers) {
                conditions.link(link).latency = base_latency;
            }
            for i in 0..servers {
                conditions.uplinks.entry(i).or_default().latency = base_latency;
            }
        }

        for fault in faults.iter().filter(|fault| !fault.is_suspended) {
            conditions.add_cuts(servers, fault);
            conditions.add_message_faults(servers, fault);
            conditions.add_machine_faults(fault);
            for i in 0..servers {
                conditions.add_to_uplink(i, servers, fault);
            }
        }
        conditions
    }

    /// Cuts the links within the group that a fault severs.
    fn add_cuts(&mut self, servers: usize, fault: &ActiveFault) {
        let links_of_targets = links_from(fault.targets.iter().copied(), servers);
        match &fault.kind {
            FaultKind::Isolate { .. } | FaultKind::Flap { .. } => self.cut_both(links_of_targets),
            FaultKind::Mute { .. } => self.cut(links_of_targets),
            FaultKind::Deaf { .. } => self.cut(links_of_targets.map(|(from, to)| (to, from))),
            FaultKind::Partition { one } => {
                let links = links_from(one.iter().copied(), servers);
                self.cut_both(links.filter(|(_, to)| !one.contains(to)));
            }
            FaultKind::Star { center } => {
                self.cut(all_links(servers).filter(|(from, to)| from != center && to != center));
            }
            FaultKind::Chain => {
                self.cut(all_links(servers).filter(|(from, to)| from.abs_diff(*to) > 1));
            }
            FaultKind::MissingLink { from, to } => self.cut_both([(*from, *to)]),
            FaultKind::Cut { pairs } => self.cut(pairs.iter().copied()),
            _ => {}
        }
    }

    /// Adds the delays and the random losses that a fault causes on the network.
    fn add_message_faults(&mut self, servers: usize, fault: &ActiveFault) {
        let ActiveFault { kind, targets, .. } = fault;
        match kind {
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
                for link in all_links(servers) {
                    worsen(self.link(link), *messages);
                }
            }
            FaultKind::Clients { messages } => worsen(&mut self.clients, *messages),
            FaultKind::Unreliable => self.unreliable = true,
            FaultKind::Reordering => self.reordering = true,
            FaultKind::LongDelays => self.long_delays = true,
            _ => {}
        }
    }

    /// Adds the effects of a fault on disks, tasks and clocks.
    fn add_machine_faults(&mut self, fault: &ActiveFault) {
        let ActiveFault { kind, targets, .. } = fault;
        match kind {
            FaultKind::SlowDisk { write_us, up_to_us, .. } => {
                for &i in targets {
                    let time = self.write_times.entry(i).or_default();
                    time.shortest = time.shortest.max(Duration::from_micros(*write_us));
                    time.longest =
                        time.longest.max(time.shortest).max(Duration::from_micros(*up_to_us));
                }
            }
            FaultKind::HangingDisk { .. } => self.hanging.extend(targets),
            FaultKind::Pause { .. } => self.paused.extend(targets),
            FaultKind::HeldTasks { one_in, longest_ms } => {
                let longest = Duration::from_millis(*longest_ms);
                let before = self.task_delays.unwrap_or(Pauses { one_in: *one_in, longest });
                self.task_delays = Some(Pauses {
                    one_in: before.one_in.min(*one_in),
                    longest: before.longest.max(longest),
                });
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
        let is_target = fault.targets.contains(&i);
        let link = self.uplinks.entry(i).or_default();
        match &fault.kind {
            FaultKind::Isolate { .. } | FaultKind::Flap { .. } if is_target => sever(link),
            FaultKind::Mute { .. } if is_target => link.cut_requests = true,
            FaultKind::Deaf { .. } if is_target => link.cut_replies = true,
            FaultKind::Partition { one } if lacks_majority(i, one, servers) => sever(link),
            FaultKind::Links { messages } => worsen(link, *messages),
            _ => {}
        }
    }

    fn link(&mut self, link: Link) -> &mut LinkFaults {
        self.links.entry(link).or_default()
    }

    /// Cuts all messages in the direction of each link: its requests, and the replies to requests
    /// in the other direction.
    fn cut(&mut self, links: impl IntoIterator<Item = Link>) {
        for (from, to) in links {
            self.link((from, to)).cut_requests = true;
            self.link((to, from)).cut_replies = true;
        }
    }

    fn cut_both(&mut self, links: impl IntoIterator<Item = Link>) {
        for (from, to) in links {
            self.cut([(from, to), (to, from)]);
        }
    }

    // ---- queries ----

    /// The speed of a server's clock, in percent.
    pub(super) fn clock_rate(&self, i: usize) -> u32 {
        self.clocks.get(&i).copied().unwrap_or(100)
    }

    /// Whether a server can serve: its clock is about right, and its disk and its messages are not
    /// much slower than usual. This does not consider whether the server is down.
    pub(super) fn is_healthy(&self, i: usize) -> bool {
        let write = self.write_times.get(&i).map_or(Duration::ZERO, |time| time.longest);
        let delay = self.server_delays.get(&i).copied().unwrap_or_default();
        self.task_delays.is_none()
            && !self.hanging.contains(&i)
            && !self.paused.contains(&i)
            && TOLERABLE_CLOCK_RATES.contains(&self.clock_rate(i))
            && write <= TOLERABLE_DELAY
            && delay <= TOLERABLE_DELAY
    }

    /// Whether a direct call into a server may block, because it needs a lock or an answer from a
    /// task that is waiting for its disk, is paused or is stalled.
    pub(super) fn may_block_servers(&self) -> bool {
        let delays_writes = !self.write_times.is_empty() || !self.hanging.is_empty();
        let delays_tasks = !self.paused.is_empty() || self.task_delays.is_some();
        delays_writes || delays_tasks
    }

    /// Whether messages pass between two servers in both directions, about as fast and reliably as
    /// on a healthy network.
    pub(super) fn are_linked(&self, i: usize, j: usize) -> bool {
        let links = [(i, j), (j, i)];
        links
            .iter()
            .filter_map(|link| self.links.get(link))
            .all(|link| is_healthy_link(link, self.base_latency))
    }

    /// Whether clients reach the servers.
    pub(super) fn clients_reach_servers(&self) -> bool {
        is_healthy_link(&self.clients, Duration::ZERO) && !self.reordering
    }

    /// Whether no message between servers is lost or delayed at random. Random losses and delays
    /// can cause elections at any time.
    pub(super) fn loses_nothing(&self) -> bool {
        if self.task_delays.is_some() {
            return false; // heartbeats may be late
        }
        let loses = |link: &LinkFaults| failure_rate(link) > 0.0;
        !self.unreliable && !self.reordering && !self.links.values().any(loses)
    }
}

/// Whether server `i` is left without a majority when `one_side` is split off from its group.
fn lacks_majority(i: usize, one_side: &[usize], servers: usize) -> bool {
    let own_side = (0..servers).filter(|j| one_side.contains(j) == one_side.contains(&i));
    own_side.count() <= servers / 2
}

fn sever(link: &mut LinkFaults) {
    link.cut_requests = true;
    link.cut_replies = true;
}

fn all_links(servers: usize) -> impl Iterator<Item = Link> {
    links_from(0..servers, servers)
}

/// The links from each of `callers` to every other server of a group of this size.
fn links_from(callers: impl Iterator<Item = usize>, servers: usize) -> impl Iterator<Item = Link> {
    let pairs = callers.flat_map(move |from| (0..servers).map(move |to| (from, to)));
    pairs.filter(|(from, to)| from != to)
}

/// Roughly the share of messages that are lost, or arrive too late to be of use.
fn failure_rate(link: &LinkFaults) -> f64 {
    link.loss + link.corrupt + link.long_delay
}

/// Whether a link is about as fast and reliable as one without faults.
fn is_healthy_link(link: &LinkFaults, base_latency: Duration) -> bool {
    !link.cut_requests
        && !link.cut_replies
        && link.latency <= base_latency + TOLERABLE_DELAY
        && failure_rate(link) <= TOLERABLE_FAILURE_RATE
        && link.patience.is_none_or(|timeout| timeout >= TOLERABLE_TIMEOUT)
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
