//! Undoes the changes of encoding and line endings that students' editors make.

/// Converts CRLF to LF. Editors and git on Windows change line endings.
pub(super) fn with_lf(bytes: &[u8]) -> Vec<u8> {
    let begins_crlf = |index: usize| bytes[index] == b'\r' && bytes.get(index + 1) == Some(&b'\n');
    (0..bytes.len()).filter(|index| !begins_crlf(*index)).map(|index| bytes[index]).collect()
}

/// The text of a source file: UTF-8, or UTF-16 as PowerShell writes it, with or without a
/// byte-order mark.
pub(super) fn decode(bytes: &[u8]) -> Option<String> {
    let utf16 = |to_unit: fn([u8; 2]) -> u16| {
        let units = bytes.chunks(2).map(|pair| to_unit([pair[0], *pair.get(1).unwrap_or(&0)]));
        String::from_utf16(&units.collect::<Vec<u16>>()).ok()
    };
    // Without a byte-order mark, UTF-16 shows by the zero byte of the first character.
    let text = match bytes {
        [0xff, 0xfe, ..] | [_, 0, ..] => utf16(u16::from_le_bytes)?,
        [0xfe, 0xff, ..] | [0, ..] => utf16(u16::from_be_bytes)?,
        _ => String::from_utf8(bytes.to_vec()).ok()?,
    };
    // Some editors end lines with a carriage return alone.
    Some(text.trim_start_matches('\u{feff}').replace("\r\n", "\n").replace('\r', "\n"))
}
