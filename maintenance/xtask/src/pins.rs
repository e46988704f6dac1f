//! `make check-pins`: type-checks the code that depends on our sources but is not in the workspace.
//!
//! Planted bugs replace passages of the sources, and the solutions of the last release call private
//! methods of raft-core. So a private rename can break them although the workspace compiles. This
//! check reports that in seconds, and names the entry to correct. It only checks libraries, and
//! runs no test. The generator of mutants quotes paths and statements, so it is checked too.
//! Handouts are also searched for leaks, because any new line may happen to be one of a solution.
//!
//! A handout can also be broken without any bug or solution in it, because it replaces some of our
//! files by others. So after an error, the tree is checked once more without them, and they are
//! blamed only for the errors that have disappeared.

mod compiler;

use std::collections::BTreeSet;
use std::path::Path;

use anyhow::Result;
use handout::bugs::Bug;
use handout::gallery::Raft;
use handout::{File, Files, Track};

use crate::gallery::mutants::{Code, GENERATOR, insert_mutants};
use crate::handouts::check_texts;
use crate::solutions::{self, Solution};
use compiler::{CompileError, packages_of, type_check};

/// Checks the planted bugs, the mutants and all solutions, and prints what no longer fits. Returns
/// whether everything does.
pub fn check() -> Result<bool> {
    let root = handout::root()?;
    let mut problems = BTreeSet::new();
    let mut report = |checked: Result<Vec<String>>| {
        for problem in checked.unwrap_or_else(|error| vec![format!("{error:#}")]) {
            // If a *cut*, which removes a solution from handouts, no longer matches the sources,
            // every check fails with the same message. That is printed only once.
            if problems.insert(problem.clone()) {
                println!("{problem}");
            }
        }
    };

    report(check_texts(&root, &Track::ALL));
    report(check_bugs(&root, Raft::Own));
    report(check_bugs(&root, Raft::Course));
    report(check_mutants(&root));
    for track in Track::ALL {
        for solution in solutions::for_track(&root, track)? {
            report(check_solution(&root, &solution));
        }
    }

    match problems.len() {
        0 => println!("PASS: the cuts, planted bugs, mutants and solutions fit the sources"),
        _ => println!("FAIL: maintenance/edits.md says what to do"),
    }
    Ok(problems.is_empty())
}

// The planted bugs, the mutants and the solutions.

/// Type-checks a Raft with all its bugs planted, and returns the problems.
fn check_bugs(root: &Path, raft: Raft) -> Result<Vec<String>> {
    let bugs = raft.bugs(root)?;
    let files = raft.planted_files(root, &bugs)?;
    let changed = bugs.iter().flat_map(|bug| &bug.edits).map(|edit| Path::new(&edit.file));
    let packages = packages_of(&files, changed);

    let tree = match raft {
        Raft::Own => "pins-workspace",
        Raft::Course => "pins-handout",
    };
    attribute_errors(
        |files| type_check(root, tree, files, &packages),
        &files,
        || raft.files(root),
        |error| describe_bug_error(error, &files, &bugs),
    )
}

/// Names the entry of the gallery that has caused an error, or else the file with the error.
fn describe_bug_error(error: &CompileError, files: &Files, bugs: &[Bug]) -> String {
    match bug_at(error, files, bugs) {
        Some((bug, line)) => {
            let list =
                format!("maintenance/gallery/{}.bugs", bug.file.trim_start_matches("gallery/"));
            format!("{list}:{line}: {} no longer compiles: {}", bug.id, error.message)
        }
        None => format!("{}: {}", error.file.display(), error.message),
    }
}

/// The bug in whose code the error lies, and the line of its list at which it changes that file.
fn bug_at<'a>(error: &CompileError, files: &Files, bugs: &'a [Bug]) -> Option<(&'a Bug, usize)> {
    // The bug is the one whose switch comes last in the text before the error.
    let mut lines = files.get(&error.file)?.text().split_inclusive('\n');
    let mut before: String = lines.by_ref().take(error.line.checked_sub(1)?).collect();
    before.extend(lines.next()?.chars().take(error.column));
    let bug = bugs.get(handout::plant::last_switch(&before)?)?;
    Some((bug, bug.edits.iter().find(|edit| error.file == Path::new(&edit.file))?.line))
}

/// Checks what the generator of mutants quotes, and type-checks the mutated libraries, which no
/// step of CI builds. Returns the problems.
fn check_mutants(root: &Path) -> Result<Vec<String>> {
    let plain = Code::Libraries.files(root)?;
    let mut stale = Code::Libraries.stale_quotations(&plain);
    stale.extend(Code::Solutions.stale_quotations(&Code::Solutions.files(root)?));
    if !stale.is_empty() {
        return Ok(stale);
    }

    let mut files = plain.clone();
    let mutants = insert_mutants(&mut files, Code::Libraries)?;
    let packages = packages_of(&files, mutants.iter().map(|mutant| Path::new(&mutant.file)));
    let check = |files: &Files| type_check(root, "pins-mutants", files, &packages);
    attribute_errors(check, &files, || Ok(plain), describe_mutant_error)
}

fn describe_mutant_error(CompileError { file, line, message, .. }: &CompileError) -> String {
    format!(
        "{}:{line}: does not compile with its mutants: {message}\n  If a statement here cannot be \
         deleted, add it to UNSKIPPABLE in {GENERATOR}.",
        file.display()
    )
}

/// Type-checks a solution in today's handout, and returns the problems.
fn check_solution(root: &Path, solution: &Solution) -> Result<Vec<String>> {
    let files = solution.in_handout(root)?;
    let is_own = |file: &File| root.join(&file.source).starts_with(root.join(&solution.folder));
    let own = files.iter().filter(|(_, file)| is_own(file)).map(|(path, _)| path.as_path());
    let packages = packages_of(&files, own);

    let check = |files: &Files| type_check(root, "pins-handout", files, &packages);
    let without_solution = || Ok(solution.plan(root)?.files);
    attribute_errors(check, &files, without_solution, |error| {
        let is_in_solution = files.get(&error.file).is_some_and(is_own);
        describe_solution_error(error, solution, is_in_solution)
    })
}

/// Describes an error that a solution causes, in one of its own files or in the handout's.
fn describe_solution_error(
    error: &CompileError,
    solution: &Solution,
    is_in_solution: bool,
) -> String {
    let CompileError { file, line, message, .. } = error;
    let place = if is_in_solution {
        format!("{}/{}:{line}", solution.folder, file.display())
    } else {
        format!("{}, in a handout with {}", file.display(), solution.folder)
    };
    let advice = "\n  Students have written such code, so keep what it uses, or see \
                  maintenance/compat/README.md for a deliberate break.";
    format!("{place}: {message}{}", if solution.is_released() { advice } else { "" })
}

// Telling their errors from those of the tree around them.

/// Returns a line for each error that `check` finds in `files`.
///
/// `plain` makes the same tree without the bugs or the solution, and is called only after an error.
/// Errors of the plain tree are reported as its own, and `describe` words the remaining ones.
fn attribute_errors(
    check: impl Fn(&Files) -> Result<Vec<CompileError>>,
    files: &Files,
    plain: impl FnOnce() -> Result<Files>,
    describe: impl Fn(&CompileError) -> String,
) -> Result<Vec<String>> {
    let errors = check(files)?;
    if errors.is_empty() {
        return Ok(Vec::new());
    }

    let plain = plain()?;
    let plain_errors = check(&plain)?;
    let is_new = |error: &&CompileError| {
        !plain_errors.iter().any(|other| other.file == error.file && other.message == error.message)
    };
    let plain_problems = plain_errors.iter().map(|error| describe_plain(error, &plain));
    Ok(plain_problems.chain(errors.iter().filter(is_new).map(describe)).collect())
}

/// Names the source of the file with the error, and the files that stand in for ours in its crate.
fn describe_plain(error: &CompileError, files: &Files) -> String {
    let source = files.get(&error.file).map_or(&error.file, |file| &file.source);
    let mut text = format!("{}: {}", source.display(), error.message);
    let folder = error.file.ancestors().find(|folder| folder.ends_with("src"));
    for (path, file) in files {
        if folder.is_some_and(|folder| path.starts_with(folder)) && *path != file.source {
            let path = path.display();
            let source = file.source.display();
            text +=
                &format!("\n  In handouts, {path} is {source}, which may need the same change.");
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_error_is_traced_to_its_bug() {
        // Make one bug call a function that does not exist.
        let root = handout::root().unwrap();
        let mut bugs = Raft::Own.bugs(&root).unwrap();
        let broken = bugs.iter().position(|bug| bug.id == "half-is-a-majority").unwrap();
        bugs[broken].edits[0].new = "renamed()".to_owned();

        // Plant all bugs, and find the place at which the compiler would complain.
        let path = bugs[broken].edits[0].file.clone();
        let files = Raft::Own.planted_files(&root, &bugs).unwrap();
        let text = files[Path::new(&path)].text();
        let find = |(index, line): (usize, &str)| Some((index + 1, line.find("renamed()")? + 1));
        let (line, column) = text.lines().enumerate().find_map(find).unwrap();

        let error = CompileError::parse(&format!("{path}:{line}:{column}: error[E0425]: a: b"));
        let (bug, line) = bug_at(&error.unwrap(), &files, &bugs).unwrap();
        assert_eq!((bug.id.as_str(), line), ("half-is-a-majority", bugs[broken].edits[0].line));
        assert_eq!(CompileError::parse("a.rs:1:1: warning: unused"), None);
    }

    #[test]
    fn an_error_of_the_handout_itself_names_the_file_that_stands_in_for_ours() {
        let plain = Raft::Course.files(&handout::root().unwrap()).unwrap();
        let error = |line: &str| CompileError::parse(line).unwrap();

        // The empty tree stands for the one with a solution, which adds a second error.
        let check = |files: &Files| {
            let mut errors = vec![error("rsm/src/reader.rs:7:1: error: no method `renamed`")];
            if files.is_empty() {
                errors.push(error("rsm/src/reader.rs:9:1: error: its own"));
            }
            Ok(errors)
        };
        let blame = |error: &CompileError| format!("blamed: {}", error.message);
        let found = attribute_errors(check, &Files::new(), || Ok(plain), blame).unwrap();
        assert!(found[0].contains("rsm/src/lib.rs is solutions/rsm/src/lib.rs"), "{found:?}");
        assert_eq!(found[1..], ["blamed: error: its own"]);
    }
}
