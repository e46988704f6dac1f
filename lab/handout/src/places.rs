//! Finds the lines of a source file that a cut means.
//!
//! Each `-` line of a cut is a line of code, or stands for several lines:
//!
//! | line | stands for |
//! |---|---|
//! | `…` | all lines up to the first place that fits the next `-` line |
//! | `<fn start>` | the item that begins with these words, with its comments and attributes |
//! | `<comment>` | the comment lines at this place |
//! | `<paragraphs 2-3 of 5 above fn start>` | part of an item's documentation |
//! | `<paragraph 2 of 5 at the top>` | part of the file's documentation |
//!
//! A cut never quotes a comment, and comments and blank lines among its lines are skipped, so
//! rewording a comment or dividing a function into paragraphs breaks nothing. Adding a paragraph to
//! documentation changes the total, which is an error: the handout would otherwise lose the wrong
//! paragraph, and might show a solution.
//!
//! The lines must occur exactly once in the file, or else `after` gives code from a unique line,
//! and the first place below that line is meant. They match at any indentation, and the new lines
//! are indented by the same amount. Items are found as rustfmt writes them.

use std::ops::Range;

use anyhow::{Context as _, Result, bail, ensure};

use crate::comments;
use crate::edits::Edit;

/// What a `-` line of a cut stands for.
enum Pattern<'a> {
    Line(&'a str),
    Rest,
    /// One of these ranges of lines.
    Named(Vec<Range<usize>>),
}

/// The lines of a file, counted from 0.
struct Source<'a> {
    lines: Vec<&'a str>,
    /// The same lines without their comments.
    code: Vec<&'a str>,
}

/// The lines that an edit replaces, from 0, and the new lines with their indentation.
pub(crate) fn find(text: &str, edit: &Edit) -> Result<(Range<usize>, String)> {
    let code = comments::blanked(&edit.file, text);
    let code = code.lines().map(str::trim_end).collect();
    let source = Source { lines: text.lines().collect(), code };
    let old: Vec<&str> = edit.old.lines().collect();
    let patterns =
        old.iter().map(|line| source.pattern(&edit.file, line)).collect::<Result<Vec<_>>>()?;
    let mut first = 0;
    if !edit.after.is_empty() {
        let mut found = (0..source.code.len()).filter(|at| source.code[*at].contains(&edit.after));
        let (Some(anchor), None) = (found.next(), found.next()) else {
            bail!("`{}` must occur in exactly one line of code", edit.after);
        };
        first = anchor + 1;
    }
    let mut found = Vec::new();
    // The start with the most matching patterns, and how many match.
    let mut nearest = (0, 0);
    for start in first..source.lines.len() {
        match source.matches(start, &patterns) {
            Ok((end, indent)) => found.push((start..end, indent)),
            Err(count) if count > nearest.1 => nearest = (start, count),
            Err(_) => {}
        }
    }
    if !edit.after.is_empty() {
        found.truncate(1);
    }
    match &found[..] {
        [(place, indent)] => {
            let new = edit.new.lines().map(|line| match line {
                "" => "\n".to_owned(),
                line => format!("{indent}{line}\n"),
            });
            Ok((place.clone(), new.collect()))
        }
        [(place, _), (other, _), ..] => bail!(
            "these lines begin at line {} and at line {}: add `after: …`",
            place.start + 1,
            other.start + 1
        ),
        [] => {
            let (start, count) = nearest;
            let missing = old.iter().skip(count).find(|line| !line.is_empty()).unwrap_or(&"");
            match count {
                0 => bail!("there is no line `{missing}`"),
                _ => bail!("after line {}, there is no `{}`", start + count, missing.trim()),
            }
        }
    }
}

/// The white space at the start of a line.
fn indent_of(line: &str) -> &str {
    &line[..line.len() - line.trim_start().len()]
}

/// Whether a line of a doc comment has no text.
fn is_separator(line: &str) -> bool {
    matches!(line.trim(), "///" | "//!")
}

impl<'a> Source<'a> {
    fn pattern<'p>(&self, file: &str, line: &'p str) -> Result<Pattern<'p>> {
        let Some(name) = line.trim().strip_prefix('<').and_then(|it| it.strip_suffix('>')) else {
            ensure!(
                is_separator(line) || comments::blanked(file, line) == line,
                "`{}` quotes a comment: leave it out, or name it (lab/handout/src/places.rs)",
                line.trim()
            );
            return Ok(if line == "…" { Pattern::Rest } else { Pattern::Line(line) });
        };
        let ranges = if name == "comment" {
            let starts = (0..self.lines.len()).filter(|at| self.is_comment(*at));
            let starts = starts.filter(|at| *at == 0 || !self.is_comment(at - 1));
            starts.map(|start| start..self.comment_end(start)).collect()
        } else if name.starts_with("paragraph") {
            vec![self.paragraphs(name).with_context(|| format!("<{name}>"))?]
        } else {
            self.items(name)
        };
        ensure!(!ranges.is_empty(), "there is no `{name}`");
        Ok(Pattern::Named(ranges))
    }

    fn is_comment(&self, at: usize) -> bool {
        self.code.get(at).is_some_and(|code| code.is_empty()) && !self.lines[at].trim().is_empty()
    }

    fn comment_end(&self, start: usize) -> usize {
        (start..).find(|at| !self.is_comment(*at)).unwrap_or(start)
    }

    /// The first line from `start` on that is neither blank nor a comment, or the end of the file.
    fn next_code_line(&self, start: usize) -> usize {
        let end = self.code.len();
        (start..end).find(|line| !self.code[*line].is_empty()).unwrap_or(end)
    }

    /// The items that begin with `name`, apart from their visibility.
    fn items(&self, name: &str) -> Vec<Range<usize>> {
        let declares = |line: &str| {
            let line = line.trim_start();
            let line = ["pub ", "pub(crate) ", "pub(super) "]
                .iter()
                .find_map(|visibility| line.strip_prefix(visibility))
                .unwrap_or(line);
            let continues =
                |rest: &str| rest.starts_with(|c: char| c.is_alphanumeric() || c == '_');
            line.strip_prefix(name).is_some_and(|rest| !continues(rest))
        };
        let item = |first: usize| {
            let indent = indent_of(self.code[first]);
            let is_last = |at: &usize| {
                indent_of(self.code[*at]) == indent && self.code[*at].ends_with(['}', ';', ','])
            };
            let last = (first..self.code.len()).find(is_last)?;
            Some(self.header_start(first)..last + 1)
        };
        (0..self.code.len()).filter(|at| declares(self.code[*at])).filter_map(item).collect()
    }

    /// The first line of the comments and attributes above the line `start`.
    fn header_start(&self, mut start: usize) -> usize {
        let is_attribute = |at: usize| self.code[at].trim_start().starts_with("#[");
        while let Some(above) = start.checked_sub(1) {
            start = if self.is_comment(above) || is_attribute(above) {
                above
            } else if self.code[above].trim_start() == ")]" {
                (0..above).rfind(|at| is_attribute(*at)).unwrap_or(above)
            } else {
                break;
            };
        }
        start
    }

    /// The lines of `paragraphs 2-3 of 5 above fn start`, for example.
    fn paragraphs(&self, name: &str) -> Result<Range<usize>> {
        let [_, wanted, "of", total, place] = name.splitn(5, ' ').collect::<Vec<_>>()[..] else {
            bail!("expected a form such as `paragraphs 2-3 of 5 above fn start`");
        };
        let start = match place.strip_prefix("above ").map(|item| self.items(item)).as_deref() {
            None if place == "at the top" => 0,
            Some([item]) => item.start,
            _ => bail!("`{place}` must name exactly one place"),
        };
        let mut all: Vec<Range<usize>> = Vec::new();
        let (mut in_code, mut begins) = (false, true);
        for at in start..self.comment_end(start) {
            // A code block is one paragraph, even if it has empty lines, or none around it.
            let is_fence = self.lines[at].contains("```");
            if is_separator(self.lines[at]) && !in_code {
                begins = true;
                continue;
            }
            match all.last_mut() {
                Some(last) if in_code || !begins && !is_fence => last.end = at + 1,
                _ => all.push(at..at + 1),
            }
            begins = is_fence;
            in_code ^= is_fence;
        }
        ensure!(total == all.len().to_string(), "there are {} paragraphs now", all.len());
        let paragraph = |number: &str| all.get(number.parse::<usize>().ok()?.checked_sub(1)?);
        let (first, last) = wanted.split_once('-').unwrap_or((wanted, wanted));
        match (paragraph(first), paragraph(last)) {
            (Some(first), Some(last)) if first.start <= last.start => Ok(first.start..last.end),
            _ => bail!("there is no paragraph {wanted}"),
        }
    }

    /// Matches `patterns` at the line `start`. Returns the end of the match and its indentation, or
    /// as an error the number of patterns that did match.
    fn matches(&self, start: usize, patterns: &[Pattern<'_>]) -> Result<(usize, &'a str), usize> {
        let mut indent: Option<&'a str> = None;
        let mut at = start;
        for (count, pattern) in patterns.iter().enumerate() {
            let reach = match count.checked_sub(1).map(|before| &patterns[before]) {
                None => at + 1,
                Some(Pattern::Rest) => self.lines.len(),
                Some(_) => self.next_code_line(at) + 1,
            };
            let mut end_from = |at: usize| {
                let line = *self.lines.get(at)?;
                let (end, own_indent) = match pattern {
                    Pattern::Rest => return Some(at),
                    Pattern::Line("") => return line.is_empty().then_some(at + 1),
                    Pattern::Line(old) => {
                        let text = if is_separator(old) { line } else { self.code[at] };
                        let own = text.strip_suffix(old).filter(|own| own.trim().is_empty())?;
                        indent.is_none_or(|indent| indent == own).then_some((at + 1, own.len()))?
                    }
                    Pattern::Named(ranges) => {
                        (ranges.iter().find(|it| it.start == at)?.end, indent_of(line).len())
                    }
                };
                indent.get_or_insert(&line[..own_indent]);
                Some(end)
            };
            at = (at..reach).find_map(&mut end_from).ok_or(count)?;
        }
        Ok((at, indent.unwrap_or_default()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::edits;

    const SOURCE: &str = "\
fn a() {
    if x {
        vote();
    }
}

fn b() {
    vote();
}
";

    const DOCUMENTED: &str = "\
//! One.
//! ```
//! two();
//!
//! two();
//! ```
//! Three.

/// One.
///
/// Two,
/// and more.
#[error(
    \"long\"
)]
pub(crate) fn elect(
    term: u64,
) {
    // Why.
    vote(); // for itself
    // Why not.
    save();
}

fn elected() {}
";

    /// The replaced lines, counted from 1, and the new ones.
    fn replaced(source: &str, list: &str) -> Result<(usize, usize, String), String> {
        let list = format!("task 3A\nfile: a.rs\n{list}");
        let [edit] = &edits::parse(&list, &["task"]).unwrap()[0].edits[..] else {
            panic!("{list}")
        };
        let (lines, new) = find(source, edit).map_err(|error| format!("{error:#}"))?;
        Ok((lines.start + 1, lines.end, new))
    }

    fn lines(source: &str, list: &str) -> (usize, usize) {
        let (first, last, _) = replaced(source, list).unwrap();
        (first, last)
    }

    #[test]
    fn whole_lines_are_replaced() {
        let new = "        todo!(\n            1\n        )\n".to_owned();
        let list = "after: if x\n- vote();\n+ todo!(\n+     1\n+ )";
        assert_eq!(replaced(SOURCE, list), Ok((3, 3, new)));
        assert_eq!(lines(SOURCE, "-\n- fn b() {\n- …\n- }"), (6, 9));
        // The first `}` with the indentation of the beginning.
        assert_eq!(lines(SOURCE, "- fn a() {\n- …\n- }"), (1, 5));
    }

    #[test]
    fn a_paragraph_break_between_the_lines_is_skipped() {
        let cut = "- vote();\n- save();";

        assert_eq!(lines("\nvote();\n\n// Why.\nsave();\n\n", cut), (2, 5));
        assert!(replaced("vote();\n\nreply();\nsave();\n", cut).is_err());
    }

    #[test]
    fn lines_must_match_exactly_once() {
        let error = |list| replaced(SOURCE, list).unwrap_err();
        assert_eq!(error("- vote();"), "these lines begin at line 3 and at line 8: add `after: …`");
        assert_eq!(error("- if x {\n-     elect();\n- }"), "after line 2, there is no `elect();`");
        assert_eq!(error("- elect();"), "there is no line `elect();`");
        assert_eq!(error("- <fn c>"), "there is no `fn c`");
        assert_eq!(error("after: {\n- vote();"), "`{` must occur in exactly one line of code");
    }

    #[test]
    fn items_and_comments_are_found_whatever_the_comments_say() {
        for source in [DOCUMENTED, &DOCUMENTED.replace("Why", "vote();").replace("One", "First")] {
            assert_eq!(lines(source, "- <fn elect>"), (9, 23));
            assert_eq!(lines(source, "-\n- <fn elect>\n- …\n- <fn elected>"), (8, 25));
            assert_eq!(lines(source, "- vote();\n- save();"), (20, 22));
            assert_eq!(lines(source, "- <comment>\n- vote();"), (19, 20));
            assert_eq!(lines(source, "- ///\n- <paragraph 2 of 2 above fn elect>"), (10, 12));
            assert_eq!(lines(source, "- <paragraphs 2-3 of 3 at the top>"), (2, 7));
        }
    }

    #[test]
    fn a_quoted_comment_and_a_new_paragraph_are_errors() {
        let error = |list| replaced(DOCUMENTED, list).unwrap_err();
        assert!(error("- // Why.").starts_with("`// Why.` quotes a comment"));
        assert_eq!(
            error("- <paragraph 2 of 2 at the top>"),
            "<paragraph 2 of 2 at the top>: there are 3 paragraphs now"
        );
    }
}
