//! Reads text files as editors and shells save them.

use std::io;
use std::path::Path;

const BYTE_ORDER_MARK: char = '\u{feff}';

/// Reads a text file: see [`decode`].
///
/// # Errors
/// Those of the operating system.
pub fn read(path: &Path) -> io::Result<String> {
    std::fs::read(path).map(|bytes| decode(&bytes))
}

/// Decodes UTF-8, or UTF-16 as Windows PowerShell writes it. Drops a byte order mark, and ends each
/// line with `\n`. Anything else becomes [`char::REPLACEMENT_CHARACTER`].
pub fn decode(bytes: &[u8]) -> String {
    // Without a mark, a zero byte reveals UTF-16, because these files begin with ASCII.
    let text = match bytes {
        [0xff, 0xfe, ..] | [1..=255, 0, ..] => decode_utf16(bytes, u16::from_le_bytes),
        [0xfe, 0xff, ..] | [0, 1..=255, ..] => decode_utf16(bytes, u16::from_be_bytes),
        _ => String::from_utf8_lossy(bytes).into_owned(),
    };
    text.trim_start_matches(BYTE_ORDER_MARK).replace("\r\n", "\n").replace('\r', "\n")
}

/// Ignores an odd byte at the end, which is usually a newline that another tool has appended.
fn decode_utf16(bytes: &[u8], to_code_unit: fn([u8; 2]) -> u16) -> String {
    let (pairs, _odd_byte) = bytes.as_chunks();
    let code_units: Vec<u16> = pairs.iter().copied().map(to_code_unit).collect();
    String::from_utf16_lossy(&code_units)
}

/// Reads a PEM file, which may have been pasted with indentation, or joined from several files that
/// each have a byte order mark or lack their last newline.
///
/// # Errors
/// Those of the operating system.
pub fn read_pem(path: &Path) -> io::Result<String> {
    let text = read(path)?.replace(BYTE_ORDER_MARK, "").replace("-----BEGIN", "\n-----BEGIN");
    let lines = text.lines().map(str::trim).filter(|line| !line.is_empty());
    Ok(lines.flat_map(|line| [line, "\n"]).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_usual_encoding_gives_the_same_text() {
        for text in ["é = 1\n", "\u{feff}é = 1\r\n", "é = 1\r"] {
            let utf16 = |bytes: fn(u16) -> [u8; 2]| text.encode_utf16().flat_map(bytes).collect();
            for bytes in [Vec::from(text), utf16(u16::to_le_bytes), utf16(u16::to_be_bytes)] {
                assert_eq!(decode(&bytes), "é = 1\n", "{bytes:?}");
            }
        }
        assert_eq!(decode(b"caf\xe9"), "caf\u{fffd}");
    }
}
