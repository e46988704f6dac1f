//! Checks that the story of a failure blames no innocent code.
//!
//! A *story* is the part of a failure report that lists the steps which led to the failure, and it
//! may mark some of them as suspect. The gallery has planted the bug itself, so it knows whether
//! the suspicion would send a student to the wrong file.

use runner::Failed;
use serde::Deserialize;

use super::{beside_page, component};
use crate::gallery::Bug;

/// The part of a run's `run.json` that says whom its story suspects.
#[derive(Default, Deserialize)]
#[serde(default)]
pub struct Story {
    steps: Vec<Step>,
    /// The indices of the steps that the story blames.
    suspects: Vec<usize>,
}

#[derive(Deserialize)]
struct Step {
    nodes: Vec<String>,
    text: String,
}

impl Story {
    /// The story of a failure, if it has one.
    pub fn read(failed: &Failed) -> Option<Story> {
        #[derive(Deserialize)]
        struct Run {
            story: Option<Story>,
        }

        let text = std::fs::read_to_string(beside_page(failed, "run.json")?).ok()?;
        serde_json::from_str::<Run>(&text).ok()?.story
    }

    /// The first step that suspects a part which `bug` has not changed, as a line for the user.
    pub fn false_accusation(&self, bug: &Bug) -> Option<String> {
        let mut suspect_steps = self.suspects.iter().filter_map(|&index| self.steps.get(index));
        suspect_steps.find_map(|step| {
            let Accused { name, components } = step.accused()?;
            let has_bug = bug.edits.iter().any(|edit| components.contains(&component(&edit.file)));
            (!has_bug).then(|| format!("{}: the story accuses {name}: {}", bug.id, step.text))
        })
    }
}

/// The code that a suspect step blames.
struct Accused {
    name: &'static str,
    /// The blame is justified if the bug is in one of these [components](component).
    components: &'static [&'static str],
}

impl Step {
    /// The code that is at fault if this step is. For a server, that is always its Raft.
    fn accused(&self) -> Option<Accused> {
        Some(if self.nodes.first()?.starts_with("server-") {
            Accused { name: "Raft", components: &["raft"] }
        } else {
            Accused { name: "the clerk", components: &["clerk", "controller"] }
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use handout::bugs;

    #[test]
    fn a_suspect_is_innocent_unless_the_bug_is_in_its_part() {
        // A bug is in `file`, and the story suspects a step of `node`.
        let accusation = |file: &str, node: &str| {
            let text = format!("switch a\n file: {file}\n - old\n + new\n");
            let bug = &bugs::parse(&text).unwrap()[0];
            let step = Step { nodes: vec![node.to_owned()], text: "it errs".to_owned() };
            Story { steps: vec![step], suspects: vec![0] }.false_accusation(bug)
        };
        let raft = "raft/src/raft.rs";
        let server = "kvraft/src/versioned/server.rs";
        let clerk = "kvraft/src/versioned/clerk.rs";

        assert_eq!(accusation(raft, "server-0-1"), None);
        assert_eq!(accusation(clerk, "client-3"), None);
        for file in [server, clerk] {
            assert_eq!(
                accusation(file, "server-0-1").unwrap(),
                "a: the story accuses Raft: it errs"
            );
        }
        for file in [server, raft] {
            assert!(accusation(file, "client-3").unwrap().contains("accuses the clerk"));
        }
    }
}
