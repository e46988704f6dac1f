//! Whether a server is ready (`/readyz`), and the metrics that every program has (`/metrics`).
//!
//! A rolling restart waits for one server to be ready before it stops the next. So "ready" means
//! more than "running": see [`Group::await_ready`]. The check never blocks, and repeats itself on a
//! timer instead.

mod metrics;

use std::sync::Arc;
use std::time::Duration;

use labrt::Instant;
use raft::consensus::Past;
use raft::{Index, Raft};

use crate::certs;
use crate::identity::has_data;
use crate::membership::report::{self, has_room};
use crate::peer::Role;
use crate::server::group::Group;
use crate::server::progress::{Execution, MachineProgress};
pub use crate::server::running::Readiness;
pub use metrics::Page;
pub(crate) use metrics::prefix;

/// A server is not ready if it needs longer than this to catch up with the leader.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(1);

/// The pause between two checks of whether the server has caught up.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// The pause before the leader is asked again which servers it can reach.
const PEERS_INTERVAL: Duration = Duration::from_millis(200);

// The reasons for which a server is not ready, although it still serves clients.
const FULL: &str = "the disk is full";
const FILES_MISSING: &str = "files were deleted or damaged in the data directory: see the log";
const PEER_UNREACHABLE: &str = "this server cannot reach a voter that the leader can reach, so no \
                                new leader could be elected: see the log, and check the firewall";

/// Whether a server that is not ready for this reason still serves clients through its leader.
#[doc(hidden)]
pub fn still_serves(reason: &str) -> bool {
    [FULL, FILES_MISSING, PEER_UNREACHABLE].contains(&reason)
}

impl Group {
    /// Whether this server may have started with an empty disk and has not recovered from the
    /// leader yet. It does not vote until then.
    pub fn is_refilling(&self, raft: &Raft) -> bool {
        let is_member = || {
            raft.inspect(|node| node.past()) == Past::Member && self.disk.get().is_none_or(has_data)
        };
        self.peers().len() > 1 && !is_member()
    }

    /// Whether this server lacks the disk space for more entries.
    pub(crate) fn is_full(&self, raft: &Raft) -> bool {
        self.disk.get().is_some_and(|disk| !has_room(raft, disk))
    }

    /// The time until this server's certificate expires. `None` without TLS.
    pub(crate) fn certificate_time_left(&self) -> Option<Duration> {
        self.certificate_expires.map(|expires| expires.saturating_sub(certs::unix_time()))
    }

    /// Finishes a readiness check once the leader has answered. A server is ready if it could stand
    /// in for a server that is stopped: it votes, it has its files, free disk space and a valid
    /// certificate, it catches up within a second (on its disk too), its machine is not stuck and
    /// executes those entries within two [timeouts](rsm::Rsm::set_timeout), and it reaches enough
    /// voters to elect the next leader. `has_caught_up` compares it with the leader's answer. Does
    /// not block.
    pub fn await_ready(
        self: &Arc<Group>,
        raft: &Raft,
        has_caught_up: impl Fn() -> bool + Send + 'static,
        on_result: Readiness,
    ) {
        let deadline = labrt::now() + CATCH_UP_TIMEOUT;
        let check = ReadinessCheck { group: Arc::clone(self), raft: raft.clone(), on_result };
        let progress = Progress { has_caught_up: Box::new(has_caught_up), index_to_save: None };
        check.await_catch_up(progress, deadline);
    }

    /// Fails if one request, query or snapshot has held the machine for 10 s. A program whose check
    /// of readiness begins with a read calls this first, because that read would wait.
    #[doc(hidden)] // for kvd
    pub fn check_not_stuck(&self) -> Result<(), &'static str> {
        let is_stuck = self.machine.get().is_some_and(MachineProgress::is_stuck);
        if is_stuck { Err("the state machine is stuck: see the log") } else { Ok(()) }
    }

    /// Checks the conditions for which a short wait would not help.
    fn check_can_stand_in(&self, raft: &Raft) -> Result<(), &'static str> {
        self.check_not_stuck()?;
        let votes = self.peers().iter().any(|peer| peer.id == self.id && peer.role == Role::Voter);
        if self.is_refilling(raft) {
            Err("this server started with an empty disk and is recovering from the leader")
        } else if !votes {
            Err("this server has no vote: a learner needs `member promote`")
        } else if self.is_full(raft) {
            Err(FULL)
        } else if self.certificate_time_left() == Some(Duration::ZERO) {
            Err("the certificate of this server has expired")
        } else {
            Ok(())
        }
    }

    /// The voters that this follower cannot reach, if it would need some of them to elect a
    /// successor to `leader`. Empty if it reaches a majority without them.
    fn voters_missing_for_election(&self, leader: u32) -> Vec<u32> {
        let peers = self.peers();
        let connected = self.connected();
        let voters = peers.iter().filter(|peer| peer.role == Role::Voter).map(|peer| peer.id);
        let (reached, unreached): (Vec<u32>, Vec<u32>) = voters
            .clone()
            .filter(|id| *id != leader)
            .partition(|id| *id == self.id || connected.contains(id));
        if reached.len() > voters.count() / 2 { Vec::new() } else { unreached }
    }
}

/// Tracks whether a server has caught up with the leader, both in memory and on its disk.
struct Progress {
    has_caught_up: Box<dyn Fn() -> bool + Send>,
    /// The commit index at the time when the server first caught up in memory.
    index_to_save: Option<Index>,
}

impl Progress {
    /// Returns whether the server has caught up by now. The disk matters because a follower applies
    /// entries before it has saved them, and would lose them if it stopped.
    fn poll(&mut self, raft: &Raft) -> bool {
        if !(self.has_caught_up)() {
            return false;
        }
        let (saved, commit) = raft.inspect(|node| (node.durable_last(), node.commit()));
        saved >= *self.index_to_save.get_or_insert(commit)
    }
}

/// A readiness check in progress. Each step either finishes it, or passes it on to a callback.
struct ReadinessCheck {
    group: Arc<Group>,
    raft: Raft,
    on_result: Readiness,
}

impl ReadinessCheck {
    /// The first step, which repeats itself until the server has caught up or the `deadline` comes.
    fn await_catch_up(self, mut progress: Progress, deadline: Instant) {
        if let Err(reason) = self.group.check_can_stand_in(&self.raft) {
            self.finish(Err(reason));
        } else if progress.poll(&self.raft) {
            let commit = self.raft.inspect(|node| node.commit());
            self.await_machine(commit, labrt::now());
        } else if labrt::now() >= deadline {
            self.finish(Err("this server is behind the leader"));
        } else {
            labrt::later(POLL_INTERVAL, move || self.await_catch_up(progress, deadline));
        }
    }

    /// The second step, which `began` at the given time, and repeats itself until the machine has
    /// executed the entry `index` or has taken too long.
    fn await_machine(self, index: Index, began: Instant) {
        let Some(machine) = self.group.machine.get() else { return self.check_files() };
        match machine.poll(index, began.elapsed()) {
            Execution::Done => self.check_files(),
            Execution::Overdue => self.finish(Err("this server is still executing its log")),
            Execution::Awaited => {
                labrt::later(POLL_INTERVAL, move || self.await_machine(index, began));
            }
        }
    }

    /// The third step: could this server restart from its data directory?
    fn check_files(self) {
        if self.group.missing_files().is_empty() {
            self.check_peers(labrt::now() + CATCH_UP_TIMEOUT);
        } else {
            self.finish(Err(FILES_MISSING));
        }
    }

    /// The last step: could this follower find a majority without its leader?
    ///
    /// The check must not fail merely because a voter is down, or the remaining servers would get
    /// no clients. It therefore fails only if the leader can reach a voter that this follower
    /// cannot. The two may notice a crash or a restart at different times, so the check is repeated
    /// until the `deadline`.
    fn check_peers(self, deadline: Instant) {
        let group = &self.group;
        let Some(leader) = group.leader(&self.raft).filter(|leader| *leader != group.id) else {
            return self.finish(Ok(()));
        };
        let missing_voters = group.voters_missing_for_election(leader);
        if missing_voters.is_empty() {
            return self.finish(Ok(()));
        }

        report::ask_then(&group.endpoint.end(leader), move |report| {
            let leader_reaches_more = report.is_some_and(|report| {
                missing_voters.iter().any(|id| report.connected.contains(id))
            });
            if !leader_reaches_more {
                self.finish(Ok(()));
            } else if labrt::now() >= deadline {
                self.finish(Err(PEER_UNREACHABLE));
            } else {
                labrt::later(PEERS_INTERVAL, move || self.check_peers(deadline));
            }
        });
    }

    fn finish(self, result: Result<(), &'static str>) {
        (self.on_result)(result);
    }
}
