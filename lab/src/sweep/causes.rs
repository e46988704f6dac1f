//! Groups failed runs by their cause.

use std::collections::BTreeMap;

use runner::{Cause, ServerVariables};
use serde::{Deserialize, Serialize};

use crate::binaries::Test;
use crate::drive::Outcome;

/// A longer message is cut off in [`Failure::line`].
const MAX_MESSAGE_CHARS: usize = 300;

/// A run that did not pass. Reports and `seeds.jsonl` store it, so the names of its fields are
/// fixed.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Failure {
    pub package: String,
    pub test: String,
    /// The part of the labs, or the crate, through which the test was selected.
    pub lab: String,
    pub seed: u64,
    /// The kind of failure: `deadlock`, `task panic`, `aborted (signal 6)`, …
    pub kind: String,
    /// The broken invariant, or the source line of the panic or check; see [`Cause`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub at: Option<String>,
    /// The first line of its report.
    pub what: String,
    /// The last lines of stderr, if the process crashed.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub detail: Vec<String>,
    /// Identifies the run in a replay.
    pub trace_hash: Option<String>,
    /// Such as `LAB_DISK`, without which the seed gives another run.
    #[serde(default, skip_serializing_if = "ServerVariables::is_empty")]
    pub variables: ServerVariables,
}

impl Failure {
    /// The failure of a run; `None` if it passed.
    pub fn of(test: &Test, seed: u64, outcome: Outcome) -> Option<Failure> {
        let Outcome { run, detail } = outcome;
        (run.verdict != "pass").then(|| Failure {
            package: test.package.clone(),
            test: test.name().to_owned(),
            lab: test.part.clone(),
            seed,
            kind: run.kind.unwrap_or(run.verdict),
            at: run.at,
            what: run.what.unwrap_or_default(),
            detail,
            trace_hash: run.trace_hash,
            variables: ServerVariables::from_env(),
        })
    }

    /// The failure in one line, such as `figure8_3c seed 7: deadlock: …`.
    pub fn line(&self) -> String {
        let what: String = self.what.chars().take(MAX_MESSAGE_CHARS).collect();
        let kind =
            if what.starts_with(&self.kind) { String::new() } else { self.kind.clone() + ": " };
        format!("{} seed {}: {kind}{what}", self.test, self.seed)
    }

    /// The cause, which failures in the same group share.
    pub fn cause(&self) -> Cause {
        Cause { kind: self.kind.clone(), at: self.at.clone() }
    }
}

/// The failures of each cause, ordered by seed. The most frequent cause comes first.
pub fn by_cause(failures: &[Failure]) -> Vec<(Cause, Vec<&Failure>)> {
    let mut groups: BTreeMap<Cause, Vec<&Failure>> = BTreeMap::new();
    for failure in failures {
        groups.entry(failure.cause()).or_default().push(failure);
    }

    let mut causes: Vec<(Cause, Vec<&Failure>)> = groups.into_iter().collect();
    for (_, failures) in &mut causes {
        failures.sort_by_key(|failure| (&failure.package, &failure.test, failure.seed));
    }
    causes.sort_by_key(|(_, failures)| std::cmp::Reverse(failures.len()));
    causes
}
