//! Items on the timeline of a run: faults, checks, notes of a test. The file has one JSON object a
//! line:
//!
//! ```text
//! {"tag":"$ Failure","start":1000000000,"end":3000000000,"text":"crash = [1]","kind":"fault"}
//! ```
//!
//! The page has a row for each tag. The tags of the tester's own rows begin with `$`.

use std::fs::File;
use std::io::{self, BufRead as _, BufReader};
use std::path::Path;

use serde::{Deserialize, Serialize};

/// The row that shows the faults of a fault schedule.
pub const NEMESIS_ROW: &str = "$ Nemesis";

/// The kind of an annotation. Viewers show it as a colour.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum Kind {
    /// A remark of the tester, such as the title of the test.
    Info,
    /// A check without a result.
    Neutral,
    /// A check that passed.
    Success,
    /// A check that failed.
    Failure,
    /// A fault that the test has injected.
    Fault,
    /// A note that a user's code has added.
    User,
}

impl Kind {
    /// The background colour in pictures.
    pub fn colour(self) -> &'static str {
        match self {
            Kind::Info => "#FAFAFA",
            Kind::Neutral => "#FFECB3",
            Kind::Success => "#C8E6C9",
            Kind::Failure => "#FFCDD2",
            Kind::Fault => "#B3E5FC",
            Kind::User => "#FFF176",
        }
    }
}

/// One item on the timeline.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Annotation {
    /// The row in which the item is shown.
    pub tag: String,
    /// Start, in ns.
    pub start: u64,
    /// End, in ns; `None` for a point in time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub end: Option<u64>,
    pub text: String,
    /// A longer text, which the page shows when the item is clicked.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub details: String,
    pub kind: Kind,
}

/// Reads a file of annotations.
///
/// # Errors
/// If the file cannot be read, or if a line is not an annotation.
pub fn read(path: &Path) -> io::Result<Vec<Annotation>> {
    let lines = BufReader::new(File::open(path)?).lines();
    lines.map(|line| Ok(serde_json::from_str(&line?)?)).collect()
}
