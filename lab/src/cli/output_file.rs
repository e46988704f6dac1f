//! Keeps an option that names an output from destroying a file of another kind.
//!
//! In `lab merge --json *.json`, the shell makes the first report the value of `--json`. So an
//! output replaces only what the same option could have written, or an empty file.

use std::path::Path;

use anyhow::{Context as _, Result, bail};

use crate::options::typed;

/// Fails if `path`, the value of `option`, is a file whose content `may_replace` rejects. `kind`
/// describes the files that it accepts, such as "a report of a sweep".
pub(crate) fn check_replaceable(
    option: &str,
    path: &Path,
    kind: &str,
    may_replace: impl FnOnce(&[u8]) -> bool,
) -> Result<()> {
    // Writing to a pipe or a terminal replaces nothing, and reading from one would block.
    if !path.is_file() {
        return Ok(());
    }

    let content = std::fs::read(path).with_context(|| format!("cannot read {}", path.display()))?;
    if !content.is_empty() && !may_replace(&content) {
        bail!(
            "{} would overwrite a file that is not {kind}; choose another name, or delete it",
            typed(option, &path.to_string_lossy())
        );
    }
    Ok(())
}
