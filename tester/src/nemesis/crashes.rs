//! Crashes and restarts the servers of a group, as the faults of a schedule begin and end.
//!
//! Some faults crash their server immediately. Others only *arm* it, so that it crashes at a later
//! write or *switch point*, a place at which the simulator may run another task.
//!
//! ```text
//!   running ── begin ──▶ armed ── its write or switch point ──▶ down ── last end ──▶ running
//!      │                   └── end, before that point ──▶ running ▲
//!      └────── begin, of an immediate crash ──────────────────────┘
//! ```
//!
//! The simulator stops an armed server without telling its [`Group`], so the nemesis's task calls
//! [`Crashes::take_down_crashed_servers`] at short intervals while any server is armed.

use labrt::events::{self, Fault};
use labrt::{TornWrite, WriteError};

use super::schedule::FaultKind;
use crate::cluster::group::Group;

/// Writes and switch points count from 1, so planning a failure for this one cancels the plan.
const NEVER: u64 = 0;

/// The crash faults that are active in one group.
pub(super) struct Crashes {
    group: Group,
    by_server: Vec<FaultCounts>,
}

/// The crash faults of one server. They are counted, because they can overlap.
#[derive(Clone, Copy, Default)]
struct FaultCounts {
    /// The faults that have begun and not ended.
    active: usize,
    /// Those of them that are still waiting for their switch point or write.
    armed: usize,
}

impl Crashes {
    pub(super) fn new(group: Group) -> Crashes {
        Crashes { by_server: vec![FaultCounts::default(); group.n()], group }
    }

    /// Whether server `i` is down because of a fault, or may go down at any moment.
    pub(super) fn has_fault(&self, i: usize) -> bool {
        self.by_server[i].active > 0
    }

    /// Begins a crash fault: arms the server if possible, and otherwise crashes it now.
    pub(super) fn begin(&mut self, i: usize, kind: &FaultKind) {
        self.by_server[i].active += 1;
        if self.group.is_running(i) {
            let is_armed = self.arm(i, kind);
            if !is_armed {
                self.crash(i);
            }
        }
        if let FaultKind::EmptyDisk { .. } = kind {
            self.group.erase_disk(i);
        }
    }

    /// Arms a crash of a running server at a later switch point or write. Returns false if this
    /// kind of crash is immediate, or if the run uses real threads and so cannot defer it.
    fn arm(&mut self, i: usize, kind: &FaultKind) -> bool {
        if let FaultKind::FailingDisk { nth, written, .. } = *kind {
            // The server stops by itself, without a crash.
            self.group.persister(i).fail_write(nth, WriteError::Io, torn_write(written));
            return true;
        }
        if !labrt::is_simulated() {
            return false;
        }

        match *kind {
            FaultKind::CrashAtSwitch { nth, .. } => {
                if self.group.node(i).crash_at_switch_point(nth).is_err() {
                    return false;
                }
            }
            FaultKind::CrashInWrite { nth, written, .. } => {
                self.group.crash_in_write(i, nth, torn_write(written));
            }
            _ => return false,
        }
        self.by_server[i].armed += 1;
        true
    }

    pub(super) fn has_armed_servers(&self) -> bool {
        self.by_server.iter().any(|counts| counts.armed > 0)
    }

    /// Takes the armed servers that have crashed off the network.
    pub(super) fn take_down_crashed_servers(&mut self) {
        for i in 0..self.group.n() {
            if self.by_server[i].armed > 0
                && self.group.is_running(i)
                && self.group.node(i).is_crashed()
            {
                self.crash(i);
            }
        }
    }

    /// Crashes a running server. On threads, where no task can be stopped, it is shut down.
    fn crash(&mut self, i: usize) {
        events::emit(|| Fault::Crashes { server: i });
        if self.group.crash_server(i).is_err() {
            self.group.shutdown_server(i);
        }
        self.by_server[i].armed = 0;
    }

    /// Ends a crash fault: disarms it if the server has not crashed yet, and starts the server
    /// again when no active fault keeps it down. Returns whether it has started the server.
    pub(super) fn end(&mut self, i: usize, kind: &FaultKind) -> bool {
        self.by_server[i].active -= 1;
        if self.group.is_running(i) {
            self.disarm(i, kind);
            // This is checked last, because the server keeps running until it is disarmed.
            if self.group.node(i).is_crashed() || self.group.persister(i).failure().is_some() {
                self.crash(i); // it has stopped, and needs a new start
            }
        }

        let needs_start = !self.group.is_running(i) && !self.has_fault(i);
        if needs_start {
            self.group.start_server(i);
            self.group.connect_one(i);
        }
        needs_start
    }

    /// Cancels the crash that [`arm`](Crashes::arm) has prepared.
    fn disarm(&mut self, i: usize, kind: &FaultKind) {
        let disk = self.group.persister(i);
        match kind {
            FaultKind::FailingDisk { .. } if disk.failure().is_none() => {
                disk.fail_write(NEVER, WriteError::Io, TornWrite::Nothing);
            }
            FaultKind::CrashAtSwitch { .. } if self.by_server[i].armed > 0 => {
                self.by_server[i].armed -= 1;
                // This cannot fail, because arming has succeeded.
                let _ = self.group.node(i).crash_at_switch_point(NEVER);
            }
            FaultKind::CrashInWrite { .. } if self.by_server[i].armed > 0 => {
                self.by_server[i].armed -= 1;
                self.group.crash_in_write(i, NEVER, TornWrite::Nothing);
            }
            _ => {}
        }
    }
}

/// The torn write of which `written` thousandths reach the disk.
fn torn_write(written: u16) -> TornWrite {
    match written {
        0 => TornWrite::Nothing,
        1000.. => TornWrite::Everything,
        thousandths => TornWrite::Part(thousandths),
    }
}
