//! Injects faults into the servers and the network while a test moves shards.
//!
//! The faults come either from a simple loop, [`fail_servers`], or from the test framework's
//! *nemesis*. The nemesis follows a schedule, and also checks that a group with a healthy majority
//! keeps answering, for which [`probe_group`] supplies the requests.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use kvapi::GetArgs;
use labrt::oneshot;
use shardkv::group::GroupClerk;
use tester::nemesis::{self, Lasting, Limits, Nemesis, Schedule};

use super::{GIDS, random_gid, sleep_up_to};
use crate::harness::{Fixture, SERVERS};

/// The faults of a run, apart from those of its controllers.
pub enum Faults {
    /// Random servers of any group crash or are cut off.
    OneServerAtATime,
    /// The nemesis injects server faults into one group, and network faults into all.
    RandomSchedule,
    /// The nemesis keeps one group degraded in this way.
    Lasting(Lasting),
}

/// The faults while they are being injected.
pub struct Injector {
    /// `None` for [`Faults::OneServerAtATime`].
    nemesis: Option<Nemesis>,
    /// The task that runs [`probe_group`] if there is a nemesis, and [`fail_servers`] otherwise.
    task: oneshot::Receiver<()>,
    should_stop: Arc<AtomicBool>,
}

impl Injector {
    /// Begins to inject the faults in the background.
    pub fn start(fixture: &Fixture, faults: Faults) -> Injector {
        match faults {
            Faults::OneServerAtATime => Injector::spawn(fixture, None, fail_servers),
            Faults::RandomSchedule => {
                let mut limits = Limits::harsh();
                limits.servers = vec![SERVERS];
                limits.duration_ms = 6000..=9500; // most of `RUN_TIME`
                Injector::start_nemesis(fixture, &nemesis::schedule(&limits))
            }
            Faults::Lasting(kind) => {
                Injector::start_nemesis(fixture, &nemesis::lasting(kind, &[SERVERS]))
            }
        }
    }

    /// Runs the schedule on a random group, and probes that group meanwhile.
    fn start_nemesis(fixture: &Fixture, schedule: &Schedule) -> Injector {
        let gid = random_gid(&GIDS);
        let group = fixture.group(gid);
        let find_leader = move || group.leader();
        let nemesis = Nemesis::start_on(fixture.cluster(), gid, schedule, find_leader);
        Injector::spawn(fixture, Some(nemesis), move |fixture, should_stop| {
            probe_group(fixture, gid, should_stop);
        })
    }

    /// Runs `body` in the background. It must return soon after its flag is set.
    fn spawn(
        fixture: &Fixture,
        nemesis: Option<Nemesis>,
        body: impl FnOnce(&Fixture, &AtomicBool) + Send + 'static,
    ) -> Injector {
        let should_stop = Arc::new(AtomicBool::new(false));
        let task = fixture.spawn({
            let should_stop = Arc::clone(&should_stop);
            move |fixture| body(fixture, &should_stop)
        });
        Injector { nemesis, task, should_stop }
    }

    /// Waits until all faults have ended, and all servers are back.
    pub fn finish(self) {
        if let Some(nemesis) = self.nemesis {
            nemesis.finish();
        }
        self.should_stop.store(true, Ordering::SeqCst);
        self.task.recv().expect("the faults end");
    }
}

/// Makes one server after the other crash or lose its links for a short time.
fn fail_servers(fixture: &Fixture, should_stop: &AtomicBool) {
    const MAX_DOWNTIME_MS: u64 = 300;
    const MAX_PARTITION_MS: u64 = 600;
    const MAX_GAP_MS: u64 = 200;

    while !should_stop.load(Ordering::SeqCst) {
        let group = fixture.group(random_gid(&GIDS));
        let server = labrt::random_range(0..SERVERS);
        if labrt::random_bool(0.5) {
            // On threads, a server cannot be stopped at an arbitrary point.
            if group.crash_server(server).is_err() {
                group.shutdown_server(server);
            }
            sleep_up_to(MAX_DOWNTIME_MS);
            group.start_server(server);
        } else {
            group.disconnect_all(server);
            sleep_up_to(MAX_PARTITION_MS);
        }

        group.connect_one(server);
        sleep_up_to(MAX_GAP_MS);
    }
}

/// Sends requests to one group, one after the other. The nemesis judges the group's availability by
/// these requests, because clients of the whole service may also have to wait for other reasons,
/// such as a controller that is cut off.
fn probe_group(fixture: &Fixture, gid: u64, should_stop: &AtomicBool) {
    const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(1);
    const MAX_GAP_MS: u64 = 200;

    let client = fixture.cluster().make_client();
    let group = fixture.group(gid);
    let clerk = GroupClerk::new(client.ends_to(&group.server_names()));
    let args = GetArgs { key: "probe".to_owned() };
    while !should_stop.load(Ordering::SeqCst) {
        // The nemesis sees an unanswered request for as long as this guard lives.
        let waiting = group.waiting(|| "the probe".to_owned());
        while !should_stop.load(Ordering::SeqCst) {
            if clerk.get(ATTEMPT_TIMEOUT, &args).is_ok() {
                break;
            }
        }
        drop(waiting);
        sleep_up_to(MAX_GAP_MS);
    }
}
