//! How often each kind of fault and request occurs in a random run.
//!
//! If all faults were frequent at once, the group would commit nothing, and nothing could go wrong.
//! Each of the [`FAULTY`] conditions therefore stresses only a few kinds.

use crate::random::{PerMille, Random};

/// What one step of a run does.
#[derive(Clone, Copy)]
pub enum Action {
    /// A server crashes, and restarts from its disk.
    Crash,
    /// A server loses its disk, provided that the group can survive that.
    Wipe,
    /// The set of blocked links changes.
    Partition,
    /// The leader is cut off, sometimes soon after a last command, as in the paper's Figure 8.
    Depose,
    /// A command is proposed to some server.
    Propose,
    /// The leader is asked to transfer its leadership.
    Transfer,
    /// The leader is asked to change the members.
    ChangeMembers,
    /// The service of some server takes a snapshot.
    Snapshot,
    /// The clock advances.
    PassTime,
    /// A message in flight arrives, or is lost.
    Deliver,
}

/// The probabilities that shape a run, in thousandths.
#[derive(Clone, Copy, Debug)]
pub struct Conditions {
    /// A message is lost.
    pub loss: PerMille,
    /// A message arrives and also stays in flight, so that it arrives again.
    pub duplicate: PerMille,
    /// The next message to arrive is a random one instead of the oldest one.
    pub reorder: PerMille,

    // The share of the steps for the `Action` of the same name. All other steps deliver a message.
    /// Also the probability that a crash interrupts a step which saves something.
    pub crash: PerMille,
    pub wipe: PerMille,
    pub partition: PerMille,
    pub depose: PerMille,
    pub propose: PerMille,
    pub transfer: PerMille,
    pub change_members: PerMille,
    pub snapshot: PerMille,
    pub pass_time: PerMille,

    /// The clock advances by fewer ticks than this in one step. Large values cause many elections.
    pub tick_limit: usize,
}

impl Conditions {
    /// Draws the action of the next step.
    pub fn draw_action(&self, random: &mut Random) -> Action {
        let shares = [
            (Action::Crash, self.crash),
            (Action::Wipe, self.wipe),
            (Action::Partition, self.partition),
            (Action::Depose, self.depose),
            (Action::Propose, self.propose),
            (Action::Transfer, self.transfer),
            (Action::ChangeMembers, self.change_members),
            (Action::Snapshot, self.snapshot),
            (Action::PassTime, self.pass_time),
        ];

        let drawn: PerMille = random.below(1000);
        let mut cumulative = 0;
        for (action, share) in shares {
            cumulative += share;
            if drawn < cumulative {
                return action;
            }
        }
        Action::Deliver
    }
}

/// No faults, a few commands, and a clock so slow that messages arrive in time.
pub const HEALTHY: Conditions = Conditions {
    loss: 0,
    duplicate: 0,
    reorder: 0,
    crash: 0,
    wipe: 0,
    partition: 0,
    depose: 0,
    propose: 20,
    transfer: 0,
    change_members: 0,
    snapshot: 0,
    pass_time: 150,
    tick_limit: 12,
};

/// The conditions with faults. Consecutive seeds use them in turn.
pub const FAULTY: [Conditions; 10] = [
    MIXED,
    REORDERING,
    CRASHES,
    LAGGING_SERVERS,
    MESSAGE_LOSS,
    LEADER_CHANGES,
    FIGURE_8,
    STALE_MESSAGES,
    LOST_DISKS,
    LOST_DISKS_AND_LEADERS,
];

/// A little of everything.
const MIXED: Conditions = Conditions {
    loss: 50,
    duplicate: 50,
    reorder: 200,
    crash: 2,
    partition: 2,
    snapshot: 10,
    propose: 60,
    ..HEALTHY
};

/// Most messages arrive out of order.
const REORDERING: Conditions =
    Conditions { loss: 10, duplicate: 200, reorder: 700, snapshot: 20, propose: 80, ..HEALTHY };

/// Servers crash often.
const CRASHES: Conditions = Conditions {
    loss: 20,
    transfer: 5,
    crash: 15,
    reorder: 100,
    snapshot: 10,
    propose: 60,
    tick_limit: 40,
    ..HEALTHY
};

/// Partitioned servers fall behind the snapshots of the others.
const LAGGING_SERVERS: Conditions = Conditions {
    partition: 5,
    duplicate: 20,
    reorder: 50,
    snapshot: 50,
    propose: 100,
    pass_time: 250,
    ..HEALTHY
};

/// A quarter of the messages are lost.
const MESSAGE_LOSS: Conditions = Conditions {
    loss: 250,
    duplicate: 150,
    reorder: 300,
    crash: 4,
    snapshot: 5,
    tick_limit: 25,
    ..HEALTHY
};

/// The leader changes often under load.
const LEADER_CHANGES: Conditions = Conditions {
    partition: 4,
    crash: 4,
    transfer: 10,
    duplicate: 50,
    reorder: 100,
    propose: 150,
    tick_limit: 60,
    ..HEALTHY
};

/// Leaders get a command only just before they are deposed, as in Figure 8.
const FIGURE_8: Conditions =
    Conditions { depose: 15, propose: 0, snapshot: 2, pass_time: 300, tick_limit: 60, ..HEALTHY };

/// Messages of earlier leaders keep arriving.
const STALE_MESSAGES: Conditions = Conditions {
    depose: 10,
    transfer: 5,
    reorder: 700,
    duplicate: 300,
    propose: 20,
    tick_limit: 80,
    ..HEALTHY
};

/// Disks are lost among partitions and crashes.
const LOST_DISKS: Conditions = Conditions {
    wipe: 10,
    partition: 4,
    crash: 4,
    reorder: 300,
    duplicate: 50,
    propose: 80,
    ..HEALTHY
};

/// Disks are lost while the leader changes often.
const LOST_DISKS_AND_LEADERS: Conditions = Conditions {
    wipe: 5,
    depose: 15,
    reorder: 100,
    snapshot: 10,
    pass_time: 250,
    tick_limit: 60,
    ..HEALTHY
};
