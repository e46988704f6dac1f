//! The checks of a handout that need no build: it must not show a line of any solution, and each
//! `todo!` must be in a file that learners may edit.
//!
//! A handout's [`Plan`] has its files, and the lines that were left out of them. Those were either
//! cut from a file, or dropped with their whole file, for which a *skeleton* may stand in.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use anyhow::Result;
use handout::{Asked, File, LeftOut, Plan, Track};

use super::ALL_PARTS;

/// Lines of a solution with fewer characters than this reveal nothing, and do not count as leaks.
const MIN_LEAK_LENGTH: usize = 30;

/// The solution of lab 3 in the course track.
const COURSE_RAFT: &str = "solutions/raft";

/// Returns the problems. The provided files are the same in all handouts of a track, so it is
/// enough to read the one in which everything is still to be done.
pub fn check_texts(root: &Path, tracks: &[Track]) -> Result<Vec<String>> {
    let mut found = Vec::new();
    for track in tracks.iter().copied() {
        let plan = unsolved(root, track)?;
        let problems = [leaks(&plan), uneditable_stubs(&plan)].concat();
        found.extend(problems.iter().map(|text| format!("{}: {text}", track.name())));
    }
    Ok(found)
}

/// Plans the handout of all labs, and adds the lines of the model solutions to those that it must
/// not show.
pub fn unsolved(root: &Path, track: Track) -> Result<Plan> {
    let labs = handout::names(root, ALL_PARTS)?;
    let mut plan = Plan::new(root, Asked { track, labs, solved: Vec::new() })?;
    for File { source, bytes } in handout::solutions::files(root)?.into_values() {
        // Skip the model Raft: the course track already counts it as a solution, and the rules
        // track deliberately provides a Raft's tasks and RPCs.
        if !source.starts_with(COURSE_RAFT) {
            plan.left_out.extend(String::from_utf8(bytes)?.lines().map(|line| LeftOut {
                source: source.clone(),
                line: line.trim().to_owned(),
                with_file: true,
            }));
        }
    }
    Ok(plan)
}

/// A line without indentation, the signs that may quote it elsewhere, and a comment at its end.
fn bare(line: &str) -> &str {
    let line = line.trim().trim_start_matches(['/', '!', '#', '*', '>', '-', '+', ' ']);
    line.split(" //").next().unwrap_or(line).trim()
}

/// Whether a line is too common to reveal a solution. Declarations say what exists but not how it
/// works, every solution takes locks, and an empty match arm does nothing.
fn is_common(line: &str) -> bool {
    const STARTS: [&str; 10] =
        ["use ", "pub ", "pub(", "fn ", "impl ", "type ", "const ", "struct ", "enum ", ") -> "];
    STARTS.iter().any(|start| line.starts_with(start))
        || [".lock();", "=> {}"].iter().any(|end| line.ends_with(end))
}

/// Where a handout shows a line.
struct Occurrence<'a> {
    path: &'a Path,
    line_number: usize,
    is_skeleton: bool,
}

/// The first occurrence of each [bare] line of a handout.
fn shown_lines(plan: &Plan) -> BTreeMap<&str, Occurrence<'_>> {
    let mut shown = BTreeMap::new();
    for (path, file) in &plan.files {
        let is_skeleton = file.source.starts_with("lab/handout/data");
        for (line_number, line) in (1..).zip(file.text().lines()) {
            shown.entry(bare(line)).or_insert(Occurrence { path, line_number, is_skeleton });
        }
    }
    shown
}

/// Lines of the solutions' code that appear in the handout, even if in a comment or a document.
///
/// The solutions' comments and attributes are not looked for, because two files may well explain a
/// thing in the same words. An example in a paragraph that was cut counts as code.
fn leaks(plan: &Plan) -> Vec<String> {
    let shown = shown_lines(plan);
    let mut problems = Vec::new();
    let mut is_example = false;
    for LeftOut { source, line, with_file } in &plan.left_out {
        let is_comment = line.starts_with("//");
        if !is_comment || *with_file {
            is_example = false;
        } else if bare(line).starts_with("```") {
            is_example = !is_example;
        }
        let is_prose = is_comment && !is_example;
        let is_attribute = line.starts_with("#[") || line.starts_with("#![");
        if is_prose || is_attribute {
            continue;
        }

        let line = bare(line);
        let is_common = is_common(line) || plan.common.iter().any(|common| common == line);
        if line.chars().count() < MIN_LEAK_LENGTH || is_common {
            continue;
        }

        // The few lines that Raft's skeleton shares with its solution are listed as common.
        let may_be_in_skeleton = *with_file && !source.starts_with(COURSE_RAFT);
        if let Some(Occurrence { path, line_number, is_skeleton }) = shown.get(line)
            && !(may_be_in_skeleton && *is_skeleton)
        {
            problems.push(format!(
                "{}:{line_number}: has a line cut from {}. If it reveals nothing, add it to \
                 `common` in lab/handout/data/handout.toml: {line}",
                path.display(),
                source.display()
            ));
        }
    }
    problems.dedup();
    problems
}

/// Files with a `todo!` that learners may not write.
fn uneditable_stubs(plan: &Plan) -> Vec<String> {
    let is_wrong = |(path, file): &(&PathBuf, &File)| {
        file.text().contains("todo!(") && !plan.is_editable(path)
    };
    let files = plan.files.iter().filter(is_wrong);
    files.map(|(path, _)| format!("{}: has a todo!, and is not editable", path.display())).collect()
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn handouts_show_no_solution() {
        let problems = check_texts(&handout::root().unwrap(), &Track::ALL).unwrap();
        assert!(problems.is_empty(), "{problems:#?}");
    }

    #[test]
    fn a_model_solution_that_is_pasted_into_a_handout_is_found() {
        let root = handout::root().unwrap();
        let mut plan = unsolved(&root, Track::Course).unwrap();
        for (place, source) in [
            ("docs/labs/overview.md", "solutions/rsm/src/reader.rs"),
            ("raft/src/raft.rs", "solutions/raft/src/raft.rs"),
        ] {
            let file = plan.files.get_mut(Path::new(place)).unwrap();
            file.bytes = fs::read(root.join(source)).unwrap();
            let is_reported = |leak: &String| leak.starts_with(place) && leak.contains(source);
            assert!(leaks(&plan).iter().any(is_reported), "{source} in {place}");
        }
    }

    #[test]
    fn only_code_can_leak() {
        let leaks = |cut: &str, shown: &str| {
            let left_out = |line: &str| LeftOut {
                source: "rsm/src/reader.rs".into(),
                line: line.to_owned(),
                with_file: false,
            };
            let file = File { source: "raft/src/lib.rs".into(), bytes: shown.into() };
            let plan = Plan {
                parts: Vec::new(),
                files: BTreeMap::from([(file.source.clone(), file)]),
                editable: Vec::new(),
                left_out: cut.lines().map(left_out).collect(),
                common: Vec::new(),
            };
            leaks(&plan).len()
        };

        let prose = "the shorter paths, which programs may keep using";
        for start in ["//", "///", "//!", "#[doc(hidden)] //", "drop(state); //"] {
            let line = format!("{start} {prose}");
            assert_eq!(leaks(&line, &line) + leaks(&line, prose), 0, "{line}");
        }

        let code = "self.waiting.remove(&index).map(wake);";
        for shown in [code.to_owned(), format!("// {code}"), format!("{code} // reworded")] {
            assert_eq!(leaks(code, &shown), 1, "{shown}");
            assert_eq!(leaks(&format!("{code} // {prose}"), &shown), 1, "{shown}");
        }

        let documented = format!("/// ```\n/// {code}\n/// ```\n/// {prose}");
        assert_eq!(leaks(&documented, &documented), 1);
    }
}
