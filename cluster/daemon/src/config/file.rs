//! Reads a TOML file of options, and finds the line that is to blame for an error.
//!
//! serde buffers the fields of a flattened struct, which loses their positions, so the parser
//! blames line 1 for every wrong value. This module tries the options one at a time instead, until
//! one gives the same error as the whole file.

use std::path::Path;

use anyhow::{Context as _, anyhow};
use serde::de::DeserializeOwned;
use toml::Spanned;
use toml::de::{DeString, DeTable, DeValue, Deserializer};

type Key<'a> = Spanned<DeString<'a>>;
type Value<'a> = Spanned<DeValue<'a>>;

/// Reads options from a TOML file in UTF-8 or UTF-16, with any kind of line ending.
///
/// # Errors
/// If the file is unusable. The message names the file and quotes the invalid line.
pub fn read<S: DeserializeOwned>(path: &Path) -> anyhow::Result<S> {
    let file = path.display();
    let text = wire::text::read(path).with_context(|| format!("cannot read {file}"))?;
    parse(&text).map_err(|Problem { offset, message }| {
        let Some(before) = offset.and_then(|offset| text.get(..offset)) else {
            return anyhow!("{file}: {message}");
        };
        let line_index = before.matches('\n').count();
        let line = text.lines().nth(line_index).unwrap_or_default().trim();
        anyhow!("{file}, line {}: `{line}`: {message}", line_index + 1)
    })
}

/// What is wrong with a file.
struct Problem {
    /// The position in the text, in bytes. `None` if no single line is to blame.
    offset: Option<usize>,
    message: String,
}

impl Problem {
    fn in_whole_file(message: &str) -> Problem {
        Problem { offset: None, message: message.to_owned() }
    }

    fn at<T>(item: &Spanned<T>, message: String) -> Problem {
        Problem { offset: Some(item.span().start), message }
    }
}

fn parse<S: DeserializeOwned>(text: &str) -> Result<S, Problem> {
    let options = DeTable::parse(text).map_err(|error| explain_syntax_error(text, &error))?;

    // Another encoding does no harm in a comment, but it would change a path.
    for value in options.get_ref().values() {
        if value.get_ref().as_str().is_some_and(|text| text.contains(char::REPLACEMENT_CHARACTER)) {
            return Err(Problem::at(value, "save this file as UTF-8".to_owned()));
        }
    }

    S::deserialize(Deserializer::from(options.clone()))
        .map_err(|error| blame::<S>(options.get_ref(), error.message()))
}

/// Adds a hint if the rest of the invalid line, before any comment, has a misleading character.
fn explain_syntax_error(text: &str, error: &toml::de::Error) -> Problem {
    let offset = error.span().map(|span| span.start);
    let rest = offset.and_then(|offset| text.get(offset..)?.lines().next());
    let mut before_comment = rest.unwrap_or_default().chars().take_while(|letter| *letter != '#');

    let mut message = error.message().to_owned();
    if let Some(lookalike) = before_comment.find(|letter| is_lookalike(*letter)) {
        message += &format!(". Replace U+{:04X} by a plain quote or space", u32::from(lookalike));
    }
    Problem { offset, message }
}

/// Whether this is one of the quotes or spaces that web pages and word processors substitute.
fn is_lookalike(letter: char) -> bool {
    "“”„‘’\u{200b}\u{feff}".contains(letter) || (letter.is_whitespace() && !letter.is_ascii())
}

/// The error for a file that has only this option.
fn error_in_isolation<S: DeserializeOwned>(key: &Key<'_>, value: &Value<'_>) -> Option<String> {
    let file = Spanned::new(0..0, table_of(key, value));
    S::deserialize(Deserializer::from(file)).err().map(|error| error.message().to_owned())
}

fn table_of<'a>(key: &Key<'a>, value: &Value<'a>) -> DeTable<'a> {
    [(key.clone(), value.clone())].into_iter().collect()
}

/// Whether a file with only this option fails with `error`.
fn causes<S: DeserializeOwned>(key: &Key<'_>, value: &Value<'_>, error: &str) -> bool {
    error_in_isolation::<S>(key, value).as_deref() == Some(error)
}

/// Finds the option that causes `error`, and adds advice for the usual mistakes.
fn blame<S: DeserializeOwned>(options: &DeTable<'_>, error: &str) -> Problem {
    // If a required option is missing, every other one gives that error, but none is to blame.
    if error.starts_with("missing field") {
        return Problem::in_whole_file(error);
    }
    let Some((key, value)) = options.iter().find(|(key, value)| causes::<S>(key, value, error))
    else {
        return Problem::in_whole_file(error);
    };

    if !error.starts_with("unknown field")
        && let Some(problem) = blame_table_entry::<S>(key, value, error)
    {
        return problem;
    }

    // Try the usual spelling: `log-bytes` for `log_bytes` or `--log-bytes`.
    let name = key.get_ref();
    let usual = name.trim_start_matches('-').to_lowercase().replace('_', "-");
    let respelled_key = Spanned::new(key.span(), usual.as_str().into());
    let message = match error_in_isolation::<S>(&respelled_key, value) {
        None => format!("this option is spelled {usual}"),
        Some(_) => reword_for_operator(error, name),
    };
    Problem::at(key, message)
}

/// Finds the entry of a table that causes `error`. That is often a valid option which was appended
/// to the file, and has thus ended up in `[cluster]`.
fn blame_table_entry<S: DeserializeOwned>(
    key: &Key<'_>,
    table: &Value<'_>,
    error: &str,
) -> Option<Problem> {
    let name = key.get_ref();
    for (entry_key, entry_value) in table.get_ref().as_table()? {
        let alone = Spanned::new(table.span(), DeValue::Table(table_of(entry_key, entry_value)));
        if causes::<S>(key, &alone, error) {
            let message = match error_in_isolation::<S>(entry_key, entry_value) {
                None => format!("this option is part of [{name}] here: move it above that line"),
                Some(_) => error.to_owned(),
            };
            return Some(Problem::at(entry_key, message));
        }
    }
    None
}

/// Replaces Rust's terms in serde's error about the option `name`.
fn reword_for_operator(error: &str, name: &str) -> String {
    let number = "expected a whole number, without quotes or a unit";
    let table = format!("expected a line [{name}], with one line for each entry below it");
    error
        .replace("unknown field", "unknown option")
        .replace("expected usize", number)
        .replace("expected u32", number)
        .replace("expected a boolean", "expected true or false, without quotes")
        .replace("expected a map", &table)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::ServerOptions;

    fn read_bytes(bytes: impl AsRef<[u8]>) -> Result<ServerOptions, String> {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, bytes).unwrap();
        read(file.path()).map_err(|error| error.to_string())
    }

    #[test]
    fn an_error_quotes_its_line_and_says_what_to_write() {
        // Each case fills one empty line of a valid file: 3 is above `[cluster]`, and 6 is below.
        for (number, line, advice) in [
            (3, "log-bytes = \"64MiB\"", "without quotes or a unit"),
            (3, "log-bytes = -1", "a whole number"),
            (3, "insecure = \"yes\"", "true or false"),
            (3, "log_bytes = 20000", "spelled log-bytes"),
            (3, "listn = \"a:1\"", "unknown option"),
            (3, "name = “kvd”", "U+201C"),
            (3, "id = 2", "duplicate"),
            (6, "insecure = true", "move it above"),
            (6, "name = \"kvd\"", "move it above"),
            (6, "2 = \"b\"", "expected host:port"),
            (6, "2 = 7001", "expected a string"),
        ] {
            let mut lines = ["id = 1", "data = \"d\"", "", "[cluster]", "1 = \"a:1\"", ""];
            lines[number - 1] = line;
            let error = read_bytes(lines.join("\r\n")).unwrap_err();
            let place = format!("line {number}: `{line}`: ");
            assert!(error.contains(&place) && error.contains(advice), "{error}");
        }

        let error = read_bytes("id = 1\ncluster = \"1=a:1\"").unwrap_err();
        assert!(error.contains("line 2") && error.contains("a line [cluster]"), "{error}");
    }

    #[test]
    fn only_comments_may_have_another_encoding() {
        let options = read_bytes(b"# caf\xe9\r\ndata = \"cafe\" \r\n").unwrap();
        assert_eq!(options.settings.data.unwrap(), Path::new("cafe"));
        let error = read_bytes(b"id = 1\ndata = \"caf\xe9\"").unwrap_err();
        assert!(error.contains("line 2") && error.contains("UTF-8"), "{error}");
    }
}
