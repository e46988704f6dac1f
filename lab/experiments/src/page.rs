//! Writes the web page of an experiment, which shows a wrong design, its change to the code, and
//! the timeline of the scene in which it fails.
//!
//! A scene is a scripted run, which writes a [`Story`] with numbered steps. The page draws the
//! run's trace with one lane for each node, and marks each step on the lane of its node.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};
use events::{Event, Record, rpc};
use serde_json::json;
use view::explain;
use view::trace::{Records, TRACE_FILE};

use crate::list::Experiment;
use crate::story::{self, Story};
use crate::workspace::Workspace;

/// A scene polls its servers, so a step may be this many nanoseconds away from its event.
const TOLERANCE_NANOS: u64 = 2_000_000;

/// Reads the events that the simulator has recorded during a story.
pub fn read_trace(story: &Story, run_folder: &Path) -> Result<Vec<Record>> {
    let trace = run_folder.join(TRACE_FILE);
    let context = || format!("cannot read {}", trace.display());
    let records = Records::open(&trace).with_context(context)?;
    let mut records = records.collect::<Result<Vec<_>, _>>().with_context(context)?;
    // After the end of the story, the test only shuts its servers down.
    records.retain(|record| record.t <= story.end);
    Ok(records)
}

/// Describes the first step that the page would mark where nothing happens: no message, call or
/// start of its node, and no trouble with its network.
pub fn misplaced_step(story: &Story, records: &[Record]) -> Option<String> {
    let activities = activities(records);
    let (number, step) = (1..).zip(&story.steps).find(|(_, step)| {
        !is_during_network_cut(step, story)
            && !activities.iter().any(|activity| activity.is_near(step))
    })?;
    Some(format!("Step {number} is drawn where nothing happens on its lane: {}", step.text))
}

fn is_during_network_cut(step: &story::Step, story: &Story) -> bool {
    let mut cuts = story.cuts.iter().filter(|cut| cut.node == step.node);
    cuts.any(|cut| (cut.from..=cut.to.unwrap_or(story.end)).contains(&step.t))
}

/// Something that the page draws on the lane of a node.
struct Activity {
    nanos: u64,
    node: String,
}

impl Activity {
    fn is_near(&self, step: &story::Step) -> bool {
        self.node == step.node && self.nanos.abs_diff(step.t) <= TOLERANCE_NANOS
    }
}

/// The two nodes of an RPC. Only its first event names them, so they are kept for the later ones.
struct Endpoints {
    caller: String,
    callee: Option<String>,
}

impl Endpoints {
    /// The node at which this event of the RPC happens.
    fn node_of(&self, what: &rpc::What) -> Option<String> {
        match what {
            rpc::What::Delivered | rpc::What::Handled => self.callee.clone(),
            _ => Some(self.caller.clone()),
        }
    }
}

/// The messages, starts, crashes and answers to clients in a trace.
fn activities(records: &[Record]) -> Vec<Activity> {
    let mut endpoints_by_call = BTreeMap::new();
    let mut activities = Vec::new();
    for record in records {
        let node = match &record.event {
            Event::Rpc(events::Rpc { call, what: rpc::What::Sent { from, to, .. } }) => {
                let callee = to.as_deref().map(str::to_owned);
                endpoints_by_call.insert(call, Endpoints { caller: from.to_string(), callee });
                Some(from.to_string())
            }
            Event::Rpc(events::Rpc { call, what }) => {
                endpoints_by_call.get(call).and_then(|endpoints| endpoints.node_of(what))
            }
            Event::Cluster(events::Cluster::Started { node })
            | Event::Cluster(events::Cluster::Crashed { node }) => Some(node.clone()),
            Event::Operation(events::Operation::Returned { clerk, .. }) => {
                Some(format!("client-{clerk}"))
            }
            _ => None,
        };
        if let Some(node) = node {
            activities.push(Activity { nanos: record.t, node });
        }
    }
    activities
}

/// The data from which the page's script draws the timeline. The first step that contains the
/// phrase `cause` is marked as the cause of the failure.
pub fn timeline_json(
    title: String,
    story: &Story,
    records: Vec<Record>,
    cause: Option<&str>,
) -> String {
    let mut run = view::Run::default();
    run.title = title;
    run.story = Some(to_explanation(story, cause));
    let missing_events = 0;
    view::page::data(&run, records.into_iter(), missing_events, view::page::LIMIT)
}

/// Converts a story to the type with which the viewer explains failed tests.
fn to_explanation(story: &Story, cause: Option<&str>) -> explain::Story {
    let mut explanation = explain::Story::default();
    explanation.title = "what happens".to_owned();
    for step in &story.steps {
        let nodes = vec![step.node.clone()];
        explanation.steps.push(explain::Step::new(step.t, nodes, step.text.clone()));
    }
    if let Some(phrase) = cause {
        explanation.cause = explanation.steps.iter().position(|step| step.text.contains(phrase));
    }
    explanation
}

/// Writes `target/experiments/NAME.html`, which needs no other file. `correct_ending` says how the
/// scene ends with the correct code.
pub fn write(
    experiment: &Experiment,
    workspace: &Workspace,
    story: &Story,
    records: Vec<Record>,
    correct_ending: &str,
) -> Result<PathBuf> {
    let title = format!("Wrong design: {}", experiment.design);
    let cause = experiment.fails_with.first().map(String::as_str);
    let data = timeline_json(title, story, records, cause);

    let chapter = workspace.root.join(&experiment.chapter);
    let text = fs::read_to_string(&chapter).with_context(|| experiment.chapter.clone())?;
    let chapter_title = text.lines().next().unwrap_or_default().trim_start_matches("# ");

    // tester/view/src/page/lesson.js reads these fields.
    let lesson = json!({
        "change": workspace.diff(&experiment.edits)?,
        "support": workspace.diff(&experiment.support)?,
        "harm": story.harm,
        "otherwise": correct_ending,
        "logsAt": story.logs.as_ref().map(|(t, _)| t),
        "end": story.end,
        "cuts": story.cuts,
        "chapter": chapter_title,
        // scripts/book.py points this at the chapter in the site.
        "link": chapter,
    });

    let path = workspace.folder.join(format!("{}.html", experiment.name));
    let page = view::page::lesson(&data, &lesson.to_string());
    fs::write(&path, page).with_context(|| format!("cannot write {}", path.display()))?;
    Ok(path)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_step_must_be_at_an_event_of_its_node() {
        let crash = events::Cluster::Crashed { node: "server-0-1".to_owned() };
        let node = "test".into();
        let task = "root".into();
        let event = crash.into();
        let records = [Record { t: 0, node, task, number: 0, about: None, event }];
        let story = |t, node: &str| {
            let step = story::Step { t, node: node.to_owned(), text: "it crashes".to_owned() };
            Story { steps: vec![step], ..Story::default() }
        };
        assert_eq!(misplaced_step(&story(TOLERANCE_NANOS, "server-0-1"), &records), None);
        assert!(misplaced_step(&story(TOLERANCE_NANOS + 1, "server-0-1"), &records).is_some());
        assert!(misplaced_step(&story(0, "server-0-2"), &records).is_some());
    }
}
