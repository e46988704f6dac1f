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

use crate::{edits, places};

/// The regions of all sources, by file, in the order of their lines.
#[derive(Debug)]
pub struct Cuts(BTreeMap<String, Vec<Region>>);

#[derive(Debug, Default)]
struct Region {
    /// Line numbers start at 0.
    lines: Range<usize>,
    conditions: String,
    /// How many of its first lines belong to a solution.
    solution: usize,
    new: String,
}

impl Cuts {
    /// Reads the lists, and finds their lines in the sources.
    pub fn read(root: &Path) -> Result<Cuts> {
        Cuts::read_for(root, |_| true)
    }

    /// Like [`read`](Cuts::read), but only for the files that are `wanted`. Others stay whole.
    pub fn read_for(root: &Path, wanted: impl Fn(&str) -> bool) -> Result<Cuts> {
        let mut cuts: BTreeMap<String, Vec<Region>> = BTreeMap::new();
        let mut problems = Vec::new();
        let names = fs::read_dir(root.join("lab/handout/data"))?
            .map(|entry| Ok(format!("lab/handout/data/{}", entry?.file_name().to_string_lossy())))
            .collect::<Result<BTreeSet<String>>>()?;
        for name in names.iter().filter(|name| name.ends_with(".cuts")) {
            let text = fs::read_to_string(root.join(name)).with_context(|| name.clone())?;
            let entries = edits::parse(&text, &["task", "cut"]).with_context(|| name.clone())?;
            let edits = entries.iter().flat_map(|it| it.edits.iter().map(move |edit| (it, edit)));
            for (entry, edit) in edits.filter(|(_, edit)| wanted(&edit.file)) {
                let (file, conditions) = (&edit.file, entry.text.clone());
                let is_task = entry.word == "task";
                let source = crate::read_source(root, file).context("cannot be read");
                let source = source.map(|bytes| String::from_utf8_lossy(&bytes).into_owned());
                match source.and_then(|source| places::find(&source, edit)) {
                    Ok((lines, new)) => {
                        let solution = if is_task { lines.len() } else { 0 };
                        let region = Region { lines, conditions, solution, new };
                        cuts.entry(file.clone()).or_default().push(region);
                    }
                    Err(problem) => {
                        problems.push(format!("{name}:{}: {file}: {problem:#}", edit.line));
                        if is_task && !edit.new.is_empty() {
                            problems.push(format!(
                                "  Learners write these lines ({conditions}). If their task after \
                                 `+` is still right, correct the lines after `-`."
                            ));
                        }
                    }
                }
            }
        }
        for (file, regions) in &mut cuts {
            sort(regions);
            let overlap = |(at, region): (usize, &Region)| {
                let mut before = regions[..at].iter().map(|it| it.lines.clone());
                before.any(|it| it.contains(&region.lines.start) && it.end < region.lines.end)
            };
            if let Some(at) = regions.iter().enumerate().position(overlap) {
                let line = regions[at].lines.start + 1;
                problems
                    .push(format!("{file}:{line}: two regions of lab/handout/data/*.cuts overlap"));
            }
        }
        if !problems.is_empty() {
            bail!(
                "lab/handout/data/*.cuts no longer matches the sources:\n{}",
                problems.join("\n")
            );
        }
        Ok(Cuts(cuts))
    }

    /// Returns the handout's version of a file, and the solution lines that were removed from it.
    /// `holds` evaluates conditions.
    pub fn apply<'a>(
        &self,
        file: &str,
        text: &'a str,
        holds: impl Fn(&str) -> Result<bool>,
    ) -> Result<(String, Vec<&'a str>)> {
        let marked = marked(text)?;
        let regions = match (file.starts_with("lab/handout/data/"), marked.first()) {
            (false, Some(Region { lines, .. })) => {
                bail!("line {}: regions must be listed in lab/handout/data/*.cuts", lines.start + 1)
            }
            (false, None) => self.0.get(file).map(Vec::as_slice).unwrap_or_default(),
            (true, _) => &marked,
        };
        let lines: Vec<&str> = text.split_inclusive('\n').collect();
        let (mut shown, mut left_out, mut at) = (String::new(), Vec::new(), 0);
        for Region { lines: Range { start, end }, conditions, solution, new } in regions {
            // Skip a region that is nested in one that has already been cut.
            if holds(conditions)? && *start >= at {
                shown.extend(lines[at..*start].iter().copied());
                shown.push_str(new);
                left_out.extend(&lines[*start..start + solution]);
                at = *end;
            }
        }
        shown.extend(lines[at..].iter().copied());
        Ok((shown, left_out))
    }
}

/// Sorts regions by their first line, with outer regions before nested ones.
fn sort(regions: &mut [Region]) {
    regions.sort_by_key(|region| (region.lines.start, Reverse(region.lines.end)));
}

/// Finds the regions that are marked by comments. The markers and the lines after `else` become
/// separate regions, which are always cut.
fn marked(text: &str) -> Result<Vec<Region>> {
    let lines: Vec<&str> = text.lines().collect();
    let mut regions = Vec::new();
    let hide = |lines| Region { lines, conditions: "all".to_owned(), ..Region::default() };
    // For each open region: its first line, the conditions, whether it is a task, and its `else`.
    let mut open: Vec<(usize, &str, bool, Option<usize>)> = Vec::new();
    for (at, line) in lines.iter().enumerate() {
        let line = line.trim().trim_end_matches(" -->");
        let comment = ["// ", "# ", "<!-- "].iter().find_map(|sign| line.strip_prefix(sign));
        let begin = comment.and_then(|it| it.strip_prefix("handout ")?.split_once(": "));
        if let Some((conditions, word @ ("task" | "cut"))) = begin {
            regions.push(hide(at..at + 1));
            open.push((at, conditions, word == "task", None));
        } else if comment == Some("else")
            && let Some((.., other)) = open.last_mut()
        {
            if other.replace(at).is_some() {
                bail!("line {}: a second `else`", at + 1);
            }
        } else if comment == Some("end")
            && let Some((first, conditions, is_task, other)) = open.pop()
        {
            let solved = other.unwrap_or(at);
            regions.push(hide(solved..at + 1));
            regions.push(Region {
                lines: first..at + 1,
                conditions: conditions.to_owned(),
                solution: if is_task { solved - first } else { 0 },
                new: lines[at.min(solved + 1)..at].iter().map(|line| uncomment(line)).collect(),
            });
        }
    }
    if let Some((first, ..)) = open.first() {
        bail!("line {}: the region has no end", first + 1);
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
        let none = Cuts(BTreeMap::new());
        let without = |parts: &[&str]| {
            let holds = |part: &str| Ok(part == "all" || parts.contains(&part));
            let (text, left_out) = none.apply("lab/handout/data/a.rs", MARKED, holds).unwrap();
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
        let none = Cuts(BTreeMap::new());
        let error = |file, text| none.apply(file, text, |_| Ok(true)).unwrap_err().to_string();
        let file = "lab/handout/data/a.rs";
        assert_eq!(error(file, "x\n// handout 3A: task\n"), "line 2: the region has no end");
        let twice = "// handout 3A: task\n// else\n// else\n// end\n";
        assert_eq!(error(file, twice), "line 3: a second `else`");
        let source = error("a.rs", "x\n// handout 3A: task\n// end\n");
        assert!(source.starts_with("line 2: regions must be listed"), "{source}");
        let unknown = "// handout 9: task\n// end\n";
        assert!(none.apply(file, unknown, |_| bail!("unknown")).is_err());
    }
}
