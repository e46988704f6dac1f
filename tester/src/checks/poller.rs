//! The task that polls a Raft for its term and role, which [`ServiceChecks::watch`] starts.
//!
//! It uses only `Raft::state` and the size of the saved state, so it works with any Raft. The
//! results go to the invariant checker (`checks.server`), which detects two leaders in one term and
//! a term that a restart has lost, and to the three checks in `polled.rs`.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use labrt::{Instant, Node, Persister, events};
use raft::{Raft, Role, Status};

use super::activity::{self, Activity};
use super::polled::{
    BLOCKED_AFTER, BlockedPolls, POLL_INTERVAL, Reelections, RunningTime, Saved, SavedLog,
};
use super::storms::Storms;
use super::{ServiceChecks, inside};

/// A term that a server has reported for this much [running time](RunningTime) must survive a
/// restart. A newer term need not, because a task may be delayed between changing the term and
/// saving it.
const SAVED_AFTER: Duration = Duration::from_millis(200);

/// Polls one server, from its start to its crash or shutdown.
pub(super) struct Poller<'a> {
    checks: &'a ServiceChecks,
    /// The simulated machine of the server.
    node: Node,
    /// The record of the group's elections, for failure messages.
    activity: Arc<Activity>,
    /// The term and the role at the previous poll.
    last_status: Option<Status>,
    running_time: RunningTime,
    /// The running time at which the present term was first seen.
    term_since: Duration,
    blocked_polls: BlockedPolls,
    saved_log: SavedLog,
    reelections: Reelections,
}

/// What one poll has seen.
struct Poll {
    status: Status,
    /// The size of the saved state just before Raft was asked, if it reflects the whole log.
    saved: Option<Saved>,
    running_time: Duration,
}

impl Poller<'_> {
    /// Polls `raft` until it stops, or until a check fails the run. Call it on the server's node.
    pub(super) fn run(checks: &ServiceChecks, raft: &Raft) {
        labrt::sim::exempt_from_stalls();
        let mut poller = Poller::new(checks);

        loop {
            let previous_poll = labrt::now();
            labrt::sleep(POLL_INTERVAL);
            let poll = poller.poll(raft);

            if checks.has_ended.load(Ordering::Relaxed) {
                return;
            }
            if poll.status.role == Role::Stopped {
                poller.report_stop(poll.status);
                return;
            }
            poller.check_persistence(&poll);
            poller.report_status(poll.status, previous_poll);
        }
    }

    fn new(checks: &ServiceChecks) -> Poller<'_> {
        let node = Node::current();
        Poller {
            checks,
            activity: Activity::of(&node),
            node,
            last_status: None,
            running_time: RunningTime::default(),
            term_since: Duration::ZERO,
            blocked_polls: BlockedPolls::default(),
            saved_log: SavedLog::default(),
            reelections: Reelections::default(),
        }
    }

    /// Asks Raft for its state, and counts the call if Raft has kept it waiting.
    fn poll(&mut self, raft: &Raft) -> Poll {
        let saved = self.saved();
        let asked_at = activity::now();
        let status = raft.state();
        let answered_at = activity::now();
        let running_time = self.running_time.advance(answered_at);

        let took = answered_at - asked_at;
        if took >= BLOCKED_AFTER && self.has_instant_disk() {
            self.blocked_polls.count(self.node.name(), took);
        }
        Poll { status, saved, running_time }
    }

    /// Checks that the server has lost neither its term in a restart, nor entries of its log.
    fn check_persistence(&mut self, poll: &Poll) {
        let &Poll { status, saved, running_time } = poll;
        let term = status.term.get();
        self.checks.term.store(term, Ordering::Relaxed);

        if self.last_status.is_none() {
            self.checks.server.starts_in(term);
        }
        if let Some(saved) = saved {
            self.saved_log.check(self.node.name(), term, saved, running_time);
        }

        let is_new_term = self.last_status.is_none_or(|before| before.term != status.term);
        if is_new_term {
            self.term_since = running_time;
        } else if running_time - self.term_since >= SAVED_AFTER && self.has_instant_disk() {
            // From now on, `starts_in` rejects a lower term. The vote is unknown from outside.
            self.checks.server.promises(term, None);
        }
    }

    /// Passes a change of the term or the role on to the checks and to the report.
    fn report_status(&mut self, status: Status, previous_poll: Instant) {
        let before = self.last_status.replace(status);
        if before == Some(status) {
            return;
        }

        let term = status.term.get();
        self.reelections.check(self.node.name(), before, status, previous_poll);
        self.activity.record_status(self.node.name(), term, status.role);
        self.emit_status(status);
        self.checks.server.reports(term, status.role == Role::Leader);
    }

    /// Records that Raft has been killed.
    fn report_stop(&self, status: Status) {
        self.emit_status(status);
        Storms::forget(&self.node);
        self.activity.record_stop(self.node.name());
    }

    /// Adds a new term or role to the trace, unless the more exact samples of `inside.rs` do.
    fn emit_status(&self, status: Status) {
        if !self.checks.is_role_sampled() {
            events::emit(|| events::Raft {
                server: self.checks.me as u32,
                what: inside::status_event(status),
            });
        }
    }

    /// Returns the size of the saved state, provided that it reflects the whole log: no snapshot
    /// has replaced entries, and no save can still be in progress.
    fn saved(&self) -> Option<Saved> {
        let disk = self.checks.disk.as_ref().filter(|disk| disk.is_instant())?;
        let measure = |header: &[u8], records| Saved { bytes: header.len(), records };
        (disk.snapshot_size() == 0).then(|| disk.with_header(measure))
    }

    /// Whether writes take no time. Otherwise a correct server may block, or have unsaved state.
    fn has_instant_disk(&self) -> bool {
        self.checks.disk.as_ref().is_some_and(Persister::is_instant)
    }
}
