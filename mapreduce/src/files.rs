//! The folder that all workers share, in place of the paper's distributed file system.
//!
//! Workers reach it only through [`Files`]. Real processes use a [`Directory`], and the tests use a
//! simulated folder in which a worker can crash in the middle of a write (`tests/lab/folder.rs`).

use std::fs;
use std::io::{Error, ErrorKind, Result, Write as _};
use std::path::{Path, PathBuf};

/// Files that all workers can read and write. The functions return the errors of the device, and
/// `NotFound` if there is no such file.
pub trait Files: Send + Sync {
    /// Returns the whole content of a file.
    fn read(&self, name: &str) -> Result<String>;

    /// Creates a file, or replaces its content. This takes several steps: other workers may see a
    /// part of the content, and after a crash it stays like this.
    fn write(&self, name: &str, content: &str) -> Result<()>;

    /// Renames a file in one step. An existing file with the new name is replaced.
    fn rename(&self, from: &str, to: &str) -> Result<()>;
}

/// A directory of the operating system. Absolute names lead out of it.
///
/// It reads UTF-8, and UTF-16 that begins with its byte order mark. Other bytes are `InvalidData`.
#[derive(Clone, Debug)]
pub struct Directory(pub PathBuf);

impl Files for Directory {
    fn read(&self, name: &str) -> Result<String> {
        fs::read(self.0.join(name))
            .and_then(decode_text)
            .map_err(|error| with_file_name(name, &error))
    }

    fn write(&self, name: &str, content: &str) -> Result<()> {
        write_and_sync(&self.0.join(name), content).map_err(|error| with_file_name(name, &error))
    }

    fn rename(&self, from: &str, to: &str) -> Result<()> {
        fs::rename(self.0.join(from), self.0.join(to)).map_err(|error| with_file_name(to, &error))
    }
}

fn write_and_sync(path: &Path, content: &str) -> Result<()> {
    let mut file = fs::File::create(path)?;
    file.write_all(content.as_bytes())?;
    file.sync_all()
}

/// Decodes a file as UTF-16 if it begins with a byte order mark, and as UTF-8 otherwise.
fn decode_text(bytes: Vec<u8>) -> Result<String> {
    match &bytes[..] {
        [0xff, 0xfe, rest @ ..] => decode_utf16(rest, u16::from_le_bytes),
        [0xfe, 0xff, rest @ ..] => decode_utf16(rest, u16::from_be_bytes),
        _ => decode_utf8(bytes),
    }
}

/// Decodes UTF-8. The error names the first invalid line.
fn decode_utf8(bytes: Vec<u8>) -> Result<String> {
    String::from_utf8(bytes).map_err(|error| {
        let valid = &error.as_bytes()[..error.utf8_error().valid_up_to()];
        let line = 1 + valid.iter().filter(|&&byte| byte == b'\n').count();
        let problem = format!(
            "line {line} is not UTF-8: unpack the file, or convert it, for example with \
             iconv -f latin1 -t utf-8"
        );
        Error::new(ErrorKind::InvalidData, problem)
    })
}

/// Decodes UTF-16 in the byte order that `to_code_unit` reads.
fn decode_utf16(bytes: &[u8], to_code_unit: fn([u8; 2]) -> u16) -> Result<String> {
    let damaged = || Error::new(ErrorKind::InvalidData, "it begins like UTF-16, but is damaged");

    let (pairs, odd_byte) = bytes.as_chunks();
    if !odd_byte.is_empty() {
        return Err(damaged());
    }
    let code_units = pairs.iter().copied().map(to_code_unit);
    char::decode_utf16(code_units).map(|character| character.map_err(|_| damaged())).collect()
}

/// Adds the name of the file to an error, which the operating system leaves out.
fn with_file_name(file: &str, error: &Error) -> Error {
    Error::new(error.kind(), format!("{file}: {error}"))
}
