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
//!     file: rsm/src/lib.rs
//!     - <fn snapshot_now>             an item, with its comments
//! ```
//! [`edits`] describes the format, and [`places`] how the lines after `-` are found. Code that has
//! a replacement is quoted in full, so that any change to it is noticed.
//!
//! Files that exist only for handouts mark their regions with comments instead. These marker
//! comments are removed from the handout:
//!
//! ```text
//!   // handout 3B: task               in TOML `# …`, in Markdown `<!-- … -->`
//!   …the solution…                    may have regions itself
//!   // else                           optional
//!   // todo!("3B: …")                 what takes its place, as comments
//!   // end
//! ```
//! A region is cut only if all its conditions hold. A condition is one of the following: a part of
//! the labs, such as `3B`, which holds if learners have to write that part; the name of a track,
//! which holds in that track's handout; `without-1`, `without-5` or `without-kv3`, which hold if
//! the handout leaves that lab out; or `all`, which always holds.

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

#[derive(Debug, Default)]
struct Region {
    /// Line numbers start at 0.
    lines: Range<usize>,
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
        let mut problems = Vec::new();
        for list in list_paths(root)? {
            let text = fs::read_to_string(root.join(&list)).with_context(|| list.clone())?;
            for entry in edits::parse(&text, &["task", "cut"]).with_context(|| list.clone())? {
                for edit in entry.edits.iter().filter(|edit| wanted(&edit.file)) {
                    match Region::locate(root, &entry, edit) {
                        Ok(region) => {
                            cuts.by_file.entry(edit.file.clone()).or_default().push(region)
                        }
                        Err(error) => problems.push(describe_mismatch(&list, &entry, edit, &error)),
                    }
                }
            }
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

    /// Returns the handout's version of a file, and the solution lines that were removed from it.
    /// `holds` evaluates conditions.
    pub fn apply<'a>(
        &self,
        file: &str,
        text: &'a str,
        holds: impl Fn(&str) -> Result<bool>,
    ) -> Result<(String, Vec<&'a str>)> {
        let marked = marked_regions(text)?;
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
        Ok((shown, left_out))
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

/// A comment that delimits a region.
enum Marker<'a> {
    Begin { conditions: &'a str, is_task: bool },
    Else,
    End,
}

impl Marker<'_> {
    fn parse(line: &str) -> Option<Marker<'_>> {
        let line = line.trim().trim_end_matches(" -->");
        match ["// ", "# ", "<!-- "].iter().find_map(|sign| line.strip_prefix(sign))? {
            "else" => Some(Marker::Else),
            "end" => Some(Marker::End),
            comment => match comment.strip_prefix("handout ")?.split_once(": ")? {
                (conditions, "task") => Some(Marker::Begin { conditions, is_task: true }),
                (conditions, "cut") => Some(Marker::Begin { conditions, is_task: false }),
                _ => None,
            },
        }
    }
}

/// A marked region whose `end` has not been read yet.
struct OpenRegion<'a> {
    begin_line: usize,
    else_line: Option<usize>,
    conditions: &'a str,
    is_task: bool,
}

impl OpenRegion<'_> {
    /// Returns the region itself, and two that remove its markers and its `else` branch even if the
    /// solution stays. `lines` are those of the whole file.
    fn close(self, end_line: usize, lines: &[&str]) -> [Region; 3] {
        let solution_end = self.else_line.unwrap_or(end_line);
        let replacement_start = self.else_line.map_or(end_line, |line| line + 1);
        let whole = Region {
            lines: self.begin_line..end_line + 1,
            conditions: self.conditions.to_owned(),
            solution_lines: if self.is_task { solution_end - self.begin_line } else { 0 },
            replacement: lines[replacement_start..end_line]
                .iter()
                .copied()
                .map(uncomment)
                .collect(),
        };
        let head = Region::always_cut(self.begin_line..self.begin_line + 1);
        let tail = Region::always_cut(solution_end..end_line + 1);
        [whole, head, tail]
    }
}

/// Finds the regions that are marked by comments. Outside of a region, `else` and `end` are
/// ordinary comments.
fn marked_regions(text: &str) -> Result<Vec<Region>> {
    let lines: Vec<&str> = text.lines().collect();
    let mut regions = Vec::new();
    let mut open = Vec::new();
    for (index, line) in lines.iter().enumerate() {
        match Marker::parse(line) {
            Some(Marker::Begin { conditions, is_task }) => {
                open.push(OpenRegion { begin_line: index, else_line: None, conditions, is_task });
            }
            Some(Marker::Else) => {
                let Some(region) = open.last_mut() else { continue };
                if region.else_line.is_some() {
                    bail!("line {}: a second `else`", index + 1);
                }
                region.else_line = Some(index);
            }
            Some(Marker::End) => {
                let Some(region) = open.pop() else { continue };
                regions.extend(region.close(index, &lines));
            }
            None => {}
        }
    }

    if let Some(region) = open.first() {
        bail!("line {}: the region has no end", region.begin_line + 1);
    }
    sort(&mut regions);
    Ok(regions)
}

/// `    // let x;` becomes `    let x;`.
fn uncomment(line: &str) -> String {
    let code = line.trim_start();
    let indent = &line[..line.len() - code.len()];
    let code = code.strip_prefix("//").or_else(|| code.strip_prefix('#')).unwrap_or(code);
    match code.trim_end() {
        "" => "\n".to_owned(),
        _ => format!("{indent}{}\n", code.strip_prefix(' ').unwrap_or(code)),
    }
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

    #[test]
    fn regions_are_cut_by_their_conditions() {
        let no_lists = Cuts::default();
        let without = |parts: &[&str]| {
            let holds = |part: &str| Ok(part == "all" || parts.contains(&part));
            let (text, left_out) = no_lists.apply("lab/handout/data/a.rs", MARKED, holds).unwrap();
            let body = text.strip_prefix("fn elect() {\n").unwrap();
            let body = body.strip_suffix("}\n// an end of a sentence\n").unwrap().to_owned();
            (body, left_out.contains(&"    vote();\n"))
        };
        assert_eq!(without(&["3A", "3B"]), ("    todo!(\"3A: vote\")\n\n".to_owned(), true));
        let half = "    vote();\n    // 3B: compare the logs\n";
        assert_eq!(without(&["3B"]), (half.to_owned(), false));
        assert_eq!(without(&[]), ("    vote();\n    compare_logs();\n".to_owned(), false));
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
