//! The values that occur in history files, whether in JSON or in EDN, Clojure's data notation.

use std::cmp::Ordering;
use std::fmt;
use std::sync::Arc;

use super::edn;

/// Times are read in billionths of their unit.
pub(super) const BILLION: i128 = 1_000_000_000;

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

impl Value {
    /// A string.
    pub fn text(text: &str) -> Value {
        Value::Text(text.into())
    }

    /// The placeholder for a missing answer, which readers must not confuse with `nil`.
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

    /// A sequence.
    pub fn seq(values: impl IntoIterator<Item = Value>) -> Value {
        Value::Seq(values.into_iter().collect())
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

    /// A number, which may have a fraction, in billionths. [`Scale`](super::record::Scale) turns
    /// the times of a file into whole numbers.
    pub(super) fn as_time(&self) -> Option<i128> {
        match self {
            Value::Int(time) => Some(i128::from(*time) * BILLION),
            Value::Other(time) => {
                let time = time.trim_end_matches('M').parse::<f64>().ok()?;
                (time.abs() < 9e18).then_some((time * BILLION as f64) as i128)
            }
            _ => None,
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
        let is_it = |key: &Value| {
            matches!(key, Value::Keyword(_) | Value::Text(_)) && key.as_name() == Some(name)
        };
        entries.iter().find(|(key, _)| is_it(key)).map(|(_, value)| value)
    }

    /// Adds the numbers and names in this value, or in its members, to `found`.
    pub(super) fn add_simple<'a>(&'a self, found: &mut Vec<&'a Value>) {
        match self {
            Value::Int(_) | Value::Text(_) | Value::Keyword(_) => found.push(self),
            Value::Seq(values) | Value::Set(values) => {
                values.iter().for_each(|value| value.add_simple(found));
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

    /// The numeric value of any kind of number, as precisely as a double can hold it.
    fn size(&self) -> Option<f64> {
        match self {
            Value::Int(number) => Some(*number as f64),
            Value::Other(text) => match text.split_once('/') {
                Some((above, below)) => {
                    Some(above.parse::<f64>().ok()? / below.parse::<f64>().ok()?)
                }
                None => text.trim_end_matches('M').parse().ok(),
            },
            _ => None,
        }
    }

    /// The place of the value's kind in the order of values.
    fn rank(&self) -> u8 {
        match self {
            Value::Nil => 0,
            Value::Bool(_) => 1,
            Value::Int(_) => 2,
            Value::Text(_) => 3,
            Value::Keyword(_) => 4,
            Value::Seq(_) => 5,
            Value::Set(_) => 6,
            Value::Map(_) => 7,
            Value::Other(_) if self.size().is_some() => 2,
            Value::Other(_) => 8,
        }
    }

    pub(super) fn map(mut entries: Vec<(Value, Value)>) -> Result<Value, String> {
        entries.sort();
        if let Some(twice) = entries.windows(2).find(|pair| pair[0].0 == pair[1].0) {
            return Err(format!("duplicate field {}", twice[0].0));
        }
        Ok(Value::Map(entries.into()))
    }
}

impl Ord for Value {
    fn cmp(&self, other: &Value) -> Ordering {
        use Value::{Bool, Int, Keyword, Map, Other, Seq, Set, Text};
        match (self, other) {
            (Bool(one), Bool(other)) => one.cmp(other),
            (Int(one), Int(other)) => one.cmp(other),
            (Text(one), Text(other)) | (Keyword(one), Keyword(other)) => one.cmp(other),
            (Seq(one), Seq(other)) | (Set(one), Set(other)) => one.cmp(other),
            (Map(one), Map(other)) => one.cmp(other),
            _ => {
                let by_size = match (self.size(), other.size()) {
                    (Some(one), Some(other)) => one.total_cmp(&other),
                    _ => self.rank().cmp(&other.rank()),
                };
                // Break ties, because 1 and 1.0 are different values.
                by_size.then_with(|| match (self, other) {
                    (Other(one), Other(other)) => one.cmp(other),
                    _ => matches!(self, Other(_)).cmp(&matches!(other, Other(_))),
                })
            }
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
        let all = |values: &[Value]| {
            values.iter().map(Value::to_string).collect::<Vec<String>>().join(" ")
        };
        match self {
            Value::Nil => f.write_str("nil"),
            Value::Bool(is) => write!(f, "{is}"),
            Value::Int(number) => write!(f, "{number}"),
            Value::Text(text) => write!(f, "{text:?}"),
            Value::Keyword(name) => write!(f, ":{name}"),
            Value::Other(text) => f.write_str(text),
            Value::Seq(values) => write!(f, "[{}]", all(values)),
            Value::Set(values) => write!(f, "#{{{}}}", all(values)),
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
