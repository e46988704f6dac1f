//! Decodes files that are compressed with gzip or zstd, or encoded in UTF-16.

use std::io::{self, BufRead, Cursor, Error, ErrorKind, Read};

use flate2::bufread::GzDecoder;
use ruzstd::decoding::StreamingDecoder;

const GZIP: [u8; 2] = [0x1f, 0x8b];
const ZSTD: [u8; 4] = [0x28, 0xb5, 0x2f, 0xfd];

/// Whether a skippable frame of zstd begins here. `pzstd` writes one before each of its frames.
fn is_skippable(bytes: &[u8]) -> bool {
    matches!(bytes, [0x50..=0x5f, 0x2a, 0x4d, 0x18, ..])
}

/// Decompresses `from` if it begins like a gzip or zstd file. Text in UTF-16 becomes UTF-8, and a
/// byte-order mark is removed. All other input is returned unchanged.
///
/// # Errors
///
/// An error if the first bytes cannot be read, or if a compressed file is damaged.
pub fn unpack<'a>(mut from: impl BufRead + 'a) -> io::Result<Box<dyn BufRead + 'a>> {
    let beginning = from.fill_buf()?;
    if !beginning.starts_with(&GZIP) && !beginning.starts_with(&ZSTD) && !is_skippable(beginning) {
        return plain(from);
    }
    let (mut packed, mut text) = (Vec::new(), Vec::new());
    from.read_to_end(&mut packed)?;
    let mut rest = &packed[..];
    // There may be several concatenated parts. Tapes and some copying tools pad the last block with
    // zeros.
    while rest.iter().any(|byte| *byte != 0) {
        if rest.starts_with(&GZIP) {
            GzDecoder::new(&mut rest).read_to_end(&mut text)?;
        } else if is_skippable(rest) {
            let size = rest.get(4..8).and_then(|size| size.try_into().ok()).map(u32::from_le_bytes);
            let behind = size.and_then(|size| rest[8..].get(size as usize..));
            rest = behind.ok_or(ErrorKind::UnexpectedEof)?;
        } else {
            // If this is not a valid frame either, the decoder reports the error.
            let mut frame = StreamingDecoder::new(&mut rest).map_err(Error::other)?;
            frame.read_to_end(&mut text)?;
        }
    }
    plain(Cursor::new(text))
}

/// The text in UTF-8, without a byte-order mark.
pub(super) fn plain<'a>(mut from: impl BufRead + 'a) -> io::Result<Box<dyn BufRead + 'a>> {
    let beginning = from.fill_buf()?;
    // Without a byte-order mark, the position of the zero byte in the first character reveals the
    // byte order.
    let unit = match beginning {
        [0xff, 0xfe, ..] | [_, 0, ..] => u16::from_le_bytes,
        [0xfe, 0xff, ..] | [0, ..] => u16::from_be_bytes,
        _ => {
            let mark = if beginning.starts_with(b"\xef\xbb\xbf") { 3 } else { 0 };
            from.consume(mark);
            return Ok(Box::new(from));
        }
    };
    let mut wide = Vec::new();
    from.read_to_end(&mut wide)?;
    let units: Vec<u16> = wide.chunks_exact(2).map(|pair| unit([pair[0], pair[1]])).collect();
    let text =
        String::from_utf16(&units).map_err(|error| Error::new(ErrorKind::InvalidData, error))?;
    Ok(Box::new(Cursor::new(text.trim_start_matches('\u{feff}').to_owned())))
}
