//! Notices a state machine that one request, query or snapshot holds for a long time.
//!
//! A leader with such a machine serves nobody, although Raft works and nothing lags. It keeps its
//! leadership, because a client would repeat an endless query at the next leader. And it stays
//! alive for `/livez`, so that no orchestrator kills a server during a long snapshot.
//!
//! A snapshot that is encoded from a copy does not hold the machine, but the log grows until it
//! ends. It is only logged, because the server still serves, and because all servers take their
//! snapshots at about the same time, so none would be ready.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use labrt::Instant;
use log::{info, warn};
use raft::Index;

use crate::server::running::Executing;

/// A machine counts as stuck once a single use of it has lasted this long.
const STUCK_AFTER: Duration = Duration::from_secs(10);

const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// No use of a machine has this number.
const NO_USE: u64 = u64::MAX;

/// Watches the machine of one server.
pub(super) struct StuckWatch {
    /// The number of the last use that has lasted too long.
    stuck_use: Arc<AtomicU64>,
}

/// One use of the machine, as it has been seen at every poll since `began`.
struct Use {
    number: u64,
    activity: &'static str,
    began: Instant,
    is_reported: bool,
}

/// A snapshot in the background, as it has been seen at every poll since `began`.
struct Encoding {
    index: Index,
    began: Instant,
    is_reported: bool,
}

impl StuckWatch {
    /// Starts a task that watches until the server stops. The server's other periodic work would
    /// not do, because it may wait for the machine itself.
    pub(super) fn start(server: Weak<dyn Executing>) -> StuckWatch {
        let stuck_use = Arc::new(AtomicU64::new(NO_USE));
        let shared = Arc::clone(&stuck_use);
        labrt::spawn_named("machine-watch", move || watch(&server, &shared));
        StuckWatch { stuck_use }
    }

    pub(super) fn is_stuck(&self, server: &dyn Executing) -> bool {
        let stuck_use = self.stuck_use.load(Ordering::Relaxed);
        stuck_use != NO_USE && server.machine_activity().is_some_and(|(now, _)| now == stuck_use)
    }
}

fn watch(server: &Weak<dyn Executing>, stuck_use: &AtomicU64) {
    let mut current: Option<Use> = None;
    let mut encoding = None;
    loop {
        labrt::sleep(POLL_INTERVAL);
        let Some(server) = server.upgrade().filter(|server| !server.is_stopped()) else { return };
        poll_background_snapshot(&*server, &mut encoding);

        let activity = server.machine_activity();
        let ended =
            current.take_if(|used| activity.is_none_or(|(number, _)| number != used.number));
        if let Some(ended) = ended.filter(|ended| ended.is_reported) {
            let seconds = ended.began.elapsed().as_secs();
            info!(target: "server", "the state machine is free again, after {seconds} s");
        }

        let Some((number, activity)) = activity else { continue };
        let began = labrt::now();
        let used = current.get_or_insert(Use { number, activity, began, is_reported: false });
        if !used.is_reported && used.began.elapsed() >= STUCK_AFTER {
            used.is_reported = true;
            stuck_use.store(number, Ordering::Relaxed);
            warn!(
                target: "server",
                "the state machine has been busy for {} s with {}, after entry {}. This server is \
                 not ready until that ends (see docs/servers/repair.md)",
                STUCK_AFTER.as_secs(),
                used.activity,
                server.executed_index()
            );
        }
    }
}

/// Logs a snapshot in the background that takes too long, and its end. `current` is the one that
/// the previous poll has seen.
fn poll_background_snapshot(server: &dyn Executing, current: &mut Option<Encoding>) {
    let index = server.background_snapshot();
    let ended = current.take_if(|encoding| index != Some(encoding.index));
    if let Some(ended) = ended.filter(|ended| ended.is_reported) {
        let seconds = ended.began.elapsed().as_secs();
        info!(target: "server", "the snapshot in the background has ended, after {seconds} s");
    }

    let Some(index) = index else { return };
    let began = labrt::now();
    let encoding = current.get_or_insert(Encoding { index, began, is_reported: false });
    if !encoding.is_reported && encoding.began.elapsed() >= STUCK_AFTER {
        encoding.is_reported = true;
        warn!(
            target: "server",
            "a snapshot in the background has been busy for {} s with the state at entry {index}. \
             This server still serves, but its log grows until that ends (see \
             docs/servers/repair.md)",
            STUCK_AFTER.as_secs()
        );
    }
}
