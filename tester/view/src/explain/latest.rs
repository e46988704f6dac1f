//! Chooses the *story*, the numbered steps of the report, for a failure without evidence, such as a
//! panic, a timeout or a plain assertion. Its *subjects* are the nodes that it names, if any.
//!
//! Nothing says where to look, so the story has the last events of the nodes that are probably
//! involved. It starts from the clients, follows their calls to the servers, and ends with the
//! servers' groups and the faults. For the message "no answer in 10 s":
//!
//! ```text
//! 1.0 s  clerk 0 calls get(k), and has no answer
//! 2.0 s  a fault begins: S0↔S1: cut
//! 2.4 s  S2 becomes leader of T2
//! 9.0 s  clerk 0 sends S1 (follower) Get {k}; the reply is WrongLeader
//! ```

use std::collections::BTreeSet;

use super::Draft;
use super::Weight::{Essential, Helpful};
use super::evidence::Subjects;
use super::messages::MAX_TRIGGER_DELAY;
use crate::time::{Nanos, RUN_START, SECOND};
use crate::timeline::{Lane, LogLine, Note, ServerState};

impl<'a> Draft<'a> {
    /// Proposes the last events before the failure.
    pub(super) fn explain_without_evidence(&mut self, subjects: &Subjects) {
        self.has_evidence = false;
        if self.compares_replicas_with_equal_logs(&subjects.mentioned) {
            self.add_origins_of_replicas(&subjects.mentioned);
        } else {
            self.add_latest_events(&subjects.lanes);
        }
    }

    /// Whether the check has compared several servers of a service, whose logs are not known to
    /// differ. Only the service can be at fault then.
    fn compares_replicas_with_equal_logs(&self, mentioned: &[Lane]) -> bool {
        let has_several = mentioned.iter().any(|&server| server != mentioned[0]);
        if !has_several || self.tests_raft_alone() || self.evidence.is_timeout() {
            return false;
        }
        let states = self.final_states_with_indexes(mentioned);
        states.iter().all(|state| state.has_same_progress(states[0]))
    }

    /// The states at the failure of those servers that show their indexes.
    fn final_states_with_indexes(&self, servers: &[Lane]) -> Vec<&'a ServerState> {
        let states = servers.iter().filter_map(|&lane| self.timeline.state_at(lane, self.end));
        states.filter(|state| state.has_indexes).collect()
    }

    /// Tells how each replica has got its state, and that their logs agree if all show them.
    fn add_origins_of_replicas(&mut self, replicas: &[Lane]) {
        let timeline = self.timeline;
        for &replica in replicas {
            self.add_recovery(Essential, replica, RUN_START);
        }

        let states = self.final_states_with_indexes(replicas);
        if states.len() == replicas.len() {
            let names: BTreeSet<String> =
                replicas.iter().map(|&lane| timeline.name(lane)).collect();
            let names = Vec::from_iter(names).join(" and ");
            let ServerState { last, commit, .. } = states[0];
            let text =
                format!("the logs of {names} end with {last}, and are committed up to {commit}");
            self.propose(Essential, timeline.step(self.end, replicas, text));
        }

        // A picture of equal logs would only distract from the service.
        self.log_group = None;
    }

    /// Adds the last events of the nodes that the check has named, and of those that clients have
    /// called last.
    fn add_latest_events(&mut self, subjects: &[Lane]) {
        let called = self.add_latest_requests(subjects);
        let involved = [subjects, &called].concat();

        self.add_last_event_of_failed_node();
        for &lane in &involved {
            self.add_recovery(Helpful, lane, RUN_START);
        }
        for &lane in subjects {
            self.add_last_overwrite(lane, RUN_START);
            self.add_last_truncation(lane);
        }

        for group in self.groups_to_examine(&involved) {
            self.add_state_of_group(group, subjects);
        }
        self.add_last_change_of_faults(&involved);
    }

    /// The groups of the `involved` servers, or else the run's Raft group if it has only one.
    fn groups_to_examine(&self, involved: &[Lane]) -> BTreeSet<u64> {
        let mut groups = self.timeline.groups_of(involved.iter().copied());
        if groups.is_empty()
            && let [only_group] = self.timeline.raft_groups()[..]
        {
            groups.insert(only_group);
        }
        groups
    }

    /// Adds what clerks and controllers have done last. Returns the nodes that they have called.
    fn add_latest_requests(&mut self, subjects: &[Lane]) -> Vec<Lane> {
        let mut called = match self.operation_at_failure() {
            Some(operation) => {
                self.add_operation_at_failure(operation);
                Vec::from_iter(self.timeline.calls_of(operation).last().and_then(|call| call.to))
            }
            None if self.evidence.is_timeout() => self.add_last_answered_requests(),
            None => self.add_requests_before_check(),
        };
        if subjects.is_empty()
            && let [sole_client] = self.ordinary_clients()[..]
        {
            self.add_last_request_of(sole_client, RUN_START);
        }

        let last_second = self.end.saturating_sub(SECOND);
        called.extend(self.add_controller_updates(Essential, last_second, subjects));
        if self.evidence.is_timeout() {
            called.extend(self.add_last_moves_of_servers(last_second));
        }
        called
    }

    /// Adds what has preceded a panic on a node. A line that it has just logged says more about
    /// that than its last message.
    fn add_last_event_of_failed_node(&mut self) {
        let failure = self.run.failure.as_ref();
        let Some(lane) = failure.and_then(|failure| self.timeline.lanes.find(&failure.node)) else {
            return;
        };

        if let Some(line) = self.log_lines_right_before(lane, self.end).next_back() {
            self.add_log_line(lane, line);
        } else if let Some(message) = self.timeline.last_received(lane, self.end) {
            self.add_arrival(Essential, message);
        }
    }

    /// The lines that a node has logged at `time`, or just before.
    pub(super) fn log_lines_right_before(
        &self,
        lane: Lane,
        time: Nanos,
    ) -> impl DoubleEndedIterator<Item = &'a LogLine> + use<'a> {
        let span = time.saturating_sub(MAX_TRIGGER_DELAY)..=time;
        let lines = self.timeline.log_lines.iter();
        lines.filter(move |line| line.lane == Some(lane) && span.contains(&line.time))
    }

    /// Quotes a line that the node of `lane` has logged.
    pub(super) fn add_log_line(&mut self, lane: Lane, line: &LogLine) {
        let action = format!("logs: {}", &self.timeline.texts[line.text]);
        self.add_action(Essential, line.time, lane, &action);
    }

    /// Adds the last time that the test began or ended a fault. Faults of clients count only if
    /// those are `involved`.
    fn add_last_change_of_faults(&mut self, involved: &[Lane]) {
        // In a shortened trace, a fault that the test merely repeats would seem to begin.
        if !self.timeline.is_complete() {
            return;
        }
        let mut faults = self.timeline.all_faults(self.run, |lane| involved.contains(&lane));
        // A fault that ends as it begins has no effect.
        faults.retain(|fault| fault.end != Some(fault.start));

        // A fault that holds from the start is the set-up of the test, rather than a change.
        let changes = faults.iter().flat_map(|fault| [Some(fault.start), fault.end]).flatten();
        let last_change = changes.filter(|&time| RUN_START < time && time <= self.end).max();
        if let Some(time) = last_change {
            let text = describe_change_of_faults(&faults, time);
            self.propose(Helpful, self.timeline.step(time, &[], text));
        }
    }
}

/// Describes what happens at `time`, when at least one of the `faults` must begin or end. A fault
/// replaces another if both have the same source, which their `row` on the page stands for.
fn describe_change_of_faults(faults: &[Note], time: Nanos) -> String {
    let ended: Vec<&Note> = faults.iter().filter(|fault| fault.end == Some(time)).collect();
    match faults.iter().rfind(|fault| fault.start == time) {
        Some(begun) if ended.iter().any(|old| old.row == begun.row) => {
            format!("the test changes the fault to: {}", begun.text)
        }
        Some(begun) => format!("a fault begins: {}", begun.text),
        None => {
            let last = ended.last().expect("a fault begins or ends at this time");
            format!("a fault ends: {}", last.text)
        }
    }
}
