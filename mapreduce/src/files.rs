//! The folder that all workers share. The tests use a simulated one, `tests/lab/folder.rs`.

use std::fs;
use std::io::{Error, ErrorKind, Result, Write as _};
use std::path::PathBuf;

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
        fs::read(self.0.join(name)).and_then(decode).map_err(|error| named(name, &error))
    }

    fn write(&self, name: &str, content: &str) -> Result<()> {
        let write = || {
            let mut file = fs::File::create(self.0.join(name))?;
            file.write_all(content.as_bytes())?;
            file.sync_all()
        };
        write().map_err(|error| named(name, &error))
    }

    fn rename(&self, from: &str, to: &str) -> Result<()> {
        fs::rename(self.0.join(from), self.0.join(to)).map_err(|error| named(to, &error))
    }
}

fn decode(bytes: Vec<u8>) -> Result<String> {
    let invalid = |problem: String| Error::new(ErrorKind::InvalidData, problem);
    let (unit, units): (fn([u8; 2]) -> u16, _) = match &bytes[..] {
        [0xff, 0xfe, rest @ ..] => (u16::from_le_bytes, rest),
        [0xfe, 0xff, rest @ ..] => (u16::from_be_bytes, rest),
        _ => {
            return String::from_utf8(bytes).map_err(|error| {
                let valid = &error.as_bytes()[..error.utf8_error().valid_up_to()];
                let line = 1 + valid.iter().filter(|&&byte| byte == b'\n').count();
                invalid(format!(
                    "line {line} is not UTF-8: unpack the file, or convert it, for example with \
                     iconv -f latin1 -t utf-8"
                ))
            });
        }
    };
    let (pairs, odd) = units.as_chunks();
    let text = char::decode_utf16(pairs.iter().copied().map(unit)).map(|letter| letter.ok());
    let text = text.collect::<Option<String>>().filter(|_| odd.is_empty());
    text.ok_or_else(|| invalid("it begins like UTF-16, but is damaged".to_owned()))
}

fn named(file: &str, error: &Error) -> Error {
    Error::new(error.kind(), format!("{file}: {error}"))
}
