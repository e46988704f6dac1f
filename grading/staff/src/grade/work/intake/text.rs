//! Undoes the changes of encoding and line endings that students' editors make.

/// Converts CRLF to LF. Editors and git on Windows change line endings.
pub(super) fn with_lf(bytes: &[u8]) -> Vec<u8> {
    let begins_crlf = |index: usize| bytes[index] == b'\r' && bytes.get(index + 1) == Some(&b'\n');
    (0..bytes.len()).filter(|index| !begins_crlf(*index)).map(|index| bytes[index]).collect()
}

/// The text of a source file: UTF-8, or UTF-16 with a byte-order mark, as PowerShell writes it.
pub(super) fn decode(bytes: &[u8]) -> Option<String> {
    let (text, _encoding, is_malformed) = encoding_rs::UTF_8.decode(bytes);
    // UTF-16 without its mark can pass for UTF-8, but its first character has a zero byte.
    if is_malformed || matches!(bytes, [0, ..] | [_, 0, ..]) {
        return None;
    }
    // Some editors end lines with a carriage return alone.
    Some(text.replace("\r\n", "\n").replace('\r', "\n"))
}
