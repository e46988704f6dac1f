//! Looks up items, comments and paragraphs of documentation in a source file, so that the rules
//! which remove them from a handout can name them instead of quoting them.
//!
//! This is not a Rust parser. It relies on the layout that rustfmt produces, in which an item ends
//! at the indentation at which it began. All positions are line numbers, counted from 0.

use std::ops::Range;

use anyhow::{Result, bail, ensure};

/// The lines of a file, counted from 0.
pub(super) struct Source<'a> {
    pub(super) lines: Vec<&'a str>,
    /// The same lines without their comments.
    pub(super) code: Vec<&'a str>,
}

impl Source<'_> {
    pub(super) fn only_line_with(&self, text: &str) -> Result<usize> {
        let mut found = (0..self.code.len()).filter(|&index| self.code[index].contains(text));
        let (Some(line), None) = (found.next(), found.next()) else {
            bail!("`{text}` must occur in exactly one line of code");
        };
        Ok(line)
    }

    /// Whether the line has a comment and no code.
    fn is_comment(&self, index: usize) -> bool {
        self.code.get(index).is_some_and(|code| code.is_empty())
            && !self.lines[index].trim().is_empty()
    }

    /// All runs of consecutive comment lines.
    pub(super) fn comment_blocks(&self) -> Vec<Range<usize>> {
        let starts = (0..self.lines.len()).filter(|index| self.is_comment(*index));
        let starts = starts.filter(|index| *index == 0 || !self.is_comment(index - 1));
        starts.map(|start| start..self.comment_end(start)).collect()
    }

    /// The first line from `start` on that is not a comment.
    fn comment_end(&self, start: usize) -> usize {
        (start..).find(|index| !self.is_comment(*index)).unwrap_or(start)
    }

    /// The first line from `start` on that is neither blank nor a comment, or the end of the file.
    pub(super) fn next_code_line(&self, start: usize) -> usize {
        let end = self.code.len();
        (start..end).find(|line| !self.code[*line].is_empty()).unwrap_or(end)
    }

    /// The items that begin with `name`, apart from their visibility.
    pub(super) fn items(&self, name: &str) -> Vec<Range<usize>> {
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
    pub(super) fn paragraphs(&self, name: &str) -> Result<Range<usize>> {
        let [_, wanted, "of", total, place] = name.splitn(5, ' ').collect::<Vec<_>>()[..] else {
            bail!("expected a form such as `paragraphs 2-3 of 5 above fn start`");
        };

        // If the total has changed, the numbers may no longer mean the same paragraphs.
        let start = self.documentation_start(place)?;
        let all = self.split_into_paragraphs(start..self.comment_end(start));
        ensure!(total == all.len().to_string(), "there are {} paragraphs now", all.len());

        let paragraph = |number: &str| all.get(number.parse::<usize>().ok()?.checked_sub(1)?);
        let (first, last) = wanted.split_once('-').unwrap_or((wanted, wanted));
        match (paragraph(first), paragraph(last)) {
            (Some(first), Some(last)) if first.start <= last.start => Ok(first.start..last.end),
            _ => bail!("there is no paragraph {wanted}"),
        }
    }

    /// The first line of the doc comment at a `place` such as `at the top` or `above fn start`.
    fn documentation_start(&self, place: &str) -> Result<usize> {
        if place == "at the top" {
            return Ok(0);
        }
        let items = place.strip_prefix("above ").map(|name| self.items(name)).unwrap_or_default();
        let [item] = &items[..] else { bail!("`{place}` must name exactly one place") };
        Ok(item.start)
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
pub(super) fn indent_of(line: &str) -> &str {
    &line[..line.len() - line.trim_start().len()]
}

/// Whether a line of a doc comment has no text.
pub(super) fn is_separator(line: &str) -> bool {
    matches!(line.trim(), "///" | "//!")
}
