//! Splits the input into commands and their words.
//!
//! Libraries send a command as an array of bulk strings, such as `*2\r\n$3\r\nGET\r\n$1\r\nk\r\n`.
//! Any line that does not begin with `*` is an inline command, such as `GET k`.

use std::borrow::Cow;

/// The maximum number of words in a command.
const MAX_WORDS: usize = 1 << 16;

/// The maximum length of an inline command, such as a line typed into telnet, in bytes.
pub(super) const MAX_LINE_BYTES: usize = 64 << 10;

/// The words of a command. Only words with quotes are copied.
pub(super) type Words<'a> = Vec<Cow<'a, [u8]>>;

/// An item and the position at which it ends in the input, or `None` if more input must arrive.
/// The error is a message for the client.
type ParseResult<T> = Result<Option<(T, usize)>, String>;

/// The words of the first command.
///
/// # Errors
/// If the input is not a command. The next one cannot be found either.
pub(super) fn parse_command(input: &[u8], max_word_bytes: usize) -> ParseResult<Words<'_>> {
    let Some((line, mut consumed)) = line_at(input, 0)? else { return Ok(None) };
    let Some(digits) = line.strip_prefix(b"*") else {
        return Ok(Some((split_inline(line)?, consumed)));
    };
    let count = match parse_number(digits).ok_or("invalid multibulk length")? {
        ..=0 => return Ok(Some((Vec::new(), consumed))), // Redis ignores it, too
        count => at_most(count, MAX_WORDS)
            .ok_or_else(|| format!("a command has at most {MAX_WORDS} words"))?,
    };

    // The count is only the client's claim, so allocate little in advance.
    let mut words = Vec::with_capacity(count.min(64));
    for _ in 0..count {
        let Some((word, end)) = bulk_string_at(input, consumed, max_word_bytes)? else {
            return Ok(None);
        };
        words.push(word.into());
        consumed = end;
    }
    Ok(Some((words, consumed)))
}

/// The content of the bulk string that begins at `from`, such as `$3\r\nGET\r\n`.
fn bulk_string_at(input: &[u8], from: usize, max_bytes: usize) -> ParseResult<&[u8]> {
    let Some((header, start)) = line_at(input, from)? else { return Ok(None) };
    let digits = header.strip_prefix(b"$").ok_or("expected '$'")?;
    let declared = parse_number(digits).filter(|size| *size >= 0).ok_or("invalid bulk length")?;
    let size = at_most(declared, max_bytes)
        .ok_or_else(|| format!("invalid bulk length: a command has at most {max_bytes} bytes"))?;

    let content_end = start + size;
    let Some(content) = input.get(start..content_end) else { return Ok(None) };
    let end = content_end + b"\r\n".len();
    match input.get(content_end..end) {
        None => Ok(None),
        Some(b"\r\n") => Ok(Some((content, end))),
        Some(_) => Err("a bulk string does not end after its length".to_owned()),
    }
}

fn parse_number(digits: &[u8]) -> Option<i64> {
    std::str::from_utf8(digits).ok()?.parse().ok()
}

fn at_most(length: i64, max: usize) -> Option<usize> {
    usize::try_from(length).ok().filter(|length| *length <= max)
}

/// The line that begins at `from`, without its line ending.
fn line_at(input: &[u8], from: usize) -> ParseResult<&[u8]> {
    let rest = input.get(from..).unwrap_or_default();
    let Some(end) = rest.iter().take(MAX_LINE_BYTES).position(|byte| *byte == b'\n') else {
        let too_long = rest.len() >= MAX_LINE_BYTES;
        return if too_long { Err("too big inline request".to_owned()) } else { Ok(None) };
    };
    let line = &rest[..end];
    Ok(Some((line.trim_suffix(b"\r"), from + end + 1)))
}

/// Splits a line at its spaces. Quoting follows Redis: `"a\tb\x00"` has escapes, and `'a b'` has
/// none except `\'`.
fn split_inline(line: &[u8]) -> Result<Words<'_>, String> {
    if !line.iter().any(|byte| matches!(byte, b'"' | b'\'')) {
        let words = line.split(u8::is_ascii_whitespace).filter(|word| !word.is_empty());
        return Ok(words.map(Cow::from).collect());
    }

    let mut words = Vec::new();
    let mut rest = line.trim_ascii_start();
    while !rest.is_empty() {
        let (word, after) = read_word(rest).ok_or("unbalanced quotes")?;
        words.push(word.into());
        rest = after.trim_ascii_start();
    }
    Ok(words)
}

/// Returns the first word without its quotes, and the rest of the line. `None` if a quote is open.
fn read_word(mut rest: &[u8]) -> Option<(Vec<u8>, &[u8])> {
    let mut word = Vec::new();
    while let [byte, after @ ..] = rest
        && !byte.is_ascii_whitespace()
    {
        if matches!(byte, b'"' | b'\'') {
            rest = read_quoted(*byte, after, &mut word)?;
        } else {
            word.push(*byte);
            rest = after;
        }
    }
    Some((word, rest))
}

/// Adds the text up to the closing quote to `word`. Returns the rest of the line, which must begin
/// with a space.
fn read_quoted<'a>(quote: u8, mut rest: &'a [u8], word: &mut Vec<u8>) -> Option<&'a [u8]> {
    loop {
        let (byte, consumed) = match (quote, rest) {
            (b'"', [b'\\', b'x', high, low, ..])
                if high.is_ascii_hexdigit() && low.is_ascii_hexdigit() =>
            {
                let digits = [*high, *low];
                (u8::from_str_radix(std::str::from_utf8(&digits).ok()?, 16).ok()?, 4)
            }
            (b'"', [b'\\', letter, ..]) => (unescape(*letter), 2),
            (_, [b'\\', b'\'', ..]) => (b'\'', 2),
            (_, [byte, after @ ..]) if *byte == quote => {
                let ends = after.first().is_none_or(u8::is_ascii_whitespace);
                return ends.then_some(after);
            }
            (_, [byte, ..]) => (*byte, 1),
            (_, []) => return None,
        };
        word.push(byte);
        rest = &rest[consumed..];
    }
}

/// The byte for which a backslash and this letter stand.
fn unescape(letter: u8) -> u8 {
    match letter {
        b'n' => b'\n',
        b'r' => b'\r',
        b't' => b'\t',
        b'b' => 0x08, // backspace
        b'a' => 0x07, // bell
        other => other,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn split(text: &str) -> Option<(Vec<String>, usize)> {
        let (words, consumed) = parse_command(text.as_bytes(), 1000).unwrap()?;
        Some((
            words.iter().map(|word| String::from_utf8_lossy(word).into_owned()).collect(),
            consumed,
        ))
    }

    #[test]
    fn commands_are_split_into_words() {
        let set = "*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$4\r\na\r\nb\r\n";
        let words = ["SET", "k", "a\r\nb"].map(str::to_owned).to_vec();
        assert_eq!(split(set), Some((words, set.len())));
        for end in 0..set.len() {
            assert_eq!(split(&set[..end]), None, "{end} bytes are no command");
        }

        let words = ["get", "k"].map(str::to_owned).to_vec();
        assert_eq!(split("get  k\r\nPING"), Some((words, 8)));
        assert_eq!(split("*-1\r\nPING"), Some((Vec::new(), 5)));
    }

    /// `redis-cli --pipe` sends the lines of a file as they are.
    #[test]
    fn quotes_are_those_of_redis() {
        let words_of = |text: &str| split(&format!("{text}\n")).unwrap().0;
        assert_eq!(words_of(r#"SET k "a b\x41\n""#), ["SET", "k", "a bA\n"]);
        assert_eq!(words_of(r#"SET k 'a \n \' "' ""  "#), ["SET", "k", r#"a \n ' ""#, ""]);
        for text in ["SET k \"a", "SET k 'a'b"] {
            assert!(parse_command(format!("{text}\n").as_bytes(), 100).is_err(), "{text}");
        }
    }

    #[test]
    fn damaged_commands_are_errors() {
        for text in ["*x\r\n", "*99999\r\n", "*1\r\n:1\r\n", "*1\r\n$-1\r\n", "*1\r\n$1\r\nabc"] {
            assert!(parse_command(text.as_bytes(), 1000).is_err(), "{text:?}");
        }
        let problem = parse_command(b"*1\r\n$1001\r\n", 1000).unwrap_err();
        assert_eq!(problem, "invalid bulk length: a command has at most 1000 bytes");
        assert!(parse_command(&vec![b'a'; MAX_LINE_BYTES], 1000).is_err(), "a line without an end");
    }
}
