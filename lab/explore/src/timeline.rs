//! Saves a run of the model checker as if a simulated cluster had produced it, so that `lab log`
//! and the page of a run can show it.

use std::path::{Path, PathBuf};
use std::{fmt, fs};

use anyhow::{Context as _, Result};
use events::raft::{Position, Reporter, Role, State};
use events::{Cluster, Event, Level, Log, Member, Record};
use raft_explore::{Trace, View};
use view::trace::TRACE_FILE;

use crate::searches::Search;

/// The model has no clock, so its steps are drawn one millisecond apart.
const NANOS_PER_STEP: u64 = 1_000_000;

/// Writes a run as events and as a page. Returns where the page is.
pub fn write<M: fmt::Display>(
    folder: &Path,
    problem: &str,
    trace: &Trace<M>,
    search: &Search,
) -> Result<PathBuf> {
    let failed = || format!("cannot write to {}", folder.display());
    fs::create_dir_all(folder).with_context(failed)?;
    let mut lines = String::new();
    for record in records(trace, search.plan.servers) {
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
fn records<M: fmt::Display>(trace: &Trace<M>, servers: u32) -> Vec<Record> {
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
    let mut reporters: Vec<Reporter> = (0..servers).map(Reporter::new).collect();
    for (server, reporter) in (0..servers).zip(&mut reporters) {
        let member = Member::Server { group: 0, server: server.into() };
        let member = Cluster::Member { node: node(server), member };
        records.push(record(0, server, Event::Cluster(member)));
        let started = reporter.report(State::default());
        records.extend(started.map(|event| record(0, server, Event::Raft(event))));
    }

    // Each step becomes a log line, followed by any change of its server's state.
    for (step_number, step) in (1..).zip(&trace.steps) {
        let server = step.server as u32;
        let text = step.to_string();
        let fields = Default::default();
        let log = Log { level: Level::Info, target: "explore".into(), text, fields };
        records.push(record(step_number, server, Event::Log(log)));
        if let Some(view) = &step.view
            && let Some(change) = reporters[step.server].report(state(view))
        {
            records.push(record(step_number, server, Event::Raft(change)));
        }
    }
    records
}

/// What the timeline shows of a server.
fn state(view: &View) -> State {
    let last = Position {
        index: view.log.len() as u64,
        term: view.log.last().map_or(0, |entry| entry.term.into()),
    };
    let role = if view.leader { Role::Leader } else { Role::Follower };
    State { term: view.term.into(), role, last, commit: view.commit as u64, ..State::default() }
}
