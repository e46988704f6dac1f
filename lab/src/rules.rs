//! Which names a submission may use. The learner's commands and the grader share this list.
//!
//! ```text
//!   cargo lab test, cargo lab check ──▶ of_tree ──▶ search ◀── lab grade
//! ```
//!
//! | a name that | is |
//! |---|---|
//! | could cheat or do harm: `unsafe`, files, processes, real threads, statics that change | rejected |
//! | can only harm the submission itself: real clocks and locks, hash maps, `process::exit` | mentioned |
//! | does neither: tables in a `static`, `env::var("VERBOSE")` | allowed |
//!
//! The search works on tokens and not on names that the compiler has resolved, so no attribute,
//! macro or alias of the submission can switch it off. Of the standard library and of labrt, only
//! listed names are allowed. A name that hides the rest of its path (`use std as s`,
//! `std::$module`) is not on the list. The lists themselves are in `rules/lists.rs`.
//!
//! The search runs outside of the sandbox, so it first refuses code that is nested too deeply for
//! its stack (`rules/limits.rs`).

mod declarations;
mod limits;
mod lists;
mod scanner;
#[cfg(test)]
mod std_names;
#[cfg(test)]
mod tests;
mod tokens;

use std::collections::BTreeMap;
use std::fmt;
use std::fs;
use std::path::Path;

use proc_macro2::{TokenStream, TokenTree};
use serde::{Deserialize, Serialize};
use walkdir::{DirEntry, WalkDir};

use declarations::Declarations;
use limits::Excess;

/// The list of the learner's files, at the root of a handout (the labs without their solutions).
pub const EDITABLE: &str = "editable.txt";

/// The kinds of forbidden or discouraged names. [`Rule::reason`] explains each.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Rule {
    Unsafe,
    BuildScript,
    Include,
    Path,
    Processes,
    Environment,
    Files,
    Network,
    Threads,
    Statics,
    Hooks,
    Hidden,
    Unreadable,
    Nesting,
    Clocks,
    Randomness,
    HashOrder,
    Locks,
    Exit,
    Once,
    Async,
}

impl Rule {
    /// The reason and the replacement, for the student.
    pub fn reason(self) -> &'static str {
        match self {
            Rule::Unsafe => "can change the memory of the tests",
            Rule::BuildScript => "runs while the code is built",
            Rule::Include => "includes other files",
            Rule::Path => "loads a module from another directory",
            Rule::Processes => "starts processes",
            Rule::Environment => "reads more of the environment than env::var(\"NAME\")",
            Rule::Files => "reads or writes files: use labrt::Persister",
            Rule::Network => "uses the real network: use labrpc",
            Rule::Threads => "escapes the simulation: use labrt::spawn",
            Rule::Statics => "is shared by all servers and all runs: use a field or a const",
            Rule::Hooks => "changes how failures are reported",
            Rule::Hidden => "is not on the list of names that submissions may use",
            Rule::Unreadable => "cannot be read as Rust",
            Rule::Nesting => "is beyond what the grader reads: split it up",
            Rule::Clocks => "reads the real clock: use labrt::now",
            Rule::Randomness => "differs from run to run: use labrt::random_range",
            Rule::HashOrder => {
                "iterates in a different order in each run: use BTreeMap and BTreeSet"
            }
            Rule::Locks => "blocks the simulation: use labrt's equivalent",
            Rule::Exit => "ends the test, which then fails: use panic!",
            Rule::Once => "is set once for all servers and runs: use it for settings only",
            Rule::Async => "is never executed: write ordinary blocking functions",
        }
    }

    /// Whether breaking this rule only earns a remark, because it gives no unfair advantage.
    /// `grade.toml` can still set a penalty.
    pub fn is_mild(self) -> bool {
        matches!(
            self,
            Rule::Clocks
                | Rule::Randomness
                | Rule::HashOrder
                | Rule::Locks
                | Rule::Exit
                | Rule::Once
                | Rule::Async
        )
    }
}

impl fmt::Display for Rule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // A formatter is also a serde serializer, so this writes a name such as `hash-order`.
        self.serialize(f)
    }
}

/// A place where a submission breaks a rule.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct Finding {
    pub file: String,
    /// The line number, starting at 1, or 0 for the file as a whole.
    pub line: usize,
    pub rule: Rule,
    pub name: String,
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Finding { file, line, rule, name } = self;
        write!(f, "{file}:{line}: {name} {} ({rule})", rule.reason())
    }
}

/// Reads the learner's files in a handout. Returns the text of each by its relative path, or
/// `None` outside of handouts.
pub fn files(root: &Path) -> Option<BTreeMap<String, String>> {
    let editable = fs::read_to_string(root.join(EDITABLE)).ok()?;
    let mut files = BTreeMap::new();
    let walks = editable.lines().flat_map(|path| WalkDir::new(root.join(path)).follow_links(true));
    for path in walks.flatten().map(DirEntry::into_path) {
        if is_rust_source(&path)
            && let Ok(source) = fs::read(&path)
        {
            let name = path.trim_prefix(root).display().to_string();
            files.insert(name.replace('\\', "/"), String::from_utf8_lossy_owned(source));
        }
    }
    Some(files)
}

/// What the grader will say about the learner's files in the handout at `root`. Empty outside of
/// handouts.
pub fn of_tree(root: &Path) -> Vec<Finding> {
    files(root).map(|files| search(&files)).unwrap_or_default()
}

/// All rule violations in the files of a submission, at most one per line and rule.
pub fn search(files: &BTreeMap<String, String>) -> Vec<Finding> {
    let mut findings = Vec::new();

    // A file may use what another one declares, so all are read before any is checked.
    let mut parsed = Vec::new();
    for (file, source) in files {
        match read_tokens(file, source) {
            Ok(tokens) => parsed.push((file, tokens)),
            Err(finding) => findings.push(finding),
        }
    }
    let declarations = Declarations::of_files(parsed.iter().map(|(_, tokens)| &tokens[..]));
    for (file, tokens) in parsed {
        findings.extend(scanner::scan_file(file, &tokens, &declarations));
    }

    findings.sort();
    findings
}

/// Splits a source into tokens, which are within the [`limits`].
fn read_tokens(file: &str, source: &str) -> Result<Vec<TokenTree>, Finding> {
    let finding = |line, rule, name| Finding { file: file.to_owned(), line, rule, name };
    let stream: TokenStream = source.parse().map_err(|error: proc_macro2::LexError| {
        finding(error.span().start().line, Rule::Unreadable, "the text".to_owned())
    })?;

    match limits::find_excess(&stream) {
        Some(Excess { span, what }) => Err(finding(span.start().line, Rule::Nesting, what)),
        None => Ok(stream.into_iter().collect()),
    }
}

/// Whether this is a Rust file, and not the `._name.rs` in which macOS keeps the metadata of one.
fn is_rust_source(path: &Path) -> bool {
    path.extension().is_some_and(|extension| extension == "rs")
        && !path.file_name().is_some_and(|name| name.to_string_lossy().starts_with("._"))
}
