//! The errors of the history readers.
//!
//! Code that examines a single value returns a [`Problem`]. Its caller knows where the value came
//! from, and adds the line number to make it an [`Error`].

use porcupine_core::short_line;

use super::nearest::nearest;
use super::value::Value;

/// The maximum number of characters that [`not_a`] quotes.
const MAX_QUOTED_CHARS: usize = 60;

/// An error in reading a history file.
#[non_exhaustive]
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("line {line}: cannot read it")]
    Unreadable { line: u32, source: std::io::Error },
    #[error("line {line}: {problem}")]
    Line { line: u32, problem: Problem },
}

impl Error {
    pub(super) fn at(line: u32, problem: Problem) -> Error {
        Error::Line { line, problem }
    }
}

/// A problem in a line.
#[non_exhaustive]
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Problem {
    /// The line is neither valid JSON nor valid EDN, or has a fault that no other variant covers.
    #[error("{0}")]
    Syntax(String),
    /// The text has the wrong shape, such as an array in the place of an object.
    #[error("not a {expected}: {found:?}")]
    NotA { expected: &'static str, found: String },
    /// The file is Jepsen's `results.edn`, and not a history.
    #[error("these are results; the operations are in history.edn beside them")]
    Results,
    /// An operation in JSON has fields that the format lacks, and that the
    /// [`Dialect`](super::Dialect) does not ignore. `nearest` is the name that was probably meant
    /// by the first.
    #[error("{}", describe_custom_fields(.names, .nearest.as_deref()))]
    CustomFields { names: Vec<String>, nearest: Option<String> },
    /// A field of Jepsen's event seems to replace a standard one. `nearest` is the name that was
    /// probably meant.
    #[error("unknown field `{name}`{}", did_you_mean(.nearest.as_deref()))]
    UnknownField { name: String, nearest: Option<String> },
    #[error("missing field `{name}`")]
    MissingField { name: &'static str },
    /// A function, an error or a type of event has a name that is not among the `expected` ones.
    #[error("{what} {name:?}{}; expected {expected}", did_you_mean(.nearest.as_deref()))]
    UnknownName { what: &'static str, name: String, expected: String, nearest: Option<String> },
    /// A value is well formed, but not allowed in its place.
    #[error("{what} is {found}; expected {expected}")]
    Value { what: String, found: String, expected: &'static str },
    /// A return has no call. "Process" is Jepsen's word for a client.
    #[error("process {process} did not invoke anything")]
    NotInvoked { process: i64 },
    /// A client makes a call before its call on `line` has returned.
    #[error("process {process} invokes while its operation of line {line} is open")]
    StillOpen { process: i64, line: u32 },
    /// A return names a different function than its call.
    #[error("process {process} invoked {invoked:?}, not {completed:?}")]
    OtherFunction { process: i64, invoked: String, completed: String },
    /// The interval of an annotation is reversed.
    #[error("it ends at {end}, before it starts at {start}")]
    EndBeforeStart { start: u64, end: u64 },
    /// A value is not of the form `[key value]`, although the keys are inside the values.
    #[error("the value {found} has no key; other values are pairs of key and value")]
    NoKey { found: String },
}

impl Problem {
    /// The error for a name that is not in `known`.
    pub(super) fn unknown_name(what: &'static str, name: &str, known: &[&str]) -> Problem {
        let quoted: Vec<String> = known.iter().map(|known| format!("{known:?}")).collect();
        let expected = match quoted.split_last() {
            Some((last, [])) => last.clone(),
            Some((last, others)) => format!("{} or {last}", others.join(", ")),
            None => "nothing".into(),
        };
        let nearest = nearest(name, known.iter().copied()).map(str::to_owned);
        Problem::UnknownName { what, name: name.to_owned(), expected, nearest }
    }
}

/// The problem that `what` has the value `found` instead of what was `expected`.
pub(super) fn wrong_value(
    what: impl Into<String>,
    found: &Value,
    expected: &'static str,
) -> Problem {
    Problem::Value { what: what.into(), found: short_line(&found.to_string()).into(), expected }
}

/// The problem that the text `found` does not begin with what was `expected`.
pub(super) fn not_a(expected: &'static str, found: &str) -> Problem {
    let first_line = found.trim().lines().next().unwrap_or_default();
    Problem::NotA { expected, found: first_line.chars().take(MAX_QUOTED_CHARS).collect() }
}

/// Names the first field, and says how to accept all of them.
fn describe_custom_fields(names: &[String], nearest: Option<&str>) -> String {
    let first_name = short_line(names.first().map_or("", String::as_str));
    let end_of_sentence = if nearest.is_some() { did_you_mean(nearest) } else { ".".to_owned() };

    let list = names.join(",");
    let is_one_word =
        list.chars().all(|letter| letter.is_alphanumeric() || "_-.,".contains(letter));
    let quote = if is_one_word { "" } else { "'" };
    format!(
        "unknown field `{first_name}`{end_of_sentence} The outcome of a call belongs in `err`, its \
         key in `key`, and its answer in `out_value`. Move data that cannot change the verdict \
         into `meta`, or skip it with --ignore {quote}{}{quote}",
        short_line(&list)
    )
}

fn did_you_mean(nearest: Option<&str>) -> String {
    nearest.map_or(String::new(), |name| format!(", did you mean {name:?}?"))
}
