//! A file of bounded size that keeps the last lines written to it.
//!
//! The end of a run matters most, because the run failed there. Lines go into a file. When it is
//! full, it becomes the older half, and a new file begins. At the end, the halves are joined.
//!
//! ```text
//! lines written, with halves of 3:   0 1 2     3 4 5        6
//!                                    dropped   older half   current half
//! the finished file:                 "3 dropped", 3, 4, 5, 6
//! ```

use std::fs::{self, File};
use std::io::{self, BufWriter, Write as _};
use std::path::{Path, PathBuf};

const BUFFER_BYTES: usize = 64 * 1024;

/// A file that is being written. Until it is finished, `path` has only the current half.
#[derive(Debug)]
pub(crate) struct TailFile {
    path: PathBuf,
    lines_per_half: u64,
    current: BufWriter<File>,
    /// At most `lines_per_half`.
    current_lines: u64,
    has_older_half: bool,
    /// The number of lines before the older half.
    dropped_lines: u64,
}

impl TailFile {
    /// Creates a file at `path` that keeps `lines_per_half` to twice as many lines. An existing
    /// file is replaced.
    ///
    /// # Errors
    /// If the file cannot be created.
    pub(crate) fn create(path: &Path, lines_per_half: u64) -> io::Result<TailFile> {
        Ok(TailFile {
            path: path.to_path_buf(),
            lines_per_half,
            current: create_buffered(path)?,
            current_lines: 0,
            has_older_half: false,
            dropped_lines: 0,
        })
    }

    /// Adds a line, which must end with a line feed.
    ///
    /// # Errors
    /// If the line cannot be written, for example because the disk is full.
    pub(crate) fn write_line(&mut self, line: &[u8]) -> io::Result<()> {
        if self.current_lines == self.lines_per_half {
            self.rotate()?;
        }
        self.current_lines += 1;
        self.current.write_all(line)
    }

    /// Makes the current half the older one, in place of the previous older half.
    fn rotate(&mut self) -> io::Result<()> {
        self.current.flush()?;
        if self.has_older_half {
            self.dropped_lines += self.lines_per_half;
        }

        fs::rename(&self.path, self.older_path())?;
        self.current = create_buffered(&self.path)?;
        self.has_older_half = true;
        self.current_lines = 0;
        Ok(())
    }

    /// Joins the halves. If lines were dropped, the file begins with the `header` for their number.
    ///
    /// # Errors
    /// If a file cannot be read or written.
    pub(crate) fn finish(&mut self, header: impl FnOnce(u64) -> Vec<u8>) -> io::Result<()> {
        self.current.flush()?;
        if !self.has_older_half {
            return Ok(());
        }

        let whole_path = self.path.with_extension("whole");
        let mut whole = create_buffered(&whole_path)?;
        if self.dropped_lines > 0 {
            whole.write_all(&header(self.dropped_lines))?;
        }
        for part in [self.older_path(), self.path.clone()] {
            io::copy(&mut File::open(part)?, &mut whole)?;
        }
        whole.flush()?;

        fs::rename(whole_path, &self.path)?;
        fs::remove_file(self.older_path())?;
        // Any later lines go to the file that the rename has just replaced, so nobody reads them.
        self.has_older_half = false;
        Ok(())
    }

    fn older_path(&self) -> PathBuf {
        self.path.with_extension("older")
    }
}

fn create_buffered(path: &Path) -> io::Result<BufWriter<File>> {
    Ok(BufWriter::with_capacity(BUFFER_BYTES, File::create(path)?))
}

#[cfg(test)]
mod tests {
    use super::TailFile;

    /// The content of a file with halves of three lines, after this many numbered `lines`.
    fn content_after(lines: u64) -> String {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("log.txt");
        let mut file = TailFile::create(&path, 3).unwrap();
        for number in 0..lines {
            file.write_line(format!("{number}\n").as_bytes()).unwrap();
        }
        file.finish(|dropped| format!("{dropped} dropped\n").into()).unwrap();

        assert!(!path.with_extension("older").exists() && !path.with_extension("whole").exists());
        std::fs::read_to_string(path).unwrap()
    }

    #[test]
    fn the_last_lines_are_kept_in_order() {
        assert_eq!(content_after(3), "0\n1\n2\n");
        assert_eq!(content_after(6), "0\n1\n2\n3\n4\n5\n");
        assert_eq!(content_after(7), "3 dropped\n3\n4\n5\n6\n");
        assert_eq!(content_after(14), "9 dropped\n9\n10\n11\n12\n13\n");
    }
}
