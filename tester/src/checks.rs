//! Checks a Raft from outside, through its public API, and passes what it sees to `raftcheck`.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use labrt::Persister;
use labrt::events::{self, Service, raft::What};
use labrt::sim::Received;
use parking_lot::Mutex;
use raft::{Raft, Role};

use crate::activity::{self, Activity};
use crate::inside::{self, Judge, Viewer};
use crate::invariants;

/// How often the state of a Raft is polled. No leadership is shorter than this, because a server
/// steps down only after a message from a newer term has reached it.
const POLL_INTERVAL: Duration = Duration::from_millis(4);

/// A term that a server has reported for this long must survive a restart. For a shorter time, a
/// task may be delayed between changing the term and saving it.
const SAVED_AFTER: Duration = Duration::from_millis(200);

/// If `Raft::state` takes this long, a task of the server must be blocking while it holds the lock,
/// because the simulator never delays such a task. It may delay the observer, but for less.
const SLOW: Duration = Duration::from_millis(150);

/// The run fails after this many slow answers from one incarnation of a server. A few can be
/// innocent, because the node may have been paused.
const SLOW_ANSWERS: usize = 5;

/// A leader that renews its term does so again within this time.
const RENEWS_WITHIN: Duration = Duration::from_secs(2);

/// The size of a server's saved log in its present term.
///
/// A log grows only at the end, and all entries before a new one agree with the leader. So in the
/// term in which a log has grown, it loses no entry (AppendEntries, 3).
#[derive(Default)]
struct SavedLog {
    term: u64,
    looks: usize,
    /// The smallest size in this term, until the log grows.
    least: usize,
    /// The largest size since the log has grown.
    most: Option<usize>,
}

impl SavedLog {
    /// A change of the saved state by fewer bytes may be one of the vote.
    const ENTRY: usize = 16;

    /// Records a size in bytes that was read just before `term`. Returns the largest one if the log
    /// has lost entries that it must keep.
    fn loses(&mut self, term: u64, bytes: usize) -> Option<usize> {
        if term != self.term {
            *self = SavedLog { term, ..SavedLog::default() };
        }
        self.looks += 1;
        match self.most {
            // The first size may be one of the term before.
            None if self.looks <= 2 => self.least = bytes,
            None if bytes < self.least + SavedLog::ENTRY => self.least = self.least.min(bytes),
            most => self.most = most.max(Some(bytes)),
        }
        self.most.filter(|most| bytes + SavedLog::ENTRY <= *most)
    }
}

/// Checks one incarnation of a server, from its start to its crash or shutdown, without access to
/// the internals of its Raft. It uses only the commands that the service receives and the state
/// that Raft reports. You get it from [`ServerSetup`](crate::ServerSetup). On threads it checks
/// nothing.
#[derive(Clone, Default)]
pub struct ServiceChecks {
    server: raftcheck::Server,
    me: usize,
    disk: Option<Persister>,
    /// Set when this incarnation of the server has ended.
    over: Arc<AtomicBool>,
    /// The term at the last poll; 0 before the first one.
    term: Arc<AtomicU64>,
    /// `None` unless the run samples its servers, which only the repetition of a failed run does.
    viewing: Option<Arc<Viewing>>,
}

/// Samples the internals of one incarnation.
struct Viewing {
    judge: Arc<Judge>,
    /// Set from [`show`](ServiceChecks::show) until the server stops. The handle must not keep the
    /// Raft alive any longer, or the run would differ from one without sampling.
    shown: Mutex<Option<(Raft, Viewer)>>,
}

impl ServiceChecks {
    pub(crate) fn of(
        node: &labrt::Node,
        me: usize,
        disk: &Persister,
        judge: Option<Arc<Judge>>,
    ) -> ServiceChecks {
        let checker = raftcheck::Checker::of_run();
        let server = checker.and_then(|checker| checker.at(node)).unwrap_or_default();
        let viewing = judge.map(|judge| Arc::new(Viewing { judge, shown: Mutex::default() }));
        ServiceChecks { server, me, disk: Some(disk.clone()), viewing, ..ServiceChecks::default() }
    }

    /// Records that the service has received this command from the apply channel.
    pub fn applied(&self, index: u64, command: &[u8]) {
        self.emit_applied(index);
        self.server.applied(index, raftcheck::hash(command));
    }

    /// Records that the service has received a snapshot that ends at `index`.
    pub fn applied_snapshot(&self, index: u64) {
        if self.viewing.is_some() && !self.server.shows_state() {
            events::emit(|| Service::ReceivedSnapshot { index });
        }
        self.emit_applied(index);
        self.server.applied_snapshot(index);
    }

    /// Emits the applied index, unless the Raft shows it.
    fn emit_applied(&self, index: u64) {
        let Some(viewing) = &self.viewing else { return };
        if let Some((_, viewer)) = &mut *viewing.shown.lock() {
            viewer.show_received(Received::Number(index));
        } else if !self.server.shows_state() {
            events::emit(|| events::Raft { server: self.me as u32, what: What::Applied { index } });
        }
    }

    /// Makes the server visible in the log and on the page of a failed run, even if its Raft emits
    /// no events: its term, role, snapshots and progress in the apply channel. If the Raft
    /// implements `inside`, its log and indexes are shown too, and a log that violates a property
    /// of Figure 3 becomes a finding. Call this on the server's node, after starting it.
    ///
    /// Sampling happens only while a failed run is repeated for its report, so other runs pay
    /// nothing. It is skipped for a Raft that passes its own steps to the checker.
    pub fn show(&self, raft: &Raft) {
        let (Some(viewing), Some(disk)) = (self.viewing.clone(), self.disk.clone()) else { return };
        if self.server.shows_state() || viewing.shown.lock().is_some() {
            return;
        }
        let viewer = Viewer::new(Arc::clone(&viewing.judge), self.me, disk);
        *viewing.shown.lock() = Some((raft.clone(), viewer));
        labrt::sim::look_between_steps(move |moment| {
            let mut shown = viewing.shown.lock();
            let Some((raft, viewer)) = &mut *shown else { return false };
            let status = raft.state();
            if !status.is_stopped() {
                viewer.look(moment, status, || invariants::inside(raft));
            }
            !status.is_stopped()
        });
    }

    /// Whether sampling already emits the term and the role of the server.
    fn is_shown(&self) -> bool {
        let is_seen =
            |it: &Arc<Viewing>| it.shown.lock().as_ref().is_some_and(|it| it.1.sees_role());
        self.viewing.as_ref().is_some_and(is_seen)
    }

    /// Records that Raft reports to lead this term.
    pub fn leads(&self, term: u64) {
        self.server.leads(term);
    }

    /// Polls the term and the role of the server every few milliseconds, until it stops. This
    /// detects two leaders in one term, and lets reports name terms and leaders for any Raft. It
    /// includes [`show`](ServiceChecks::show). Call this on the server's node, after starting it.
    ///
    /// Does nothing if the Raft shows its state to the checker, or on threads.
    pub fn watch(&self, raft: &Raft) {
        if !labrt::is_simulated() || self.server.shows_state() {
            return;
        }
        if self.disk.as_ref().is_some_and(|disk| disk.raft_state_size() == 0) {
            self.server.starts_blank();
        }
        self.show(raft);
        let (checks, raft) = (self.clone(), raft.clone());
        labrt::spawn_named("observer-of-test", move || checks.look_at(&raft));
    }

    /// The term that [`watch`](ServiceChecks::watch) has seen last. `None` before the first term,
    /// and where `watch` does nothing.
    pub fn watched_term(&self) -> Option<u64> {
        Some(self.term.load(Ordering::Relaxed)).filter(|&term| term > 0)
    }

    fn look_at(&self, raft: &Raft) {
        let (activity, node) = (Activity::of_run(), labrt::Node::current());
        let mut last = None;
        let mut since = labrt::now();
        let mut slow = 0;
        let mut renews = false;
        let mut renewed: Option<labrt::Instant> = None;
        let mut log = SavedLog::default();
        loop {
            let looked = labrt::now();
            labrt::sleep(POLL_INTERVAL);
            let log_bytes = self.log_bytes();
            let asked = activity::now();
            let status = raft.state();
            let took = activity::now() - asked;
            if took >= SLOW && self.has_instant_disk() {
                slow += 1;
                if slow == SLOW_ANSWERS {
                    let holder = labrt::sim::slow_holder().unwrap_or_else(|| {
                        "a task sleeps, calls or sends while it holds the lock".to_owned()
                    });
                    let detail = format!(
                        "{}: `Raft::state` has waited for a lock {slow} times, now for {} ms, \
                         because {holder}",
                        node.name(),
                        took.as_millis()
                    );
                    labrt::sim::broken("no wait with a lock", &detail);
                }
            }
            let (term, role) = (status.term.get(), status.role);
            if self.over.load(Ordering::Relaxed) {
                return;
            }
            if role == Role::Stopped {
                return activity.ends(node.name());
            }
            self.term.store(term, Ordering::Relaxed);
            if last.is_none() {
                self.server.starts_in(term);
            }
            if let Some(bytes) = log_bytes
                && let Some(most) = log.loses(term, bytes)
            {
                let detail = format!(
                    "{}: in T{term} the saved state shrinks from {most} to {bytes} bytes, and there \
                     is no snapshot: a log loses only entries that conflict with the leader's \
                     (AppendEntries, 3) or that a saved snapshot includes (§7)",
                    node.name()
                );
                labrt::sim::broken("log matching", &detail);
            }
            if last.is_none_or(|(before, _)| before != term) {
                since = labrt::now();
            } else if since.elapsed() >= SAVED_AFTER && self.has_instant_disk() {
                self.server.promises(term, None);
            }
            let before = last.replace((term, role));
            if before == Some((term, role)) {
                continue;
            }
            // Whoever learns of a later term and starts an election skips that term. With pre-vote,
            // it may call itself a candidate before, but is not elected in that term. A leader that
            // has lost its majority may get it back, with pre-votes, between two looks: but only
            // once.
            renews = match before {
                Some((led, Role::Leader)) => {
                    led + 1 == term
                        && role != Role::Follower
                        && looked.elapsed() <= 3 * POLL_INTERVAL
                }
                Some((asked, Role::Candidate)) => renews && asked == term,
                _ => false,
            };
            let is_elected = renews && role == Role::Leader;
            let earlier = if is_elected { renewed.replace(labrt::now()) } else { renewed };
            if role == Role::Follower {
                renewed = None;
            }
            if is_elected && earlier.is_some_and(|at| at.elapsed() < RENEWS_WITHIN) {
                let detail = format!(
                    "{} is elected in T{term} by an election that it began while it led T{}: only \
                     followers and candidates have an election timer (§5.2)",
                    node.name(),
                    term - 1
                );
                labrt::sim::broken("a leader starts no election", &detail);
            }
            activity.is_in(node.name(), term, role);
            if !self.is_shown() {
                let what = What::Reported { term, role: inside::role(role) };
                events::emit(|| events::Raft { server: self.me as u32, what });
            }
            self.server.reports(term, role == Role::Leader);
        }
    }

    /// Bytes of the saved state if it has the whole log, and changes as soon as the server saves.
    fn log_bytes(&self) -> Option<usize> {
        let disk = self.disk.as_ref().filter(|disk| disk.is_instant())?;
        (disk.snapshot_size() == 0).then(|| disk.raft_state_size())
    }

    fn has_instant_disk(&self) -> bool {
        self.disk.as_ref().is_some_and(Persister::is_instant)
    }

    /// Stops watching this incarnation.
    pub(crate) fn end(&self) {
        self.over.store(true, Ordering::Relaxed);
        let shown = self.viewing.as_ref().and_then(|viewing| viewing.shown.lock().take());
        drop(shown);
    }
}

#[cfg(test)]
mod tests {
    use super::SavedLog;

    #[test]
    fn a_log_that_has_grown_loses_nothing_in_the_same_term() {
        let mut log = SavedLog::default();
        let mut looks = |term, sizes: &[usize]| -> Vec<bool> {
            sizes.iter().map(|&bytes| log.loses(term, bytes).is_some()).collect()
        };
        let conflicts_then_grows = [500, 400, 300, 308, 200, 350, 350, 700];
        assert!(!looks(1, &conflicts_then_grows).contains(&true));
        assert_eq!(looks(1, &[695, 600]), [false, true]);
        assert_eq!(looks(2, &[700, 600, 500, 600, 500]), [false, false, false, false, true]);
    }
}
