//! The values that occur in history files, whether in JSON or in EDN, Clojure's data notation.
//!
//! Both parsers produce the same untyped [`Value`], so the rest of the reader does not depend on
//! the syntax. Values have a total order, because they serve as keys of maps and as members of sets
//! and priority queues.

use std::cmp::Ordering;
use std::fmt;
use std::sync::Arc;

use super::edn;

/// Times are read in billionths of their unit.
pub(super) const BILLION: i128 = 1_000_000_000;
/// A round number just below 2^63. A float of smaller magnitude is within the range of `i64`.
pub(super) const MAX_MAGNITUDE: f64 = 9e18;

/// A value in a file. It compares equal to the same value from another format, except for keywords,
/// which JSON does not have.
///
/// Numbers are ordered numerically, whether or not they have a fraction. `Display` and `Debug`
/// print EDN.
#[derive(Clone, PartialEq, Eq, Hash)]
pub enum Value {
    Nil,
    Bool(bool),
    /// A 64-bit integer.
    Int(i64),
    Text(Arc<str>),
    /// `:name`, without the colon.
    Keyword(Arc<str>),
    /// A vector, a list or an array.
    Seq(Arc<[Value]>),
    /// A set, sorted, without repetition.
    Set(Arc<[Value]>),
    /// A map, sorted by key, each key once.
    Map(Arc<[(Value, Value)]>),
    /// Any other value, in its printed form: numbers with a fraction, symbols, characters, tagged
    /// values.
    Other(Arc<str>),
}

/// The kinds of values, in the order in which they sort.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Kind {
    Nil,
    Bool,
    Number,
    Text,
    Keyword,
    Seq,
    Set,
    Map,
    Other,
}

impl Value {
    // ---- constructors ----

    /// A string.
    pub fn text(text: &str) -> Value {
        Value::Text(text.into())
    }

    /// A sequence.
    pub fn seq(values: impl IntoIterator<Item = Value>) -> Value {
        Value::Seq(values.into_iter().collect())
    }

    /// Builds a map from entries in any order. A duplicate key is an error.
    pub(super) fn map(mut entries: Vec<(Value, Value)>) -> Result<Value, String> {
        entries.sort();
        for [(key, _), (next_key, _)] in entries.array_windows() {
            if key == next_key {
                return Err(format!("duplicate field {key}"));
            }
        }
        Ok(Value::Map(entries.into()))
    }

    /// Reads one value in EDN.
    ///
    /// # Errors
    ///
    /// A description of the syntax error.
    pub fn from_edn(text: &str) -> Result<Value, String> {
        let mut rest = text;
        let value = edn::read(&mut rest).map_err(|problem| problem.to_string())?;
        match rest.trim() {
            "" => Ok(value),
            more => Err(format!("{more:?} follows the value")),
        }
    }

    // ---- accessors, which return `None` for another kind of value ----

    /// The members of a sequence.
    pub fn as_seq(&self) -> Option<&[Value]> {
        match self {
            Value::Seq(values) => Some(values),
            _ => None,
        }
    }

    /// The two members of a sequence of two.
    pub fn as_pair(&self) -> Option<(&Value, &Value)> {
        match self.as_seq() {
            Some([one, two]) => Some((one, two)),
            _ => None,
        }
    }

    /// A whole number.
    pub fn as_int(&self) -> Option<i64> {
        match self {
            Value::Int(number) => Some(*number),
            _ => None,
        }
    }

    /// The name that a keyword, a string or a symbol spells.
    pub fn as_name(&self) -> Option<&str> {
        match self {
            Value::Text(name) | Value::Keyword(name) | Value::Other(name) => Some(name),
            _ => None,
        }
    }

    /// Looks up a name in a map, whether its key is a keyword or a string.
    pub fn get(&self, name: &str) -> Option<&Value> {
        let Value::Map(entries) = self else { return None };
        let has_name = |key: &Value| {
            matches!(key, Value::Keyword(_) | Value::Text(_)) && key.as_name() == Some(name)
        };
        entries.iter().find(|(key, _)| has_name(key)).map(|(_, value)| value)
    }

    /// A number, which may have a fraction, in billionths. [`Scale`](super::numbering::Scale)
    /// turns the times of a file into whole numbers.
    pub(super) fn as_time(&self) -> Option<i128> {
        match self {
            Value::Int(time) => Some(i128::from(*time) * BILLION),
            Value::Other(time) => {
                // EDN marks an exact decimal with the suffix `M`.
                let time = time.trim_end_matches('M').parse::<f64>().ok()?;
                (time.abs() < MAX_MAGNITUDE).then_some((time * BILLION as f64) as i128)
            }
            _ => None,
        }
    }

    /// The numeric value of any kind of number, as precisely as a double can hold it. EDN writes
    /// a ratio as `1/3`, and an exact decimal as `0.5M`.
    fn as_f64(&self) -> Option<f64> {
        match self {
            Value::Int(number) => Some(*number as f64),
            Value::Other(text) => match text.split_once('/') {
                Some((numerator, denominator)) => {
                    Some(numerator.parse::<f64>().ok()? / denominator.parse::<f64>().ok()?)
                }
                None => text.trim_end_matches('M').parse().ok(),
            },
            _ => None,
        }
    }

    // ---- conventions of history files ----

    /// The placeholder for an answer that the file leaves out, which readers must not confuse with
    /// `nil`. No parsed value equals it, because none has an empty printed form.
    pub(super) fn missing() -> Value {
        Value::Other("".into())
    }

    /// Whether this is [`Value::missing`].
    pub(super) fn is_missing(&self) -> bool {
        matches!(self, Value::Other(text) if text.is_empty())
    }

    /// Whether this is a filler that recorders write in an unused field: nil, or an empty string
    /// without a version.
    pub(super) fn is_blank(&self) -> bool {
        match self.unversioned() {
            (Value::Nil, 0) => true,
            (Value::Text(text) | Value::Other(text), 0) => text.is_empty(),
            _ => false,
        }
    }

    /// Splits a map with the fields `value` and `version` into the two. Any other value is returned
    /// whole, with version 0.
    pub(super) fn unversioned(&self) -> (&Value, i64) {
        match (self.get("value"), self.get("version").and_then(Value::as_int)) {
            (Some(value), Some(version)) => (value, version),
            _ => (self, 0),
        }
    }

    /// Adds the numbers and names in this value, or in its members, to `scalars`.
    pub(super) fn collect_scalars<'a>(&'a self, scalars: &mut Vec<&'a Value>) {
        match self {
            Value::Int(_) | Value::Text(_) | Value::Keyword(_) => scalars.push(self),
            Value::Seq(values) | Value::Set(values) => {
                for value in values.iter() {
                    value.collect_scalars(scalars);
                }
            }
            _ => {}
        }
    }

    /// Formats the value as the name of a partition: strings without quotes, and anything else as
    /// EDN.
    pub fn plain(&self) -> Arc<str> {
        match self {
            Value::Text(text) => text.clone(),
            other => other.to_string().into(),
        }
    }

    // ---- ordering ----

    fn kind(&self) -> Kind {
        match self {
            Value::Nil => Kind::Nil,
            Value::Bool(_) => Kind::Bool,
            Value::Int(_) => Kind::Number,
            Value::Text(_) => Kind::Text,
            Value::Keyword(_) => Kind::Keyword,
            Value::Seq(_) => Kind::Seq,
            Value::Set(_) => Kind::Set,
            Value::Map(_) => Kind::Map,
            Value::Other(_) if self.as_f64().is_some() => Kind::Number,
            Value::Other(_) => Kind::Other,
        }
    }

    /// Compares two numbers of any notation by magnitude, and other values by their kind.
    fn cmp_magnitude_or_kind(&self, other: &Value) -> Ordering {
        match (self.as_f64(), other.as_f64()) {
            (Some(left), Some(right)) => left.total_cmp(&right),
            _ => self.kind().cmp(&other.kind()),
        }
    }

    /// Orders different values of equal magnitude or kind, such as 1 and 1.0. An integer comes
    /// first, and the others follow in the order of their printed forms.
    fn tie_breaker(&self) -> Option<&str> {
        match self {
            Value::Other(text) => Some(text),
            _ => None,
        }
    }
}

impl Ord for Value {
    fn cmp(&self, other: &Value) -> Ordering {
        use Value::{Bool, Int, Keyword, Map, Seq, Set, Text};
        match (self, other) {
            (Bool(left), Bool(right)) => left.cmp(right),
            (Int(left), Int(right)) => left.cmp(right),
            (Text(left), Text(right)) | (Keyword(left), Keyword(right)) => left.cmp(right),
            (Seq(left), Seq(right)) | (Set(left), Set(right)) => left.cmp(right),
            (Map(left), Map(right)) => left.cmp(right),
            _ => self
                .cmp_magnitude_or_kind(other)
                .then_with(|| self.tie_breaker().cmp(&other.tie_breaker())),
        }
    }
}

impl PartialOrd for Value {
    fn partial_cmp(&self, other: &Value) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl fmt::Display for Value {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let join = |values: &[Value]| {
            values.iter().map(Value::to_string).collect::<Vec<String>>().join(" ")
        };
        match self {
            Value::Nil => f.write_str("nil"),
            Value::Bool(boolean) => write!(f, "{boolean}"),
            Value::Int(number) => write!(f, "{number}"),
            Value::Text(text) => write!(f, "{text:?}"),
            Value::Keyword(name) => write!(f, ":{name}"),
            Value::Other(text) => f.write_str(text),
            Value::Seq(values) => write!(f, "[{}]", join(values)),
            Value::Set(values) => write!(f, "#{{{}}}", join(values)),
            Value::Map(entries) => {
                let entry = |(key, value): &(Value, Value)| format!("{key} {value}");
                let entries: Vec<String> = entries.iter().map(entry).collect();
                write!(f, "{{{}}}", entries.join(", "))
            }
        }
    }
}

impl fmt::Debug for Value {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}
