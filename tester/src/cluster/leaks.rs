//! Finds tasks that outlive their server, at the end of a simulated test.
//!
//! The tasks of a server belong to its [`Node`], which counts those that have not yet ended. A leak
//! fails the test, unless that came with a handout and does not call [`forbid_leaks`].

use std::time::Duration;

use labrt::Node;

use super::Cluster;
use super::annotations::Kind;
use super::group::Group;
use crate::fatal;
use crate::safety::{Finding, Findings};

/// Virtual time after which a task of a killed server counts as a leak. It is longer than any call
/// in the course's tests.
const LEAK_TIMEOUT: Duration = Duration::from_secs(10);

const LEAK_RULE: &str = "the tasks of a killed server end";

/// The task with which the tests of lab 3 read the apply channel. It ends when Raft closes the
/// channel, so if it leaks, the mistake is still Raft's.
const APPLIER_TASK: &str = "applier-of-test";

/// Declares that the current test is about leaked tasks, so that a leak fails it in a handout too.
#[doc(hidden)] // the tests of users always fail for a leak
pub fn forbid_leaks() {
    Findings::of_run().enforce(LEAK_RULE);
}

impl Cluster {
    /// Checks that the tasks of killed servers have exited. A task that keeps running holds on to
    /// its memory forever and, on threads, to its OS thread.
    pub(super) fn check_leaks(&self, groups: &[Group]) {
        // A test may start several clusters, and has no time to wait for a leak in each.
        if !labrt::is_simulated() || self.inner.run.has_warning(LEAK_RULE) {
            return;
        }

        let killed_at = crate::timeline::run_time();
        let deadline = labrt::now() + LEAK_TIMEOUT;
        // Most tasks end at once, so the pauses start short, and double up to a second.
        let mut pause = Duration::from_millis(1);
        loop {
            let survivors: Vec<Node> = groups.iter().flat_map(Group::nodes_with_tasks).collect();
            if survivors.is_empty() {
                return;
            }
            if labrt::now() >= deadline {
                return self.report_leak(&survivors, killed_at);
            }
            labrt::sleep(pause);
            pause = (pause * 2).min(Duration::from_secs(1));
        }
    }

    /// Warns or fails the test because `survivors`, which is not empty, still have tasks. The
    /// failure has this source line, so that a summary counts all leaks as one cause.
    fn report_leak(&self, survivors: &[Node], killed_at: Duration) {
        let task = survivors[0].oldest_task().unwrap_or_default();
        let finding = describe_leak(survivors[0].name(), &task, killed_at);
        if self.inner.run.tolerates(LEAK_RULE) {
            return self.inner.run.warn(&finding);
        }

        let describe = |node: &Node| format!("{} ({})", node.name(), node.live_tasks());
        let list = survivors.iter().map(describe).collect::<Vec<String>>().join(", ");
        self.inner.annotations.point_of(Kind::Failure, "leak", &list, "");
        self.inner.run.record_finding(&finding);

        let waited = LEAK_TIMEOUT.as_secs();
        fatal!(
            "these servers still have running tasks {waited} s after they were killed: {list}; \
             the first is {task}"
        )
    }
}

/// The finding for the leaked `task` of the server `name`.
fn describe_leak(name: &str, task: &str, killed_at: Duration) -> Finding {
    let waited = LEAK_TIMEOUT.as_secs();
    let finding = if task.starts_with(APPLIER_TASK) {
        let observed = format!(
            "{waited} s after the kill, the task that reads the apply channel of {name} has \
             not seen the channel close"
        );
        Finding::new(LEAK_RULE, observed)
            .hint("is every sender of the apply channel dropped after `kill`?")
    } else {
        let observed = format!("{waited} s after the kill, {name} still has a task: {task}");
        Finding::new(LEAK_RULE, observed)
    };

    finding
        .not_safety()
        .nodes([name])
        .step(killed_at, [name], "the test is over, and kills all servers")
        .with_tasks()
}
