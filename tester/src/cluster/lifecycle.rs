//! Begins and ends the parts of a test, and cleans up its cluster.
//!
//! ```text
//!   Cluster::new ──▶ begin ──▶ the test's work ──▶ end ──▶ cleanup
//!                      ▲───────── next part ────────┘
//! ```
//!
//! Each *part* prints a title, and a line of statistics if it passes. A test need not call
//! `cleanup`, because the runner does so when the test's body returns. The [`Run`] is the runner's
//! record of this execution of the test, and collects its output and its verdict.

use std::mem::DropGuard;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use labrt::events::{self, Cluster as ClusterEvent};
use runner::{Run, Stopwatch, cancel_clean_up, on_clean_up};

use super::group::Group;
use super::{Cluster, Inner, PartStart, Traffic};
use crate::extensions::history::Histories;
use crate::{fatal, report};

/// The hint for a run that fails after it has had two clusters at the same time.
const TWO_CLUSTERS: &str = "this test runs two clusters, whose servers have the same names, so \
    the steps and the logs of this report may mix them up. Start all groups in one cluster, with \
    `Harness::add_plain` or `Cluster::make_group_start`, or call `cleanup` on the first";

/// # The parts of a test, and its end
impl Cluster {
    /// Prints the title of a part of the test and resets the statistics.
    pub fn begin(&self, description: &str) {
        self.begin_part(description, self.is_reliable());
    }

    /// Like [`begin`](Cluster::begin), for a part in which a [nemesis](crate::nemesis) will inject
    /// faults: the title calls the network unreliable, although it still works at this moment.
    pub fn begin_under_faults(&self, description: &str) {
        self.begin_part(description, false);
    }

    fn begin_part(&self, description: &str, reliable: bool) {
        self.inner.run.line(&report::title_line(self.inner.options.lines, description, reliable));
        self.inner.annotations.info(description, "");
        events::emit(|| ClusterEvent::Began { title: description.to_owned() });

        let total_rpcs = self.rpc_total();
        self.inner.ops.store(0, Ordering::SeqCst);
        let mut state = self.inner.state.lock();
        state.part_start =
            PartStart { time: labrt::now(), wall: Stopwatch::start(), rpcs: total_rpcs };
    }

    /// Counts one operation that a client has finished.
    pub fn op(&self) {
        self.inner.ops.fetch_add(1, Ordering::SeqCst);
        self.inner.run.add_op();
    }

    /// The number of operations completed since [`begin`](Cluster::begin).
    pub fn ops(&self) -> u64 {
        self.inner.ops.load(Ordering::SeqCst)
    }

    /// Prints the `Passed` line, with the statistics since [`begin`](Cluster::begin). Prints
    /// nothing if the test has failed or has [skipped](crate::verdicts::skip_check) a check.
    ///
    /// It first checks each [`History`](crate::History) that has unchecked answers.
    #[track_caller]
    pub fn end(&self) {
        self.check_timeout();
        let histories = self.histories();
        histories.check_new_answers(self);
        let total_rpcs = self.rpc_total();
        self.inner.report_traffic();

        let run = &self.inner.run;
        let has_failed = run.has_failed() || run.has_violation();
        let has_passed = !has_failed && !run.has_skipped() && !histories.lack_answers();
        if has_passed {
            self.print_passed(total_rpcs);
        }
    }

    fn print_passed(&self, total_rpcs: u64) {
        let start = self.inner.state.lock().part_start;
        let line = report::passed_line(
            self.inner.options.lines,
            &report::Statistics {
                time: start.time.elapsed(),
                peers: self.n(),
                rpcs: total_rpcs.saturating_sub(start.rpcs),
                ops: self.ops(),
                wall: labrt::is_simulated().then(|| start.wall.elapsed()),
            },
        );
        self.inner.run.line(&line);
    }

    /// The histories of the cluster's run.
    pub(crate) fn histories(&self) -> Arc<Histories> {
        self.inner.run.local()
    }

    /// Fails the test if the cluster has exceeded its time limit.
    #[track_caller]
    pub fn check_timeout(&self) {
        let limit = self.inner.options.time_limit;
        if !self.inner.run.has_failed() && self.inner.start.elapsed() > limit {
            fatal!("test took longer than {} seconds", limit.as_secs_f64());
        }
    }

    /// Removes all clients, kills all services, shuts down the network, and checks the time limit.
    /// In a simulation, the test fails if tasks of killed servers are still running some time
    /// later. Further calls have no effect.
    #[track_caller]
    pub fn cleanup(&self) {
        if self.inner.is_cleaned_up.swap(true, Ordering::SeqCst) {
            return;
        }
        self.inner.run.local::<RunningClusters>().count.fetch_sub(1, Ordering::SeqCst);
        let clean_up = self.inner.state.lock().clean_up.take();
        if let Some(clean_up) = clean_up {
            cancel_clean_up(clean_up);
        }

        let groups = self.stop_clients_and_servers();
        self.inner.report_traffic();
        self.inner.network.cleanup();

        let failed = self.inner.run.has_failed();
        self.inner.annotations.finalize(if failed { "test failed" } else { "test passed" });
        if !failed {
            self.check_timeout();
            self.check_leaks(&groups);
        }
    }

    /// Deletes all clients and kills all servers. Returns the groups of those servers.
    fn stop_clients_and_servers(&self) -> Vec<Group> {
        let (clients, groups) = {
            let mut state = self.inner.state.lock();
            let groups: Vec<Group> = state.groups.values().cloned().collect();
            (std::mem::take(&mut state.clients), groups)
        };
        for client in clients.values() {
            client.delete();
        }
        for group in &groups {
            group.kill_all();
        }
        groups
    }

    /// Asks the runner to call [`cleanup`](Cluster::cleanup) when the body of the test returns.
    pub(super) fn clean_up_after_test(&self) {
        // A failure can end a simulated run before that, and the guard then reports the traffic. A
        // `Drop` for `Inner` would not do, because it never runs if a server holds a handle to the
        // cluster too.
        let cluster = DropGuard::new(self.clone(), |cluster| {
            if !cluster.inner.is_cleaned_up.load(Ordering::SeqCst) {
                cluster.inner.report_traffic();
            }
        });
        let clean_up = on_clean_up(move || cluster.cleanup());
        self.inner.state.lock().clean_up = Some(clean_up);
    }
}

/// The number of a run's clusters that have not been cleaned up.
#[derive(Default)]
struct RunningClusters {
    count: AtomicU64,
}

/// Counts a cluster that starts, and adds a hint to the report if another is still running.
pub(super) fn count_new_cluster(run: &Run) {
    let others = run.local::<RunningClusters>().count.fetch_add(1, Ordering::SeqCst);
    if others > 0 {
        run.hint(TWO_CLUSTERS.to_owned());
    }
}

impl Inner {
    /// Adds the traffic since the last call to the totals of the run.
    fn report_traffic(&self) {
        let total = Traffic { rpcs: self.network.total_count(), bytes: self.network.total_bytes() };
        let reported = std::mem::replace(&mut self.state.lock().reported, total);
        self.run.add_traffic(
            total.rpcs.saturating_sub(reported.rpcs),
            total.bytes.saturating_sub(reported.bytes),
        );
    }
}
