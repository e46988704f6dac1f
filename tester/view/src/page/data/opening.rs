//! The lanes and the span of time with which the page of a failed run opens.
//!
//! The page has a horizontal *lane* for each node. A sharded run has far more than fit on a screen,
//! so the page collapses, or *folds*, those that have nothing to do with the failure. The best
//! guide is the *story*, the numbered steps of the failure report:
//!
//! ```text
//! a story from 4 s to 7 s about clerk 2 and G1.S0
//!   ──▶  from 4 s on: clerk 2, all servers of G1, and a controller that was active meanwhile
//! ```

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use crate::Run;
use crate::explain::Story;
use crate::time::{Nanos, SECOND};
use crate::timeline::{Call, Lane, Operation, ServerState, Timeline};

/// If the time of the cause is unknown, a client counts as involved if it has called one of the
/// groups involved within this time before the failure.
const RECENT: Nanos = 2 * SECOND;

/// The part of a run that explains its failure.
#[derive(Default)]
pub(super) struct Opening {
    /// The lanes that are not folded. If there is none, no lane is folded.
    pub(super) lanes: BTreeSet<Lane>,
    /// The beginning of the span, if the cause of the failure has a time.
    pub(super) since: Option<Nanos>,
}

impl Opening {
    /// Opens on the story of the run, or else on its failure, or else on everything.
    pub(super) fn choose(timeline: &Timeline, run: &Run) -> Opening {
        match (&run.story, run.time_of_interest()) {
            (Some(story), _) => Opening::on_story(timeline, story),
            (None, Some(focus)) => Opening::on_failure(timeline, run, focus),
            (None, None) => Opening::default(),
        }
    }

    /// Opens on the nodes of the steps, the other servers of their group, and the active
    /// controllers.
    fn on_story(timeline: &Timeline, story: &Story) -> Opening {
        let start = story.steps.first().map_or(0, |step| step.t);
        let end = story.steps.last().map_or(0, |step| step.t);
        let mut lanes = lanes_of(timeline, story.steps.iter().flat_map(|step| &step.nodes));

        // Of several groups, only the leaders are added, so that the lanes fit on a screen.
        let mut groups = timeline.groups_of(lanes.iter().copied());
        if groups.is_empty() {
            groups.extend(timeline.raft_groups());
        }
        for server in groups.iter().flat_map(|&group| timeline.servers_of(group)) {
            let leads_at =
                |time| timeline.state_at(server, time).is_some_and(ServerState::is_leader);
            if groups.len() == 1 || leads_at(start) || leads_at(end) {
                lanes.insert(server);
            }
        }

        let controllers = calls_during(timeline, start..=end)
            .filter(|call| timeline.method(call).is_update && timeline.has_label(call.from))
            .filter_map(|call| call.from);
        lanes.extend(controllers);
        Opening { lanes, since: Some(start) }
    }

    /// Opens on the nodes of a failure at `focus`, their whole groups, and the clients of these.
    fn on_failure(timeline: &Timeline, run: &Run, focus: Nanos) -> Opening {
        let Opening { mut lanes, since } = Opening::on_likely_cause(timeline, run);
        let since = run.since.or(since);

        // Folding helps only if it sets some groups apart from the others.
        let groups = timeline.groups_of(lanes.iter().copied());
        if groups.is_empty() || groups == timeline.groups_of(timeline.lanes.ids()) {
            return Opening { lanes: BTreeSet::new(), since };
        }

        let servers: BTreeSet<Lane> =
            groups.iter().flat_map(|&group| timeline.servers_of(group)).collect();
        let callers = calls_during(timeline, since.unwrap_or(focus.saturating_sub(RECENT))..=focus)
            .filter(|call| call.to.is_some_and(|receiver| servers.contains(&receiver)))
            .filter_map(|call| call.from);
        lanes.extend(callers);
        lanes.extend(servers);
        Opening { lanes, since }
    }

    /// Opens on the nodes that the failed check has named, or else on the operations that
    /// contradict each other, or else on a guess.
    fn on_likely_cause(timeline: &Timeline, run: &Run) -> Opening {
        let named = lanes_of(timeline, &run.nodes);
        if !named.is_empty() {
            return Opening { lanes: named, since: None };
        }

        let operations = &timeline.operations;
        let contradictory = operations.iter().filter(|operation| operation.is_contradictory);
        if let Some(since) = contradictory.clone().map(|operation| operation.called).min() {
            return Opening { lanes: participants(timeline, contradictory), since: Some(since) };
        }

        Opening { lanes: guess_involved_lanes(timeline, run), since: None }
    }
}

/// The node that has failed, or else the nodes of the waiting operations, or else those of the
/// operation that has returned last.
fn guess_involved_lanes(timeline: &Timeline, run: &Run) -> BTreeSet<Lane> {
    let failed = lanes_of(timeline, run.failure.as_ref().map(|failure| &failure.node));
    if !failed.is_empty() {
        return failed;
    }

    let operations = &timeline.operations;
    let waiting = participants(timeline, operations.iter().filter(|op| op.returned.is_none()));
    if !waiting.is_empty() {
        return waiting;
    }

    participants(timeline, operations.iter().max_by_key(|op| op.returned))
}

/// The lanes of those `nodes` that have one.
fn lanes_of<'a>(
    timeline: &Timeline,
    nodes: impl IntoIterator<Item = &'a String>,
) -> BTreeSet<Lane> {
    nodes.into_iter().filter_map(|node| timeline.lanes.find(node)).collect()
}

/// The clerks of these operations, and the servers that they have called meanwhile.
fn participants<'a>(
    timeline: &Timeline,
    operations: impl IntoIterator<Item = &'a Operation>,
) -> BTreeSet<Lane> {
    let mut lanes = BTreeSet::new();
    for operation in operations {
        let span = operation.called..=operation.returned.unwrap_or(Nanos::MAX);
        let calls = calls_during(timeline, span).filter(|call| call.from == Some(operation.lane));
        lanes.extend(calls.filter_map(|call| call.to));
        lanes.insert(operation.lane);
    }
    lanes
}

/// The calls that were sent in this span, as far as the trace has them.
fn calls_during(timeline: &Timeline, span: RangeInclusive<Nanos>) -> impl Iterator<Item = &Call> {
    timeline.calls.iter().filter(move |call| span.contains(&call.sent))
}
