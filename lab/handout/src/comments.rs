//! Tells comments from code, so that cuts and planted bugs can match code without depending on how
//! the comments around it are worded.

/// `text` with each byte of its line comments replaced by a space, so that positions stay valid.
/// The name of `file` decides what a comment is: Rust and TOML have them, other files do not.
pub(crate) fn blanked(file: &str, text: &str) -> String {
    let is_rust = file.ends_with(".rs");
    let is_toml = file.ends_with(".toml");
    let mut code = text.as_bytes().to_vec();
    let mut offset = 0;
    // This loop sees every byte of most sources, in an unoptimised build, so it calls nothing for
    // the ordinary ones.
    while let [first, rest @ ..] = &code[offset..] {
        let is_comment = match first {
            b'/' => is_rust && matches!(rest, [b'/', ..]),
            b'#' => is_toml && (offset == 0 || code[offset - 1] == b'\n'),
            _ => false,
        };
        if is_comment {
            let length = text[offset..].find('\n').unwrap_or(text.len() - offset);
            code[offset..offset + length].fill(b' ');
            offset += length;
        } else if is_rust && matches!((first, rest), (b'"' | b'\'', _) | (b'r', [b'"' | b'#', ..]))
        {
            offset += literal_length(&text[offset..]).unwrap_or(1);
        } else {
            offset += 1;
        }
    }
    String::from_utf8(code).expect("only whole characters were replaced")
}

/// The length of the string literal at the start of `text`, in which `//` begins no comment. The
/// two character literals with a double quote count too, because they begin no string.
fn literal_length(text: &str) -> Option<usize> {
    if let Some(quote) = ["'\"'", "'\\\"'"].iter().find(|quote| text.starts_with(**quote)) {
        return Some(quote.len());
    }

    if let Some(raw) = text.strip_prefix('r') {
        // A raw string ends at a quote that is followed by as many hashes as it began with.
        let body = raw.trim_start_matches('#').strip_prefix('"')?;
        let hashes = &raw[..raw.len() - body.len() - 1];
        let closing = format!("\"{hashes}");
        let opening_length = text.len() - body.len();
        return Some(opening_length + body.find(&closing)? + closing.len());
    }

    if !text.starts_with('"') {
        return None;
    }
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
        for code in [r#"f("http://a")"#, r#"f("\"//\\")"#, r##"f(r#"" //"#)"##, r#"f('"')"#] {
            assert_eq!(blanked("a.rs", &format!("{code}//\"")), format!("{code}   "));
        }
        assert_eq!(blanked("a.md", "# a // b"), "# a // b");
    }
}
