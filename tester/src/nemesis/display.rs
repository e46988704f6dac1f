//! Puts schedules and their faults into words, for reports and for the timeline of a run.
//!
//! Server 0 is `S0`. In a cluster of several groups, each name also has its group, as in `G2.S0`.
//! A fault does not know which group it hits, so [`InGroup`] pairs it with one.

use std::fmt;

use super::schedule::{Fault, FaultKind, Messages, Schedule, Target};

/// Displays a fault or its target with the number of its group, as in `crash G2.S0`. That is `None`
/// if the cluster has only one group.
pub(super) struct InGroup<'a, T>(pub(super) &'a T, pub(super) Option<u64>);

impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        InGroup(self, None).fmt(f)
    }
}

impl fmt::Display for InGroup<'_, Target> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            InGroup(Target::Leader, None) => f.write_str("the leader"),
            InGroup(Target::Leader, Some(gid)) => write!(f, "the leader of G{gid}"),
            InGroup(Target::All, None) => f.write_str("all"),
            InGroup(Target::All, Some(gid)) => write!(f, "all of G{gid}"),
            InGroup(Target::Server(server), None) => write!(f, "S{server}"),
            InGroup(Target::Server(server), Some(gid)) => write!(f, "G{gid}.S{server}"),
        }
    }
}

impl fmt::Display for Messages {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let parts = [
            (self.loss, "% lost"),
            (self.duplicate, "% twice"),
            (self.corrupt, "% corrupted"),
            (self.held_up, "% held up"),
        ];
        let effects = parts.iter().filter(|(percent, _)| *percent > 0);
        let mut effects: Vec<String> =
            effects.map(|(percent, what)| format!("{percent}{what}")).collect();
        if self.latency_ms > 0 {
            effects.push(format!("+{} ms", self.latency_ms));
        }
        if let Some(timeout) = self.patience_ms {
            effects.push(format!("calls time out after {timeout} ms"));
        }

        if effects.is_empty() {
            return f.write_str("nothing"); // all probabilities are 0
        }
        f.write_str(&effects.join(", "))
    }
}

/// Describes the fault in a few words, such as `crash the leader`.
impl fmt::Display for FaultKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        InGroup(self, None).fmt(f)
    }
}

impl fmt::Display for InGroup<'_, FaultKind> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let InGroup(kind, gid) = *self;
        let name = |target: &Target| InGroup(target, gid).to_string();
        let server = |index: &usize| name(&Target::Server(*index));
        let who = kind.target().as_ref().map(name).unwrap_or_default();
        let place = gid.map(|gid| format!(" in G{gid}")).unwrap_or_default();

        match kind {
            // Crashes, disks and membership.
            FaultKind::Crash { .. } => write!(f, "crash {who}"),
            FaultKind::CrashAtSwitch { nth, .. } => write!(f, "crash {who} at switch point {nth}"),
            FaultKind::CrashInWrite { nth, written, .. } => {
                write!(f, "crash {who} in write {nth}, {written}‰ written")
            }
            FaultKind::SlowDisk { write_us, up_to_us, .. } if up_to_us > write_us => {
                write!(f, "slow disk {who}, {write_us} to {up_to_us} us")
            }
            FaultKind::SlowDisk { write_us, .. } => {
                write!(f, "slow disk {who}, {write_us} us")
            }
            FaultKind::HangingDisk { .. } => write!(f, "hang the disk of {who}"),
            FaultKind::FailingDisk { nth, written, .. } => {
                write!(f, "fail write {nth} of {who}, {written}‰ written")
            }
            FaultKind::EmptyDisk { .. } => write!(f, "crash and empty the disk of {who}"),
            FaultKind::Absent { .. } => write!(f, "remove {who} from the group"),

            // Tasks and clocks.
            FaultKind::Pause { .. } => write!(f, "pause {who}"),
            FaultKind::HeldTasks { one_in, longest_ms } => {
                write!(f, "stall tasks at one point in {one_in}, for up to {longest_ms} ms")
            }
            FaultKind::ClockJump { forward_ms, .. } => {
                write!(f, "clock {who} jumps by {forward_ms} ms")
            }
            FaultKind::Clock { percent, .. } => write!(f, "clock {who} at {percent}%"),

            // Links that are cut.
            FaultKind::Isolate { .. } => write!(f, "isolate {who}"),
            FaultKind::Mute { .. } => write!(f, "mute {who}"),
            FaultKind::Deaf { .. } => write!(f, "deafen {who}"),
            FaultKind::Partition { one } => write!(f, "partition {one:?} from the others{place}"),
            FaultKind::Cut { pairs } => {
                let pairs: Vec<String> =
                    pairs.iter().map(|(from, to)| format!("{from}>{to}")).collect();
                write!(f, "cut {}{place}", pairs.join(" "))
            }
            FaultKind::Star { center } => write!(f, "star with center {}", server(center)),
            FaultKind::Chain => write!(f, "chain{place}"),
            FaultKind::MissingLink { from, to } => {
                write!(f, "no link between {} and {}", server(from), server(to))
            }
            FaultKind::Flap { period_ms, .. } => write!(f, "flap {who} every {period_ms} ms"),

            // Messages that are delayed or lost.
            FaultKind::SlowLink { from, to, latency_ms } => {
                write!(f, "slow link {from}-{to}{place}, {latency_ms} ms")
            }
            FaultKind::SlowServer { delay_ms, .. } => {
                write!(f, "slow server {who}, {delay_ms} ms")
            }
            FaultKind::Links { messages } => write!(f, "links{place}: {messages}"),
            FaultKind::Clients { messages } => write!(f, "clients: {messages}"),
            FaultKind::Unreliable => f.write_str("unreliable network"),
            FaultKind::Reordering => f.write_str("long reordering"),
            FaultKind::LongDelays => f.write_str("long delays"),
        }
    }
}

/// Formats the start, the duration and the kind: `1.204 s + 0.350 s  crash the leader`.
impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        InGroup(self, None).fmt(f)
    }
}

impl fmt::Display for InGroup<'_, Fault> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let InGroup(Fault { at_ms, lasts_ms, kind }, gid) = *self;
        let seconds = |ms: &u64| *ms as f64 / 1000.0;
        write!(f, "{:7.3} s + {:.3} s  {}", seconds(at_ms), seconds(lasts_ms), InGroup(kind, gid))
    }
}

/// One line for the size of the run, then one for each fault.
impl fmt::Display for Schedule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.lines(&[]).join("\n"))
    }
}

impl Schedule {
    /// The lines of the schedule's text. If its faults are spread over the groups `gids`, each line
    /// names the group that is hit.
    pub(super) fn lines(&self, gids: &[u64]) -> Vec<String> {
        let mut in_order: Vec<&Fault> = self.faults.iter().collect();
        in_order.sort_by_key(|fault| fault.at_ms);
        let line = |fault: &Fault| {
            let gid = (!gids.is_empty()).then(|| gids[fault.position_among(gids.len())]);
            InGroup(fault, gid).to_string()
        };
        std::iter::once(self.heading()).chain(in_order.into_iter().map(line)).collect()
    }

    /// The first line, with the seed and the size of the run.
    fn heading(&self) -> String {
        let Schedule { seed, servers, clients, operations, .. } = self;
        let time = self.duration().as_secs_f64();
        let faults = self.faults.len();
        let mut heading = format!(
            "schedule (seed {seed}): {servers} servers, {clients} clients with {operations} \
             operations each, {time:.1} s, {faults} faults"
        );
        if self.latency_ms > 0 {
            heading += &format!(", links of {} ms", self.latency_ms);
        }
        if self.value_bytes > 0 {
            heading += &format!(", values of {} bytes", self.value_bytes);
        }
        heading
    }
}
