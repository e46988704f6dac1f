//! The report about a state machine that skips requests or repeats one.
//!
//! All machines must execute the requests in the same order, in which each request has a *place*,
//! counted from 0. A machine whose state includes three requests must continue at place 3. At place
//! 5 it would skip two requests, and at place 2 it would repeat one. The text of a report counts
//! from 1, so it calls place 3 "request 4": see [`ordinal`]. The *number* of a request, as in
//! "increment #7", is unrelated to its place. It is the request's index among all submissions.
//!
//! The likely cause depends on what has happened to the machine just before. Each `blame_` method
//! describes one cause as a [`Finding`]: the broken rule, a hint, and the steps that led there.

use std::time::Duration;

use tester::safety::Finding;
use tester::timeline::run_time;

use super::{Execution, Machine, MachineEvent, ORDER_RULE, SNAPSHOT_RULE, Table, node_of_server};

/// An execution that is out of turn.
pub(super) struct OutOfOrder<'a> {
    pub table: &'a Table,
    /// The machine as it was before this execution.
    pub machine: &'a Machine,
    /// The place of the request that it executes, which should have been `machine.request_count`.
    pub place: usize,
}

/// The likely cause of an execution that is out of turn.
enum Cause {
    /// The snapshot that was just restored, from the server `maker`, does not match its index.
    RestoredSnapshot { maker: usize, made_at: Duration, restored_at: Duration },
    /// The snapshot on the disk was not restored.
    StartWithoutRestore,
    /// A snapshot from the leader was not restored.
    IgnoredSnapshot,
    /// A request was proposed or executed wrongly.
    Execution,
}

impl OutOfOrder<'_> {
    /// Describes the likely cause, and ends the report with the faulty execution.
    pub fn finding(&self) -> Finding {
        let Machine { server, request_count, node, .. } = self.machine;
        let finding = match self.likely_cause() {
            Cause::RestoredSnapshot { maker, made_at, restored_at } => {
                self.with_first_execution(self.blame_restored_snapshot(maker, made_at, restored_at))
            }
            // All requests of the snapshot are missing, so there is no point in showing the first.
            Cause::StartWithoutRestore => self.blame_start_without_restore(),
            Cause::IgnoredSnapshot => self.with_first_execution(self.blame_ignored_snapshot()),
            Cause::Execution => self.with_first_execution(self.blame_execution()),
        };

        let effect = self.effect();
        let last_step = format!("S{server}, whose state has {request_count} requests, {effect}");
        finding.step(run_time(), [node.name()], last_step).nodes([node.name()])
    }

    fn likely_cause(&self) -> Cause {
        let skips_several = self.place > self.machine.request_count + 1;
        match self.machine.last_event {
            MachineEvent::Restore { maker, made_at, at } => {
                Cause::RestoredSnapshot { maker, made_at, restored_at: at }
            }
            MachineEvent::Start { has_snapshot: true } if self.skips() => {
                Cause::StartWithoutRestore
            }
            // A gap of several requests suggests that a snapshot should have filled it.
            _ if skips_several && self.machine.node.has_received_snapshot() => {
                Cause::IgnoredSnapshot
            }
            _ => Cause::Execution,
        }
    }

    /// Whether the machine skips requests. Otherwise it repeats one.
    fn skips(&self) -> bool {
        self.place > self.machine.request_count
    }

    /// Says what the machine does wrong, as the end of a sentence.
    fn effect(&self) -> String {
        let executed = ordinal(self.place);
        let expected = ordinal(self.machine.request_count);
        match self.place.checked_sub(self.machine.request_count) {
            None => format!("executes request {executed} again"),
            Some(1) => format!("executes request {executed} next: request {expected} is missing"),
            Some(gap) => format!("executes request {executed} next: {gap} requests are missing"),
        }
    }

    /// The place of the first request that is missing, or of the one that is repeated.
    fn affected_place(&self) -> usize {
        self.place.min(self.machine.request_count)
    }

    fn affected_request(&self) -> &Execution {
        &self.table.order[self.affected_place()]
    }

    /// Adds the step in which the affected request was executed first.
    fn with_first_execution(&self, finding: Finding) -> Finding {
        let Execution { number, at, by, .. } = self.affected_request();
        let server = by.server;
        let request = ordinal(self.affected_place());
        let text =
            format!("S{server} is the first to execute increment #{number}, as request {request}");
        finding.step(*at, [by.node.name()], text)
    }

    /// The mistake directly follows the restoration of a snapshot from the server `maker`.
    fn blame_restored_snapshot(
        &self,
        maker: usize,
        made_at: Duration,
        restored_at: Duration,
    ) -> Finding {
        let Machine { server, request_count, node, .. } = self.machine;
        let effect = self.effect();
        let observed = format!(
            "S{server} has restored the snapshot that S{maker} took after request {request_count}, \
             and {effect}"
        );
        let hint = if self.skips() {
            "was its index too high, is a command after a snapshot skipped, or was an \
             older snapshot restored than the one that Raft has delivered?"
        } else {
            "was its index too low? It must be that of the last command in the state. Or \
             was a newer snapshot restored than the one that Raft has delivered?"
        };

        let taken = format!("S{maker} takes a snapshot of its state after request {request_count}");
        Finding::new(SNAPSHOT_RULE, observed)
            .caused_at(made_at)
            .hint(hint)
            .step(made_at, [node_of_server(maker)], taken)
            .step(restored_at, [node.name()], format!("S{server} restores this snapshot"))
            .nodes([node_of_server(maker)])
    }

    /// The server has not restored the snapshot on its disk.
    fn blame_start_without_restore(&self) -> Finding {
        let Machine { server, node, started_at, .. } = self.machine;
        let effect = self.effect();
        let observed = format!(
            "S{server} has started with a snapshot on its disk, has not called `restore`, \
             and {effect}"
        );
        let hint = "does rsm restore the saved snapshot before it executes any command? \
                    Raft need not deliver it";
        let text = format!(
            "S{server} starts with a snapshot on its disk, but has not called `restore` since"
        );
        let finding = Finding::new(SNAPSHOT_RULE, observed).caused_at(*started_at).hint(hint);
        finding.step(*started_at, [node.name()], text)
    }

    /// The server has not restored a snapshot from the leader.
    fn blame_ignored_snapshot(&self) -> Finding {
        let Machine { server, request_count, .. } = self.machine;
        let effect = self.effect();
        let observed = format!(
            "S{server} has received a snapshot, has not called `restore` since request \
             {request_count}, and {effect}"
        );
        Finding::new(SNAPSHOT_RULE, observed).hint("is each `ApplyMsg::Snapshot` restored?")
    }

    /// Nothing points to a snapshot, so the mistake is in proposing or executing requests.
    fn blame_execution(&self) -> Finding {
        let Machine { server, request_count, .. } = self.machine;
        let effect = self.effect();
        let observed = format!("S{server} has executed {request_count} requests, and {effect}");
        let mut finding = Finding::new(ORDER_RULE, observed);

        if !self.skips() && !self.machine.is_snapshot_involved() {
            finding = finding.hint(
                "has `submit` proposed the request twice, or is one log entry executed twice?",
            );
        }
        if self.skips()
            && let Some(number) = self.lost_request()
        {
            finding = self.table.with_submission(finding, number);
        }
        self.table.with_submission(finding, self.affected_request().number)
    }

    /// The number of a request that was submitted to this server and never executed. Its entry may
    /// have had the same index as the request that the server has skipped.
    fn lost_request(&self) -> Option<usize> {
        let order = &self.table.order;
        let last_included = order[..self.machine.request_count.min(order.len())].last();
        let since = last_included.map_or(self.machine.started_at, |execution| execution.at);
        let period = since..=self.affected_request().at;
        self.table.requests.iter().position(|request| {
            period.contains(&request.at)
                && request.server == self.machine.server
                && request.place.is_none()
        })
    }
}

/// Converts a place, which counts from 0, for the text of a report, which counts from 1.
fn ordinal(place: usize) -> usize {
    place + 1
}
