//! Parses lists of changes to source files. The same format serves to remove the solutions from the
//! labs (`lab/handout/data/*.cuts`), and to plant deliberate bugs (`maintenance/gallery/*.bugs`).
//!
//! ```text
//! # A comment.
//! bug equal-logs-lose                       an entry: a word that the list knows, and a text
//!     believed: a candidate must be ahead   a property
//!     file: raft/core/src/types.rs          the file of the edits that follow
//!     after: fn at_least                    optional: the place is the first one after this text
//!     - self.index >= other.index           the old lines
//!     + self.index > other.index            the new lines; without them, the old lines are removed
//! ```
//! An edit ends at an empty line, at a property, and at a `-` after a `+`.

use anyhow::{Context as _, Result, anyhow, bail};

/// One entry of a list.
#[derive(Debug)]
pub struct Entry {
    /// The keyword that begins the entry, such as `cut` or `bug`.
    pub word: String,
    /// The rest of the keyword's line.
    pub text: String,
    /// Names and values, in the order of the list.
    pub properties: Vec<(String, String)>,
    pub edits: Vec<Edit>,
}

/// A replacement in one file.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Edit {
    /// Its first line in the list, from 1.
    pub line: usize,
    /// Relative to the root of the workspace.
    pub file: String,
    /// If not empty: the first `old` after this text is replaced.
    pub after: String,
    /// The lines to replace, with their line feeds, indented relative to the `-` sign.
    pub old: String,
    /// The lines that take their place, in the same form; empty if they are only removed.
    pub new: String,
}

/// Parses a list whose entries begin with one of the keywords in `words`.
pub fn parse(text: &str, words: &[&str]) -> Result<Vec<Entry>> {
    let mut parsers = Vec::new();
    for (number, line) in (1..).zip(text.lines().map(str::trim)) {
        if line.starts_with('#') {
            continue;
        }

        let (word, rest) = line.split_once(' ').unwrap_or((line, ""));
        if !line.is_empty() && words.contains(&word) {
            parsers.push(EntryParser::new(word, rest.trim()));
        } else if let Some(parser) = parsers.last_mut() {
            parser
                .read_line(number, line)
                .map_err(|error| anyhow!("line {number}: {line}: {error}"))?;
        } else if !line.is_empty() {
            bail!("line {number}: {line}: this line comes before the first entry");
        }
    }
    Ok(parsers.into_iter().map(|parser| parser.entry).collect())
}

/// Reads the lines that follow the keyword of one entry.
struct EntryParser {
    entry: Entry,
    /// The latest `file:`, which applies to all edits that follow.
    file: String,
    /// The latest `after:`, which applies only to the next edit.
    after: String,
    /// Whether the last edit can take further lines.
    is_in_edit: bool,
}

impl EntryParser {
    fn new(word: &str, text: &str) -> EntryParser {
        let entry = Entry {
            word: word.to_owned(),
            text: text.to_owned(),
            properties: Vec::new(),
            edits: Vec::new(),
        };
        EntryParser { entry, file: String::new(), after: String::new(), is_in_edit: false }
    }

    /// Adds a trimmed line to the entry. The signs are tried first, because code may have a colon.
    fn read_line(&mut self, number: usize, line: &str) -> Result<()> {
        if let Some(code) = line.strip_prefix('-') {
            match self.open_edit() {
                Some(edit) if edit.new.is_empty() => edit.old += &code_line(code),
                _ => self.begin_edit(number, code_line(code))?,
            }
        } else if let Some(code) = line.strip_prefix('+') {
            self.open_edit().context("it replaces nothing")?.new += &code_line(code);
        } else if let Some((name, value)) = line.split_once(':') {
            self.is_in_edit = false;
            self.set_property(name, value.trim().to_owned());
        } else if line.is_empty() {
            self.is_in_edit = false;
        } else {
            bail!("neither an entry, a property nor a line to replace");
        }
        Ok(())
    }

    /// The last edit, unless an empty line or a property has ended it.
    fn open_edit(&mut self) -> Option<&mut Edit> {
        if self.is_in_edit { self.entry.edits.last_mut() } else { None }
    }

    fn begin_edit(&mut self, line: usize, old: String) -> Result<()> {
        if self.file.is_empty() {
            bail!("no file is named");
        }
        let after = std::mem::take(&mut self.after);
        self.entry.edits.push(Edit {
            line,
            file: self.file.clone(),
            after,
            old,
            new: String::new(),
        });
        self.is_in_edit = true;
        Ok(())
    }

    fn set_property(&mut self, name: &str, value: String) {
        match name {
            "file" => {
                self.file = value;
                self.after.clear();
            }
            "after" => self.after = value,
            _ => self.entry.properties.push((name.to_owned(), value)),
        }
    }
}

/// The line of code after a `-` or `+`. The first space belongs to the sign, and others indent it.
fn code_line(after_sign: &str) -> String {
    format!("{}\n", after_sign.trim_prefix(' '))
}
