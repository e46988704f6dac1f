//! Checks the central directory of a ZIP file, which lists the files and has no checksum.
//!
//! One flipped bit in it could rename a source or hide it, and a stub would be graded in its place.
//! But each name is stored a second time, in the *local header* before the file's content. The
//! crate `zip` does not compare the two. The layouts are in section 4.3 of the ZIP specification.

use std::io::Cursor;

use zip::ZipArchive;

/// A record of the central directory.
struct Record<'a> {
    name: &'a [u8],
    /// The position of the local header, or [`u32::MAX`] if a ZIP64 field has it instead.
    local_header: u32,
    length: usize,
}

/// Whether all names equal those in the local headers, and `archive` has read every record.
pub(super) fn is_intact(bytes: &[u8], archive: &mut ZipArchive<Cursor<&[u8]>>) -> bool {
    let mut position = archive.central_directory_start() as usize;
    let mut last_record = None;
    while let Some(record) = record_at(bytes, position) {
        let local_header = archive.offset() as usize + record.local_header as usize;
        let local_name = local_name_at(bytes, local_header).map(comparable);
        if record.local_header != u32::MAX && local_name != Some(comparable(record.name)) {
            return false;
        }
        last_record = Some(position as u64);
        position += record.length;
    }

    // The crate reads only as many records as a counter says.
    let starts = (0..archive.len())
        .filter_map(|number| Some(archive.by_index_raw(number).ok()?.central_header_start()));
    starts.max() == last_record
}

fn record_at(bytes: &[u8], position: usize) -> Option<Record<'_>> {
    let (fields, rest) = bytes.get(position..)?.split_first_chunk::<46>()?;
    if !fields.starts_with(b"PK\x01\x02") {
        return None;
    }
    let [name_length, extra_length, comment_length] = [28, 30, 32].map(|at| length_at(fields, at));
    Some(Record {
        name: rest.get(..name_length)?,
        local_header: u32::from_le_bytes(*fields.last_chunk()?),
        length: fields.len() + name_length + extra_length + comment_length,
    })
}

fn local_name_at(bytes: &[u8], position: usize) -> Option<&[u8]> {
    let (fields, rest) = bytes.get(position..)?.split_first_chunk::<30>()?;
    rest.get(..length_at(fields, 26))
}

fn length_at(fields: &[u8], position: usize) -> usize {
    u16::from_le_bytes([fields[position], fields[position + 1]]).into()
}

/// A program may write the two names in different code pages, or with different separators.
fn comparable(name: &[u8]) -> String {
    String::from_utf8_lossy(name).replace('\\', "/")
}
