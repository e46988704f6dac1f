//! Removes marked regions from a text with [`cut`], and puts them back with [`restore`]. This turns
//! a solution into a file for a *handout*, the learners' copy of the labs.
//!
//! This module is deprecated, and stays for programs of earlier releases. [`Plan`](crate::Plan)
//! makes handouts from the lists `lab/handout/data/*.cuts` instead.
//!
//! ```text
//!   // handout 3B: task          the words before the colon are conditions; all must hold
//!                                (`cut` instead of `task`: left out, and not a learner's task)
//!   …the solution…               kept if a condition does not hold; may have regions itself
//!   // else                      optional
//!   // todo!("3B: …")            what takes its place, as comments
//!   // end
//! ```
//! The markers are comments, so the solution compiles as it stands. In TOML files they begin with
//! `#`; in Markdown they are `<!-- handout all: cut -->` and `<!-- end -->`. A condition is a part
//! of the labs, which holds while the part is to be done; a track; or `all`. Markers never appear
//! in a handout.
#![allow(deprecated, reason = "the items of this module use each other")]

use anyhow::{Result, bail};

/// The content of a file. Use [`File::text`](crate::File::text) or `File::bytes` instead.
#[derive(Debug)]
pub enum Content {
    Text(Cut),
    Binary(Vec<u8>),
}

/// A text without its regions, and what is needed to undo that.
#[derive(Debug, PartialEq, Eq)]
pub struct Cut {
    pub text: String,
    pub changes: Vec<Change>,
}

/// Lines that were replaced: markers, and whatever of a region is not in the handout.
#[derive(Debug, PartialEq, Eq)]
pub struct Change {
    /// Number of lines of the handout before the change.
    pub at: usize,
    /// Number of lines that the handout has instead.
    pub inserted: usize,
    pub original: Vec<String>,
    /// Whether the original lines belong to a solution. That is true for a `task` region, but not
    /// for a `cut` region or for markers.
    pub is_solution: bool,
}

/// A comment that delimits a region.
enum Marker<'a> {
    Begin { conditions: &'a str, is_task: bool },
    Else,
    End,
}

/// The marker in a line.
fn marker(line: &str) -> Option<Marker<'_>> {
    let line = line.trim();
    let in_markdown = || line.strip_prefix("<!-- ")?.strip_suffix(" -->");
    let rest = line.strip_prefix("// ").or_else(|| line.strip_prefix("# ")).or_else(in_markdown)?;
    match rest {
        "else" => Some(Marker::Else),
        "end" => Some(Marker::End),
        _ => match rest.strip_prefix("handout ")?.split_once(": ")? {
            (conditions, "task") => Some(Marker::Begin { conditions, is_task: true }),
            (conditions, "cut") => Some(Marker::Begin { conditions, is_task: false }),
            _ => None,
        },
    }
}

/// A region that is open while its lines are read.
struct OpenRegion {
    /// The line of its first marker, from 1.
    line: usize,
    /// Whether its conditions hold, so that the `else` branch replaces the solution.
    holds: bool,
    is_task: bool,
    /// Whether its `else` marker has been read.
    in_else: bool,
}

impl OpenRegion {
    fn is_in_removed_solution(&self) -> bool {
        self.holds && !self.in_else
    }

    /// Whether the branch that is being read is the one that the handout lacks.
    fn is_in_hidden_branch(&self) -> bool {
        if self.in_else { !self.holds } else { self.holds }
    }
}

/// What happens to a line of the source.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Action {
    Keep,
    /// The line is in an `else` branch that replaces a solution.
    Uncomment,
    /// The line is a marker, or is in a `cut` region or an unused `else` branch.
    Remove,
    /// The line is one that learners have to write.
    RemoveSolution,
}

impl Action {
    /// The action for a line that is not a marker, inside the `open` regions.
    fn inside(open: &[OpenRegion]) -> Action {
        if open.iter().any(|region| region.is_in_removed_solution() && region.is_task) {
            Action::RemoveSolution
        } else if open.iter().any(OpenRegion::is_in_removed_solution) {
            Action::Remove
        } else if !open.iter().any(|region| region.in_else) {
            Action::Keep
        } else if open.last().is_some_and(|region| region.holds) {
            Action::Uncomment
        } else {
            Action::Remove
        }
    }
}

/// Builds a [`Cut`] line by line.
#[derive(Default)]
struct Writer {
    text: String,
    /// The number of lines in `text`.
    line_count: usize,
    changes: Vec<Change>,
}

impl Writer {
    fn add(&mut self, line: &str, action: Action) {
        if action != Action::Keep {
            self.record_change(line, action);
        }
        match action {
            Action::Keep => self.text.push_str(line),
            Action::Uncomment => self.text.push_str(&uncomment(line)),
            Action::Remove | Action::RemoveSolution => return,
        }
        self.line_count += 1;
    }

    /// Extends the last change if that is adjacent and of the same kind, and otherwise begins one.
    fn record_change(&mut self, line: &str, action: Action) {
        let at = self.line_count;
        let inserted = usize::from(action == Action::Uncomment);
        let is_solution = action == Action::RemoveSolution;
        match self.changes.last_mut() {
            Some(last) if last.at + last.inserted == at && last.is_solution == is_solution => {
                last.original.push(line.to_owned());
                last.inserted += inserted;
            }
            _ => self.changes.push(Change {
                at,
                inserted,
                original: vec![line.to_owned()],
                is_solution,
            }),
        }
    }
}

/// Applies the regions of a file. `holds` evaluates one condition.
///
/// # Errors
/// If the markers of a region are unbalanced, or a condition is unknown.
pub fn cut(source: &str, mut holds: impl FnMut(&str) -> Result<bool>) -> Result<Cut> {
    let mut writer = Writer::default();
    let mut open: Vec<OpenRegion> = Vec::new();
    for (number, line) in (1..).zip(source.split_inclusive('\n')) {
        let action = match (marker(line), open.last_mut()) {
            (Some(Marker::Begin { conditions, is_task }), _) => {
                let is_hidden = open.iter().any(OpenRegion::is_in_hidden_branch);
                let applies = all_hold(conditions, &mut holds)? && !is_hidden;
                open.push(OpenRegion { line: number, holds: applies, is_task, in_else: false });
                Action::Remove
            }
            (Some(Marker::Else), Some(region)) => {
                if region.in_else {
                    bail!("line {number}: `else` without a region");
                }
                region.in_else = true;
                Action::Remove
            }
            (Some(Marker::End), Some(_)) => {
                open.pop();
                Action::Remove
            }
            // Outside a region, `else` and `end` are ordinary comments.
            _ => Action::inside(&open),
        };
        writer.add(line, action);
    }

    if let Some(region) = open.first() {
        bail!("line {}: the region has no end", region.line);
    }
    Ok(Cut { text: writer.text, changes: writer.changes })
}

/// Evaluates every condition, even after one has failed, so that an unknown one is always reported.
fn all_hold(conditions: &str, mut holds: impl FnMut(&str) -> Result<bool>) -> Result<bool> {
    let mut all = true;
    for condition in conditions.split(' ') {
        all &= holds(condition)?;
    }
    Ok(all)
}

/// `    // let x;` becomes `    let x;`.
fn uncomment(line: &str) -> String {
    let code = line.trim_start();
    let indent = &line[..line.len() - code.len()];
    let code = code.strip_prefix("//").or_else(|| code.strip_prefix('#')).unwrap_or(code);
    match code.trim_end() {
        "" => "\n".to_owned(),
        _ => format!("{indent}{}", code.strip_prefix(' ').unwrap_or(code)),
    }
}

/// Puts the regions back: the inverse of [`cut`].
pub fn restore(cut: &Cut) -> String {
    let mut lines = cut.text.split_inclusive('\n');
    let mut source = String::new();
    let mut next_line = 0;
    for change in &cut.changes {
        let unchanged = lines.by_ref().take(change.at - next_line);
        source.extend(unchanged);

        // Put the original lines back, and skip those that took their place.
        source.extend(change.original.iter().map(String::as_str));
        lines.by_ref().take(change.inserted).for_each(drop);
        next_line = change.at + change.inserted;
    }
    source.extend(lines);
    source
}

#[cfg(test)]
mod tests {
    use super::*;

    const SOURCE: &str = "\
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

    /// Cuts the solutions of these parts out of [`SOURCE`], and checks that this can be undone.
    fn without(parts: &[&str]) -> Cut {
        let cut = cut(SOURCE, |part| Ok(parts.contains(&part))).unwrap();
        assert_eq!(restore(&cut), SOURCE);
        cut
    }

    #[test]
    fn regions_are_cut_by_their_conditions() {
        let end = "// an end of a sentence\n";
        let all = without(&["3A", "3B"]);
        assert_eq!(all.text, format!("fn elect() {{\n    todo!(\"3A: vote\")\n\n}}\n{end}"));
        let solution: Vec<&String> = all
            .changes
            .iter()
            .filter(|change| change.is_solution)
            .flat_map(|change| &change.original)
            .collect();
        assert_eq!(solution[0], "    vote();\n");
        assert!(solution.contains(&&"    compare_logs();\n".to_owned()));

        // Only the inner region is cut, and then neither.
        let half = without(&["3B"]).text;
        assert_eq!(
            half,
            format!("fn elect() {{\n    vote();\n    // 3B: compare the logs\n}}\n{end}")
        );
        assert_eq!(
            without(&[]).text,
            format!("fn elect() {{\n    vote();\n    compare_logs();\n}}\n{end}")
        );
    }

    #[test]
    fn broken_regions_are_errors() {
        let error = |source| cut(source, |_| Ok(true)).unwrap_err().to_string();
        assert_eq!(error("x\n// handout 3A: task\n"), "line 2: the region has no end");
        let twice = "// handout 3A: task\n// else\n// else\n// end\n";
        assert_eq!(error(twice), "line 3: `else` without a region");
        assert!(cut("// handout 9: task\n// end\n", |_| bail!("unknown")).is_err());
    }
}
