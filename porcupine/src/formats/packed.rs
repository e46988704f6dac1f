//! Decodes files that are compressed with gzip or zstd, or encoded in UTF-16.
//!
//! Both are recognised by their first bytes, because standard input has no file name.

use std::io::{self, BufRead, Cursor, Error, ErrorKind, Read};

use flate2::bufread::GzDecoder;
use ruzstd::decoding::StreamingDecoder;

const GZIP_MAGIC: [u8; 2] = [0x1f, 0x8b];
const ZSTD_MAGIC: [u8; 4] = [0x28, 0xb5, 0x2f, 0xfd];
const UTF8_BYTE_ORDER_MARK: [u8; 3] = [0xef, 0xbb, 0xbf];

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
    if !beginning.starts_with(&GZIP_MAGIC)
        && !beginning.starts_with(&ZSTD_MAGIC)
        && !is_skippable(beginning)
    {
        return to_utf8(from);
    }

    let mut compressed = Vec::new();
    from.read_to_end(&mut compressed)?;
    to_utf8(Cursor::new(decompress(&compressed)?))
}

/// Decompresses any number of concatenated gzip members and zstd frames.
fn decompress(mut rest: &[u8]) -> io::Result<Vec<u8>> {
    let mut text = Vec::new();
    // Tapes and some copying tools pad the last block with zeros.
    while rest.iter().any(|byte| *byte != 0) {
        if rest.starts_with(&GZIP_MAGIC) {
            GzDecoder::new(&mut rest).read_to_end(&mut text)?;
        } else if is_skippable(rest) {
            rest = skip_frame(rest).ok_or(ErrorKind::UnexpectedEof)?;
        } else {
            // If this is not a valid frame either, the decoder reports the error.
            decompress_zstd_frame(&mut rest, &mut text)?;
        }
    }
    Ok(text)
}

/// Appends the content of one frame to `text`. The decoder leaves it to us to compare that content
/// with the frame's checksum and size, both of which are optional.
fn decompress_zstd_frame(rest: &mut &[u8], text: &mut Vec<u8>) -> io::Result<()> {
    let mut frame = StreamingDecoder::new(rest).map_err(Error::other)?;
    let size = frame.read_to_end(text)? as u64;

    let decoder = &frame.decoder;
    let checksum = decoder.get_checksum_from_data();
    if checksum.is_some() && checksum != decoder.get_calculated_checksum() {
        return Err(Error::new(ErrorKind::InvalidData, "a zstd frame has a wrong checksum"));
    }
    // A frame without a size reports 0.
    if ![0, size].contains(&decoder.content_size()) {
        return Err(Error::new(ErrorKind::InvalidData, "a zstd frame has a wrong size"));
    }
    Ok(())
}

/// Returns what follows a skippable frame, or `None` if the frame is cut short.
fn skip_frame(frame: &[u8]) -> Option<&[u8]> {
    let (size, content) = frame.get(ZSTD_MAGIC.len()..)?.split_first_chunk()?;
    content.get(u32::from_le_bytes(*size) as usize..)
}

/// The text in UTF-8, without a byte-order mark.
pub(super) fn to_utf8<'a>(mut from: impl BufRead + 'a) -> io::Result<Box<dyn BufRead + 'a>> {
    let beginning = from.fill_buf()?;
    // Without a byte-order mark, the position of the zero byte in the first character reveals the
    // byte order.
    let decode_unit = match beginning {
        [0xff, 0xfe, ..] | [_, 0, ..] => u16::from_le_bytes,
        [0xfe, 0xff, ..] | [0, ..] => u16::from_be_bytes,
        _ => {
            if beginning.starts_with(&UTF8_BYTE_ORDER_MARK) {
                from.consume(UTF8_BYTE_ORDER_MARK.len());
            }
            return Ok(Box::new(from));
        }
    };

    let mut bytes = Vec::new();
    from.read_to_end(&mut bytes)?;
    let units: Vec<u16> =
        bytes.chunks_exact(2).map(|pair| decode_unit([pair[0], pair[1]])).collect();
    let text =
        String::from_utf16(&units).map_err(|error| Error::new(ErrorKind::InvalidData, error))?;
    Ok(Box::new(Cursor::new(text.trim_start_matches('\u{feff}').to_owned())))
}
