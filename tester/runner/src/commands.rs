//! The commands with which a user repeats a run.
//!
//! Such a command must work in a new shell. So it names everything that has changed the run,
//! whether the user gave it as an option or as an environment variable.

use std::collections::BTreeMap;
use std::fmt;
use std::path::Path;

use serde::{Deserialize, Serialize};

use crate::settings::{Backend, Settings};
use crate::target::{has_makefile, lab_program, make_program};
use crate::test_id::TestId;

/// The environment variables that change how the servers of a test run, with their values. They
/// display as the start of a shell command: `LAB_DISK=files `.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct ServerVariables(BTreeMap<String, String>);

impl ServerVariables {
    /// Those that are set in this process, and not empty.
    #[must_use]
    pub fn from_env() -> ServerVariables {
        let read = |name: &str| {
            let value = std::env::var(name).ok().filter(|value| !value.is_empty())?;
            Some((name.to_owned(), value))
        };
        ServerVariables(
            ["LAB_DISK", "LAB_FINE", "LAB_LOAD", "LAB_RULES"]
                .into_iter()
                .filter_map(read)
                .collect(),
        )
    }

    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The names and the values.
    pub fn iter(&self) -> impl Iterator<Item = (&String, &String)> {
        self.0.iter()
    }
}

impl fmt::Display for ServerVariables {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (name, value) in self.iter() {
            write!(f, "{name}={} ", shell_word(value))?;
        }
        Ok(())
    }
}

/// `text` as one word of a shell command, which is quoted only if necessary.
#[must_use]
pub fn shell_word(text: &str) -> String {
    let quoted = shlex::Quoter::new().allow_nul(true).quote(text);
    quoted.expect("only a zero byte is refused, and we allow it").into_owned()
}

/// `LAB_SEED=17 cargo test -p kvraft snapshot_rpc_4c`, or the command that `lab` has specified.
/// `seed` is ignored on threads.
pub(crate) fn repeat_command(test: &TestId, settings: &Settings, seed: &str) -> String {
    let mut variables = ServerVariables::from_env().to_string();
    // A replay of the file would not do, because the file may name another test or seed, or none.
    if let Some(path) = &settings.input {
        variables += &format!("LAB_SCHEDULE={} ", shell_word(&path.to_string_lossy()));
    }

    let filter = shell_word(test.filter());
    if let Some(pattern) = &settings.repeat {
        return variables + &pattern.replace("{test}", &filter).replace("{seed}", seed);
    }

    let which_run = match settings.backend {
        Backend::Sim => format!("LAB_SEED={seed}"),
        Backend::Threads => "LAB_BACKEND=threads".to_owned(),
    };
    let ignored = if test.may_be_ignored() { " -- --include-ignored" } else { "" };
    format!("{variables}{which_run} cargo test -p {} {filter}{ignored}", test.package())
}

/// The command that repeats a run with the input in this file.
#[must_use]
pub fn replay_command(input: &Path) -> String {
    let variables = ServerVariables::from_env();
    let path = shell_word(&input.to_string_lossy());
    match make_program().or_else(|| has_makefile().then(|| "make".to_owned())) {
        Some(make) => format!("{variables}{make} replay SCHEDULE={}", path.replace('$', "$$")),
        None => format!("{variables}{} replay --schedule {path}", lab_program()),
    }
}
