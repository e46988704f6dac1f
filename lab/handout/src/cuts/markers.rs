//! Finds the regions of a file that comments mark. A *region* is a range of lines that a handout
//! omits or replaces under some conditions, for example if learners have to write part `3B`.
//!
//! Files that exist only for handouts mark their regions with comments. These marker
//! comments are removed from the handout:
//!
//! ```text
//!   // handout 3B: task               in TOML `# …`, in Markdown `<!-- … -->`
//!   …the solution…                    may have regions itself
//!   // else                           optional
//!   // todo!("3B: …")                 what takes its place, as comments
//!   // end
//! ```
//!
//! With `cut` in place of `task`, the lines are left out too, but do not count as a solution.

use anyhow::{Result, bail};

use super::{Region, sort};

/// Finds the regions that are marked by comments. Outside of a region, `else` and `end` are
/// ordinary comments.
pub(super) fn marked_regions(text: &str) -> Result<Vec<Region>> {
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

/// `    // let x;` becomes `    let x;`.
fn uncomment(line: &str) -> String {
    let code = line.trim_start();
    let indent = &line[..line.len() - code.len()];
    let code = code.strip_prefix("//").or_else(|| code.strip_prefix('#')).unwrap_or(code);
    match code.trim_end() {
        "" => "\n".to_owned(),
        _ => format!("{indent}{}\n", code.trim_prefix(' ')),
    }
}
