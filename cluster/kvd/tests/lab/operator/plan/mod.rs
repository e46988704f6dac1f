//! What the operator does in one run. The plan is generated from the seed, or read from a file in
//! order to repeat a failure.
//!
//! A step that makes no sense for the cluster at that moment is skipped, such as the removal of the
//! only server. So any part of a plan is also a plan, and a failing plan can be shrunk.
//!
//! Saved plans must stay readable, so some items have older names in the files.

mod generate;

use std::fmt;

use serde::{Deserialize, Serialize};

/// The cluster with which a run begins, and the steps that the operator takes.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Plan {
    /// The package of the test that has failed. This and the next two fields are empty until the
    /// plan is saved after a failure.
    #[serde(default)]
    pub package: String,
    /// The name of that test.
    #[serde(default)]
    pub test: String,
    /// The first line of its report.
    #[serde(default)]
    pub fails: String,
    pub seed: u64,
    /// The number of servers at the beginning, at least 1.
    pub servers: u32,
    pub load: Load,
    /// A fault while the cluster is bootstrapped.
    pub at_first: Option<Fault>,
    pub steps: Vec<Step>,
}

impl Plan {
    /// A plan with these steps, during which readers and writers run.
    pub fn with_steps(seed: u64, servers: u32, steps: Vec<Step>) -> Plan {
        Plan {
            package: String::new(),
            test: String::new(),
            fails: String::new(),
            seed,
            servers,
            load: Load::ReadersAndWriters,
            at_first: None,
            steps,
        }
    }
}

/// Which clients run in addition to the operator.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Load {
    None,
    Readers,
    ReadersAndWriters,
}

/// One procedure or mistake, and the circumstances in which it happens.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Step {
    #[serde(rename = "deed")]
    pub action: Action,
    /// The member that the action concerns, if it needs one.
    pub who: Who,
    /// A fault during the step.
    pub meanwhile: Option<Fault>,
    /// The operator crashes servers instead of stopping them, and mounts volumes without stopping
    /// them at all.
    #[serde(default)]
    pub is_rough: bool,
    /// All machines lose power when the step is done.
    #[serde(default)]
    pub outage: Option<Outage>,
}

/// A power cut of all machines after a step.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Outage {
    /// Right after the last command, before the servers are ready.
    Immediate,
    /// Once all servers are ready. One of three or more boots only after the others serve again.
    WhenReady,
}

/// How a data directory disappears under a running server.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Removal {
    /// The volumes of all servers are unmounted, which leaves empty mount points.
    Unmounted,
    /// `rm -r DIR` on one server.
    Deleted,
    /// `rm DIR/*` on one server.
    Emptied,
}

/// Selects one of the current members.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Who {
    Leader,
    /// Counted from the lowest id, wrapping around.
    Nth(usize),
}

/// A procedure of the manual, or a mistake.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Action {
    Nothing,
    /// The servers restart one after the other, as for a new build.
    RollOut,
    /// All machines lose their power, and boot again.
    PowerCut,
    ReplaceDisk,
    ReplaceMachine {
        is_dead: bool,
    },
    /// Up to `count` machines die, one after the other. Each is replaced by a new one with the same
    /// address and id, an empty disk, and `join` in its options.
    ReplaceInPlace {
        count: usize,
    },
    /// Adds a server. If `edits_options`, a first server that lists only itself is then switched to
    /// `join`, as the manual says.
    Add {
        edits_options: bool,
    },
    Remove,
    /// A server gets another port. One of three or more servers may also get another host.
    Move {
        to_other_host: bool,
    },
    /// All addresses change while all servers are stopped.
    MoveAll,
    /// A backup, and later its restore. The backup comes from `kvd backup` if `from_file`, and is
    /// otherwise a copy of a data directory.
    Restore {
        from_file: bool,
        lost: Lost,
    },
    /// If `obeys`, the operator follows the advice before undoing the rest of the mistake.
    Mistake {
        mistake: Mistake,
        lasts_ms: u64,
        obeys: bool,
    },
}

/// What becomes of one machine in a restore. A lost machine boots after the restore.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Lost {
    None,
    /// The restored cluster has one member less.
    LeftOut,
    /// A new machine takes over its id.
    Replaced,
}

/// Something that the manual does not intend, and that the cluster must withstand.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Mistake {
    /// The server gets a copy of another member's data directory.
    #[serde(rename = "neighbours_folder")]
    PeersDirectory,
    /// The server gets the data directory with its id from another cluster of the same name.
    #[serde(rename = "strangers_folder")]
    ForeignDirectory,
    /// The server gets an old copy of its own data directory.
    #[serde(rename = "old_copy")]
    StaleCopy,
    /// A server with a stale data directory and a server that was down form a majority, while the
    /// third server is stopped.
    #[serde(rename = "old_copy_without_witness")]
    StaleMajority,
    /// After a power cut, `count` servers start without their volumes. If `first`, they start
    /// before the others.
    LateVolumes { count: usize, first: bool },
    /// `restore` is run on one machine instead of all.
    RestoreOnOne { from_file: bool },
    /// The machines of former members boot.
    RetiredBoot,
    /// A member is moved to an address that no machine has.
    MistypedMove,
    /// A server is added with such an address.
    MistypedAdd,
    /// The disk has only `free` bytes left. If `restarts`, the server is restarted meanwhile.
    FullDisk { free: u64, restarts: bool },
    /// The operator removes a healthy server while another one is dead, or has a full disk.
    #[serde(rename = "remove_beside_broken")]
    RemoveWhileDegraded { is_full: bool },
    /// A server is added through a leader that is cut off, so the change is lost, and the other
    /// servers add a different one in its place.
    LostChange,
    /// A data directory disappears while its server runs.
    Remove(Removal),
    /// A new machine has the id of a member, which then restarts.
    CopiedId,
    /// The data directories of all members are copied to other machines, whose options list only
    /// each other. Only a fixed plan has this, because no original may be down meanwhile.
    Rehearsal,
    /// A cleanup job deletes the snapshot, the old log files and `identity.json` on all machines.
    Cleanup,
    /// All disks are throttled, and the operator restarts a server in the hope that it helps.
    RestartOnSlowDisks,
}

impl Mistake {
    /// The size of the smallest cluster in which the operator makes this mistake.
    pub fn min_members(self) -> usize {
        match self {
            Mistake::RetiredBoot
            | Mistake::LateVolumes { .. }
            | Mistake::FullDisk { .. }
            | Mistake::MistypedAdd
            | Mistake::Remove(_)
            | Mistake::Cleanup
            | Mistake::RestartOnSlowDisks => 1,
            // A single server cannot know that its data directory is the wrong one.
            Mistake::PeersDirectory
            | Mistake::ForeignDirectory
            | Mistake::StaleCopy
            | Mistake::RestoreOnOne { .. }
            | Mistake::CopiedId
            | Mistake::Rehearsal => 2,
            // These need a majority without one of the servers.
            Mistake::StaleMajority
            | Mistake::MistypedMove
            | Mistake::RemoveWhileDegraded { .. }
            | Mistake::LostChange => 3,
        }
    }

    /// Whether the step may also have a fault: the mistake can be repaired in spite of one, and
    /// does not depend on a particular order of events.
    pub fn tolerates_faults(self) -> bool {
        use Mistake::{Cleanup, LateVolumes, LostChange, Rehearsal, StaleMajority};
        !matches!(self, Cleanup | LateVolumes { .. } | LostChange | Rehearsal | StaleMajority)
    }
}

/// Something that goes wrong during a step, through no fault of the operator.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Fault {
    pub kind: FaultKind,
    pub who: Who,
    /// The start of the fault, counted from the beginning of the step.
    pub at_ms: u64,
    pub lasts_ms: u64,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum FaultKind {
    Kill,
    PowerCut,
    /// The server is cut off from the other servers. Clients still reach it.
    CutOff,
    Pause,
    /// The network is slow for all machines.
    SlowNetwork,
    /// Tasks are slow on all machines, in the code for connections, disks and identities.
    SlowTasks,
    /// The disks of all machines are slow.
    SlowDisks,
    /// The machine of the next server or `restore` that starts loses its power at this switch
    /// point. Switch points are the calls at which the simulator may change to another task.
    InNextStart(u64),
}

// ---- Plans in reports ----

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?} on {:?}", self.action, self.who)?;
        if self.is_rough {
            f.write_str(" (rough)")?;
        }
        if let Some(fault) = self.meanwhile {
            write!(f, ", meanwhile {fault}")?;
        }
        if let Some(outage) = self.outage {
            write!(f, ", then a power cut ({outage:?})")?;
        }
        Ok(())
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Fault { kind, who, at_ms, lasts_ms } = self;
        write!(f, "{kind:?} of {who:?} after {at_ms} ms, for {lasts_ms} ms")
    }
}

impl fmt::Display for Plan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} servers; clients: {:?}", self.servers, self.load)?;
        if let Some(fault) = self.at_first {
            write!(f, "; during the bootstrap {fault}")?;
        }
        for step in &self.steps {
            write!(f, "\n  {step}")?;
        }
        Ok(())
    }
}
