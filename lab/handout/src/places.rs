//! Finds the lines of a source file that a cut means. A *cut* is an edit in the style of a diff,
//! which removes a solution or another unwanted passage from a handout.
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
    /// This line of code, or a blank line if the text is empty.
    Line(&'a str),
    /// `…`, which lets the next pattern match anywhere further down.
    Ellipsis,
    /// A name such as `<fn start>`, which matches any one of these ranges of lines.
    Named(Vec<Range<usize>>),
}

/// The lines that the first `matched` patterns of a cut cover at some place.
#[derive(Default)]
struct Attempt<'a> {
    lines: Range<usize>,
    matched: usize,
    /// How much further the file is indented than the cut. The first line with text decides that.
    indent: Option<&'a str>,
}

/// The match of a single pattern.
struct Step<'a> {
    /// The line after the match.
    end: usize,
    /// `None` for a pattern without text.
    indent: Option<&'a str>,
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

    let has_anchor = !edit.after.is_empty();
    let first_line = if has_anchor { source.only_line_with(&edit.after)? + 1 } else { 0 };
    let mut complete = Vec::new();
    let mut best_partial = Attempt::default();
    for start in first_line..source.lines.len() {
        let attempt = source.attempt(start, &patterns);
        if attempt.matched == patterns.len() {
            complete.push(attempt);
        } else if attempt.matched > best_partial.matched {
            best_partial = attempt;
        }
    }

    match &complete[..] {
        [] => bail!(describe_mismatch(&old, &best_partial)),
        [first, second, ..] if !has_anchor => bail!(
            "these lines begin at line {} and at line {}: add `after: …`",
            first.lines.start + 1,
            second.lines.start + 1
        ),
        [first, ..] => Ok((first.lines.clone(), indented(&edit.new, first.indent.unwrap_or("")))),
    }
}

/// Says at which of the `old` lines the most successful attempt has failed.
fn describe_mismatch(old: &[&str], attempt: &Attempt<'_>) -> String {
    let missing = old.iter().skip(attempt.matched).find(|line| !line.is_empty()).unwrap_or(&"");
    if attempt.matched == 0 {
        return format!("there is no line `{missing}`");
    }
    let line = attempt.lines.start + attempt.matched;
    format!("after line {line}, there is no `{}`", missing.trim())
}

/// Puts `indent` before each line that is not empty.
fn indented(text: &str, indent: &str) -> String {
    text.lines()
        .map(|line| if line.is_empty() { "\n".to_owned() } else { format!("{indent}{line}\n") })
        .collect()
}

/// Whether `line` begins with the whole words `name`, apart from its visibility.
fn declares(line: &str, name: &str) -> bool {
    let line = line.trim_start();
    let line = ["pub ", "pub(crate) ", "pub(super) "]
        .iter()
        .find_map(|visibility| line.strip_prefix(visibility))
        .unwrap_or(line);
    line.strip_prefix(name)
        .is_some_and(|rest| !rest.starts_with(|c: char| c.is_alphanumeric() || c == '_'))
}

/// The white space at the start of a line.
fn indent_of(line: &str) -> &str {
    &line[..line.len() - line.trim_start().len()]
}

/// Whether a line of a doc comment has no text.
fn is_separator(line: &str) -> bool {
    matches!(line.trim(), "///" | "//!")
}

/// Looking up what a cut names.
impl Source<'_> {
    fn only_line_with(&self, text: &str) -> Result<usize> {
        let mut found = (0..self.code.len()).filter(|&index| self.code[index].contains(text));
        let (Some(line), None) = (found.next(), found.next()) else {
            bail!("`{text}` must occur in exactly one line of code");
        };
        Ok(line)
    }

    /// Interprets a `-` line of a cut, and looks up the name in it if there is one.
    fn pattern<'p>(&self, file: &str, line: &'p str) -> Result<Pattern<'p>> {
        let Some(name) = line.trim().strip_prefix('<').and_then(|rest| rest.strip_suffix('>'))
        else {
            ensure!(
                is_separator(line) || comments::blanked(file, line) == line,
                "`{}` quotes a comment: leave it out, or name it (lab/handout/src/places.rs)",
                line.trim()
            );
            return Ok(if line == "…" { Pattern::Ellipsis } else { Pattern::Line(line) });
        };

        let ranges = if name == "comment" {
            self.comment_blocks()
        } else if name.starts_with("paragraph") {
            vec![self.paragraphs(name).with_context(|| format!("<{name}>"))?]
        } else {
            self.items(name)
        };
        ensure!(!ranges.is_empty(), "there is no `{name}`");
        Ok(Pattern::Named(ranges))
    }

    /// Whether the line has a comment and no code.
    fn is_comment(&self, index: usize) -> bool {
        self.code.get(index).is_some_and(|code| code.is_empty())
            && !self.lines[index].trim().is_empty()
    }

    /// All runs of consecutive comment lines.
    fn comment_blocks(&self) -> Vec<Range<usize>> {
        let starts = (0..self.lines.len()).filter(|index| self.is_comment(*index));
        let starts = starts.filter(|index| *index == 0 || !self.is_comment(index - 1));
        starts.map(|start| start..self.comment_end(start)).collect()
    }

    /// The first line from `start` on that is not a comment.
    fn comment_end(&self, start: usize) -> usize {
        (start..).find(|index| !self.is_comment(*index)).unwrap_or(start)
    }

    /// The first line from `start` on that is neither blank nor a comment, or the end of the file.
    fn next_code_line(&self, start: usize) -> usize {
        let end = self.code.len();
        (start..end).find(|line| !self.code[*line].is_empty()).unwrap_or(end)
    }

    /// The items that begin with `name`, apart from their visibility.
    fn items(&self, name: &str) -> Vec<Range<usize>> {
        (0..self.code.len())
            .filter(|&index| declares(self.code[index], name))
            .filter_map(|first| self.item_at(first))
            .collect()
    }

    /// The item that is declared in the line `first`. It ends at the next `}`, `;` or `,` that ends
    /// a line with the same indentation.
    fn item_at(&self, first: usize) -> Option<Range<usize>> {
        let indent = indent_of(self.code[first]);
        let is_last = |line: &str| indent_of(line) == indent && line.ends_with(['}', ';', ',']);
        let last = (first..self.code.len()).find(|&index| is_last(self.code[index]))?;
        Some(self.header_start(first)..last + 1)
    }

    /// The first line of the comments and attributes above the line `start`.
    fn header_start(&self, mut start: usize) -> usize {
        let is_attribute = |index: usize| self.code[index].trim_start().starts_with("#[");
        while let Some(above) = start.checked_sub(1) {
            start = if self.is_comment(above) || is_attribute(above) {
                above
            } else if self.code[above].trim_start() == ")]" {
                // This line closes an attribute that has several lines.
                (0..above).rfind(|index| is_attribute(*index)).unwrap_or(above)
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

        let all = self.split_into_paragraphs(start..self.comment_end(start));
        ensure!(total == all.len().to_string(), "there are {} paragraphs now", all.len());

        let paragraph = |number: &str| all.get(number.parse::<usize>().ok()?.checked_sub(1)?);
        let (first, last) = wanted.split_once('-').unwrap_or((wanted, wanted));
        match (paragraph(first), paragraph(last)) {
            (Some(first), Some(last)) if first.start <= last.start => Ok(first.start..last.end),
            _ => bail!("there is no paragraph {wanted}"),
        }
    }

    /// Divides the lines of a doc comment. A code block is one paragraph, even if it has empty
    /// lines, or none around it.
    fn split_into_paragraphs(&self, comment: Range<usize>) -> Vec<Range<usize>> {
        let is_fence = |index: usize| self.lines[index].contains("```");
        let is_blank = |index: usize| is_separator(self.lines[index]);

        let mut paragraphs = Vec::new();
        let mut next = comment.start;
        while let Some(start) = (next..comment.end).find(|&index| !is_blank(index)) {
            let mut rest = start + 1..comment.end;
            let end = if is_fence(start) {
                rest.find(|&index| is_fence(index)).map(|closing| closing + 1)
            } else {
                rest.find(|&index| is_blank(index) || is_fence(index))
            };
            next = end.unwrap_or(comment.end);
            paragraphs.push(start..next);
        }
        paragraphs
    }
}

/// Matching the patterns of a cut.
impl<'a> Source<'a> {
    /// Matches as many of the `patterns` as possible from the line `start` on, without
    /// backtracking.
    fn attempt(&self, start: usize, patterns: &[Pattern<'_>]) -> Attempt<'a> {
        let mut attempt = Attempt { lines: start..start, matched: 0, indent: None };
        for pattern in patterns {
            // The previous pattern decides how many lines may be skipped before this one.
            let next = attempt.lines.end;
            let mut candidates = match patterns[..attempt.matched].last() {
                None => next..next + 1,
                Some(Pattern::Ellipsis) => next..self.lines.len(),
                Some(_) => next..self.next_code_line(next) + 1,
            };
            let step = candidates.find_map(|index| self.match_one(pattern, index, attempt.indent));
            let Some(step) = step else { break };

            attempt.lines.end = step.end;
            attempt.indent = attempt.indent.or(step.indent);
            attempt.matched += 1;
        }
        attempt
    }

    /// Matches one pattern at the line `index`. Quoted code must have the `required_indent`, if
    /// any.
    fn match_one(
        &self,
        pattern: &Pattern<'_>,
        index: usize,
        required_indent: Option<&str>,
    ) -> Option<Step<'a>> {
        let line = *self.lines.get(index)?;
        match pattern {
            Pattern::Ellipsis => Some(Step { end: index, indent: None }),
            Pattern::Line("") => line.is_empty().then_some(Step { end: index + 1, indent: None }),
            Pattern::Line(quoted) => {
                let text = if is_separator(quoted) { line } else { self.code[index] };
                let indent = text.strip_suffix(quoted).filter(|before| before.trim().is_empty())?;
                if required_indent.is_some_and(|required| required != indent) {
                    return None;
                }
                Some(Step { end: index + 1, indent: Some(indent) })
            }
            Pattern::Named(ranges) => {
                let range = ranges.iter().find(|range| range.start == index)?;
                Some(Step { end: range.end, indent: Some(indent_of(line)) })
            }
        }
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

    /// The first and the last line that a cut replaces, counted from 1.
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
