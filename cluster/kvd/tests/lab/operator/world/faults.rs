//! Injects the fault of each step of the operator's plan, and ends it on time.
//!
//! Faults have no task of their own. Their beginnings and ends wait as [`Planned`] events, which
//! the world executes whenever the operator lets time pass. A machine is named by its `index` in
//! [`World::machines`], and its `starts_at` is when the simulated systemd restarts its server.

use std::ops::Range;
use std::time::Duration;

use labrt::sim::Stalls;
use labrt::{Instant, Node};
use tester::timeline::{FAULT_ROW, Kind};

use super::{TICK, World};
use crate::operator::machines::{MOVED, Machine, ip};
use crate::operator::plan::{Fault, FaultKind, Step};

/// The time that a packet takes.
const USUAL_DELAY: Range<Duration> = Duration::from_micros(100)..Duration::from_millis(1);

/// The longest delay of a packet in a slow network, and of a slow task.
const SLOW_DELAY: Duration = Duration::from_millis(400);

/// A slow task stalls at one in this many of the points at which the simulator can pause it.
const SLOW_TASK_ODDS: u32 = 30;

/// The operator's lane on the timeline.
const OPERATOR_ROW: &str = "$ Operator";

/// Makes each change of a file take 125 to 250 ms. A write to the log and its sync count as two
/// changes.
pub fn slow_down_disks() {
    labrt::sim::set_stalls(Some(Stalls::new("labrt/src/files", 1, Duration::from_millis(250))));
}

/// A future event in the course of a fault.
pub(super) enum Planned {
    Begin(Fault),
    /// Ends a fault of the network, the tasks or the disks.
    Heal,
    /// Marks the end of the fault on the timeline.
    Over,
    /// Ends the pause of a process.
    Resume(Node),
}

impl World {
    /// Shows a step on the timeline, and schedules its fault.
    pub fn begin(&mut self, step: &Step) {
        self.note(&step.to_string());
        self.is_rough = step.is_rough;
        self.may_lack_address = None;
        self.plan_fault(step.meanwhile);
    }

    /// Shows what the operator does, in the log and on the timeline.
    pub fn note(&self, text: &str) {
        log::info!(target: "operator", "{text}");
        self.cluster.annotations().point_of(Kind::Info, OPERATOR_ROW, text, "");
    }

    /// Schedules the fault of the current step, if it has one.
    pub fn plan_fault(&mut self, fault: Option<Fault>) {
        self.commands_may_fail = fault.is_some();
        match fault {
            Some(Fault { kind: FaultKind::InNextStart(nth), .. }) => {
                self.crash_in_next_start = Some(nth);
            }
            Some(fault) => self.plan_at(fault.at_ms, Planned::Begin(fault)),
            None => {}
        }
    }

    fn plan_at(&mut self, after_ms: u64, planned: Planned) {
        self.planned.push((labrt::now() + Duration::from_millis(after_ms), planned));
    }

    /// Waits until the planned faults are over.
    pub fn await_end_of_faults(&mut self) {
        let is_down = |machine: &Machine| machine.starts_at.is_some() && machine.exit.is_none();
        while !self.planned.is_empty() || self.machines.iter().any(is_down) {
            self.pass_time(TICK);
        }
        self.crash_in_next_start = None;
    }

    pub(super) fn run_planned_events(&mut self, now: Instant) {
        let due: Vec<_> = self.planned.extract_if(.., |(time, _)| *time <= now).collect();
        for (_, planned) in due {
            match planned {
                Planned::Begin(fault) => self.inject(fault),
                Planned::Heal => {
                    self.net.heal_all();
                    self.net.set_delay(USUAL_DELAY);
                    labrt::sim::set_stalls(None);
                }
                Planned::Over => self.cluster.annotations().continuous_end(FAULT_ROW),
                Planned::Resume(node) => node.resume().expect("the run is simulated"),
            }
        }
    }

    /// Begins a fault, and schedules its end.
    fn inject(&mut self, Fault { kind, who, lasts_ms, .. }: Fault) {
        let index = self.choose(who);
        let text = format!("{kind:?} of {}", self.machines[index].name);
        log::info!(target: "operator", "fault: {text}");
        self.cluster.annotations().continuous(Kind::Fault, FAULT_ROW, &text, "");
        self.plan_at(lasts_ms, Planned::Over);

        match kind {
            FaultKind::Pause | FaultKind::Kill | FaultKind::PowerCut => {
                return self.interrupt_server(index, kind, lasts_ms);
            }
            FaultKind::CutOff => self.cut_off(&[index]),
            FaultKind::SlowNetwork => self.net.set_delay(USUAL_DELAY.start..SLOW_DELAY),
            FaultKind::SlowTasks => {
                labrt::sim::set_stalls(Some(Stalls::new("cluster/", SLOW_TASK_ODDS, SLOW_DELAY)));
            }
            FaultKind::SlowDisks => slow_down_disks(),
            FaultKind::InNextStart(_) => unreachable!("this fault is not scheduled by time"),
        }
        self.plan_at(lasts_ms, Planned::Heal);
    }

    /// Pauses or crashes a server if it is running, and schedules its return.
    fn interrupt_server(&mut self, index: usize, kind: FaultKind, lasts_ms: u64) {
        let machine = &mut self.machines[index];
        let Some(node) = machine.running_node().cloned() else { return };
        if kind == FaultKind::Pause {
            node.pause().expect("the run is simulated");
            return self.plan_at(lasts_ms, Planned::Resume(node));
        }

        if kind == FaultKind::Kill {
            machine.kill(&self.net);
        } else {
            machine.cut_power(&self.net);
        }
        machine.starts_at = Some(labrt::now() + Duration::from_millis(lasts_ms));
    }

    /// Cuts the links between these machines and all others.
    pub fn cut_off(&self, side: &[usize]) {
        let hosts: Vec<u8> = side.iter().map(|index| self.machines[*index].host).collect();
        // Include two more hosts, because machines may be added while the links are cut.
        let all = (1..=self.machines.len() as u8 + 2).flat_map(|host| [host, host + MOVED]);
        for other in all.filter(|other| !hosts.contains(other)) {
            for &host in &hosts {
                self.net.cut(ip(host), ip(other));
            }
        }
    }
}
