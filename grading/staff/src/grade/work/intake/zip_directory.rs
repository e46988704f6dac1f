//! Checks the central directory of a ZIP file, which lists the files and has no checksum.
//!
//! One flipped bit in it could rename a source or hide it, and a stub would be graded in its place.
//! But each name is stored a second time, in the *local header* before the file's content. The
//! crate `zip` does not compare the two. The layouts are in section 4.3 of the ZIP specification.

use std::io::Cursor;

use zip::ZipArchive;

/// A size or a position with this value stands for a larger one in the record's ZIP64 field.
const IN_ZIP64_FIELD: [u8; 4] = [0xff; 4];
/// Identifies that field among a record's extra fields (section 4.5.3).
const ZIP64_TAG: [u8; 2] = [1, 0];

/// A record of the central directory.
struct Record<'a> {
    name: &'a [u8],
    /// The position of the local header, or `None` if the ZIP64 field that should have it does not.
    local_header: Option<u64>,
    length: usize,
}

/// Whether all names equal those in the local headers, and `archive` has read every record.
pub(super) fn is_intact(bytes: &[u8], archive: &mut ZipArchive<Cursor<&[u8]>>) -> bool {
    let mut position = archive.central_directory_start() as usize;
    let mut last_record = None;
    while let Some(record) = record_at(bytes, position) {
        let local_name = local_name_of(&record, bytes, archive.offset());
        if local_name.map(comparable) != Some(comparable(record.name)) {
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
    let (name, rest) = rest.split_at_checked(name_length)?;
    Some(Record {
        name,
        local_header: local_header_position(fields, rest.get(..extra_length)?),
        length: fields.len() + name_length + extra_length + comment_length,
    })
}

/// Reads the position of the local header from a record's fixed `fields`, or else from its `extra`
/// ones.
fn local_header_position(fields: &[u8; 46], extra: &[u8]) -> Option<u64> {
    let position = *fields.last_chunk()?;
    if position != IN_ZIP64_FIELD {
        return Some(u32::from_le_bytes(position).into());
    }

    // The position follows those of the file's two sizes that are in the ZIP64 field too.
    let sizes = [&fields[20..24], &fields[24..28]];
    let large_sizes = sizes.iter().filter(|size| **size == IN_ZIP64_FIELD).count();
    let after_sizes = zip64_field(extra)?.get(large_sizes * size_of::<u64>()..)?;
    Some(u64::from_le_bytes(*after_sizes.first_chunk()?))
}

/// The data of the ZIP64 field. Each extra field has a tag, a length, and that many bytes.
fn zip64_field(mut extra: &[u8]) -> Option<&[u8]> {
    loop {
        let (header, rest) = extra.split_first_chunk::<4>()?;
        let (data, other_fields) = rest.split_at_checked(length_at(header, 2))?;
        if header.starts_with(&ZIP64_TAG) {
            return Some(data);
        }
        extra = other_fields;
    }
}

/// The name in a record's local header. Positions count from `archive_start`.
fn local_name_of<'a>(record: &Record, bytes: &'a [u8], archive_start: u64) -> Option<&'a [u8]> {
    let position = usize::try_from(archive_start.checked_add(record.local_header?)?).ok()?;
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
