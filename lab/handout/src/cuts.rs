//! Cuts *regions* out of files. A region is a range of lines that a handout omits or replaces.
//!
//! The source files contain only the solution, so their regions are listed in
//! `lab/handout/data/*.cuts`:
//!
//! ```text
//! task rules 3A                       `task`: learners write it; `cut`: it is only left out
//!     file: raft/core/src/consensus/quorum.rs
//!     - servers as usize / 2 + 1
//!     + todo!("3A: how many of {servers} servers are a majority? (§5.2)")
//!
//! cut all
//!     file: rsm/src/state_machine.rs
//!     - <fn copy_to_save>             an item, with its comments
//! ```
//! [`edits`] describes the format, and [`places`] how the lines after `-` are found. Code that has
//! a replacement is quoted in full, so that any change to it is noticed.
//!
//! Files that exist only for handouts mark their regions with comments instead: see [`markers`].
//!
//! A region is cut only if all its conditions hold. A condition is one of the following: a part of
//! the labs, such as `3B`, which holds if learners have to write that part; the name of a track,
//! which holds in that track's handout; `without-` and a lab, as in `without-5`, which holds if
//! the handout leaves that lab out; or `all`, which always holds.

mod markers;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::ops::Range;
use std::path::Path;

use anyhow::{Context as _, Result, bail};

use crate::edits::{self, Edit, Entry};
use crate::places;

/// The folder of the lists, and of the files that exist only for handouts.
const DATA: &str = "lab/handout/data/";

/// The regions of all sources, by file, in the order of their lines.
#[derive(Debug, Default)]
pub struct Cuts {
    by_file: BTreeMap<String, Vec<Region>>,
}

/// The result of cutting one file.
#[derive(Debug)]
pub struct CutFile<'a> {
    /// The handout's version of the file.
    pub text: String,
    /// Those of the removed lines that learners have to write.
    pub solution_lines: Vec<&'a str>,
}

/// Lines of one file that are cut if their conditions hold. Regions may nest.
#[derive(Debug, Default)]
struct Region {
    /// Line numbers start at 0.
    lines: Range<usize>,
    /// Separated by spaces, as in `rules 3A`.
    conditions: String,
    /// How many of its first lines belong to a solution.
    solution_lines: usize,
    /// The text that takes the place of the lines.
    replacement: String,
}

impl Region {
    /// Finds the lines that an `edit` of a list's `entry` quotes.
    fn locate(root: &Path, entry: &Entry, edit: &Edit) -> Result<Region> {
        let source = crate::read_source(root, &edit.file).context("cannot be read")?;
        let (lines, replacement) = places::find(&String::from_utf8_lossy(&source), edit)?;
        let solution_lines = if entry.word == "task" { lines.len() } else { 0 };
        Ok(Region { lines, conditions: entry.text.clone(), solution_lines, replacement })
    }

    /// Lines that no handout has.
    fn always_cut(lines: Range<usize>) -> Region {
        Region { lines, conditions: "all".to_owned(), ..Region::default() }
    }

    /// Whether this region begins inside `other` and ends after it.
    fn crosses(&self, other: &Region) -> bool {
        other.lines.contains(&self.lines.start) && other.lines.end < self.lines.end
    }
}

impl Cuts {
    /// Reads the lists, and finds their lines in the sources.
    pub fn read(root: &Path) -> Result<Cuts> {
        Cuts::read_for(root, |_| true)
    }

    /// Like [`read`](Cuts::read), but only for the files that are `wanted`. Others stay whole.
    pub fn read_for(root: &Path, wanted: impl Fn(&str) -> bool) -> Result<Cuts> {
        let mut cuts = Cuts::default();
        // Mismatches are collected, so that one run reports all outdated entries.
        let mut problems = Vec::new();
        for list in list_paths(root)? {
            problems.extend(cuts.add_list(root, &list, &wanted)?);
        }

        for (file, regions) in &mut cuts.by_file {
            sort(regions);
            if let Some(region) = first_overlap(regions) {
                let line = region.lines.start + 1;
                problems.push(format!("{file}:{line}: two regions of {DATA}*.cuts overlap"));
            }
        }

        if !problems.is_empty() {
            bail!(
                "lab/handout/data/*.cuts no longer matches the sources:\n{}",
                problems.join("\n")
            );
        }
        Ok(cuts)
    }

    /// Adds the regions of one `.cuts` file. Returns a message for each that was not found.
    fn add_list(
        &mut self,
        root: &Path,
        list: &str,
        wanted: impl Fn(&str) -> bool,
    ) -> Result<Vec<String>> {
        let text = fs::read_to_string(root.join(list)).with_context(|| list.to_owned())?;
        let entries = edits::parse(&text, &["task", "cut"]).with_context(|| list.to_owned())?;

        let mut problems = Vec::new();
        for entry in &entries {
            for edit in entry.edits.iter().filter(|edit| wanted(&edit.file)) {
                match Region::locate(root, entry, edit) {
                    Ok(region) => self.by_file.entry(edit.file.clone()).or_default().push(region),
                    Err(error) => problems.push(describe_mismatch(list, entry, edit, &error)),
                }
            }
        }
        Ok(problems)
    }

    /// Cuts those regions out of the `text` of `file` for whose conditions `holds` returns true.
    pub fn apply<'a>(
        &self,
        file: &str,
        text: &'a str,
        holds: impl Fn(&str) -> Result<bool>,
    ) -> Result<CutFile<'a>> {
        // Marker comments are allowed only in the files that exist for handouts alone.
        let marked = markers::marked_regions(text)?;
        let regions = if file.starts_with(DATA) {
            marked.as_slice()
        } else if let Some(region) = marked.first() {
            bail!("line {}: regions must be listed in {DATA}*.cuts", region.lines.start + 1);
        } else {
            self.by_file.get(file).map(Vec::as_slice).unwrap_or_default()
        };

        let lines: Vec<&str> = text.split_inclusive('\n').collect();
        let mut shown = String::new();
        let mut left_out = Vec::new();
        let mut next_line = 0;
        for region in regions {
            let Range { start, end } = region.lines;
            let is_within_earlier_cut = start < next_line;
            if holds(&region.conditions)? && !is_within_earlier_cut {
                shown.extend(lines[next_line..start].iter().copied());
                shown.push_str(&region.replacement);
                left_out.extend(&lines[start..start + region.solution_lines]);
                next_line = end;
            }
        }
        shown.extend(lines[next_line..].iter().copied());
        Ok(CutFile { text: shown, solution_lines: left_out })
    }
}

/// The paths of all lists, relative to `root`.
fn list_paths(root: &Path) -> Result<BTreeSet<String>> {
    let mut paths = BTreeSet::new();
    for entry in fs::read_dir(root.join(DATA))? {
        let path = format!("{DATA}{}", entry?.file_name().to_string_lossy());
        if path.ends_with(".cuts") {
            paths.insert(path);
        }
    }
    Ok(paths)
}

/// The message for an edit in `list` whose lines were not found.
fn describe_mismatch(list: &str, entry: &Entry, edit: &Edit, error: &anyhow::Error) -> String {
    let mut message = format!("{list}:{}: {}: {error:#}", edit.line, edit.file);
    if entry.word == "task" && !edit.new.is_empty() {
        message += &format!(
            "\n  Learners write these lines ({}). If their task after `+` is still right, correct \
             the lines after `-`.",
            entry.text
        );
    }
    message
}

/// The first of these sorted regions that lies partly in another. Complete nesting is allowed.
fn first_overlap(regions: &[Region]) -> Option<&Region> {
    regions
        .iter()
        .enumerate()
        .find(|(index, region)| regions[..*index].iter().any(|earlier| region.crosses(earlier)))
        .map(|(_, region)| region)
}

/// Sorts regions by their first line, with outer regions before nested ones.
fn sort(regions: &mut [Region]) {
    regions.sort_by_key(|region| (region.lines.start, Reverse(region.lines.end)));
}

#[cfg(test)]
mod tests {
    use super::*;

    const MARKED: &str = "\
fn elect() {
    // handout 3A: task
    vote();
    // handout 3B: task
    compare_logs();
    // else
    // // 3B: compare the logs
    // end
    // else
    // todo!(\"3A: vote\")
    //
    // end
}
// an end of a sentence
";

    /// Cuts [`MARKED`] for learners who write these parts.
    fn cut_for(parts: &[&str]) -> CutFile<'static> {
        let holds = |part: &str| Ok(part == "all" || parts.contains(&part));
        Cuts::default().apply("lab/handout/data/a.rs", MARKED, holds).unwrap()
    }

    #[test]
    fn regions_are_cut_by_their_conditions() {
        let with_body = |body| format!("fn elect() {{\n{body}}}\n// an end of a sentence\n");

        let both = cut_for(&["3A", "3B"]);
        assert_eq!(both.text, with_body("    todo!(\"3A: vote\")\n\n"));
        assert!(both.solution_lines.contains(&"    vote();\n"));

        let inner = cut_for(&["3B"]);
        assert_eq!(inner.text, with_body("    vote();\n    // 3B: compare the logs\n"));
        assert!(!inner.solution_lines.contains(&"    vote();\n"));

        let neither = cut_for(&[]);
        assert_eq!(neither.text, with_body("    vote();\n    compare_logs();\n"));
        assert!(!neither.solution_lines.contains(&"    vote();\n"));
    }

    #[test]
    fn broken_regions_are_errors() {
        let no_lists = Cuts::default();
        let error = |file, text| no_lists.apply(file, text, |_| Ok(true)).unwrap_err().to_string();
        let file = "lab/handout/data/a.rs";
        assert_eq!(error(file, "x\n// handout 3A: task\n"), "line 2: the region has no end");
        let twice = "// handout 3A: task\n// else\n// else\n// end\n";
        assert_eq!(error(file, twice), "line 3: a second `else`");
        let source = error("a.rs", "x\n// handout 3A: task\n// end\n");
        assert!(source.starts_with("line 2: regions must be listed"), "{source}");
        let unknown = "// handout 9: task\n// end\n";
        assert!(no_lists.apply(file, unknown, |_| bail!("unknown")).is_err());
    }
}
