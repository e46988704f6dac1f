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

mod source;

use std::ops::Range;

use anyhow::{Context as _, Result, bail, ensure};

use self::source::{Source, indent_of, is_separator};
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

impl<'a> Pattern<'a> {
    /// Interprets a `-` line of a cut for `file`, whose lines are in `source`.
    fn parse(line: &'a str, file: &str, source: &Source<'_>) -> Result<Pattern<'a>> {
        if let Some(name) = line.trim().strip_circumfix('<', '>') {
            return Pattern::look_up(name, source);
        }
        ensure!(
            is_separator(line) || comments::blanked(file, line) == line,
            "`{}` quotes a comment: leave it out, or name it (lab/handout/src/places.rs)",
            line.trim()
        );
        Ok(if line == "…" { Pattern::Ellipsis } else { Pattern::Line(line) })
    }

    /// Finds everything that `<name>` can stand for.
    fn look_up(name: &str, source: &Source<'_>) -> Result<Pattern<'a>> {
        let ranges = if name == "comment" {
            source.comment_blocks()
        } else if name.starts_with("paragraph") {
            vec![source.paragraphs(name).with_context(|| format!("<{name}>"))?]
        } else {
            source.items(name)
        };
        ensure!(!ranges.is_empty(), "there is no `{name}`");
        Ok(Pattern::Named(ranges))
    }
}

/// The result of trying the patterns of a cut at one place in the file.
#[derive(Default)]
struct Attempt<'a> {
    /// The lines that the matching patterns cover.
    lines: Range<usize>,
    /// How many patterns have matched before the first that did not.
    matched: usize,
    /// How much further the file is indented than the cut. The first line with text decides that.
    indent: Option<&'a str>,
}

/// The match of a single pattern.
struct PatternMatch<'a> {
    /// The line after the match.
    end: usize,
    /// `None` for a pattern without text.
    indent: Option<&'a str>,
}

/// The lines that an edit replaces, from 0, and the new lines with their indentation.
pub(crate) fn find(text: &str, edit: &Edit) -> Result<(Range<usize>, String)> {
    let code = comments::blanked(&edit.file, text);
    let code = code.lines().map(str::trim_end).collect();
    let source = Source { lines: text.lines().collect(), code };
    let old: Vec<&str> = edit.old.lines().collect();
    let patterns = old
        .iter()
        .map(|line| Pattern::parse(line, &edit.file, &source))
        .collect::<Result<Vec<_>>>()?;

    let has_anchor = !edit.after.is_empty();
    let first_line = if has_anchor { source.only_line_with(&edit.after)? + 1 } else { 0 };

    // Try every line as the start. If none matches, the closest miss explains what has changed.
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
            let found = candidates.find_map(|index| self.match_one(pattern, index, attempt.indent));
            let Some(found) = found else { break };

            attempt.lines.end = found.end;
            attempt.indent = attempt.indent.or(found.indent);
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
    ) -> Option<PatternMatch<'a>> {
        let line = *self.lines.get(index)?;
        match pattern {
            Pattern::Ellipsis => Some(PatternMatch { end: index, indent: None }),
            Pattern::Line("") => {
                line.is_empty().then_some(PatternMatch { end: index + 1, indent: None })
            }
            Pattern::Line(quoted) => {
                let text = if is_separator(quoted) { line } else { self.code[index] };
                let indent = text.strip_suffix(quoted).filter(|before| before.trim().is_empty())?;
                if required_indent.is_some_and(|required| required != indent) {
                    return None;
                }
                Some(PatternMatch { end: index + 1, indent: Some(indent) })
            }
            Pattern::Named(ranges) => {
                let range = ranges.iter().find(|range| range.start == index)?;
                Some(PatternMatch { end: range.end, indent: Some(indent_of(line)) })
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
