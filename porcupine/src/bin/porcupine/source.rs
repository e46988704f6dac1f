//! Gets from a path on the command line to the records of a history, in three steps:
//! [`history_file`] finds the file, [`open`] decompresses it, and [`read_records`] parses it.

use std::fs::File;
use std::io::{BufRead, BufReader, Read, stdin};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail};
use porcupine::formats::{Dialect, Format, Notes, Records, unpack};

use crate::arguments::{FormatName, Settings};
use crate::progress_line::ProgressLine;

/// The files that may contain the history in a test's directory. The first one that exists is read.
const HISTORY_FILE_NAMES: [&str; 5] =
    ["history.edn", "history.edn.gz", "history.txt", "history.txt.gz", "jepsen.log"];

/// The format is detected from this many bytes at the start of the file, if they are enough.
const DETECTION_BYTES: usize = 1 << 16;
/// If the format cannot be detected, the error quotes this many characters.
const QUOTED_CHARS: usize = 40;
const READ_BUFFER_BYTES: usize = 1 << 16;

/// The file to read. For a run directory of Jepsen or Maelstrom, this is the history file inside
/// it.
pub(crate) fn history_file(file: &Path) -> Result<PathBuf> {
    if !file.is_dir() {
        return Ok(file.to_owned());
    }
    match HISTORY_FILE_NAMES.iter().map(|name| file.join(name)).find(|path| path.is_file()) {
        Some(path) => Ok(path),
        None => bail!("the folder has none of {}", HISTORY_FILE_NAMES.join(", ")),
    }
}

/// Opens a file, or standard input for `-`, and decompresses it.
pub(crate) fn open(file: &Path, progress: &ProgressLine) -> Result<Box<dyn BufRead>> {
    let bytes: Box<dyn Read> = if file == Path::new("-") {
        Box::new(stdin())
    } else {
        Box::new(File::open(file).context("cannot open it")?)
    };
    let bytes = BufReader::with_capacity(READ_BUFFER_BYTES, progress.bar().wrap_read(bytes));
    unpack(bytes).context("cannot read it")
}

/// Parses a file, in the format that the user has named or else in the one that it appears to have.
pub(crate) fn read_records(
    mut input: Box<dyn BufRead>,
    settings: &Settings,
    notes: &mut Notes,
) -> Result<Records> {
    let mut beginning = Vec::new();
    input
        .by_ref()
        .take(DETECTION_BYTES as u64)
        .read_to_end(&mut beginning)
        .context("cannot read it")?;
    // UTF-16 without a byte order mark can pass for UTF-8, but its zero bytes give it away.
    if matches!(beginning[..], [0, ..] | [_, 0, ..]) {
        bail!("line 1: it has zero bytes, so it is no text in UTF-8; convert the file with iconv");
    }

    let format = match settings.format {
        Some(FormatName::Jsonl) => Format::JsonLines,
        Some(FormatName::Edn) => Format::Edn,
        Some(FormatName::Txt) => Format::Txt,
        Some(FormatName::Log) => Format::Log,
        None => detect_format(&mut beginning, &mut input)?,
    };

    let mut dialect = Dialect::default();
    for (old, new) in &settings.rename {
        dialect.rename(old, new);
    }
    for field in &settings.ignore {
        dialect.ignore(field).context("--ignore")?;
    }
    Ok(Records::read_dialect(beginning.chain(input), format, &dialect, notes)?)
}

/// Detects the format from the `bytes` that have been read. If they are not enough, this appends
/// the `rest` of the file to them, because a log may begin with any number of unrelated lines.
fn detect_format(bytes: &mut Vec<u8>, rest: &mut impl Read) -> Result<Format> {
    if let Some(format) = Format::detect(bytes) {
        return Ok(format);
    }

    rest.read_to_end(bytes).context("cannot read it")?;
    let (text, _encoding, _is_malformed) = encoding_rs::UTF_8.decode(bytes);
    if text.trim_ascii().is_empty() {
        return Ok(Format::JsonLines);
    }
    Format::detect(bytes).with_context(|| {
        let excerpt: String = text.trim().chars().take(QUOTED_CHARS).collect();
        format!("line 1: cannot detect the format from {excerpt:?}; specify it with --format")
    })
}
