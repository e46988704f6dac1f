//! Saves a run of the model checker as if a simulated cluster had produced it, so that `lab log`
//! and the page of a run can show it. A server whose state is unknown is drawn without one.

use std::path::{Path, PathBuf};
use std::{fmt, fs};

use anyhow::{Context as _, Result};
use events::raft::{Change, Entry, Position, Role, State, What};
use events::{Cluster, Event, Level, Log, Member, Raft, Record};
use raft_core::consensus::{Node, RoleKind};
use raft_core::types::LogPosition;
use raft_explore::{States, Trace};
use view::trace::TRACE_FILE;

use crate::searches::Search;

/// The model has no clock, so its steps are drawn one millisecond apart.
const NANOS_PER_STEP: u64 = 1_000_000;

/// Writes a run as events and as a page. Returns where the page is.
pub fn write<M: fmt::Display>(
    folder: &Path,
    problem: &str,
    trace: &Trace<M>,
    states: &States,
    search: &Search,
) -> Result<PathBuf> {
    let failed = || format!("cannot write to {}", folder.display());
    fs::create_dir_all(folder).with_context(failed)?;
    let mut lines = String::new();
    for record in records(trace, states, search.plan.servers) {
        lines += &serde_json::to_string(&record)?;
        lines.push('\n');
    }
    fs::write(folder.join(TRACE_FILE), lines).with_context(failed)?;

    let mut run = view::Run::default();
    run.title = "lab explore".to_owned();
    run.verdict = "fail".to_owned();
    run.report = format!("{problem}\n\n{trace}");
    run.write(folder).with_context(failed)?;
    view::draw(folder).with_context(failed)
}

/// Converts the run to the events of a cluster.
fn records<M: fmt::Display>(trace: &Trace<M>, states: &States, servers: u32) -> Vec<Record> {
    let node = |server: u32| format!("server-0-{server}");
    let record = |step_number: u64, server: u32, event| Record {
        t: step_number * NANOS_PER_STEP,
        node: node(server).into(),
        task: "".into(),
        number: 0,
        about: None,
        event,
    };

    // At time 0, each server joins the cluster in its initial state.
    let mut records = Vec::new();
    for server in 0..servers {
        let member = Member::Server { group: 0, server: server.into() };
        let member = Cluster::Member { node: node(server), member };
        records.push(record(0, server, Event::Cluster(member)));
        if let Some(initial) = states.initial.get(server as usize) {
            records.extend(changes(None, initial).map(|event| record(0, server, event)));
        }
    }

    // Each step becomes a log line, followed by any change of its server's state.
    let mut latest: Vec<&Node> = states.initial.iter().collect();
    let mut after_steps = states.after_steps.iter();
    for (step_number, step) in (1..).zip(&trace.steps) {
        let server = step.server as u32;
        let text = format!("S{server} {step}");
        let fields = Default::default();
        let log = Log { level: Level::Info, target: "explore".into(), text, fields };
        records.push(record(step_number, server, Event::Log(log)));

        if let Some(after) = after_steps.next() {
            let events = changes(Some(latest[step.server]), after);
            records.extend(events.map(|event| record(step_number, server, event)));
            latest[step.server] = after;
        }
    }
    records
}

/// The events that show how a server's state and log have changed, or what they are at the start.
fn changes(before: Option<&Node>, after: &Node) -> impl Iterator<Item = Event> {
    let new_state = state(after);
    let change = match before {
        Some(before) => new_state.change_since(&state(before)),
        // `Started` reads "starts as a follower", but a search may begin with a leader.
        None if new_state.role == Role::Follower => Some(Change::Started),
        None => Some(Change::Role),
    };

    let mut changes = Vec::new();
    if let Some(change) = change {
        changes.push(What::State { state: new_state, change });
    }
    if before.is_none_or(|before| log(before) != log(after)) {
        changes.push(log(after));
    }

    let server = after.id().get() as u32;
    changes.into_iter().map(move |what| Event::Raft(Raft { server, what }))
}

/// A server's entries. The model's commands have no content worth showing.
fn log(node: &Node) -> What {
    let entries = node.entries().map(|(_, entry)| Entry::new(entry.term.get(), 0, "x".to_owned()));
    What::Entries { first: node.base().index.next().get(), entries: entries.collect() }
}

/// What the timeline shows of a server.
fn state(node: &Node) -> State {
    let position = |at: LogPosition| Position { index: at.index.get(), term: at.term.get() };
    State {
        term: node.term().get(),
        role: match node.role() {
            RoleKind::Follower => Role::Follower,
            RoleKind::PreCandidate => Role::PreCandidate,
            RoleKind::Candidate => Role::Candidate,
            RoleKind::Leader => Role::Leader,
        },
        vote: node.voted_for().map(|server| server.get() as u32),
        last: position(node.last()),
        commit: node.commit().get(),
        base: position(node.base()),
    }
}

#[cfg(test)]
mod tests {
    use raft_core::consensus::Rules;
    use raft_explore::{Limits, Outcome, Plan, Start};

    use super::*;

    /// The terms and roles that the events give a server, in order.
    fn roles_of(server: u32, records: &[Record]) -> Vec<String> {
        let mut roles = Vec::new();
        for record in records {
            if let Event::Raft(event) = &record.event
                && event.server == server
                && let What::State { state, .. } = &event.what
            {
                let claims_to_follow = event.what.to_string().contains("as a follower");
                assert!(!claims_to_follow || state.role == Role::Follower, "{event:?}");
                roles.push(format!("T{} {}", state.term, state.role.word()));
            }
        }
        roles.dedup();
        roles
    }

    /// Without recovery, a server that loses its disk helps to elect a leader that lacks an entry.
    #[test]
    fn roles_and_terms_are_true_or_absent() {
        let mut plan = Plan::new(Limits { elections: 1, commands: 1, crashes: 0, ..Limits::SMALL });
        plan.rules = Rules { pre_vote: true, ..Rules::PAPER };
        plan.start = Start::FirstEntry;
        plan.lost_disks = 1;
        let Ok(Outcome::Violation { trace, .. }) = plan.explore(&mut |_| {}) else {
            panic!("the search finds no violation");
        };

        let states = States::of(&trace, plan.initial_group().unwrap());
        assert_eq!(states.after_steps.len(), trace.steps.len());

        let known = records(&trace, &states, plan.servers);
        let winner = trace.steps.last().unwrap().server as u32;
        let election = ["T1 follower", "T1 pre-candidate", "T2 candidate", "T2 leader"];
        assert_eq!(roles_of(winner, &known), election);
        assert_eq!(roles_of(0, &known)[0], "T1 leader");

        let unknown = records(&trace, &States::default(), plan.servers);
        assert!(roles_of(winner, &unknown).is_empty());
    }
}
