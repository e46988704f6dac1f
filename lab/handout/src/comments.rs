//! Tells comments from code.
//!
//! The rules that remove a solution or plant a bug find their place by quoting code. They search a
//! copy of the file in which comments are blanked out, so that rewording a comment breaks no rule.

/// `text` with each byte of its line comments replaced by a space, so that positions stay valid.
/// The name of `file` decides what a comment is: Rust and TOML have them, other files do not.
pub(crate) fn blanked(file: &str, text: &str) -> String {
    let is_rust = file.ends_with(".rs");
    let is_toml = file.ends_with(".toml");
    let mut code = text.as_bytes().to_vec();
    let mut offset = 0;
    // This loop sees every byte of most sources, in an unoptimised build, so it calls nothing for
    // the ordinary ones.
    loop {
        offset += match &code[offset..] {
            [] => break,
            [b'/', b'/', ..] if is_rust => blank_line(&mut code[offset..]),
            // In TOML, only comments that begin in the first column are recognised.
            [b'#', ..] if is_toml && (offset == 0 || code[offset - 1] == b'\n') => {
                blank_line(&mut code[offset..])
            }
            // Literals are skipped as a whole, because `//` in a string begins no comment.
            [b'"', ..] if is_rust => string_length(&text[offset..]).unwrap_or(1),
            [b'r', b'"' | b'#', ..] if is_rust => raw_string_length(&text[offset..]).unwrap_or(1),
            [b'\'', ..] if is_rust => quote_character_length(&text[offset..]).unwrap_or(1),
            _ => 1,
        };
    }
    String::from_utf8(code).expect("only whole characters were replaced")
}

/// Overwrites `code` with spaces up to the end of its first line. Returns the number of spaces.
fn blank_line(code: &mut [u8]) -> usize {
    let mut length = 0;
    while length < code.len() && code[length] != b'\n' {
        code[length] = b' ';
        length += 1;
    }
    length
}

/// The length of `'"'` or `'\"'` at the start of `text`. These are the only character literals that
/// matter, because their double quote could be mistaken for the start of a string.
fn quote_character_length(text: &str) -> Option<usize> {
    [r#"'"'"#, r#"'\"'"#].into_iter().find(|literal| text.starts_with(literal)).map(str::len)
}

/// The length of the raw string at the start of `text`, if there is one. It ends at a quote that is
/// followed by as many hashes as the string began with.
fn raw_string_length(text: &str) -> Option<usize> {
    let from_hashes = text.strip_prefix('r')?;
    let from_quote = from_hashes.trim_start_matches('#');
    let body = from_quote.strip_prefix('"')?;

    let hashes = &from_hashes[..from_hashes.len() - from_quote.len()];
    let closing = format!("\"{hashes}");
    let opening_length = text.len() - body.len();
    Some(opening_length + body.find(&closing)? + closing.len())
}

/// The length of the string at the start of `text`, with both quotes; `None` if it does not end.
fn string_length(text: &str) -> Option<usize> {
    let mut is_escaped = false;
    for (offset, byte) in text.bytes().enumerate().skip(1) {
        if byte == b'"' && !is_escaped {
            return Some(offset + 1);
        }
        is_escaped = byte == b'\\' && !is_escaped;
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_comments_are_blanked() {
        assert_eq!(blanked("a.rs", "f(); // §5\ng();"), "f();       \ng();");
        assert_eq!(blanked("a.toml", "# x\na = \"#\"\n"), "   \na = \"#\"\n");
        assert_eq!(blanked("a.md", "# a // b"), "# a // b");
    }

    #[test]
    fn a_literal_neither_begins_a_comment_nor_hides_the_next_one() {
        for code in [r#"f("http://a")"#, r#"f("\"//\\")"#, r##"f(r#"" //"#)"##, r#"f('"')"#] {
            assert_eq!(blanked("a.rs", &format!("{code}//\"")), format!("{code}   "));
        }
    }
}
