//! A parser for EDN, Clojure's data notation.

use super::{Problem, Value};

/// Values nested deeper than this are rejected, so that no file can exhaust the stack.
const DEEPEST: usize = 64;

/// Reads the value at the start of `rest`, and advances `rest` past it, or to the position of the
/// error.
pub(super) fn read(rest: &mut &str) -> Result<Value, Problem> {
    next(rest, DEEPEST).map_err(Problem::Syntax)
}

fn next(rest: &mut &str, depth: usize) -> Result<Value, String> {
    skip_blank(rest, depth)?;
    value(rest, depth)
}

fn value(rest: &mut &str, depth: usize) -> Result<Value, String> {
    let Some(depth) = depth.checked_sub(1) else {
        return Err(format!("values are nested deeper than {DEEPEST}"));
    };
    if take(rest, "{") {
        let mut values = values(rest, "}", depth)?.into_iter();
        let mut entries = Vec::with_capacity(values.len() / 2);
        while let Some(key) = values.next() {
            let value = values.next().ok_or_else(|| format!("the key {key} has no value"))?;
            entries.push((key, value));
        }
        return Value::map(entries);
    } else if take(rest, "[") {
        return Ok(Value::Seq(values(rest, "]", depth)?.into()));
    } else if take(rest, "(") {
        return Ok(Value::Seq(values(rest, ")", depth)?.into()));
    } else if take(rest, "#{") {
        let mut members = values(rest, "}", depth)?;
        members.sort();
        return match members.windows(2).find(|pair| pair[0] == pair[1]) {
            Some(twice) => Err(format!("a set has the member {} twice", twice[0])),
            None => Ok(Value::Set(members.into())),
        };
    } else if take(rest, "\"") {
        return string(rest);
    }
    let word = word(rest)?;
    Ok(match word {
        "nil" => Value::Nil,
        "true" => Value::Bool(true),
        "false" => Value::Bool(false),
        "##NaN" | "##Inf" | "##-Inf" => Value::Other(word[2..].into()),
        _ if word.starts_with(':') => Value::Keyword(word[1..].into()),
        _ if word.starts_with('#') => match next(rest, depth)? {
            // Ignore the name of a record, because its fields say everything that is needed.
            record @ Value::Map(_) => record,
            tagged => Value::Other(format!("{word} {tagged}").into()),
        },
        _ if word.trim_start_matches(['+', '-']).starts_with(|c: char| c.is_ascii_digit()) => {
            number(word).ok_or_else(|| format!("not a number: {word:?}"))?
        }
        _ => Value::Other(word.into()),
    })
}

/// Removes `begin` from the text, if the text begins with it.
fn take(rest: &mut &str, begin: &str) -> bool {
    rest.strip_prefix(begin).map(|behind| *rest = behind).is_some()
}

/// Skips white space, commas, comments, and values that `#_` discards.
fn skip_blank(rest: &mut &str, depth: usize) -> Result<(), String> {
    loop {
        *rest = rest.trim_start_matches(|c: char| c.is_whitespace() || c == ',');
        if rest.starts_with(';') {
            *rest = rest.find('\n').map_or("", |end| &rest[end..]);
        } else if take(rest, "#_") {
            let depth = depth.checked_sub(1).ok_or("too many `#_`")?;
            next(rest, depth)?;
        } else {
            return Ok(());
        }
    }
}

fn values(rest: &mut &str, close: &str, depth: usize) -> Result<Vec<Value>, String> {
    let mut values = Vec::with_capacity(16);
    loop {
        skip_blank(rest, depth)?;
        if take(rest, close) {
            return Ok(values);
        }
        values.push(value(rest, depth)?);
    }
}

const CUT: &str = "the text ends in the middle of a value";

/// A number, a name, or a character such as `\(`.
fn word<'a>(rest: &mut &'a str) -> Result<&'a str, String> {
    let ends = |c: char| {
        c.is_whitespace() || matches!(c, ',' | ';' | '(' | ')' | '[' | ']' | '{' | '}' | '"')
    };
    let is_character = rest.starts_with('\\');
    let mut places = rest.char_indices().skip(if is_character { 2 } else { 0 });
    let end = places.find(|(_, c)| ends(*c)).map_or(rest.len(), |(at, _)| at);
    if end == 0 {
        return Err(rest.chars().next().map_or(CUT.into(), |close| format!("unmatched {close:?}")));
    }
    let (word, behind) = rest.split_at(end);
    *rest = behind;
    Ok(word)
}

fn number(word: &str) -> Option<Value> {
    let whole = word.strip_suffix('N').unwrap_or(word);
    if let Ok(number) = whole.parse() {
        return Some(Value::Int(number));
    }
    let is_whole = |text: &str| text.bytes().skip(1).all(|byte| byte.is_ascii_digit());
    let is_decimal = |text: &str| text.parse::<f64>().is_ok();
    Some(Value::Other(match word.parse::<f64>() {
        // An integer that does not fit into 64 bits.
        _ if is_whole(whole) => whole.into(),
        // Keep the decimal point, because 42.0 and 42 are different values.
        Ok(number) => format!("{number:?}").into(),
        Err(_) if word.strip_suffix('M').is_some_and(is_decimal) => word.into(),
        // Fractions, and the addresses of objects.
        Err(_) if word.starts_with("0x") => word.into(),
        Err(_) if word.split_once('/').is_some_and(|(one, two)| is_whole(one) && is_whole(two)) => {
            word.into()
        }
        Err(_) => return None,
    }))
}

/// Reads a string whose opening quotation mark has already been consumed.
fn string(rest: &mut &str) -> Result<Value, String> {
    let mut text = String::new();
    loop {
        let end = rest.find(['"', '\\']).ok_or(CUT)?;
        text.push_str(&rest[..end]);
        *rest = &rest[end..];
        if take(rest, "\"") {
            return Ok(Value::Text(text.into()));
        }
        let escape = rest.chars().nth(1).ok_or(CUT)?;
        let code = rest.get(2..6).and_then(|code| u32::from_str_radix(code, 16).ok());
        if escape == 'u'
            && let Some(char) = code.and_then(char::from_u32)
        {
            text.push(char);
            *rest = &rest[6..];
            continue;
        }
        text.push(match escape {
            't' => '\t',
            'n' => '\n',
            'r' => '\r',
            'b' => '\u{8}',
            'f' => '\u{c}',
            '"' | '\\' => escape,
            _ => return Err(format!("a string has the unknown escape \\{escape}")),
        });
        *rest = &rest[2..];
    }
}
