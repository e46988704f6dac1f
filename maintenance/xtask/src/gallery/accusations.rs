//! `lab gallery --audit`: checks that the failure reports of lab tests do not mislead students.
//!
//! The gallery plants a bug and runs a test on it, so it knows where the fault really is.
//! A report has a *story*, which lists the steps that led to the failure, and *hints* at the cause.
//!
//! - A story may [suspect](Story::false_accusation) Raft or a clerk only if the bug is there.
//! - What a report says about a server must be [true](super::claims).
//! - A hint may suspect the wrong [component] [at most one time in five](hints).

mod hints;
mod story;

use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};
use lab::binaries::Test;
use runner::{Audit, Failed};
use view::audit::{AUDIT_FILE, Statements};

use super::claims;
use super::run::{Variable, failure_of};
use hints::{HINTS, HintResults, score_hints};
pub use story::Story;

/// The mode of the audit in which a report may use the state that a Raft's `inside` reveals.
const WITH_INSIDE: &str = "with-inside";

const NO_CLAIMS: &str = "the audit has recognised no claim about a server: choose bugs whose tests \
                         run Raft, or compare their reports with the phrases in claims.rs";

/// The claims and the hints in the report of one failing run.
#[derive(Default)]
pub struct Report {
    /// The bug and the test.
    name: String,
    /// The components that have the bug.
    faulty: Vec<&'static str>,
    /// How many statements about the state of a server were checked.
    claims: usize,
    false_claims: Vec<String>,
    hints: Vec<String>,
}

impl Report {
    /// Runs a test with the bug `name`, which `variables` switch on and which is in `files`, and
    /// checks its report. Returns `None` if there is no report, for example if the test passes.
    ///
    /// A student's Raft need not reveal its state through `inside`, so on such a Raft the report
    /// that is written without that method is checked too.
    pub fn audit_run(
        name: &str,
        test: &Test,
        variables: &[Variable],
        files: &[&str],
    ) -> Result<Option<Report>> {
        let Some(run) = FailedRun::provoke(test, variables, WITH_INSIDE)? else { return Ok(None) };
        let mut report = Report {
            name: format!("{name} in {}", test.name()),
            faulty: files.iter().copied().map(component).collect(),
            // The hints of Raft's own tests are not scored, because they can only suspect Raft.
            hints: if test.package == "raft" { Vec::new() } else { run.hints },
            ..Report::default()
        };
        let Some(statements) = run.statements else { return Ok(Some(report)) };
        report.check_claims(&statements, WITH_INSIDE);

        let has_used_inside = statements.is_sampled;
        if has_used_inside {
            let Some(rerun) = FailedRun::provoke(test, variables, Audit::WITHOUT_INSIDE)? else {
                return Ok(None);
            };
            if let Some(statements) = &rerun.statements {
                report.check_claims(statements, Audit::WITHOUT_INSIDE);
            }
        }
        Ok(Some(report))
    }

    /// Counts the claims of one run, and keeps the false ones.
    fn check_claims(&mut self, statements: &Statements, mode: &str) {
        let checked = claims::check(statements);
        self.claims += checked.count;
        for claim in checked.false_claims {
            self.false_claims.push(format!("{}, {mode}: false: {claim}", self.name));
        }
    }
}

/// What a failing run leaves for the audit.
struct FailedRun {
    hints: Vec<String>,
    /// The report's sentences and the servers' real states. `None` if the run has no Raft, or was
    /// too long to repeat.
    statements: Option<Statements>,
}

impl FailedRun {
    /// Runs a test in this `mode` of the audit. Returns `None` if it writes no failure report.
    fn provoke(test: &Test, variables: &[Variable], mode: &str) -> Result<Option<FailedRun>> {
        let runs_folder = tempfile::tempdir()?;
        let mut command = test.command();
        command.envs(variables.iter().cloned()).env(Audit::VARIABLE, mode);
        command.env("LAB_RUNS", runs_folder.path()).env("LAB_SHRINK", "0");
        let Some(failed) = failure_of(command)? else { return Ok(None) };

        let hints = failed.report.iter().filter_map(|line| line.strip_prefix("hint: "));
        let statements = match beside_page(&failed, AUDIT_FILE) {
            Some(file) if file.exists() => Some(serde_json::from_slice(&std::fs::read(file)?)?),
            _ => None,
        };
        Ok(Some(FailedRun { hints: hints.map(str::to_owned).collect(), statements }))
    }
}

/// Prints the problems and the totals. Returns whether there are no problems. It is a problem if no
/// claim was recognised, because the audit has then checked nothing.
pub fn summarise(root: &Path, reports: &[Report]) -> Result<bool> {
    let hint_table = std::fs::read_to_string(root.join(HINTS)).context(HINTS)?;
    let HintResults { right, mut problems } = score_hints(&hint_table, reports);
    let claims: usize = reports.iter().map(|report| report.claims).sum();
    if claims == 0 {
        problems.insert(NO_CLAIMS.to_owned());
    }

    let false_claims: Vec<&String> =
        reports.iter().flat_map(|report| &report.false_claims).collect();
    for line in false_claims.iter().copied().chain(&problems) {
        println!("{line}");
    }
    println!(
        "In the reports of {} failing runs, {} of {} claims about servers are false. Outside the \
         tests of Raft, {right} of {} hints suspect the faulty component.",
        reports.len(),
        false_claims.len(),
        claims,
        reports.iter().map(|report| report.hints.len()).sum::<usize>(),
    );
    Ok(false_claims.is_empty() && problems.is_empty())
}

/// The path of a file in the folder of a failure's page, if the failure has a page.
fn beside_page(failed: &Failed, name: &str) -> Option<PathBuf> {
    let page = failed.files.iter().find_map(|file| file.strip_prefix("page: "))?;
    Some(Path::new(page).with_file_name(name))
}

/// The component to which a source file belongs, as [`HINTS`] spells it. The first match counts,
/// and any other file belongs to a service's server.
fn component(file: &str) -> &'static str {
    const PATHS: [(&str, &[&str]); 8] = [
        ("raft", &["/raft/", "/wal/"]),
        ("controller", &["/controller", "/rebalance"]),
        ("clerk", &["/clerk", "/group_clerk", "/client"]),
        // These parts of our rsm do the work of a service's table of duplicates and its handlers.
        ("server", &["/sessions", "/serve.rs"]),
        ("rsm", &["/rsm/"]),
        ("lock", &["/lock"]),
        ("worker", &["/worker"]),
        ("coordinator", &["/coordinator"]),
    ];
    let file = format!("/{file}");
    for (component, fragments) in PATHS {
        if fragments.iter().any(|fragment| file.contains(fragment)) {
            return component;
        }
    }
    "server"
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_audit_that_recognises_no_claim_fails() {
        let root = handout::root().unwrap();
        let passes = |claims| summarise(&root, &[Report { claims, ..Report::default() }]).unwrap();
        assert!(passes(1));
        assert!(!passes(0));
    }
}
