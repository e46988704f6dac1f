//! The files of `maintenance/gallery/`: planted bugs, each as replacements of source text.
//!
//! ```text
//! bug votes-twice
//!     believed: a later candidate of the same term may have the vote, too
//!     breaks: one vote in a term (§5.2)
//!     caught by: election safety | log matching
//!     tests: raft
//!     file: raft/core/src/consensus/follower.rs
//!     - self.voted_for().is_none_or(|voted_for| voted_for == args.candidate)
//!     + true
//! ```
//!
//! [`edits`] describes the format. The old text is an expression, or whole statements; white space
//! does not matter. It must occur exactly once, or be the first after the text of `after`.
//!
//! `harmless` instead of `bug` begins a variant that must pass all tests. `switch` begins a change
//! that is not a bug itself, but that a run can enable in addition to a bug. `caught by` lists
//! words from the first line of reports that name the rule or the cause. Optional lines `seen in:`
//! name systems or people with this bug. An optional line `part: 3a` marks a mistake that the guide
//! to part 3A warns about; only that part's tests then run on the bug. An optional line
//! `harm: safety` marks a bug that can break Raft's safety or linearizability, which the tests must
//! catch without luck and count as a violation. Lines with `#` are comments.

use std::path::Path;

use anyhow::{Context as _, Result, bail};

use crate::edits::{self, Edit, Entry};

const PROPERTIES: [&str; 7] =
    ["believed", "breaks", "harm", "caught by", "tests", "part", "seen in"];

/// The kind of a planted change.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Kind {
    /// The tests must fail.
    Bug,
    /// The tests must pass.
    Harmless,
    /// A change that a run can enable in addition to a bug.
    Switch,
}

/// A planted change.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Bug {
    pub kind: Kind,
    /// The name of its file with the parent directory, but without the extension. Empty if it was
    /// parsed from a string.
    pub file: String,
    pub id: String,
    /// The wrong belief behind the bug.
    pub believed: String,
    /// The rule that it breaks.
    pub breaks: String,
    /// Whether it can break Raft's safety or linearizability, and not only progress or a limit.
    pub harms_safety: bool,
    /// The words that are expected in the first line of a failure report, because they name the
    /// broken rule or the cause.
    pub caught_by: Vec<String>,
    /// The packages whose lab tests run on this bug.
    pub tests: Vec<String>,
    /// If not empty, only tests of this part of the labs run on it.
    pub part: String,
    pub edits: Vec<Edit>,
}

impl Bug {
    /// Whether it has an edit, and all the properties that its kind requires.
    fn is_complete(&self) -> bool {
        let can_be_tested = !self.tests.is_empty() && !self.believed.is_empty();
        let has_properties = match self.kind {
            Kind::Switch => true,
            Kind::Harmless => can_be_tested,
            Kind::Bug => can_be_tested && !self.caught_by.is_empty() && !self.breaks.is_empty(),
        };
        has_properties && !self.edits.is_empty()
    }
}

/// Reads all files of the folder, in the order of their names.
pub fn read(folder: &Path) -> Result<Vec<Bug>> {
    let entries = std::fs::read_dir(folder)
        .with_context(|| format!("cannot read {}", folder.display()))?
        .collect::<Result<Vec<_>, _>>()?;
    let mut files: Vec<_> = entries.into_iter().map(|entry| entry.path()).collect();
    files.retain(|path| path.extension().is_some_and(|extension| extension == "bugs"));
    files.sort();

    let mut bugs: Vec<Bug> = Vec::new();
    for path in files {
        let text = std::fs::read_to_string(&path)?;
        let file = format!("{}/{}", stem(folder), stem(&path));
        for bug in parse(&text).with_context(|| path.display().to_string())? {
            if bugs.iter().any(|other| other.id == bug.id) {
                bail!("{}: {} is defined twice", path.display(), bug.id);
            }
            bugs.push(Bug { file: file.clone(), ..bug });
        }
    }
    Ok(bugs)
}

fn stem(path: &Path) -> String {
    path.file_stem().unwrap_or_default().display().to_string()
}

/// Reads the text of one file.
pub fn parse(text: &str) -> Result<Vec<Bug>> {
    edits::parse(text, &["bug", "harmless", "switch"])?.into_iter().map(bug_from_entry).collect()
}

fn bug_from_entry(entry: Entry) -> Result<Bug> {
    let Entry { word, text: id, properties, edits } = entry;
    let value = |name: &str| {
        let found = properties.iter().find(|(known, _)| known == name);
        found.map(|(_, value)| value.clone()).unwrap_or_default()
    };
    if let Some((name, _)) =
        properties.iter().find(|(name, _)| !PROPERTIES.contains(&name.as_str()))
    {
        bail!("{id}: there is no property `{name}`");
    }
    let harms_safety = match value("harm").as_str() {
        "" => false,
        "safety" => true,
        other => bail!("{id}: `harm` can only be `safety`, not `{other}`"),
    };

    let bug = Bug {
        kind: match word.as_str() {
            "bug" => Kind::Bug,
            "harmless" => Kind::Harmless,
            _ => Kind::Switch,
        },
        file: String::new(),
        believed: value("believed"),
        breaks: value("breaks"),
        harms_safety,
        caught_by: split_list(&value("caught by"), '|'),
        tests: split_list(&value("tests"), ','),
        part: value("part"),
        id,
        edits,
    };
    if !bug.is_complete() {
        bail!(
            "{} lacks an edit or a required property: see the top of \
             lab/handout/src/bugs.rs",
            bug.id
        );
    }
    Ok(bug)
}

/// The items of a list such as `raft, rsm`.
fn split_list(list: &str, separator: char) -> Vec<String> {
    list.split(separator).map(str::trim).filter(|item| !item.is_empty()).map(Into::into).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_is_a_list_of_bugs() {
        let text = "\
# comment
bug a
 believed: x
 breaks: y: z
 harm: safety
 caught by: one | two
 tests: raft, rsm
 file: f.rs
 - old
 - text
 + new
 - more
 +
switch b
 file: g.rs
 - c
 +d
";
        let bugs = parse(text).unwrap();
        assert_eq!(bugs.len(), 2);
        assert_eq!((bugs[0].breaks.as_str(), bugs[0].caught_by.len()), ("y: z", 2));
        assert!(bugs[0].harms_safety && !bugs[1].harms_safety);
        let olds: Vec<&str> = bugs[0].edits.iter().map(|edit| edit.old.as_str()).collect();
        assert_eq!(olds, ["old\ntext\n", "more\n"]);
    }

    #[test]
    fn incomplete_and_malformed_bugs_are_rejected() {
        assert!(parse("bug a\n").is_err(), "a bug without parts");
        let problem = format!("{:#}", parse("bug a\nwhat\n").unwrap_err());
        assert!(problem.contains("line 2"), "{problem}");
        let problem = format!("{:#}", parse("bug a\n harm: saftey\n").unwrap_err());
        assert!(problem.contains("not `saftey`"), "{problem}");
    }
}
