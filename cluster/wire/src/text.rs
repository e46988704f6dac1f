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

/// Decodes UTF-8, or UTF-16 with a byte order mark, as Windows PowerShell writes it. Drops the
/// mark, and ends each line with `\n`. Anything else becomes [`char::REPLACEMENT_CHARACTER`].
pub fn decode(bytes: &[u8]) -> String {
    let (text, _encoding, _is_malformed) = encoding_rs::UTF_8.decode(bytes);
    text.replace("\r\n", "\n").replace('\r', "\n")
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
        for text in ["é = 1\n", "é = 1\r\n", "é = 1\r"] {
            let marked = format!("\u{feff}{text}");
            let utf16 = |bytes: fn(u16) -> [u8; 2]| marked.encode_utf16().flat_map(bytes).collect();
            let utf8 = Vec::from(marked.as_str());
            for bytes in [Vec::from(text), utf8, utf16(u16::to_le_bytes), utf16(u16::to_be_bytes)] {
                assert_eq!(decode(&bytes), "é = 1\n", "{bytes:?}");
            }
        }
        assert_eq!(decode(b"caf\xe9"), "caf\u{fffd}");
    }
}
