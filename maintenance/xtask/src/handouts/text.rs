//! Checks the text of a *handout*: the copy of the labs that learners get, without the solutions.
//!
//! Each `todo!` must be in a file that learners may edit, and no line of a solution may *leak*, for
//! example through a document that quotes it. A handout's [`Plan`] lists the lines that were left
//! out of it, so the search for leaks has three steps:
//!
//! 1. Take those left-out lines that are code ([`code_lines`]).
//! 2. Keep the ones that are distinctive enough to give something away ([`is_revealing`]).
//! 3. Look each of them up among all lines of the handout ([`shown_lines`]).
//!
//! A line was either cut from a file that learners get, or dropped with its whole file. In the
//! second case, learners may get a *skeleton* instead: a file with declarations and `todo!`s.
//!
//! An instructor who adds a lab naturally uses some lines that our tests and guides have had all
//! along, such as a sleep. Those are no leaks ([`common_lines_of`]).

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use anyhow::Result;
use handout::{Asked, File, LeftOut, Plan, Track};
use lab::parts::{LABS, Lab};

use super::ALL_PARTS;

/// Lines of a solution with fewer characters than this reveal nothing, and do not count as leaks.
const MIN_LEAK_LENGTH: usize = 30;

/// A file outside of an added lab leaks that lab's solution if it has this many of its lines.
const MIN_COPIED_LINES: usize = 3;

/// The solution of lab 3 in the course track.
const COURSE_RAFT: &str = "solutions/raft";

/// The folder from which skeletons come, unless a lab's entry names another one.
const SKELETONS: &str = "lab/handout/data";

/// Returns a line for each problem in these tracks, which are the editions of the labs.
///
/// The provided files are the same in all handouts of a track, so it is enough to read the one in
/// which everything is still to be done.
pub fn check_texts(root: &Path, tracks: &[Track]) -> Result<Vec<String>> {
    let mut found = Vec::new();
    for track in tracks.iter().copied() {
        let plan = unsolved(root, track)?;
        let problems = [find_leaks(&plan, &LABS.labs), uneditable_stubs(&plan)].concat();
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

/// Describes each line of a solution that the handout shows, even if in a comment or a document.
fn find_leaks(plan: &Plan, labs: &[Lab]) -> Vec<String> {
    let shown = shown_lines(plan, labs);
    let added_labs = labs.iter().filter(|lab| is_added(lab));
    let common: Vec<(&Lab, BTreeSet<&str>)> =
        added_labs.map(|lab| (lab, common_lines_of(lab, plan))).collect();

    let mut problems = Vec::new();
    for left_out in code_lines(&plan.left_out) {
        let code = normalise(&left_out.line);
        if !is_revealing(code, plan) {
            continue;
        }
        let Some(occurrence) = shown.get(code) else { continue };
        if occurrence.is_skeleton && skeleton_may_repeat(left_out) {
            continue;
        }
        if common.iter().any(|(lab, lines)| is_from(lab, left_out) && lines.contains(code)) {
            continue;
        }

        problems.push(format!(
            "{}:{}: has a line cut from {}. If it reveals nothing, add it to `common` in \
             lab/handout/data/handout.toml: {code}",
            occurrence.path.display(),
            occurrence.line_number,
            left_out.source.display()
        ));
    }
    problems.dedup();
    problems
}

/// Whether an instructor has added this lab. The skeletons of our own labs are all in one folder.
fn is_added(lab: &Lab) -> bool {
    lab.stubs.as_ref().is_some_and(|stubs| !Path::new(stubs).starts_with(SKELETONS))
}

/// Whether a line is from the solution of a lab.
fn is_from(lab: &Lab, left_out: &LeftOut) -> bool {
    left_out.source.starts_with(&lab.package)
}

/// The lines of an added lab's solution that the handout has by coincidence: in a file outside of
/// the lab's crate and guides, which has fewer than [`MIN_COPIED_LINES`] of them.
fn common_lines_of<'a>(lab: &Lab, plan: &'a Plan) -> BTreeSet<&'a str> {
    let solution: BTreeSet<&str> = code_lines(&plan.left_out)
        .into_iter()
        .filter(|left_out| is_from(lab, left_out))
        .map(|left_out| normalise(&left_out.line))
        .filter(|code| is_revealing(code, plan))
        .collect();

    let mut common = BTreeSet::new();
    for (path, file) in &plan.files {
        let is_guide = lab.parts.iter().any(|part| path == Path::new(&part.guide));
        if is_guide || path == Path::new(&lab.guide) || path.starts_with(&lab.package) {
            continue;
        }

        let lines = file.text().lines().map(normalise);
        let shared: BTreeSet<&str> = lines.filter(|code| solution.contains(code)).collect();
        if shared.len() < MIN_COPIED_LINES {
            common.extend(shared);
        }
    }
    common
}

/// The left-out lines without comments and attributes, in which two files may well use the same
/// words. But if a comment was cut from a file, the examples in it count as code.
fn code_lines(left_out: &[LeftOut]) -> Vec<&LeftOut> {
    let mut code = Vec::new();
    for block in left_out.chunk_by(|a, b| is_cut_comment(a) == is_cut_comment(b)) {
        if is_cut_comment(&block[0]) {
            code.extend(example_lines(block));
        } else {
            code.extend(block.iter().filter(|left_out| !is_comment_or_attribute(&left_out.line)));
        }
    }
    code
}

/// Whether a line is a comment that was cut from a file, and not dropped with its whole file.
fn is_cut_comment(left_out: &LeftOut) -> bool {
    left_out.line.starts_with("//") && !left_out.with_file
}

fn is_comment_or_attribute(line: &str) -> bool {
    ["//", "#[", "#!["].iter().any(|start| line.starts_with(start))
}

/// The lines of a comment that belong to Markdown code blocks.
fn example_lines(comment: &[LeftOut]) -> Vec<&LeftOut> {
    let mut lines = Vec::new();
    let mut is_in_example = false;
    for left_out in comment {
        if normalise(&left_out.line).starts_with("```") {
            is_in_example = !is_in_example;
        }
        if is_in_example {
            lines.push(left_out);
        }
    }
    lines
}

/// Whether a line of code says something about how a solution works.
fn is_revealing(code: &str, plan: &Plan) -> bool {
    const DECLARATION_STARTS: [&str; 10] =
        ["use ", "pub ", "pub(", "fn ", "impl ", "type ", "const ", "struct ", "enum ", ") -> "];

    let is_short = code.chars().count() < MIN_LEAK_LENGTH;
    let is_declaration = DECLARATION_STARTS.iter().any(|start| code.starts_with(start));
    // Every solution takes locks, and an empty match arm does nothing.
    let is_routine = code.ends_with(".lock();") || code.ends_with("=> {}");
    let is_listed_as_common = plan.common.iter().any(|common| common == code);
    !(is_short || is_declaration || is_routine || is_listed_as_common)
}

/// Whether a skeleton may have this line, as it may if the line's whole file was dropped. Raft is
/// checked more strictly: the few lines that its skeleton repeats must be listed as common.
fn skeleton_may_repeat(left_out: &LeftOut) -> bool {
    left_out.with_file && !left_out.source.starts_with(COURSE_RAFT)
}

/// Where a handout shows a line.
struct Occurrence<'a> {
    path: &'a Path,
    line_number: usize,
    is_skeleton: bool,
}

/// The first occurrence of each line of a handout, by its [normalised](normalise) text.
fn shown_lines<'a>(plan: &'a Plan, labs: &[Lab]) -> BTreeMap<&'a str, Occurrence<'a>> {
    let mut shown = BTreeMap::new();
    for (path, file) in &plan.files {
        let of_entries = labs.iter().filter_map(|lab| lab.stubs.as_deref());
        let is_skeleton =
            of_entries.chain([SKELETONS]).any(|folder| file.source.starts_with(folder));
        for (line_number, line) in (1..).zip(file.text().lines()) {
            shown.entry(normalise(line)).or_insert(Occurrence { path, line_number, is_skeleton });
        }
    }
    shown
}

/// Reduces a line to its code, so that it is also recognised in a comment, a list or a diff. For
/// example, both `/// save();` and `+ save(); // first` become `save();`.
fn normalise(line: &str) -> &str {
    let line = line.trim().trim_start_matches(['/', '!', '#', '*', '>', '-', '+', ' ']);
    line.split(" //").next().unwrap_or(line).trim()
}

/// Describes each file with a `todo!` that learners may not edit.
fn uneditable_stubs(plan: &Plan) -> Vec<String> {
    plan.files
        .iter()
        .filter(|(path, file)| file.text().contains("todo!(") && !plan.is_editable(path))
        .map(|(path, _)| format!("{}: has a todo!, and is not editable", path.display()))
        .collect()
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
            assert!(find_leaks(&plan, &LABS.labs).iter().any(is_reported), "{source} in {place}");
        }
    }

    const PROSE: &str = "the shorter paths, which programs may keep using";
    const CODE: &str = "self.waiting.remove(&index).map(wake);";

    /// The number of leaks if the lines `cut` were left out, and another file has those in `shown`.
    fn count_leaks(cut: &str, shown: &str) -> usize {
        let left_out = |line: &str| LeftOut {
            source: "rsm/src/reader.rs".into(),
            line: line.to_owned(),
            with_file: false,
        };
        let file = File { source: "raft/src/lib.rs".into(), bytes: shown.into() };
        let plan = Plan {
            files: BTreeMap::from([(file.source.clone(), file)]),
            left_out: cut.lines().map(left_out).collect(),
            ..Plan::default()
        };

        find_leaks(&plan, &[]).len()
    }

    #[test]
    fn only_code_can_leak() {
        for start in ["//", "///", "//!", "#[doc(hidden)] //", "drop(state); //"] {
            let line = format!("{start} {PROSE}");
            assert_eq!(count_leaks(&line, &line) + count_leaks(&line, PROSE), 0, "{line}");
        }
    }

    #[test]
    fn code_leaks_whatever_comments_surround_it() {
        for shown in [CODE.to_owned(), format!("// {CODE}"), format!("{CODE} // reworded")] {
            assert_eq!(count_leaks(CODE, &shown), 1, "{shown}");
            assert_eq!(count_leaks(&format!("{CODE} // {PROSE}"), &shown), 1, "{shown}");
        }
    }

    #[test]
    fn an_example_in_a_cut_comment_can_leak() {
        let documented = format!("/// ```\n/// {CODE}\n/// ```\n/// {PROSE}");
        assert_eq!(count_leaks(&documented, &documented), 1);
    }

    /// The solution of a lab 6, in `ranges/src`.
    const SOLUTION: [&str; 3] = [
        "labrt::sleep(Duration::from_millis(50));",
        "self.ranges.retain(|range| range.from < range.to);",
        "self.outgoing = Some(self.cells.split_off(&key));",
    ];

    /// The number of leaks if lab 6 has its stubs in this folder, and each of the files at `paths`
    /// shows these `lines`.
    fn count_leaks_of_lab_6(stubs: &str, paths: &[&str], lines: &[&str]) -> usize {
        let entry = serde_json::json!({
            "lab": "6", "crate": "ranges", "guide": "docs/labs/6.md", "stubs": stubs,
            "parts": [{ "part": "6a", "title": "ranges" }],
        });
        let lab: Lab = serde_json::from_value(entry).unwrap();

        let left_out = |line: &str| LeftOut {
            source: "ranges/src/store.rs".into(),
            line: line.to_owned(),
            with_file: true,
        };
        let file = |path: &str| File { source: path.into(), bytes: lines.join("\n").into() };
        let plan = Plan {
            files: paths.iter().map(|&path| (path.into(), file(path))).collect(),
            left_out: SOLUTION.map(left_out).into(),
            ..Plan::default()
        };
        find_leaks(&plan, &[lab]).len()
    }

    #[test]
    fn an_added_lab_may_share_a_few_lines_with_the_other_labs() {
        let old_test = "kvraft/tests/lab/main.rs";
        for paths in [&[old_test][..], &["docs/labs/4.md"], &[old_test, "ranges/tests/main.rs"]] {
            assert_eq!(count_leaks_of_lab_6("ranges/stubs", paths, &SOLUTION[..2]), 0, "{paths:?}");
        }
    }

    #[test]
    fn an_added_lab_leaks_through_one_line_of_its_own_files_or_a_passage_elsewhere() {
        for own_file in ["docs/labs/6.md", "ranges/tests/main.rs"] {
            assert_eq!(count_leaks_of_lab_6("ranges/stubs", &[own_file], &SOLUTION[..1]), 1);
        }
        assert_eq!(count_leaks_of_lab_6("ranges/stubs", &["docs/labs/4.md"], &SOLUTION), 3);
    }

    #[test]
    fn one_of_our_own_labs_leaks_through_one_line_anywhere() {
        let stubs = format!("{SKELETONS}/stubs/ranges");
        assert_eq!(count_leaks_of_lab_6(&stubs, &["docs/labs/4.md"], &SOLUTION[..1]), 1);
    }
}
