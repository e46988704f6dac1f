//! A recursive-descent parser for EDN, Clojure's data notation.
//!
//! ```text
//! {:type :ok, :value [1 nil "text" #{2 3}], :at #inst "2024-01-01"}   ; commas are white space
//! ```
//!
//! The checker only compares values. So whatever [`Value`] has no variant for, such as a symbol, a
//! fraction or a tagged value, is kept in its printed form, as [`Value::Other`].

use super::{Problem, Value};

/// Values nested deeper than this are rejected, so that no file can exhaust the stack.
const MAX_DEPTH: usize = 64;
/// Enough elements for the keys and values of a typical event.
const INITIAL_CAPACITY: usize = 16;

const UNEXPECTED_END: &str = "the text ends in the middle of a value";

/// Reads the value at the start of `rest`, and advances `rest` past it, or to the position of the
/// error.
pub(super) fn read(rest: &mut &str) -> Result<Value, Problem> {
    let mut parser = Parser { rest };
    let result = parser.next_value(MAX_DEPTH);
    *rest = parser.rest;
    result.map_err(Problem::Syntax)
}

/// In the methods, `depth` is the number of levels of nesting that are still allowed, and an error
/// is a message for the user.
struct Parser<'a> {
    /// The text that has not been consumed yet.
    rest: &'a str,
}

impl<'a> Parser<'a> {
    fn next_value(&mut self, depth: usize) -> Result<Value, String> {
        self.skip_blank(depth)?;
        self.parse_value(depth)
    }

    /// Parses the value that begins at the very next character.
    fn parse_value(&mut self, depth: usize) -> Result<Value, String> {
        let Some(depth) = depth.checked_sub(1) else {
            return Err(format!("values are nested deeper than {MAX_DEPTH}"));
        };

        if self.consume("{") {
            map_of(self.parse_until("}", depth)?)
        } else if self.consume("[") {
            Ok(Value::Seq(self.parse_until("]", depth)?.into()))
        } else if self.consume("(") {
            Ok(Value::Seq(self.parse_until(")", depth)?.into()))
        } else if self.consume("#{") {
            set_of(self.parse_until("}", depth)?)
        } else if self.consume("\"") {
            self.parse_string()
        } else {
            self.parse_atom(depth)
        }
    }

    /// Parses the elements of a collection, and consumes its closing bracket.
    fn parse_until(&mut self, closing_bracket: &str, depth: usize) -> Result<Vec<Value>, String> {
        let mut elements = Vec::with_capacity(INITIAL_CAPACITY);
        loop {
            self.skip_blank(depth)?;
            if self.consume(closing_bracket) {
                return Ok(elements);
            }
            elements.push(self.parse_value(depth)?);
        }
    }

    /// Parses a value that is a single word, or a tag with the value after it.
    fn parse_atom(&mut self, depth: usize) -> Result<Value, String> {
        let word = self.next_word()?;
        Ok(match word {
            "nil" => Value::Nil,
            "true" => Value::Bool(true),
            "false" => Value::Bool(false),
            "##NaN" | "##Inf" | "##-Inf" => Value::Other(word.trim_start_matches('#').into()),
            _ if word.starts_with(':') => Value::Keyword(word[1..].into()),
            _ if word.starts_with('#') => match self.next_value(depth)? {
                // Ignore the name of a record, because its fields say everything that is needed.
                record @ Value::Map(_) => record,
                tagged => Value::Other(format!("{word} {tagged}").into()),
            },
            _ if word.trim_start_matches(['+', '-']).starts_with(|c: char| c.is_ascii_digit()) => {
                parse_number(word).ok_or_else(|| format!("not a number: {word:?}"))?
            }
            _ => Value::Other(word.into()),
        })
    }

    /// Consumes a number, a name, or a character such as `\(`.
    fn next_word(&mut self) -> Result<&'a str, String> {
        // The character after a backslash belongs to the word, even if it is a delimiter.
        let escaped_chars = if self.rest.starts_with('\\') { 2 } else { 0 };
        let delimiter =
            self.rest.char_indices().skip(escaped_chars).find(|(_, c)| is_delimiter(*c));
        let length = match delimiter {
            Some((0, bracket)) => return Err(format!("unmatched {bracket:?}")),
            Some((offset, _)) => offset,
            None if self.rest.is_empty() => return Err(UNEXPECTED_END.into()),
            None => self.rest.len(),
        };
        Ok(self.advance(length))
    }

    /// Parses a string whose opening quotation mark has already been consumed.
    fn parse_string(&mut self) -> Result<Value, String> {
        let mut text = String::new();
        loop {
            let plain_length = self.rest.find(['"', '\\']).ok_or(UNEXPECTED_END)?;
            text.push_str(self.advance(plain_length));
            if self.consume("\"") {
                return Ok(Value::Text(text.into()));
            }
            text.push(self.parse_escape()?);
        }
    }

    /// Parses an escape sequence in a string, from its backslash on.
    fn parse_escape(&mut self) -> Result<char, String> {
        const SHORT_LENGTH: usize = r"\n".len();
        const UNICODE_LENGTH: usize = r"\uXXXX".len();

        let letter = self.rest.chars().nth(1).ok_or(UNEXPECTED_END)?;
        if letter == 'u'
            && let Some(digits) = self.rest.get(SHORT_LENGTH..UNICODE_LENGTH)
            && let Some(character) = u32::from_str_radix(digits, 16).ok().and_then(char::from_u32)
        {
            self.advance(UNICODE_LENGTH);
            return Ok(character);
        }

        let character = match letter {
            't' => '\t',
            'n' => '\n',
            'r' => '\r',
            'b' => '\u{8}',
            'f' => '\u{c}',
            '"' | '\\' => letter,
            _ => return Err(format!("a string has the unknown escape \\{letter}")),
        };
        self.advance(SHORT_LENGTH);
        Ok(character)
    }

    /// Skips white space, commas, comments, and values that `#_` discards.
    fn skip_blank(&mut self, depth: usize) -> Result<(), String> {
        loop {
            self.rest = self.rest.trim_start_matches(|c: char| c.is_whitespace() || c == ',');
            if self.rest.starts_with(';') {
                self.advance(self.rest.find('\n').unwrap_or(self.rest.len()));
            } else if self.consume("#_") {
                let depth = depth.checked_sub(1).ok_or("too many `#_`")?;
                self.next_value(depth)?;
            } else {
                return Ok(());
            }
        }
    }

    /// Consumes `prefix` if the text begins with it, and returns whether it did.
    fn consume(&mut self, prefix: &str) -> bool {
        let Some(rest) = self.rest.strip_prefix(prefix) else { return false };
        self.rest = rest;
        true
    }

    /// Consumes and returns the next `length` bytes.
    fn advance(&mut self, length: usize) -> &'a str {
        let (consumed, rest) = self.rest.split_at(length);
        self.rest = rest;
        consumed
    }
}

fn is_delimiter(c: char) -> bool {
    c.is_whitespace() || matches!(c, ',' | ';' | '(' | ')' | '[' | ']' | '{' | '}' | '"')
}

/// Builds a map from alternating keys and values.
fn map_of(elements: Vec<Value>) -> Result<Value, String> {
    let mut entries = Vec::with_capacity(elements.len() / 2);
    let mut elements = elements.into_iter();
    while let Some(key) = elements.next() {
        let value = elements.next().ok_or_else(|| format!("the key {key} has no value"))?;
        entries.push((key, value));
    }
    Value::map(entries)
}

fn set_of(mut members: Vec<Value>) -> Result<Value, String> {
    members.sort();
    match members.array_windows().find(|[member, next]| member == next) {
        Some([member, _]) => Err(format!("a set has the member {member} twice")),
        None => Ok(Value::Set(members.into())),
    }
}

/// Parses a number. Clojure marks big integers with the suffix `N`, and exact decimals with `M`.
fn parse_number(word: &str) -> Option<Value> {
    let integer = word.trim_suffix('N');
    if let Ok(number) = integer.parse() {
        return Some(Value::Int(number));
    }
    if is_integer(integer) {
        // It does not fit into 64 bits.
        return Some(Value::Other(integer.into()));
    }
    if let Ok(number) = word.parse::<f64>() {
        // Keep the decimal point, because 42.0 and 42 are different values.
        return Some(Value::Other(format!("{number:?}").into()));
    }

    let is_exact_decimal =
        word.strip_suffix('M').is_some_and(|digits| digits.parse::<f64>().is_ok());
    let is_object_address = word.starts_with("0x");
    let is_fraction = word
        .split_once('/')
        .is_some_and(|(numerator, denominator)| is_integer(numerator) && is_integer(denominator));
    (is_exact_decimal || is_object_address || is_fraction).then(|| Value::Other(word.into()))
}

/// Whether only digits follow the first character, which may be a sign.
fn is_integer(text: &str) -> bool {
    text.bytes().skip(1).all(|byte| byte.is_ascii_digit())
}
