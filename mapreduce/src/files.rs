//! The folder that all workers share, in place of the paper's distributed file system.
//!
//! Workers reach it only through [`Files`]. Real processes use a [`Directory`], and the tests use a
//! simulated folder in which a worker can crash in the middle of a write (`tests/lab/folder.rs`).

use std::fs;
use std::io::{Error, ErrorKind, Result, Write as _};
use std::path::{Path, PathBuf};

use encoding_rs::{Encoding, UTF_8};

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
            .and_then(|bytes| decode_text(&bytes))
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

/// Decodes UTF-8, or UTF-16 with a byte order mark. For UTF-8, the error names the line.
fn decode_text(bytes: &[u8]) -> Result<String> {
    let (text, encoding, is_malformed) = UTF_8.decode(bytes);
    if !is_malformed {
        return Ok(text.into_owned());
    }
    if encoding != UTF_8 {
        return Err(Error::new(ErrorKind::InvalidData, "it begins like UTF-16, but is damaged"));
    }

    let valid = &bytes[..Encoding::utf8_valid_up_to(bytes)];
    let line = 1 + valid.iter().filter(|&&byte| byte == b'\n').count();
    let problem = format!(
        "line {line} is not UTF-8: unpack the file, or convert it, for example with \
         iconv -f latin1 -t utf-8"
    );
    Err(Error::new(ErrorKind::InvalidData, problem))
}

/// Adds the name of the file to an error, which the operating system leaves out.
fn with_file_name(file: &str, error: &Error) -> Error {
    Error::new(error.kind(), format!("{file}: {error}"))
}
