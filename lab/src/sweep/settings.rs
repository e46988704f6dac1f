//! What decides the runs of a sweep besides its code, tests, seeds, profile and back end.
//!
//! Every `LAB_…` variable that reaches the workers counts, unless it is known to change no run. A
//! new variable is therefore covered without being named here. The worker timeout, the compiler's
//! flags and the content of a `--binary` count too.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use std::{env, fmt};

use runner::ServerVariables;
use serde::{Deserialize, Serialize};

/// These only choose where files go, what else is built, and what commands print.
const WITHOUT_EFFECT: [&str; 5] =
    ["LAB_BUILD", "LAB_DRY_RUN", "LAB_MAKE", "LAB_MAY_SKIP", "LAB_RUNS"];

const WORKER_TIMEOUT: &str = "--worker-timeout";
const BINARY: &str = "--binary";

/// These say how the servers under test work.
const SERVER_VARIABLES: [&str; 4] = ["LAB_DISK", "LAB_FINE", "LAB_LOAD", "LAB_RULES"];

/// The value of a setting in which merged reports differ.
const MIXED: &str = "(mixed)";

/// The settings that were given, by the name of their variable or option.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct RunSettings(BTreeMap<String, String>);

impl RunSettings {
    /// The variables of this process. An empty one counts as unset.
    pub fn from_env() -> RunSettings {
        let mut settings = BTreeMap::new();
        for (name, value) in env::vars_os() {
            let name = name.to_string_lossy().into_owned();
            if can_change_runs(&name) && !value.is_empty() {
                settings.insert(name, checksum(value.as_encoded_bytes()));
            }
        }

        // Reports are passed around, so they spell out only values that cannot be private.
        for (name, value) in ServerVariables::from_env().iter() {
            settings.insert(name.clone(), value.clone());
        }
        RunSettings(settings)
    }

    pub fn set_worker_timeout(&mut self, timeout: Duration) {
        self.0.insert(WORKER_TIMEOUT.to_owned(), timeout.as_secs().to_string());
    }

    /// Records a test program that was built elsewhere, and so need not match the project's code.
    pub fn set_binary(&mut self, content: &[u8]) {
        self.0.insert(BINARY.to_owned(), checksum(content));
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// A setting that keeps two reports from being slices of one sweep. In all others, machines
    /// may differ for harmless reasons, such as a script's own `LAB_HOST`.
    pub fn conflict_with(&self, other: &RunSettings) -> Option<String> {
        self.differences(other).into_iter().find(|name| SERVER_VARIABLES.contains(&name.as_str()))
    }

    /// Makes these settings describe the runs of `other` too.
    pub fn add(&mut self, other: &RunSettings) {
        for name in self.differences(other) {
            self.0.insert(name, MIXED.to_owned());
        }
    }

    fn differences(&self, other: &RunSettings) -> BTreeSet<String> {
        let names = self.0.keys().chain(other.0.keys());
        names.filter(|name| self.0.get(*name) != other.0.get(*name)).cloned().collect()
    }
}

impl fmt::Display for RunSettings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let assignments: Vec<String> =
            self.0.iter().map(|(name, value)| format!("{name}={value}")).collect();
        f.write_str(&assignments.join(" "))
    }
}

fn can_change_runs(variable: &str) -> bool {
    let reaches_workers = !runner::Settings::VARIABLES.contains(&variable);
    let is_ours = variable.starts_with("LAB_") && !WITHOUT_EFFECT.contains(&variable);
    (is_ours && reaches_workers) || is_for_compiler(variable)
}

/// Such a variable can switch off assertions, for example.
fn is_for_compiler(variable: &str) -> bool {
    variable.ends_with("RUSTFLAGS") || variable.starts_with("CARGO_PROFILE_")
}

fn checksum(bytes: &[u8]) -> String {
    format!("(checksum {:08x})", crc32fast::hash(bytes))
}
