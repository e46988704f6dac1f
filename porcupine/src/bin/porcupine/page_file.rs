//! Decides whether `--html` may write to the file that it names.
//!
//! In `porcupine check --html *.jsonl`, the shell makes the first history the value of `--html`. So
//! a page replaces only an earlier page, or an empty file.

use std::fs::File;
use std::io::Read;
use std::path::Path;

use anyhow::{Context, Result, bail};

use crate::arguments::CheckArgs;
use crate::source::history_file;

/// Every page that the command writes begins with these lines.
const START_OF_PAGE: &str = "\
<!DOCTYPE html>
<html lang=\"en\">
<meta charset=\"utf-8\">
<title>history</title>";

/// Enough for [`START_OF_PAGE`] with the line ends of any system.
const INSPECTED_BYTES: u64 = 256;

/// Fails if the page would replace an input, or any file that is not a page of this command.
pub(crate) fn check_replaceable(args: &CheckArgs) -> Result<()> {
    // Writing to a pipe or a terminal replaces nothing, and reading from one would block.
    let Some(html) = args.html.as_deref().filter(|path| path.is_file()) else { return Ok(()) };

    for input in args.files.iter().chain(&args.annotations) {
        let is_target = |path| same_file::is_same_file(path, html).unwrap_or(false);
        if history_file(input).is_ok_and(is_target) {
            bail!("would overwrite the input {}", input.display());
        }
    }

    let start = read_start(html).with_context(|| format!("cannot read {}", html.display()))?;
    if !start.is_empty() && !start.replace('\r', "").starts_with(START_OF_PAGE) {
        bail!(
            "would overwrite {}, which is not a page of porcupine; name the page directly after \
             the option, as in --html history.html, or delete that file",
            html.display()
        );
    }
    Ok(())
}

fn read_start(path: &Path) -> std::io::Result<String> {
    let mut bytes = Vec::new();
    File::open(path)?.take(INSPECTED_BYTES).read_to_end(&mut bytes)?;
    Ok(String::from_utf8_lossy_owned(bytes))
}
