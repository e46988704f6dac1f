//! What a scene tells the program `experiments`. Both compile this file. Times are in nanoseconds.

use serde::{Deserialize, Serialize};

/// The name of the story's file in the directory of the run.
pub const FILE: &str = "story.json";

/// The variable that describes the README's example to its scene, as JSON: the key, the value, and
/// the two leaders.
pub const EXAMPLE: &str = "LAB_EXAMPLE";

/// What has happened in one scene, which is a scripted run of a cluster.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Story {
    /// In the order of time. The last one is what a client observes in the end.
    pub steps: Vec<Step>,
    /// What is wrong with that, if anything.
    pub harm: Option<String>,
    /// The moment at which the logs explain the most, and their picture as lines of text.
    pub logs: Option<(u64, Vec<String>)>,
    pub cuts: Vec<Cut>,
    /// The time at which the script has ended, or 0 while it runs.
    pub end: u64,
}

/// One sentence of the story.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Step {
    /// The time of the event.
    pub t: u64,
    /// The server or client on whose lane the page marks the step.
    pub node: String,
    pub text: String,
}

/// A time during which a node has trouble with its network.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Cut {
    pub node: String,
    pub label: String,
    pub from: u64,
    /// `None` if it lasts to the end.
    pub to: Option<u64>,
}
