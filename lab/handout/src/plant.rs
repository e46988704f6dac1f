//! Plants deliberate bugs in a copy of the workspace. The *gallery* uses them to check that the
//! tests catch typical mistakes, and the book's *experiments* to show how a wrong design fails.
//!
//! Each affected piece of code is replaced by a numbered *switch* between the correct and the buggy
//! version. An environment variable sets the switches of a process.
//!
//! ```text
//!   old text            if crate::gallery::on(7) { new text } else { old text }
//! ```
//!
//! So one build has all bugs, and the workspace itself contains no trace of them.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use anyhow::{Context as _, Result, anyhow, bail, ensure};

use crate::comments;
use crate::edits::Edit;

/// The environment variable with the numbers of the active switches, separated by commas.
pub const VARIABLE: &str = "LAB_GALLERY";

/// The code that is added to each crate with a bug. It reads [`VARIABLE`].
const SWITCH_MODULE: &str = r#"

#[doc(hidden)]
pub mod gallery {
    pub fn on(number: u32) -> bool {
        static ON: std::sync::OnceLock<Vec<u32>> = std::sync::OnceLock::new();
        let read = || {
            let text = std::env::var("LAB_GALLERY").unwrap_or_default();
            text.split(',').filter_map(|number| number.parse().ok()).collect()
        };
        ON.get_or_init(read).contains(&number)
    }
}
"#;

/// A text to replace, with its position in a file.
struct Place<'a> {
    /// The bytes of the correct code.
    span: Range<usize>,
    /// The buggy code.
    new: &'a str,
    /// The number by which [`VARIABLE`] turns the bug on.
    switch: usize,
    bug_name: &'a str,
}

impl Place<'_> {
    /// The code that replaces this place in `file_text`. It runs `old` while the switch is off.
    fn switch_code(&self, file_text: &str, old: &str) -> String {
        let Place { span, new, switch, .. } = self;
        let branches = format!("if crate::gallery::on({switch}) {{ {new} }} else {{ {old} }}");

        // A statement or a block stays a statement. An expression needs parentheses, because an
        // operator may follow.
        let is_statement = file_text[span.clone()].ends_with([';', '}']);
        if is_statement { branches } else { format!("({branches})") }
    }
}

/// Plants bugs in `files`, which has the texts of a workspace by their paths. A bug is a name and
/// its edits, and the number of its switch is its position.
pub fn plant<'a>(
    files: &mut BTreeMap<String, String>,
    bugs: impl IntoIterator<Item = (&'a str, &'a [Edit])>,
) -> Result<()> {
    // Try every edit before changing any file, so that all outdated bugs are reported together.
    let mut problems = Vec::new();
    let mut planted = BTreeMap::new();
    for (file, places) in locate_all(files, bugs, &mut problems) {
        let text = &files[file];
        match insert_switches(text, 0..text.len(), &places) {
            Ok(with_switches) => {
                planted.insert(file.to_owned(), with_switches);
            }
            Err(problem) => problems.push(format!("{file}: {problem}")),
        }
    }
    if !problems.is_empty() {
        bail!("these bugs no longer match the sources:\n\n{}", problems.join("\n"));
    }

    // Give each affected crate the function that reads the switches.
    let crate_roots: BTreeSet<_> = planted.keys().filter_map(|file| crate_root(file)).collect();
    files.extend(planted);
    for root in crate_roots {
        let text = files.get_mut(&root).with_context(|| format!("there is no {root}"))?;
        *text = format!("#![allow(warnings)]\n{text}{SWITCH_MODULE}");
    }
    Ok(())
}

/// The places of all edits by file, in the order that [`insert_switches`] needs. Each edit that is
/// not found adds a message to `problems`.
fn locate_all<'a>(
    files: &BTreeMap<String, String>,
    bugs: impl IntoIterator<Item = (&'a str, &'a [Edit])>,
    problems: &mut Vec<String>,
) -> BTreeMap<&'a str, Vec<Place<'a>>> {
    let mut places_by_file: BTreeMap<&str, Vec<Place<'_>>> = BTreeMap::new();
    for (switch, (bug_name, bug_edits)) in bugs.into_iter().enumerate() {
        for edit in bug_edits {
            let text = files.get(&edit.file).map(String::as_str).unwrap_or_default();
            match locate(text, edit) {
                Ok(span) => {
                    let place = Place { span, new: &edit.new, switch, bug_name };
                    places_by_file.entry(&edit.file).or_default().push(place);
                }
                Err(problem) => problems.push(format!("{bug_name}: {problem}")),
            }
        }
    }

    for places in places_by_file.values_mut() {
        places.sort_by_key(|place| (place.span.start, std::cmp::Reverse(place.span.end)));
    }
    places_by_file
}

/// `raft/src/lib.rs` for any file below `raft/src`.
fn crate_root(file: &str) -> Option<String> {
    let (package, _) = file.split_once("/src/")?;
    Some(format!("{package}/src/lib.rs"))
}

/// The number of the last switch in `text`. To find the bug that has caused a compile error, pass
/// the planted file up to the position of the error.
pub fn last_switch(text: &str) -> Option<usize> {
    let (_, rest) = text.rsplit_once("if crate::gallery::on(")?;
    let (number, _) = rest.split_once(')')?;
    number.parse().ok()
}

/// The part of `text` that the edit replaces.
pub fn locate(text: &str, edit: &Edit) -> Result<Range<usize>> {
    let old = comments::blanked(&edit.file, &edit.old);
    ensure!(!old.trim().is_empty(), "{}: quote code, not a comment:\n{}", edit.file, edit.old);
    let problem = match occurrences(text, &old, edit).as_slice() {
        [span] => return Ok(span.clone()),
        [] if edit.after.is_empty() => "does not contain this text".to_owned(),
        [] => format!("does not contain this text after a unique `{}`", edit.after),
        found => format!("contains this text {} times instead of once", found.len()),
    };
    Err(anyhow!("{} {problem}:\n{}", edit.file, edit.old))
}

/// The positions in `text` of `old`, the code that the edit replaces. There should be exactly one.
/// Comments are ignored, so that rewording one breaks no bug.
fn occurrences(text: &str, old: &str, edit: &Edit) -> Vec<Range<usize>> {
    let code = &comments::blanked(&edit.file, text);
    let found = find_ignoring_spaces(code, old);
    if edit.after.is_empty() {
        return found;
    }
    let [anchor] = &find_ignoring_spaces(code, &edit.after)[..] else { return Vec::new() };
    let first_after_anchor = found.into_iter().find(|span| span.start >= anchor.end);
    Vec::from_iter(first_after_anchor)
}

/// The positions of `wanted` in `text`, ignoring white space.
fn find_ignoring_spaces(text: &str, wanted: &str) -> Vec<Range<usize>> {
    let (offsets, visible): (Vec<usize>, Vec<char>) =
        text.char_indices().filter(|(_, char)| !char.is_whitespace()).unzip();
    let wanted: Vec<char> = wanted.chars().filter(|char| !char.is_whitespace()).collect();
    if wanted.is_empty() {
        return Vec::new();
    }

    let found = visible.windows(wanted.len()).enumerate().filter(|(_, window)| *window == wanted);
    found
        .map(|(first, _)| {
            let last = first + wanted.len() - 1;
            offsets[first]..offsets[last] + visible[last].len_utf8()
        })
        .collect()
}

/// The text in `range` with all `places` replaced. They lie in the range and are sorted by their
/// start, the longest first.
fn insert_switches(
    text: &str,
    range: Range<usize>,
    places: &[Place<'_>],
) -> Result<String, String> {
    let mut result = String::new();
    let mut copied_to = range.start;
    let mut remaining = places;
    while let Some((place, rest)) = remaining.split_first() {
        // Places inside this one go into its `else` branch, which has the original code.
        let nested_count = rest.partition_point(|other| other.span.start < place.span.end);
        let (inside, after) = rest.split_at(nested_count);
        if let Some(other) = inside.iter().find(|other| other.span.end > place.span.end) {
            return Err(format!("the texts of {} and {} overlap", place.bug_name, other.bug_name));
        }

        result.push_str(&text[copied_to..place.span.start]);
        let old = insert_switches(text, place.span.clone(), inside)?;
        result.push_str(&place.switch_code(text, &old));
        copied_to = place.span.end;
        remaining = after;
    }
    result.push_str(&text[copied_to..range.end]);
    Ok(result)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn white_space_does_not_matter() {
        assert_eq!(find_ignoring_spaces("let a =\n  b + c;", "b+ c").first(), Some(&(10..15)));
        assert_eq!(find_ignoring_spaces("aaa", "a").len(), 3);
        assert!(find_ignoring_spaces("abc", "abd").is_empty());
    }

    #[test]
    fn comments_do_not_matter() {
        let edit = Edit { file: "a.rs".into(), old: "f();\ng();\n".into(), ..Edit::default() };
        assert_eq!(locate("// f(); g();\nf(); // why\ng();", &edit).unwrap(), 13..29);
        let error = |text| locate(text, &edit).unwrap_err().to_string();
        assert!(error("f();").starts_with("a.rs does not contain this text:"));
        assert!(error("f(); g(); f(); g();").starts_with("a.rs contains this text 2 times"));
        let comment = Edit { file: "a.rs".into(), old: "// why\n".into(), ..Edit::default() };
        let error = locate("f(); // why", &comment).unwrap_err().to_string();
        assert!(error.starts_with("a.rs: quote code, not a comment"), "{error}");
    }

    #[test]
    fn edits_may_nest_but_not_overlap() {
        let text = "f(a, b); g";
        let place = |span, switch| Place { span, new: "x", switch, bug_name: "bug" };
        let both = insert_switches(text, 0..text.len(), &[place(0..8, 1), place(2..3, 2)]).unwrap();
        assert_eq!(
            both,
            "if crate::gallery::on(1) { x } else { f((if crate::gallery::on(2) { x } else { a }), \
             b); } g"
        );
        let same = insert_switches(text, 0..text.len(), &[place(2..3, 1), place(2..3, 2)]).unwrap();
        assert!(same.contains("on(1)") && same.contains("on(2)"), "{same}");
        assert!(insert_switches(text, 0..text.len(), &[place(0..3, 1), place(2..6, 2)]).is_err());
    }
}
